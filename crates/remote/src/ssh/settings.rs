//! A target with everything filled in: the inventory's words first, then `~/.ssh/config`, then ssh's defaults.

use std::fs;
use std::path::{Path, PathBuf};

use super::SshOptions;
use super::config::{self, HostConfig, Tokens, tilde};
use super::openssh;
use crate::{RemoteError, Target};

/// Keys tried when none is configured, in ssh's order of today.
const DEFAULT_KEYS: [&str; 3] = [".ssh/id_ed25519", ".ssh/id_ecdsa", ".ssh/id_rsa"];

/// Where a connection comes from, as ssh's configuration says.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Source {
    /// `BindAddress`.
    Address(String),
    /// `BindInterface`.
    Interface(String),
}

/// Where and how to connect, nothing left open.
#[derive(Clone)]
pub(super) struct Settings {
    /// Name for messages.
    pub node: String,
    pub host: String,
    pub port: u16,
    pub user: String,
    /// Name under which the host key is known.
    pub key_name: String,
    /// Whether that name was chosen (`HostKeyAlias`): then it is looked up without the port, as ssh does.
    pub aliased: bool,
    pub identities: Vec<PathBuf>,
    /// Whether somebody named the identities; a missing default key is no fault.
    pub chosen: bool,
    pub identities_only: bool,
    pub agent: Option<PathBuf>,
    pub jump: Option<String>,
    /// Whether this is a jump host itself: its password is nobody else's.
    pub is_hop: bool,
    /// A program that is the way there.
    pub proxy: Option<String>,
    pub certificates: Vec<PathBuf>,
    pub known_hosts: Vec<PathBuf>,
    /// Files of keys that no host may show.
    pub revoked: Vec<PathBuf>,
    /// The user wants no host key remembered: a new one that is welcome is so for this run.
    pub forgets: bool,
    /// Host keys never seen before are welcome by the user's own settings.
    pub welcomes_new: bool,
    /// Parts of the configuration that were not understood.
    pub skipped: Vec<String>,
    pub password: Option<String>,
    pub sudo_password: Option<String>,
    pub netns: Option<PathBuf>,
    pub source: Option<Source>,
}

impl Settings {
    /// `host:port` for people; IPv6 addresses in brackets.
    pub fn address(&self) -> String {
        if self.host.contains(':') { format!("[{}]:{}", self.host, self.port) } else { format!("{}:{}", self.host, self.port) }
    }

    /// Resolves a jump host. Its own keys count as well as the target's, which are tried first.
    pub fn of_hop(hop: &Target, options: &SshOptions) -> Result<Self, RemoteError> {
        let mut found = Self::resolve(&Target { identities: Vec::new(), ..hop.clone() }, options)?;
        if !hop.identities.is_empty() {
            let (chosen, own) = (found.chosen, std::mem::take(&mut found.identities));
            let own = own.into_iter().filter(|key| !hop.identities.contains(key) && (chosen || key.exists()));
            found.identities = hop.identities.iter().cloned().chain(own).collect();
            found.chosen = true;
        }
        found.is_hop = true;
        Ok(found)
    }

    pub fn resolve(target: &Target, options: &SshOptions) -> Result<Self, RemoteError> {
        let wrong = |reason: String| RemoteError::Settings { node: target.name.clone(), reason };
        let home = home_dir(options);
        let account = account();
        // `ssh` looks only into the account's own home.
        let own = options.system_dir == Path::new("/etc/ssh") && account.as_ref().is_none_or(|(_, at)| *at == home);
        let found = match config::read(&target.host, &home, &options.system_dir) {
            Ok(found) if !found.doubtful => found,
            read => match own.then(|| openssh::ask(target)).flatten() {
                Some(Ok(found)) => found,
                unread => {
                    let mut found = read.map_err(wrong)?;
                    found.skipped.extend(unread.and_then(Result::err).map(|said| format!("what `ssh -G` cannot read ({said})")));
                    found
                }
            },
        };
        let local_user = account.map(|(name, _)| name).or_else(|| std::env::var("USER").ok()).unwrap_or_else(|| "root".to_owned());
        Self::of(found, target, options, &home, &local_user)
    }

    /// Fills in what the configuration leaves open.
    fn of(found: HostConfig, target: &Target, options: &SshOptions, home: &Path, local_user: &str) -> Result<Self, RemoteError> {
        let wrong = |reason: String| RemoteError::Settings { node: target.name.clone(), reason };
        let port = target.port.or(found.one("port").and_then(|port| port.parse().ok())).unwrap_or(22);
        let user = target.user.clone().or(found.one("user")).unwrap_or_else(|| local_user.to_owned());
        let mut tokens = Tokens { home, host: &target.host, alias: &target.host, port, user: &user, local_user, key_name: &target.host };
        let host = found.one("hostname").map_or_else(|| target.host.clone(), |name| tokens.expand(&name));
        let alias = found.one("hostkeyalias");
        let aliased = alias.is_some();
        let key_name = alias.unwrap_or_else(|| host.clone()).to_ascii_lowercase();
        if [&host, &user, &key_name].iter().any(|name| name.is_empty() || name.contains(|c: char| c.is_control() || c == ' ')) {
            return Err(wrong("an empty or impossible host or user name".to_owned()));
        }
        tokens.host = &host;
        tokens.key_name = &key_name;
        let path = |text: &String| tilde(&tokens.expand(text), home);
        let none = |text: &&String| !text.eq_ignore_ascii_case("none");
        let configured: Vec<PathBuf> = found.all("identityfile").iter().filter(none).map(path).collect();
        let chosen = !(target.identities.is_empty() && configured.is_empty());
        let identities = match (target.identities.is_empty(), configured.is_empty()) {
            (false, _) => target.identities.clone(),
            (true, false) => configured,
            (true, true) => DEFAULT_KEYS.iter().map(|key| home.join(key)).collect(),
        };
        let certificates = found.all("certificatefile").iter().filter(none).map(path).collect();
        let users = match (&target.known_hosts, found.all("userknownhostsfile")) {
            (Some(file), _) => vec![file.clone()],
            (None, []) => ["known_hosts", "known_hosts2"].map(|name| home.join(".ssh").join(name)).to_vec(),
            (None, files) => files.iter().map(path).collect(),
        };
        let systems = match (&target.known_hosts, found.all("globalknownhostsfile")) {
            (Some(_), _) => Vec::new(),
            (None, []) => ["ssh_known_hosts", "ssh_known_hosts2"].map(|name| options.system_dir.join(name)).to_vec(),
            (None, files) => files.iter().map(path).collect(),
        };
        let forgets = users.first().is_none_or(|file| is_none(file));
        let known_hosts = users.into_iter().chain(systems).filter(|file| !is_none(file)).collect();
        let revoked = found.all("revokedhostkeys").iter().map(path).filter(|file| !is_none(file)).collect();
        let agent = match found.one("identityagent").as_deref() {
            Some("none") => None,
            None | Some("SSH_AUTH_SOCK") => options.agent.clone(),
            Some(socket) => match socket.strip_prefix('$').filter(|name| !name.starts_with('{')) {
                // The name of a variable that holds the path.
                Some(name) => std::env::var_os(name).map(PathBuf::from),
                None => Some(path(&socket.to_owned())),
            },
        };
        let given = |way: &String| !way.eq_ignore_ascii_case("none") && !way.is_empty();
        let proxy =
            Some(found.all("proxycommand").join(" ")).filter(|line| target.jump.is_none() && given(line)).map(|line| tokens.expand(&line));
        let jump = target.jump.clone().or(found.one("proxyjump")).filter(given);
        let source = found.one("bindaddress").map(Source::Address).or(found.one("bindinterface").map(Source::Interface));
        Ok(Self {
            node: target.name.clone(),
            key_name,
            aliased,
            identities,
            chosen,
            identities_only: found.is("identitiesonly", &["yes"]),
            agent,
            // ssh takes the first of the two that stands in its files; `ssh -G` tells that one.
            proxy: proxy.filter(|_| jump.is_none()),
            jump,
            is_hop: false,
            certificates,
            known_hosts,
            revoked,
            forgets,
            welcomes_new: found.is("stricthostkeychecking", &["no", "off", "false", "accept-new"]),
            skipped: found.skipped,
            password: target.password.clone(),
            sudo_password: target.sudo_password.clone(),
            netns: target.netns.clone(),
            source,
            port,
            user: user.clone(),
            host,
        })
    }
}

fn home_dir(options: &SshOptions) -> PathBuf {
    let home = options.home.clone().or_else(std::env::home_dir);
    home.unwrap_or_else(|| PathBuf::from("/root"))
}

/// Whether a known_hosts file is none: ssh's word for it, and what people write instead.
fn is_none(file: &Path) -> bool {
    file == Path::new("/dev/null") || file.to_str().is_some_and(|name| name.eq_ignore_ascii_case("none"))
}

/// Login name and home of whoever runs this process, from the password file.
fn account() -> Option<(String, PathBuf)> {
    let uid = rustix::process::getuid().as_raw().to_string();
    let passwd = fs::read_to_string("/etc/passwd").unwrap_or_default();
    let mine = passwd.lines().map(|line| line.split(':').collect::<Vec<_>>()).find(|f| f.get(2) == Some(&uid.as_str()))?;
    Some(((*mine.first()?).to_owned(), PathBuf::from(mine.get(5)?)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ssh::testing::home;

    fn resolve(config: &str, target: &Target) -> Settings {
        let (_home, options) = home(&[(".ssh/config", config)]);
        Settings::resolve(target, &options).unwrap()
    }

    #[test]
    fn the_inventory_wins_over_the_configuration() {
        let config = "Host n1\nHostName %h.example\nUser conf\nPort 2200\nIdentityFile /k/%h-%r\nProxyJump gate\nUserKnownHostsFile /kh\n";
        let bare = Target { name: "n1".into(), host: "n1".into(), ..Target::default() };
        let found = resolve(config, &bare);
        assert_eq!((found.host.as_str(), found.port, found.user.as_str()), ("n1.example", 2200, "conf"));
        assert_eq!((found.identities, found.jump.as_deref()), (vec!["/k/n1.example-conf".into()], Some("gate")));
        assert_eq!(found.known_hosts.first().unwrap(), Path::new("/kh"));
        let full = Target {
            user: Some("root".into()),
            port: Some(22),
            identities: vec!["/mine".into()],
            jump: Some("none".into()),
            known_hosts: Some("/only".into()),
            ..bare
        };
        let found = resolve(config, &full);
        assert_eq!((found.port, found.user.as_str(), found.jump), (22, "root", None));
        assert_eq!((found.identities, found.known_hosts), (vec!["/mine".into()], vec!["/only".into()]));
    }

    /// What is read here without asking `ssh` comes to the same.
    #[test]
    fn ssh_reads_the_same_in_what_is_not_doubtful() {
        let (home, _) = home(&[(".ssh/config", ""), ("ssh_config", "")]);
        let options = SshOptions::default();
        // ssh fills in that one.
        let own = account().unwrap().1;
        let file = home.path().join(".ssh/config");
        let target = Target { name: "n1".into(), host: "n1".into(), ..Target::default() };
        for text in [
            "",
            "Host *\n SendEnv LANG\n GSSAPIAuthentication yes\nKexAlgorithms curve25519-sha256\n",
            "Host n? !n1\nPort 1\nHost n*\nHostName %h.example\nPort=2200\nUser \"somebody\"\nhost *\nUser x\nPort 3\n",
            "IdentityFile ~/.ssh/%r-%h\nIdentityFile /k/two\nIdentitiesOnly yes\nHostKeyAlias Other\nStrictHostKeyChecking no\n",
            "UserKnownHostsFile /a ~/b # both\nGlobalKnownHostsFile none\nProxyJump me@gate:2200\nRevokedHostKeys /r\n",
            "Match all\nCertificateFile /c\nIdentityAgent none\nBindAddress 127.0.0.1\n",
        ] {
            fs::write(&file, text).unwrap();
            let read = config::read("n1", home.path(), home.path()).unwrap();
            assert!(!read.doubtful, "{text}");
            let output = std::process::Command::new("ssh").arg("-G").arg("-F").arg(&file).args(["-l", "me", "--", "n1"]).output().unwrap();
            let mut said = openssh::parse(&String::from_utf8(output.stdout).unwrap());
            // -l wins over the file, and stands for the name of whoever runs this.
            said.values.insert("user".to_owned(), read.all("user").to_vec());
            let both = [read, said].map(|found| {
                let s = Settings::of(found, &target, &options, &own, "me").unwrap();
                let ways = (s.host, s.port, s.user, s.key_name, s.aliased, s.jump, s.proxy, s.source);
                (ways, s.identities, s.chosen, s.identities_only, s.agent, s.certificates, s.known_hosts, s.revoked, s.welcomes_new)
            });
            assert_eq!(both[0], both[1], "{text}");
        }
        let doubtful = || config::read("n1", home.path(), home.path()).unwrap().doubtful;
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
        let (home, options) = home(&[(".ssh/config", "Host gate\nIdentityFile /gate\nIdentityFile /node\n"), (".ssh/id_rsa", "")]);
        let keys = |host: &str, identities: &[&str]| {
            let identities = identities.iter().map(PathBuf::from).collect();
            Settings::of_hop(&Target { host: host.into(), identities, ..Target::default() }, &options).unwrap().identities
        };
        assert_eq!(keys("gate", &["/node"]), ["/node", "/gate"].map(PathBuf::from));
        assert_eq!(keys("other", &["/node"]), [PathBuf::from("/node"), home.path().join(".ssh/id_rsa")]);
        assert_eq!(keys("gate", &[]), ["/gate", "/node"].map(PathBuf::from));
    }

    #[test]
    fn the_agents_socket_may_stand_in_a_variable() {
        let agent = |text: &str| resolve(&format!("IdentityAgent {text}\n"), &Target { host: "n1".into(), ..Target::default() }).agent;
        let path = std::env::var_os("PATH").map(PathBuf::from);
        assert_eq!((agent("$PATH"), agent("${PATH}"), agent("$NO_SUCH_NAME")), (path.clone(), path, None));
        assert_eq!((agent("/run/agent-%n"), agent("none")), (Some("/run/agent-n1".into()), None));
    }

    #[test]
    fn names_that_would_break_a_line_elsewhere_are_refused() {
        for (host, user) in [("", "root"), ("a b", "root"), ("a", ""), ("a\nb", "root"), ("a", "x\0y")] {
            let target = Target { host: host.into(), user: Some(user.into()), ..Target::default() };
            assert!(Settings::resolve(&target, &SshOptions::default()).is_err(), "{host:?} {user:?}");
        }
    }

    #[test]
    fn without_any_word_sshs_defaults_hold() {
        let found = resolve("", &Target { name: "n1".into(), host: "FD00::1".into(), ..Target::default() });
        assert_eq!((found.address().as_str(), found.key_name.as_str(), found.chosen), ("[FD00::1]:22", "fd00::1", false));
        assert!(found.identities.first().unwrap().ends_with(".ssh/id_ed25519"));
    }
}
