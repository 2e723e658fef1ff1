//! Probes whether any process of a client has a file open on MooseFS. The entry points are
//! [`open_files_probe`] and [`shows_no_open_file`].
//!
//! The master's count is too high for minutes, because mfsmount reports a closed file late. This
//! probe goes by the mount instead of the path, so it also sees containers.

use super::{ProbeOutput, ShellProbe};

/// Prints `idle` only if it could read everything. Any FUSE mount counts, because the type and
/// source of a MooseFS mount are configurable. A process may exit at any time, so a missing file is
/// no error.
const SCRIPT: &str = include_str!("open_files/probe.sh");

/// Builds the probe. It does not access the mounts, which may hang.
pub fn open_files_probe() -> ShellProbe {
    ShellProbe { name: "open-files".to_owned(), script: SCRIPT.to_owned() }
}

/// Returns whether the output of [`open_files_probe`] shows that no process has a file open or
/// mapped.
pub fn shows_no_open_file(output: &ProbeOutput) -> bool {
    output.text.trim() == "idle"
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::testing::{FakeNodeDir, run_shell};

    #[test]
    fn open_and_mapped_files_are_found_also_in_containers() {
        let is_idle_with = |file: &str, content: &str| {
            let proc = FakeNodeDir::with_files(&[
                ("self/fdinfo/1", "mnt_id:\t15\n"),
                (
                    "1/mountinfo",
                    "20 1 8:1 / / rw - ext4 /dev/sda1 rw\n\
                     71 20 0:44 / /mnt/mfs rw - fuse mfs#mfsmaster:9421 rw\n",
                ),
                ("1/fdinfo/3", "mnt_id:\t20\n"),
                ("9/mountinfo", "300 290 0:44 /app /data rw - fuse mfs#mfsmaster:9421 rw\n"),
                (file, content),
            ]);
            shows_no_open_file(&ProbeOutput {
                text: run_shell(&SCRIPT.replace("/proc", &proc.to_string())),
                status: 0,
            })
        };

        assert!(is_idle_with("9/fdinfo/3", "mnt_id:\t710\n"));
        assert!(!is_idle_with("1/fdinfo/4", "mnt_id:\t71\n"));
        assert!(!is_idle_with("9/fdinfo/3", "mnt_id:\t300\n"));
        assert!(!is_idle_with("9/maps", "7f00-7f10 r--s 00000000 00:2c 5 /data/index\n"));
        assert!(
            !is_idle_with("self/fdinfo/1", "pos:\t0\n"),
            "an old kernel does not show the mount"
        );
    }
}
