//! Reads UCARP's duties from its command line. The entry point is [`read_duties`].

use std::net::Ipv4Addr;

use super::ManagerDuty;
use crate::fact::adoption::FailoverManager;
use crate::fact::unmanaged::{RunningDaemon, UnmanagedMachine};

/// Returns the addresses of the machine's running UCARP, and those with which ifupdown starts it.
pub fn ucarp_addresses(machine: &UnmanagedMachine) -> Vec<Ipv4Addr> {
    let running =
        processes(machine).filter_map(|process| process.option_value("-a", Some("--addr")));

    let interfaces = machine.concat_files(|path| path.starts_with("/etc/network/interfaces"));
    let at_boot = interfaces.lines().filter_map(|line| line.trim().strip_prefix("ucarp-vip"));
    running.chain(at_boot).filter_map(|text| text.trim().parse().ok()).collect()
}

/// Returns UCARP's addresses, and its scripts. Only the operator knows what else those do.
pub(super) fn read_duties(machine: &UnmanagedMachine) -> Vec<ManagerDuty> {
    let mut duties = Vec::from_iter(ucarp_addresses(machine).into_iter().map(ManagerDuty::Address));
    for process in processes(machine) {
        let scripts = [("-u", "--upscript"), ("-d", "--downscript")]
            .into_iter()
            .filter_map(|(short, long)| process.option_value(short, Some(long)));
        duties.extend(scripts.map(|path| ManagerDuty::Policy(format!("the script {path}"))));
    }
    duties
}

fn processes(machine: &UnmanagedMachine) -> impl Iterator<Item = &RunningDaemon> {
    let all = machine.discovery.daemons.iter();
    all.filter(|process| process.name == FailoverManager::Ucarp.process())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fact::unmanaged::remark::RemarkSeverity;
    use crate::fact::unmanaged::testing::*;

    const COMMAND: &str = "ucarp -i ens160 -p hidden --addr=172.16.0.47 -u /opt/up.sh -B";

    #[test]
    fn the_address_comes_from_the_command_line_and_the_password_is_not_shown() {
        let (_, cluster, remarks) =
            draft_and_load(&cluster_with_manager(FailoverManager::Ucarp, COMMAND));

        assert_eq!(cluster.vip.address, Ipv4Addr::new(172, 16, 0, 47));
        assert_eq!(remarks_of_severity(&remarks, RemarkSeverity::Blocker), [""; 0]);
        let report = crate::report::adopt::render_remarks(&remarks.0);
        assert!(report.contains("the script /opt/up.sh"), "{report}");
        assert!(!report.contains("hidden"), "{report}");
    }

    #[test]
    fn a_boot_script_may_pass_the_promotion_script_to_ucarp_but_not_run_it() {
        let blockers = |rc_local: &str| {
            let mut machines = cluster_with_manager(FailoverManager::Ucarp, COMMAND);
            put_file(&mut machines[1], "/opt/up.sh", "drbdadm primary mfs\n");
            put_file(&mut machines[1], "/etc/rc.local", rc_local);
            remarks_of_severity(&draft_and_load(&machines).2, RemarkSeverity::Blocker).len()
        };

        assert_eq!(blockers("/usr/sbin/ucarp -i eth0 \\\n  --upscript=/opt/up.sh -B\n"), 0);
        assert_eq!(blockers("ucarp -i eth0 -B; /opt/up.sh\n"), 1);
    }

    #[test]
    fn a_second_address_and_a_third_machine_block_the_adoption() {
        let mut machines = cluster_with_manager(FailoverManager::Ucarp, COMMAND);
        put_file(&mut machines[1], "/etc/network/interfaces", "  ucarp-vip 172.16.0.50\n");
        add_daemon(&mut machines[2], "ucarp", None, "/", COMMAND);

        assert_eq!(
            remarks_of_severity(&draft_and_load(&machines).2, RemarkSeverity::Blocker),
            [
                "node2: UCARP also manages the address 172.16.0.50",
                "node3: UCARP is also configured with 172.16.0.47 on this node, which is not a master"
            ]
        );
    }
}
