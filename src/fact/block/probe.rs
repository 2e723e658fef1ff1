//! Builds the shell script of the block device probe. The entry point is [`block_device_probe`].

use remote::shell;

use super::{NAME, TIMEOUT_OUTPUT};
use crate::fact::ShellProbe;
use crate::fact::drbd::IS_DRBD9_FUNCTION;
use crate::fact::mount::BOUNDED_FUNCTION;

/// Timeout for all disks together. Reading a disk that is busy with a hundred chunks takes a while.
const PROBE_TIMEOUT_SECS: u32 = 40;

/// Shell function `read_ends DEVICE`, which fails if the first or last 4 MiB of the device cannot
/// be read. `blkid` and `wipefs` look for signatures there, stop at the first error, and then
/// report that there are none (libblkid's probe.c, `read_buffer`).
pub const READ_ENDS_FUNCTION: &str = r#"read_ends() {
  bytes=$(blockdev --getsize64 "$1") && dd if="$1" of=/dev/null bs=1048576 count=4 || return
  [ "$bytes" -lt 4194304 ] || dd if="$1" of=/dev/null bs=1048576 skip=$((bytes / 1048576 - 4))
} 2>/dev/null
"#;

/// Shell functions that check a device for users and for data, before it is formatted.
pub const DEVICE_CHECKS: &str = include_str!("../../../playbooks/files/block-device.sh");

/// Shell function `inspect DEVICE`, which prints `DEVICE user|data|unreadable TEXT` for a device
/// that is not known to be in use. DRBD's device and its backing volume are not opened exclusively,
/// because that could make a mount or an attach fail. Needs [`DEVICE_CHECKS`] and
/// [`IS_DRBD9_FUNCTION`].
const INSPECT_FUNCTION: &str = include_str!("probe/inspect.sh");
const SCAN_SCRIPT: &str = include_str!("probe/scan.sh");
const LVM_SCRIPT: &str = include_str!("probe/lvm.sh");

/// Builds the probe that scans `devices` (disks, partitions, volumes), and lists LVM's objects if
/// `include_lvm` is set. With no devices and no LVM, the probe does nothing.
///
/// `blkid -p` and `wipefs` read the devices directly, because the caches of udev and blkid may be
/// stale or absent. On a disk that hangs, neither they nor LVM return, LVM not even after SIGKILL.
/// The probe does not wait for them, so the rest of the survey still arrives.
///
/// Each device is also checked for users and sampled for data, because it may be about to be
/// formatted.
pub fn block_device_probe(devices: &[String], include_lvm: bool) -> ShellProbe {
    block_device_probe_inspecting(devices, devices, include_lvm)
}

/// Builds the same probe as [`block_device_probe`], but checks only the devices in `inspected` for
/// users and data.
pub fn block_device_probe_inspecting(
    devices: &[String],
    inspected: &[String],
    include_lvm: bool,
) -> ShellProbe {
    let mut script = String::new();
    if !devices.is_empty() {
        let list = shell::shell_join(devices);
        script += &format!("{READ_ENDS_FUNCTION}set -- {list}\n{SCAN_SCRIPT}");
    }

    if !inspected.is_empty() {
        // In parallel, because each hard disk needs half a second. The pipe keeps the lines whole.
        let list = shell::shell_join(inspected);
        script += &format!("{DEVICE_CHECKS}{IS_DRBD9_FUNCTION}{INSPECT_FUNCTION}echo '@ use'\n");
        script += &format!(
            "for d in {list}; do if [ -b \"$d\" ]; then inspect \"$d\" & fi; done 2>/dev/null | \
             cat\n"
        );
    }

    if include_lvm {
        script += LVM_SCRIPT;
    }

    if !script.is_empty() {
        // dash's built-in `echo` interprets backslashes, which names may contain.
        let all = shell::shell_quote(&format!("echo() {{ printf '%s\\n' \"$*\"; }}\n{script}:\n"));
        // blkid and LVM would block on a frozen DRBD device, and keep it open during a demotion.
        script = format!(
            "{BOUNDED_FUNCTION}if [ -z \"${{FROZEN_VOLUME-}}\" ] && said=$(bounded \
             {PROBE_TIMEOUT_SECS} sh -c {all}); then printf '%s\\n' \"$said\"; else \
             echo '{TIMEOUT_OUTPUT}'; fi\n"
        );
    }
    ShellProbe { name: NAME.to_owned(), script: script + ":\n" }
}
