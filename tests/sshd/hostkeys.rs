//! Tests host key verification: it is strict, and is not confused by concurrent threads, ports or
//! key types.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use remote::ssh::{SshConnector, SshOptions};
use remote::{ConnectionTarget, Connector, RemoteError};

use crate::sshd::server::{
    SshdSandbox, SshdSetup, expect_connect_error, key_path, known_hosts_line, run_tool,
    run_with_timeout,
};

#[test]
fn an_unknown_key_is_refused_with_the_fingerprint_ssh_shows() {
    run_with_timeout(20, || {
        let server = SshdSandbox::start_default();
        fs::remove_dir_all(server.ssh_dir()).unwrap();
        let error = expect_connect_error(&server.connector(), &server.target());
        assert!(error.hint().unwrap().contains("--accept-new-host-keys"));
        let shown =
            run_tool(&["ssh-keygen", "-lf", &key_path("host_ed25519").display().to_string()]);
        let RemoteError::HostKeyUnknown { fingerprint, address, .. } = error else {
            panic!("{error}")
        };
        assert_eq!(
            (Some(fingerprint.as_str()), address),
            (shown.split(' ').nth(1), format!("127.0.0.1:{}", server.port))
        );
        assert!(!server.ssh_dir().exists(), "refusing must not write anything");
    });
}

#[test]
fn a_changed_key_is_a_distinct_error_even_if_new_keys_are_accepted() {
    run_with_timeout(20, || {
        let server = SshdSandbox::start_default();
        let name = format!("[127.0.0.1]:{}", server.port);
        let file = server.ssh_dir().join("known_hosts");
        for other in ["host2_ed25519", "host_ecdsa"] {
            fs::write(&file, known_hosts_line(&name, other)).unwrap();
            let connector =
                SshConnector::new(SshOptions { accept_new_host_keys: true, ..server.options() });
            let error = expect_connect_error(&connector, &server.target());
            // A key of another type does not prove a change, but it is never accepted automatically
            // either.
            let changed =
                other == "host2_ed25519" && error.to_string().contains("HOST KEY CHANGED");
            assert!(
                changed
                    || matches!(&error, RemoteError::HostKeyTypeChanged { known, .. } if known.starts_with("ecdsa")),
                "{error}"
            );
            assert!(error.hint().unwrap().contains("ssh-keygen -f"), "{error}");
            assert_eq!(fs::read_to_string(&file).unwrap(), known_hosts_line(&name, other));
        }

        fs::write(
            &file,
            known_hosts_line(&name, "host_ed25519")
                + "@revoked "
                + &known_hosts_line("*", "host_ed25519"),
        )
        .unwrap();

        let error = expect_connect_error(&server.connector(), &server.target());
        assert!(error.to_string().contains("is revoked in") && error.hint().is_none(), "{error}");
    });
}

#[test]
fn hashed_plain_and_listed_names_are_known_in_any_of_several_files() {
    run_with_timeout(20, || {
        let server = SshdSandbox::start_default();
        let connects = || drop(server.connect());
        let file = server.ssh_dir().join("known_hosts");
        run_tool(&["ssh-keygen", "-q", "-H", "-f", &file.display().to_string()]);
        assert!(fs::read_to_string(&file).unwrap().starts_with("|1|"));

        connects();
        // An unreadable file is skipped.
        fs::create_dir(server.ssh_dir().join("known_hosts2")).unwrap();
        connects();
        fs::remove_dir(server.ssh_dir().join("known_hosts2")).unwrap();
        fs::rename(&file, server.ssh_dir().join("known_hosts2")).unwrap();
        fs::write(&file, "rubbish\n@cert-authority * ssh-rsa AAAA\n").unwrap();
        connects();
        fs::remove_file(server.ssh_dir().join("known_hosts2")).unwrap();
        fs::write(&file, known_hosts_line("127.0.0.1", "host_ed25519")).unwrap();
        connects();

        // A different key under the plain host name belongs to port 22, not to this port.
        fs::write(&file, known_hosts_line("127.0.0.1", "host2_ed25519")).unwrap();
        assert!(matches!(
            expect_connect_error(&server.connector(), &server.target()),
            RemoteError::HostKeyUnknown { .. }
        ));

        let own = server.home.path().join("own");
        fs::write(
            &own,
            known_hosts_line(&format!("elsewhere,[127.0.0.1]:{}", server.port), "host_ed25519"),
        )
        .unwrap();
        server
            .connector()
            .connect(&ConnectionTarget { known_hosts: Some(own), ..server.target() })
            .unwrap();
    });
}

#[test]
fn a_revoked_key_is_refused_from_a_list_and_from_a_krl() {
    run_with_timeout(30, || {
        let server = SshdSandbox::start_default();
        let file = server.home.path().join("revoked");
        fs::write(server.ssh_dir().join("config"), format!("RevokedHostKeys {}\n", file.display()))
            .unwrap();

        let reason = || expect_connect_error(&server.connector(), &server.target()).to_string();
        assert!(reason().contains("No such file"));
        for (name, good) in [("host2_ed25519", true), ("host_ed25519", false)] {
            let public = key_path(&format!("{name}.pub")).display().to_string();
            let list = format!("# gone\n\n{}", fs::read_to_string(&public).unwrap());
            for krl in [false, true] {
                if krl {
                    run_tool(&[
                        "ssh-keygen",
                        "-q",
                        "-k",
                        "-f",
                        &file.display().to_string(),
                        &public,
                    ]);
                } else {
                    fs::write(&file, &list).unwrap();
                }

                if good {
                    server.connect();
                } else {
                    assert!(reason().contains("is revoked"), "krl: {krl}");
                }
            }
        }

        fs::write(&file, "rubbish\n").unwrap();
        assert!(reason().contains("line 1 is not a public key"));
    });
}

#[test]
fn an_alias_is_known_without_the_port() {
    run_with_timeout(20, || {
        let server = SshdSandbox::start_default();
        fs::write(server.ssh_dir().join("config"), "HostKeyAlias Storage1\n").unwrap();
        let file = server.ssh_dir().join("known_hosts");
        let accepting_connector =
            SshConnector::new(SshOptions { accept_new_host_keys: true, ..server.options() });
        fs::write(&file, known_hosts_line("storage1", "host2_ed25519")).unwrap();

        let error = expect_connect_error(&accepting_connector, &server.target());
        assert!(
            error.to_string().contains("HOST KEY CHANGED")
                && error.hint().unwrap().contains("-R storage1`"),
            "{error}"
        );

        fs::remove_file(&file).unwrap();
        accepting_connector.connect(&server.target()).unwrap();
        assert_eq!(
            fs::read_to_string(&file).unwrap(),
            known_hosts_line("storage1", "host_ed25519")
        );

        fs::write(&file, known_hosts_line(&format!("[storage1]:{}", server.port), "host_ed25519"))
            .unwrap();
        server.connect();
    });
}

#[test]
fn a_server_with_several_keys_is_verified_by_the_known_one() {
    run_with_timeout(20, || {
        let server = SshdSandbox::start(&SshdSetup {
            host_keys: &["host_ed25519", "host_ecdsa"],
            ..SshdSetup::default()
        });
        let name = format!("[127.0.0.1]:{}", server.port);
        for known in ["host_ecdsa", "host_ed25519"] {
            fs::write(server.ssh_dir().join("known_hosts"), known_hosts_line(&name, known))
                .unwrap();
            server.connect();
        }
    });
}

#[test]
fn a_server_with_a_certificate_is_verified_by_its_plain_key() {
    run_with_timeout(30, || {
        for name in ["host_ed25519", "rsa"] {
            let dir = tempfile::tempdir().unwrap();
            let public = dir.path().join("host.pub");
            fs::copy(key_path(&format!("{name}.pub")), &public).unwrap();
            let authority = key_path("other").display().to_string();
            let public = public.display().to_string();
            run_tool(&["ssh-keygen", "-q", "-s", &authority, "-I", "host", "-h", &public]);

            let config = format!("HostCertificate {}", dir.path().join("host-cert.pub").display());
            let server = SshdSandbox::start(&SshdSetup {
                config: &config,
                host_keys: &[name],
                ..SshdSetup::default()
            });
            server.connect();

            let file = server.ssh_dir().join("known_hosts");
            let known = fs::read_to_string(&file).unwrap();
            fs::remove_file(&file).unwrap();
            let accepting_connector =
                SshConnector::new(SshOptions { accept_new_host_keys: true, ..server.options() });
            accepting_connector.connect(&server.target()).unwrap();
            assert_eq!(fs::read_to_string(&file).unwrap(), known);
        }
    });
}

#[test]
fn sixteen_threads_save_one_new_key_once() {
    run_with_timeout(30, || {
        let server = SshdSandbox::start_default();
        fs::remove_dir_all(server.ssh_dir()).unwrap();
        let connector =
            SshConnector::new(SshOptions { accept_new_host_keys: true, ..server.options() });
        std::thread::scope(|scope| {
            for _ in 0..16 {
                scope.spawn(|| connector.connect(&server.target()).map(drop).unwrap());
            }
        });

        let file = server.ssh_dir().join("known_hosts");
        assert_eq!(
            fs::read_to_string(&file).unwrap(),
            known_hosts_line(&format!("[127.0.0.1]:{}", server.port), "host_ed25519")
        );

        let mode =
            |path: &std::path::Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&server.ssh_dir()), mode(&file)), (0o700, 0o600));

        // The new entry is not appended to a last line that lacks its newline.
        fs::write(&file, known_hosts_line("elsewhere", "host2_ed25519").trim_end()).unwrap();
        connector.connect(&server.target()).unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap().lines().count(), 2);
        server.connect();
    });
}

#[test]
fn without_a_known_hosts_file_an_accepted_key_is_valid_for_this_run() {
    run_with_timeout(20, || {
        let server = SshdSandbox::start_default();
        for none in ["none", "/dev/null"] {
            let target = ConnectionTarget { known_hosts: Some(none.into()), ..server.target() };
            assert!(matches!(
                expect_connect_error(&server.connector(), &target),
                RemoteError::HostKeyUnknown { .. }
            ));
            let connector =
                SshConnector::new(SshOptions { accept_new_host_keys: true, ..server.options() });
            connector.connect(&target).unwrap();
            assert!(!std::path::Path::new("none").exists());
        }

        // `StrictHostKeyChecking` in the operator's configuration applies too, but a changed key is
        // still refused.
        let config = |text: &str| fs::write(server.ssh_dir().join("config"), text).unwrap();
        fs::remove_file(server.ssh_dir().join("known_hosts")).unwrap();
        config("StrictHostKeyChecking accept-new\n");
        server.connect();
        assert!(server.ssh_dir().join("known_hosts").exists());

        config("StrictHostKeyChecking no\n");
        let name = format!("[127.0.0.1]:{}", server.port);
        fs::write(server.ssh_dir().join("known_hosts"), known_hosts_line(&name, "host2_ed25519"))
            .unwrap();
        assert!(matches!(
            expect_connect_error(&server.connector(), &server.target()),
            RemoteError::HostKeyChanged { .. }
        ));
    });
}
