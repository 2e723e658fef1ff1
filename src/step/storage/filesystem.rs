//! Creates and mounts file systems on the metadata volume and on the disks of chunkservers. The
//! entry points are [`STEPS`] and [`prepare_chunk_disks`].

mod chunk_disks;
mod chunk_identity;
mod metadata;
mod mount_point;

pub use self::chunk_disks::prepare_chunk_disks;
pub use self::chunk_identity::chunk_fstab_entries;
pub(in crate::step) use self::chunk_identity::{
    chunk_disk_label, chunk_volume_path, is_formatted_by_mfsctl, unmounted_chunk_volumes,
};
pub(in crate::step) use self::metadata::metadata_mkfs_command;
use self::metadata::plan_metadata_filesystem;
use self::mount_point::plan_mount_point;
use crate::step::StepDefinition;

pub const STEPS: &[StepDefinition] = &[
    StepDefinition {
        name: "mount-point",
        description: "An empty directory where the metadata volume is mounted",
        plan: plan_mount_point,
    },
    StepDefinition {
        name: "filesystem",
        description: "XFS on the DRBD device, created once, mounted on the active master",
        plan: plan_metadata_filesystem,
    },
];

/// Unmounts `$1` if it is mounted. The script avoids `mountpoint`, which reports no mount if XFS
/// has shut down after errors.
pub const UNMOUNT_SCRIPT: &str =
    r#"! grep -qF " $(printf '%s\n' "$1" | sed 's/ /\\040/g') " /proc/mounts || umount "$1""#;

/// Shell check that succeeds if the device `$1` holds the result of an interrupted `mkfs.xfs` with
/// the label `$2`. Byte 126, `sb_inprogress`, is 1 until `mkfs.xfs` ends, and such a file system
/// cannot be mounted.
const INTERRUPTED_MKFS_CHECK: &str = r#"[ "$(dd if="$1" bs=4 count=1 2>/dev/null)" = XFSB ] &&
[ "$(dd if="$1" bs=1 skip=108 count=${#2} 2>/dev/null)" = "$2" ] &&
[ "$(dd if="$1" bs=1 skip=126 count=1 2>/dev/null | od -An -tu1)" -eq 1 ]"#;

#[cfg(test)]
mod tests {
    //! Tests the planning of mount points and file systems for the metadata volume and for chunk
    //! disks.

    use super::chunk_disks::{MOUNT_SCRIPT, UNIQUE_LABEL_CHECK};
    use super::metadata::{COMPATIBLE_MKFS_SCRIPT, METADATA_LABEL};
    use super::*;
    use crate::fact::block::{BlockDevice, LogicalVolume, PhysicalVolume, VolumeGroup};
    use crate::fact::mount::BOUNDED_FUNCTION;
    use crate::inventory::layout::high_availability::{HA_CONF, HA_UNIT, KEEPALIVED_UNIT};
    use crate::inventory::layout::storage::FSTAB;
    use crate::inventory::model::ChunkDisk;
    use crate::step::StepOutcome;
    use crate::step::moosefs::daemon::script_command;
    use crate::step::testing::{
        StepFixture, action_titles, planned_actions, render_outcome, render_outcome_briefly,
        run_locally, run_with_stubs, step_planner,
    };

    #[test]
    fn unmount_script_relies_on_proc_mounts() {
        let run_unmount = |path: &str| {
            let out = run_locally(&script_command(
                &format!("umount() {{ echo \"unmounts $1\"; }}\n{UNMOUNT_SCRIPT}"),
                &[path],
            ));
            (out.status.success(), String::from_utf8(out.stdout).unwrap())
        };
        assert_eq!(run_unmount("/proc"), (true, "unmounts /proc\n".to_owned()));
        assert_eq!(run_unmount("/proc/nothing"), (true, String::new()));
    }

    #[test]
    fn mount_point_is_created_on_both_masters() {
        let mut world = StepFixture::new();
        for node in ["node1", "node2"] {
            assert_eq!(
                render_outcome(&world.plan(node, plan_mount_point)),
                "- create directory /data/drbd\n    run (120 s): install -d -m 0755 -o root -g \
                 root /data/drbd\n"
            );
            world.set_directory(node, "/data/drbd", 0o755);
            assert!(matches!(world.plan(node, plan_mount_point), StepOutcome::Unchanged(_)));
        }
        world.set_directory("node1", "/data/drbd", 0o777);
        assert!(matches!(world.plan("node1", plan_mount_point), StepOutcome::Actions(_)));
    }

    #[test]
    fn nfs_exported_mount_point_is_refused_until_the_ha_agent_is_installed() {
        let mut world = StepFixture::new();
        world
            .facts_mut("node2")
            .mounts
            .nfs_exported
            .insert("/data/drbd".into(), "/etc/exports".into());
        let rendered = render_outcome(&world.plan("node2", plan_mount_point));
        assert!(
            rendered.starts_with("refused: /etc/exports on node2 exports /data/drbd by NFS"),
            "{rendered}"
        );
        world.set_file("node2", HA_CONF, "", 0o600);
        assert!(matches!(world.plan("node2", plan_mount_point), StepOutcome::Actions(_)));
    }

    #[test]
    fn a_new_volume_is_not_mounted_over_chunks_or_under_a_client() {
        let planned = |volume: &str| {
            let mut world = StepFixture::new();
            let nodes = &mut world.cluster.nodes;
            nodes[0].disks = nodes[2].disks.clone();
            nodes[0].mounts = nodes[5].mounts.clone();
            nodes[0].disks[0].path = "/srv/chunks/a".into();
            nodes[0].mounts[0].path = "/srv/mfs".into();
            world.cluster.mount_point = volume.into();
            render_outcome(&world.plan("node1", plan_mount_point))
        };

        for (volume, other) in [
            ("/srv/chunks", "/srv/chunks/a"),
            ("/srv/mfs", "/srv/mfs"),
            ("/srv/mfs/drbd", "/srv/mfs"),
        ] {
            let rendered = planned(volume);
            assert!(
                rendered.contains(&format!(
                    "{other} of node1 collides with the metadata volume at {volume}"
                )),
                "{rendered}"
            );
        }

        // The metadata volume's mount point may be on a chunk disk.
        for volume in ["/srv/chunks/a/drbd", "/srv/mfs2"] {
            assert!(!planned(volume).contains("collides"));
        }
    }

    #[test]
    fn mount_point_with_other_content_is_refused() {
        let mut world = StepFixture::new();
        world.set_directory("node2", "/data/drbd", 0o755);
        world.facts_mut("node2").mounts.dir_entries.insert("/data/drbd".into(), vec!["mfs".into()]);
        insta::assert_snapshot!(render_outcome(&world.plan("node2", plan_mount_point)));
        world.add_mount("node2", "/dev/drbd0", "/data/drbd", "xfs");
        assert!(matches!(world.plan("node2", plan_mount_point), StepOutcome::Unchanged(_)));
        world.add_mount("node2", "/dev/sdz1", "/data/drbd", "xfs");
        assert!(
            render_outcome(&world.plan("node2", plan_mount_point))
                .contains("/dev/sdz1 is mounted at /data/drbd")
        );
        world.set_file("node1", "/data/drbd", "", 0o644);
        assert!(
            render_outcome(&world.plan("node1", plan_mount_point)).contains("is not a directory")
        );
    }

    /// Unmounting the volume, or pointing the masters to another mount point, would end the
    /// service.
    #[test]
    fn another_device_in_the_inventory_is_no_reason_to_unmount_the_metadata() {
        let mut world = StepFixture::new();
        world.add_mount("node1", "/dev/drbd0", "/data/drbd", "xfs");
        world.cluster.drbd.device = "/dev/drbd1".into();
        world.set_file("node1", HA_CONF, "DEVICE=/dev/drbd0\n", 0o600);
        let rendered = render_outcome(&world.plan("node1", plan_mount_point));
        assert!(
            rendered.contains("fix: set drbd.device to /dev/drbd0 in the inventory")
                && !rendered.contains("unmount"),
            "{rendered}"
        );
    }

    #[test]
    fn the_file_system_is_made_and_mounted_on_the_active_only() {
        let mut world = StepFixture::new();
        insta::assert_snapshot!(render_outcome_briefly(
            &world.plan("node1", plan_metadata_filesystem)
        ));
        assert!(matches!(world.plan("node2", plan_metadata_filesystem), StepOutcome::Unchanged(_)));
        world.set_blkid_tags("node1", "/dev/drbd0", &[("TYPE", "xfs")]);
        let outcome = render_outcome(&world.plan("node1", plan_metadata_filesystem));
        assert!(
            outcome.contains("again\n    only if (the first attempt was interrupted)")
                && outcome
                    .contains("mount -t xfs -o noatime,nodev,nosuid,noexec /dev/drbd0 /data/drbd")
        );
        world.add_mount("node1", "/dev/drbd0", "/data/drbd", "xfs");
        assert!(matches!(world.plan("node1", plan_metadata_filesystem), StepOutcome::Unchanged(_)));
    }

    #[test]
    fn masters_of_different_systems_get_a_file_system_that_both_mount() {
        let mut world = StepFixture::new();
        assert!(
            !render_outcome(&world.plan("node1", plan_metadata_filesystem)).contains("mfsctl-mkfs")
        );

        world.facts_mut("node2").system.os.version = "11".into();
        assert!(
            render_outcome(&world.plan("node1", plan_metadata_filesystem))
                .contains("mfsctl-mkfs -q -K -s size=4096 -L mfs-metadata /dev/drbd0")
        );

        // Each pattern matches the options that one generation of mkfs.xfs rejects.
        for (refused, made) in [
            ("none", "-c options=/usr/share/xfsprogs/mkfs/lts_4.19.conf -q /dev/x\n"),
            ("*options=*", "-m bigtime=0,inobtcount=0,reflink=0 -q /dev/x\n"),
            ("*options=* | *bigtime*", "-m reflink=0 -q /dev/x\n"),
            ("*options=* | *reflink*", "-q /dev/x\n"),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let mkfs =
                format!("case \"$*\" in {refused}) exit 1 ;; -N*) ;; *) echo \"$*\" ;; esac");
            let out = run_with_stubs(
                dir.path(),
                &[("mkfs.xfs", &mkfs)],
                &script_command(COMPATIBLE_MKFS_SCRIPT, &["-q", "/dev/x"]),
            );
            assert_eq!(String::from_utf8(out.stdout).unwrap(), made, "{refused}");
        }
    }

    /// Checks a superblock as a killed mkfs.xfs leaves it, and others that must never be mistaken
    /// for one.
    #[test]
    fn only_an_interrupted_mkfs_is_repeated() {
        let dir = tempfile::tempdir().unwrap();
        let half_made = |magic: &[u8], label: &[u8], in_progress: u8| {
            let mut block = vec![0; 512];
            block[..magic.len()].copy_from_slice(magic);
            block[108..108 + label.len()].copy_from_slice(label);
            block[126] = in_progress;
            let device = dir.path().join("device");
            std::fs::write(&device, block).unwrap();
            std::process::Command::new("sh")
                .args(["-c", INTERRUPTED_MKFS_CHECK, "sh"])
                .arg(device)
                .arg(METADATA_LABEL)
                .status()
                .unwrap()
                .success()
        };

        assert!(half_made(b"XFSB", b"mfs-metadata", 1));
        assert!(!half_made(b"XFSB", b"mfs-metadata", 0), "a whole one");
        assert!(
            !half_made(b"XFSB", b"somebody's", 1)
                && !half_made(b"XFSB", b"", 1)
                && !half_made(b"", b"mfs-metadata", 1)
        );
    }

    #[test]
    fn a_foreign_file_system_on_the_device_is_refused() {
        let mut world = StepFixture::new();
        world.set_blkid_tags("node1", "/dev/drbd0", &[("TYPE", "ext4")]);
        assert!(matches!(world.plan("node1", plan_metadata_filesystem), StepOutcome::Refused(_)));
    }

    #[test]
    fn ha_agent_owns_the_mount_once_it_runs() {
        for unit in [KEEPALIVED_UNIT, HA_UNIT] {
            let mut world = StepFixture::new();
            world.set_unit("node1", unit, "active", "");
            assert!(matches!(
                world.plan("node1", plan_metadata_filesystem),
                StepOutcome::Unchanged(_)
            ));
            world.set_blkid_tags("node1", "/dev/drbd0", &[("TYPE", "xfs")]);
            assert!(matches!(
                world.plan("node1", plan_metadata_filesystem),
                StepOutcome::Unchanged(_)
            ));
            world.set_blkid_tags("node1", "/dev/drbd0", &[]);
            let outcome = render_outcome(&world.plan("node1", plan_metadata_filesystem));
            assert!(outcome.contains("mkfs.xfs") && !outcome.contains("mount -t"));
        }
    }

    /// As after damage to the first sector of the metadata's file system.
    #[test]
    fn a_metadata_volume_with_data_but_no_signature_is_not_formatted() {
        let mut world = StepFixture::new();
        world.device_probe_mut("node1", "/dev/drbd0").foreign_data =
            Some("data without a known signature".into());
        let plan = render_outcome(&world.plan("node1", plan_metadata_filesystem));
        assert!(
            plan.starts_with(
                "refused: /dev/drbd0 has no file system that can be recognised, but it holds data"
            ),
            "{plan}"
        );
    }

    fn plan_chunks(world: &StepFixture, node: &str) -> StepOutcome {
        StepOutcome::from_result(prepare_chunk_disks(&world.view(node)), "all mounted")
    }

    fn chunkserver_fixture() -> StepFixture {
        let mut world = StepFixture::new();
        world.set_file("node3", FSTAB, "UUID=1f4c / ext4 defaults 0 1\n", 0o644);
        world
    }

    #[test]
    fn a_bare_chunk_disk_gets_everything_once() {
        let mut world = chunkserver_fixture();
        let first = plan_chunks(&world, "node3");
        insta::assert_snapshot!(render_outcome_briefly(&first));
        world.apply_writes("node3", &first);

        // The run was interrupted after mkfs and the fstab line.
        let label = chunk_disk_label("node3", "/mnt/mfs1");
        world.set_blkid_tags(
            "node3",
            "/dev/ubdb",
            &[("TYPE", "xfs"), ("LABEL", &label), ("UUID", "1-2")],
        );
        world.set_directory("node3", "/mnt/mfs1", 0o755);

        let second = plan_chunks(&world, "node3");
        let left = action_titles(&second);
        assert_eq!(left, ["create the XFS file system on /dev/ubdb again", "mount /mnt/mfs1"]);
        assert_eq!(
            planned_actions(&second)[0].guards.first().unwrap().description,
            "the first attempt was interrupted"
        );

        world.add_mount("node3", "/dev/ubdb", "/mnt/mfs1", "xfs");
        assert_eq!(plan_chunks(&world, "node3"), StepOutcome::Unchanged("all mounted".into()));
    }

    /// The empty disk may merely have taken the name of the disk that holds the chunks.
    #[test]
    fn a_directory_does_not_get_a_second_disk_with_its_label() {
        let dir = tempfile::tempdir().unwrap();
        let guard = format!("{BOUNDED_FUNCTION}{UNIQUE_LABEL_CHECK}")
            .replace("/dev/disk/by-label", &dir.path().display().to_string());
        let guard_output = |blkid: &str| {
            let out = run_with_stubs(
                dir.path(),
                &[("blkid", blkid)],
                &script_command(&guard, &["/dev/ubdb", "mfs-1"]),
            );
            assert_eq!(out.status.success(), out.stdout.is_empty());
            String::from_utf8(out.stdout).unwrap()
        };

        assert_eq!(guard_output("echo mfs-1"), "");
        std::os::unix::fs::symlink("/dev/null", dir.path().join("mfs-1")).unwrap();
        assert!(
            guard_output("echo mfs-1")
                .starts_with("/dev/null has these chunks: correct the device")
        );
        assert_eq!(guard_output("exit 2"), "", "udev does not know yet that it was erased");
        assert!(
            guard_output("kill -9 $$").contains("remove that disk"),
            "it hangs, and may have them"
        );
    }

    /// This happens with an inventory that was lost and reconstructed from the machines.
    #[test]
    fn a_chunk_disk_stays_in_fstab_when_the_inventory_does_not_name_its_device() {
        let mut world = chunkserver_fixture();
        let first = plan_chunks(&world, "node3");
        world.apply_writes("node3", &first);
        world.add_mount("node3", "/dev/ubdb", "/mnt/mfs1", "xfs");
        world.node_mut("node3").disks[0].device = None;
        assert_eq!(plan_chunks(&world, "node3"), StepOutcome::Unchanged("all mounted".into()));
        assert!(
            render_outcome(&world.plan("node3", step_planner("chunkserver-config")))
                .contains("After=mnt-mfs1.mount"),
            "nofail mounts nothing in time"
        );

        world.facts_mut("node3").mounts.mounted.clear();
        assert!(
            render_outcome(&world.plan("node3", step_planner("chunk-disks")))
                .contains("/mnt/mfs1 is not mounted, though /etc/fstab names")
        );

        // The administrator has added a line for the same mount point.
        let text = world.facts_mut("node3").files.content(FSTAB).unwrap().to_owned()
            + "/dev/ubdb /mnt/mfs1 xfs defaults 0 0\n";
        world.set_file("node3", FSTAB, &text, 0o644);
        assert!(!render_outcome(&plan_chunks(&world, "node3")).contains("LABEL="));
    }

    #[test]
    fn mount_succeeds_if_systemd_mounted_the_disk_first() {
        let dir = tempfile::tempdir().unwrap();
        let is_mounted = |mount: &str| {
            let programs =
                [("udevadm", "exit 0"), ("mountpoint", r#"[ -e "$0.yes" ]"#), ("mount", mount)];
            run_with_stubs(dir.path(), &programs, &script_command(MOUNT_SCRIPT, &["/mnt/mfs1"]))
                .status
                .success()
        };
        assert!(is_mounted("exit 0") && !is_mounted("exit 32"));
        assert!(is_mounted(r#": >"${0}point.yes"; exit 32"#));
    }

    /// LVM is not surveyed on such a node, so it may well be installed.
    #[test]
    fn refusal_of_a_chunk_disk_does_not_claim_that_lvm2_is_missing() {
        let mut world = chunkserver_fixture();
        world.facts_mut("node3").blocks.has_lvm_tools = false;
        world.set_blkid_tags("node3", "/dev/ubdb", &[("TYPE", "LVM2_member")]);
        let refused = render_outcome(&plan_chunks(&world, "node3"));
        assert!(
            refused.contains(": an LVM physical volume\n") && !refused.contains("lvm2"),
            "{refused}"
        );
    }

    #[test]
    fn a_chunk_disk_with_data_is_refused_unless_allowed() {
        let mut world = chunkserver_fixture();
        world.set_blkid_tags("node3", "/dev/ubdb", &[("TYPE", "ext4"), ("LABEL", "photos")]);
        insta::assert_snapshot!(render_outcome(&plan_chunks(&world, "node3")));
        world.options.overwrite.insert("node3:/dev/ubdb".into());

        let outcome = render_outcome(&plan_chunks(&world, "node3"));
        assert!(outcome.contains("wipefs -a /dev/ubdb") && outcome.contains("mkfs.xfs"));
        // A disk that mfsctl formatted on another node counts as data too.
        let mut world = chunkserver_fixture();
        let moved = chunk_disk_label("node4", "/mnt/mfs1");
        world.set_blkid_tags("node3", "/dev/ubdb", &[("TYPE", "xfs"), ("LABEL", &moved)]);

        let refused = render_outcome(&plan_chunks(&world, "node3"));
        assert!(
            refused.starts_with("refused: /dev/ubdb on node3 has the chunks of /mnt/mfs1 on node4"),
            "{refused}"
        );
        assert!(refused.contains("`mkdir -p /mnt/mfs1 && mount /dev/ubdb /mnt/mfs1`"), "{refused}");

        world.add_mount("node3", "/dev/ubdb", "/mnt/mfs2", "xfs");
        assert!(
            !render_outcome(&plan_chunks(&world, "node3")).contains("mkdir"),
            "it is not moved, but named otherwise than before"
        );

        world.facts_mut("node3").mounts.mounted.clear();
        world.options.overwrite.insert("node3:/dev/ubdb".into());
        assert!(render_outcome(&plan_chunks(&world, "node3")).contains("wipefs -a /dev/ubdb"));

        // The disks were kept through a reinstallation, and now appear in a different order.
        let mut world = chunkserver_fixture();
        let second =
            ChunkDisk { path: "/mnt/mfs2".into(), ..world.node_mut("node3").disks[0].clone() };
        world.node_mut("node3").disks.push(second);
        world.set_blkid_tags(
            "node3",
            "/dev/ubdb",
            &[("TYPE", "xfs"), ("LABEL", &chunk_disk_label("node3", "/mnt/mfs2"))],
        );

        let refused = render_outcome(&plan_chunks(&world, "node3"));
        assert!(
            refused.contains(
                "has the chunks of /mnt/mfs2 on node3\n\
                 fix: correct the devices in the inventory"
            ),
            "{refused}"
        );
    }

    #[test]
    fn one_disk_is_not_formatted_by_two_chunkservers() {
        let mut world = chunkserver_fixture();
        for node in ["node3", "node4"] {
            world.device_probe_mut(node, "/dev/ubdb").wwid = Some("naa.600a1".into());
        }

        let refused = render_outcome(&plan_chunks(&world, "node3"));
        assert!(
            refused.starts_with(
                "refused: /dev/ubdb on node3 and /dev/ubdb on node4 are the same disk"
            ),
            "{refused}"
        );

        world.set_blkid_tags(
            "node3",
            "/dev/ubdb",
            &[("TYPE", "xfs"), ("LABEL", &chunk_disk_label("node3", "/mnt/mfs1"))],
        );
        assert!(
            matches!(plan_chunks(&world, "node3"), StepOutcome::Actions(_)),
            "it has the chunks"
        );
    }

    #[test]
    fn renamed_disk_gets_advice_to_correct_the_inventory() {
        let mut world = chunkserver_fixture();
        let first = plan_chunks(&world, "node3");
        world.apply_writes("node3", &first);
        world.add_mount("node3", "/dev/ubdc", "/mnt/mfs1", "xfs");

        // A disk that was pulled out and put back has a new name, while the old name is still
        // mounted.
        let refused = render_outcome(&plan_chunks(&world, "node3"));
        assert!(
            refused.contains("was removed") && refused.contains("`umount -l /mnt/mfs1;"),
            "{refused}"
        );

        let renamed = BlockDevice {
            kname: "ubdc".into(),
            name: "ubdc".into(),
            kind: "disk".into(),
            ..Default::default()
        };
        world.facts_mut("node3").blocks.devices.push(renamed);

        let refused = render_outcome(&plan_chunks(&world, "node3"));
        assert!(
            refused.contains("/dev/disk/by-id")
                && !refused.contains("unmount")
                && !refused.contains("removed"),
            "{refused}"
        );
        assert!(
            refused.contains("to replace that disk, see `mfsctl docs failing disk`"),
            "{refused}"
        );
    }

    #[test]
    fn a_disk_mounted_there_before_mfsctl_is_adopted() {
        let mut world = chunkserver_fixture();
        world.set_blkid_tags("node3", "/dev/ubdb", &[("TYPE", "ext4"), ("UUID", "77-88")]);
        world.add_mount("node3", "/dev/ubdb", "/mnt/mfs1", "ext4");
        let adopted = plan_chunks(&world, "node3");
        let outcome = render_outcome(&adopted);
        assert!(
            outcome.contains("| UUID=77-88 /mnt/mfs1 ext4 ") && !outcome.contains("mkfs"),
            "{outcome}"
        );

        world.apply_writes("node3", &adopted);
        // The disk has errors and disappears for a while.
        let probe = world.facts_mut("node3").blocks.scans.remove("/dev/ubdb").unwrap();
        assert!(
            !render_outcome(&plan_chunks(&world, "node3")).contains("LABEL="),
            "its line is kept"
        );

        world.facts_mut("node3").blocks.scans.insert("/dev/ubdb".into(), probe);
        // The disk appeared late during a boot. The plan only mounts it.
        let mounts = std::mem::take(&mut world.facts_mut("node3").mounts.mounted);
        world.set_directory("node3", "/mnt/mfs1", 0o755);
        assert_eq!(action_titles(&plan_chunks(&world, "node3")), ["mount /mnt/mfs1"]);

        world.facts_mut("node3").mounts.mounted = mounts;
        world.set_file("node3", FSTAB, "/dev/ubdb /mnt/mfs1 ext4 defaults 0 0\n", 0o644);
        assert!(matches!(plan_chunks(&world, "node3"), StepOutcome::Unchanged(_)));
        world.facts_mut("node3").mounts.mounted.clear();

        let refused = render_outcome(&plan_chunks(&world, "node3"));
        assert!(
            refused.contains("run `mount /mnt/mfs1` on the node")
                && !refused.contains("--overwrite"),
            "{refused}"
        );
    }

    #[test]
    fn something_else_mounted_there_is_refused() {
        let mut world = chunkserver_fixture();
        world.add_mount("node3", "/dev/sdz1", "/mnt/mfs1", "xfs");
        assert!(
            render_outcome(&plan_chunks(&world, "node3"))
                .contains("/dev/sdz1 is mounted at /mnt/mfs1")
        );

        let mut world = chunkserver_fixture();
        world.set_directory("node3", "/mnt/mfs1", 0o755);
        world
            .facts_mut("node3")
            .mounts
            .dir_entries
            .insert("/mnt/mfs1".into(), vec!["00".into(), "01".into()]);
        assert!(
            render_outcome(&plan_chunks(&world, "node3"))
                .contains("is not mounted, but contains 00, 01")
        );
    }

    #[test]
    fn a_chunk_disk_on_a_logical_volume() {
        let mut world = chunkserver_fixture();
        world.node_mut("node3").disks[0].lvm = Some(("vg-chunks".into(), "c1".into()));
        world.node_mut("node3").disks[0].fs = "ext4".into();
        let outcome = plan_chunks(&world, "node3");
        let made = [
            "create volume group vg-chunks on /dev/ubdb",
            "create logical volume vg-chunks/c1 over all free extents",
            "create the ext4 file system on /dev/vg-chunks/c1",
        ];
        assert_eq!(action_titles(&outcome)[..3], made);

        let plan = render_outcome(&outcome);
        assert!(
            plan.contains(" mkfs.ext4 -q -F -m 0 -L mfs-c49d7cf3 /dev/vg-chunks/c1\n"),
            "{plan}"
        );
        assert!(plan.contains("    | LABEL=mfs-c49d7cf3 /mnt/mfs1 ext4 noatime,"), "{plan}");

        world.set_blkid_tags("node3", "/dev/vg-chunks/c1", &[("TYPE", "xfs")]);
        world.device_probe_mut("node3", "/dev/vg-chunks/c1").path = "/dev/dm-0".into();
        let blocks = &mut world.facts_mut("node3").blocks;
        blocks.vgs.push(VolumeGroup {
            name: "vg-chunks".into(),
            attributes: "wz--n-".into(),
            ..VolumeGroup::default()
        });
        blocks.pvs.push(PhysicalVolume { path: "/dev/ubdb".into(), vg: "vg-chunks".into() });
        blocks.lvs.push(LogicalVolume {
            name: "c1".into(),
            vg: "vg-chunks".into(),
            size: 1,
            attributes: "-wi-a-----".into(),
        });

        let name = "vg--chunks-c1".into();
        let parent = "ubdb".into();
        blocks.devices.push(BlockDevice {
            name,
            parent,
            kname: "dm-0".into(),
            kind: "lvm".into(),
            ..BlockDevice::default()
        });
        assert!(
            render_outcome(&plan_chunks(&world, "node3"))
                .contains("--overwrite node3:/dev/vg-chunks/c1")
        );

        world.add_mount("node3", "/dev/mapper/vg--chunks-c1", "/mnt/mfs1", "ext4");
        assert!(!render_outcome(&plan_chunks(&world, "node3")).contains("mkfs"));
    }

    /// The second `vgcreate` would fail, when the first disk is already in use.
    #[test]
    fn two_chunk_disks_cannot_share_a_new_volume_group() {
        let mut world = chunkserver_fixture();
        let first = ChunkDisk {
            lvm: Some(("vgchunks".into(), "c1".into())),
            ..world.node_mut("node3").disks[0].clone()
        };
        let second = ChunkDisk {
            path: "/mnt/mfs2".into(),
            device: Some("/dev/ubdc".into()),
            ..first.clone()
        };
        world.node_mut("node3").disks = vec![
            first,
            ChunkDisk { lvm: Some(("vgchunks".into(), "c2".into())), ..second.clone() },
        ];
        world.device_probe_mut("node3", "/dev/ubdc").sectors = (3 << 30) / 512;

        let rendered = render_outcome(&plan_chunks(&world, "node3"));
        assert!(
            rendered.contains(
                "/mnt/mfs1 and /mnt/mfs2 on node3 would both be in the new volume group vgchunks"
            ),
            "{rendered}"
        );

        world.node_mut("node3").disks[1].lvm = Some(("vgchunks2".into(), "c2".into()));
        assert!(
            render_outcome(&plan_chunks(&world, "node3"))
                .contains("create volume group vgchunks2 on /dev/ubdc")
        );

        // An earlier run created the group on the first disk.
        world.node_mut("node3").disks[1] = second;
        let blocks = &mut world.facts_mut("node3").blocks;
        blocks.vgs.push(VolumeGroup {
            name: "vgchunks".into(),
            attributes: "wz--n-".into(),
            ..VolumeGroup::default()
        });
        blocks.pvs.push(PhysicalVolume { path: "/dev/ubdb".into(), vg: "vgchunks".into() });

        let rendered = render_outcome(&plan_chunks(&world, "node3"));
        assert!(
            rendered.contains("not on /dev/ubdc")
                && rendered.contains("choose another volume group")
                && !rendered.contains("layout"),
            "{rendered}"
        );
    }

    #[test]
    fn systemd_is_reloaded_also_on_a_node_with_client_mounts() {
        let mut world = chunkserver_fixture();
        world.node_mut("node3").mounts = world.cluster.node("node6").unwrap().mounts.clone();
        assert!(render_outcome(&plan_chunks(&world, "node3")).contains("daemon-reload"));
    }
}
