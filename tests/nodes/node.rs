//! Boots test nodes. Each has network, mount, UTS and PID namespaces, an overlay on this machine's
//! root, and an sshd. The entry point is [`NamespaceCluster::boot`].

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use tempfile::TempDir;

/// The script that sets up a node and runs its sshd. Its arguments are the name, the address, and a
/// directory with the keys and the node's setup script. `cable` is the other end of `eth0`, and
/// leads nowhere until [`NamespaceCluster::connect_nodes`] plugs it in.
const BOOT_SCRIPT: &str = r#"set -e
hostname "$1"; ip link set lo up
ip link add name eth0 type veth peer name cable; ip link set eth0 up; ip link set cable up; ip addr add "$2/32" dev eth0
mount --make-rprivate /
top=/run/mfsctl-node; mkdir -p $top; mount -t tmpfs tmpfs $top; mkdir $top/up $top/work $top/root $top/keys
cp "$3"/* $top/keys/
mount -t overlay overlay -o lowerdir=/,upperdir=$top/up,workdir=$top/work $top/root; cd $top/root
mount -t proc proc proc; mount --rbind /dev dev; mount --rbind /sys sys
mount -t tmpfs tmpfs run; mount -t tmpfs tmpfs tmp; mkdir -p run/sshd run/lock run/keys; cp $top/keys/* run/keys/
mount -t tmpfs -o mode=700 tmpfs root; mkdir -m 700 root/.ssh; cp run/keys/client.pub root/.ssh/authorized_keys
printf '127.0.0.1 localhost\n' >etc/hosts
exec chroot . sh -c '. /run/keys/before
    exec /usr/sbin/sshd -D -e -f /run/keys/sshd_config'"#;
const SSHD_CONFIG: &str = "HostKey /run/keys/host\n\
                           PidFile none\n\
                           StrictModes no\n\
                           UsePAM no\n\
                           PermitRootLogin yes\n\
                           UseDNS no\n";

/// Runs a helper program and returns its stdout. Panics if it fails.
pub fn run_tool(argv: &[&str]) -> String {
    let out = Command::new(argv[0])
        .args(&argv[1..])
        .stdin(Stdio::null())
        .output()
        .unwrap_or_else(|e| panic!("{argv:?}: {e}"));
    assert!(out.status.success(), "{argv:?}: {}", String::from_utf8_lossy(&out.stderr));
    String::from_utf8(out.stdout).unwrap()
}

/// A running test node. Dropping it ends all its processes and discards its files.
pub struct NamespaceNode {
    pub name: String,
    pub address: String,
    netns: String,
    child: Child,
    log: Arc<Mutex<String>>,
}

impl NamespaceNode {
    /// Boots a node and waits until its sshd listens. `setup_script` runs as root on the node
    /// before sshd starts.
    pub fn boot(
        name: &str,
        address: &str,
        keys: &Path,
        setup_script: &str,
        extra_sshd_config: &str,
    ) -> Self {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
        remove_stale_namespaces();
        let netns =
            format!("mfsn-{}-{}", NUMBER.fetch_add(1, Ordering::SeqCst), std::process::id());
        run_tool(&["ip", "netns", "add", &netns]);

        let staging_dir = TempDir::new().unwrap();
        for file in ["host", "client.pub"] {
            fs::copy(keys.join(file), staging_dir.path().join(file)).unwrap();
        }

        fs::write(staging_dir.path().join("before"), setup_script).unwrap();
        fs::write(
            staging_dir.path().join("sshd_config"),
            format!("{extra_sshd_config}\n{SSHD_CONFIG}"),
        )
        .unwrap();

        let mut command = Command::new("ip");
        command.args([
            "netns",
            "exec",
            &netns,
            "unshare",
            "--mount",
            "--uts",
            "--pid",
            "--fork",
            "--kill-child",
            "sh",
            "-c",
            BOOT_SCRIPT,
            "boot",
        ]);
        command
            .args([name, address])
            .arg(staging_dir.path())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::piped());

        let mut child = command.spawn().unwrap();
        let log = Arc::new(Mutex::new(String::new()));
        let lines = BufReader::new(child.stderr.take().unwrap());
        let log_writer = Arc::clone(&log);
        thread::spawn(move || {
            for line in lines.split(b'\n').map_while(Result::ok) {
                *log_writer.lock().unwrap() += &format!("{}\n", String::from_utf8_lossy(&line));
            }
        });

        let node = Self { name: name.to_owned(), address: address.to_owned(), netns, child, log };
        let deadline = Instant::now() + Duration::from_secs(30);
        while !node.log.lock().unwrap().contains("Server listening") {
            assert!(
                Instant::now() < deadline,
                "{name} does not come up: {}",
                node.log.lock().unwrap()
            );
            thread::sleep(Duration::from_millis(5));
        }
        node
    }

    /// Runs `ip` with these arguments in the node's network namespace.
    pub fn run_ip(&self, arguments: &str) -> String {
        run_tool(
            &["ip", "-n", &self.netns].into_iter().chain(arguments.split(' ')).collect::<Vec<_>>(),
        )
    }

    /// Returns the path of the node's network namespace.
    pub fn netns_path(&self) -> PathBuf {
        Path::new("/run/netns").join(&self.netns)
    }
}

impl Drop for NamespaceNode {
    fn drop(&mut self) {
        // `--kill-child` kills the first process of the namespaces, which ends all the others and
        // removes the root file system.
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = Command::new("ip").args(["netns", "del", &self.netns]).status();
    }
}

/// Deletes the network namespaces that killed test processes left behind.
fn remove_stale_namespaces() {
    for old in fs::read_dir("/run/netns").into_iter().flatten().flatten() {
        let name = old.file_name().to_string_lossy().into_owned();
        let pid = name.strip_prefix("mfsn-").and_then(|rest| rest.rsplit('-').next());
        if pid.is_some_and(|pid| !Path::new("/proc").join(pid).exists()) {
            let _ = Command::new("ip").args(["netns", "del", &name]).stderr(Stdio::null()).status();
        }
    }
}

/// The nodes of a small test cluster, and the operator's home directory with its inventory.
pub struct NamespaceCluster {
    pub nodes: Vec<NamespaceNode>,
    pub home: TempDir,
    inventory: String,
}

/// The names, addresses and roles of the nodes, in the order of the scripts that
/// [`NamespaceCluster::boot`] takes.
const NODES: [(&str, &str, &str); 4] = [
    ("node1", "172.16.0.41", "master, metalogger"),
    ("node2", "172.16.0.42", "master, metalogger"),
    ("node3", "172.16.0.43", "chunkserver"),
    ("node4", "172.16.0.44", "client"),
];

impl NamespaceCluster {
    /// Creates the operator's home directory with the SSH keys and `known_hosts`.
    fn create_home() -> TempDir {
        let home = TempDir::new().unwrap();
        let path = |name: &str| home.path().join(name).display().to_string();
        fs::create_dir(home.path().join(".ssh")).unwrap();
        for name in ["host", "client"] {
            run_tool(&[
                "ssh-keygen",
                "-q",
                "-t",
                "ed25519",
                "-N",
                "",
                "-C",
                name,
                "-f",
                &path(name),
            ]);
        }

        fs::copy(path("client"), path(".ssh/id_ed25519")).unwrap();
        let key = fs::read_to_string(path("host.pub")).unwrap();
        fs::write(path(".ssh/known_hosts"), format!("172.16.0.* {key}")).unwrap();
        home
    }

    /// Boots the first nodes of [`NODES`], and writes an inventory in which the masters use `disk`.
    /// Each pair in `nodes` has a node's setup script and further keys for its `ssh` section in the
    /// inventory.
    pub fn boot(nodes: &[(&str, &str)], disk: &str) -> Self {
        let home = Self::create_home();
        let booted: Vec<NamespaceNode> = thread::scope(|scope| {
            let start =
                |((name, address, _), (setup_script, _)): (&(&str, &str, &str), &(&str, &str))| {
                    let name = (*name).to_owned();
                    let address = (*address).to_owned();
                    let setup_script = (*setup_script).to_owned();
                    let keys = home.path();
                    scope.spawn(move || {
                        NamespaceNode::boot(&name, &address, keys, &setup_script, "")
                    })
                };
            let booting: Vec<_> = NODES.iter().zip(nodes).map(start).collect();
            booting.into_iter().map(|node| node.join().unwrap()).collect()
        });

        let mut inventory = format!(
            "name: mfs\n\
             vip: 172.16.0.47\n\
             masters: {{disk: {disk}}}\n\
             drbd: {{secret: drbd-secret-1}}\n\
             moosefs: {{auth: auth-secret-1}}\n\
             ha: {{witness_secret: witness-secret-1}}\n\
             chunkservers: {{disks: [/mnt/mfs1]}}\n\
             exports: [{{network: 172.16.0.0/24, path: /, options: [rw]}}]\n\
             nodes:\n"
        );

        for ((node, (_, _, roles)), (_, ssh)) in booted.iter().zip(NODES).zip(nodes) {
            let netns = node.netns_path();
            inventory += &format!(
                "  {}: {{address: {}, roles: [{roles}], ssh: {{netns: {}{ssh}}}}}\n",
                node.name,
                node.address,
                netns.display()
            );
        }

        fs::write(home.path().join("inventory.yaml"), &inventory).unwrap();
        Self { nodes: booted, home, inventory }
    }

    /// Connects all nodes to one bridge, which is in a network namespace of its own, and puts their
    /// addresses into a /24. Returns the node that has the bridge: it is not in the inventory, and
    /// has `address` and the hardware address `mac` in that network.
    pub fn connect_nodes(&self, address: &str, mac: &str) -> NamespaceNode {
        let setup = format!(
            "ip link del eth0; ip link add name switch type bridge; ip link set switch address {mac} up
            ip addr add {address}/24 dev switch"
        );
        let switch = NamespaceNode::boot("switch", address, self.home.path(), &setup, "");
        for node in &self.nodes {
            node.run_ip(&format!("link set cable netns {}", switch.netns));
            switch.run_ip(&format!("link set cable name {} master switch up", node.name));
            node.run_ip(&format!("addr del {}/32 dev eth0", node.address));
            node.run_ip(&format!("addr add {}/24 dev eth0", node.address));
        }

        // The kernel reports the carrier of a link up to a second late.
        let deadline = Instant::now() + Duration::from_secs(30);
        let is_up = |node: &NamespaceNode, link: &str| {
            node.run_ip(&format!("link show {link}")).contains("state UP")
        };
        while !(is_up(&switch, "switch")
            && self.nodes.iter().all(|node| is_up(node, "eth0") && is_up(&switch, &node.name)))
        {
            assert!(
                Instant::now() < deadline,
                "the links do not come up: {}",
                switch.run_ip("link")
            );
            thread::sleep(Duration::from_millis(100));
        }
        switch
    }

    /// Runs mfsctl with this cluster's inventory.
    pub fn run_mfsctl(&self, arguments: &[&str]) -> Output {
        let mut command = Command::new(env!("CARGO_BIN_EXE_mfsctl"));
        command
            .env("HOME", self.home.path())
            .env_remove("SSH_AUTH_SOCK")
            .env("NO_COLOR", "1")
            .stdin(Stdio::null());
        command
            .arg("--inventory")
            .arg(self.home.path().join("inventory.yaml"))
            .args(arguments)
            .output()
            .unwrap()
    }

    /// Runs mfsctl with the operator's home mounted at `/root`, where `ssh` looks for the files of
    /// the account.
    pub fn run_mfsctl_with_home_as_root(&self, arguments: &[&str]) -> Output {
        let mut command = Command::new("unshare");
        command
            .args(["--mount", "sh", "-c", "mount --bind \"$0\" /root && exec \"$@\""])
            .arg(self.home.path());
        command
            .arg(env!("CARGO_BIN_EXE_mfsctl"))
            .args(["--inventory", "/root/inventory.yaml"])
            .args(arguments);
        command
            .env("HOME", "/root")
            .env_remove("SSH_AUTH_SOCK")
            .env("NO_COLOR", "1")
            .stdin(Stdio::null())
            .output()
            .unwrap()
    }

    /// Runs mfsctl, asserts that it succeeds, and returns its stdout followed by its stderr.
    pub fn run_ok(&self, arguments: &[&str]) -> String {
        let output = self.run_mfsctl(arguments);
        let text = combined_output(&output);
        assert!(
            output.status.success(),
            "{arguments:?}: {}\n{text}\n{}",
            output.status,
            self.inventory
        );
        text
    }

    /// Runs a shell script as root on the node at `index` with plain `ssh`, and returns its stdout.
    /// The exit status is ignored.
    pub fn run_on_node(&self, index: usize, script: &str) -> String {
        let node = &self.nodes[index];
        let key = self.home.path().join("client").display().to_string();
        let destination = format!("root@{}", node.address);
        let ssh_options = [
            "-F",
            "none",
            "-o",
            "StrictHostKeyChecking=no",
            "-o",
            "UserKnownHostsFile=/dev/null",
            "-o",
            "LogLevel=ERROR",
        ];

        let parts: [&[&str]; 3] = [
            &["ip", "netns", "exec", &node.netns, "ssh", "-i", &key],
            &ssh_options,
            &[&destination, "exec /bin/sh -s"],
        ];
        let argv = parts.concat();
        let mut child = Command::new(argv[0])
            .args(&argv[1..])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();

        std::io::Write::write_all(
            &mut child.stdin.take().unwrap(),
            format!("echo @@@\n{script}").as_bytes(),
        )
        .unwrap();

        let text = String::from_utf8_lossy(&child.wait_with_output().unwrap().stdout).into_owned();
        text.split_once("@@@\n").map_or(text.clone(), |(_, script_output)| script_output.to_owned())
    }
}

/// Returns the stdout of a command followed by its stderr.
pub fn combined_output(output: &Output) -> String {
    format!(
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    )
}
