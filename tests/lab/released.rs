//! A cluster of a release whose takeover is scripts, taken over by today's mfsctl while a client writes.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::Scenario;
use crate::chaos::client::{self, Client};
use crate::harness::World;
use crate::switchover::active;

/// Format version 1 of all that is stored.
const FIRST: &str = "4ddd1b8";
const SECOND: &str = "83ec65d4";
const VIP: &str = "172.16.1.47";
/// Long enough for a loaded machine.
const LIMIT: u64 = 1200;
/// Its script and the units that run it, put aside on both masters.
const SAVED: &str = "/root/released.tar";
/// Longest that an operation of the client may take meanwhile, less than any takeover takes; s.
const STALL: f64 = 4.5;

pub const SCENARIOS: &[Scenario] = &[
    ("the_release_makes_the_cluster", |w| {
        let earlier = released(w);
        let today = std::mem::replace(&mut w.program, earlier);
        w.up();
        w.mfsctl(&["provision", "--yes"], LIMIT).ends(0);
        w.mfsctl(&["backup-meta", "--to", shelf(w).to_str().unwrap()], 300).ends(0);
        w.mfsctl(&["provision", "--yes"], 400).ends(0).says(&["nothing to do"]);
        w.program = today;
        for node in ["m1", "m2"] {
            w.sh(node, &format!("tar -cPf {SAVED} /usr/local/sbin/mfs-ha /etc/systemd/system/mfs-ha*.service"));
        }
    }),
    ("todays_commands_work_before_any_provision", |w| {
        w.mfsctl(&["status", "--format", "json"], 120).ends(1).says(&["scripts-old"]);
        let serves = active(w);
        w.mfsctl(&["failover", "--yes"], 400).ends(0);
        assert_ne!(active(w), serves);
        w.mfsctl(&["restore-meta", "--list"], 200).ends(0);
        w.mfsctl(&["stop", "--yes"], 500).ends(0);
        w.mfsctl(&["start", "--yes"], 500).ends(0);
    }),
    ("todays_provision_takes_it_over_without_an_outage", |w| {
        client::install(w, &["cl"], VIP, &["m1", "m2"]);
        provisions_unnoticed(w, &[]);
    }),
    ("the_release_brings_its_scripts_back_without_an_outage", |w| {
        let earlier = released(w);
        let today = std::mem::replace(&mut w.program, earlier);
        provisions_unnoticed(w, if release(w) == FIRST { &[] } else { &["--accept-older"] });
        w.mfsctl(&["failover", "--yes"], 400).ends(0);
        w.program = today;
    }),
    // The scripts' worker and agent still run, and DRBD and keepalived call the program.
    ("an_update_that_was_cut_off_survives_the_loss_of_the_active_master", |w| {
        w.mfsctl(&["provision", "--yes", "--only", "witnesses,takeover"], LIMIT).ends(0);
        let serves = active(w);
        let other = if serves == "m1" { "m2" } else { "m1" };
        w.sh(other, "grep -q '^exec .*/program' /usr/local/sbin/mfs-ha && pgrep -f 'sbin/mfs-ha [a]gent'");
        w.wait(other, "mfs-ha check", 120);
        w.lab().crash(&serves).unwrap();
        w.wait(other, "mfs-ha await serving 5", 120);
        w.lab().boot(&serves).unwrap();
        w.wait(other, "drbd | grep -q 'cs:Connected .*ds:UpToDate/UpToDate'", 300);
        provisions_unnoticed(w, &[]);
    }),
    ("what_it_stored_is_read_and_the_service_moves", |w| {
        // One chunkserver cannot keep two copies: that is warned of.
        w.mfsctl(&["status"], 120).ends(1).says(&["2 warnings", "missing 0"]);
        w.mfsctl(&["history"], 60).ends(0).says(&["provision", "backup-meta"]);
        w.mfsctl(&["restore-meta", "--list", "--backups", shelf(w).to_str().unwrap()], 200).ends(0);
        let serves = active(w);
        w.mfsctl(&["failover", "--yes"], 400).ends(0);
        assert_ne!(active(w), serves);
    }),
    // As in the middle of `provision`.
    ("the_service_moves_between_masters_of_both_versions", |w| {
        let serves = active(w);
        let other = if serves == "m1" { "m2" } else { "m1" };
        w.sh(other, &format!("tar -xPf {SAVED} && systemctl daemon-reload && systemctl restart mfs-ha-agent mfs-ha"));
        for _ in 0..2 {
            w.mfsctl(&["failover", "--yes"], 400).ends(0);
        }
        assert_eq!(active(w), serves);
        w.mfsctl(&["provision", "--yes"], 400).ends(0);
    }),
];

/// While a client writes; and the second run has nothing to do.
fn provisions_unnoticed(w: &mut World, more: &[&str]) {
    let serves = active(w);
    let client = Client::start(w, "cl", "cl", format!("released-{}", jiff::Timestamp::now().as_second()));
    let ran = w.mfsctl(&[&["provision", "--yes"], more].concat(), LIMIT).ends(0);
    println!("  {:.0} s", ran.elapsed.as_secs_f64());
    let stall = client.unharmed("provision");
    assert!(stall < STALL, "an operation took {stall:.1} s");
    assert_eq!(active(w), serves, "nobody asked for a move");
    w.mfsctl(&["provision", "--yes"], 400).ends(0).says(&["nothing to do"]);
}

fn release(w: &World) -> &'static str {
    if w.name.ends_with("second") { SECOND } else { FIRST }
}

fn shelf(w: &World) -> PathBuf {
    w.state().join("shelf")
}

/// Builds the release from the project's own history. Both share the builds of their libraries.
fn released(w: &World) -> PathBuf {
    let (dir, release) = (Path::new(env!("CARGO_MANIFEST_DIR")).join("target/released"), release(w));
    let program = dir.join(format!("mfsctl-{release}"));
    let make = format!(
        "set -e; [ ! -x {1} ] || exit 0; mkdir -p {0}/{release}; git archive {release} | tar -xm -C {0}/{release}
        cargo build -q --manifest-path {0}/{release}/Cargo.toml --target-dir {0}/build; mv {0}/build/debug/mfsctl {1}",
        dir.display(),
        program.display()
    );
    let made = Command::new("sh").args(["-c", &make]).current_dir(env!("CARGO_MANIFEST_DIR")).status().unwrap();
    assert!(made.success(), "{release} does not build: is this a clone with its whole history?");
    program
}
