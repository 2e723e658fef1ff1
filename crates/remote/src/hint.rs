//! Advice to the operator for each kind of [`RemoteError`]. The entry point is
//! [`RemoteError::hint`].

use super::{AuthFailure, RemoteError, SudoFailure, shell};

impl RemoteError {
    /// Returns advice on what the operator should do about this error, or `None` if there is none.
    pub fn hint(&self) -> Option<String> {
        let hint = match self {
            Self::Unreachable { .. } => "check the address in the inventory, whether the machine \
                                         is up, and the network"
                .to_owned(),
            Self::Refused { address, .. } => {
                format!(
                    "check that sshd is running on the host and listens on {address} (`ssh.port` \
                     in the inventory)"
                )
            }
            Self::Auth { user, cause: AuthFailure::AccountRejected, .. } => format!(
                "if the host has just booted, try again; otherwise the account of {user} may be \
                 locked or expired: check `journalctl -t sshd -t sshd-session` on the machine's \
                 console"
            ),
            // Adding a key to the agent would only put one more key before the right one.
            Self::Auth { cause: AuthFailure::TooManyAgentKeys, .. } => {
                "set `ssh.identity` in the inventory to the right key (its .pub file is enough), \
                 so that it is tried first"
                    .to_owned()
            }
            Self::Auth { user, cause: AuthFailure::CredentialsRejected, is_jump_host, .. } => {
                let other = match (user == "root", is_jump_host) {
                    (true, false) => {
                        "; if root may not log in, set `ssh.user` in the inventory to a user with \
                         sudo"
                    }
                    (true, true) => {
                        "; to log in as another user, set `ssh.jump` in the inventory to USER@HOST"
                    }
                    _ => "",
                };
                format!(
                    "add your public key to ~/.ssh/authorized_keys of {user} on the host, or load \
                     the right key: `ssh-add FILE`{other}"
                )
            }
            Self::HostKeyUnknown { .. } => "compare the fingerprint with `ssh-keygen -lf \
                                            /etc/ssh/ssh_host_ed25519_key.pub` on the machine's \
                                            console, then run again with --accept-new-host-keys"
                .to_owned(),
            Self::HostKeyChanged { address, known_hosts, .. } => format!(
                "another machine may be answering; only if the machine was really reinstalled: \
                 `ssh-keygen -f {} -R {}`, then run again with --accept-new-host-keys",
                shell::shell_quote(known_hosts),
                shell::shell_quote(&format_known_hosts_name(address)),
            ),
            Self::HostKeyTypeChanged { address, known_hosts, .. } => format!(
                "compare the fingerprint with `ssh-keygen -lf` of the host keys on the machine's \
                 console; if it matches, remove the old key with `ssh-keygen -f {} -R {}` and run \
                 again with --accept-new-host-keys",
                shell::shell_quote(known_hosts),
                shell::shell_quote(&format_known_hosts_name(address)),
            ),
            Self::Sudo { user, reason: SudoFailure::RequiresTerminal(_), .. } => {
                format!(
                    "write `Defaults:{user} !requiretty` at the end of the node's sudoers with \
                     visudo, or log in as root"
                )
            }
            Self::Sudo { user, reason: SudoFailure::NoExec, .. } => {
                format!(
                    "write `Defaults:{user} !noexec` at the end of the node's sudoers with visudo, \
                     or log in as root"
                )
            }
            Self::Sudo { reason: SudoFailure::NotInstalled, .. } => {
                "install sudo on the node, or log in as root".to_owned()
            }
            Self::Sudo { user, .. } => {
                format!(
                    "allow sudo on the node with visudo (`{user} ALL=(ALL) NOPASSWD: ALL`), give \
                     the right sudo password, or log in as root"
                )
            }
            Self::Timeout { .. } | Self::TooMuchOutput { .. } => {
                "it is not known whether the command took effect: check the node, then run the \
                 same command again"
                    .to_owned()
            }
            Self::Lost { .. } => "it is not known whether the last command took effect; run the \
                                  same command again"
                .to_owned(),
            // cloud-init makes root's key print this message (`disable_root`).
            Self::Shell { output, .. } if output.contains("login as the user") => {
                "set `ssh.user` in the inventory to the user named in this message; mfsctl then \
                 becomes root with sudo"
                    .to_owned()
            }
            // sshd prints this instead of running a command (session.c, `do_pwchange`). With a
            // terminal, it prompts for a new password.
            Self::Shell { node, output } if output.contains("Password change required") => {
                let node = shell::shell_quote(node);
                format!(
                    "`mfsctl ssh {node}` asks for a new password; without the old one, root sets \
                     it on the console: `passwd USER`"
                )
            }
            Self::Shell { .. } => "check the user's shell in /etc/passwd on the node, and its \
                                   startup files; `ssh HOST true` reproduces the problem"
                .to_owned(),
            Self::Settings { .. } | Self::ForwardingForbidden { .. } => return None,
        };
        Some(hint)
    }

    /// Returns the name of the node on which the error occurred.
    pub fn node(&self) -> &str {
        match self {
            Self::Unreachable { node, .. }
            | Self::Refused { node, .. }
            | Self::Auth { node, .. }
            | Self::HostKeyUnknown { node, .. }
            | Self::HostKeyChanged { node, .. }
            | Self::HostKeyTypeChanged { node, .. }
            | Self::Sudo { node, .. }
            | Self::Timeout { node, .. }
            | Self::Lost { node, .. }
            | Self::TooMuchOutput { node, .. }
            | Self::Shell { node, .. }
            | Self::ForwardingForbidden { node, .. }
            | Self::Settings { node, .. } => node,
        }
    }
}

/// Converts `host:port` to the form in known_hosts files: the bare host for port 22, and otherwise
/// `[host]:port` (sshd(8), SSH_KNOWN_HOSTS FILE FORMAT).
fn format_known_hosts_name(address: &str) -> String {
    match address.rsplit_once(':') {
        Some((host, "22")) => host.trim_matches(['[', ']']).to_owned(),
        Some((host, port)) => format!("[{}]:{port}", host.trim_matches(['[', ']'])),
        None => address.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hint_for_changed_host_key_names_the_removal_command() {
        let changed = |address: &str| RemoteError::HostKeyChanged {
            node: "node1".into(),
            address: address.into(),
            fingerprint: "SHA256:x".into(),
            known_hosts: "/root/.ssh/known_hosts".into(),
        };
        assert!(
            changed("10.0.0.1:22")
                .hint()
                .unwrap()
                .contains("`ssh-keygen -f /root/.ssh/known_hosts -R 10.0.0.1`")
        );
        assert!(changed("10.0.0.1:2222").hint().unwrap().contains("-R '[10.0.0.1]:2222'`"));
        assert!(changed("[fd00::1]:22").hint().unwrap().contains("-R fd00::1`"));
    }

    #[test]
    fn hints_distinguish_the_causes_of_failed_logins() {
        let auth = |user: &str, cause, is_jump_host| {
            RemoteError::Auth {
                node: "node1".into(),
                user: user.into(),
                tried: "agent x".into(),
                cause,
                is_jump_host,
            }
            .hint()
            .unwrap()
        };

        assert!(auth("root", AuthFailure::CredentialsRejected, false).contains("`ssh.user`"));
        assert!(auth("root", AuthFailure::CredentialsRejected, true).contains("`ssh.jump`"));
        assert!(!auth("admin", AuthFailure::CredentialsRejected, false).contains("inventory"));
        let full = auth("root", AuthFailure::TooManyAgentKeys, false);
        assert!(full.contains("`ssh.identity`") && !full.contains("ssh-add"), "{full}");

        let away = auth("admin", AuthFailure::AccountRejected, false);
        assert!(away.contains("`journalctl -t sshd ") && !away.contains("ssh-add"), "{away}");
        let shell = |output: &str| {
            RemoteError::Shell { node: "node1".into(), output: output.into() }.hint().unwrap()
        };
        assert!(
            shell("Please login as the user \"ubuntu\" rather than the user \"root\".")
                .contains("`ssh.user`")
        );
        assert!(shell("This account is currently not available.").contains("/etc/passwd"));

        let expired = "WARNING: Your password has expired.; Password change required but no TTY \
                       available.";
        assert!(
            shell(expired).contains("`mfsctl ssh node1`")
                && !shell(expired).contains("/etc/passwd")
        );
    }

    #[test]
    fn each_sudo_refusal_has_its_own_hint() {
        let sudo = |reason| {
            RemoteError::Sudo { node: "node1".into(), user: "admin".into(), reason }.hint().unwrap()
        };
        assert!(
            sudo(SudoFailure::RequiresTerminal("x".into()))
                .contains("`Defaults:admin !requiretty`")
        );
        assert!(sudo(SudoFailure::NoExec).contains("`Defaults:admin !noexec`"));
        let denied = "x is not allowed to execute 'sh -c sh -c true || { echo mfsctl-noexec >&2; \
                      exit 1; }'";
        assert!(sudo(SudoFailure::Denied(denied.into())).contains("NOPASSWD"));
        assert!(sudo(SudoFailure::NotInstalled).starts_with("install sudo"));
        assert!(sudo(SudoFailure::WrongPassword).contains("NOPASSWD"));
    }
}
