//! The probes that collect a node's part of a support bundle beyond its facts: configuration files,
//! units with their drop-ins, versions, addresses, volumes, the HA agent's report, and the journal
//! of runs on masters. The entry point is [`support_probes`].

use base64::Engine;
use remote::shell;

use super::ShellProbe;
use super::mount::BOUNDED_FUNCTION;
use crate::inventory::layout::{self, JOURNAL_FILE, high_availability};
use crate::inventory::model::{Cluster, Node, NodeRole};

/// The name of the probe whose output contains the configuration files.
pub const CONFIG_FILES_PROBE_NAME: &str = "configuration";
/// Longer files are truncated to this size.
const MAX_FILE_BYTES: u32 = 256 << 10;
/// Shell patterns for the configuration files that are collected.
pub const CONFIG_FILE_GLOBS: &str = "/etc/mfs/*.cfg /etc/mfs/chunk-mounts /etc/mfs/guarded-mounts /etc/mfs/*/*.cfg \
                                     /etc/mfs-*/mfschunkserver.cfg /etc/drbd.conf /etc/drbd.d/* \
                                     /etc/keepalived/*.conf /etc/mfs-*.conf /etc/modules-load.d/*drbd* \
                                     /etc/modules-load.d/mfsctl* /etc/hosts";

/// Builds all probes for the support bundle of `node`. None of them waits for a hanging mount or
/// for a peer.
pub fn support_probes(cluster: &Cluster, node: &Node) -> Vec<ShellProbe> {
    let probe = |name: &str, script: String| ShellProbe { name: name.to_owned(), script };
    let units = shell::shell_join(&layout::managed_units(cluster, node));
    let files = format!(
        "for f in {CONFIG_FILE_GLOBS}; do [ ! -f \"$f\" ] || {{ printf '%s ' \"$f\"; head -c \
         {MAX_FILE_BYTES} -- \"$f\" | base64 | tr -d '\\n'; echo; }}; done"
    );
    let mut probes = vec![
        probe(CONFIG_FILES_PROBE_NAME, files),
        probe("fstab", "grep -aE 'mfs|moosefs|drbd' /etc/fstab || :".to_owned()),
        probe(
            "unit-files",
            // One unit at a time, because systemd 219 stops at the first one that does not exist.
            format!(
                "command -v systemctl >/dev/null || return 0\n\
                 timeout 20 sh -c 'for u do systemctl cat --no-pager -- \"$u\"; echo; done' sh \
                 {units} 2>&1 || :"
            ),
        ),
        probe(
            "unit-status",
            format!(
                "command -v systemctl >/dev/null || return 0\n\
                 timeout 20 systemctl status --no-pager --full -n 0 -- {units} 2>&1 || :\n\
                 timeout 20 systemctl --failed --no-pager --no-legend || :"
            ),
        ),
        probe(
            "versions",
            "uname -a\n\
             cat /etc/os-release /etc/redhat-release 2>/dev/null\n\
             if command -v dpkg-query >/dev/null; then dpkg-query -W -f '${Package} ${Version} \
             ${db:Status-Abbrev}\\n'; else rpm -qa 2>/dev/null; fi | grep -aiE \
             'moosefs|drbd|keepalived|lvm2|xfsprogs|fuse|^systemd[- ][0-9]|openssh-server'\n\
             cat /proc/uptime /proc/loadavg; :"
                .to_owned(),
        ),
        probe(
            "network",
            "ip -o addr 2>/dev/null\nip route 2>/dev/null\nss -lntu 2>/dev/null; :".to_owned(),
        ),
        probe(
            "storage",
            format!(
                "{BOUNDED_FUNCTION}bounded 10 df -lhT\n\
                 timeout 10 lsblk -o NAME,SIZE,TYPE,FSTYPE,MOUNTPOINT 2>/dev/null\n\
                 grep -aE 'mfs|drbd|xfs' /proc/mounts\n\
                 cat /proc/drbd 2>/dev/null\n\
                 bounded 10 drbdsetup status --verbose --statistics; :"
            ),
        ),
        probe(
            "memory",
            "cat /proc/meminfo\n\
             ps -eo pid,ppid,stat,lstart,rss,args 2>/dev/null | grep -E \
             '[m]fs|[k]eepalived|[d]rbd'; :"
                .to_owned(),
        ),
    ];

    if node.has_role(NodeRole::Master) {
        probes.push(probe(
            "takeover-report",
            format!(
                "[ ! -x {0} ] || timeout 20 {0} report 2>&1 || :",
                high_availability::HA_SCRIPT
            ),
        ));
        probes.push(probe(
            "history",
            format!("[ ! -f {JOURNAL_FILE} ] || tail -c 1048576 {JOURNAL_FILE}"),
        ));
    }
    probes
}

/// Decodes the output of the probe [`CONFIG_FILES_PROBE_NAME`] into pairs of path and content.
/// Invalid UTF-8 is replaced, and malformed lines are skipped.
pub fn parse_config_files(output: &str) -> Vec<(String, String)> {
    let file = |line: &str| {
        let (path, encoded) = line.rsplit_once(' ')?;
        let bytes = base64::engine::general_purpose::STANDARD.decode(encoded.trim()).ok()?;
        let mut content = String::from_utf8_lossy(&bytes).into_owned();
        if bytes.len() >= MAX_FILE_BYTES as usize {
            content.push_str("\n… cut off here\n");
        }
        Some((path.to_owned(), content))
    };
    output.lines().filter_map(file).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::{run_shell, write_shell_program};
    use crate::step::testing::reference_cluster;

    #[test]
    fn probes_run_on_this_machine() {
        let cluster = reference_cluster();
        let nonce = crate::survey::frame::generate_nonce();
        let probes = support_probes(&cluster, cluster.node("node1").unwrap());
        let script = crate::survey::frame::build_survey_script(&probes, &nonce);
        let output = std::process::Command::new("sh").arg("-c").arg(script).output().unwrap();
        let outputs = crate::survey::frame::split_outputs(&output.stdout, &nonce, &[]).unwrap();
        assert_eq!(outputs.len(), probes.len());
        assert!(outputs.values().all(|a| a.status == 0), "{outputs:?}");
        assert!(outputs["versions"].text.contains("Linux"));
        let files = parse_config_files(&outputs[CONFIG_FILES_PROBE_NAME].text);
        let hosts = files.iter().find(|(path, _)| path == "/etc/hosts").unwrap();
        assert_eq!(hosts.1, std::fs::read_to_string("/etc/hosts").unwrap());
    }

    /// The fake behaves like systemd 219 on an Enterprise Linux 7 master, which has none of DRBD's
    /// newer units.
    #[test]
    fn missing_units_do_not_hide_existing_ones() {
        let dir = tempfile::tempdir().unwrap();
        write_shell_program(
            dir.path(),
            "systemctl",
            "shift 3\nfor u do case $u in *drbd*) exit 1 ;; esac; echo \"# $u\"; done",
        );
        let cluster = reference_cluster();
        let probes = support_probes(&cluster, cluster.node("node1").unwrap());
        let script = &probes.iter().find(|q| q.name == "unit-files").unwrap().script;
        let text = run_shell(&format!("PATH={}:/usr/bin:/bin\n{script}", dir.path().display()));
        assert!(
            text.contains("# keepalived.service\n") && text.contains("# moosefs-master.service\n"),
            "{text}"
        );
    }

    #[test]
    fn malformed_file_lines_are_skipped() {
        let text = "/etc/a b.cfg aGVsbG8=\nnonsense\n/etc/empty.cfg \n/etc/x !!\n".to_owned();
        let read = parse_config_files(&text);
        assert_eq!(
            read,
            [
                ("/etc/a b.cfg".to_owned(), "hello".to_owned()),
                ("/etc/empty.cfg".to_owned(), String::new())
            ]
        );
    }
}
