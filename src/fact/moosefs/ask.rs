//! The shell that asks.

use std::collections::BTreeSet;

use super::{NAME, outside};
use crate::fact::mount::BOUNDED;
use crate::fact::takeover::master_port;
use crate::fact::{LISTED, Question};
use crate::inventory::layout::moosefs as layout;
use crate::inventory::model::{Cluster, Node, Role};
use crate::remote::shell;

/// Seconds a mount may take to answer before it counts as hung.
const MOUNT_LIMIT: u32 = 3;
/// Process ids of chunkservers whose program is not the installed one. No program is started for that.
pub(super) const REPLACED: &str = r#"section replaced; [ ! -e /usr/sbin/mfschunkserver ] || while read -r pid name _; do
[ "$name" != '(mfschunkserver)' ] || [ ! -e "/proc/$pid/exe" ] || [ "/proc/$pid/exe" -ef /usr/sbin/mfschunkserver ] || echo "$pid"
done <<END
$kernel
END
"#;

/// Shell functions that print what exists but cannot be examined: `probe_path PATH`, and `probe_directory PATH`, which includes its entries. A process
/// is started only for a directory that seems empty. After [`LISTED`].
const PROBE_UNREADABLE: &str = r#"probe_path() { [ -e "$1" ] && return; ! listed "$1" || echo "$1"; return 1; }
probe_directory() {
  probe_path "$1" || return 0
  for file in "$1"/*; do
    case ${file##*/} in
    '*') ls "$1" >/dev/null 2>&1 || echo "$1" ;;
    metadata* | changelog*) [ -e "$file" ] || echo "$1" ;;
    esac
  done
}
"#;

/// Asks for what the node's roles make interesting.
pub fn ask(cluster: &Cluster, node: &Node) -> Question {
    let mut script = String::from(
        "section() { echo \"== $1\"; }\n\
         section uptime; read -r up rest </proc/uptime; echo \"$up\"\n",
    );
    let daemons = "^[0-9]+ \\((mfsmaster|mfschunkserver|mfsmetalogger|mfscgiserv|mfsgui|mfsmount|keepalived)\\) ";
    let (loggers, servers) = (layout::port_for_metaloggers(cluster), layout::port_for_chunkservers(cluster));
    if node.is(Role::Master) {
        let peers = format!("^ *[0-9]+: [0-9A-F]+:({loggers:04X}|{servers:04X}) [0-9A-F]+:[0-9A-F]+ 01 ");
        script += &format!("kernel=$(grep -hsE '{daemons}|{peers}' /proc/[0-9]*/stat /proc/net/tcp /proc/net/tcp6)\n");
    } else {
        script += &format!("section vip; ip -o -4 addr show to {} 2>/dev/null\n", cluster.vip.address);
        script += &format!("kernel=$(grep -hsE '{daemons}' /proc/[0-9]*/stat)\n");
        let ports = format!("{loggers:04X}|{servers:04X}|{:04X}", master_port(cluster));
        script += &format!("section masters; grep -sE '^ *[0-9]+: [0-9A-F]+:[0-9A-F]+ [0-9A-F]+:({ports}) 01 ' /proc/net/tcp\n");
    }
    script += "section kernel; printf '%s\\n' \"$kernel\"\n";
    script += &outside::ask();
    if node.is(Role::Chunkserver) {
        script += REPLACED;
    }
    let mut globs = Vec::new();
    let mut headers = Vec::new();
    if node.is(Role::Master) {
        let data = cluster.data_path();
        globs.push(format!("{0}/* {0}/{1}", shell::quote(&cluster.mount_point), layout::VOLUME_NOTES));
        globs.push(format!("{}/*", shell::quote(&data)));
        globs.push(format!("{}/.mfsctl*", shell::quote(&data)));
        headers.extend([format!("{data}/metadata.mfs"), format!("{data}/metadata.mfs.back")]);
        headers.extend(["metadata.mfs", "metadata.mfs.back"].map(|name| format!("{}/{name}", layout::DATA_DIR)));
        globs.push("/usr/share/moosefs-cgi/*.cgi /usr/share/mfscgi/*.cgi".to_owned());
    }
    if node.is(Role::Metalogger) {
        let dir = layout::metalogger_dir(node);
        globs.push(format!("{0}/*_ml*", shell::quote(dir)));
        headers.push(format!("{dir}/metadata_ml.mfs.back"));
        // The newest file is begun with the first change of an hour; a line may be longer than anything that is to be read here.
        // What the master changed before the metalogger came back to it is only in what was downloaded beside the metadata.
        script += &format!(
            "section last; set --; for l in changelog_ml changelog_ml_back; do for f in {0}/$l.0.mfs {0}/$l.1.mfs; do \
             [ -s \"$f\" ] || continue; set -- \"$@\" \"$f\"; break; done; done; [ $# -eq 0 ] || tail -n 1 -- \"$@\" | cut -c1-48\n",
            shell::quote(dir)
        );
    }
    let disks: Vec<&str> = node.disks.iter().map(|d| d.path.as_str()).collect();
    globs.extend(disks.iter().map(|d| shell::quote(d)));
    if !globs.is_empty() {
        // Names may have line feeds in them.
        let globs = globs.join(" ");
        script += &format!("section stat; stat -L --printf '%F|%a|%U|%s|%Y|%n\\0' -- {globs} 2>/dev/null | tr '\\n\\0' '?\\n'\n");
    }
    if !headers.is_empty() {
        let files = shell::join(&headers);
        script += &format!("section headers; for f in {files}; do [ -f \"$f\" ] && {{ echo \"$f\"; od -An -v -tx1 -N24 \"$f\"; }}; done\n");
    }
    if !disks.is_empty() {
        script += &disk_part(&disks);
    }
    script += &unreadable_part(cluster, node);
    if node.is(Role::Client) {
        script += &client_part(cluster, node);
    }
    script += ":\n";
    Question { name: NAME.to_owned(), script }
}

/// Looks for places that may hold metadata or chunks and cannot be read. The other sections leave those out, like places that do not exist.
fn unreadable_part(cluster: &Cluster, node: &Node) -> String {
    let of_master = node.is(Role::Master).then(|| [cluster.mount_point.clone(), cluster.data_path(), layout::DATA_DIR.to_owned()]);
    let of_metalogger = node.is(Role::Metalogger).then(|| layout::metalogger_dir(node).to_owned());
    let directories: BTreeSet<String> = of_master.into_iter().flatten().chain(of_metalogger).collect();
    let directories = directories.iter().map(|path| format!("probe_directory {}\n", shell::quote(path)));
    let disks = node.disks.iter().map(|disk| format!("probe_path {}\n", shell::quote(&disk.path)));
    let probes: String = directories.chain(disks).collect();
    if probes.is_empty() { probes } else { format!("{LISTED}{PROBE_UNREADABLE}section unreadable\n{probes}") }
}

fn disk_part(disks: &[&str]) -> String {
    let list = shell::join(disks);
    format!(
        "section space; stat -f -c '%S|%b|%a|%n' -- {list} 2>/dev/null\n\
         section contents; for d in {list}; do\n\
         (cd -P \"$d\" 2>/dev/null && [ \"$PWD\" != \"$d\" ] && echo \"resolved|$d|$PWD\")\n\
         if [ -e \"$d/.metaid\" ] || [ -e \"$d/.lock\" ]; then echo \"used|$d\"; continue; fi\n\
         n=0; for e in \"$d\"/*; do case ${{e##*/}} in '*'|lost+found|[0-9A-F][0-9A-F]) ;; *)\n\
         printf 'foreign|%s|%s\\0' \"$d\" \"${{e##*/}}\" | tr '\\n\\0' '?\\n'; n=$((n+1)); [ $n -lt 3 ] || break ;; esac; done\n\
         done\n"
    )
}

/// Older kernels, such as 3.10, write the `#` in a mount's source as it is, newer ones as `\043`.
fn client_part(cluster: &Cluster, node: &Node) -> String {
    let paths: Vec<&str> = node.mounts.iter().map(|m| m.path.as_str()).collect();
    let list = shell::join(&paths);
    let mut script = format!(
        "{BOUNDED}section answers; seen=$(grep -E '^mfs(#|\\\\043)[^ ]* [^ ]+ fuse |^[^ ]+ [^ ]+ fuse\\.mfs ' /proc/mounts)\n\
         set --; for m in {list}; do case $seen in *\" $m fuse\"*) set -- \"$@\" \"$m\" ;; esac; done\n\
         [ $# -eq 0 ] || bounded {MOUNT_LIMIT} stat -f -c '%S|%b|%a|%n' -- \"$@\" || {{\n\
         for m do (bounded {MOUNT_LIMIT} stat -f -c '%S|%b|%a|%n' -- \"$m\" || echo \"no answer|$m\") & done; wait\n\
         }}\n"
    );
    let root = node.mounts.iter().find(|m| m.present && m.folder == "/");
    if let (Some(root), true, false) = (root, layout::makes_tenants(cluster, node), cluster.tenants.is_empty()) {
        let folders: Vec<String> = cluster.tenants.iter().map(|t| format!("{}{}", root.path, t.folder)).collect();
        let mount = shell::quote(&root.path);
        script += &format!(
            "section tenants; echo {mount}; case $seen in *\" \"{mount}\" fuse\"*) bounded {MOUNT_LIMIT} stat -c '%a|%u:%g|%U:%G|%n' -- {}; echo \"status $?\" ;; esac\n",
            shell::join(&folders)
        );
        let settings: Vec<String> =
            cluster.tenants.iter().filter(|t| t.has_settings()).map(|t| format!("{}{}", root.path, t.folder)).collect();
        if !settings.is_empty() {
            let list = shell::join(&settings);
            script += &format!(
                "case $seen in *\" \"{mount}\" fuse\"*)\n\
                 section classes; bounded {MOUNT_LIMIT} \"$(command -v mfsgetsclass || echo mfsgetgoal)\" {list}\n\
                 section trashtimes; bounded {MOUNT_LIMIT} mfsgettrashtime {list}\n\
                 section quotas; bounded {MOUNT_LIMIT} mfsgetquota -n {list}\n;;\nesac\n"
            );
        }
    }
    script
}
