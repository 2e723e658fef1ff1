//! Tests inventories as people, editors and programs write them: other encodings, look-alike
//! characters, sizes without units, and thousands of nodes. Start with [`parse_inventory`] and
//! [`example_with`].

use std::fmt::Write;

use mfsctl::inventory::model::Durability;
use mfsctl::inventory::{self, LoadOptions, LoadedInventory};

const EXAMPLE: &str = include_str!("../inventory/lab.yaml");

/// Parses an inventory. The error holds all error diagnostics as text, without the warnings.
fn parse_inventory(text: &str) -> Result<LoadedInventory, String> {
    inventory::parse_inventory_text("i.yaml", text)
        .map_err(|all| all.iter().filter(|d| !d.warning).map(|d| format!("{d}\n")).collect())
}

/// Returns the example inventory with the first occurrence of `old` replaced by `new`.
fn example_with(old: &str, new: &str) -> String {
    assert!(EXAMPLE.contains(old), "{old:?} is not in the example");
    EXAMPLE.replacen(old, new, 1)
}

/// Returns the example inventory with `lines` inserted after `part`.
fn example_with_lines_after(part: &str, lines: &str) -> String {
    example_with(part, &format!("{part}\n{lines}"))
}

fn example_with_master_setting(setting: &str) -> String {
    example_with_lines_after("auth: lab-auth-code", &format!("  master: {{{setting}}}"))
}

fn example_with_tenant_line(line: &str) -> String {
    example_with_lines_after("mount: /mnt/business1", &format!("    {line}"))
}

/// Asserts that each inventory text is valid, and causes a warning that contains the given phrase.
fn assert_valid_with_warnings(cases: &[(String, &str)]) {
    for (text, expected) in cases {
        let warnings = parse_inventory(text).unwrap().warnings;
        assert!(warnings.iter().any(|w| w.message.contains(expected)), "{expected}: {warnings:?}");
    }
}

#[test]
fn other_encodings_give_the_same_cluster() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("i.yaml");
    let load = |bytes: &[u8]| {
        std::fs::write(&file, bytes).unwrap();
        inventory::load_inventory(&file, &LoadOptions::default())
            .map(|l| serde_json::to_value(l.cluster).unwrap())
    };
    let plain = load(EXAMPLE.as_bytes()).unwrap();
    let wide = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>();
    let swapped = |text: &str| text.encode_utf16().flat_map(u16::to_be_bytes).collect::<Vec<u8>>();

    for bytes in [
        wide(&format!("\u{feff}{EXAMPLE}")),
        wide(EXAMPLE),
        swapped(EXAMPLE),
        example_with("\nname: ", "\nname:\t").into_bytes(),
        swapped(&format!("\u{feff}{EXAMPLE}")),
        format!("\u{feff}{}", EXAMPLE.replace('\n', "\r\n")).into_bytes(),
    ] {
        assert_eq!(load(&bytes).unwrap(), plain);
    }

    let gbk = [b"# ".as_slice(), &[0xbc, 0xaf, 0xc8, 0xba], b"\n", EXAMPLE.as_bytes()].concat();
    let diagnostics = load(&gbk).unwrap_err()[0].to_string();
    assert!(
        diagnostics.contains("i.yaml:1:3: not UTF-8 text, probably GB18030")
            && diagnostics.contains("iconv -f GB18030 -t UTF-8"),
        "{diagnostics}"
    );
}

/// The YAML specification forbids these, and stricter parsers reject them.
#[test]
fn lenient_yaml_that_released_versions_read_still_opens() {
    let entries = [
        "x-secret: {password: >abc}",
        "x-secret: {password: |abc}",
        "x-notes:\n  - 'one\n  two'",
        "# M\u{c3}\u{9c}NCHEN, encoded twice",
        "# pasted from a terminal \u{1b}[0m",
    ];
    let cluster = |text: &str| {
        parse_inventory(text).map(|loaded| serde_json::to_value(loaded.cluster).unwrap())
    };
    let plain = cluster(EXAMPLE).unwrap();

    for entry in entries {
        assert_eq!(cluster(&format!("{EXAMPLE}{entry}\n")).as_ref(), Ok(&plain), "{entry}");
    }
}

#[test]
fn confusable_characters_are_reported_first_and_with_their_line() {
    let line = |old: &str| EXAMPLE.lines().position(|l| l.starts_with(old)).unwrap() + 1;
    for (old, new, expected) in [
        ("\nname: ", "\nname：", "'：' is not ':'\n  hint: type the plain ':'"),
        ("\nname: ", "\nname:\u{a0}", "a special space character (U+00A0)"),
        ("\nname: ", "\n\tname: ", "a tab"),
        ("\nname: ", "\nname: \u{200b}", "an invisible character (U+200B)"),
        ("\nname: ", "\nname: “", "'“' is not '\"'"),
    ] {
        let diagnostics = parse_inventory(&example_with(old, new)).unwrap_err();
        let place = format!("i.yaml:{}:", line("name: "));
        assert!(
            diagnostics.starts_with(&place)
                && diagnostics.lines().next().unwrap().contains(expected.lines().next().unwrap()),
            "{new:?}: {diagnostics}"
        );
    }

    // Here the following line is the first that cannot be parsed.
    let diagnostics =
        parse_inventory(&example_with("masters:\n  disk", "masters:\n\u{a0} \u{a0} disk"))
            .unwrap_err();
    let place = format!("i.yaml:{}:", line("masters:") + 1);
    assert!(
        diagnostics.starts_with(&place) && diagnostics.lines().next().unwrap().contains("(U+00A0)"),
        "{diagnostics}"
    );

    let diagnostics =
        parse_inventory(&example_with("address: 172.16.0.41, ", "address: 172.16.0.41， "))
            .unwrap_err();
    assert!(diagnostics.contains("'，' is not ','"), "{diagnostics}");

    // A crash leaves NUL bytes at the end of a file.
    let diagnostics = parse_inventory(&format!("{EXAMPLE}\0\0")).unwrap_err();
    assert!(
        diagnostics.contains("an invisible character (U+0000)") && !diagnostics.contains("tabs"),
        "{diagnostics}"
    );

    // In quoted strings and in comments these characters are allowed.
    assert!(parse_inventory(&example_with("\nname: ", "\n# 名：集群，\nname: ")).is_ok());
}

/// Python capitalises them, and YAML allows that.
#[test]
fn capitalised_booleans_are_accepted() {
    for (word, value) in [("True", true), ("FALSE", false), ("false", false)] {
        let loaded = parse_inventory(&example_with_lines_after(
            "moosefs: distribution",
            &format!("  elrepo: {word}"),
        ))
        .unwrap();
        assert_eq!(loaded.cluster.repositories.elrepo, value, "{word}");
    }
}

#[test]
fn warm_standby_is_a_keyword_or_a_boolean() {
    let mode_for = |value: &str| {
        let text = example_with("\nha:\n", &format!("\nha:\n  warm_standby: {value}\n"));
        parse_inventory(&text).map(|loaded| loaded.cluster.ha.warm_standby.as_str())
    };
    assert_eq!(parse_inventory(EXAMPLE).unwrap().cluster.ha.warm_standby.as_str(), "auto");
    for (value, mode) in
        [("auto", "auto"), ("yes", "yes"), ("'no'", "no"), ("true", "yes"), ("False", "no")]
    {
        assert_eq!(mode_for(value), Ok(mode), "{value}");
    }
    assert!(mode_for("always").unwrap_err().contains("possible: auto, yes, no"));
}

#[test]
fn group_commit_is_a_keyword_or_a_boolean() {
    let mode_for = |value: &str| {
        let text = example_with("\nha:\n", &format!("\nha:\n  group_commit: {value}\n"));
        parse_inventory(&text).map(|loaded| loaded.cluster.ha.group_commit.as_str())
    };

    assert_eq!(parse_inventory(EXAMPLE).unwrap().cluster.ha.group_commit.as_str(), "auto");
    for (value, mode) in [("auto", "auto"), ("no", "no"), ("true", "auto"), ("False", "no")] {
        assert_eq!(mode_for(value), Ok(mode), "{value}");
    }
    assert!(mode_for("always").unwrap_err().contains("possible: auto, yes, no"));
}

#[test]
fn durability_is_disks_or_memory() {
    let durability_for = |value: &str| {
        let text = example_with("\nha:\n", &format!("\nha:\n  durability: {value}\n"));
        parse_inventory(&text).map(|loaded| loaded.cluster.ha.durability)
    };

    assert_eq!(parse_inventory(EXAMPLE).unwrap().cluster.ha.durability, Durability::Disks);
    assert_eq!(durability_for("disks"), Ok(Durability::Disks));
    assert_eq!(durability_for("memory"), Ok(Durability::Memory));
    assert!(durability_for("ram").unwrap_err().contains("possible: disks, memory"));
}

#[test]
fn memory_durability_is_refused_with_each_conflicting_setting() {
    let inventory = |durability: &str, [drbd, moosefs, ha, other]: [&str; 4]| {
        parse_inventory(&format!(
            "name: mfs\n\
             vip: 172.16.0.47\n\
             ha: {{durability: {durability}, witnesses: [], {ha}}}\n\
             drbd: {{secret: drbd-secret, {drbd}}}\n\
             moosefs: {{auth: auth-code, {moosefs}}}\n\
             masters: {{disk: /dev/sdb}}\n\
             nodes:\n  \
               a: {{address: 172.16.0.41, roles: [master]}}\n  \
               b: {{address: 172.16.0.42, roles: [master]}}\n  \
               c: {{address: 172.16.0.43, roles: [chunkserver], disks: [{{path: /mnt/a}}]}}\n\
             {other}\n"
        ))
    };
    let secret = "witness_secret: witness-secret";
    let no_group_commit = format!("{secret}, group_commit: no");
    let conflicts = [
        (["protocol: A", "", secret, ""], "needs DRBD protocol C: with A"),
        (["protocol: B", "", secret, ""], "needs DRBD protocol C: with B"),
        (["", "", &no_group_commit, ""], "needs group commit"),
        (["", "master: {CHANGELOG_SAVE_MODE: 1}", secret, ""], "needs CHANGELOG_SAVE_MODE = 2"),
        (["", "", "", ""], "needs ha.witness_secret"),
    ];

    inventory("memory", ["protocol: C", "master: {CHANGELOG_SAVE_MODE: 2}", secret, ""]).unwrap();
    for (chunkservers, is_on) in
        [("", true), ("sync_writes: yes", true), ("sync_writes: no", false)]
    {
        let section = format!("chunkservers: {{{chunkservers}}}");
        let cluster = inventory("memory", ["", "", secret, &section]).unwrap().cluster;
        assert_eq!(cluster.sync_writes, is_on, "{section}");
        assert_eq!(cluster.memory_commit_conflict(), None);
    }

    for (settings, problem) in conflicts {
        let cluster = inventory("disks", settings).unwrap().cluster;
        // A missing secret can simply be added.
        let is_conflict = !problem.contains("witness_secret");
        assert_eq!(cluster.memory_commit_conflict().is_some(), is_conflict, "{problem}");

        let error = inventory("memory", settings).unwrap_err();
        assert!(error.starts_with("i.yaml:3:"), "{error}");
        assert!(error.contains(&format!("ha.durability memory {problem}")), "{error}");
        assert!(error.contains("or use `durability: disks`"), "{error}");
    }
}

#[test]
fn a_secret_with_confusable_characters_causes_a_warning_that_hides_it() {
    let loaded = parse_inventory(&example_with(
        "auth: lab-auth-code",
        "auth: lab-auth-code\nssh: {user: root, password: 'lab，pass'}",
    ))
    .unwrap();
    let diagnostics: String = loaded.warnings.iter().map(|w| format!("{w}\n")).collect();
    assert!(
        diagnostics.contains("ssh password has a full-width or typographic character")
            && !diagnostics.contains("lab，pass"),
        "{diagnostics}"
    );
}

#[test]
fn a_value_with_a_control_character_is_refused() {
    let diagnostics = parse_inventory(&example_with_lines_after(
        "auth: lab-auth-code",
        r#"ssh: {user: "root\nroot"}"#,
    ))
    .unwrap_err();
    assert!(
        diagnostics.contains("ssh user contains a control character or a line break"),
        "{diagnostics}"
    );
}

#[test]
fn a_secret_that_is_the_name_of_a_file_causes_a_warning() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("i.yaml");
    std::fs::create_dir(directory.path().join("secrets")).unwrap();
    std::fs::write(directory.path().join("secrets/auth"), "s3cret\n").unwrap();
    for (auth, is_warned_of) in [
        ("secrets/auth", true),
        ("!file secrets/auth", false),
        ("secrets/other", false),
        ("secrets", false),
    ] {
        std::fs::write(&file, example_with("auth: lab-auth-code", &format!("auth: {auth}")))
            .unwrap();
        let warnings = inventory::load_inventory(&file, &LoadOptions::default()).unwrap().warnings;
        let warned =
            warnings.iter().any(|w| w.message.contains("moosefs auth is the name of a file"));
        assert_eq!(warned, is_warned_of, "{auth}: {warnings:?}");
    }
}

#[test]
fn extra_lines_in_a_secret_file_are_reported_as_the_cause() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("i.yaml");
    std::fs::write(&file, example_with("auth: lab-auth-code", "auth: !file auth")).unwrap();
    for (text, expected) in [
        ("s3cret\nlogin: mfs\n", "moosefs auth has more than one line"),
        ("s3cret\r\n\r\n", "moosefs auth has more than one line"),
        ("s3cret s3cret\nlogin: mfs\n", "moosefs auth cannot be used"),
    ] {
        std::fs::write(directory.path().join("auth"), text).unwrap();
        let errors = inventory::load_inventory(&file, &LoadOptions::default()).unwrap_err();
        let diagnostics: String = errors.iter().map(|d| format!("{d}\n")).collect();
        assert!(diagnostics.contains(expected) && !diagnostics.contains("s3cret"), "{diagnostics}");
    }
}

#[test]
fn sizes_and_rates_need_their_unit() {
    let base = example_with("\nmasters:\n", "\nmasters:\n  size: 60\n");
    let diagnostics = parse_inventory(&base).unwrap_err();
    assert!(
        diagnostics.contains("masters size has no unit: \"60\"\n  hint: write 60GiB or 60MiB"),
        "{diagnostics}"
    );

    let bytes = parse_inventory(&base.replace("size: 60", "size: 64424509440")).unwrap();
    let master = bytes.cluster.nodes.iter().find_map(|n| n.storage.clone()).unwrap();
    assert_eq!(master.size, Some(60 << 30));
    assert!(
        bytes.warnings.iter().any(|w| w.message.contains("would be bytes (61440 MiB)")),
        "{:?}",
        bytes.warnings
    );

    let diagnostics =
        parse_inventory(&example_with("drbd:\n", "drbd:\n  resync_rate: 400Mb\n")).unwrap_err();
    assert!(
        diagnostics.contains("resync_rate 400Mb is ambiguous\n  hint: write 400MiB or 400Mbit"),
        "{diagnostics}"
    );

    let disk = |limit: &str| {
        parse_inventory(&example_with(
            "\nnodes:\n",
            &format!(
                "\n\
                 groups: {{g: {{nodes: [node3], disks: [{{path: /mnt/a, limit: {limit}}}]}}}}\n\
                 nodes:\n"
            ),
        ))
    };

    for limit in ["50", "1e-3", "+0.5"] {
        assert!(disk(limit).unwrap_err().contains("write a size with its unit"), "{limit}");
    }
    assert!(disk("50GiB").unwrap().warnings.is_empty());
    assert!(disk("107374182400B").is_ok());

    for limit in ["0.9", "-5"] {
        assert!(
            disk(limit).unwrap().warnings[0].message.contains("has no effect"),
            "earlier inventories have {limit}"
        );
    }
}

/// `inventory check` refuses everything that a plan would refuse regardless of the state of the
/// nodes.
#[test]
fn validation_rejects_what_a_plan_would_refuse() {
    for (text, expected) in [
        (
            example_with("secret: lab-drbd-secret", &format!("secret: {}", "x".repeat(64))),
            "1 to 63",
        ),
        (
            example_with_master_setting("CHANGELOG_PRESERVE_SECOND: 3600"),
            "did you mean CHANGELOG_PRESERVE_SECONDS?",
        ),
        (
            example_with("mounts: [/mnt/mfs]", "mounts: [{path: /mnt/x, password: 'ab\"cd'}]"),
            "MooseFS would truncate the password",
        ),
    ] {
        let diagnostics = parse_inventory(&text).unwrap_err();
        assert!(diagnostics.contains(expected), "{expected}: {diagnostics}");
    }
}

#[test]
fn a_restriction_without_a_value_causes_a_warning() {
    let exports = EXAMPLE.split("\nexports:\n").nth(1).unwrap().split("\n\n").next().unwrap();
    assert_valid_with_warnings(&[
        (
            example_with("password: lab-business-1", "password:"),
            "`password:` has no value, so clients need no password",
        ),
        (
            example_with("network: 172.16.0.0/24", "network:"),
            "`network:` has no value, so only machines of the inventory are admitted",
        ),
        (example_with_tenant_line("quota:"), "the tenant can fill the cluster"),
        (
            example_with(exports, ""),
            "`exports:` has no value, so the machines of the inventory may mount everything",
        ),
    ]);
}

/// Programs write the number 504 for the mode 0770, and people write 7 for a week.
#[test]
fn ambiguous_numbers_cause_a_warning() {
    let tenant = |line: &str| parse_inventory(&example_with_tenant_line(line));
    for (line, expected, fix) in [
        (
            "mode: 504",
            "mode 504 does not give the owner full access",
            "write 0770; or 0504, if you mean that",
        ),
        ("mode: 511", "mode 511 does not give the owner full access", "write 0777"),
        ("trashtime: 7", "trash time 7 has no unit", "write 7d for days"),
        ("trashtime: 180", "trash time 180 has no unit", "write 180d for days"),
    ] {
        let warnings = tenant(line).unwrap().warnings;
        let warning = warnings.iter().find(|w| w.message.contains(expected));
        assert!(
            warning.is_some_and(|w| w.hint.as_ref().is_some_and(|hint| hint.contains(fix))),
            "{line}: {warnings:?}"
        );
    }

    assert!(tenant("mode: 493").unwrap_err().contains("write 0755"));
    for line in [
        "mode: 0750",
        "mode: 2770",
        "mode: \"0500\"",
        "mode: 0504",
        "trashtime: 0",
        "trashtime: 600",
        "trashtime: 3600",
        "trashtime: 30m",
    ] {
        let warnings = tenant(line).unwrap().warnings;
        assert!(warnings.is_empty(), "{line}: {warnings:?}");
    }
}

/// In YAML `#` begins a comment and `&` an anchor, so nothing of such a password is left.
#[test]
fn passwords_swallowed_by_yaml_syntax_cause_a_warning() {
    let ssh = |line: &str| {
        example_with("\nclients:\n", &format!("\nssh:\n  user: root\n  {line}\nclients:\n"))
    };
    let mount = "mounts:\n    - path: /mnt/mfs\n      password: #s3cret";
    assert_valid_with_warnings(&[
        (
            ssh("password: &s3cret"),
            "`password:` has no value, so mfsctl logs in without a password",
        ),
        (
            ssh("sudo_password: #s3cret"),
            "`sudo_password:` has no value, so no password is passed to sudo",
        ),
        (
            example_with("mounts: [/mnt/mfs]", mount),
            "`password:` has no value, so the mount sends no password",
        ),
        (
            example_with("auth: lab-auth-code", "auth: None"),
            "moosefs auth is a template's placeholder for a missing value",
        ),
    ]);

    for empty in ["", " ~", " # not needed"] {
        let loaded = parse_inventory(&ssh(&format!("sudo_password:{empty}"))).unwrap();
        assert!(loaded.warnings.is_empty(), "{empty}: {:?}", loaded.warnings);
    }

    let diagnostics =
        parse_inventory(&example_with("auth: lab-auth-code", "auth: #s3cret")).unwrap_err();
    assert!(
        diagnostics.contains("missing key \"auth\"")
            && diagnostics.contains("in quotes if it begins with `#`"),
        "{diagnostics}"
    );
}

/// They are no errors, because an operator whose inventory has them must still be able to request a
/// switchover.
#[test]
fn misleading_values_of_earlier_inventories_cause_only_a_warning() {
    let chunkserver = |setting: &str| example_with("HDD_LEAVE_SPACE_DEFAULT: 128MiB", setting);
    assert_valid_with_warnings(&[
        (example_with_tenant_line("trashtime: 3650d"), "2730d is used"),
        (
            example_with_master_setting("MATOCL_LISTEN_HOST: 172.16.0.41"),
            "mfsmaster cannot start on the other master",
        ),
        (
            example_with_master_setting("CHUNKS_SOFT_DEL_LIMIT: 0"),
            "mfsmaster does not start with CHUNKS_SOFT_DEL_LIMIT = 0",
        ),
        (example_with_master_setting("RESERVE_SPACE: 5"), "5 bytes reserve nothing"),
        (chunkserver("HDD_LEAVE_SPACE_DEFAULT: 5"), "5 bytes reserve nothing"),
        (
            chunkserver("HDD_LEAVE_SPACE_DEFAULT: 5%"),
            "reads HDD_LEAVE_SPACE_DEFAULT = 5% as 256MiB",
        ),
        (chunkserver("MASTER_TIMEOUT: 60"), "chunks may be unavailable for 20 seconds"),
        (
            example_with_master_setting("MATOCS_TIMEOUT: 60"),
            "chunks may be unavailable for 20 seconds",
        ),
        (
            chunkserver("HDD_FSYNC_BEFORE_CLOSE: true"),
            "mfschunkserver reads HDD_FSYNC_BEFORE_CLOSE = true as 0",
        ),
        (
            example_with_master_setting("CHANGELOG_PRESERVE_SECONDS: 1h"),
            "mfsmaster reads CHANGELOG_PRESERVE_SECONDS = 1h as 1",
        ),
        (
            example_with_master_setting("CHANGELOG_PRESERVE_SECONDS: 3.600"),
            "mfsmaster reads CHANGELOG_PRESERVE_SECONDS = 3.600 as 3",
        ),
        (example_with("drbd:\n", "drbd:\n  resync_rate: 102400\n"), "102400 KiB per second"),
        (
            example_with("\nmasters:\n", "\nmasters:\n  size: 256MiB\n"),
            "the metadata volume is too small",
        ),
        (
            example_with(
                "172.16.0.41, roles: [master, ",
                "172.16.0.41, disks: [/data/drbd/chunks], roles: [master, chunkserver, ",
            ),
            "/data/drbd/chunks of master \"node1\" collides with the metadata volume at /data/drbd",
        ),
        (
            example_with("\nvip: 172.16.0.47", "\nvip: {address: 172.16.0.47, name: Node3}"),
            "\"node3\" has the name of the vip",
        ),
        (
            example_with("\nha:\n", "\nha:\n  reserve: 33554432\n"),
            "33554432 would be bytes (32 MiB)",
        ),
    ]);

    let long = parse_inventory(&example_with_tenant_line("trashtime: 3650d")).unwrap();
    assert_eq!(long.cluster.tenants[0].trashtime, Some(65_535 * 3600));
}

/// Returns an inventory with two masters and `chunkserver_count` chunkservers, which are all in one
/// group.
fn large_inventory(chunkserver_count: usize) -> String {
    let example = example_with("\nha:\n", "\nha:\n  witnesses: [c0, c1, c2]\n");
    let head = example.split("\nnodes:\n").next().unwrap();
    let mut text =
        head.split("\ntenants:").next().unwrap().to_owned() + "\ngroups: {all: {nodes: [";
    let chunkservers = || (0..chunkserver_count).map(|n| format!("c{n}"));
    chunkservers().for_each(|name| write!(text, "{name}, ").unwrap());
    text += "]}}\n\
             nodes:\n  node1: {address: 172.16.0.41, roles: [master]}\n  node2: {address: \
             172.16.0.42, roles: [master]}\n";
    for (n, name) in chunkservers().enumerate() {
        writeln!(
            text,
            "  {name}: {{address: 10.{}.{}.{}, roles: [chunkserver], disks: [/mnt/a]}}",
            n >> 14,
            n >> 7 & 127,
            n & 127
        )
        .unwrap();
    }
    text
}

/// Returns the CPU time of this thread in nanoseconds, which other work on the machine does not
/// affect.
fn thread_cpu_nanos() -> u64 {
    std::fs::read_to_string("/proc/thread-self/schedstat")
        .unwrap()
        .split(' ')
        .next()
        .unwrap()
        .parse()
        .unwrap()
}

#[test]
fn parse_time_is_roughly_linear_in_the_number_of_nodes() {
    let time = |nodes: usize| {
        let text = large_inventory(nodes);
        let begun = thread_cpu_nanos();
        let read = parse_inventory(&text);
        assert!(
            read.as_ref().is_ok_and(|l| l.cluster.nodes.len() == nodes + 2),
            "{}",
            read.err().unwrap_or_default()
        );
        thread_cpu_nanos() - begun
    };

    time(1000);
    let small = time(1000);
    let big = time(10_000);
    assert!(
        big < 20 * small,
        "1,000 nodes take {} ms, 10,000 take {} ms",
        small / 1_000_000,
        big / 1_000_000
    );
}

#[test]
fn the_number_and_length_of_errors_are_limited() {
    let unknown = |line: &str| {
        if line.starts_with("groups:") {
            line.replace("[c", "[x").replace(" c", " x")
        } else {
            line.to_owned()
        }
    };
    let diagnostics = parse_inventory(
        &large_inventory(2000).lines().map(|l| unknown(l) + "\n").collect::<String>(),
    )
    .unwrap_err();
    let errors = diagnostics.lines().filter(|l| l.starts_with("i.yaml:")).count();
    assert!(errors == 301 && diagnostics.contains("more errors are not listed"), "{errors}");

    let long =
        parse_inventory(&example_with("\nname: ", &format!("\nname: {}", "é".repeat(100_000))))
            .unwrap_err();
    assert!(long.len() < 5000, "{} bytes", long.len());
}

/// YAML ends an unquoted value before ` #`, which occurs in many passwords.
#[test]
fn a_value_truncated_by_a_comment_causes_a_warning() {
    for (ssh, expected) in [
        ("password: winter #2026", Some("ssh password ends before ` #`")),
        ("sudo_password: a\t#b", Some("sudo_password ends before ` #`")),
        ("identity: ~/keys/mfs #2", Some("ssh identity ends before ` #`")),
        ("password: winter # since 2026", None),
        ("password: winter#2026", None),
        ("password: \"winter #2026\"", None),
        ("user: root #not admin", None),
    ] {
        let loaded =
            parse_inventory(&example_with("\nmasters:\n", &format!("\nssh:\n  {ssh}\nmasters:\n")))
                .unwrap();
        let diagnostics: String =
            loaded.warnings.iter().filter(|w| w.line == 8).map(|w| format!("{w}\n")).collect();
        assert!(
            expected.map_or(diagnostics.is_empty(), |expected| diagnostics.contains(expected))
                && !diagnostics.contains("2026"),
            "{ssh}: {diagnostics}"
        );
    }
}

/// They work as in Compose files.
#[test]
fn extension_keys_anchors_and_merge_keys_work() {
    let anchors = "x-disks: &disks\n  fs: xfs\n  device: /dev/ubdb\nname: lab\n";
    let text = example_with("name: lab\n", anchors).replace(
        "{path: /mnt/mfs1, device: /dev/ubdb, fs: xfs}",
        "{path: /mnt/mfs1, fs: ext4, <<: *disks}",
    );
    let disk =
        |text: &str| parse_inventory(text).unwrap().cluster.node("node3").unwrap().disks[0].clone();
    assert_eq!(
        (disk(&text).device.as_deref(), disk(&text).fs.as_str()),
        (Some("/dev/ubdb"), "ext4"),
        "its own keys count more"
    );
    assert!(disk(&text.replace("<<: *disks", "<<: [*disks, {limit: 5GiB}]")).limit.is_some());
    assert!(
        parse_inventory(&text.replace("<<: *disks", "<<: disks"))
            .unwrap_err()
            .contains("write `<<: *name`")
    );
    assert!(parse_inventory(&text.replace("x-disks", "disks")).is_err());
}

/// A host may be written as for ssh. Its user and port are moved to their own keys.
#[test]
fn hosts_accept_the_syntax_of_ssh() {
    for (host, expected) in [
        ("10.0.0.13", "10.0.0.13 None None"),
        ("fd00::13", "fd00::13 None None"),
        ("'[fd00::13]'", "fd00::13 None None"),
        ("'[fd00::13]:2222'", "fd00::13 Some(2222) None"),
        ("gate:2222", "gate Some(2222) None"),
        ("ops@10.0.0.13", "10.0.0.13 None Some(\"ops\")"),
        ("ssh://ops@gate:2222", "gate Some(2222) Some(\"ops\")"),
        ("gate:2222, port: 22", "gate Some(22) None"),
    ] {
        let cluster = parse_inventory(&example_with(
            "\nmasters:\n",
            &format!("\nssh: {{host: {host}}}\nmasters:\n"),
        ))
        .unwrap()
        .cluster;
        let ssh = &cluster.nodes[0].ssh;
        assert_eq!(
            format!("{} {:?} {:?}", ssh.host.as_deref().unwrap_or_default(), ssh.port, ssh.user),
            expected,
            "{host}"
        );
    }

    assert!(
        parse_inventory(&example_with("\nmasters:\n", "\nssh: {host: a b}\nmasters:\n"))
            .unwrap_err()
            .contains("unsafe ssh host")
    );
}

#[test]
fn files_of_other_formats_get_a_single_error() {
    for (text, expected) in [
        ("[masters]\nnode1 ansible_host=10.0.0.41\n", "an Ansible inventory in INI format"),
        ("all:\n  hosts:\n    node1:\n", "an Ansible inventory"),
        ("10.0.0.41 node1\n10.0.0.42 node2\n", "a list of machines"),
        ("name: shop\nservices: {web: {image: nginx}}\n", "a Compose file"),
        ("- hosts: all\n  tasks: []\n", "an Ansible playbook"),
        ("WORKING_USER = mfs\n", "a daemon's configuration file"),
        ("[Unit]\nDescription=x\n", "an INI file"),
        ("<html></html>\n", "an HTML or XML document"),
        ("#!/bin/sh\nping 10.0.0.1\n", "a script"),
    ] {
        let diagnostics = parse_inventory(text).unwrap_err();
        assert!(
            diagnostics
                .starts_with(&format!("i.yaml:1:1: this is {expected}, not an mfsctl inventory\n"))
                && diagnostics.lines().count() == 2,
            "{diagnostics}"
        );
    }

    for ours in ["name: lab\nvip 10.0.0.1\n", "vip：10.0.0.1\n", "nods:\n  a: {}\n"] {
        assert!(
            !["not an inventory", "not an mfsctl inventory"].iter().any(|text| parse_inventory(
                ours
            )
            .unwrap_err()
            .contains(*text)),
            "{ours}"
        );
    }
}
