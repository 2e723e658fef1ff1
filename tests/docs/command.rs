//! Extracts the command from the remedy of a finding, as an operator would copy it. The entry point
//! is [`extract_remedy_command`].

/// The programs with which a command in a remedy may begin. Other words in backquotes are names and
/// values.
const PROGRAMS: &[&str] = &[
    "mfsctl",
    "mfs-ha",
    "systemctl",
    "drbdadm",
    "ssh-keygen",
    "hostnamectl",
    "ip",
    "mv",
    "rm",
    "chmod",
    "umount",
    "mount",
    "groupadd",
];
/// The beginnings of commands that change nothing.
const READ_ONLY_COMMANDS: &[&str] = &[
    "mfsctl status",
    "mfsctl ha status",
    "mfsctl split-brain show",
    "mfsctl docs",
    "mfsctl logs",
    "mfsctl restore-meta --list",
    "mfsctl file check",
    "mfs-ha prove",
    "mfs-ha trial",
    "systemctl cat",
];

/// Returns the first command in backquotes in `remedy` that changes something, or `None` if there
/// is none.
pub fn extract_remedy_command(remedy: &str) -> Option<&str> {
    let is_read_only = |text: &str| {
        READ_ONLY_COMMANDS.iter().any(|prefix| text.starts_with(prefix))
            || text == "mfsctl doctor"
            || text.contains("--dry-run")
            || text.ends_with("-- true")
    };
    let is_command = |text: &&str| {
        text.split_once(' ').is_some_and(|(program, _)| PROGRAMS.contains(&program))
            && !is_read_only(text)
    };
    remedy.split('`').skip(1).step_by(2).find(is_command)
}
