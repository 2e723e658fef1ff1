//! The errors of the lab, with hints that tell the user what to do. See [`LabError`].

use std::io;
use std::path::{Path, PathBuf};

/// A failure of a lab operation.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LabError {
    /// Programs or files are missing on the host. All of them are reported at once.
    #[error("this machine lacks {}", .missing.join(", "))]
    MissingPrerequisites {
        missing: Vec<String>,
        /// The Debian packages that provide them.
        packages: Vec<String>,
    },
    /// The host cannot run a lab, and installing packages would not help.
    #[error("a lab cannot run on this machine: {reason}")]
    UnsupportedHost { reason: String, hint: String },
    #[error("the lab needs root to create network namespaces, tap devices and virtual machines")]
    NotRoot,
    #[error("lab {name}: {}", .problems.join("\nlab: "))]
    InvalidSpec { name: String, problems: Vec<String> },
    #[error("{command}: {status}{}", format_last_lines(.stderr))]
    CommandFailed { command: String, status: String, stderr: String },
    #[error("{what}: not finished within {seconds} s{}", format_last_lines(.detail))]
    Timeout { what: String, seconds: u64, detail: String },
    #[error("{what}: {source}")]
    Io {
        what: String,
        #[source]
        source: io::Error,
    },
    #[error("lab {name}: not found (no {})", .path.display())]
    LabNotFound { name: String, path: PathBuf },
    #[error("lab {name}: not running")]
    NotRunning { name: String },
    #[error("lab {lab}: no node {node:?}; it has {known}")]
    NodeNotFound { lab: String, node: String, known: String },
    #[error("{node}: the machine stopped while booting{}", format_last_lines(truncate_after_panic(.console)))]
    MachineDied { node: String, console: String },
    /// A lab of this name exists and differs from the requested one.
    #[error("lab {name}: already exists with a different configuration: {difference}")]
    SpecMismatch { name: String, difference: String },
    #[error("packages from {}: {reason}", .path.display())]
    InvalidPackages { path: PathBuf, reason: String },
    /// A file or directory of the lab or of its cache is missing or unusable.
    #[error("{}: {reason}", .path.display())]
    BadFile { path: PathBuf, reason: String },
    #[error("{what}: processes {pids:?} still exist after SIGKILL")]
    Unkillable { what: String, pids: Vec<u32> },
}

/// The result of a lab operation.
pub type Result<T> = std::result::Result<T, LabError>;

impl LabError {
    /// Returns a function for `map_err` that wraps an I/O error with the path concerned.
    pub fn io(path: &Path) -> impl FnOnce(io::Error) -> Self + use<> {
        let what = path.display().to_string();
        move |source| Self::Io { what, source }
    }

    /// Returns a function for `map_err` that wraps an I/O error with a description of the failed
    /// action.
    pub fn io_context(action: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        let action = action.into();
        move |source| Self::Io { what: action, source }
    }

    /// Returns advice on how to resolve the error, if there is any.
    pub fn hint(&self) -> Option<String> {
        Some(match self {
            Self::MissingPrerequisites { missing, .. }
                if missing.iter().any(|m| m == "apt-get") =>
            {
                "a lab needs Debian or Ubuntu; a virtual machine with one of them will do".into()
            }
            // The package for this device is installed, or its programs would be missing too.
            Self::MissingPrerequisites { missing, .. }
                if missing.iter().all(|m| m == "/dev/net/tun") =>
            {
                "`modprobe tun` loads the driver; a container must be started with `--privileged`"
                    .into()
            }
            Self::MissingPrerequisites { packages, .. } => {
                format!("apt-get install {}", packages.join(" "))
            }
            Self::UnsupportedHost { hint, .. } => hint.clone(),
            Self::NotRoot => "run it with sudo".into(),
            Self::LabNotFound { name, .. } => {
                format!(
                    "`{}` creates it; `mfsctl lab list` shows those that exist",
                    super::lab_up_command(name)
                )
            }
            Self::NotRunning { .. } => "`mfsctl lab up` boots it".into(),
            Self::SpecMismatch { name, .. } => format!(
                "run `mfsctl lab down --name {name}` first, or give the new lab another --name"
            ),
            Self::MachineDied { node, .. } => {
                format!("`mfsctl lab console {node}` shows all its messages")
            }
            _ => return None,
        })
    }
}

/// Formats the last eight non-empty lines of a program's output, each indented on a new line. The
/// error value itself keeps the whole output.
fn format_last_lines(text: &str) -> String {
    let lines: Vec<&str> = text.lines().map(str::trim_end).filter(|l| !l.is_empty()).collect();
    lines.iter().skip(lines.len().saturating_sub(8)).map(|l| format!("\n  {l}")).collect()
}

/// Cuts a console log off after the "Kernel panic" line, which gives the reason. The stack trace
/// that follows is less informative.
fn truncate_after_panic(console: &str) -> &str {
    let Some(at) = console.find("Kernel panic") else { return console };
    let end = console[at..].find('\n').map_or(console.len(), |length| at + length);
    &console[..end]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn console_is_truncated_after_kernel_panic_line() {
        let trace = "\n [<60002c25>] prepare_namespace".repeat(20);
        let console =
            format!("VFS: Cannot open root device\nKernel panic - not syncing: VFS{trace}");
        assert_eq!(
            truncate_after_panic(&console).lines().last(),
            Some("Kernel panic - not syncing: VFS")
        );
        assert_eq!(
            (truncate_after_panic("Kernel panic"), truncate_after_panic("booted\n")),
            ("Kernel panic", "booted\n")
        );
    }

    #[test]
    fn long_output_is_shortened_from_the_front() {
        let text = (0..20).map(|n| format!("line {n}\n\n")).collect::<String>();
        let short = format_last_lines(&text);
        assert!(short.starts_with("\n  line 12") && short.ends_with("line 19"), "{short}");
        assert_eq!(format_last_lines(""), "");
    }

    #[test]
    fn hint_suggests_packages_only_if_they_help() {
        let hint = |missing: &[&str]| {
            let missing = missing.iter().map(|m| (*m).to_owned()).collect();
            LabError::MissingPrerequisites { missing, packages: vec!["kmod".into()] }
                .hint()
                .unwrap()
        };
        assert_eq!(hint(&["modinfo", "/dev/net/tun"]), "apt-get install kmod");
        assert!(hint(&["/dev/net/tun"]).contains("--privileged"));
        assert!(hint(&["dpkg-deb", "apt-get"]).contains("Debian or Ubuntu"));
    }

    #[test]
    fn missing_tools_are_named_together_with_their_packages() {
        let error = LabError::MissingPrerequisites {
            missing: vec!["a".into(), "b".into()],
            packages: vec!["p".into(), "q".into()],
        };
        assert_eq!(error.to_string(), "this machine lacks a, b");
        assert!(error.hint().is_some_and(|hint| hint.contains("apt-get install p q")));
    }
}
