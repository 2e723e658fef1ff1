//! Builds the shell script of the MooseFS probe. The entry point is [`moosefs_probe`].

use std::collections::BTreeSet;

use remote::shell;

use super::{NAME, stray};
use crate::fact::ha_agent::master_client_port;
use crate::fact::mount::BOUNDED_FUNCTION;
use crate::fact::{IS_LISTED_FUNCTION, ShellProbe};
use crate::inventory::layout::moosefs as moosefs_layout;
use crate::inventory::model::{Cluster, Node, NodeRole};

/// Seconds a mount may take to answer before it counts as hung.
const MOUNT_TIMEOUT_SECS: u32 = 3;
/// Shell that prints the ids of chunkserver processes whose executable is not the installed one. It
/// starts no process.
pub(super) const REPLACED_BINARY_SCRIPT: &str = r#"section replaced; [ ! -e /usr/sbin/mfschunkserver ] || while read -r pid name _; do
[ "$name" != '(mfschunkserver)' ] || [ ! -e "/proc/$pid/exe" ] || [ "/proc/$pid/exe" -ef /usr/sbin/mfschunkserver ] || echo "$pid"
done <<END
$kernel
END
"#;

/// Shell functions that print what exists but cannot be examined: `probe_path PATH`, and
/// `probe_directory PATH`, which includes its entries. A process is started only for a directory
/// that seems empty. They need [`IS_LISTED_FUNCTION`].
const PROBE_UNREADABLE: &str = include_str!("probe/unreadable.sh");
const CHUNK_DIRS_SCRIPT: &str = include_str!("probe/chunk_dirs.sh");

/// Builds the probe that collects the MooseFS facts relevant to the roles of `node`.
pub fn moosefs_probe(cluster: &Cluster, node: &Node) -> ShellProbe {
    let disks: Vec<&str> = node.disks.iter().map(|d| d.path.as_str()).collect();

    let mut script = processes_script(cluster, node);
    script += &files_script(cluster, node);
    if !disks.is_empty() {
        script += &chunk_dirs_script(&disks);
    }
    script += &unreadable_paths_script(cluster, node);
    if node.has_role(NodeRole::Client) {
        script += &client_mounts_script(node);
    }

    script += ":\n";
    ShellProbe { name: NAME.to_owned(), script }
}

/// Returns the shell that defines `section`, and reports the daemons and their connections.
fn processes_script(cluster: &Cluster, node: &Node) -> String {
    let mut script = String::from(
        "section() { echo \"== $1\"; }\n\
         section uptime; read -r up rest </proc/uptime; echo \"$up\"\n",
    );
    let daemons = "^[0-9]+ \
                   \\((mfsmaster|mfschunkserver|mfsmetalogger|mfscgiserv|mfsgui|mfsmount|keepalived|\
                   pacemakerd|heartbeat|ucarp)\\) ";
    let loggers = moosefs_layout::port_for_metaloggers(cluster);
    let servers = moosefs_layout::port_for_chunkservers(cluster);
    if node.has_role(NodeRole::Master) {
        let own_address = u32::from_le_bytes(node.address.octets());
        let direct = format!("{own_address:08X}:{:04X}", master_client_port(cluster));
        let peers = format!(
            "^ *[0-9]+: ([0-9A-F]+:({loggers:04X}|{servers:04X})|{direct}) [0-9A-F]+:[0-9A-F]+ 01 "
        );
        script += &format!(
            "kernel=$(grep -hsE '{daemons}|{peers}' /proc/[0-9]*/stat /proc/net/tcp \
             /proc/net/tcp6)\n"
        );
    } else {
        script +=
            &format!("section vip; ip -o -4 addr show to {} 2>/dev/null\n", cluster.vip.address);
        script += &format!("kernel=$(grep -hsE '{daemons}' /proc/[0-9]*/stat)\n");
        let ports = format!("{loggers:04X}|{servers:04X}|{:04X}", master_client_port(cluster));
        script += &format!(
            "section masters; grep -sE '^ *[0-9]+: [0-9A-F]+:[0-9A-F]+ [0-9A-F]+:({ports}) 01 ' \
             /proc/net/tcp\n"
        );
    }

    script += "section kernel; printf '%s\\n' \"$kernel\"\n";
    script += &stray::stray_daemon_script();
    if node.has_role(NodeRole::Chunkserver) {
        script += REPLACED_BINARY_SCRIPT;
        script += &format!(
            "section dismissed; [ ! -e {0} ] || cat {0}\n",
            moosefs_layout::DISMISSED_DISK_ERRORS
        );
    }
    script
}

/// Returns the shell that reports the attributes of the node's MooseFS files and directories, the
/// headers of its metadata files, and a metalogger's last change.
fn files_script(cluster: &Cluster, node: &Node) -> String {
    let mut script = String::new();
    let mut globs = Vec::new();
    let mut headers = Vec::new();
    if node.has_role(NodeRole::Master) {
        let data = cluster.data_path();
        globs.push("\"$@\"".to_owned());
        headers.extend([format!("{data}/metadata.mfs"), format!("{data}/metadata.mfs.back")]);
        headers.extend(
            ["metadata.mfs", "metadata.mfs.back"]
                .map(|name| format!("{}/{name}", moosefs_layout::DATA_DIR)),
        );
        globs.push("/usr/share/moosefs-cgi/*.cgi /usr/share/mfscgi/*.cgi".to_owned());
    }

    if node.has_role(NodeRole::Metalogger) {
        let dir = moosefs_layout::metalogger_dir(node);
        globs.push(format!("{0}/*_ml*", shell::shell_quote(dir)));
        headers.push(format!("{dir}/metadata_ml.mfs.back"));
        // The newest changelog begins only with the first change of an hour, so the previous one is
        // the fallback. Lines are cut because they may be very long. Changes from before the
        // metalogger reconnected are only in the changelog that it downloaded with the metadata.
        script += &format!(
            "section last; set --; for l in changelog_ml changelog_ml_back; do for f in \
             {0}/$l.0.mfs {0}/$l.1.mfs; do [ -s \"$f\" ] || continue; set -- \"$@\" \"$f\"; break; \
             done; done; [ $# -eq 0 ] || tail -n 1 -- \"$@\" | cut -c1-48\n",
            shell::shell_quote(dir)
        );
    }

    if node.has_role(NodeRole::Master) {
        script += &protected_directories_script(cluster);
        script += &select_volume_files_script(cluster);
    }
    globs.extend(node.disks.iter().map(|disk| shell::shell_quote(&disk.path)));
    if !globs.is_empty() {
        // Names may have line feeds in them.
        let globs = globs.join(" ");
        script += &format!(
            "section stat; stat -L --printf '%F|%a|%U|%s|%Y|%n\\0' -- {globs} 2>/dev/null | tr \
             '\\n\\0' '?\\n'\n"
        );
    }

    if !headers.is_empty() {
        let files = shell::shell_join(&headers);
        script += &format!(
            "section headers; for f in {files}; do\n\
             [ -z \"${{FROZEN_VOLUME-}}\" ] || case $f in \"$FROZEN_VOLUME\"/*) continue ;; esac\n\
             [ -f \"$f\" ] && {{ echo \"$f\"; od -An -v -tx1 -N24 \"$f\"; }}; done\n"
        );
    }
    script
}

/// Returns the shell that prints the record of the protected directories, unless the volume is
/// frozen. It starts no process.
fn protected_directories_script(cluster: &Cluster) -> String {
    let record = shell::shell_quote(&format!(
        "{}/{}/{}",
        cluster.mount_point,
        moosefs_layout::VOLUME_STATE_DIR,
        node_files::ha::PROTECTED.name
    ));
    format!(
        "section protected; f={record}; [ -n \"${{FROZEN_VOLUME-}}\" ] || [ ! -f \"$f\" ] || while \
         IFS= read -r line; do printf '%s\\n' \"$line\"; done <\"$f\"\n"
    )
}

/// Returns the shell that sets `$@` to the files on the metadata volume, or to nothing if the
/// volume is frozen.
fn select_volume_files_script(cluster: &Cluster) -> String {
    let volume = shell::shell_quote(&cluster.mount_point);
    let data_path = cluster.data_path();
    let data = shell::shell_quote(&data_path);
    format!(
        "set --; [ -n \"${{FROZEN_VOLUME-}}\" ] || set -- {volume}/* {volume}/{} {data}/* \
         {data}/.mfsctl*\n",
        moosefs_layout::VOLUME_STATE_DIR
    )
}

/// Returns the shell that lists the metadata and chunk directories of `node` that exist but cannot
/// be read. The other sections omit those as if they did not exist.
fn unreadable_paths_script(cluster: &Cluster, node: &Node) -> String {
    let of_master = node.has_role(NodeRole::Master).then(|| {
        [cluster.mount_point.clone(), cluster.data_path(), moosefs_layout::DATA_DIR.to_owned()]
    });
    let of_metalogger = node
        .has_role(NodeRole::Metalogger)
        .then(|| moosefs_layout::metalogger_dir(node).to_owned());
    let directories: BTreeSet<String> =
        of_master.into_iter().flatten().chain(of_metalogger).collect();
    let directories =
        directories.iter().map(|path| format!("probe_directory {}\n", shell::shell_quote(path)));
    let disks =
        node.disks.iter().map(|disk| format!("probe_path {}\n", shell::shell_quote(&disk.path)));
    let probes: String = directories.chain(disks).collect();

    if probes.is_empty() {
        probes
    } else {
        format!("{IS_LISTED_FUNCTION}{PROBE_UNREADABLE}section unreadable\n{probes}")
    }
}

/// Returns the shell that reports, for each chunk directory, its space, its real path, the files
/// of `sync_writes`, and whether it is used or holds foreign entries.
fn chunk_dirs_script(disks: &[&str]) -> String {
    format!("set -- {}\n{CHUNK_DIRS_SCRIPT}", shell::shell_join(disks))
}

/// Returns the shell that reports the space of a client's mounts. Every access to a mount has a
/// timeout.
///
/// Older kernels, such as 3.10, print the `#` in a mount's source literally, and newer ones as
/// `\043`. A space is always `\040`.
fn client_mounts_script(node: &Node) -> String {
    let paths: Vec<&str> = node.mounts.iter().map(|m| m.path.as_str()).collect();
    let list = shell::shell_join(&paths);
    format!(
        "\n{BOUNDED_FUNCTION}section answers; seen=$(sed -nE -e 's/\\\\040/ /g' -e \
         '/^mfs(meta)?(#|\\\\043).* fuse | fuse\\.mfs(meta)? /p' /proc/mounts)\n\
         set --; for m in {list}; do case $seen in *\" $m fuse\"*) set -- \"$@\" \"$m\" ;; esac; \
         done\n\
         [ $# -eq 0 ] || bounded {MOUNT_TIMEOUT_SECS} stat -f -c '%S|%b|%a|%n' -- \"$@\" || {{\n\
         for m do (bounded {MOUNT_TIMEOUT_SECS} stat -f -c '%S|%b|%a|%n' -- \"$m\" || echo \"no \
         answer|$m\") & done; wait\n\
         }}\n"
    )
}
