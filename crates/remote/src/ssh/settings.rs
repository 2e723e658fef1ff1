//! Resolves a target into complete connection settings: from the inventory first, then from
//! `~/.ssh/config`, and then from ssh's defaults. The entry point is
//! [`ResolvedSshSettings::resolve`].

use std::fs;
use std::path::{Path, PathBuf};

use super::SshOptions;
use super::config::{self, HostConfig, SshConfigTokens, expand_tilde};
use super::openssh;
use crate::{ConnectionTarget, RemoteError};

/// The keys that are tried if none is configured, in the order of current versions of ssh.
const DEFAULT_KEYS: [&str; 3] = [".ssh/id_ed25519", ".ssh/id_ecdsa", ".ssh/id_rsa"];

/// The local address or interface from which a connection is made, according to ssh's
/// configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum BindSource {
    /// `BindAddress`.
    Address(String),
    /// `BindInterface`.
    Interface(String),
}

/// The fully resolved settings for connecting to one host.
#[derive(Clone)]
pub(super) struct ResolvedSshSettings {
    /// Name for messages.
    pub node: String,
    pub host: String,
    pub port: u16,
    pub user: String,
    /// Name under which the host key is known.
    pub key_name: String,
    /// Whether `key_name` comes from `HostKeyAlias`. It is then looked up without the port, as in
    /// ssh.
    pub has_key_alias: bool,
    pub identities: Vec<PathBuf>,
    /// Whether the identities were configured explicitly. A missing default key is not an error.
    pub has_explicit_identities: bool,
    pub identities_only: bool,
    pub agent: Option<PathBuf>,
    pub jump: Option<String>,
    /// Whether this host is itself a jump host, whose password is not shared with other hosts.
    pub is_jump_host: bool,
    /// The `ProxyCommand` through which the host is reached.
    pub proxy_command: Option<String>,
    pub certificates: Vec<PathBuf>,
    pub known_hosts: Vec<PathBuf>,
    /// The files that list revoked host keys.
    pub revocation_files: Vec<PathBuf>,
    /// Whether the user has disabled the recording of host keys. A new key that is accepted is then
    /// trusted for this run only.
    pub skips_recording_keys: bool,
    /// Whether the user's own configuration accepts unknown host keys.
    pub accepts_new_keys: bool,
    /// Parts of the configuration that were not understood.
    pub skipped: Vec<String>,
    pub password: Option<String>,
    pub sudo_password: Option<String>,
    pub netns: Option<PathBuf>,
    pub bind_source: Option<BindSource>,
}

impl ResolvedSshSettings {
    /// Formats the address as `host:port`, with an IPv6 address in brackets.
    pub fn address(&self) -> String {
        if self.host.contains(':') {
            format!("[{}]:{}", self.host, self.port)
        } else {
            format!("{}:{}", self.host, self.port)
        }
    }

    /// Resolves the settings of a jump host. The target's keys are tried first, and then the jump
    /// host's own.
    pub fn resolve_jump_host(
        hop: &ConnectionTarget,
        options: &SshOptions,
    ) -> Result<Self, RemoteError> {
        let mut settings =
            Self::resolve(&ConnectionTarget { identities: Vec::new(), ..hop.clone() }, options)?;
        if !hop.identities.is_empty() {
            let chosen = settings.has_explicit_identities;
            let own_keys = std::mem::take(&mut settings.identities);
            let own_keys = own_keys
                .into_iter()
                .filter(|key| !hop.identities.contains(key) && (chosen || key.exists()));
            settings.identities = hop.identities.iter().cloned().chain(own_keys).collect();
            settings.has_explicit_identities = true;
        }
        settings.is_jump_host = true;
        Ok(settings)
    }

    /// Resolves the settings for `target` from its own fields, the ssh configuration and ssh's
    /// defaults. `ssh -G` is consulted if the built-in parser is not sufficient.
    pub fn resolve(target: &ConnectionTarget, options: &SshOptions) -> Result<Self, RemoteError> {
        let invalid = |reason: String| RemoteError::Settings { node: target.name.clone(), reason };
        let home = home_dir(options);
        let account = current_account();

        // `ssh` reads only the account's own home directory.
        let uses_default_paths = options.system_dir == Path::new("/etc/ssh")
            && account.as_ref().is_none_or(|(_, at)| *at == home);
        let host_config = match config::read_host_config(&target.host, &home, &options.system_dir) {
            Ok(host_config) if !host_config.may_differ_from_ssh => host_config,
            read => {
                match uses_default_paths.then(|| openssh::query_openssh_config(target)).flatten() {
                    Some(Ok(host_config)) => host_config,
                    unread => {
                        let mut host_config = read.map_err(invalid)?;
                        host_config.skipped.extend(unread.and_then(Result::err).map(|stderr| {
                            format!("settings that `ssh -G` cannot read ({stderr})")
                        }));
                        host_config
                    }
                }
            }
        };

        let local_user = account
            .map(|(name, _)| name)
            .or_else(|| std::env::var("USER").ok())
            .unwrap_or_else(|| "root".to_owned());
        Self::from_config(host_config, target, options, &home, &local_user)
    }

    /// Combines `target` with the parsed configuration, and fills in defaults for the rest. Fails
    /// for an invalid host or user name.
    fn from_config(
        host_config: HostConfig,
        target: &ConnectionTarget,
        options: &SshOptions,
        home: &Path,
        local_user: &str,
    ) -> Result<Self, RemoteError> {
        let invalid = |reason: String| RemoteError::Settings { node: target.name.clone(), reason };
        let port = target
            .port
            .or(host_config.get_first("port").and_then(|port| port.parse().ok()))
            .unwrap_or(22);
        let user = target
            .user
            .clone()
            .or(host_config.get_first("user"))
            .unwrap_or_else(|| local_user.to_owned());
        let mut tokens = SshConfigTokens {
            home,
            host: &target.host,
            alias: &target.host,
            port,
            user: &user,
            local_user,
            key_name: &target.host,
        };

        let host = host_config
            .get_first("hostname")
            .map_or_else(|| target.host.clone(), |name| tokens.expand(&name));
        let alias = host_config.get_first("hostkeyalias");
        let aliased = alias.is_some();
        let key_name = alias.unwrap_or_else(|| host.clone()).to_ascii_lowercase();
        if [&host, &user, &key_name]
            .iter()
            .any(|name| name.is_empty() || name.contains(|c: char| c.is_control() || c == ' '))
        {
            return Err(invalid("the host or user name is empty or invalid".to_owned()));
        }

        tokens.host = &host;
        tokens.key_name = &key_name;
        let path = |text: &String| expand_tilde(&tokens.expand(text), home);

        let is_not_none = |text: &&String| !text.eq_ignore_ascii_case("none");
        let configured: Vec<PathBuf> =
            host_config.get_all("identityfile").iter().filter(is_not_none).map(path).collect();
        let chosen = !(target.identities.is_empty() && configured.is_empty());
        let identities = match (target.identities.is_empty(), configured.is_empty()) {
            (false, _) => target.identities.clone(),
            (true, false) => configured,
            (true, true) => DEFAULT_KEYS.iter().map(|key| home.join(key)).collect(),
        };
        let certificates =
            host_config.get_all("certificatefile").iter().filter(is_not_none).map(path).collect();

        let user_files = user_known_hosts(&host_config, target, home, path);
        let system_files = system_known_hosts(&host_config, target, options, path);
        let forgets = user_files.first().is_none_or(|file| is_disabled_path(file));
        let known_hosts = user_files
            .into_iter()
            .chain(system_files)
            .filter(|file| !is_disabled_path(file))
            .collect();
        let revoked = host_config
            .get_all("revokedhostkeys")
            .iter()
            .map(path)
            .filter(|file| !is_disabled_path(file))
            .collect();

        let agent = agent_socket(&host_config, options, path);

        let is_set = |value: &String| !value.eq_ignore_ascii_case("none") && !value.is_empty();
        let proxy = Some(host_config.get_all("proxycommand").join(" "))
            .filter(|line| target.jump.is_none() && is_set(line))
            .map(|line| tokens.expand(&line));
        let jump = target.jump.clone().or(host_config.get_first("proxyjump")).filter(is_set);
        let source = host_config
            .get_first("bindaddress")
            .map(BindSource::Address)
            .or(host_config.get_first("bindinterface").map(BindSource::Interface));

        Ok(Self {
            node: target.name.clone(),
            key_name,
            has_key_alias: aliased,
            identities,
            has_explicit_identities: chosen,
            identities_only: host_config.is_one_of("identitiesonly", &["yes"]),
            agent,
            // ssh uses whichever of the two comes first in its files, and `ssh -G` prints only that
            // one.
            proxy_command: proxy.filter(|_| jump.is_none()),
            jump,
            is_jump_host: false,
            certificates,
            known_hosts,
            revocation_files: revoked,
            skips_recording_keys: forgets,
            accepts_new_keys: host_config
                .is_one_of("stricthostkeychecking", &["no", "off", "false", "accept-new"]),
            skipped: host_config.skipped,
            password: target.password.clone(),
            sudo_password: target.sudo_password.clone(),
            netns: target.netns.clone(),
            bind_source: source,
            port,
            user: user.clone(),
            host,
        })
    }
}

/// Returns the user's files of known host keys, or the one that `target` names.
fn user_known_hosts(
    host_config: &HostConfig,
    target: &ConnectionTarget,
    home: &Path,
    expand_path: impl Fn(&String) -> PathBuf,
) -> Vec<PathBuf> {
    match (&target.known_hosts, host_config.get_all("userknownhostsfile")) {
        (Some(file), _) => vec![file.clone()],
        (None, []) => {
            ["known_hosts", "known_hosts2"].map(|name| home.join(".ssh").join(name)).to_vec()
        }
        (None, files) => files.iter().map(expand_path).collect(),
    }
}

/// Returns the system's files of known host keys, or none if `target` names its own.
fn system_known_hosts(
    host_config: &HostConfig,
    target: &ConnectionTarget,
    options: &SshOptions,
    expand_path: impl Fn(&String) -> PathBuf,
) -> Vec<PathBuf> {
    match (&target.known_hosts, host_config.get_all("globalknownhostsfile")) {
        (Some(_), _) => Vec::new(),
        (None, []) => ["ssh_known_hosts", "ssh_known_hosts2"]
            .map(|name| options.system_dir.join(name))
            .to_vec(),
        (None, files) => files.iter().map(expand_path).collect(),
    }
}

/// Returns the socket of the SSH agent, if one is to be used.
fn agent_socket(
    host_config: &HostConfig,
    options: &SshOptions,
    expand_path: impl Fn(&String) -> PathBuf,
) -> Option<PathBuf> {
    match host_config.get_first("identityagent").as_deref() {
        Some("none") => None,
        None | Some("SSH_AUTH_SOCK") => options.agent.clone(),
        Some(socket) => match socket.strip_prefix('$').filter(|name| !name.starts_with('{')) {
            // The name of a variable that holds the path.
            Some(name) => std::env::var_os(name).map(PathBuf::from),
            None => Some(expand_path(&socket.to_owned())),
        },
    }
}

/// Returns the home directory from the options, or else the user's own, or else `/root`.
fn home_dir(options: &SshOptions) -> PathBuf {
    let home = options.home.clone().or_else(std::env::home_dir);
    home.unwrap_or_else(|| PathBuf::from("/root"))
}

/// Returns whether a path stands for no file: ssh's keyword `none`, or `/dev/null`, which users
/// commonly write instead.
fn is_disabled_path(file: &Path) -> bool {
    file == Path::new("/dev/null")
        || file.to_str().is_some_and(|name| name.eq_ignore_ascii_case("none"))
}

/// Returns the login name and the home directory of the current user from `/etc/passwd`, or `None`
/// if the user is not listed.
fn current_account() -> Option<(String, PathBuf)> {
    let uid = rustix::process::getuid().as_raw().to_string();
    let passwd = fs::read_to_string("/etc/passwd").unwrap_or_default();
    let fields = passwd
        .lines()
        .map(|line| line.split(':').collect::<Vec<_>>())
        .find(|f| f.get(2) == Some(&uid.as_str()))?;
    Some(((*fields.first()?).to_owned(), PathBuf::from(fields.get(5)?)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ssh::testing::temp_home;

    fn resolve_with_config(config: &str, target: &ConnectionTarget) -> ResolvedSshSettings {
        let (_home, options) = temp_home(&[(".ssh/config", config)]);
        ResolvedSshSettings::resolve(target, &options).unwrap()
    }

    #[test]
    fn the_inventory_wins_over_the_configuration() {
        let config = "Host n1\n\
                      HostName %h.example\n\
                      User conf\n\
                      Port 2200\n\
                      IdentityFile /k/%h-%r\n\
                      ProxyJump gate\n\
                      UserKnownHostsFile /kh\n";
        let bare = ConnectionTarget {
            name: "n1".into(),
            host: "n1".into(),
            ..ConnectionTarget::default()
        };
        let settings = resolve_with_config(config, &bare);
        assert_eq!(
            (settings.host.as_str(), settings.port, settings.user.as_str()),
            ("n1.example", 2200, "conf")
        );
        assert_eq!(
            (settings.identities, settings.jump.as_deref()),
            (vec!["/k/n1.example-conf".into()], Some("gate"))
        );
        assert_eq!(settings.known_hosts.first().unwrap(), Path::new("/kh"));

        let full = ConnectionTarget {
            user: Some("root".into()),
            port: Some(22),
            identities: vec!["/mine".into()],
            jump: Some("none".into()),
            known_hosts: Some("/only".into()),
            ..bare
        };
        let settings = resolve_with_config(config, &full);
        assert_eq!((settings.port, settings.user.as_str(), settings.jump), (22, "root", None));
        assert_eq!(
            (settings.identities, settings.known_hosts),
            (vec!["/mine".into()], vec!["/only".into()])
        );
    }

    /// Where the built-in parser does not defer to `ssh -G`, both give the same settings.
    #[test]
    fn builtin_parser_agrees_with_openssh() {
        let (home, _) = temp_home(&[(".ssh/config", ""), ("ssh_config", "")]);
        let options = SshOptions::default();
        // ssh expands the tilde to the account's own home directory.
        let account_home = current_account().unwrap().1;
        let file = home.path().join(".ssh/config");
        let target = ConnectionTarget {
            name: "n1".into(),
            host: "n1".into(),
            ..ConnectionTarget::default()
        };

        for text in [
            "",
            "Host *\n SendEnv LANG\n GSSAPIAuthentication yes\nKexAlgorithms curve25519-sha256\n",
            "Host n? !n1\nPort 1\nHost n*\nHostName %h.example\nPort=2200\nUser \"somebody\"\nhost \
             *\nUser x\nPort 3\n",
            "IdentityFile ~/.ssh/%r-%h\n\
             IdentityFile /k/two\n\
             IdentitiesOnly yes\n\
             HostKeyAlias Other\n\
             StrictHostKeyChecking no\n",
            "UserKnownHostsFile /a ~/b # both\n\
             GlobalKnownHostsFile none\n\
             ProxyJump me@gate:2200\n\
             RevokedHostKeys /r\n",
            "Match all\nCertificateFile /c\nIdentityAgent none\nBindAddress 127.0.0.1\n",
        ] {
            fs::write(&file, text).unwrap();
            let read = config::read_host_config("n1", home.path(), home.path()).unwrap();
            assert!(!read.may_differ_from_ssh, "{text}");
            let output = std::process::Command::new("ssh")
                .arg("-G")
                .arg("-F")
                .arg(&file)
                .args(["-l", "me", "--", "n1"])
                .output()
                .unwrap();

            let mut from_openssh =
                openssh::parse_openssh_config(&String::from_utf8(output.stdout).unwrap());
            // `-l` overrides the file. It is passed only in place of the name of the user who runs
            // the test.
            from_openssh.values.insert("user".to_owned(), read.get_all("user").to_vec());

            let both = [read, from_openssh].map(|found| {
                let s =
                    ResolvedSshSettings::from_config(found, &target, &options, &account_home, "me")
                        .unwrap();
                let ways = (
                    s.host,
                    s.port,
                    s.user,
                    s.key_name,
                    s.has_key_alias,
                    s.jump,
                    s.proxy_command,
                    s.bind_source,
                );

                (
                    ways,
                    s.identities,
                    s.has_explicit_identities,
                    s.identities_only,
                    s.agent,
                    s.certificates,
                    s.known_hosts,
                    s.revocation_files,
                    s.accepts_new_keys,
                )
            });
            assert_eq!(both[0], both[1], "{text}");
        }

        let doubtful = || {
            config::read_host_config("n1", home.path(), home.path()).unwrap().may_differ_from_ssh
        };
        for text in [
            "Match host n1\nPort 1\n",
            "CanonicalizeHostname yes\n",
            "ProxyCommand nc \"%h\" 1\n",
            "User 'a b'\n",
            "Include [0-9]*.conf\n",
            "Include ~other/hosts\n",
        ] {
            fs::write(&file, text).unwrap();
            assert!(doubtful(), "{text}");
        }

        fs::write(&file, "").unwrap();
        assert!(!doubtful());
        fs::remove_file(home.path().join("ssh_config")).unwrap();
        assert!(doubtful(), "ssh may have its own elsewhere");
    }

    #[test]
    fn a_jump_host_has_keys_of_its_own() {
        let (home, options) = temp_home(&[
            (".ssh/config", "Host gate\nIdentityFile /gate\nIdentityFile /node\n"),
            (".ssh/id_rsa", ""),
        ]);
        let keys = |host: &str, identities: &[&str]| {
            let identities = identities.iter().map(PathBuf::from).collect();
            ResolvedSshSettings::resolve_jump_host(
                &ConnectionTarget { host: host.into(), identities, ..ConnectionTarget::default() },
                &options,
            )
            .unwrap()
            .identities
        };

        assert_eq!(keys("gate", &["/node"]), ["/node", "/gate"].map(PathBuf::from));
        assert_eq!(
            keys("other", &["/node"]),
            [PathBuf::from("/node"), home.path().join(".ssh/id_rsa")]
        );
        assert_eq!(keys("gate", &[]), ["/gate", "/node"].map(PathBuf::from));
    }

    #[test]
    fn agent_socket_may_come_from_an_environment_variable() {
        let agent = |text: &str| {
            resolve_with_config(
                &format!("IdentityAgent {text}\n"),
                &ConnectionTarget { host: "n1".into(), ..ConnectionTarget::default() },
            )
            .agent
        };
        let path = std::env::var_os("PATH").map(PathBuf::from);
        assert_eq!(
            (agent("$PATH"), agent("${PATH}"), agent("$NO_SUCH_NAME")),
            (path.clone(), path, None)
        );
        assert_eq!((agent("/run/agent-%n"), agent("none")), (Some("/run/agent-n1".into()), None));
    }

    #[test]
    fn empty_names_and_names_with_spaces_or_control_characters_are_rejected() {
        for (host, user) in
            [("", "root"), ("a b", "root"), ("a", ""), ("a\nb", "root"), ("a", "x\0y")]
        {
            let target = ConnectionTarget {
                host: host.into(),
                user: Some(user.into()),
                ..ConnectionTarget::default()
            };
            assert!(
                ResolvedSshSettings::resolve(&target, &SshOptions::default()).is_err(),
                "{host:?} {user:?}"
            );
        }
    }

    #[test]
    fn ssh_defaults_apply_without_configuration() {
        let settings = resolve_with_config(
            "",
            &ConnectionTarget {
                name: "n1".into(),
                host: "FD00::1".into(),
                ..ConnectionTarget::default()
            },
        );
        assert_eq!(
            (
                settings.address().as_str(),
                settings.key_name.as_str(),
                settings.has_explicit_identities
            ),
            ("[FD00::1]:22", "fd00::1", false)
        );
        assert!(settings.identities.first().unwrap().ends_with(".ssh/id_ed25519"));
    }
}
