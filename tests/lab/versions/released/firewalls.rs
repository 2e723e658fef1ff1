//! Tests the closed ports on servers with ufw, firewalld and nftables, beginning with a cluster of
//! the last release. The kernel needs nftables for IP. See [`SCENARIOS`].

use std::collections::BTreeSet;

use super::durable_writes::admit_outside_client;
use super::{CLOSE_EXPORTS, TIMEOUT_SECS, build_earlier_release};
use crate::LabScenario;
use crate::harness::LabWorld;
use crate::operations::access;
use crate::operations::closed_ports::{assert_closed_during_failover_and_boot, open_ports};

/// A firewall that admits only SSH.
struct StrictFirewall {
    install: &'static str,
    reload: &'static str,
}

const UFW: StrictFirewall = StrictFirewall {
    install: "apt-get install -y ufw && ufw allow 22/tcp && ufw logging off && ufw --force enable",
    reload: "ufw reload",
};
const FIREWALLD: StrictFirewall = StrictFirewall {
    // The lab's kernel cannot look up IPv6 routes for nftables.
    install: "apt-get install -y firewalld && \
              sed -i 's/^IPv6_rpfilter=.*/IPv6_rpfilter=no/' /etc/firewalld/firewalld.conf && \
              systemctl restart firewalld && firewall-cmd --state",
    reload: "firewall-cmd --reload",
};
const NFTABLES: StrictFirewall = StrictFirewall {
    install: "apt-get install -y nftables && cat >/etc/nftables.conf <<END
flush ruleset
table inet filter {
  chain input {
    type filter hook input priority 0; policy drop;
    iif lo accept
    ct state established,related accept
    tcp dport 22 accept
  }
}
END
systemctl enable nftables && systemctl restart nftables",
    reload: "systemctl reload nftables",
};
const SERVERS: [(&str, StrictFirewall); 3] = [("m1", UFW), ("m2", FIREWALLD), ("cs", NFTABLES)];

pub const SCENARIOS: &[LabScenario] = &[
    ("earlier_release_opens_the_firewalls_to_everybody", |w| {
        w.boot_lab();
        w.use_distribution_repository();
        for (node, firewall) in &SERVERS {
            install(w, node, firewall);
        }

        let earlier = build_earlier_release(w);
        let current = std::mem::replace(&mut w.program, earlier);
        w.mfsctl(&["provision", "--yes", "--no-failover-test"], TIMEOUT_SECS).assert_exit(0);
        w.program = current;

        let open = open_ports(w);
        assert!(open.contains("172.16.1.47:9421") && open.contains("172.16.1.43:9422"), "{open:?}");
    }),
    ("the_update_closes_them_while_an_outside_client_writes", |w| {
        admit_outside_client(w);
        w.mfsctl(&[&["provision", "--yes"], CLOSE_EXPORTS].concat(), TIMEOUT_SECS).assert_exit(0);

        assert_eq!(open_ports(w), BTreeSet::new());
        assert_nothing_to_do(w);
    }),
    ("a_reload_changes_nothing", |w| {
        for (node, firewall) in &SERVERS {
            w.sh(node, firewall.reload);
            w.sh(node, "mfs-ports check");
        }

        assert_eq!(open_ports(w), BTreeSet::new());
        assert_nothing_to_do(w);
        access::finish_writing(w);
        access::remove_outsider(w);
    }),
    ("the_firewalls_are_closed_without_the_port_filter_too", |w| {
        for (node, _) in &SERVERS {
            w.sh(node, "mfs-ports unload");
        }
        assert_eq!(open_ports(w), BTreeSet::new());

        for (node, _) in &SERVERS {
            w.sh(node, "mfs-ports load");
        }
    }),
    ("the_ports_stay_closed_during_a_failover_and_a_boot", |w| {
        assert_closed_during_failover_and_boot(w);
    }),
    ("a_machine_mounts_after_one_export_add", |w| {
        w.mfsctl(&["export", "remove", access::OUTSIDER, "--yes"], TIMEOUT_SECS).assert_exit(0);
        access::create_outsider(w);
        assert!(!access::can_mount(w));

        access::mount_after_export_add(w);
        access::remove_outsider(w);
    }),
    ("a_master_with_nftables_takes_part_in_a_switchover", |w| {
        w.sh("m1", "ufw disable");
        install(w, "m1", &NFTABLES);
        w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0);
        w.sh("m1", NFTABLES.reload);

        w.wait_until("m1", "drbdadm dstate all | grep -qx UpToDate/UpToDate", 180);
        w.mfsctl(&["switchover", "--yes"], TIMEOUT_SECS).assert_exit(0);
        w.sh("cl", "echo data | dd of=/mnt/mfs/after-the-switchover conv=fsync");
        assert_eq!(open_ports(w), BTreeSet::new());
        assert_nothing_to_do(w);
    }),
];

fn install(w: &LabWorld, node: &str, firewall: &StrictFirewall) {
    let line =
        format!("export DEBIAN_FRONTEND=noninteractive; apt-get update; {}", firewall.install);
    let (code, output) = w.try_sh(node, &line, 600);
    assert_eq!(code, 0, "{node}: {output}");
}

fn assert_nothing_to_do(w: &LabWorld) {
    w.mfsctl(&["provision", "--yes"], TIMEOUT_SECS).assert_exit(0).assert_nothing_to_do();
}
