//! Tests the operator's side: every SSH setup with which `ssh HOST` logs in works for mfsctl, too.

use std::fs;

use crate::nodes::node::{NamespaceCluster, combined_output, run_tool};

/// Aliases, users, a `ProxyCommand` and included files all come from the SSH configuration. No host
/// key is known or saved.
#[test]
fn the_ssh_configuration_is_applied_as_ssh_reads_it() {
    let cluster = NamespaceCluster::boot(&[("", ""); 3], "/dev/sdb");
    let path = |name: &str| cluster.home.path().join(name);
    let mut inventory = fs::read_to_string(path("inventory.yaml")).unwrap();
    let mut config = "Include sites/*/config\n\
                      Host *\n\
                      StrictHostKeyChecking no\n\
                      UserKnownHostsFile /dev/null\n"
        .to_owned();
    for node in &cluster.nodes {
        let netns = node.netns_path().display().to_string();
        inventory =
            inventory.replace(&format!("netns: {netns}"), &format!("host: {}-alias", node.name));
        let through = "bash -c 'exec 3<>/dev/tcp/%h/%p; cat <&3 & cat >&3; kill $!'";
        config += &format!(
            "Match originalhost {}-alias user root\n\
             HostName {}\n\
             ProxyCommand nsenter --net={netns} {through}\n",
            node.name, node.address
        );
    }

    fs::write(path("inventory.yaml"), inventory).unwrap();
    fs::create_dir_all(path(".ssh/sites/one")).unwrap();
    fs::write(path(".ssh/sites/one/config"), "IdentityFile ~/.ssh/mine\n").unwrap();
    fs::rename(path(".ssh/id_ed25519"), path(".ssh/mine")).unwrap();
    fs::remove_file(path(".ssh/known_hosts")).unwrap();
    fs::write(path(".ssh/config"), config).unwrap();

    let output = cluster.run_mfsctl_with_home_as_root(&["provision", "--only", "names", "--yes"]);
    assert!(output.status.success(), "{}", combined_output(&output));
    assert!(!path(".ssh/known_hosts").exists());
    assert!(cluster.run_on_node(1, "cat /etc/hosts").contains("172.16.0.47 mfsmaster\n"));

    // The error output of a failing `ProxyCommand` is shown.
    fs::write(
        path(".ssh/config"),
        "Host *\nProxyCommand sh -c 'echo no way through >&2; exit 1'\n",
    )
    .unwrap();

    let output = cluster.run_mfsctl_with_home_as_root(&["provision", "--only", "names", "--yes"]);
    assert!(
        !output.status.success()
            && combined_output(&output).contains("its ProxyCommand says: no way through"),
        "{}",
        combined_output(&output)
    );
}

#[test]
fn a_certificate_beside_the_key_is_used() {
    let trusts = "rm /root/.ssh/authorized_keys; echo 'TrustedUserCAKeys /run/keys/client.pub' \
                  >>/run/keys/sshd_config";
    let cluster = NamespaceCluster::boot(&[(trusts, ""); 3], "/dev/sdb");
    let path = |name: &str| cluster.home.path().join(name).display().to_string();
    let run = || cluster.run_mfsctl(&["provision", "--only", "names", "--dry-run"]);
    assert!(!run().status.success(), "the plain key is not trusted");

    for kind in ["ed25519", "ecdsa", "rsa"] {
        let _ = fs::remove_file(path(".ssh/id_ed25519"));
        run_tool(&["ssh-keygen", "-q", "-t", kind, "-N", "", "-f", &path(".ssh/id_ed25519")]);
        run_tool(&[
            "ssh-keygen",
            "-q",
            "-s",
            &path("client"),
            "-I",
            "me",
            "-n",
            "root",
            &path(".ssh/id_ed25519.pub"),
        ]);

        let output = run();
        assert!(
            !combined_output(&output).contains("refused"),
            "{kind}: {}",
            combined_output(&output)
        );
    }
}

#[test]
fn a_new_inventory_leaves_dockers_network_out() {
    let bridges = "ip link add docker0 type bridge; ip addr add 172.17.0.1/16 dev docker0
        ip link add br0 type bridge; ip addr del 172.16.0.41/32 dev eth0; ip addr add 172.16.0.41/24 dev br0; ip link set br0 up";
    let cluster = NamespaceCluster::boot(&[(bridges, "")], "/dev/sdb");
    let mut init = std::process::Command::new("nsenter");
    init.arg(format!("--net={}", cluster.nodes[0].netns_path().display()))
        .arg(env!("CARGO_BIN_EXE_mfsctl"));
    init.args(["-i", "new.yaml", "inventory", "init", "root@172.16.0.41", "--dry-run"])
        .current_dir(cluster.home.path());
    let output = crate::nodes::node::combined_output(
        &init.env("HOME", cluster.home.path()).env_remove("SSH_AUTH_SOCK").output().unwrap(),
    );
    assert!(output.contains("left out: 172.17.0.1 (docker0);"), "{output}");
}
