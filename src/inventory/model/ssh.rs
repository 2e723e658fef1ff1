//! The `ssh` sections of the inventory. See [`NodeSshConfig`].

use super::*;

/// The inventory's settings for reaching a node. Unset fields fall back to `~/.ssh/config` and then
/// to ssh's defaults.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct NodeSshConfig {
    /// The node's address when unset.
    pub host: Option<String>,
    pub port: Option<u16>,
    pub user: Option<String>,
    /// Private keys to try, in order.
    pub identities: Vec<PathBuf>,
    /// `[user@]host[:port]`.
    pub jump: Option<String>,
    pub password: Option<Secret>,
    pub sudo_password: Option<Secret>,
    pub known_hosts: Option<PathBuf>,
    /// The network namespace that the connecting thread enters first. The lab uses this.
    pub netns: Option<PathBuf>,
}

impl NodeSshConfig {
    /// Reads an `ssh` section. `port` and `user` override those that are given as part of `host`.
    pub fn read(f: &mut FieldReader<'_, '_>) -> Self {
        let destination = f
            .key("host", "name or address to connect to; default: the node's address")
            .destination();
        let destination = destination.unwrap_or_default();
        Self {
            host: (!destination.host.is_empty()).then_some(destination.host),
            port: f.key("port", "port; default 22").port().or(destination.port),
            user: f
                .key("user", "login name; a user other than root needs sudo")
                .text(rule::validate_login_name)
                .or(destination.user),
            identities: {
                let identity = f.key("identity", "private key file").local_path();
                let more = f.key("identities", "private key files, tried in order").read_with(
                    ValueShape::list(ValueShape::Text),
                    |reader, tree, label| {
                        Some(
                            reader
                                .read_list(tree, label)
                                .iter()
                                .filter_map(|tree| reader.read_local_path(tree, label))
                                .collect::<Vec<_>>(),
                        )
                    },
                );
                identity.into_iter().chain(more.into_iter().flatten()).collect()
            },
            jump: f
                .key("jump", "jump host, `[user@]host[:port]`")
                .text(|text| rule::parse_ssh_destination(text).map(drop)),
            password: f
                .key("password", "login password, when keys are not used")
                .warn_if_swallowed("mfsctl logs in without a password")
                .secret(rule::validate_password),
            sudo_password: f
                .key("sudo_password", "password for sudo")
                .warn_if_swallowed("no password is passed to sudo")
                .secret(rule::validate_password),
            known_hosts: f
                .key("known_hosts", "known_hosts file used instead of ~/.ssh/known_hosts")
                .local_path(),
            netns: f.key("netns", "network namespace (a file) to connect from").local_path(),
        }
    }

    /// Returns these settings with every field that is set in `over` replaced.
    pub fn overridden_by(&self, over: &Self) -> Self {
        let base = self.clone();
        let over = over.clone();
        Self {
            host: over.host.or(base.host),
            port: over.port.or(base.port),
            user: over.user.or(base.user),
            identities: if over.identities.is_empty() { base.identities } else { over.identities },
            jump: over.jump.or(base.jump),
            password: over.password.or(base.password),
            sudo_password: over.sudo_password.or(base.sudo_password),
            known_hosts: over.known_hosts.or(base.known_hosts),
            netns: over.netns.or(base.netns),
        }
    }
}
