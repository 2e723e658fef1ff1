//! Inventories as people, editors and programs write them: other encodings, look-alike signs, sizes without units, thousands of nodes.
#![allow(clippy::unwrap_used, clippy::panic)]

use std::fmt::Write;

use mfsctl::inventory::{self, LoadOptions, Loaded};

const LAB: &str = include_str!("../inventory/lab.yaml");

/// The loaded inventory, or all that is wrong with it.
fn read(text: &str) -> Result<Loaded, String> {
    inventory::parse_text("i.yaml", text).map_err(|all| all.iter().filter(|d| !d.warning).map(|d| format!("{d}\n")).collect())
}

/// The example with a part written another way.
fn with(old: &str, new: &str) -> String {
    assert!(LAB.contains(old), "{old:?} is not in the example");
    LAB.replacen(old, new, 1)
}

/// The example with further lines behind a part.
fn behind(part: &str, lines: &str) -> String {
    with(part, &format!("{part}\n{lines}"))
}

fn with_master(setting: &str) -> String {
    behind("auth: lab-auth-code", &format!("  master: {{{setting}}}"))
}

fn with_tenant(line: &str) -> String {
    behind("mount: /mnt/business1", &format!("    {line}"))
}

/// Each text is a good inventory, with a warning that says this.
fn are_warned_of(cases: &[(String, &str)]) {
    for (text, said) in cases {
        let warnings = read(text).unwrap().warnings;
        assert!(warnings.iter().any(|w| w.message.contains(said)), "{said}: {warnings:?}");
    }
}

#[test]
fn other_encodings_give_the_same_cluster() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("i.yaml");
    let load = |bytes: &[u8]| {
        std::fs::write(&file, bytes).unwrap();
        inventory::load(&file, &LoadOptions::default()).map(|l| serde_json::to_value(l.cluster).unwrap())
    };
    let plain = load(LAB.as_bytes()).unwrap();
    let wide = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    let swapped = |text: &str| text.encode_utf16().flat_map(u16::to_be_bytes).collect::<Vec<u8>>();
    for bytes in [
        wide(&format!("\u{feff}{LAB}")),
        wide(LAB),
        swapped(LAB),
        swapped(&format!("\u{feff}{LAB}")),
        format!("\u{feff}{}", LAB.replace('\n', "\r\n")).into_bytes(),
    ] {
        assert_eq!(load(&bytes).unwrap(), plain);
    }
    let gbk = [b"# ".as_slice(), &[0xbc, 0xaf, 0xc8, 0xba], b"\n", LAB.as_bytes()].concat();
    let told = load(&gbk).unwrap_err()[0].to_string();
    assert!(told.contains("i.yaml:1:3: not UTF-8 text, probably GB18030") && told.contains("iconv -f GB18030 -t UTF-8"), "{told}");
}

#[test]
fn signs_that_only_look_right_are_named_first_and_in_their_line() {
    let line = |old: &str| LAB.lines().position(|l| l.starts_with(old)).unwrap() + 1;
    for (old, new, said) in [
        ("\nname: ", "\nname：", "'：' is not ':'\n  hint: type the plain ':'"),
        ("\nname: ", "\nname:\u{a0}", "a special space character (U+00A0)"),
        ("\nname: ", "\nname:\t", "a tab"),
        ("\nname: ", "\nname: \u{200b}", "an invisible character (U+200B)"),
        ("\nname: ", "\nname: “", "'“' is not '\"'"),
    ] {
        let told = read(&with(old, new)).unwrap_err();
        let place = format!("i.yaml:{}:", line("name: "));
        assert!(told.starts_with(&place) && told.lines().next().unwrap().contains(said.lines().next().unwrap()), "{new:?}: {told}");
    }
    // The line below is the first that cannot be read then.
    let told = read(&with("masters:\n  disk", "masters:\n\u{a0} \u{a0} disk")).unwrap_err();
    let place = format!("i.yaml:{}:", line("masters:") + 1);
    assert!(told.starts_with(&place) && told.lines().next().unwrap().contains("(U+00A0)"), "{told}");
    let told = read(&with("address: 172.16.0.41, ", "address: 172.16.0.41， ")).unwrap_err();
    assert!(told.contains("'，' is not ','"), "{told}");
    // A crash leaves such ones at the end of a file.
    let told = read(&format!("{LAB}\0\0")).unwrap_err();
    assert!(told.contains("an invisible character (U+0000)") && !told.contains("tabs"), "{told}");
    // In a quoted text and in a comment they are as good as any.
    assert!(read(&with("\nname: ", "\n# 名：集群，\nname: ")).is_ok());
}

/// Python writes them with a capital, and YAML allows that.
#[test]
fn capitals_in_true_and_false_are_read() {
    for (word, value) in [("True", true), ("FALSE", false), ("false", false)] {
        let loaded = read(&behind("moosefs: distribution", &format!("  elrepo: {word}"))).unwrap();
        assert_eq!(loaded.cluster.repositories.elrepo, value, "{word}");
    }
}

#[test]
fn doubtful_secrets_are_warned_of_and_not_shown() {
    let loaded = read(&with("auth: lab-auth-code", "auth: lab-auth-code\nssh: {user: root, password: 'lab，pass'}")).unwrap();
    let told: String = loaded.warnings.iter().map(|w| format!("{w}\n")).collect();
    assert!(told.contains("ssh password has a full-width or typographic character") && !told.contains("lab，pass"), "{told}");
}

#[test]
fn a_value_with_a_control_character_is_refused() {
    let told = read(&behind("auth: lab-auth-code", r#"ssh: {user: "root\nroot"}"#)).unwrap_err();
    assert!(told.contains("ssh user contains a control character or a line break"), "{told}");
}

#[test]
fn a_secret_that_names_a_file_is_warned_of() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("i.yaml");
    std::fs::create_dir(directory.path().join("secrets")).unwrap();
    std::fs::write(directory.path().join("secrets/auth"), "s3cret\n").unwrap();
    for (auth, is_warned_of) in [("secrets/auth", true), ("!file secrets/auth", false), ("secrets/other", false), ("secrets", false)] {
        std::fs::write(&file, with("auth: lab-auth-code", &format!("auth: {auth}"))).unwrap();
        let warnings = inventory::load(&file, &LoadOptions::default()).unwrap().warnings;
        let warned = warnings.iter().any(|w| w.message.contains("moosefs auth is the name of a file"));
        assert_eq!(warned, is_warned_of, "{auth}: {warnings:?}");
    }
}

#[test]
fn more_lines_than_the_secret_are_named_as_the_cause() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("i.yaml");
    std::fs::write(&file, with("auth: lab-auth-code", "auth: !file auth")).unwrap();
    for (text, said) in [
        ("s3cret\nlogin: mfs\n", "moosefs auth has more than one line"),
        ("s3cret\r\n\r\n", "moosefs auth has more than one line"),
        ("s3cret s3cret\nlogin: mfs\n", "moosefs auth cannot be used"),
    ] {
        std::fs::write(directory.path().join("auth"), text).unwrap();
        let errors = inventory::load(&file, &LoadOptions::default()).unwrap_err();
        let told: String = errors.iter().map(|d| format!("{d}\n")).collect();
        assert!(told.contains(said) && !told.contains("s3cret"), "{told}");
    }
}

#[test]
fn sizes_and_rates_need_their_unit() {
    let base = with("\nmasters:\n", "\nmasters:\n  size: 60\n");
    let told = read(&base).unwrap_err();
    assert!(told.contains("masters size has no unit: \"60\"\n  hint: write 60GiB or 60MiB"), "{told}");
    let bytes = read(&base.replace("size: 60", "size: 64424509440")).unwrap();
    let master = bytes.cluster.nodes.iter().find_map(|n| n.storage.clone()).unwrap();
    assert_eq!(master.size, Some(60 << 30));
    assert!(bytes.warnings.iter().any(|w| w.message.contains("would be bytes (61440 MiB)")), "{:?}", bytes.warnings);
    let told = read(&with("drbd:\n", "drbd:\n  resync_rate: 400MB\n")).unwrap_err();
    assert!(told.contains("unsafe resync_rate \"400MB\"\n  hint: write a rate with its unit"), "{told}");
    let disk = |limit: &str| {
        read(&with("\nnodes:\n", &format!("\ngroups: {{g: {{nodes: [node3], disks: [{{path: /mnt/a, limit: {limit}}}]}}}}\nnodes:\n")))
    };
    for limit in ["50", "1e-3", "+0.5"] {
        assert!(disk(limit).unwrap_err().contains("write a size with its unit"), "{limit}");
    }
    assert!(disk("50GiB").unwrap().warnings.is_empty());
    assert!(disk("107374182400B").is_ok());
    for limit in ["0.9", "-5"] {
        assert!(disk(limit).unwrap().warnings[0].message.contains("has no effect"), "earlier inventories have {limit}");
    }
}

/// What a plan refuses whatever the nodes are like, the check refuses too.
#[test]
fn the_check_knows_what_a_plan_would_refuse() {
    for (text, said) in [
        (with("secret: lab-drbd-secret", &format!("secret: {}", "x".repeat(64))), "1 to 63"),
        (with_master("CHANGELOG_PRESERVE_SECOND: 3600"), "did you mean CHANGELOG_PRESERVE_SECONDS?"),
        (with("mounts: [/mnt/mfs]", "mounts: [{path: /mnt/x, password: 'ab\"cd'}]"), "MooseFS would cut it"),
    ] {
        let told = read(&text).unwrap_err();
        assert!(told.contains(said), "{said}: {told}");
    }
}

#[test]
fn a_limit_without_its_value_is_warned_of() {
    let exports = LAB.split("\nexports:\n").nth(1).unwrap().split("\n\n").next().unwrap();
    are_warned_of(&[
        (with("password: lab-business-1", "password:"), "`password:` has no value, so clients need none"),
        (with("network: 172.16.0.0/24", "network:"), "`network:` has no value, so it is every address"),
        (with_tenant("quota:"), "the tenant can fill the cluster"),
        (with(exports, ""), "`exports:` has no value, so every machine may mount everything"),
    ]);
}

/// Programs write the number 504 for 0770, and people 7 for a week.
#[test]
fn numbers_that_mean_something_else_are_told_of() {
    let tenant = |line: &str| read(&with_tenant(line));
    for (line, said, fix) in [
        ("mode: 504", "mode 504 does not give the owner all rights", "write 0770; or 0504, if you mean that"),
        ("mode: 511", "mode 511 does not give the owner all rights", "write 0777"),
        ("trashtime: 7", "trash time 7 has no unit", "write 7d for days"),
        ("trashtime: 180", "trash time 180 has no unit", "write 180d for days"),
    ] {
        let warnings = tenant(line).unwrap().warnings;
        let found = warnings.iter().find(|w| w.message.contains(said));
        assert!(found.is_some_and(|w| w.hint.as_ref().is_some_and(|hint| hint.contains(fix))), "{line}: {warnings:?}");
    }
    assert!(tenant("mode: 493").unwrap_err().contains("write 0755"));
    for line in
        ["mode: 0750", "mode: 2770", "mode: \"0500\"", "mode: 0504", "trashtime: 0", "trashtime: 600", "trashtime: 3600", "trashtime: 30m"]
    {
        let warnings = tenant(line).unwrap().warnings;
        assert!(warnings.is_empty(), "{line}: {warnings:?}");
    }
}

/// `#` begins a comment and `&` a name for the value, so nothing of the password is left.
#[test]
fn passwords_that_are_lost_on_the_way_are_warned_of() {
    let ssh = |line: &str| with("\nclients:\n", &format!("\nssh:\n  user: root\n  {line}\nclients:\n"));
    let mount = "mounts:\n    - path: /mnt/mfs\n      password: #s3cret";
    are_warned_of(&[
        (ssh("password: &s3cret"), "`password:` has no value, so mfsctl logs in without one"),
        (ssh("sudo_password: #s3cret"), "`sudo_password:` has no value, so sudo gets none"),
        (with("mounts: [/mnt/mfs]", mount), "`password:` has no value, so the mount sends none"),
        (with("auth: lab-auth-code", "auth: None"), "moosefs auth is what templates write for a missing value"),
    ]);
    for empty in ["", " ~", " # not needed"] {
        let loaded = read(&ssh(&format!("sudo_password:{empty}"))).unwrap();
        assert!(loaded.warnings.is_empty(), "{empty}: {:?}", loaded.warnings);
    }
    let told = read(&with("auth: lab-auth-code", "auth: #s3cret")).unwrap_err();
    assert!(told.contains("missing key \"auth\"") && told.contains("in quotes if it begins with `#`"), "{told}");
}

/// Whoever has them must still be able to ask for a failover.
#[test]
fn values_of_earlier_inventories_that_mean_something_else_are_warned_of() {
    let chunkserver = |setting: &str| with("HDD_LEAVE_SPACE_DEFAULT: 128MiB", setting);
    are_warned_of(&[
        (with_tenant("trashtime: 3650d"), "2730d counts"),
        (with_master("MATOCL_LISTEN_HOST: 172.16.0.41"), "mfsmaster cannot start on the other master"),
        (with_master("CHUNKS_SOFT_DEL_LIMIT: 0"), "mfsmaster does not start with CHUNKS_SOFT_DEL_LIMIT = 0"),
        (with_master("RESERVE_SPACE: 5"), "5 bytes reserve nothing"),
        (chunkserver("HDD_LEAVE_SPACE_DEFAULT: 5"), "5 bytes reserve nothing"),
        (chunkserver("HDD_LEAVE_SPACE_DEFAULT: 5%"), "reads HDD_LEAVE_SPACE_DEFAULT = 5% as 256MiB"),
        (chunkserver("MASTER_TIMEOUT: 60"), "chunks may be away for 20 seconds"),
        (with_master("MATOCS_TIMEOUT: 60"), "chunks may be away for 20 seconds"),
        (chunkserver("HDD_FSYNC_BEFORE_CLOSE: true"), "mfschunkserver reads HDD_FSYNC_BEFORE_CLOSE = true as 0"),
        (with_master("CHANGELOG_PRESERVE_SECONDS: 1h"), "mfsmaster reads CHANGELOG_PRESERVE_SECONDS = 1h as 1"),
        (with_master("CHANGELOG_PRESERVE_SECONDS: 3.600"), "mfsmaster reads CHANGELOG_PRESERVE_SECONDS = 3.600 as 3"),
        (with("drbd:\n", "drbd:\n  resync_rate: 102400\n"), "102400 KiB a second"),
        (with("\nmasters:\n", "\nmasters:\n  size: 256MiB\n"), "the metadata volume is too small"),
        (
            with("172.16.0.41, roles: [master, ", "172.16.0.41, disks: [/data/drbd/chunks], roles: [master, chunkserver, "),
            "/data/drbd/chunks of master \"node1\" collides with the metadata volume at /data/drbd",
        ),
        (with("\nvip: 172.16.0.47", "\nvip: {address: 172.16.0.47, name: Node3}"), "\"node3\" has the name of the vip"),
        (with("\nha:\n", "\nha:\n  reserve: 33554432\n"), "33554432 would be bytes (32 MiB)"),
    ]);
    let long = read(&with_tenant("trashtime: 3650d")).unwrap();
    assert_eq!(long.cluster.tenants[0].trashtime, Some(65_535 * 3600));
}

fn large(nodes: usize) -> String {
    let head = LAB.split("\nnodes:\n").next().unwrap();
    let mut text = head.split("\ntenants:").next().unwrap().to_owned() + "\ngroups: {all: {nodes: [";
    let chunkservers = || (0..nodes).map(|n| format!("c{n}"));
    chunkservers().for_each(|name| write!(text, "{name}, ").unwrap());
    text += "]}}\nnodes:\n  node1: {address: 172.16.0.41, roles: [master]}\n  node2: {address: 172.16.0.42, roles: [master]}\n";
    for (n, name) in chunkservers().enumerate() {
        writeln!(text, "  {name}: {{address: 10.{}.{}.{}, roles: [chunkserver], disks: [/mnt/a]}}", n >> 14, n >> 7 & 127, n & 127)
            .unwrap();
    }
    text
}

/// Processor time of this thread, nanoseconds: other work on the machine does not count.
fn busy() -> u64 {
    std::fs::read_to_string("/proc/thread-self/schedstat").unwrap().split(' ').next().unwrap().parse().unwrap()
}

#[test]
fn time_grows_with_the_number_of_nodes() {
    let time = |nodes: usize| {
        let text = large(nodes);
        let begun = busy();
        let read = read(&text);
        assert!(read.as_ref().is_ok_and(|l| l.cluster.nodes.len() == nodes + 2), "{}", read.err().unwrap_or_default());
        busy() - begun
    };
    time(1000);
    let (small, big) = (time(1000), time(10_000));
    assert!(big < 20 * small, "1,000 nodes take {} ms, 10,000 take {} ms", small / 1_000_000, big / 1_000_000);
}

#[test]
fn of_thousands_of_errors_some_are_listed() {
    let unknown = |line: &str| if line.starts_with("groups:") { line.replace("[c", "[x").replace(" c", " x") } else { line.to_owned() };
    let told = read(&large(2000).lines().map(|l| unknown(l) + "\n").collect::<String>()).unwrap_err();
    let errors = told.lines().filter(|l| l.starts_with("i.yaml:")).count();
    assert!(errors == 301 && told.contains("more errors are not listed"), "{errors}");
    let long = read(&with("\nname: ", &format!("\nname: {}", "é".repeat(100_000)))).unwrap_err();
    assert!(long.len() < 5000, "{} bytes", long.len());
}

/// YAML ends an unquoted value before ` #`, which is a part of many passwords.
#[test]
fn a_value_that_a_comment_cuts_is_warned_of() {
    for (ssh, said) in [
        ("password: winter #2026", Some("ssh password ends before ` #`")),
        ("sudo_password: a\t#b", Some("sudo_password ends before ` #`")),
        ("identity: ~/keys/mfs #2", Some("ssh identity ends before ` #`")),
        ("password: winter # since 2026", None),
        ("password: winter#2026", None),
        ("password: \"winter #2026\"", None),
        ("user: root #not admin", None),
    ] {
        let loaded = read(&with("\nmasters:\n", &format!("\nssh:\n  {ssh}\nmasters:\n"))).unwrap();
        let told: String = loaded.warnings.iter().filter(|w| w.line == 8).map(|w| format!("{w}\n")).collect();
        assert!(said.map_or(told.is_empty(), |said| told.contains(said)) && !told.contains("2026"), "{ssh}: {told}");
    }
}

/// As in Compose files.
#[test]
fn what_is_written_once_can_be_used_often() {
    let anchors = "x-disks: &disks\n  fs: xfs\n  device: /dev/ubdb\nname: lab\n";
    let text =
        with("name: lab\n", anchors).replace("{path: /mnt/mfs1, device: /dev/ubdb, fs: xfs}", "{path: /mnt/mfs1, fs: ext4, <<: *disks}");
    let disk = |text: &str| read(text).unwrap().cluster.node("node3").unwrap().disks[0].clone();
    assert_eq!((disk(&text).device.as_deref(), disk(&text).fs.as_str()), (Some("/dev/ubdb"), "ext4"), "its own keys count more");
    assert!(disk(&text.replace("<<: *disks", "<<: [*disks, {limit: 5GiB}]")).limit.is_some());
    assert!(read(&text.replace("<<: *disks", "<<: disks")).unwrap_err().contains("write `<<: *name`"));
    assert!(read(&text.replace("x-disks", "disks")).is_err());
}

/// A machine is written as for ssh: what has a key of its own goes there.
#[test]
fn hosts_are_written_as_for_ssh() {
    for (host, wanted) in [
        ("10.0.0.13", "10.0.0.13 None None"),
        ("fd00::13", "fd00::13 None None"),
        ("'[fd00::13]'", "fd00::13 None None"),
        ("'[fd00::13]:2222'", "fd00::13 Some(2222) None"),
        ("gate:2222", "gate Some(2222) None"),
        ("ops@10.0.0.13", "10.0.0.13 None Some(\"ops\")"),
        ("ssh://ops@gate:2222", "gate Some(2222) Some(\"ops\")"),
        ("gate:2222, port: 22", "gate Some(22) None"),
    ] {
        let cluster = read(&with("\nmasters:\n", &format!("\nssh: {{host: {host}}}\nmasters:\n"))).unwrap().cluster;
        let ssh = &cluster.nodes[0].ssh;
        assert_eq!(format!("{} {:?} {:?}", ssh.host.as_deref().unwrap_or_default(), ssh.port, ssh.user), wanted, "{host}");
    }
    assert!(read(&with("\nmasters:\n", "\nssh: {host: a b}\nmasters:\n")).unwrap_err().contains("unsafe ssh host"));
}

#[test]
fn other_files_get_one_sentence() {
    for (text, said) in [
        ("[masters]\nnode1 ansible_host=10.0.0.41\n", "an inventory of Ansible in INI form"),
        ("all:\n  hosts:\n    node1:\n", "an inventory of Ansible"),
        ("10.0.0.41 node1\n10.0.0.42 node2\n", "a list of machines"),
        ("name: shop\nservices: {web: {image: nginx}}\n", "a Compose file"),
        ("- hosts: all\n  tasks: []\n", "a playbook of Ansible"),
        ("WORKING_USER = mfs\n", "the configuration of a daemon"),
        ("[Unit]\nDescription=x\n", "a file in INI form"),
        ("<html></html>\n", "a page in HTML or XML"),
        ("#!/bin/sh\nping 10.0.0.1\n", "a script"),
    ] {
        let told = read(text).unwrap_err();
        assert!(
            told.starts_with(&format!("i.yaml:1:1: this is {said}, not an inventory of mfsctl\n")) && told.lines().count() == 2,
            "{told}"
        );
    }
    for ours in ["name: lab\nvip 10.0.0.1\n", "vip：10.0.0.1\n", "nods:\n  a: {}\n"] {
        assert!(!read(ours).unwrap_err().contains("not an inventory"), "{ours}");
    }
}
