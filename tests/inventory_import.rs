//! Tests `mfsctl inventory init --from`, and compares its own reader of Ansible inventories with
//! `ansible-inventory`.

use std::fs;
use std::path::Path;
use std::process::Command;

use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

const ASKED_ANSIBLE: &str = "read with ansible-inventory\n";
/// How many inventories are generated, unless `MFSCTL_TEST_INVENTORIES` gives another number.
const GENERATED_INVENTORIES: u64 = 16;

/// Imports a file, and returns the exit status, the messages and the inventory as one text.
fn import(file: &Path, with_ansible: bool) -> String {
    let home = tempfile::tempdir().unwrap();
    let mut command = Command::new(assert_cmd::cargo::cargo_bin!("mfsctl"));
    command
        .args([
            "inventory",
            "init",
            "--dry-run",
            "--vip",
            "10.20.0.50",
            "--disk",
            "/dev/sdb",
            "--from",
        ])
        .arg(file);
    command
        .current_dir(&home)
        .env_clear()
        .env("HOME", home.path())
        .envs(std::env::vars().filter(|(name, _)| with_ansible && name == "PATH"));

    let output = command.output().unwrap();
    format!(
        "exit {}\n{}",
        output.status.code().unwrap(),
        String::from_utf8([output.stderr, output.stdout].concat()).unwrap()
    )
}

/// Asserts that `result` contains each of `expected`, and nothing that follows a `!`.
#[track_caller]
fn assert_result(result: &str, expected: &[&str]) {
    for part in expected {
        assert!(
            part.strip_prefix('!')
                .map_or_else(|| result.contains(part), |absent| !result.contains(absent)),
            "{part}:\n{result}"
        );
    }
}

#[test]
fn files_from_reports_are_read_correctly_with_and_without_ansible() {
    let cases: [(&str, &[&str]); 10] = [
        (
            "host-named-mfsmaster.ini",
            &["mfsmaster: {address: 10.20.0.11, roles: [master", "name: mfsvip}", "!still missing"],
        ),
        (
            "sibling-groups.ini",
            &["m1: {address: 10.20.0.11, roles: [master, metalogger], ssh: {port: 2202, user: \
               zurich}}"],
        ),
        (
            "hash-in-quotes.ini",
            &["m1: {address: 10.20.0.11, roles: [master, metalogger], ssh: {port: 2222}}"],
        ),
        ("addresses-with-variables.ini", &["user: deploy", "ssh: {port: 2222}"]),
        (
            "other-products.ini",
            &["meta2: {address: 192.0.2.12, roles: [master", "left out: puppet1, mail1;"],
        ),
        (
            "typo-in-first-line.txt",
            &["exit 2", "typo-in-first-line.txt:1: this line has an invalid address"],
        ),
        ("one-line.txt", &[": 4 machines", "address: 10.20.0.22"]),
        (
            "role-column.csv",
            &[
                "store1: {address: 10.20.0.21, roles: [chunkserver, metalogger]",
                "app1: {address: 10.20.0.31, roles: [client]",
            ],
        ),
        (
            "ipmi-column.csv",
            &["master1: {address: 10.20.0.11", "left out: the columns ipmi", "!10.99."],
        ),
        (
            "huge-range.ini",
            &[
                "exit 2",
                "huge-range.ini:5: this exceeds the limit of 10000 machines",
                "!ansible-inventory",
            ],
        ),
    ];

    for (name, expected) in cases {
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/import").join(name);
        [false, true]
            .into_iter()
            .for_each(|with_ansible| assert_result(&import(&file, with_ansible), expected));
    }
}

#[test]
fn everything_in_a_file_is_used_or_named() {
    let cases: [(&str, &[&str]); 26] = [
        ("10.20.0.11/16 a\n10.20.0.12/16 b\n", &["a: {address: 10.20.0.11,", "prefix: 16"]),
        ("name,ip\na,10.20.0.11/24\n", &["a: {address: 10.20.0.11,"]),
        ("[masters]\na ansible_host=10.20.0.11/24\n", &["a: {address: 10.20.0.11,"]),
        ("10.20.0.11 a\n10.20.0.0/24 lan\n", &["hosts:2: this line has an invalid address"]),
        ("n1.example.com,10.20.0.1,s3cret\n", &["n1.example.com: {", "!s3cret"]),
        (
            "#ip,password,name\n10.20.0.1,s3cret,a\n#10.20.0.2,x,b\n",
            &["a: {address: 10.20.0.1", "line 3, a comment", "!s3cret"],
        ),
        ("# IP hostname\n127.0.0.1 localhost\n10.20.0.1 a.lan a\n", &["a: {address: 10.20.0.1"]),
        ("name,ip,note\na,10.20.0.1,\"new\nb,10.20.0.2,x\n", &["hosts:2: a quoted cell"]),
        (
            "Our servers\nServer Name   IP Address\na   10.20.0.1\n",
            &["a: {address: 10.20.0.1", "line 1, above the header"],
        ),
        ("name\t\tip\nstore-01\t10.20.0.1\n", &["store-01: {address: 10.20.0.1"]),
        (
            "name,ip,role,note\na,10.20.0.1,master\na,10.20.0.1,chunk\n",
            &["roles: [master, metalogger, chunkserver]"],
        ),
        ("IP list\n10.20.0.1 a Ubuntu 22.04\n", &["a: {address: 10.20.0.1"]),
        (
            "[masters]\na\n[all:vars]\nansible_password: s3cret==\n",
            &["left out: ansible_password;", "!s3cret"],
        ),
        ("[masters]\na\n[web]\nbüro\n[fd00::1]:22\n", &["left out: büro, fd00::1;"]),
        ("ip,password\n10.20.0.1,s3cret\n", &["exit 0", "the columns password", "!s3cret"]),
        (
            "sep=;\r\n\
             Name;IP Address;Role\r\n\r\n\
             a;10.20.0.1;\"master; chunk\"\r\n\
             ;;\r\n",
            &["roles: [master, metalogger, chunkserver]"],
        ),
        ("| host | ip |\n|---|---|\n| a | 10.20.0.1 |\n", &["a: {address: 10.20.0.1"]),
        ("name,ip\r\na,10.20.0.1\r\n\r\nb,10.20.0.256\r\n", &["exit 2", "hosts:4: the address"]),
        ("ip name password\n10.20.0.1 s3cret\n", &["hosts:2: this row has 2 cells", "!s3cret"]),
        ("a 10.99.0.1 10.20.0.1\n", &["hosts:1: this line has a name and several addresses"]),
        (
            "::1 lo\n10.20.0.1 a alias\n10.20.0.1 b\n",
            &["IPv6 addresses in line 1", "extra words in line 2", "repeated addresses in line 3"],
        ),
        ("10.20.0.1 mfsmaster\n10.20.0.2 b\n", &["mfsmaster: {address: 10.20.0.1"]),
        ("[masters]\na\nb ansible_password='s3cret\n", &["hosts:3: this is not a host", "!s3cret"]),
        (
            "[masters]\na\n[master:vars]\nansible_user=x\n",
            &["hosts:3: the group master is not defined"],
        ),
        ("[a]\nh\n[a:children]\nb\n[b:children]\na\n", &["contain each other"]),
        ("all:\n  hosts:\n    - a\n", &["hosts:3: this is not a mapping"]),
    ];

    let directory = tempfile::tempdir().unwrap();
    for (text, expected) in cases {
        fs::write(directory.path().join("hosts"), text).unwrap();
        assert_result(&import(&directory.path().join("hosts"), false), expected);
    }
}

#[test]
fn the_work_for_a_large_ansible_inventory_grows_linearly() {
    let small = cpu_seconds_to_import(1250);
    let large = cpu_seconds_to_import(10_000);
    // Eight times the hosts would take 64 times as long if the growth were quadratic.
    assert!(large < 16.0 * small, "{small} s and {large} s");
}

/// Imports an inventory with this many hosts, and returns the processor time of mfsctl and its
/// children. Asserts that Ansible is not started, and that the result is a valid inventory.
fn cpu_seconds_to_import(hosts: u32) -> f64 {
    let directory = tempfile::tempdir().unwrap();
    let line = |n: u32| format!("h{n} ansible_host=10.20.{}.{}\n", n / 200, n % 200 + 1);
    let chunkservers: String = (2..hosts).map(line).collect();
    let text = format!("[masters]\n{}{}[chunkservers]\n{chunkservers}", line(0), line(1));
    fs::write(directory.path().join("hosts"), text).unwrap();

    let script = r#"TIMEFORMAT=%U; time "$0" inventory init --from hosts --vip 10.20.0.250 \
                    --disk /dev/sdb"#;
    let output = Command::new("bash")
        .args(["-c", script, env!("CARGO_BIN_EXE_mfsctl")])
        .current_dir(&directory)
        .env("LC_ALL", "C")
        .env_remove("MFSCTL_INVENTORY")
        .output()
        .unwrap();

    let messages = String::from_utf8(output.stderr).unwrap();
    assert_result(&messages, &["the inventory has", "!ansible-inventory"]);
    messages.lines().last().unwrap().parse().unwrap()
}

#[test]
fn both_readers_agree_on_generated_inventories() {
    for seed in 0..std::env::var("MFSCTL_TEST_INVENTORIES")
        .map_or(GENERATED_INVENTORIES, |count| count.parse().unwrap())
    {
        let directory = tempfile::tempdir().unwrap();
        let mut rng = StdRng::seed_from_u64(seed);
        let groups = generate_groups(&mut rng);
        let text = if seed % 2 == 0 {
            render_ini(&groups, &mut rng)
        } else {
            serde_yaml::to_string(&groups).unwrap()
        };
        let file = directory.path().join("hosts");
        fs::write(&file, &text).unwrap();

        let paths = [
            "group_vars/all.yml",
            "group_vars/zurich",
            "group_vars/prod/a.yml",
            "group_vars/prod/b",
            "host_vars/m1.json",
        ];
        for path in paths
            .sample(&mut rng, seed as usize % 4)
            .map(|path| directory.path().join(path))
            .collect::<Vec<_>>()
        {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, generate_variables(&mut rng).to_string()).unwrap();
        }

        let own = import(&file, false);
        let ansible = import(&file, true);
        assert!(
            ansible.contains(ASKED_ANSIBLE) && own.starts_with("exit 0"),
            "seed {seed}:\n{text}\n{ansible}"
        );
        assert_eq!(own, ansible.replace(ASKED_ANSIBLE, ""), "seed {seed}:\n{text}");
    }
}

fn generate_variables(rng: &mut StdRng) -> Value {
    let number = rng.random_range(2000..3000);
    let all = [
        ("ansible_user", json!(format!("user{number}"))),
        ("ansible_port", json!(number)),
        ("ansible_private_key_file", json!(format!("/keys/no #{number}"))),
        ("ansible_become_pass", json!("{{ vaulted }}")),
        ("note", json!("rack #3")),
    ];
    let legacy = rng.random_bool(0.05).then(|| ("ansible_ssh_port", json!(number + 1)));
    all.into_iter().filter(|_| rng.random_bool(0.35)).chain(legacy).collect()
}

/// Generates groups in the structure of Ansible's YAML format, with overlapping hosts and several
/// levels of parents.
fn generate_groups(rng: &mut StdRng) -> Value {
    let mut names = ["masters", "chunkservers", "clients", "zurich", "Basel", "prod"];
    names.shuffle(rng);
    let mut groups = vec![("all", json!({ "vars": generate_variables(rng) }))];
    for (index, name) in names.into_iter().enumerate() {
        let mut group = json!({ "hosts": {}, "vars": generate_variables(rng) });
        for pattern in
            ["m1", "m[1:2]", "cs[08:12:2].lan", "db-[a:b]:2222", "10.20.0.[7:8]", "web:2200"]
                .sample(rng, 2)
                .collect::<Vec<_>>()
        {
            group["hosts"][pattern] =
                if rng.random_bool(0.3) { generate_variables(rng) } else { Value::Null };
        }

        for child in names[..index].iter().filter(|_| rng.random_bool(0.25)) {
            group["children"][child] = Value::Null;
        }
        if rng.random_bool(0.3) {
            group["vars"]["ansible_group_priority"] = json!(rng.random_range(0..5));
        }
        groups.push((name, group));
    }

    groups.shuffle(rng);
    groups.into_iter().collect()
}

/// Renders groups in the INI format, with varying quotes and comments.
fn render_ini(groups: &Value, rng: &mut StdRng) -> String {
    let entries = |value: &Value| value.as_object().cloned().unwrap_or_default();
    let mut text = String::new();
    for (name, group) in entries(groups) {
        let comment = ["", " # note", "\t# it's"].choose(rng).unwrap();
        let quote = ["\"", "'"].choose(rng).unwrap();
        let assign = |(name, value): (String, Value), equals: &str| {
            format!("{name}{equals}{}", value.to_string().replace('"', quote))
        };
        text += &format!("; a group\n[{name}]{comment}\n");
        for (pattern, variables) in entries(&group["hosts"]) {
            let words: Vec<String> =
                entries(&variables).into_iter().map(|variable| assign(variable, "=")).collect();
            text += &format!("  {pattern}\t{}{comment}\n", words.join(" "));
        }

        text += &format!("[{name}:children]\n");
        text.extend(entries(&group["children"]).keys().map(|child| format!("{child}{comment}\n")));
        text += &format!("[{name}:vars]\n");
        text.extend(
            entries(&group["vars"])
                .into_iter()
                .map(|variable| format!("{}{comment}\n", assign(variable, " = "))),
        );
    }
    text
}
