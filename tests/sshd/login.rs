//! Tests every authentication method, and the error message when none of them works.

use std::fs;
use std::os::unix::fs::{PermissionsExt, chown};

use remote::ssh::{SshConnector, SshOptions};
use remote::{CommandRequest, ConnectionTarget, Connector, RemoteError};

use crate::sshd::server::{
    OTHER_PASSWORD, OTHER_PASSWORD_HASH, PASSPHRASE, PASSWORD, ScriptedPrompt, SshdSandbox,
    SshdSetup, TestSshAgent, expect_connect_error, key_path, known_hosts_line, run_with_timeout,
    wait_until,
};

/// Asserts that `connector` logs in to `target` and runs commands as root.
fn assert_login_works(connector: &SshConnector, target: &ConnectionTarget) {
    let mut node = connector.connect(target).unwrap_or_else(|e| panic!("{e}"));
    assert_eq!(node.run(&CommandRequest::new(["id", "-u"])).unwrap().stdout_text(), "0\n");
}

/// Returns the list of attempted methods from an authentication error. Panics on any other error.
fn attempted_methods(error: RemoteError) -> String {
    match error {
        RemoteError::Auth { tried, .. } => tried,
        other => panic!("{other}"),
    }
}

#[test]
fn keys_of_all_usual_kinds_work() {
    run_with_timeout(20, || {
        let server = SshdSandbox::start_default();
        for name in ["ed25519", "ecdsa", "rsa"] {
            assert_login_works(
                &server.connector(),
                &ConnectionTarget { identities: vec![key_path(name)], ..server.target() },
            );
        }

        // Keys are also found at their default path and through the SSH configuration.
        let bare = ConnectionTarget { identities: Vec::new(), ..server.target() };
        let copy = server.ssh_dir().join("id_ed25519");
        fs::copy(key_path("ed25519"), &copy).unwrap();
        assert_login_works(&server.connector(), &bare);

        fs::remove_file(&copy).unwrap();
        let config = format!(
            "Host elsewhere\nUser x\nHost node1\nHostName 127.0.0.1\nUser root\nPort {}\n\
             IdentityFile {}\n",
            server.port,
            key_path("rsa").display()
        );
        fs::write(server.ssh_dir().join("config"), config).unwrap();
        assert_login_works(
            &server.connector(),
            &ConnectionTarget {
                name: "node1".into(),
                host: "node1".into(),
                ..ConnectionTarget::default()
            },
        );
    });
}

#[test]
fn a_refused_login_lists_every_attempted_method() {
    run_with_timeout(20, || {
        let server = SshdSandbox::start_default();
        let open = server.home.path().join("open");
        fs::copy(key_path("ed25519"), &open).unwrap();
        fs::set_permissions(&open, fs::Permissions::from_mode(0o644)).unwrap();

        let identities = vec![key_path("other"), open, "/no/such/key".into(), key_path("locked")];
        let target =
            ConnectionTarget { identities, password: Some("wrong".into()), ..server.target() };
        let agent = TestSshAgent::start_with_keys(&["other"]);
        let options = SshOptions { agent: Some(agent.socket.clone()), ..server.options() };
        let error = expect_connect_error(&SshConnector::new(options), &target);
        assert!(error.hint().unwrap().contains("authorized_keys"));

        let tried = attempted_methods(error);
        for part in [
            "agent other",
            "/other",
            "mode 0644",
            "/no/such/key (No such file",
            "locked (encrypted; no terminal",
            "password",
        ] {
            assert!(tried.contains(part), "{part} not in: {tried}");
        }

        assert!(!tried.contains("wrong"), "{tried}");
        let none = ConnectionTarget { identities: Vec::new(), ..server.target() };
        let only_keys = SshdSandbox::start(&SshdSetup {
            config: "PasswordAuthentication no\nKbdInteractiveAuthentication no",
            ..SshdSetup::default()
        });
        let message = expect_connect_error(
            &only_keys.connector(),
            &ConnectionTarget { port: Some(only_keys.port), ..none },
        )
        .to_string();
        assert_eq!(
            message,
            "node1: login as root refused (tried nothing: no key, no agent, no password; the \
             server accepts publickey)"
        );
    });
}

#[test]
fn a_group_readable_key_of_another_user_is_used() {
    run_with_timeout(20, || {
        let server = SshdSandbox::start_default();
        let shared = server.home.path().join("shared");
        fs::copy(key_path("ed25519"), &shared).unwrap();
        fs::set_permissions(&shared, fs::Permissions::from_mode(0o640)).unwrap();
        chown(&shared, Some(64001), None).unwrap();
        assert_login_works(
            &server.connector(),
            &ConnectionTarget { identities: vec![shared], ..server.target() },
        );
    });
}

#[test]
fn a_passphrase_is_asked_once_for_all_threads() {
    run_with_timeout(30, || {
        let server = SshdSandbox::start_default();
        for name in ["locked", "locked_pem"] {
            let (connector, prompts) = server.connector_with_answers(&["wrong", PASSPHRASE]);
            let target = ConnectionTarget { identities: vec![key_path(name)], ..server.target() };
            std::thread::scope(|scope| {
                for _ in 0..6 {
                    scope.spawn(|| assert_login_works(&connector, &target));
                }
            });
            assert_eq!(prompts.prompt_count(), 2, "{name}");
            assert!(prompts.questions.lock().unwrap()[0].starts_with("passphrase of /"));
        }
    });
}

#[test]
fn a_wrong_passphrase_is_reported() {
    run_with_timeout(20, || {
        let server = SshdSandbox::start(&SshdSetup {
            config: "AuthenticationMethods publickey",
            ..SshdSetup::default()
        });
        let (connector, prompts) = server.connector_with_answers(&["a", "b", "c", "never asked"]);
        let target = ConnectionTarget { identities: vec![key_path("locked")], ..server.target() };
        let tried = attempted_methods(expect_connect_error(&connector, &target));
        assert!(tried.contains("locked (wrong passphrase)"), "{tried}");
        assert_eq!(prompts.prompt_count(), 3);
    });
}

#[test]
fn every_identity_of_the_agent_is_tried() {
    run_with_timeout(20, || {
        let server = SshdSandbox::start_default();
        let agent = TestSshAgent::start_with_keys(&["other", "host2_ed25519", "rsa"]);
        let options = SshOptions { agent: Some(agent.socket.clone()), ..server.options() };
        assert_login_works(
            &SshConnector::new(options.clone()),
            &ConnectionTarget { identities: Vec::new(), ..server.target() },
        );

        // The agent has the configured key, which is offered first, because this server allows only
        // one attempt.
        let strict =
            SshdSandbox::start(&SshdSetup { config: "MaxAuthTries 1", ..SshdSetup::default() });
        let options = SshOptions { home: strict.options().home, ..options };
        let by_public_half = strict.home.path().join("id.pub");
        fs::copy(key_path("rsa.pub"), &by_public_half).unwrap();
        assert_login_works(
            &SshConnector::new(options.clone()),
            &ConnectionTarget { identities: vec![by_public_half], ..strict.target() },
        );

        let error = expect_connect_error(
            &SshConnector::new(options),
            &ConnectionTarget { identities: Vec::new(), ..strict.target() },
        );
        let tried = attempted_methods(error);
        assert!(
            tried.contains("the server closed the connection"),
            "too many attempts must be called so: {tried}"
        );

        // A missing agent does not prevent the login.
        let options = SshOptions { agent: Some("/no/such/agent".into()), ..server.options() };
        assert_login_works(&SshConnector::new(options), &server.target());
    });
}

#[test]
fn configured_and_prompted_passwords_work_with_both_methods() {
    run_with_timeout(30, || {
        for config in [
            "KbdInteractiveAuthentication no",
            "PasswordAuthentication no\nKbdInteractiveAuthentication yes",
        ] {
            let server = SshdSandbox::start(&SshdSetup { config, ..SshdSetup::default() });
            let given = ConnectionTarget {
                identities: Vec::new(),
                password: Some(PASSWORD.into()),
                ..server.target()
            };
            assert_login_works(&server.connector(), &given);
            let (connector, prompts) = server.connector_with_answers(&[PASSWORD]);
            let asked = ConnectionTarget { identities: Vec::new(), ..server.target() };
            assert_login_works(&connector, &asked);
            assert_login_works(&connector, &asked);
            assert_eq!(*prompts.questions.lock().unwrap(), ["login password of root"], "{config}");
        }
    });
}

#[test]
fn a_mistyped_password_is_asked_for_again() {
    run_with_timeout(20, || {
        let server = SshdSandbox::start_default();
        let (connector, prompts) = server.connector_with_answers(&["typo", PASSWORD]);
        assert_login_works(
            &connector,
            &ConnectionTarget { identities: Vec::new(), ..server.target() },
        );
        let questions =
            ["login password of root", "wrong, try again: login password of root on node1"];
        assert_eq!(*prompts.questions.lock().unwrap(), questions);
    });
}

#[test]
fn the_prompt_names_a_node_with_different_passwords() {
    run_with_timeout(40, || {
        let first = SshdSandbox::start_default();
        let change = format!(
            "sed 's,^asks:[^:]*,asks:{OTHER_PASSWORD_HASH},' shadow >changed; cat changed >shadow"
        );
        let second =
            SshdSandbox::start(&SshdSetup { setup_script: &change, ..SshdSetup::default() });
        let known: String = [&first, &second]
            .map(|s| known_hosts_line(&format!("[127.0.0.1]:{}", s.port), "host_ed25519"))
            .concat();
        fs::write(first.ssh_dir().join("known_hosts"), known).unwrap();

        let (connector, prompts) =
            first.connector_with_answers(&[PASSWORD, PASSWORD, OTHER_PASSWORD, OTHER_PASSWORD]);
        let one = ConnectionTarget { identities: Vec::new(), ..first.target_as("asks") };
        let two = ConnectionTarget { name: "node2".into(), port: Some(second.port), ..one.clone() };
        for target in [&one, &two, &one, &two] {
            assert_login_works(&connector, target);
        }

        let questions = [
            "login password of asks",
            "sudo password of asks",
            "login password of asks on node2",
            "sudo password of asks on node2",
        ];
        assert_eq!(*prompts.questions.lock().unwrap(), questions);
    });
}

/// An expired password makes PAM show further prompts without any extra module. A one-time code is
/// requested in the same way.
#[test]
fn further_prompts_of_a_server_are_shown_verbatim() {
    run_with_timeout(30, || {
        let expired = "cp -a /etc /run/etc; mount --bind /run/etc /etc; echo 'password required pam_unix.so sha512' >>/etc/pam.d/sshd
            sed -i 's/^\\(root:[^:]*\\):[0-9]*/\\1:0/' /etc/shadow";
        let config = "PasswordAuthentication no\nKbdInteractiveAuthentication yes";
        let server = SshdSandbox::start(&SshdSetup {
            config,
            setup_script: expired,
            ..SshdSetup::default()
        });
        let (connector, prompts) =
            server.connector_with_answers(&[PASSWORD, PASSWORD, OTHER_PASSWORD, OTHER_PASSWORD]);
        assert_login_works(
            &connector,
            &ConnectionTarget { identities: Vec::new(), ..server.target() },
        );

        let asked = prompts.questions.lock().unwrap().clone();
        assert_eq!(asked.len(), 4, "{asked:?}");
        assert!(
            asked[0] == "login password of root"
                && asked[1].starts_with("node1 asks: You are required to change"),
            "{asked:?}"
        );
        assert_eq!(asked[2..], ["node1 asks: New password", "node1 asks: Retype new password"]);
    });
}

#[test]
fn a_server_may_want_a_second_dialog_after_the_password() {
    run_with_timeout(20, || {
        let config = "AuthenticationMethods password,keyboard-interactive\n\
                      KbdInteractiveAuthentication yes";
        let server = SshdSandbox::start(&SshdSetup { config, ..SshdSetup::default() });
        assert_login_works(
            &server.connector(),
            &ConnectionTarget {
                identities: Vec::new(),
                password: Some(PASSWORD.into()),
                ..server.target()
            },
        );
    });
}

/// Some servers recognise the client by the network that it comes from.
#[test]
fn a_server_may_require_no_authentication() {
    run_with_timeout(20, || {
        let open = "sed 's/^root:[^:]*/root:/' shadow >changed; cat changed >shadow";
        let server = SshdSandbox::start(&SshdSetup {
            config: "UsePAM no\nPermitEmptyPasswords yes",
            setup_script: open,
            ..SshdSetup::default()
        });
        assert_login_works(
            &server.connector(),
            &ConnectionTarget { identities: Vec::new(), ..server.target() },
        );
    });
}

#[test]
fn a_server_may_want_a_key_and_a_password() {
    run_with_timeout(30, || {
        for second in ["password", "keyboard-interactive"] {
            let config = format!(
                "AuthenticationMethods publickey,{second}\n\
                 KbdInteractiveAuthentication yes"
            );
            let server = SshdSandbox::start(&SshdSetup { config: &config, ..SshdSetup::default() });
            let identities = vec![key_path("other"), key_path("ed25519"), key_path("rsa")];
            assert_login_works(
                &server.connector(),
                &ConnectionTarget {
                    identities,
                    password: Some(PASSWORD.into()),
                    ..server.target()
                },
            );

            let agent = TestSshAgent::start_with_keys(&["ed25519", "rsa"]);
            let prompts = ScriptedPrompt::new(&[PASSWORD]);
            let options = SshOptions {
                agent: Some(agent.socket.clone()),
                prompts: prompts.clone(),
                ..server.options()
            };
            assert_login_works(
                &SshConnector::new(options),
                &ConnectionTarget { identities: Vec::new(), ..server.target() },
            );
            assert_eq!(prompts.prompt_count(), 1, "{second}");
        }
    });
}

#[test]
fn a_dialog_without_questions_after_a_key_needs_no_terminal() {
    run_with_timeout(20, || {
        let config = "AuthenticationMethods publickey,keyboard-interactive\n\
                      KbdInteractiveAuthentication yes";
        let setup_script = "sed '1i auth sufficient pam_permit.so' pam >changed; cat changed >pam";
        let server =
            SshdSandbox::start(&SshdSetup { config, setup_script, ..SshdSetup::default() });
        assert_login_works(&server.connector(), &server.target());
    });
}

/// OpenSSH before 7.2 supports only SHA-1 signatures for RSA keys, both for user keys and for host
/// keys.
#[test]
fn an_old_server_takes_rsa_keys() {
    run_with_timeout(20, || {
        let old = "PubkeyAcceptedAlgorithms ssh-rsa\nHostKeyAlgorithms ssh-rsa";
        let server = SshdSandbox::start(&SshdSetup {
            config: old,
            host_keys: &["rsa"],
            ..SshdSetup::default()
        });
        assert_login_works(
            &server.connector(),
            &ConnectionTarget { identities: vec![key_path("rsa")], ..server.target() },
        );
    });
}

/// Agents accumulate keys, and a server allows at most six attempts.
#[test]
fn the_agents_key_of_a_configured_identity_is_tried_first_without_a_pub_file() {
    run_with_timeout(20, || {
        let server =
            SshdSandbox::start(&SshdSetup { config: "MaxAuthTries 1", ..SshdSetup::default() });
        let agent =
            TestSshAgent::start_with_keys(&["other", "host2_ed25519", "host_ecdsa", "ecdsa"]);

        // The key is encrypted, so that only the agent can use it. Its public half is stored in the
        // clear.
        let identity = server.home.path().join("mine");
        fs::copy(key_path("ecdsa"), &identity).unwrap();
        crate::sshd::server::run_tool(&[
            "ssh-keygen",
            "-q",
            "-p",
            "-P",
            "",
            "-N",
            PASSPHRASE,
            "-f",
            &identity.display().to_string(),
        ]);

        let options = SshOptions { agent: Some(agent.socket.clone()), ..server.options() };
        assert_login_works(
            &SshConnector::new(options),
            &ConnectionTarget { identities: vec![identity], ..server.target() },
        );
    });
}

/// `ssh-add` loads the certificate next to a key as a separate identity.
#[test]
fn a_certificate_in_the_agent_belongs_to_its_configured_key() {
    run_with_timeout(20, || {
        let config = format!("TrustedUserCAKeys {}", key_path("host_ecdsa.pub").display());
        let server = SshdSandbox::start(&SshdSetup { config: &config, ..SshdSetup::default() });
        let mine = server.home.path().join("mine").display().to_string();
        fs::copy(key_path("other"), &mine).unwrap();

        let public = format!("{mine}.pub");
        fs::copy(key_path("other.pub"), &public).unwrap();
        crate::sshd::server::run_tool(&[
            "ssh-keygen",
            "-q",
            "-s",
            &key_path("host_ecdsa").display().to_string(),
            "-I",
            "me",
            "-n",
            "root",
            &public,
        ]);

        let agent = TestSshAgent::start_with_keys(&[&mine]);
        fs::remove_file(&mine).unwrap();
        fs::write(server.ssh_dir().join("config"), "IdentitiesOnly yes\n").unwrap();
        let options = SshOptions { agent: Some(agent.socket.clone()), ..server.options() };
        assert_login_works(
            &SshConnector::new(options),
            &ConnectionTarget { identities: vec![public.into()], ..server.target() },
        );
    });
}

#[test]
fn a_rejection_by_pam_does_not_advise_another_key() {
    run_with_timeout(20, || {
        let server = SshdSandbox::start(&SshdSetup {
            setup_script: "echo 'account required pam_deny.so' >>pam",
            ..SshdSetup::default()
        });
        let hint = expect_connect_error(&server.connector(), &server.target()).hint().unwrap();
        assert!(hint.contains("journalctl") && !hint.contains("authorized_keys"), "{hint}");
    });
}

/// Since version 9.8, sshd blocks an address whose logins keep failing.
#[test]
fn a_refused_login_is_not_tried_again_at_once() {
    run_with_timeout(20, || {
        let server = SshdSandbox::start_default();
        let connector = server.connector();
        let wrong = ConnectionTarget { identities: vec![key_path("other")], ..server.target() };
        let first = expect_connect_error(&connector, &wrong).to_string();
        assert_eq!(expect_connect_error(&connector, &wrong).to_string(), first);
        assert_login_works(
            &connector,
            &ConnectionTarget {
                user: Some("root".into()),
                identities: vec![key_path("ed25519")],
                ..server.target()
            },
        );

        // The log is read asynchronously. Once this line is there, all earlier ones are too.
        wait_until("the log is complete", || server.log_text().contains("Accepted publickey"));
        let log = server.log_text();
        assert_eq!(
            log.matches("Connection from").count(),
            2,
            "one that was refused, and one that was not: {log}"
        );
    });
}

/// The logins of all nodes to their jump host are identical and concurrent.
#[test]
fn concurrent_identical_logins_cause_only_one_failed_attempt() {
    run_with_timeout(30, || {
        let server = SshdSandbox::start_default();
        let connector = server.connector();
        let wrong = ConnectionTarget { identities: vec![key_path("other")], ..server.target() };
        std::thread::scope(|scope| {
            for _ in 0..12 {
                scope.spawn(|| expect_connect_error(&connector, &wrong));
            }
        });
        assert_login_works(&connector, &server.target());

        wait_until("the log is complete", || server.log_text().contains("Accepted publickey"));
        let log = server.log_text();
        assert_eq!(log.matches("Failed publickey").count(), 1, "{log}");
        let most = SshOptions::default().logins_per_host + 1;
        assert!(
            log.matches("Connection from").count() <= most,
            "those that had to wait do not connect any more: {log}"
        );
    });
}
