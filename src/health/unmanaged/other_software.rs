//! Finds software outside MooseFS that would undo an adoption, or break because of it. The entry
//! point is [`check_other_software`].

use crate::fact::unmanaged::draft::InventoryDraft;
use crate::fact::unmanaged::remark::{AdoptionRemarks, RemarkSeverity};
use crate::fact::unmanaged::{CONFIGURATION_MANAGERS, UnmanagedMachine};
use crate::inventory::layout::moosefs::DATA_DIR;

/// Adds remarks about configuration management, scripts that copy metadata, and NFS exports of the
/// metadata volume.
pub fn check_other_software(
    draft: &InventoryDraft,
    machine: &UnmanagedMachine,
    remarks: &mut AdoptionRemarks,
) {
    let active_lines = |path: &str| {
        machine.file_text(path).lines().map(str::trim).filter(|line| !line.starts_with('#'))
    };
    for unit in
        CONFIGURATION_MANAGERS.into_iter().filter(|unit| machine.units.get(unit).is_active())
    {
        let advice = "remove MooseFS, DRBD and keepalived from its control: it would restore their \
                      old files, or start mfsmaster on the standby";
        remarks.add_for_machine(
            RemarkSeverity::Risk,
            machine,
            format!("{unit} is running"),
            advice,
        );
    }

    for (path, _) in machine.files.iter() {
        let copies = active_lines(path)
            .flat_map(|line| line.split([' ', '\t', '/']))
            .any(|word| matches!(word, "rsync" | "scp"));
        if copies
            && active_lines(path)
                .any(|line| line.contains(DATA_DIR) || line.contains(&draft.mount_point))
        {
            let advice = "disable it unless it only makes a backup: it may overwrite the metadata \
                          of another node";
            remarks.add_for_machine(
                RemarkSeverity::Risk,
                machine,
                format!("{path} seems to copy a metadata directory"),
                advice,
            );
        }
    }

    let exported = active_lines("/etc/exports").filter_map(|line| line.split_whitespace().next());
    for path in exported
        .filter(|path| std::path::Path::new(path.trim_matches('"')).starts_with(&draft.mount_point))
    {
        let advice = "move that export elsewhere: mfsctl does not move NFS to the other master, \
                      and the export keeps the volume busy";
        remarks.add_for_machine(
            RemarkSeverity::Blocker,
            machine,
            format!("/etc/exports exports {path} on the metadata volume"),
            advice,
        );
    }
}
