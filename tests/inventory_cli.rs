//! Tests `mfsctl inventory`, and the commands that edit the inventory, through the command line.
//! Start with [`run_mfsctl`].

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use assert_cmd::Command;

/// Returns the path of a file in the repository's `inventory` directory.
fn example_path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("inventory").join(name)
}

/// Runs mfsctl in `directory` with arguments that are split as a shell would. Returns its exit
/// status, stdout and stderr.
fn run_mfsctl(directory: &Path, command_line: &str) -> (i32, String, String) {
    let mut command = Command::new(assert_cmd::cargo::cargo_bin!("mfsctl"));
    let output = command
        .current_dir(directory)
        .env_clear()
        .env("HOME", directory)
        .args(shlex::split(command_line).unwrap())
        .output()
        .unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

#[test]
fn check_counts_nodes_and_reports_unreadable_secrets() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::copy(example_path("reference.yaml"), directory.path().join("inventory.yaml")).unwrap();
    let (status, out, stderr) = run_mfsctl(directory.path(), "inventory check --without-secrets");
    assert_eq!(
        (status, out.as_str(), stderr.as_str()),
        (0, "ok: 8 nodes (2 masters, 2 metaloggers, 3 chunkservers, 3 clients)\n", "")
    );

    let (status, out, stderr) = run_mfsctl(directory.path(), "inventory check");
    assert_eq!((status, out.as_str()), (2, ""));
    assert!(
        stderr.starts_with(
            "error: 5 errors in the inventory\n\
             inventory.yaml:26:11: drbd secret: cannot read secrets/drbd: No such file"
        ),
        "{stderr}"
    );
    assert_eq!(stderr.lines().count(), 1 + 5 * 2, "{stderr}");
}

#[test]
fn check_prints_json() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::copy(example_path("lab.yaml"), directory.path().join("inventory.yaml")).unwrap();
    let (_, out, _) = run_mfsctl(directory.path(), "inventory check --format json");
    let value: serde_json::Value = serde_json::from_str(&out).unwrap();
    assert_eq!((&value["ok"], &value["nodes"]), (&true.into(), &8.into()));
    std::fs::write(directory.path().join("inventory.yaml"), "name: mfs\n").unwrap();
    let (status, out, _) = run_mfsctl(directory.path(), "inventory check --format json");
    let value: serde_json::Value = serde_json::from_str(&out).unwrap();
    assert_eq!((status, &value["ok"], &value["errors"][0]["line"]), (2, &false.into(), &1.into()));
}

#[test]
fn show_masks_secrets() {
    let directory = tempfile::tempdir().unwrap();
    let text = std::fs::read_to_string(example_path("lab.yaml")).unwrap();
    let mirror = "moosefs: {mirror: {url: 'http://ann:mirror-login@10.0.0.1/debian'}}";
    let text = text.replace("moosefs: distribution", mirror);
    std::fs::write(directory.path().join("inventory.yaml"), text).unwrap();
    for format in ["table", "json"] {
        let (status, out, _) =
            run_mfsctl(directory.path(), &format!("inventory show --format {format}"));
        assert_eq!(status, 0);
        for secret in [
            "lab-drbd-secret",
            "lab-auth-code",
            "lab-witness-secret",
            "lab-business-1",
            "mirror-login",
        ] {
            assert!(!out.contains(secret), "{format} shows {secret}");
        }

        assert!(
            out.contains("http://********@10.0.0.1/debian")
                && out.contains("node8")
                && out.contains("promote_wait"),
            "{out}"
        );
    }

    let (_, out, _) = run_mfsctl(directory.path(), "inventory show --node node3");
    assert!(out.starts_with("name: node3\naddress: 172.16.0.43\n"), "{out}");
    let (status, _, stderr) = run_mfsctl(directory.path(), "inventory show --node node9");
    assert_eq!(status, 2);
    assert!(
        stderr.contains("error: no node \"node9\" in the inventory\nhint: nodes: node1, node2"),
        "{stderr}"
    );
}

#[test]
fn init_writes_a_private_file_and_never_overwrites_it() {
    let directory = tempfile::tempdir().unwrap();
    let (status, _, stderr) = run_mfsctl(directory.path(), "inventory init");
    assert_eq!(status, 0, "{stderr}");
    let file = directory.path().join("inventory.yaml");
    let text = std::fs::read_to_string(&file).unwrap();
    assert_eq!(std::fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);

    let (status, out, stderr) = run_mfsctl(directory.path(), "inventory check");
    assert_eq!(
        (status, out.as_str(), stderr.as_str()),
        (0, "ok: 8 nodes (2 masters, 3 metaloggers, 3 chunkservers, 3 clients)\n", "")
    );

    let exports = Vec::from_iter(text.lines().filter(|line| line.starts_with("  - {path: ")));
    assert_eq!(exports.len(), 2);
    assert!(exports.iter().all(|line| line.contains("password: ") && !line.contains("admin")));

    let (status, _, stderr) = run_mfsctl(directory.path(), "inventory init");
    assert_eq!(status, 2);
    assert!(stderr.contains("inventory.yaml already exists and was not changed"), "{stderr}");
    assert_eq!(std::fs::read_to_string(&file).unwrap(), text);

    run_mfsctl(directory.path(), "-i second.yaml inventory init");
    let secrets = |text: &str| {
        text.lines()
            .filter(|l| l.contains("secret:") || l.contains("auth:"))
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    let second = std::fs::read_to_string(directory.path().join("second.yaml")).unwrap();
    assert!(
        secrets(&text).len() == 3 && secrets(&text).iter().all(|line| !second.contains(line)),
        "secrets repeat"
    );
}

#[test]
fn file_names_in_hints_are_shell_quoted() {
    let directory = tempfile::tempdir().unwrap();
    let (_, _, stderr) = run_mfsctl(directory.path(), "-i 'my box.yaml' inventory init");
    assert!(stderr.contains("`mfsctl -i 'my box.yaml' provision --dry-run`"), "{stderr}");
    std::fs::set_permissions(
        directory.path().join("my box.yaml"),
        std::fs::Permissions::from_mode(0o644),
    )
    .unwrap();
    let (_, _, stderr) = run_mfsctl(directory.path(), "-i 'my box.yaml' inventory check");
    assert!(stderr.contains("hint: chmod 600 'my box.yaml', or"), "{stderr}");
}

#[test]
fn init_takes_nodes_from_flags() {
    let directory = tempfile::tempdir().unwrap();
    let words = "-i prod.yaml inventory init --name prod --vip 10.0.0.10 --disk /dev/vdb --masters \
                 a=10.0.0.11,b=10.0.0.12 --chunkservers c=10.0.0.13,d=10.0.0.14,e=10.0.0.15 \
                 --clients f=10.0.0.16";
    let (status, _, stderr) = run_mfsctl(directory.path(), words);
    assert_eq!(status, 0, "{stderr}");

    let (_, out, stderr) = run_mfsctl(directory.path(), "-i prod.yaml inventory check");
    assert_eq!(
        (out.as_str(), stderr.as_str()),
        ("ok: 6 nodes (2 masters, 3 metaloggers, 3 chunkservers, 1 client)\n", "")
    );

    for wrong in [
        "--vip 10.0.0.10",
        "--masters a=10.0.0.11",
        "--clients a=10.0.0.11",
        "--masters a",
        "--masters a=b",
        "--name ../x",
        "--disk /dev/../x",
        "--vip 10.0.0.10 --masters a=10.0.0.11,a=10.0.0.12",
        "--vip 10.0.0.10 --masters a=10.0.0.11,b=10.0.0.11",
        "--vip 10.0.0.10 --masters a=10.0.0.11,b=10.0.0.12 --clients a=10.0.0.13",
        "--vip 10.0.0.11 --masters a=10.0.0.11,b=10.0.0.12",
        "--vip 172.16.0.41",
    ] {
        let (status, _, stderr) =
            run_mfsctl(directory.path(), &format!("-i wrong.yaml inventory init {wrong}"));
        assert_eq!(status, 2, "{wrong}: {stderr}");
        assert!(!directory.path().join("wrong.yaml").exists(), "{wrong}");
    }

    let (status, _, stderr) = run_mfsctl(directory.path(), "-i nodir/x.yaml inventory init");
    assert!(status == 1 && stderr.contains("hint: its directory must exist"), "{stderr}");
    let incomplete =
        "-i half.yaml inventory init --vip 10.0.0.10 --masters a=10.0.0.11,b=10.0.0.12";
    let (status, _, stderr) = run_mfsctl(directory.path(), incomplete);
    assert_eq!(status, 0);
    assert!(stderr.contains("still missing") && stderr.contains("no chunkserver"), "{stderr}");
}

#[test]
fn three_machines_are_a_cluster_without_warnings() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("hosts"), "10.0.0.11 a\n10.0.0.12 b\n10.0.0.13 c\n")
        .unwrap();
    let flags = "--masters a=10.0.0.11,b=10.0.0.12 --chunkservers \
                 a=10.0.0.11,b=10.0.0.12,c=10.0.0.13";
    for (file, source) in [("flags.yaml", flags), ("imported.yaml", "--from hosts")] {
        let (status, _, stderr) = run_mfsctl(
            directory.path(),
            &format!("-i {file} inventory init --vip 10.0.0.10 --disk /dev/sdb {source}"),
        );
        assert_eq!(status, 0, "{stderr}");
        let (status, out, stderr) =
            run_mfsctl(directory.path(), &format!("-i {file} inventory check"));
        assert!(status == 0 && stderr.is_empty(), "{stderr}");
        assert!(out.starts_with("ok: 3 nodes (2 masters, 3 metaloggers, 3 chunkservers"), "{out}");
    }
}

/// `mfsctl inventory schema > inventory/schema.json` regenerates the schema.
#[test]
fn the_committed_schema_is_current() {
    let (status, out, _) = run_mfsctl(Path::new("/"), "inventory schema");
    assert_eq!(status, 0);
    assert!(
        out == std::fs::read_to_string(example_path("schema.json")).unwrap(),
        "run: mfsctl inventory schema > inventory/schema.json"
    );
}

#[test]
fn the_schema_knows_every_key_of_the_examples() {
    let schema = mfsctl::inventory::schema::inventory_json_schema();
    for name in ["minimal.yaml", "reference.yaml", "lab.yaml"] {
        let text = std::fs::read_to_string(example_path(name)).unwrap();
        let value: serde_json::Value =
            serde_yaml::from_str::<serde_yaml::Value>(&text).map(yaml_to_untagged_json).unwrap();
        let wrong = schema_violations(&schema, &schema, &value, name);
        assert!(wrong.is_empty(), "{wrong:?}");
    }
    let wrong: serde_json::Value = serde_json::json!({"name": "x", "colour": 1});
    assert!(!schema_violations(&schema, &schema, &wrong, "").is_empty(), "the check can fail");
}

/// Converts YAML to JSON, and drops tags such as `!file`.
fn yaml_to_untagged_json(value: serde_yaml::Value) -> serde_json::Value {
    match value {
        serde_yaml::Value::Tagged(tagged) => yaml_to_untagged_json(tagged.value),
        serde_yaml::Value::Mapping(map) => map
            .into_iter()
            .map(|(k, v)| (k.as_str().unwrap().to_owned(), yaml_to_untagged_json(v)))
            .collect(),
        serde_yaml::Value::Sequence(items) => {
            items.into_iter().map(yaml_to_untagged_json).collect()
        }
        other => serde_json::to_value(other).unwrap(),
    }
}

/// Validates `value` against `schema`, and returns the violations, each prefixed with its location.
/// `root` resolves references.
///
/// It implements only the part of JSON Schema that the inventory's schema uses: types, keys, enums
/// and `anyOf`.
fn schema_violations(
    root: &serde_json::Value,
    schema: &serde_json::Value,
    value: &serde_json::Value,
    location: &str,
) -> Vec<String> {
    use serde_json::Value;
    if let Some(name) = schema["$ref"].as_str() {
        return schema_violations(
            root,
            &root["$defs"][name.trim_start_matches("#/$defs/")],
            value,
            location,
        );
    }

    if let Some(any) = schema["anyOf"].as_array() {
        let all: Vec<_> = any.iter().map(|s| schema_violations(root, s, value, location)).collect();
        return if all.iter().any(Vec::is_empty) { Vec::new() } else { all.concat() };
    }
    if let Some(words) = schema["enum"].as_array() {
        return if words.contains(value) {
            Vec::new()
        } else {
            vec![format!("{location}: {value} is none of {words:?}")]
        };
    }

    let kind = match value {
        Value::Object(_) => "object",
        Value::Array(_) => "array",
        Value::Bool(_) => "boolean",
        Value::Number(n) if n.is_f64() => "number",
        Value::Number(_) => "integer",
        _ => "string",
    };
    let allowed = schema["type"].to_string();

    if !(allowed.contains(kind) || kind == "integer" && allowed.contains("number")) {
        return vec![format!("{location}: {kind} where {allowed} belongs")];
    }
    match value {
        Value::Object(map) => {
            let missing = schema["required"]
                .as_array()
                .into_iter()
                .flatten()
                .filter(|k| !map.contains_key(k.as_str().unwrap()));
            let mut violations: Vec<String> =
                missing.map(|k| format!("{location}: no {k}")).collect();
            for (key, inner) in map {
                let place = format!("{location}.{key}");
                match (&schema["properties"][key], &schema["additionalProperties"]) {
                    (Value::Null, Value::Bool(false) | Value::Null) => {
                        violations.push(format!("{place}: unknown key"))
                    }
                    (Value::Null, other) => {
                        violations.extend(schema_violations(root, other, inner, &place))
                    }
                    (known, _) => violations.extend(schema_violations(root, known, inner, &place)),
                }
            }
            violations
        }
        Value::Array(items) => items
            .iter()
            .enumerate()
            .flat_map(|(i, v)| {
                schema_violations(root, &schema["items"], v, &format!("{location}[{i}]"))
            })
            .collect(),
        _ => Vec::new(),
    }
}

#[test]
fn an_invalid_tenant_command_leaves_the_inventory_unchanged() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("inventory.yaml");
    std::fs::create_dir(directory.path().join("secrets")).unwrap();
    for secret in ["drbd", "auth", "witness"] {
        std::fs::write(directory.path().join("secrets").join(secret), "a-secret-word").unwrap();
    }

    let minimal = std::fs::read_to_string(example_path("minimal.yaml")).unwrap();
    let flow = minimal.replace("nodes:\n", "tenants: [{name: a}]\nnodes:\n");
    for (text, words, expected) in [
        (&minimal, "tenant add t1 --client node9", "error: --client node9: "),
        (
            &minimal,
            "tenant add t1 --quota lots",
            "error: --quota lots: expected a size for tenant quota",
        ),
        (&minimal, "tenant add t1 --trashtime long", "expected a duration for trash time"),
        (
            &minimal,
            "tenant add t1 --goal 99",
            "error: --goal 99: tenant goal 99 is out of range\nhint: from 1 to 9",
        ),
        (&minimal, "tenant add t1 --mode 9", "error: --mode \"9\": mode"),
        (&minimal, "tenant add 'a b'", "error: tenant \"a b\": unsafe tenant name"),
        (&minimal, "tenant remove t1", "has no tenant t1"),
        (&flow, "tenant add t1", "write this under tenants yourself"),
        (&flow, "tenant add a --goal 2", "is in the inventory already"),
        (&flow, "tenant remove a", "is not a list with one"),
        (&minimal, "client umount node3", "node3 is not a client"),
        (&minimal, "client mount node9", "\"node9\" is not a node"),
    ] {
        std::fs::write(&path, text).unwrap();
        let (status, out, stderr) = run_mfsctl(directory.path(), &format!("{words} --yes"));
        assert_eq!((status, out.as_str()), (2, ""), "{words:?}: {stderr}");
        assert!(stderr.contains(expected), "{words:?}: {stderr}");
        assert_eq!(std::fs::read_to_string(&path).unwrap(), *text);
        assert_eq!(std::fs::read_dir(directory.path().join("secrets")).unwrap().count(), 3);
    }
}

#[test]
fn init_imports_ansible_inventories_and_hosts_files() {
    let directory = tempfile::tempdir().unwrap();
    let init_from = |name: &str, text: &str, words: &str| {
        std::fs::write(directory.path().join("from"), text).unwrap();
        let (status, _, stderr) =
            run_mfsctl(directory.path(), &format!("-i {name} inventory init --from from {words}"));
        (status, stderr, std::fs::read_to_string(directory.path().join(name)).unwrap_or_default())
    };
    let ini = "[mfs_masters]\nm[1:2] ansible_host=10.0.0.4\n[all:vars]\nansible_password=s3cret\n";
    let (status, stderr, _) = init_from("a.yaml", ini, "");
    assert!(status == 2 && stderr.contains("m1 and m2 have the same address"), "{stderr}");

    let ini = "[mfs_masters]\n\
               m1 ansible_host=10.0.0.41\n\
               m2 ansible_host=10.0.0.42 ansible_port=2222\n\
               [chunkservers]\n\
               cs_3 ansible_host=10.0.0.43\n\
               [web]\n\
               w1\n\
               [all:vars]\n\
               ansible_user=ops\n\
               ansible_password=s3cret\n";
    let (status, stderr, text) = init_from("b.yaml", ini, "--vip 10.0.0.47 --disk /dev/sdb");
    assert!(
        status == 0
            && stderr.contains("left out: w1;")
            && stderr.contains("left out: ansible_password;"),
        "{stderr}"
    );
    assert!(
        text.contains("m2: {address: 10.0.0.42, roles: [master, metalogger], ssh: {port: 2222}}")
            && text.contains("user: ops"),
        "{text}"
    );
    assert!(!text.contains("s3cret") && !stderr.contains("s3cret"));
    assert_eq!(run_mfsctl(directory.path(), "-i b.yaml inventory check").0, 0);

    let (status, stderr, text) = init_from(
        "c.yaml",
        "127.0.0.1 localhost\n\
         10.0.0.47 mfsmaster\n\
         10.0.0.41 a.lan a\n\
         10.0.0.42 b\n\
         10.0.0.43\n",
        "",
    );
    assert!(
        status == 0
            && text.contains("vip: 10.0.0.47\n")
            && text.contains("  a: {address: 10.0.0.41, roles: [master"),
        "{text}"
    );
    for expected in [
        "guessed: the file specifies no roles",
        "generated: the names node-10-0-0-43",
        "still missing in the inventory:",
        "has no disk for the metadata",
    ] {
        assert!(stderr.contains(expected), "{expected}: {stderr}");
    }
    let (status, stderr, _) =
        init_from("e.yaml", "all:\n  hosts:\n\tm1: {ansible_host: 10.0.0.41}\n", "");
    assert!(status == 2 && stderr.contains("from:3:1: a tab"), "{stderr}");
    let (status, _, text) = init_from("f.yaml", "10.0.0.41 a\r10.0.0.42 b\r10.0.0.43 c\r", "");
    assert!(
        status == 0 && text.contains("c: {address: 10.0.0.43, roles: [chunkserver, metalogger]}"),
        "{text}"
    );
    let (status, stderr, text) =
        init_from("g.yaml", "10.0.0.41 a\n10.0.0.42 b\n10.0.0.43 c\n", "--masters b,c");
    assert!(
        status == 0 && text.contains("a: {address: 10.0.0.41, roles: [chunkserver, metalogger]}"),
        "{text}"
    );
    assert!(
        stderr.contains("no option names are chunkservers") && !stderr.contains("first two"),
        "{stderr}"
    );
    let (status, stderr, text) = init_from("d.yaml", "services: {web: {}}\n", "");
    assert!(
        status == 2
            && text.is_empty()
            && stderr.contains("from is a Compose file, which lists no machines"),
        "{stderr}"
    );
}

#[test]
fn an_import_reports_what_it_skips_and_a_dry_run_writes_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let init_from = |text: &str| {
        std::fs::write(directory.path().join("from"), text).unwrap();
        let (status, stdout, stderr) =
            run_mfsctl(directory.path(), "inventory init --from from --dry-run");
        assert!(status == 0 && !directory.path().join("inventory.yaml").exists(), "{stderr}");
        (stdout, stderr)
    };
    let (stdout, stderr) = init_from(
        "all:\n  hosts:\n    m1: {ansible_host: 10.0.0.41, ansible_private_key_file: \
         /keys/m1}\n    m2: {ansible_host: '{{ ip }}'}\n  vars:\n    ansible_become_pass: !vault \
         |\n      $ANSIBLE_VAULT;1.1;AES256\n      3365\n",
    );
    assert!(
        stdout.contains("identity: \"/keys/m1\"")
            && stderr.contains("left out: ansible_become_pass, ansible_host;"),
        "{stdout}{stderr}"
    );

    let (stdout, stderr) = init_from(
        "127.0.0.1 localhost\n\
         255.255.255.255 broadcasthost\n\
         0.0.0.0 ads.example.com\n\
         10.0.0.41 a\n\
         10.0.0.42 b\n",
    );
    assert!(
        stderr.contains(": 2 machines")
            && stdout.contains("a: {address: 10.0.0.41, roles: [master"),
        "{stdout}{stderr}"
    );
}
