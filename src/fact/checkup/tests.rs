use super::*;
use crate::fact::testing::{Folder, printed};

#[test]
fn every_line_is_read() {
    let text = "mtu vec0 1500\nname 172.16.0.47\nping ok lost\nunit LoadState=loaded\nunit Type=forking\nunit PIDFile=/var/lib/mfs/.mfsmaster.lock\n\
                starter rc /etc/rc3.d/S20mfsmaster\nstarter line /etc/cron.d/my job\nrule -P INPUT DROP\n\
                torn /data/drbd/mfs/changelog.3.mfs\n\
                file 644 /etc/mfs/mfsmaster.cfg.mfsctl-previous\nfile 640 /etc/a b.mfsctl-previous\n";
    let found = parse(text).unwrap();
    assert_eq!(found.mtu, Some(("vec0".into(), 1500)));
    assert_eq!((found.vip_name, found.pings), (Some([172, 16, 0, 47].into()), Some((true, false))));
    assert_eq!(found.master_unit["Type"], "forking");
    assert_eq!(found.starters, ["rc /etc/rc3.d/S20mfsmaster", "line /etc/cron.d/my job"]);
    assert_eq!(found.torn.len(), 1);
    assert_eq!(found.readable, ["/etc/mfs/mfsmaster.cfg.mfsctl-previous"]);
    assert_eq!(found.firewall, ["-P INPUT DROP"]);
    for wrong in ["mtu vec0\n", "surprise x\n", "name host\n", "alone\n", "file rw x\n"] {
        assert!(parse(wrong).is_err(), "{wrong}");
    }
}

#[test]
fn spans_of_systemd() {
    for (text, seconds) in [
        ("1min 30s", Some(90.0)),
        ("infinity", None),
        ("0", None),
        ("30min", Some(1800.0)),
        ("1min 1.500000s", Some(61.5)),
        ("500ms", Some(0.5)),
        ("1month 2w", Some(45.0 * 86_400.0)),
    ] {
        assert_eq!(span(text).unwrap(), seconds, "{text}");
    }
    assert!(span("soon").is_err() && span("5").is_err());
}

#[test]
fn the_question_runs_here_on_files_of_its_own() {
    let dir = Folder::with(&[
        ("changelog.1.mfs", "1: 1|A()\n"),
        ("changelog.2.mfs", "2: 1|A()\n3: 1|B("),
        ("changelog_ml.0.mfs", "43: 1|A()\n\0\0\0 1|A()\n46: 1|A()\n47: 1|A(48: 1|A()\n49: 1|A()\n50: 1|A()\n"),
        ("changelog_ml_back.0.mfs", "44: 1|A()\n45: 1|A()\n"),
        ("changelog_ml.1.mfs", "38: 1|A()\n340: 1|A()\n41: 1|A()\n42: 1|B()\n"),
        ("changelog_ml.2.mfs", "1: 1|A()\n"),
        (".mfsmaster_info.txt", "AUTH_CODE = x\n"),
        ("packaged.mfsctl-previous", "# AUTH_CODE = x\n"),
    ]);
    dir.link("lost", "/nowhere");
    let words = ["127.0.0.1", "localhost", "", "", &dir.at(""), &dir.at(""), "/no/such/secret", &dir.at("packaged")].map(str::to_owned);
    let script = format!("q() {{\nset -- {}\n{SCRIPT}\n}}\nq </dev/null\n", shell::join(&words));
    let out = std::process::Command::new("sh").arg("-c").arg(script).output().unwrap();
    let found = parse(&String::from_utf8(out.stdout).unwrap()).unwrap();
    assert!(found.torn.len() == 1 && found.torn[0].ends_with("changelog.2.mfs"), "{found:?}");
    assert!(matches!(&found.gaps[..], [(49, path)] if path.ends_with("changelog_ml.0.mfs")), "{found:?}");
    assert!(found.readable.len() == 1 && found.readable[0].ends_with(".mfsmaster_info.txt"), "{found:?}");
    assert_eq!(found.vip_name, Some(Ipv4Addr::LOCALHOST));
    assert!(String::from_utf8_lossy(&out.stderr).is_empty(), "{}", String::from_utf8_lossy(&out.stderr));
}

#[test]
fn denials_are_told_but_not_those_of_keepalived_that_do_no_harm() {
    let denied =
        |what: &str, whom: &str| format!("type=AVC msg=audit(1.0:1): avc:  denied  {{ {what} }} for  pid=7 comm=\"{whom}\" tclass=x\n");
    let log = [("sys_nice", "keepalived"), ("getpgid", "keepalived"), ("write", "keepalived"), ("read", "sshd")];
    let log: String = log.into_iter().map(|(what, whom)| denied(what, whom)).collect();
    let dir = Folder::with_programs(&[("ausearch", &format!("cat <<'END'\n{log}END"))]);
    let script = SCRIPT.replace("/sys/fs/selinux/enforce", "/dev/null");
    let said = printed(&format!("PATH={dir}:$PATH\nset -- '' '' '' '' '' ''\n{script}"));
    assert_eq!(parse(&said).unwrap().denials, [r#"{ write } for comm="keepalived" tclass=x"#]);
}

#[test]
fn each_role_is_asked_for_its_own() {
    let cluster = crate::step::testing::cluster();
    let script = |at: usize| ask(&cluster, &cluster.nodes[at]).script.lines().next().unwrap().to_owned();
    assert!(script(0).contains("172.16.0.42 moosefs-master.service /data/drbd/mfs /var/lib/mfs"), "{}", script(0));
    assert!(script(3).starts_with("set -- 172.16.0.44 mfsmaster '' '' '' ''"), "{}", script(3));
    assert!(!script(5).contains("moosefs-master"));
    assert!(script(5).ends_with(" /etc/fstab /etc/drbd.d/global_common.conf"), "{}", script(5));
}
