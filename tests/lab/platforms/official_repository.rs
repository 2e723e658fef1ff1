//! Installs MooseFS with `repositories.moosefs: official`. A signed stand-in inside the lab's network
//! has the name and the layout of the real repository, and the distribution has no MooseFS.

use std::fs;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use crate::LabScenario;
use crate::harness::{LabWorld, MfsctlRun, replace_in_file};

const NODES: [&str; 3] = ["node1", "node2", "node3"];
const INIT: &str = "mfsctl inventory init 10.0.0.{11..13} --vip 10.0.0.10 --accept-new-host-keys";
/// The path of the only official repository that the stand-in has.
const SERVED: &str = "moosefs-3/apt/debian/bookworm";

pub const SCENARIOS: &[LabScenario] = &[
    ("init_warns_if_no_source_can_be_reached", |w| {
        w.boot_lab();
        build_site(w);
        point_nodes_to_site(w);

        run(w, &format!("{INIT} --dry-run")).assert_exit(0).assert_output(&[
            "warning: no package source has the same version of MooseFS for all machines",
            "MooseFS 3.0 from the official MooseFS repository: node1: the package list",
        ]);
    }),
    ("init_chooses_the_version_that_the_official_repository_serves", |w| {
        let _servers = SiteServers::start(w);

        let chosen = "packages: MooseFS 3.0.117 from the official MooseFS repository";
        run(w, INIT).assert_exit(0).assert_output(&[chosen]);
        run(w, "mfsctl provision --dry-run").assert_exit(0);
        assert_nodes_are_untouched(w);
    }),
    ("a_version_that_is_not_served_is_refused", |w| {
        let _servers = SiteServers::start(w);
        let inventory = home(w).join("inventory.yaml");

        replace_in_file(&inventory, "version: \"3.0\"", "version: \"4\"");
        assert_refused(w, &["moosefs-4/apt/debian/bookworm", "404"]);
        replace_in_file(&inventory, "version: \"4\"", "version: \"3.0\"");
    }),
    ("a_system_release_that_is_not_served_is_refused", |w| {
        let _servers = SiteServers::start(w);
        let served = site(w).join("www").join(SERVED);
        let other_release = served.with_file_name("bullseye");

        fs::rename(&served, &other_release).unwrap();
        assert_refused(w, &[SERVED, "404"]);
        fs::rename(&other_release, &served).unwrap();
    }),
    ("a_distribution_without_moosefs_is_refused", |w| {
        let _servers = SiteServers::start(w);
        let inventory = home(w).join("inventory.yaml");

        replace_in_file(&inventory, "moosefs: official", "moosefs: distribution");
        assert_refused(w, &["node3: the node cannot get moosefs-chunkserver of MooseFS 3.0"]);
        replace_in_file(&inventory, "moosefs: distribution", "moosefs: official");
    }),
    ("nothing_is_installed_with_the_wrong_signing_key", |w| {
        let _servers = SiteServers::start(w);
        let key = site(w).join("www/moosefs.key");
        let right_key = fs::read(&key).unwrap();

        fs::copy(site(w).join("distribution.asc"), &key).unwrap();
        let failed = run(w, "mfsctl provision --yes").assert_output(&["NO_PUBKEY"]);
        fs::write(key, right_key).unwrap();

        assert_ne!(failed.code, Some(0));
        for node in NODES {
            w.sh(node, "! dpkg -s moosefs-chunkserver");
        }
    }),
    ("provision_fetches_the_right_key_and_installs_from_the_repository", |w| {
        let _servers = SiteServers::start(w);

        run(w, "mfsctl provision --yes --no-failover-test").assert_exit(0);

        for node in NODES {
            let policy = w.sh(node, "apt-cache policy moosefs-chunkserver");
            assert!(policy.contains("Installed: 3.0.117"), "{policy}");
            assert!(policy.contains(&format!("repository.moosefs.com/{SERVED}")), "{policy}");
        }
        run(w, "mfsctl status").assert_output(&["3 of 3 connected"]);
    }),
    ("a_second_run_needs_no_repository", |w| {
        run(w, "mfsctl provision --yes").assert_exit(0).assert_nothing_to_do();
    }),
];

/// The stand-in's servers for HTTP and HTTPS, which run until this is dropped.
struct SiteServers([Child; 2]);

impl SiteServers {
    fn start(w: &LabWorld) -> Self {
        let gateway = w.lab().spec().gateway;
        let spawn = |line: String| {
            Command::new("nsenter")
                .arg(format!("--net={}", w.lab().namespace_path().display()))
                .args(line.split(' '))
                .current_dir(site(w).join("www"))
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .spawn()
                .unwrap()
        };
        let servers = Self([
            spawn(format!("busybox httpd -f -p {gateway}:80")),
            spawn(format!(
                "openssl s_server -WWW -accept {gateway}:443 -cert ../tls.crt -key ../tls.key"
            )),
        ]);

        for scheme in ["http", "https"] {
            let url = format!("{scheme}://repository.moosefs.com/moosefs.key");
            w.wait_until("node1", &format!("curl -fsS {url}"), 60);
        }
        servers
    }
}

impl Drop for SiteServers {
    fn drop(&mut self) {
        for server in &mut self.0 {
            let _ = server.kill();
            let _ = server.wait();
        }
    }
}

/// Returns the operator's home directory, which holds the inventory.
fn home(w: &LabWorld) -> PathBuf {
    w.lab().dir().join("operator")
}

fn site(w: &LabWorld) -> PathBuf {
    w.lab().dir().join("site")
}

/// Runs a command line without a terminal, so that it asks no questions.
fn run(w: &LabWorld, line: &str) -> MfsctlRun {
    fs::create_dir_all(home(w)).unwrap();
    w.run_in_terminal(&home(w), &format!("{line} </dev/null"), "", 1200)
}

fn build_site(w: &LabWorld) {
    let output = Command::new("sh")
        .args(["-c", include_str!("official_repository.sh"), "sh"])
        .args([w.lab().repository_dir().join("debian/pool"), site(w)])
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Makes the nodes find the stand-in under the real name, trust its certificate, and use its
/// distribution.
fn point_nodes_to_site(w: &LabWorld) {
    let gateway = w.lab().spec().gateway;
    let read = |name: &str| fs::read_to_string(site(w).join(name)).unwrap();
    let script = format!(
        "set -e
        echo '{gateway} repository.moosefs.com' >>/etc/hosts
        echo '{}' >>/etc/ssl/certs/ca-certificates.crt
        echo '{}' >/etc/apt/trusted.gpg.d/distribution.asc
        echo 'deb http://{gateway}/debian bookworm main' >/etc/apt/sources.list",
        read("tls.crt"),
        read("distribution.asc")
    );

    for node in NODES {
        w.sh(node, &script);
    }
}

/// Asserts that the dry run and the run are both refused with these words, and change nothing.
#[track_caller]
fn assert_refused(w: &LabWorld, words: &[&str]) {
    for line in ["mfsctl provision --dry-run", "mfsctl provision --yes"] {
        run(w, line).assert_exit(3).assert_output(words).assert_output(&["--accept packages"]);
    }
    assert_nodes_are_untouched(w);
}

#[track_caller]
fn assert_nodes_are_untouched(w: &LabWorld) {
    for node in NODES {
        let traces =
            w.sh(node, "find /etc/apt /var/lib/apt /var/tmp -name '*mfsctl*' -o -name '*moosefs*'");
        assert_eq!(traces, "", "{node}");
        w.sh(node, "! grep mfsctl /etc/hosts");
    }
}
