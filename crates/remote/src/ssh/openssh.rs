//! Obtains a host's configuration from OpenSSH's client with `ssh -G`, which supports every
//! keyword, `Match`, `Include` and default. The entry point is [`query_openssh_config`].
//!
//! ssh reads the files in the account's home directory regardless of `$HOME`. If those directories
//! differ, if there is no `ssh`, or if the files contain nothing unusual, [`config`](super::config)
//! parses them instead.

use std::time::Duration;

use super::config::HostConfig;
use crate::local::LocalTransport;
use crate::{CommandRequest, ConnectionTarget, Transport};

/// The timeout for `ssh -G`. `Match exec` may run a program, and names may have to be resolved.
const SSH_QUERY_TIMEOUT: Duration = Duration::from_secs(15);
/// The number of key files from which a list of only default names is assumed to be ssh's built-in
/// list and not configured.
const MIN_DEFAULT_KEY_COUNT: usize = 3;
/// The files that any version of ssh tries in `~/.ssh` if none is configured (readconf.c,
/// `fill_default_options`).
const OPENSSH_DEFAULT_KEYS: [&str; 8] = [
    "id_rsa",
    "id_ecdsa",
    "id_ecdsa_sk",
    "id_ed25519",
    "id_ed25519_sk",
    "id_mldsa44_ed25519",
    "id_xmss",
    "id_dsa",
];

/// Runs `ssh -G` for the target and parses its output. Returns `None` if ssh cannot be run, and the
/// last line of its standard error if it fails.
pub(super) fn query_openssh_config(
    target: &ConnectionTarget,
) -> Option<Result<HostConfig, String>> {
    let mut argv = vec!["ssh".to_owned(), "-G".to_owned()];
    // For `Match user` and for tokens.
    argv.extend(target.user.iter().flat_map(|user| ["-l".to_owned(), user.clone()]));
    argv.extend(target.port.iter().flat_map(|port| ["-p".to_owned(), port.to_string()]));
    argv.extend(["--".to_owned(), target.host.clone()]);
    let output = LocalTransport::new(&target.name)
        .run(&CommandRequest::new(argv).with_timeout(SSH_QUERY_TIMEOUT))
        .ok()?;
    if !output.success() {
        let stderr = output.stderr_text();
        return Some(Err(stderr.trim().lines().last().unwrap_or("nothing").to_owned()));
    }
    Some(Ok(parse_openssh_config(&output.stdout_text())))
}

/// Returns whether `files` looks like ssh's built-in list of identity files and not like a
/// configured one.
fn is_default_key_list(files: &[String]) -> bool {
    let default = |file: &String| {
        file.strip_prefix("~/.ssh/").is_some_and(|name| OPENSSH_DEFAULT_KEYS.contains(&name))
    };
    files.len() >= MIN_DEFAULT_KEY_COUNT && files.iter().all(default)
}

/// Parses the output of `ssh -G`, which has one lowercase keyword and its verbatim value per line.
/// ssh's default identity files are dropped.
pub(super) fn parse_openssh_config(text: &str) -> HostConfig {
    let mut config = HostConfig::default();
    for (keyword, value) in text.lines().filter_map(|line| line.split_once(' ')) {
        let values = match keyword {
            "userknownhostsfile" | "globalknownhostsfile" | "revokedhostkeys" => {
                value.split_whitespace().map(str::to_owned).collect()
            }
            // Tokens are already expanded here. A remaining `%` introduces the interface of an IPv6
            // address and must be escaped.
            "hostname" => vec![value.replace('%', "%%")],
            _ => vec![value.to_owned()],
        };
        // ssh has already validated what it prints.
        let _ = config.set(keyword, &values);
    }

    if is_default_key_list(config.get_all("identityfile")) {
        config.values.remove("identityfile");
    }
    config
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_line_is_a_keyword_and_its_value() {
        let text = "host n1\n\
                    user me\n\
                    hostname fe80::1%eth0\n\
                    port 2200\n\
                    identitiesonly yes\n\
                    stricthostkeychecking accept-new\n\
                    identityfile ~/.ssh/my key\n\
                    userknownhostsfile /a /b\n\
                    proxycommand nc %h %p\n\
                    unknown thing\n";

        let config = parse_openssh_config(text);
        for (keyword, value) in [
            ("user", "me"),
            ("hostname", "fe80::1%%eth0"),
            ("identityfile", "~/.ssh/my key"),
            ("proxycommand", "nc %h %p"),
        ] {
            assert_eq!(config.get_all(keyword), [value]);
        }
        assert_eq!(config.get_all("userknownhostsfile"), ["/a", "/b"]);
    }

    #[test]
    fn configured_keys_are_distinguished_from_the_defaults() {
        let files =
            |names: &[&str]| names.iter().map(|name| format!("~/.ssh/{name}")).collect::<Vec<_>>();
        assert!(
            is_default_key_list(&files(&["id_rsa", "id_dsa", "id_ecdsa", "id_ed25519"]))
                && is_default_key_list(&files(&OPENSSH_DEFAULT_KEYS))
        );
        assert!(
            !is_default_key_list(&files(&["id_work", "id_home", "id_storage"]))
                && !is_default_key_list(&files(&["id_ed25519"]))
        );
        assert!(!is_default_key_list(
            &["/keys/id_rsa", "/keys/id_ecdsa", "/keys/id_ed25519"].map(str::to_owned)
        ));
    }
}
