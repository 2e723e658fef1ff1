//! Probes DRBD on a master: the kernel module, the resource and its backing volume. The entry
//! points are [`drbd_probe`] and [`parse_drbd_facts`].
//!
//! A healthy pair is recognized from `/proc` and `/sys` alone, or with DRBD 9 from
//! `drbdsetup status`. Other programs run only if something is wrong, so that a survey of a
//! provisioned cluster stays quick.

use remote::shell;

use super::boot::PINNED_KERNEL_FUNCTION;
use super::drbd_status::{self, DrbdResource, DrbdStatus};
use super::mount::BOUNDED_FUNCTION;
use super::{FactError, ShellProbe};
use crate::inventory::model::{Cluster, Node};

const NAME: &str = "drbd";

/// Generation identifiers of a volume whose metadata was just made and that never held data
/// (`UUID_JUST_CREATED` in the kernel's drbd.h), as `drbdadm get-gi` prints them.
const JUST_CREATED_GENERATION: &str = "0000000000000004:0000000000000000:";

/// What DRBD's backing volume contains.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum BackingContent {
    /// There is no such block device (not made yet, or inactive).
    #[default]
    Absent,
    /// A device without any signature.
    Blank,
    /// DRBD's metadata.
    Drbd,
    /// Another signature, as `blkid` names it: `xfs`, `LVM2_member`, `dos partition table`.
    Other(String),
    /// Not known, because the disk hangs or cannot be read.
    Unreadable,
}

/// The facts about DRBD on one master.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct DrbdFacts {
    /// Resources as the kernel has them.
    pub status: DrbdStatus,
    /// Version of the module on disk, which may differ from the loaded one.
    pub module_on_disk: Option<String>,
    /// The newest installed kernel, if the next boot starts it and it lacks a module of the running
    /// kernel's DRBD major version.
    pub next_kernel_without_drbd: Option<String>,
    pub backing: BackingContent,
    /// Size of the backing volume in bytes.
    pub bytes: Option<u64>,
    /// The configuration files of other resources, which may belong to other applications.
    pub other_resource_files: Vec<String>,
    /// The content of those files, without secrets. Empty once the cluster's own resource has its
    /// file.
    pub other_resource_config: String,
    /// Generation identifiers (`drbdadm get-gi`). They are not probed while the pair is healthy.
    pub generation: Option<String>,
    /// The kernel's latest messages about a refused connection, newest last. Empty if the peers
    /// have connected since.
    pub kernel_log: Vec<String>,
}

impl DrbdFacts {
    /// Returns the status of the cluster's resource, or `None` if the kernel reports none.
    pub fn resource(&self, cluster: &Cluster) -> Option<&DrbdResource> {
        self.status.resource(&cluster.drbd.resource, cluster.drbd.minor())
    }

    /// Returns whether the backing volume never held data: it is absent or blank, or its DRBD
    /// metadata was just created. Returns `false` for metadata whose generation identifiers are
    /// unknown.
    pub fn is_fresh(&self) -> bool {
        match &self.generation {
            Some(generation) => generation.starts_with(JUST_CREATED_GENERATION),
            None => matches!(self.backing, BackingContent::Absent | BackingContent::Blank),
        }
    }

    /// Returns whether DRBD refused its last connection because of a split brain or unrelated data.
    /// The connection state does not show that, because the HA agent keeps reconnecting.
    pub fn has_refused_diverged_peer(&self) -> bool {
        self.kernel_log.last().is_some_and(|line| {
            line.contains("Split-Brain detected") || line.contains("nrelated data")
        })
    }

    /// Returns whether the loaded module, or else the one on disk, is DRBD 9 rather than 8. Returns
    /// `None` if neither version is known.
    pub fn is_drbd9(&self) -> Option<bool> {
        Some(!self.module_version()?.starts_with("8."))
    }

    /// Returns the version of the module that would be loaded next: the one on disk, or else the
    /// loaded one.
    pub fn installed_version(&self) -> Option<&str> {
        self.module_on_disk.as_deref().or(self.status.version.as_deref())
    }

    /// Returns the version of the loaded module, or else that of the module on disk.
    pub fn module_version(&self) -> Option<&str> {
        self.status.version.as_deref().or(self.module_on_disk.as_deref())
    }
}

/// Shell function `is_nine VOLUME`, which returns 0 if the volume ends with DRBD 9 metadata, 1 if
/// not, and 2 if its end cannot be read. It also sets `sectors`. `blkid` recognizes such metadata
/// only since 2.34, and Enterprise Linux 8 has 2.32: there the volume looks blank, or like the
/// replicated content.
pub const IS_DRBD9_FUNCTION: &str = r#"is_nine() {
  sectors=$(blockdev --getsz "$1" 2>/dev/null) || return 2
  [ "$sectors" -gt 8 ] || return 1
  magic=$(dd if="$1" bs=4096 skip=$((sectors / 8 - 1)) count=1 2>/dev/null | od -An -tx1 -j60 -N4 2>/dev/null)
  [ -n "$magic" ] || return 2
  [ "$magic" = " 83 74 02 6d" ]
}
"#;

/// Builds the probe for DRBD on a master. Returns `None` for a node without metadata storage.
///
/// On a Primary with suspended I/O, the probe sets the shell variable `FROZEN_VOLUME` to the mount
/// point. Later probes then skip the volume, because a read would block and could not be killed.
pub fn drbd_probe(cluster: &Cluster, node: &Node) -> Option<ShellProbe> {
    let storage = node.storage.as_ref()?;
    let drbd = &cluster.drbd;
    let args = [
        drbd.resource.clone(),
        drbd.minor().to_string(),
        storage.lv_path(),
        cluster.mount_point.clone(),
    ];
    let script = format!(
        "set -- {}\n{IS_DRBD9_FUNCTION}{BOUNDED_FUNCTION}{PINNED_KERNEL_FUNCTION}{SCRIPT}",
        shell::shell_join(&args)
    );
    Some(ShellProbe { name: NAME.to_owned(), script })
}

/// The probe's script, which prints sections that begin with `@name`. Its arguments are `$1` the
/// resource, `$2` the minor, `$3` the backing volume and `$4` the mount point.
const SCRIPT: &str = include_str!("drbd/probe.sh");

/// Parses the output of [`drbd_probe`].
pub fn parse_drbd_facts(output: &str) -> Result<DrbdFacts, FactError> {
    if !output.starts_with("@proc") {
        return Err(FactError::new(NAME, "the section @proc", output));
    }
    let section = |name: &str| {
        let mut lines = output.lines().skip_while(|l| l.strip_prefix('@') != Some(name));
        lines.next()?;
        let body: Vec<&str> = lines.take_while(|l| !l.starts_with('@')).collect();
        Some(body.join("\n")).filter(|t| !t.trim().is_empty())
    };

    let line =
        |name: &str| section(name).and_then(|t| t.lines().next().map(|l| l.trim().to_owned()));
    let status = drbd_status::parse_drbd_status(
        &section("proc").unwrap_or_default(),
        &section("setup").unwrap_or_default(),
    )?;
    let sectors = line("sectors")
        .map(|s| s.parse::<u64>().map_err(|_| FactError::new(NAME, "a number of sectors", &s)))
        .transpose()?;
    let backing = match line("backing").as_deref() {
        None => BackingContent::Absent,
        Some("blank") => BackingContent::Blank,
        Some("drbd") => BackingContent::Drbd,
        Some("no answer") => BackingContent::Unreadable,
        Some(other) => BackingContent::Other(other.to_owned()),
    };

    Ok(DrbdFacts {
        status,
        module_on_disk: line("available"),
        next_kernel_without_drbd: line("next-without"),
        backing,
        bytes: sectors.map(|s| s * 512),
        other_resource_files: section("others")
            .map(|t| t.lines().map(str::to_owned).collect())
            .unwrap_or_default(),
        other_resource_config: section("defined").unwrap_or_default(),
        generation: line("generation"),
        kernel_log: section("kernel").map(|t| unresolved_refusals(&t)).unwrap_or_default(),
    })
}

/// Returns the kernel log lines about refused connections since the last successful handshake or
/// resolved split brain.
///
/// `Peer authenticated` is logged before sizes and generations are compared (drbd_receiver.c). A
/// resolved split brain is logged with `solved.` or `resolved.`, an unresolved one with
/// `unresolved,`.
fn unresolved_refusals(log: &str) -> Vec<String> {
    let is_resolution =
        |line: &str| line.contains("Peer authenticated") || line.contains("solved.");
    let lines: Vec<&str> = log.lines().collect();
    let since = lines.iter().rposition(|line| is_resolution(line)).map_or(0, |at| at + 1);
    // A connection that broke during authentication (`failed, trying again`) is not a refusal.
    lines
        .iter()
        .skip(since)
        .filter(|line| !line.contains("trying again"))
        .map(|line| (*line).to_owned())
        .collect()
}

#[cfg(test)]
mod tests {
    //! Tests the DRBD probe with fake programs, and its parser with output assembled from captured
    //! pieces.

    use super::*;
    use crate::fact::drbd_status::{DrbdConnectionState, DrbdDataState};
    use crate::fact::testing::{FakeNodeDir, run_shell, run_shell_promptly};
    use crate::step::testing;

    fn parse_ok(text: &str) -> DrbdFacts {
        parse_drbd_facts(text).unwrap()
    }

    /// Returns the probe's script for the first master.
    fn first_master_script() -> String {
        let cluster = testing::reference_cluster();
        drbd_probe(&cluster, &cluster.nodes[0]).unwrap().script
    }

    /// Returns the `/proc/drbd` that was captured on node1 in `state`.
    fn captured_proc_drbd(state: &str) -> String {
        std::fs::read_to_string(format!(
            "{}/tests/fixtures/drbd/proc/{state}.node1.txt",
            env!("CARGO_MANIFEST_DIR")
        ))
        .unwrap()
    }

    #[test]
    fn unprovisioned_master_has_no_backing_volume() {
        let facts = parse_ok("@proc\n@sectors\n@available\n8.4.11\n@backing\n@kernel\n");
        assert_eq!(facts.backing, BackingContent::Absent);
        assert!(facts.is_fresh());
        assert_eq!(facts.is_drbd9(), Some(false));
        assert_eq!(facts.bytes, None);
    }

    #[test]
    fn healthy_pair_needs_few_sections() {
        let others = "@others\n/etc/drbd.d/web.res\n";
        let text = format!(
            "@proc\n{}@sectors\n1048576\n{others}@backing\ndrbd\n",
            captured_proc_drbd("connected-primary-secondary")
        );
        let facts = parse_ok(&text);
        assert_eq!(facts.other_resource_files, ["/etc/drbd.d/web.res"]);
        let resource = facts.resource(&testing::reference_cluster()).unwrap();
        assert!(resource.is_in_sync());
        assert_eq!(facts.bytes, Some(536_870_912));
        assert!(!facts.is_fresh(), "nobody asked, because nobody needs it");
    }

    #[test]
    fn a_refused_connection_comes_with_the_kernels_reason() {
        let text = format!(
            "@proc\n\
             {}@sectors\n\
             1048576\n\
             @setup\n\
             @backing\n\
             drbd\n\
             @generation\n\
             BC672B50FFEC2C0F:0000000000000004:0000000000000000:0000000000000000:1:1:1:0:0:0:0\n\
             @kernel\n\
             [  449.630000] drbd mfs: Authentication of peer failed\n",
            captured_proc_drbd("wrong-secret")
        );

        let facts = parse_ok(&text);
        let resource = facts.resource(&testing::reference_cluster()).unwrap();
        assert_eq!(
            (&resource.connection, &resource.disk),
            (&DrbdConnectionState::StandAlone, &DrbdDataState::UpToDate)
        );
        assert!(!facts.is_fresh());
        assert!(facts.kernel_log[0].contains("Authentication of peer failed"));
    }

    #[test]
    fn successful_handshake_clears_earlier_refusals() {
        let log = |lines: &str| parse_ok(&format!("@proc\n@kernel\n{lines}")).kernel_log;
        let secret = "drbd mfs: Authentication of peer failed\n";
        let agreed = "drbd mfs: Peer authenticated using 20 bytes HMAC\n";
        let split = "block drbd0: Split-Brain detected but unresolved, dropping connection!\n";
        let healed = "block drbd0: Split-Brain detected, manually solved. Sync from this node\n";
        assert_eq!(log(&format!("{secret}{agreed}")), Vec::<String>::new());
        assert_eq!(log(&format!("{split}{agreed}{healed}")), Vec::<String>::new());

        let attached = "drbd mfs/0 drbd0 node2: Split-Brain detected during attach, 1 \
                        primary(ies), automatically resolved. Sync from this node";
        assert_eq!(log(attached), Vec::<String>::new());
        assert_eq!(log(&format!("{secret}{agreed}{split}")), [split.trim_end()]);
        assert_eq!(log(&format!("{agreed}{secret}")), [secret.trim_end()]);

        // A flapping link, and a peer that has no secret at all.
        let broken = "drbd mfs: Authentication of peer failed, trying again.\n";
        let none = "drbd mfs: expected AuthChallenge packet, received: P_PROTOCOL\n";
        assert_eq!(log(&format!("{agreed}{broken}")), Vec::<String>::new());
        assert_eq!(log(&format!("{agreed}{none}{broken}")), [none.trim_end()]);
    }

    #[test]
    fn metadata_just_made_is_fresh() {
        let text = format!(
            "@proc\n{}@backing\ndrbd\n@generation\n\
             0000000000000004:0000000000000000:0000000000000000:0000000000000000:0:0:0:1:0:1:0\n",
            captured_proc_drbd("inconsistent-inconsistent-initial")
        );
        assert!(parse_ok(&text).is_fresh());
    }

    #[test]
    fn a_volume_with_something_else_has_data() {
        let facts = parse_ok("@proc\n@backing\nxfs\n");
        assert_eq!(facts.backing, BackingContent::Other("xfs".to_owned()));
        assert!(!facts.is_fresh());
    }

    #[test]
    fn malformed_output_is_an_error() {
        assert!(parse_drbd_facts("").is_err());
        assert!(parse_drbd_facts("@proc\n@sectors\nmany\n").is_err());
    }

    #[test]
    fn resources_of_others_are_read_without_their_secrets_until_ours_has_its_file() {
        let dir = FakeNodeDir::with_files(&[]);
        let net = "net { cram-hmac-alg sha1; shared-secret \"a;b\"; }\n net { shared-secret plain; \
                   }";
        let put = |name: &str| {
            dir.write(name, format!("resource web {{\n {net}\n device /dev/drbd0;\n}}\n"))
        };
        let probe = first_master_script().replace("/etc/drbd.d/", &dir.path_of(""));
        let defined = || parse_ok(&run_shell(&probe)).other_resource_config;
        assert_eq!(defined(), "");

        put("web.res");
        let text = defined();
        assert!(
            text.contains("device /dev/drbd0;") && !text.contains("a;b") && !text.contains("plain"),
            "{text}"
        );

        put("mfs.res");
        assert_eq!(defined(), "");
    }

    #[test]
    fn drbd9_metadata_is_recognized_without_blkid() {
        let dir = FakeNodeDir::with_files(&[]);
        let is_recognized = |magic: [u8; 4]| {
            let mut bytes = vec![0_u8; 1 << 17];
            let at = bytes.len() - 4096 + 60;
            bytes[at..at + 4].copy_from_slice(&magic);
            dir.write("volume", bytes);
            let script = format!("blockdev() {{ echo 256; }}\n{IS_DRBD9_FUNCTION}is_nine \"$1\"");
            std::process::Command::new("sh")
                .args(["-c", &script, "sh"])
                .arg(dir.path_of("volume"))
                .status()
                .unwrap()
                .success()
        };

        assert!(is_recognized([0x83, 0x74, 0x02, 0x6d]));
        assert!(
            !is_recognized([0x83, 0x74, 0x02, 0x6b]) && !is_recognized([0; 4]),
            "that of 8.4, which blkid knows, and none"
        );
    }

    #[test]
    fn probe_runs_without_drbd() {
        let cluster = testing::reference_cluster();
        let facts = parse_ok(&run_shell(&first_master_script()));
        assert_eq!(facts.status.resources.len(), 0, "a machine that tests has no DRBD");
        assert!(drbd_probe(&cluster, &cluster.nodes[2]).is_none());
    }

    /// A month may pass between the update that brings the kernel and the boot that starts it.
    #[test]
    fn next_boot_kernel_without_drbd_is_reported() {
        let dir = FakeNodeDir::with_files(&[]);
        let probe = first_master_script()
            .replace("/boot/", &dir.path_of(""))
            .replace("/etc/kernel/", &dir.path_of(""))
            .replace("/proc/sys/kernel/osrelease", &dir.path_of("release"));
        let reported_with_default = |running: &str, with_drbd: &str, chosen: &str| {
            dir.write("release", format!("{running}\n"));
            let images = "touch -d 2025-01-01 vmlinuz-6.1.0-9-amd64; touch -d 2025-02-01 \
                          vmlinuz-6.1.0-10-amd64";
            let setup = format!("{images}; grubby() {{ echo '{dir}/vmlinuz-{chosen}'; }}");
            let modinfo = format!(
                "modinfo() {{ case '{with_drbd}' in *\" $2 \"*) ;; *\" $2=9 \"*) echo 9.2.8 ;; *) \
                 return 1 ;; esac; }}"
            );
            let script = format!("cd '{dir}'; {setup}\n{modinfo}\n{probe}");
            parse_ok(&run_shell(&script)).next_kernel_without_drbd
        };

        let reported = |running: &str, with_drbd: &str| {
            reported_with_default(running, with_drbd, "6.1.0-10-amd64")
        };
        assert_eq!(reported("6.1.0-9-amd64", " 6.1.0-9-amd64 ").as_deref(), Some("6.1.0-10-amd64"));
        assert_eq!(
            reported_with_default("6.1.0-9-amd64", " 6.1.0-9-amd64 ", "6.1.0-9-amd64"),
            None,
            "somebody followed the advice"
        );
        dir.write("proxmox-boot-pin", "6.1.0-9-amd64\n");
        assert_eq!(reported("6.1.0-9-amd64", " 6.1.0-9-amd64 "), None, "the pin counts");
        assert_eq!(
            reported("6.1.0-10-amd64", " 6.1.0-10-amd64 ").as_deref(),
            Some("6.1.0-9-amd64")
        );
        dir.write("proxmox-boot-pin", "");

        assert_eq!(reported("6.1.0-9-amd64", " 6.1.0-9-amd64 6.1.0-10-amd64 "), None);
        assert_eq!(reported("6.1.0-9-amd64", " 6.1.0-9-amd64=9 6.1.0-10-amd64=9 "), None);
        assert!(
            reported("6.1.0-9-amd64", " 6.1.0-9-amd64=9 6.1.0-10-amd64 ").is_some(),
            "it has the kernel's own 8.4 only"
        );
        assert_eq!(
            reported("6.1.0-9-amd64", "  "),
            None,
            "no kernel has one: it comes with packages"
        );
        assert_eq!(
            reported("6.1.0-10-amd64", " 6.1.0-10-amd64 "),
            None,
            "the older one is not started"
        );
    }

    /// Runs the probe against a fake DRBD 9. `json` names the fixture for
    /// `drbdsetup status --json`; `status` and `dmesg` are the outputs of `drbdsetup status` and
    /// `dmesg`.
    fn probe_fake_drbd9(json: &str, status: &str, dmesg: &str) -> DrbdFacts {
        let dir = FakeNodeDir::with_files(&[
            ("proc", "version: 9.1.23 (api:2/proto:86-121)\n"),
            ("status", status),
            ("dmesg", dmesg),
        ]);
        let fixture =
            format!("{}/tests/fixtures/drbd/json/{json}.json", env!("CARGO_MANIFEST_DIR"));
        let probe = first_master_script().replace("/proc/drbd", "$dir/proc");
        let script = format!(
            "dir='{dir}' json='{fixture}'\n\
             timeout() {{ until [ $1 = drbdsetup ]; do shift; done; \"$@\"; }}\n\
             dmesg() {{ cat \"$dir/dmesg\"; }}\n\
             drbdsetup() {{ case $* in *--json*) cat \"$json\" ;; *) cat \"$dir/status\" ;; esac; \
             }}\n\
             {probe}"
        );
        parse_ok(&run_shell(&script))
    }

    #[test]
    fn healthy_drbd9_pair_is_not_probed_further() {
        let split = "drbd mfs/0 drbd0 node2: Split-Brain detected but unresolved, dropping \
                     connection!\n";
        let facts = probe_fake_drbd9(
            "connected",
            "mfs role:Primary\n  disk:UpToDate\n  node2 role:Secondary\n    peer-disk:UpToDate\n\n",
            split,
        );
        assert!(facts.resource(&testing::reference_cluster()).unwrap().is_in_sync());
        assert_eq!((facts.backing, facts.kernel_log), (BackingContent::Drbd, Vec::new()));
    }

    #[test]
    fn kernel_messages_about_other_resources_are_ignored() {
        let agreed = |resource: &str| {
            format!("drbd {resource} node2: Peer authenticated using 20 bytes HMAC\n")
        };
        let split = "drbd mfs/0 drbd0 node2: Split-Brain detected but unresolved, dropping \
                     connection!";
        let status = "mfs role:Primary\n  disk:UpToDate\n  node2 connection:StandAlone\n\n";
        let facts = probe_fake_drbd9(
            "connecting",
            status,
            &format!("{}{split}\n{}block drbd10: Unrelated data\n", agreed("mfs"), agreed("mfs2")),
        );
        assert_eq!(facts.kernel_log, [split]);
    }

    /// As with 9.1.12 when another command of DRBD is stuck in the kernel.
    #[test]
    fn hanging_drbdsetup_does_not_block_the_survey() {
        // A child outside the killed process group keeps stdout open, like a process that is stuck
        // in the kernel.
        let dir =
            FakeNodeDir::with_programs(&[("drbdsetup", "echo '['; setsid sleep 60 & sleep 60")]);
        dir.write("proc", "version: 9.1.12 (api:2/proto:86-121)\n");
        let probe = first_master_script()
            .replace("/proc/drbd", &dir.path_of("proc"))
            .replace("bounded 5", "bounded 1");
        let facts = parse_ok(&run_shell_promptly(&format!("PATH={dir}:$PATH\n{probe}")));
        assert_eq!(
            (facts.is_drbd9(), facts.resource(&testing::reference_cluster())),
            (Some(true), None)
        );
    }

    /// DRBD has detached the disk, and the survey must still show the diskless master.
    #[test]
    fn hanging_backing_disk_does_not_block_the_survey_and_is_not_blank() {
        // drbdadm also reads the disk when DRBD is diskless.
        let dir = FakeNodeDir::with_programs(&[
            ("blkid", "setsid sleep 60 & sleep 60"),
            ("drbdadm", "echo 0000000000000004:0000000000000000:0:0"),
        ]);
        let probe = first_master_script()
            .replace("if [ -b \"$device\" ]", "if true")
            .replace("[ -e \"/etc/drbd.d/$1.res\" ]", "true");
        let facts = parse_ok(&run_shell_promptly(&format!(
            "PATH={dir}:$PATH\n{}",
            probe.replace("bounded 10", "bounded 1")
        )));
        assert!(
            facts.backing == BackingContent::Unreadable && !facts.is_fresh(),
            "{:?}",
            facts.backing
        );
    }

    #[test]
    fn unreadable_backing_disk_is_not_blank() {
        let backing = |dd: &str| {
            let dir = FakeNodeDir::with_programs(&[
                ("blkid", "exit 2"),
                ("blockdev", "echo 256"),
                ("dd", dd),
            ]);
            parse_ok(&run_shell(&format!(
                "PATH={dir}:$PATH\n{}",
                first_master_script().replace("if [ -b \"$device\" ]", "if true")
            )))
            .backing
        };
        assert_eq!(backing("head -c 4096 /dev/zero"), BackingContent::Blank);
        assert_eq!(backing("exit 1"), BackingContent::Unreadable);
    }
}
