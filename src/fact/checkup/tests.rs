//! Tests the checkup probe and its parser.

use super::*;
use crate::fact::testing::{FakeNodeDir, run_shell};

#[test]
fn parses_every_kind_of_line() {
    let text = "mtu vec0 1500\nname 172.16.0.47\nping ok lost\nunit LoadState=loaded\nunit Type=forking\nunit PIDFile=/var/lib/mfs/.mfsmaster.lock\n\
                starter rc /etc/rc3.d/S20mfsmaster\nstarter line /etc/cron.d/my job\nrule -P INPUT DROP\n\
                torn /data/drbd/mfs/changelog.3.mfs\n\
                file 644 /etc/mfs/mfsmaster.cfg.mfsctl-previous\nfile 640 /etc/a b.mfsctl-previous\n";
    let facts = parse_checkup(text).unwrap();
    assert_eq!(facts.mtu, Some(("vec0".into(), 1500)));
    assert_eq!((facts.resolved_vip, facts.pings), (Some([172, 16, 0, 47].into()), Some((true, false))));
    assert_eq!(facts.master_unit["Type"], "forking");
    assert_eq!(facts.other_starters, ["rc /etc/rc3.d/S20mfsmaster", "line /etc/cron.d/my job"]);
    assert_eq!(facts.torn_changelogs.len(), 1);
    assert_eq!(facts.world_readable_secrets, ["/etc/mfs/mfsmaster.cfg.mfsctl-previous"]);
    assert_eq!(facts.firewall, ["-P INPUT DROP"]);
    for malformed in ["mtu vec0\n", "surprise x\n", "name host\n", "alone\n", "file rw x\n"] {
        assert!(parse_checkup(malformed).is_err(), "{malformed}");
    }
}

#[test]
fn parses_systemd_timespans() {
    for (text, seconds) in [
        ("1min 30s", Some(90.0)),
        ("infinity", None),
        ("0", None),
        ("30min", Some(1800.0)),
        ("1min 1.500000s", Some(61.5)),
        ("500ms", Some(0.5)),
        ("1month 2w", Some(45.0 * 86_400.0)),
    ] {
        assert_eq!(parse_systemd_timespan(text).unwrap(), seconds, "{text}");
    }
    assert!(parse_systemd_timespan("soon").is_err() && parse_systemd_timespan("5").is_err());
}

#[test]
fn probe_finds_torn_changelogs_gaps_and_readable_secrets() {
    let dir = FakeNodeDir::with_files(&[
        ("changelog.1.mfs", "1: 1|A()\n"),
        ("changelog.2.mfs", "2: 1|A()\n3: 1|B("),
        ("changelog_ml.0.mfs", "43: 1|A()\n\0\0\0 1|A()\n46: 1|A()\n47: 1|A(48: 1|A()\n49: 1|A()\n50: 1|A()\n"),
        ("changelog_ml_back.0.mfs", "44: 1|A()\n45: 1|A()\n"),
        ("changelog_ml.1.mfs", "38: 1|A()\n340: 1|A()\n41: 1|A()\n42: 1|B()\n"),
        ("changelog_ml.2.mfs", "1: 1|A()\n"),
        (".mfsmaster_info.txt", "AUTH_CODE = x\n"),
        ("packaged.mfsctl-previous", "# AUTH_CODE = x\n"),
    ]);
    dir.symlink("lost", "/nowhere");
    let args = ["127.0.0.1", "localhost", "", "", &dir.path_of(""), &dir.path_of(""), "/no/such/secret", &dir.path_of("packaged")]
        .map(str::to_owned);
    let script = format!("q() {{\nset -- {}\n{SCRIPT}\n}}\nq </dev/null\n", shell::shell_join(&args));
    let out = std::process::Command::new("sh").arg("-c").arg(script).output().unwrap();
    let facts = parse_checkup(&String::from_utf8(out.stdout).unwrap()).unwrap();
    assert!(facts.torn_changelogs.len() == 1 && facts.torn_changelogs[0].ends_with("changelog.2.mfs"), "{facts:?}");
    assert!(matches!(&facts.gaps[..], [(49, path)] if path.ends_with("changelog_ml.0.mfs")), "{facts:?}");
    assert!(facts.world_readable_secrets.len() == 1 && facts.world_readable_secrets[0].ends_with(".mfsmaster_info.txt"), "{facts:?}");
    assert_eq!(facts.resolved_vip, Some(Ipv4Addr::LOCALHOST));
    assert!(String::from_utf8_lossy(&out.stderr).is_empty(), "{}", String::from_utf8_lossy(&out.stderr));
}

#[test]
fn selinux_denials_are_reported_except_harmless_ones_of_keepalived() {
    let denied = |permission: &str, command: &str| {
        format!("type=AVC msg=audit(1.0:1): avc:  denied  {{ {permission} }} for  pid=7 comm=\"{command}\" tclass=x\n")
    };
    let log = [("sys_nice", "keepalived"), ("getpgid", "keepalived"), ("write", "keepalived"), ("read", "sshd")];
    let log: String = log.into_iter().map(|(permission, command)| denied(permission, command)).collect();
    let dir = FakeNodeDir::with_programs(&[("ausearch", &format!("cat <<'END'\n{log}END"))]);
    let script = SCRIPT.replace("/sys/fs/selinux/enforce", "/dev/null");
    let output = run_shell(&format!("PATH={dir}:$PATH\nset -- '' '' '' '' '' ''\n{script}"));
    assert_eq!(parse_checkup(&output).unwrap().selinux_denials, [r#"{ write } for comm="keepalived" tclass=x"#]);
}

#[test]
fn probe_arguments_depend_on_the_role() {
    let cluster = crate::step::testing::reference_cluster();
    let script = |at: usize| checkup_probe(&cluster, &cluster.nodes[at]).script.lines().next().unwrap().to_owned();
    assert!(script(0).contains("172.16.0.42 moosefs-master.service /data/drbd/mfs /var/lib/mfs"), "{}", script(0));
    assert!(script(3).starts_with("set -- 172.16.0.44 mfsmaster '' '' '' ''"), "{}", script(3));
    assert!(!script(5).contains("moosefs-master"));
    assert!(script(5).ends_with(" /etc/fstab /etc/drbd.d/global_common.conf"), "{}", script(5));
}
