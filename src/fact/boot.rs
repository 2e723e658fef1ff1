//! The current and the next boot of a node, for `mfsctl reboot`. The entry points are
//! [`boot_script`] and [`BootFacts::parse`].

/// The file with the random id that the kernel chooses at each boot.
pub const BOOT_ID_FILE: &str = "/proc/sys/kernel/random/boot_id";

/// Defines the shell function `find_pinned_kernel`.
pub(super) const PINNED_KERNEL_FUNCTION: &str = include_str!("boot/pinned_kernel.sh");

/// Prints the boot id, the kernel of the next boot and its DRBD version. Without a pin or grubby,
/// GRUB starts the highest version. A machine without kernel images gets its kernel from outside.
///
/// If `$1` is `true`, it also prints why the node needs a reboot. On Enterprise Linux, a check that
/// fails or is missing counts as a reason.
const BOOT_SCRIPT: &str = include_str!("boot/probe.sh");

/// What a node reports about its current and its next boot.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BootFacts {
    pub boot_id: String,
    /// The release of the kernel that the next boot starts.
    pub next_kernel: String,
    /// The version of that kernel's DRBD module, if it has one.
    pub next_drbd_version: Option<String>,
    /// Why the node needs a reboot. `None` if it needs none, or was not asked.
    pub reboot_reason: Option<String>,
}

/// Returns the script whose output [`BootFacts::parse`] reads. Finding the reason for a reboot can
/// take several seconds, so it is optional.
pub fn boot_script(with_reboot_reason: bool) -> String {
    format!("set -- {with_reboot_reason}\n{PINNED_KERNEL_FUNCTION}{BOOT_SCRIPT}")
}

impl BootFacts {
    /// Parses the output of [`boot_script`]. Returns `None` if it lacks the boot id or the kernel.
    pub fn parse(output: &str) -> Option<Self> {
        let value = |key: &str| {
            output
                .lines()
                .find_map(|line| line.strip_prefix(key))
                .filter(|value| !value.is_empty())
                .map(str::to_owned)
        };
        Some(Self {
            boot_id: value("id=")?,
            next_kernel: value("next=")?,
            next_drbd_version: value("drbd="),
            reboot_reason: value("reason="),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::{run_shell, write_shell_program};

    /// Runs the script on a machine with `files` and `programs`. It runs kernel 6.1.0-9, which
    /// alone has DRBD, and booted after all files were written.
    fn observe(files: &[(&str, &str)], programs: &[(&str, &str)]) -> BootFacts {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().display();
        let kernel_files = [
            (BOOT_ID_FILE, "abc\n"),
            ("/proc/sys/kernel/osrelease", "6.1.0-9\n"),
            ("/proc/stat", "btime 99999999999\n"),
        ];
        for (path, content) in kernel_files.iter().chain(files) {
            let path = dir.path().join(&path[1..]);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, content).unwrap();
        }

        let relocate = |script: &str| {
            ["/proc/", "/boot/", "/run/", "/etc/"]
                .iter()
                .fold(script.to_owned(), |script, top| script.replace(top, &format!("{root}{top}")))
        };
        let defaults = [
            ("modinfo", "[ $2 = 6.1.0-9 ] && echo 8.4.11"),
            ("grubby", "exit 127"),
            ("needs-restarting", "exit 127"),
            ("dnf", "exit 1"),
        ];

        defaults
            .iter()
            .chain(programs)
            .for_each(|(name, body)| write_shell_program(dir.path(), name, &relocate(body)));
        BootFacts::parse(&run_shell(&format!(
            "PATH={root}:$PATH\n{}",
            relocate(&boot_script(true))
        )))
        .unwrap()
    }

    #[test]
    fn the_next_kernel_is_the_default_of_grubby_or_else_the_highest() {
        let images = [
            ("/boot/vmlinuz-6.1.0-10", ""),
            ("/boot/vmlinuz-6.1.0-9", ""),
            ("/boot/vmlinuz-0-rescue", ""),
        ];
        let highest = observe(&images, &[]);
        assert_eq!(
            (
                highest.next_kernel.as_str(),
                highest.next_drbd_version,
                highest.reboot_reason.is_some()
            ),
            ("6.1.0-10", None, true)
        );

        let current = BootFacts::parse("id=abc\nnext=6.1.0-9\ndrbd=8.4.11\n").unwrap();
        assert_eq!(observe(&images, &[("grubby", "echo /boot/vmlinuz-6.1.0-9")]), current);
        assert_eq!(observe(&[], &[]), current);
    }

    #[test]
    fn a_pinned_kernel_is_the_next_one_and_needs_no_reboot() {
        const GRUB: &str = "/boot/grub/grub.cfg";
        const PIN: &str = "/etc/kernel/proxmox-boot-pin";
        let observe_with = |files: &[(&str, &str)]| {
            let images = [("/boot/vmlinuz-6.1.0-10", ""), ("/boot/vmlinuz-6.1.0-9", "")];
            observe(&[&images, files].concat(), &[])
        };
        let saved_entry = ("/boot/grub/grubenv", "saved_entry=a>gnulinux-6.1.0-9-advanced-1f\n");

        let current = BootFacts::parse("id=abc\nnext=6.1.0-9\ndrbd=8.4.11\n").unwrap();
        for files in [
            &[(PIN, "6.1.0-9\n")][..],
            &[(PIN, "6.1.0-10\n"), ("/etc/kernel/next-boot-pin", "6.1.0-9")],
            &[(GRUB, "   set default=\"Advanced options>Debian, with Linux 6.1.0-9\"\n")],
            &[(GRUB, "   set default=\"${saved_entry}\"\n"), saved_entry],
        ] {
            assert_eq!(observe_with(files), current, "{files:?}");
        }

        for files in [&[(PIN, "5.15.0-1\n")][..], &[(GRUB, "set default=\"0\"\n"), saved_entry]] {
            assert_eq!(observe_with(files).next_kernel, "6.1.0-10", "{files:?}");
        }
    }

    #[test]
    fn a_reboot_is_needed_on_request_after_a_kernel_update_and_in_doubt() {
        let enterprise_linux = [("/etc/redhat-release", "")];
        for files in [
            &[("/run/reboot-required", "")][..],
            &[("/boot/vmlinuz-6.1.0-9", ""), ("/proc/stat", "btime 1\n")],
            &enterprise_linux,
        ] {
            assert!(observe(files, &[]).reboot_reason.is_some(), "{files:?}");
        }
        for program in ["needs-restarting", "dnf"] {
            assert_eq!(observe(&enterprise_linux, &[(program, "exit 0")]).reboot_reason, None);
        }
    }

    #[test]
    fn output_without_a_boot_id_is_rejected() {
        assert_eq!(BootFacts::parse("id=\nnext=6.1.0-9\n"), None);
    }
}
