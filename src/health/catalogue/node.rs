//! Finding definitions for any node: reachability, clock, names, ports, files and packages. [`ALL`]
//! lists them.

super::entries! {
    MASTER_UNREACHABLE: Critical "master-unreachable", "a master cannot be reached",
        "Its state is unknown: it may be down, or still serving.",
        "Follow the advice in the finding. If the host key changed because the node was \
         reinstalled: `ssh-keygen -R HOST`.";
    NODE_UNREACHABLE: Warning "node-unreachable", "a node cannot be reached",
        "Its state is not known.",
        "Follow the advice in the finding. If the host key changed because the node was \
         reinstalled: `ssh-keygen -R HOST`.";
    NOT_EXAMINED: Warning "not-examined", "a node answered, but the detailed examination failed",
        "Its ports, units and names were not checked.",
        "Run `mfsctl doctor` again. If the problem persists, see the reported cause.";
    HOSTNAME_DIFFERS: Critical "hostname-differs",
        "a master's host name does not match DRBD's configuration",
        "drbdadm does not find its own section: `'mfs' not defined in your config (for this \
         host)`.",
        "Run `hostnamectl set-hostname NAME` on the node, or rename the node in the inventory and \
         run `mfsctl provision`.";
    CLOCK_SKEW: Warning "clock-skew", "a node's clock is wrong",
        "If clocks differ by more than two seconds, logs and metadata copies from different nodes \
         cannot be ordered, and file timestamps are wrong.",
        "Start a time service on the node (chrony, systemd-timesyncd) and let it correct the \
         clock.";
    VIP_NAME_WRONG: Critical "vip-name-wrong",
        "a node does not resolve the master's name to the virtual IP",
        "The node's daemons and mounts use that name, so they reach the wrong machine, or none.",
        "`mfsctl provision --limit NODE --only names` corrects the entry. If the problem returns, \
         another tool manages /etc/hosts: add the entry to that tool's configuration.";
    MASTER_HOST_DIFFERS: Warning "master-host-differs",
        "a daemon's configured master is not the virtual IP",
        "After a failover, the daemon stays connected to a machine that no longer serves.",
        "`mfsctl provision --limit NODE --only metaloggers,chunkservers` writes the configuration \
         again.";
    PORT_CLOSED: Warning "port-closed", "a port that should be open refuses connections",
        "The machine is reachable, but nothing listens on the port, or its firewall rejects the \
         connection.",
        "Check whether the daemon runs and on which address it listens (`ss -ltn`). Then check the \
         firewall of that machine.";
    PORT_BLOCKED: Critical "port-blocked", "a port cannot be reached",
        "A connection that this role needs timed out, or was rejected by a firewall.",
        "Open the port in the firewalls between these nodes (`iptables -S` or `nft list ruleset` \
         shows their rules).";
    FIREWALL_CLOSED: Warning "firewall-closed",
        "a node's firewall blocks ports that its roles need",
        "Replication, VRRP advertisements, chunkservers or clients are blocked, now or after the \
         next failover.",
        "`mfsctl provision --limit NODE --only firewall` opens the ports. Where the inventory says \
         `firewall: no`, open them yourself: `mfsctl provision --dry-run --verbose` shows the \
         commands.";
    PORT_FILTER_OFF: Warning "port-filter-off", "a server's port filter is not in force",
        "Any machine may be able to download the metadata and overwrite chunks. An IPsec daemon \
         can delete the filter's policies when it starts or stops.",
        "`mfsctl provision --only firewall` loads the filter again.";
    PORT_FILTER_OUTDATED: Warning "port-filter-outdated",
        "a server's port filter lacks a port, a node or a network of the inventory",
        "A port that it lacks is open, and the connections of a node or network that it lacks time \
         out. This happens if the server was unreachable when they were added.",
        "`mfsctl provision --only firewall` updates the filter.";
    PORT_EXPOSED: Warning "port-exposed", "a port answers a machine that it should not admit",
        "MooseFS does not authenticate most of its ports, so that machine can read or change data.",
        "`mfsctl provision --only firewall` closes the port. If it stays open, look for IPsec \
         policies (`ip xfrm policy`), and for interfaces with the sysctl `disable_policy`.";
    SELINUX_DENIES: Warning "selinux-denies", "SELinux denied access to a cluster process",
        "keepalived, MooseFS or DRBD may need that access during a failover.",
        "See `ausearch -m avc -ts today` on that node. `restorecon -R` corrects file labels. For \
         other denials, `audit2allow` generates a rule.";
    VRRP_FILTERED: Notice "vrrp-filtered", "a master's firewall seems to block VRRP",
        "If the masters do not receive each other's VRRP advertisements, keepalived elects both.",
        "Allow protocol 112 from the other master (and multicast 224.0.0.18, if you use it).";
    MTU_DIFFERS: Warning "mtu-differs", "the network interfaces of the nodes have different MTUs",
        "Two nodes use the smaller of their MTUs. If the path between them has an even smaller \
         MTU, connections open and then hang.",
        "Give all interfaces of the cluster's network the same MTU.";
    MTU_PATH: Critical "mtu-path", "full-size packets are dropped between the masters",
        "Small packets arrive, so the masters appear connected, but replication hangs under load.",
        "Lower the MTU, or configure the switch to allow that size.";
    NODE_FULL: Critical "node-full", "a system disk or /run is full, or a system disk is read-only",
        "Daemons cannot write logs, state or votes, and a failover may fail.",
        "Free up space on the node. If a disk is read-only, reboot the node to check and repair \
         the file system.";
    NODE_LOW: Warning "node-low", "a system disk or /run is almost full",
        "Daemons will soon be unable to write. Upgrades are refused.",
        "Free up space on the node.";
    MEMORY_LOW: Warning "memory-low", "mfsmaster needs almost all of a master's memory",
        "Memory use grows with every file. When memory runs out, the kernel kills other processes, \
         including the HA agent.",
        "Add memory to both masters, the standby first. Until then, remove unneeded snapshots: \
         each file in a snapshot also uses memory.";
    SECRET_READABLE: Warning "secret-readable", "a file that contains a secret is world-readable",
        "Every user of that machine can read the passwords of the cluster.",
        "`chmod o-rwx FILE` on the node; `mfsctl doctor --fix` does it. Files of MooseFS's daemons \
         must belong to group `mfs`. If untrusted users could log in to the node, change the \
         secret.";
    PASSWORD_IN_FSTAB: Warning "password-in-fstab", "/etc/fstab contains the password of an export",
        "Every user of that machine can read /etc/fstab.",
        "`mfsctl provision --limit NODE --only clients` moves passwords of mounts in the inventory \
         into protected files. Change other lines by hand (mfscfgfile=, mode 0600).";
    NOT_AT_BOOT: Warning "not-at-boot", "a daemon does not start at boot",
        "The daemon will not be running after the next boot.",
        "`systemctl enable UNIT` on the node; `mfsctl doctor --fix` does it.";
    DAEMON_OUTSIDE_UNIT: Warning "daemon-outside-unit",
        "a daemon was started by hand, outside its systemd unit",
        "The daemon is not restarted when it exits, or after a reboot. Its unit cannot start while \
         this process is running.",
        "`mfsctl provision` stops the process cleanly and starts the unit. If that restarts the \
         active master, the plan shows the expected downtime.";
    UNITS_STALE: Notice "units-stale", "systemd has not read a changed unit file",
        "systemd uses the old unit definition until it is reloaded.",
        "`systemctl daemon-reload` on the node; `mfsctl doctor --fix` does it.";
    LEFTOVERS: Notice "leftovers", "an interrupted run left a temporary file behind",
        "The file is unused, but may contain part of a configuration, including secrets.",
        "`rm FILE` on the node; `mfsctl doctor --fix` does it.";
    WORK_UNFINISHED: Notice "work-unfinished",
        "a configuration was changed, but its daemon was not reloaded",
        "A run was interrupted: the daemon still uses the old settings.",
        "Run `mfsctl provision --limit NODE`: it continues where it stopped.";
    FAILOVER_UNTESTED: Notice "failover-untested",
        "the failover test of a new cluster has not passed",
        "The first provision is still running, was interrupted, or has found that failover does \
         not work.",
        "Run `mfsctl provision`: it repeats the test, unless the cluster has files by now.";
    REBOOT_UNFINISHED: Notice "reboot-unfinished", "a rolling reboot is not finished",
        "If it has stopped, some nodes have not been rebooted or updated.",
        "To resume, repeat the original command. To abandon the run, use `mfsctl reboot --forget`.";
    DRIFT: Notice "drift", "a node differs from the inventory",
        "Somebody changed the node by hand, or changed the inventory without `mfsctl provision`.",
        "`mfsctl provision --limit NODE --dry-run --diff` shows the differences, `mfsctl provision \
         --limit NODE` corrects them.";
    PROVISION_REFUSES: Warning "provision-refuses", "`mfsctl provision` would refuse this node",
        "mfsctl found a problem that requires your decision.",
        "See the reported problem and its fix.";
}
