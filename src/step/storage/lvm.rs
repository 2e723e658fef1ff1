//! Creates the logical volume under DRBD, with its partition, physical volume and volume group, in
//! the same size on both masters. The entry points are [`STEPS`] and [`ensure_logical_volume`].

mod group;
mod partition;
mod size;

use self::group::{add_disk_to_group_actions, check_existing_group, require_lvm_listing};
pub use self::group::{extend_group_actions, is_disk_in_group};
pub(in crate::step) use self::partition::PARTITION_NAME;
pub(super) use self::size::extent_size;
use self::size::matching_volume_size;
pub use self::size::{added_disk_capacity, format_size_setting};
use crate::inventory::layout::high_availability::drbd_resource_file;
use crate::inventory::model::{DiskLayout, MasterStorage};
use crate::step::storage::disk::{self, format_size};
use crate::step::{HostAction, StepDefinition, StepOutcome, StepRefusal, StepView};

pub const STEPS: &[StepDefinition] = &[StepDefinition {
    name: "lvm",
    description: "A logical volume for the metadata, the same size on both masters",
    plan: plan_lvm,
}];

const MIB: u64 = 1 << 20;

/// Plans the step `lvm`, which creates and activates a master's logical volume for the metadata.
fn plan_lvm(view: &StepView) -> StepOutcome {
    let Some(storage) = &view.node.storage else {
        return StepOutcome::Unchanged("no volume is configured for this node".to_owned());
    };
    let size = view
        .facts
        .blocks
        .logical_volume(&storage.vg, &storage.lv)
        .map(|lv| format_size(lv.size))
        .unwrap_or_default();
    StepOutcome::from_result(
        metadata_volume_actions(view, storage),
        format!("{} exists ({size})", storage.lv_path()),
    )
}

/// Returns the actions that create and activate the metadata volume. Refuses a disk that another
/// node uses, a size that differs from the peer's, and sectors that are too large.
fn metadata_volume_actions(
    view: &StepView,
    storage: &MasterStorage,
) -> Result<Vec<HostAction>, StepRefusal> {
    if view.facts.files.content(&drbd_resource_file(view.cluster)).is_none() {
        disk::refuse_shared_disk(view, &storage.disk)?;
    }
    let size = matching_volume_size(view, storage)?;
    check_sector_size(view, storage)?;
    ensure_logical_volume(view, storage, size, "masters.disk", &["--addtag", NEW_DRBD_VOLUME_TAG])
}

/// Refuses to create a volume on a disk whose sectors are larger than those of the peer's file
/// system, which the volume will receive.
///
/// DRBD would detach such a disk at the first small write, and no kernel would mount the file
/// system. An older blkid does not report the file system's sector size; the standby then detects
/// the problem itself.
fn check_sector_size(view: &StepView, storage: &MasterStorage) -> Result<(), StepRefusal> {
    let blocks = &view.facts.blocks;
    let peer = &view.cluster.peer(view.node).name;
    let peer_device =
        view.peer_facts().and_then(|facts| facts.blocks.scans.get(&view.cluster.drbd.device));
    let filesystem_sector = peer_device
        .filter(|probe| probe.signature_type() == Some("xfs"))
        .and_then(|probe| probe.tags.get("BLOCK_SIZE")?.parse::<u64>().ok());
    match blocks.scans.get(&storage.disk).map(|probe| probe.sector_size).zip(filesystem_sector) {
        Some((disk_sector, filesystem_sector))
            if disk_sector > filesystem_sector
                && blocks.logical_volume(&storage.vg, &storage.lv).is_none() =>
        {
            Err(StepRefusal {
                found: format!(
                    "{} on {} has sectors of {disk_sector} bytes, the file system on {peer} has \
                     {filesystem_sector}",
                    storage.disk, view.node.name
                ),
                fix: format!(
                    "use a disk with sectors of {filesystem_sector} bytes (`lsblk -o \
                     NAME,LOG-SEC`): the file system cannot use this disk"
                ),
            })
        }
        _ => Ok(()),
    }
}

/// Returns the actions that create the logical volume of `storage`, with its volume group if
/// needed, or that activate it. It is also used for the disks of chunkservers.
///
/// `bytes` must be whole extents; with `None` the volume gets all free extents. `setting` names the
/// inventory key for messages, and `lvcreate_args` are extra arguments for `lvcreate`.
pub fn ensure_logical_volume(
    view: &StepView,
    storage: &MasterStorage,
    bytes: Option<u64>,
    setting: &str,
    lvcreate_args: &[&str],
) -> Result<Vec<HostAction>, StepRefusal> {
    let blocks = &view.facts.blocks;
    let MasterStorage { vg, lv, .. } = storage;
    if blocks.logical_volume(vg, lv).is_none() {
        require_lvm_listing(view)?;
    }

    let mut actions = match blocks.volume_group(vg) {
        Some(group) => {
            check_existing_group(view, storage, group, setting)?;
            Vec::new()
        }
        None if storage.layout == DiskLayout::ExistingVg => {
            let group_names: Vec<&str> = blocks.vgs.iter().map(|v| v.name.as_str()).collect();
            let group_names = if group_names.is_empty() {
                "there is none".to_owned()
            } else {
                group_names.join(", ")
            };
            return Err(StepRefusal {
                found: format!(
                    "there is no volume group {vg} on {} ({group_names})",
                    view.node.name
                ),
                fix: "create it first, correct its name, or let mfsctl create it (layout: \
                      partition or whole-disk)"
                    .to_owned(),
            });
        }
        None => add_disk_to_group_actions(view, storage, setting)?,
    };

    match blocks.logical_volume(vg, lv) {
        Some(volume) if volume.is_active() => {}
        Some(_) => actions.push(HostAction::run(
            format!("activate {vg}/{lv}"),
            ["lvchange", "-a", "y", &format!("{vg}/{lv}")],
        )),
        None => actions.push(create_volume_action(vg, lv, bytes, lvcreate_args)),
    }
    Ok(actions)
}

/// LVM tag of a chunkserver's volume that mfsctl created and that has no file system yet.
pub const NEW_CHUNK_VOLUME_TAG: &str = "new-for-chunks";
/// LVM tag of a master's volume that mfsctl created and that has never been used.
pub const NEW_DRBD_VOLUME_TAG: &str = "new-for-drbd";

/// Returns the action that creates the logical volume `vg/lv` with `bytes`, or over all free
/// extents. It is skipped if the volume exists.
fn create_volume_action(
    vg: &str,
    lv: &str,
    bytes: Option<u64>,
    lvcreate_args: &[&str],
) -> HostAction {
    let (flag, value, size) = match bytes {
        None => ("-l", "100%FREE".to_owned(), "over all free extents".to_owned()),
        Some(bytes) => ("-L", format!("{bytes}b"), format!("of {}", format_size(bytes))),
    };
    // Free extents hold no live data. Signatures that an earlier volume left in them are wiped, or
    // later probes would attribute them to this volume.
    let argv =
        [&["lvcreate", "-y", "-W", "y"], lvcreate_args, &["-n", lv, flag, &value, vg]].concat();
    HostAction::run(format!("create logical volume {vg}/{lv} {size}"), argv).only_if(
        format!("{vg}/{lv} does not exist"),
        ["sh", "-c", r#"! lvs "$1" >/dev/null 2>&1"#, "mfsctl-no-lv", &format!("{vg}/{lv}")],
    )
}

#[cfg(test)]
mod tests {
    //! Tests the planning of the `lvm` step: layouts, sizes, interrupted runs and the protection of
    //! existing data.

    use super::partition::{FIRST_SECTOR, partition_bytes};
    use super::size::EXTENT_BYTES;
    use super::*;
    use crate::fact::block::{BlockDevice, DeviceScan, GPT_LVM, PhysicalVolume, VolumeGroup};
    use crate::step::testing::{
        StepFixture, assert_in_order, planned_actions, render_outcome, render_outcome_briefly,
    };

    const GIB: u64 = 1 << 30;

    fn partition_probe(name: &str, tags: &[(&str, &str)]) -> DeviceScan {
        let sectors = partition_bytes(3 * GIB) / 512;
        let tags = tags.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        DeviceScan {
            path: name.into(),
            tags,
            start: FIRST_SECTOR,
            sectors,
            ..DeviceScan::default()
        }
    }

    fn child_device(name: &str, parent: &str, kind: &str) -> BlockDevice {
        BlockDevice {
            kname: name.into(),
            name: name.into(),
            parent: parent.into(),
            kind: kind.into(),
            ..BlockDevice::default()
        }
    }

    /// Gives the disk of `node` a GPT with `partition`.
    fn add_gpt_partition(world: &mut StepFixture, node: &str, partition: DeviceScan) {
        world.facts_mut(node).blocks.devices.push(child_device("ubdb1", "ubdb", "part"));
        let disk = world.device_probe_mut(node, "/dev/ubdb");
        disk.tags.insert("PTTYPE".into(), "gpt".into());
        disk.partitions.push(partition);
    }

    const MFSCTL_PARTITION_TAGS: &[(&str, &str)] =
        &[("PART_ENTRY_NAME", "mfsctl"), ("PART_ENTRY_TYPE", GPT_LVM)];

    /// Adds a physical volume at `path` and, unless `vg` is empty, a volume group on it that has no
    /// logical volumes.
    fn add_physical_volume(world: &mut StepFixture, node: &str, path: &str, vg: &str, free: u64) {
        let blocks = &mut world.facts_mut(node).blocks;
        blocks.pvs.push(PhysicalVolume { path: path.into(), vg: vg.into() });
        if !vg.is_empty() {
            blocks.vgs.push(VolumeGroup {
                name: vg.into(),
                attributes: "wz--n-".into(),
                free,
                extent: EXTENT_BYTES,
            });
        }
    }

    fn make_partition_a_physical_volume(world: &mut StepFixture, node: &str, vg: &str) {
        add_physical_volume(world, node, "/dev/ubdb1", vg, 3_217_031_168);
        world.device_probe_mut(node, "/dev/ubdb").partitions[0]
            .tags
            .insert("TYPE".into(), "LVM2_member".into());
    }

    fn add_logical_volume(world: &mut StepFixture, node: &str, size: u64) {
        world.add_metadata_volume(node, size, "-wi-a-----");
        world.facts_mut(node).blocks.vgs[0].free = 0;
    }

    /// Gives `node` the partition, the volume group and a logical volume of `size`.
    fn provision_volume(world: &mut StepFixture, node: &str, size: u64) {
        add_gpt_partition(world, node, partition_probe("/dev/ubdb1", MFSCTL_PARTITION_TAGS));
        make_partition_a_physical_volume(world, node, "vgdrbr");
        add_logical_volume(world, node, size);
    }

    /// Returns a fixture in which the operator allows the disk of node1 to be erased.
    fn fixture_with_overwrite() -> StepFixture {
        let mut world = StepFixture::new();
        world.options.overwrite.insert("node1:/dev/ubdb".into());
        world
    }

    fn plan_for_node(world: &StepFixture, node: &str) -> StepOutcome {
        world.plan(node, plan_lvm)
    }

    fn rendered_refusal(world: &StepFixture, node: &str) -> String {
        let outcome = plan_for_node(world, node);
        assert!(matches!(outcome, StepOutcome::Refused(_)), "{}", render_outcome(&outcome));
        render_outcome(&outcome)
    }

    #[test]
    fn a_bare_disk_gets_everything() {
        let world = StepFixture::new();
        insta::assert_snapshot!(render_outcome_briefly(&plan_for_node(&world, "node1")));
        assert!(matches!(plan_for_node(&world, "node3"), StepOutcome::Unchanged(_)));
    }

    /// 3 GiB are 3070 MiB after the first one, in either unit.
    #[test]
    fn partitions_are_measured_in_the_disks_own_sectors() {
        for (sector, start, size) in
            [(0, 2048, 6_287_360), (512, 2048, 6_287_360), (4096, 256, 785_920)]
        {
            let mut world = StepFixture::new();
            world.device_probe_mut("node1", "/dev/ubdb").sector_size = sector;
            let outcome = plan_for_node(&world, "node1");
            let table =
                String::from_utf8_lossy(&planned_actions(&outcome)[0].command().unwrap().stdin);
            assert!(table.contains(&format!("start={start}, size={size},")), "{table}");
            world.use_centos("7");
            let plan = render_outcome(&plan_for_node(&world, "node1"));
            let parted = format!(
                "parted -s /dev/ubdb mklabel gpt mkpart mfsctl {start}s {}s set 1 lvm on\n",
                start + size - 1
            );
            assert!(plan.contains(&parted) && !plan.contains("sfdisk"), "{plan}");
        }
    }

    #[test]
    fn existing_volume_is_unchanged() {
        let mut world = StepFixture::new();
        provision_volume(&mut world, "node1", 767 * EXTENT_BYTES);
        insta::assert_snapshot!(render_outcome(&plan_for_node(&world, "node1")), @"unchanged: /dev/vgdrbr/mfs exists (3.0 GiB)");
    }

    #[test]
    fn interrupted_setup_is_resumed() {
        let titles = |world: &StepFixture| {
            planned_actions(&plan_for_node(world, "node1"))
                .iter()
                .map(|a| a.title.clone())
                .collect::<Vec<_>>()
        };
        let mut world = StepFixture::new();
        add_gpt_partition(
            &mut world,
            "node1",
            partition_probe("/dev/ubdb1", &MFSCTL_PARTITION_TAGS[..1]),
        );

        let create = [
            "create volume group vgdrbr on /dev/ubdb1",
            "create logical volume vgdrbr/mfs over all free extents",
        ];
        assert_eq!(
            titles(&world),
            ["set the type of /dev/ubdb1 to Linux LVM", create[0], create[1]]
        );

        world.device_probe_mut("node1", "/dev/ubdb").partitions[0] =
            partition_probe("/dev/ubdb1", MFSCTL_PARTITION_TAGS);
        assert_eq!(titles(&world), create);
        make_partition_a_physical_volume(&mut world, "node1", "");
        assert_eq!(
            titles(&world),
            ["create volume group vgdrbr on /dev/ubdb1, a physical volume already", create[1]]
        );

        world.facts_mut("node1").blocks.pvs.clear();
        make_partition_a_physical_volume(&mut world, "node1", "vgdrbr");
        assert_eq!(titles(&world), [create[1]]);
        add_logical_volume(&mut world, "node1", 767 * EXTENT_BYTES);
        world.facts_mut("node1").blocks.lvs[0].attributes = "-wi-------".into();
        assert_eq!(titles(&world), ["activate vgdrbr/mfs"]);
    }

    #[test]
    fn manually_created_volume_on_the_configured_disk_is_used() {
        let mut world = StepFixture::new();
        add_gpt_partition(
            &mut world,
            "node1",
            partition_probe(
                "/dev/ubdb1",
                &[("PART_ENTRY_NAME", "primary"), ("PART_ENTRY_TYPE", GPT_LVM)],
            ),
        );
        make_partition_a_physical_volume(&mut world, "node1", "vgdrbr");
        add_logical_volume(&mut world, "node1", 767 * EXTENT_BYTES);
        assert!(matches!(plan_for_node(&world, "node1"), StepOutcome::Unchanged(_)));
    }

    #[test]
    fn a_missing_disk_names_those_that_exist() {
        let mut world = StepFixture::new();
        world.facts_mut("node1").blocks.scans.clear();
        let expected = "refused: there is no block device /dev/ubdb on node1; its disks: \
                        /dev/ubda, /dev/ubdb\n\
                        fix: correct masters.disk of node1 in the inventory, or attach the disk\n";
        assert_eq!(rendered_refusal(&world, "node1"), expected);
    }

    #[test]
    fn disk_with_content_is_refused_and_the_content_described() {
        let holding = |tags: &[(&str, &str)]| {
            let mut world = StepFixture::new();
            world.set_blkid_tags("node1", "/dev/ubdb", tags);
            rendered_refusal(&world, "node1")
        };
        assert!(
            holding(&[("TYPE", "xfs"), ("LABEL", "photos")])
                .contains(": a file system (xfs, label photos)\n")
        );
        assert!(holding(&[("TYPE", "drbd")]).contains("DRBD metadata"));
        assert!(holding(&[("TYPE", "linux_raid_member")]).contains("a member of a software RAID"));
        assert!(holding(&[("TYPE", "swap")]).contains("swap space"));
        assert!(holding(&[("PTTYPE", "gpt")]).contains("a gpt partition table with 0 partitions"));

        for (tags, expected) in [
            (&[("TYPE", "ext4")][..], "a file system (ext4)"),
            // The type is Linux LVM, but mfsctl did not create the partition.
            (&MFSCTL_PARTITION_TAGS[1..], "nothing recognised"),
            (
                &[("PART_ENTRY_NAME", "database"), MFSCTL_PARTITION_TAGS[1]][..],
                "nothing recognised",
            ),
            // The partition has mfsctl's name, but holds a file system.
            (
                &[MFSCTL_PARTITION_TAGS[0], MFSCTL_PARTITION_TAGS[1], ("TYPE", "ext4")][..],
                "a file system (ext4)",
            ),
        ] {
            let mut world = StepFixture::new();
            add_gpt_partition(&mut world, "node1", partition_probe("/dev/ubdb1", tags));
            assert!(rendered_refusal(&world, "node1").contains(&format!(
                ": a gpt partition table with 1 partition; /dev/ubdb1: {expected}\n"
            )));
        }

        // A physical volume of another group, first with lvm2 installed and then without.
        let mut world = StepFixture::new();
        add_gpt_partition(
            &mut world,
            "node1",
            partition_probe("/dev/ubdb1", MFSCTL_PARTITION_TAGS),
        );
        make_partition_a_physical_volume(&mut world, "node1", "vgroot");
        assert!(
            rendered_refusal(&world, "node1")
                .contains("/dev/ubdb1: an LVM physical volume of volume group vgroot\n")
        );

        world.facts_mut("node1").blocks.has_lvm_tools = false;
        world.facts_mut("node1").blocks.pvs.clear();
        world.facts_mut("node1").blocks.vgs.clear();
        assert!(rendered_refusal(&world, "node1").contains("lvm2 is not installed"));

        // Remains that only wipefs sees.
        let mut world = StepFixture::new();
        world.device_probe_mut("node1", "/dev/ubdb").signatures.push("gpt".into());
        assert!(rendered_refusal(&world, "node1").contains("signatures of gpt"));
    }

    /// After a reinstallation the cluster's own volumes look like this.
    #[test]
    fn volumes_unknown_to_lvm_get_advice_on_keeping_them() {
        let mut world = StepFixture::new();
        add_gpt_partition(
            &mut world,
            "node1",
            partition_probe(
                "/dev/ubdb1",
                &[MFSCTL_PARTITION_TAGS[0], MFSCTL_PARTITION_TAGS[1], ("TYPE", "LVM2_member")],
            ),
        );
        for (id, version, advised) in
            [("debian", "12", false), ("rhel", "8.10", false), ("rhel", "9.6", true)]
        {
            let os = &mut world.facts_mut("node1").system.os;
            os.id = id.into();
            os.version = version.into();
            let refused = rendered_refusal(&world, "node1");
            assert!(refused.contains("unknown to LVM"), "{refused}");
            assert_eq!(
                refused.contains("run `vgimportdevices -a && vgchange -aay` there"),
                advised,
                "{id} {version}: {refused}"
            );
        }

        world.facts_mut("node1").blocks.has_lvm_tools = false;
        assert!(
            rendered_refusal(&world, "node1")
                .contains("to keep its volumes, install lvm2 there and run `vgchange -aay`")
        );

        world.facts_mut("node1").blocks.has_lvm_tools = true;
        make_partition_a_physical_volume(&mut world, "node1", "vgroot");
        assert!(!rendered_refusal(&world, "node1").contains("vgimportdevices"), "LVM knows it");
    }

    #[test]
    fn disk_in_use_is_refused_even_with_overwrite() {
        let mut world = fixture_with_overwrite();
        world
            .facts_mut("node1")
            .blocks
            .devices
            .iter_mut()
            .find(|d| d.kname == "ubdb")
            .unwrap()
            .mountpoint = "/srv".into();
        assert!(rendered_refusal(&world, "node1").contains("/dev/ubdb is mounted at /srv"));

        let mut world = fixture_with_overwrite();
        world
            .facts_mut("node1")
            .blocks
            .devices
            .iter_mut()
            .find(|d| d.kname == "ubdb")
            .unwrap()
            .read_only = true;
        assert!(rendered_refusal(&world, "node1").contains("/dev/ubdb is read-only"));

        let mut world = fixture_with_overwrite();
        add_gpt_partition(
            &mut world,
            "node1",
            partition_probe("/dev/ubdb1", &[("TYPE", "LVM2_member")]),
        );
        world.facts_mut("node1").blocks.devices.push(child_device("vgroot-data", "ubdb1", "lvm"));

        let refused = rendered_refusal(&world, "node1");
        assert!(
            refused.contains("vgroot-data (lvm) uses it")
                && refused.contains("`lvchange -an /dev/mapper/vgroot-data`"),
            "{refused}"
        );

        world.facts_mut("node1").blocks.devices.push(child_device("drbd7", "vgroot-data", "disk"));
        assert!(!rendered_refusal(&world, "node1").contains("lvchange"), "somebody replicates it");
        let mut world = fixture_with_overwrite();
        world.facts_mut("node1").blocks.devices.push(child_device("md127", "ubdb", "raid1"));

        let refused = rendered_refusal(&world, "node1");
        assert!(
            refused.contains("md127 (raid1) uses it")
                && refused.contains("`mdadm --stop /dev/md127`"),
            "{refused}"
        );

        world.facts_mut("node1").blocks.devices.last_mut().unwrap().mountpoint = "/srv".into();
        assert!(!rendered_refusal(&world, "node1").contains("mdadm"));
    }

    /// A storage system shows its disks to all hosts of a group, by the same names.
    #[test]
    fn one_disk_is_not_given_to_two_nodes() {
        let mut world = StepFixture::new();
        world.device_probe_mut("node1", "/dev/ubdb").wwid = Some("naa.600a1".into());
        world.device_probe_mut("node2", "/dev/ubdb").wwid = Some("naa.600a2".into());
        assert!(matches!(plan_for_node(&world, "node1"), StepOutcome::Actions(_)));

        world.device_probe_mut("node2", "/dev/ubdb").wwid = Some("naa.600a1".into());
        assert!(
            rendered_refusal(&world, "node1")
                .contains("/dev/ubdb on node1 and /dev/ubdb on node2 are the same disk")
        );

        // The second node sees what the first one created on the disk.
        provision_volume(&mut world, "node2", 767 * EXTENT_BYTES);
        rendered_refusal(&world, "node2");

        // A master that is already configured is not refused.
        let resource = drbd_resource_file(&world.cluster);
        world.set_file("node2", &resource, "", 0o600);
        assert!(matches!(plan_for_node(&world, "node2"), StepOutcome::Unchanged(_)));
    }

    /// Disks that virtual machines share have no WWID, or have the same one as their copies.
    #[test]
    fn a_shared_disk_is_known_by_what_the_other_node_made_on_it() {
        let mut world = StepFixture::new();
        provision_volume(&mut world, "node1", 767 * EXTENT_BYTES);
        // The second one's kernel has not read the partition table again.
        for node in ["node1", "node2"] {
            world.set_blkid_tags(node, "/dev/ubdb", &[("PTTYPE", "gpt"), ("PTUUID", "5d3f")]);
        }

        let refused = rendered_refusal(&world, "node2");
        assert!(
            refused.contains(
                "/dev/ubdb on node2 and /dev/ubdb on node1 are the same disk, or one is a copy"
            ),
            "{refused}"
        );
        assert!(!refused.contains("ERASE"), "that would be the other one's data: {refused}");

        world.options.overwrite.insert("node2:/dev/ubdb".into());
        assert!(matches!(plan_for_node(&world, "node2"), StepOutcome::Actions(_)), "it is a copy");
    }

    #[test]
    fn disk_with_read_errors_is_refused_even_with_overwrite() {
        let mut world = fixture_with_overwrite();
        world.device_probe_mut("node1", "/dev/ubdb").unreadable = Some("read errors".into());
        assert!(
            rendered_refusal(&world, "node1")
                .contains("/dev/ubdb on node1 cannot be read: read errors\n")
        );
    }

    #[test]
    fn disk_is_erased_only_if_overwrite_names_it_exactly() {
        let mut world = StepFixture::new();
        add_gpt_partition(&mut world, "node1", partition_probe("/dev/ubdb1", &[("TYPE", "ext4")]));
        for other in ["node2:/dev/ubdb", "node1:/dev/ubdc", "/dev/ubdb"] {
            world.options.overwrite.insert(other.into());
            rendered_refusal(&world, "node1");
        }
        world.options.overwrite.insert("node1:/dev/ubdb".into());
        insta::assert_snapshot!(render_outcome_briefly(&plan_for_node(&world, "node1")));
    }

    #[test]
    fn disk_of_a_multi_disk_group_is_not_erased() {
        let mut world = StepFixture::new();
        add_gpt_partition(
            &mut world,
            "node1",
            partition_probe("/dev/ubdb1", MFSCTL_PARTITION_TAGS),
        );
        make_partition_a_physical_volume(&mut world, "node1", "vgroot");
        world
            .facts_mut("node1")
            .blocks
            .pvs
            .push(PhysicalVolume { path: "/dev/ubdc".into(), vg: "vgroot".into() });
        world.options.overwrite.insert("node1:/dev/ubdb".into());
        assert!(
            rendered_refusal(&world, "node1")
                .contains("one of several disks of volume group vgroot")
        );
    }

    #[test]
    fn a_group_elsewhere_or_incomplete_is_refused() {
        let mut world = StepFixture::new();
        provision_volume(&mut world, "node1", 767 * EXTENT_BYTES);
        world.facts_mut("node1").blocks.pvs[0].path = "/dev/ubdc1".into();
        let refused = rendered_refusal(&world, "node1");
        assert!(
            refused.contains("volume group vgdrbr exists on /dev/ubdc1, not on /dev/ubdb"),
            "{refused}"
        );
        assert!(!refused.contains("another vg"), "the metadata are in this one: {refused}");

        world.node_mut("node1").storage.as_mut().unwrap().layout = DiskLayout::ExistingVg;
        assert!(matches!(plan_for_node(&world, "node1"), StepOutcome::Unchanged(_)));
        world.facts_mut("node1").blocks.vgs[0].attributes = "wz-pn-".into();
        let refused = rendered_refusal(&world, "node1");
        assert!(
            refused.contains("lacks one of its disks")
                && refused.contains("`mfsctl docs replace master disk`"),
            "{refused}"
        );

        world.facts_mut("node1").blocks.vgs.clear();
        assert!(rendered_refusal(&world, "node1").contains("there is no volume group vgdrbr"));
    }

    #[test]
    fn whole_disk_is_not_partitioned_and_a_partition_is_not_a_disk() {
        let mut world = StepFixture::new();
        for node in ["node1", "node2"] {
            world.node_mut(node).storage.as_mut().unwrap().layout = DiskLayout::WholeDisk;
        }

        let plan = render_outcome(&plan_for_node(&world, "node1"));
        assert!(
            plan.contains("vgcreate -s 4m --dataalignment 1m vgdrbr /dev/ubdb\n")
                && !plan.contains("sfdisk"),
            "{plan}"
        );

        world
            .facts_mut("node1")
            .blocks
            .devices
            .iter_mut()
            .find(|d| d.kname == "ubdb")
            .unwrap()
            .kind = "part".into();
        world.node_mut("node1").storage.as_mut().unwrap().layout = DiskLayout::Partition;
        assert!(rendered_refusal(&world, "node1").contains("/dev/ubdb is a partition, not a disk"));
    }

    #[test]
    fn disks_of_different_size_are_refused_with_both_figures() {
        let mut world = StepFixture::new();
        world.device_probe_mut("node2", "/dev/ubdb").sectors = 2 * GIB / 512;
        insta::assert_snapshot!("sizes_differ", rendered_refusal(&world, "node1"));
        assert!(rendered_refusal(&world, "node2").starts_with(
            "refused: the volumes of both masters must be the same size: node2 would get 2.0 GiB"
        ));

        // An explicit size settles it, on both.
        for node in ["node1", "node2"] {
            world.node_mut(node).storage.as_mut().unwrap().size = Some(1_000_000_000);
        }
        for node in ["node1", "node2"] {
            let outcome = plan_for_node(&world, node);
            assert!(
                planned_actions(&outcome).last().unwrap().title.ends_with("of 956.0 MiB"),
                "{}",
                render_outcome(&outcome)
            );
        }

        world.node_mut("node1").storage.as_mut().unwrap().size = Some(10 * GIB);
        assert!(rendered_refusal(&world, "node1").contains("has space for 3.0 GiB"));
    }

    #[test]
    fn a_new_disk_beside_an_old_volume_takes_its_size() {
        let mut world = StepFixture::new();
        provision_volume(&mut world, "node1", 512 << 20);
        let outcome = plan_for_node(&world, "node2");
        assert_eq!(
            planned_actions(&outcome).last().unwrap().title,
            "create logical volume vgdrbr/mfs of 512.0 MiB"
        );
        assert!(matches!(plan_for_node(&world, "node1"), StepOutcome::Unchanged(_)));

        world.device_probe_mut("node2", "/dev/ubdb").sectors = (256 << 20) / 512;
        assert!(rendered_refusal(&world, "node2").contains("node2 would get 252.0 MiB"));
        // The old volume was grown onto a second disk: no smaller size helps, a group on two disks
        // does.
        for size in [None, Some(512 << 20)] {
            world.node_mut("node2").storage.as_mut().unwrap().size = size;
            let refused = rendered_refusal(&world, "node2");
            assert!(
                refused.contains("vgcreate vgdrbr /dev/ubdb DISK")
                    && !refused.contains("masters.size"),
                "{refused}"
            );
        }

        add_physical_volume(&mut world, "node2", "/dev/ubdb", "vgdrbr", 512 << 20);
        assert_eq!(planned_actions(&plan_for_node(&world, "node2")).len(), 1);
    }

    #[test]
    fn new_disk_must_support_the_sector_size_of_the_file_system() {
        let mut world = StepFixture::new();
        provision_volume(&mut world, "node1", 512 << 20);
        world.device_probe_mut("node2", "/dev/ubdb").sector_size = 4096;
        assert!(matches!(plan_for_node(&world, "node2"), StepOutcome::Actions(_)));

        for (sector, fits) in [("4096", true), ("512", false)] {
            world.set_blkid_tags("node1", "/dev/drbd0", &[("TYPE", "xfs"), ("BLOCK_SIZE", sector)]);
            assert_eq!(
                matches!(plan_for_node(&world, "node2"), StepOutcome::Actions(_)),
                fits,
                "{sector}"
            );
            assert!(matches!(plan_for_node(&world, "node1"), StepOutcome::Unchanged(_)));
        }

        assert!(rendered_refusal(&world, "node2").contains(
            "/dev/ubdb on node2 has sectors of 4096 bytes, the file system on node1 has 512"
        ));
    }

    #[test]
    fn volumes_that_exist_and_differ_are_refused() {
        let mut world = StepFixture::new();
        provision_volume(&mut world, "node1", 767 * EXTENT_BYTES);
        provision_volume(&mut world, "node2", 512 << 20);
        assert!(rendered_refusal(&world, "node1").contains("mfsctl grow --size"));

        for (size, fix) in [
            (GIB, "a volume cannot be made smaller"),
            (4 * GIB, "`mfsctl grow` extends the volumes"),
        ] {
            world.node_mut("node1").storage.as_mut().unwrap().size = Some(size);
            let rendered = rendered_refusal(&world, "node1");
            assert!(
                rendered.contains(&format!("masters.size is {}", format_size(size)))
                    && rendered.contains(fix),
                "{rendered}"
            );
        }
    }

    /// Older versions of xfsprogs created file systems of that size.
    #[test]
    fn a_small_volume_is_made_only_beside_one_that_exists() {
        let mut world = StepFixture::new();
        for node in ["node1", "node2"] {
            world.node_mut(node).storage.as_mut().unwrap().size = Some(256 << 20);
        }
        assert!(rendered_refusal(&world, "node1").contains("masters.size is 256.0 MiB"));
        provision_volume(&mut world, "node1", 256 << 20);
        assert!(matches!(plan_for_node(&world, "node1"), StepOutcome::Unchanged(_)));
        assert_eq!(
            planned_actions(&plan_for_node(&world, "node2")).last().unwrap().title,
            "create logical volume vgdrbr/mfs of 256.0 MiB"
        );
    }

    #[test]
    fn an_unknown_peer_does_not_stop_the_other() {
        let mut world = StepFixture::new();
        world.state.insert("node2".into(), Err("unreachable".into()));
        assert!(matches!(plan_for_node(&world, "node1"), StepOutcome::Actions(_)));
    }

    /// Multipath and encrypted disks have partitions made and named by tools of their own.
    #[test]
    fn a_mapped_disk_is_taken_whole() {
        let mapped = |path: &str| {
            let mut world = StepFixture::new();
            world.device_probe_mut("node1", "/dev/ubdb").path = path.into();
            world.facts_mut("node1").blocks.devices.push(BlockDevice {
                name: "mpatha".into(),
                ..child_device("dm-3", "ubdb", "mpath")
            });
            world
        };

        let mut world = mapped("/dev/dm-3");
        let plan = render_outcome(&plan_for_node(&world, "node1"));
        assert!(
            plan.contains("vgcreate -s 4m --dataalignment 1m vgdrbr /dev/dm-3")
                && !plan.contains("sfdisk"),
            "{plan}"
        );

        // LVM reports the disk by its name under /dev/mapper.
        add_physical_volume(&mut world, "node1", "/dev/mapper/mpatha", "vgdrbr", 3_217_031_168);
        let outcome = plan_for_node(&world, "node1");
        assert_eq!(planned_actions(&outcome).len(), 1, "{}", render_outcome(&outcome));

        // The disk's old partitions keep it busy.
        let mut world = mapped("/dev/dm-3");
        world.set_blkid_tags("node1", "/dev/ubdb", &[("PTTYPE", "dos")]);
        world.facts_mut("node1").blocks.devices.push(BlockDevice {
            name: "mpatha-part1".into(),
            ..child_device("dm-4", "dm-3", "part")
        });
        assert!(
            rendered_refusal(&world, "node1").contains("a dos partition table with 1 partition\n")
        );

        world.options.overwrite.insert("node1:/dev/ubdb".into());
        assert_in_order(
            &render_outcome(&plan_for_node(&world, "node1")).lines().collect::<Vec<_>>(),
            &["dmsetup remove --retry mpatha-part1", "wipefs -a /dev/dm-3"],
        );

        // A single path of the multipath disk is refused.
        assert!(rendered_refusal(&mapped("/dev/ubdb"), "node1").contains("use /dev/mapper/mpatha"));
    }

    #[test]
    fn file_system_that_a_new_partition_would_expose_requires_overwrite() {
        let mut world = StepFixture::new();
        world.device_probe_mut("node1", "/dev/ubdb").buried_fs = Some("ext4".into());
        assert!(
            rendered_refusal(&world, "node1")
                .contains("a file system (ext4) 1 MiB after its beginning")
        );
        world.options.overwrite.insert("node1:/dev/ubdb".into());
        assert_in_order(
            &render_outcome(&plan_for_node(&world, "node1")).lines().collect::<Vec<_>>(),
            &["sfdisk", "wipefs -a /dev/ubdb1", "vgcreate"],
        );
    }

    #[test]
    fn nothing_is_made_or_erased_while_lvm_cannot_list_its_volumes() {
        let mut world = fixture_with_overwrite();
        world.facts_mut("node1").blocks.lvm_failed = true;
        assert!(
            rendered_refusal(&world, "node1").contains("LVM on node1 failed to list its volumes")
        );
    }
}
