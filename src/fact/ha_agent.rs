//! Probes the HA agent's state on a master by reading the state files of `mfs-ha`. The entry points
//! are [`ha_agent_probe`] and [`parse_ha_agent_facts`].

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use ::moosefs::protocol::ReleaseVersion;
use agent_status::{
    GroupCommitStatus, LEASE_EXPIRED_MESSAGE, MemoryCommitState, MemoryCommitStatus, MessageCodes,
    UnhealthyReason, WarmStandbyStatus,
};

use super::capability::parse_package_version;
use super::ha_report::{
    MasterTrialResult, MetadataVolumeSpace, PromotionObstacle, StandbyReadiness, TimedSuspension,
};
use super::{FactError, HostFacts, IS_LISTED_FUNCTION, ShellProbe};
use crate::inventory::layout::high_availability::{HA_CONF, HA_UNIT, KEEPALIVED_UNIT};
use crate::inventory::layout::moosefs;
use crate::inventory::model::{Cluster, Node};

const NAME: &str = "takeover";

/// The state of the HA agent on one master.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HaAgentFacts {
    /// The role that keepalived requested last: `master`, `backup`, `fault`, `stop`, `undecided`.
    pub requested_role: Option<String>,
    /// Whether the agent considers this node healthy; `None` if the agent is not running.
    pub healthy: Option<bool>,
    /// Why the agent considers this node unhealthy.
    pub unhealthy_reason: String,
    /// The status codes of the agent's messages; empty if the agent is of a released version.
    pub codes: MessageCodes,
    /// Whether this node holds the witnesses' votes.
    pub holds_votes: bool,
    /// Whether this node continued alone after its peer was shut down, and the two have not
    /// resynced since.
    pub has_newest_data: bool,
    /// Whether the peer's disk continued without this one, and the two have not resynced since.
    pub peer_has_newer_data: bool,
    /// Whether the agent has found that the DRBD disk was rolled back to an older state.
    pub is_disk_rolled_back: bool,
    /// The highest witness epoch that the peer has ever reported to this master, or 0.
    pub peer_witness_epoch: u64,
    /// How many witnesses answered recently, and how many there are. They are queried at least
    /// every five minutes while both masters are in sync.
    pub witnesses: Option<(u64, u64)>,
    /// Whether the last query was the first to miss a majority. The agent repeats it within a
    /// minute.
    pub majority_in_doubt: bool,
    /// Virtual addresses that this master has added since its boot.
    pub addresses: Vec<Ipv4Addr>,
    /// The local and remote address of each TCP connection. Collected only if this master has added
    /// more than one virtual IP.
    pub connected: Vec<(Ipv4Addr, Ipv4Addr)>,
    /// The target of a switchover requested on this node, until its end has been observed or for
    /// three hours.
    pub switchover_target: Option<String>,
    /// Set if the service was stopped on purpose: the time in seconds since 1970, and the reason.
    pub planned_stop: Option<(u64, String)>,
    /// The state of the metadata after the last planned stop: `whole VERSION ID` or `torn REASON`.
    pub saved_metadata: Option<String>,
    /// The release of mfsmaster that served here last, and when it was started (seconds since
    /// 1970).
    pub release: Option<(ReleaseVersion, u64)>,
    pub hold: Option<TimedSuspension>,
    /// Space of the metadata volume, on the active node.
    pub space: Option<MetadataVolumeSpace>,
    /// The standby's latest check of everything that a promotion needs. `None` on the active node,
    /// before the first check, and with an older script.
    pub readiness: Option<StandbyReadiness>,
    /// The result of mfsmaster's trial start with this node's configuration. `None` before the
    /// first trial and with an older script.
    pub trial: Option<MasterTrialResult>,
    /// The users that exports name, with their uid and gid on this node.
    pub accounts: BTreeMap<String, (u32, u32)>,
    /// The alert recipients, or `webhook`, to which delivery has been failing for more than ten
    /// minutes.
    pub failing_alert_recipients: Vec<String>,
    /// The addresses from which mfsmaster is refusing mounts as stale.
    pub stale_mounts: Vec<String>,
    /// Why the agent cannot read one of its state files.
    pub state_error: Option<String>,
    /// The event, `gain` or `lose`, for which `vip.command` keeps failing.
    pub failed_vip_event: Option<String>,
    /// Corruption of the metadata file system that has not been repaired.
    pub corruption: Option<CorruptionRecord>,
    /// The last status of the warm standby; `None` if there is no valid status file, as with an
    /// older node program.
    pub warm_standby: Option<WarmStandbyStatus>,
    /// Whether `warm_standby` is too old to count.
    pub is_warm_status_stale: bool,
    /// Whether the serving mfsmaster is a warm process that was promoted.
    pub is_master_promoted_warm: bool,
    /// The current state of group commit; `None` if the agent is older or does not run.
    pub group_commit: Option<GroupCommitStatus>,
    /// The current state of memory commit; `None` if the agent is older or does not run.
    pub memory_commit: Option<MemoryCommitStatus>,
}

/// A master's record of the first report in which XFS called the metadata file system corrupt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CorruptionRecord {
    /// When and on which master it was reported; `None` if the record is damaged.
    pub origin: Option<(jiff::Timestamp, String)>,
    pub message: String,
}

impl CorruptionRecord {
    /// Parses `SECONDS NODE MESSAGE`. Any other line still counts as a record, with no origin.
    pub fn parse(line: &str) -> Self {
        let parse_intact = || {
            let (seconds, rest) = line.split_once(' ')?;
            let (node, message) = rest.split_once(' ')?;
            let time = jiff::Timestamp::from_second(seconds.parse().ok()?).ok()?;
            Some(Self { origin: Some((time, node.to_owned())), message: message.to_owned() })
        };
        parse_intact().unwrap_or_else(|| Self { origin: None, message: line.to_owned() })
    }
}

impl HaAgentFacts {
    /// Returns why the HA agent reports this node as unhealthy, or `None` if the node is healthy or
    /// the agent does not run.
    pub fn unhealthy_reason(&self) -> Option<UnhealthyReason> {
        (self.healthy == Some(false)).then(|| self.codes.classify(&self.unhealthy_reason))
    }

    /// Returns whether mfsmaster does not start, because only the silent peer may have the last
    /// changes.
    pub fn awaits_tail(&self) -> bool {
        self.tail_wait_reason().is_some()
    }

    /// Returns why mfsmaster does not start without the tail, or `None` if no start waits for it.
    pub fn tail_wait_reason(&self) -> Option<&str> {
        let status = self.memory_commit.as_ref()?;
        (status.state == MemoryCommitState::AwaitingTail).then_some(status.reason.as_str())
    }

    /// Returns whether group commit is known to flush the changelog, which it also does for an
    /// mfsmaster that cannot.
    pub fn has_proven_flushes(&self) -> bool {
        self.group_commit.as_ref().is_some_and(GroupCommitStatus::proves_flushing)
    }

    /// Returns whether the peer's disk has newer data, and no operator has since accepted this
    /// node's data by giving it the votes.
    pub fn has_older_data(&self) -> bool {
        self.peer_has_newer_data && !self.holds_votes
    }
}

/// Returns whether the HA agent controls the roles on this node, which is when keepalived or the
/// agent's unit is active. That unit alone is enough: without keepalived it undoes any promotion or
/// mount by others.
pub fn is_ha_active(facts: &HostFacts) -> bool {
    [KEEPALIVED_UNIT, HA_UNIT].iter().any(|unit| facts.units.get(unit).is_active())
}

/// Returns the port on which the master serves clients.
pub fn master_client_port(cluster: &Cluster) -> u16 {
    moosefs::master_port(cluster, "MATOCL_LISTEN_PORT", moosefs::CLIENT_PORT)
}

/// Returns the master's own address according to its HA agent's configuration file.
pub fn configured_address(facts: &HostFacts) -> Option<Ipv4Addr> {
    ha_config_address(facts, "ADDRESS=")
}

/// Returns the virtual IP according to the master's HA agent configuration file.
pub fn configured_vip(facts: &HostFacts) -> Option<Ipv4Addr> {
    ha_config_address(facts, "VIP=")
}

/// Returns whether the master's HA agent is configured to bring up `vip`. During a change of the
/// virtual IP it brings up two.
pub fn manages_vip(facts: &HostFacts, vip: Ipv4Addr) -> bool {
    [configured_vip(facts), ha_config_address(facts, "NEXT_VIP=")].contains(&Some(vip))
}

/// Returns the address, without a prefix length, that follows `key` (such as `VIP=`) in the HA
/// agent's configuration file.
fn ha_config_address(facts: &HostFacts, key: &str) -> Option<Ipv4Addr> {
    let value = facts.files.content(HA_CONF)?.lines().find_map(|line| line.strip_prefix(key))?;
    value.split('/').next()?.parse().ok()
}

/// Returns the master's own address from the HA agent's configuration if neither the inventory nor
/// the machine has it any more. Until the next `provision`, such a master neither serves nor
/// replicates.
pub fn stale_configured_address(node: &Node, facts: &HostFacts) -> Option<Ipv4Addr> {
    configured_address(facts)
        .filter(|configured| *configured != node.address && !facts.network.has_address(*configured))
}

/// Builds the probe that reads the HA agent's state files on a master.
pub fn ha_agent_probe() -> ShellProbe {
    ShellProbe { name: NAME.to_owned(), script: format!("{IS_LISTED_FUNCTION}{SCRIPT}") }
}

/// The age beyond which the last query to the witnesses is too old to be meaningful.
const MAX_WITNESS_QUERY_AGE_SECS: u64 = 400;
/// The time within which the agent repeats a query to the witnesses, if it does at all. It queries
/// none while the masters are not in sync.
const WITNESS_RETRY_WINDOW_SECS: u64 = 90;

const SCRIPT: &str = include_str!("ha_agent/probe.sh");

/// Parses the output of [`ha_agent_probe`]. An unknown key is an error.
pub fn parse_ha_agent_facts(output: &str) -> Result<HaAgentFacts, FactError> {
    let mut facts = HaAgentFacts::default();
    let mut witness_query_age = 0;
    let mut lacks = Vec::new();
    let mut warm_lines = Vec::new();
    let mut group_commit_lines = Vec::new();
    let mut memory_commit_lines = Vec::new();
    for line in output.lines().filter(|l| !l.is_empty()) {
        let (key, value) = line.split_once(' ').unwrap_or((line, ""));
        let (first, rest) = value.split_once(' ').unwrap_or((value, ""));
        let error = |what: &str| FactError::new(NAME, what, line);
        match key {
            "wish" => facts.requested_role = Some(value.to_owned()),
            "health" => facts.healthy = Some(value == "0"),
            "why" => value.clone_into(&mut facts.unhealthy_reason),
            "lease-expired" => {
                facts.healthy = Some(false);
                facts.unhealthy_reason = LEASE_EXPIRED_MESSAGE.to_owned();
            }
            "switchover" => {
                facts.switchover_target = value.split_whitespace().next().map(str::to_owned)
            }
            "space" => facts.space = MetadataVolumeSpace::parse(value),
            "tight" => {
                if let Some(space) = &mut facts.space {
                    space.needed_mib = value.parse().ok();
                }
            }
            "holding" => facts.holds_votes = true,
            "newest" => facts.has_newest_data = true,
            "rolled-back" => facts.is_disk_rolled_back = true,
            "peer-epoch" => facts.peer_witness_epoch = value.parse().unwrap_or_default(),
            "older" => facts.peer_has_newer_data = true,
            "witnesses" => {
                let numbers: Vec<u64> =
                    value.split_whitespace().filter_map(|word| word.parse().ok()).collect();
                witness_query_age = numbers.first().copied().unwrap_or_default();
                if let [0..=MAX_WITNESS_QUERY_AGE_SECS, answered, all] = numbers[..] {
                    facts.witnesses = Some((answered, all));
                }
            }
            "minority" => {
                facts.majority_in_doubt =
                    value == "once" && witness_query_age <= WITNESS_RETRY_WINDOW_SECS
            }
            "addresses" => {
                let address = |word: &str| {
                    word.split('/')
                        .next()
                        .and_then(|a| a.parse().ok())
                        .ok_or_else(|| error("an address"))
                };
                facts.addresses =
                    value.split_whitespace().map(address).collect::<Result<_, _>>()?;
            }
            "connected" => {
                let address = |word: &str| {
                    u32::from_str_radix(word, 16).ok().map(|bits| Ipv4Addr::from(bits.swap_bytes()))
                };
                facts.connected.push(
                    address(first)
                        .zip(address(rest))
                        .ok_or_else(|| error("two addresses in hex"))?,
                );
            }
            "ready" => {
                let age = value.parse().map_err(|_| error("the age of a check, in seconds"))?;
                facts.readiness = Some(StandbyReadiness { age, obstacles: Vec::new() });
            }
            "tried" => facts.trial = Some(MasterTrialResult::from_outcome(value)),
            "refuses" => facts.trial.get_or_insert_default().rejections.push(value.to_owned()),
            "account" => {
                let mut words = value.splitn(3, ' ');
                let mut number = || {
                    words
                        .next()
                        .and_then(|word| word.parse().ok())
                        .ok_or_else(|| error("a user's UID and GID"))
                };
                let numbers = (number()?, number()?);
                facts.accounts.insert(words.next().unwrap_or_default().to_owned(), numbers);
            }
            "lacks" => lacks.push(value),
            "warm" => warm_lines.push(value),
            "promoted-warm" => facts.is_master_promoted_warm = true,
            "warm-read-at" => {
                let uptime = value.parse().map_err(|_| error("seconds since the boot"))?;
                facts.warm_standby = WarmStandbyStatus::parse(&warm_lines.join("\n"));
                facts.is_warm_status_stale =
                    facts.warm_standby.as_ref().is_some_and(|status| !status.is_current(uptime));
            }
            "group-commit" => group_commit_lines.push(value),
            "group-commit-read-at" => {
                let uptime = value.parse().map_err(|_| error("seconds since the boot"))?;
                facts.group_commit =
                    GroupCommitStatus::parse(&group_commit_lines.join("\n"), uptime);
            }
            "memory-commit" => memory_commit_lines.push(value),
            "memory-commit-read-at" => {
                let uptime = value.parse().map_err(|_| error("seconds since the boot"))?;
                facts.memory_commit =
                    MemoryCommitStatus::parse(&memory_commit_lines.join("\n"), uptime);
            }
            "code" => facts.codes.add_lines(value),
            "stored" => facts.saved_metadata = Some(value.to_owned()),
            "release" => facts.release = parse_package_version(first).zip(rest.parse().ok()),
            "corruption" => facts.corruption = Some(CorruptionRecord::parse(value)),
            "stale-mount" => facts.stale_mounts.push(value.to_owned()),
            "state-error" => facts.state_error = Some(value.to_owned()),
            "vip-command-error" => facts.failed_vip_event = Some(value.to_owned()),
            "unsent" => facts.failing_alert_recipients.push(value.to_owned()),
            "down" => {
                facts.planned_stop =
                    Some((first.parse().map_err(|_| error("seconds since 1970"))?, rest.to_owned()))
            }
            "hold" => {
                let seconds_left = first.parse().map_err(|_| error("seconds left of a pause"))?;
                facts.hold = Some(TimedSuspension {
                    seconds_left,
                    reason: rest.to_owned(),
                    set_by: String::new(),
                });
            }
            "hold-by" => {
                if let Some(hold) = &mut facts.hold {
                    value.clone_into(&mut hold.set_by);
                }
            }
            _ => return Err(error("a known key")),
        }
    }

    for line in lacks {
        facts
            .readiness
            .get_or_insert_default()
            .obstacles
            .extend(PromotionObstacle::parse(line, &facts.codes));
    }
    Ok(facts)
}

#[cfg(test)]
mod tests {
    use agent_status::{ConfigProblem, VolumeProblem};

    use super::*;
    use crate::fact::testing::{FakeNodeDir, run_shell};

    #[test]
    fn parses_every_kind_of_state_line() {
        let facts = parse_ha_agent_facts("wish master\nhealth 0\nholding yes\n").unwrap();
        assert_eq!(facts.healthy, Some(true));
        assert!(facts.holds_votes && !facts.has_newest_data && facts.hold.is_none());
        assert!(
            parse_ha_agent_facts("newest yes\n").unwrap().has_newest_data
                && parse_ha_agent_facts("older yes\n").unwrap().peer_has_newer_data
        );

        let witnesses = |text: &str| parse_ha_agent_facts(text).unwrap().witnesses;
        assert_eq!(
            [
                witnesses("witnesses 61 1 3\n"),
                witnesses("witnesses 900 1 3\n"),
                witnesses("witnesses 5\n")
            ],
            [Some((1, 3)), None, None]
        );

        let in_doubt = |text: &str| parse_ha_agent_facts(text).unwrap().majority_in_doubt;
        assert_eq!(
            [in_doubt("minority once\n"), in_doubt("minority told\n"), in_doubt("")],
            [true, false, false]
        );

        let after = |seconds: u64| in_doubt(&format!("witnesses {seconds} 1 3\nminority once\n"));
        assert!(after(70) && !after(100), "it did not ask again");
        let moved = parse_ha_agent_facts(
            "addresses 10.0.0.1/24 10.0.0.2/32\nconnected 0100000A 0900000A\n",
        )
        .unwrap();
        assert_eq!(moved.addresses, [Ipv4Addr::new(10, 0, 0, 1), Ipv4Addr::new(10, 0, 0, 2)]);
        assert_eq!(moved.connected, [(Ipv4Addr::new(10, 0, 0, 1), Ipv4Addr::new(10, 0, 0, 9))]);

        let held = parse_ha_agent_facts("hold 95 new switch\nhold-by ann@desk\n").unwrap();
        assert_eq!(
            held.hold,
            Some(TimedSuspension {
                seconds_left: 95,
                reason: "new switch".into(),
                set_by: "ann@desk".into()
            })
        );

        let full = parse_ha_agent_facts("space full 3 505 0\n").unwrap().space.unwrap();
        assert_eq!(
            (full.state, full.free_mib, full.reserve_mib),
            (crate::fact::ha_report::SpaceState::Full, 3, 0)
        );

        let lacking = |text: &str| {
            parse_ha_agent_facts(text).unwrap().space.and_then(|space| space.needed_mib)
        };
        assert_eq!(
            [lacking("space low 800 2000 100\n"), lacking("space low 800 2000 100\ntight 900\n")],
            [None, Some(900)]
        );
        assert_eq!(lacking("tight 900\n"), None);

        let tried = parse_ha_agent_facts(
            "tried fails\n\
             refuses mfsmaster would not start: no exports defined !!!\n\
             account 998 997 shop\n",
        )
        .unwrap();
        assert_eq!(
            tried.trial.unwrap().rejections,
            ["mfsmaster would not start: no exports defined !!!"]
        );
        assert_eq!(tried.accounts.get("shop"), Some(&(998, 997)));

        let untried = parse_ha_agent_facts("tried untried 90000 KiB of memory are available\n")
            .unwrap()
            .trial
            .unwrap();
        assert_eq!(
            (untried.skipped_reason.as_deref(), untried.rejections.len()),
            (Some("90000 KiB of memory are available"), 0)
        );

        let ready = parse_ha_agent_facts("ready 41\nlacks account there is no user mfs\n")
            .unwrap()
            .readiness
            .unwrap();
        assert_eq!(
            (ready.age, ready.obstacles[0].kind.as_str(), ready.obstacles[0].reason.as_str()),
            (41, "account", "there is no user mfs")
        );

        let unsent = parse_ha_agent_facts("unsent ops@example.com\nunsent webhook\n")
            .unwrap()
            .failing_alert_recipients;
        assert_eq!(unsent, ["ops@example.com", "webhook"]);
        assert!(parse_ha_agent_facts("hold soon x\n").is_err());
        assert!(parse_ha_agent_facts("surprise\n").is_err());
    }

    /// `failover --force` and `provision` decide from these state files whether older data may be
    /// served.
    #[test]
    fn unreadable_state_file_does_not_count_as_absent() {
        let observe = |damage: &dyn Fn(&FakeNodeDir)| {
            let dir = FakeNodeDir::with_files(&[("var/other", "")]);
            damage(&dir);
            let script = ha_agent_probe()
                .script
                .replace("/var/lib/mfs-ha", &dir.path_of("var"))
                .replace("/run/mfs-ha", &dir.path_of("run"));
            let facts = parse_ha_agent_facts(&run_shell(&script)).unwrap();
            (facts.has_older_data(), facts.has_newest_data)
        };

        assert_eq!(observe(&|_| ()), (false, false));
        assert_eq!(observe(&|dir| dir.write("var/older", "")), (false, false));
        // A directory fails when it is read, and a link to itself when it is examined.
        assert_eq!(observe(&|dir| dir.write("var/older/x", "")), (true, false));
        assert_eq!(observe(&|dir| dir.symlink("var/older", "older")), (true, false));
        assert_eq!(observe(&|dir| dir.symlink("var/newest", "newest")), (false, true));
        assert_eq!(observe(&|dir| dir.symlink("var/holding", "holding")), (false, true));
    }

    #[test]
    fn status_codes_are_read_with_their_messages() {
        let dir = FakeNodeDir::with_files(&[
            ("run/health", "1\n"),
            ("run/why", "cut off \n"),
            ("run/why.codes", "no-quorum cut off\n"),
            ("run/ready", "1\nvolume busy\nvolume broken\n"),
            ("run/ready.codes", "mount-point-in-use busy\ndisk-unreadable broken\n"),
            ("run/tried.codes", "export-ignored line 4\n"),
        ]);
        let observe = || {
            parse_ha_agent_facts(&run_shell(
                &ha_agent_probe().script.replace("/run/mfs-ha", &dir.path_of("run")),
            ))
            .unwrap()
        };

        let facts = observe();
        assert_eq!(facts.unhealthy_reason(), Some(UnhealthyReason::NoQuorum));
        assert_eq!(facts.codes.classify::<ConfigProblem>("line 4"), ConfigProblem::ExportIgnored);
        let problems: Vec<_> = facts
            .readiness
            .unwrap()
            .obstacles
            .iter()
            .filter_map(|lack| lack.volume_problem)
            .collect();

        assert_eq!(problems, [VolumeProblem::MountPointInUse, VolumeProblem::DiskUnreadable]);
        // A released version replaces the message and leaves the code.
        dir.write("run/why", "stopped on purpose since 2026 by ann: new rack\n");
        assert_eq!(observe().unhealthy_reason(), Some(UnhealthyReason::StoppedByOperator));

        dir.write("run/health", "0\n");
        assert_eq!(observe().unhealthy_reason(), None);
    }

    #[test]
    fn the_status_of_the_warm_standby_is_read_with_its_age() {
        let dir = FakeNodeDir::with_files(&[("uptime", "130.57 99.0\n")]);
        let script = ha_agent_probe()
            .script
            .replace("/run/mfs-ha", &dir.path_of("run"))
            .replace("/proc/uptime", &dir.path_of("uptime"));
        let observe = || {
            let facts = parse_ha_agent_facts(&run_shell(&script)).unwrap();
            (facts.warm_standby, facts.is_warm_status_stale)
        };
        assert_eq!(observe(), (None, false));

        for (updated_at, is_stale) in [(100, false), (99, true)] {
            // The reason has a backslash, and the last line has no line feed.
            let text = format!(
                "state=replay-failed\n\
                 reason=cannot create a\\nb\n\
                 updated_at={updated_at}\n\
                 load_ms=2100"
            );
            dir.write("run/warm-standby", &text);
            assert_eq!(observe(), (Some(WarmStandbyStatus::parse(&text).unwrap()), is_stale));
        }

        dir.write("run/warm-standby", "state=of-a-newer-version\nupdated_at=130\n");
        assert_eq!(observe(), (None, false));
    }

    #[test]
    fn the_status_of_memory_commit_counts_until_it_is_outdated() {
        let dir = FakeNodeDir::with_files(&[("uptime", "130.57 99.0\n")]);
        let script = ha_agent_probe()
            .script
            .replace("/run/mfs-ha", &dir.path_of("run"))
            .replace("/proc/uptime", &dir.path_of("uptime"));

        for (updated_at, is_current) in [(100, true), (99, false)] {
            let text = format!(
                "state=awaiting-tail\nreason=\nupdated_at={updated_at}\ntotal=0 0 0\nrecent=0 0 0"
            );
            dir.write("run/memory-commit", &text);

            let facts = parse_ha_agent_facts(&run_shell(&script)).unwrap();
            assert_eq!(facts.awaits_tail(), is_current);
        }
    }

    #[test]
    fn health_ends_with_a_lease_of_the_installed_version() {
        let dir = FakeNodeDir::with_files(&[("run/health", "0\n"), ("installed", "")]);
        let script = ha_agent_probe().script.replace("/run/mfs-ha", &dir.path_of("run"));
        let script = ["/usr/local/sbin/mfs-ha", "/usr/local/lib/mfs-ha/program"]
            .iter()
            .fold(script, |script, path| script.replace(path, &dir.path_of("installed")));
        let installed =
            run_shell(&format!("stat -c %Y {}", dir.path_of("installed"))).trim().to_owned();
        let observe = |lease: String| {
            dir.write("run/lease", &lease);
            let facts = parse_ha_agent_facts(&run_shell(&script)).unwrap();
            (facts.healthy, facts.unhealthy_reason)
        };
        assert_eq!(
            observe(format!("1 {installed} {installed}\n")),
            (Some(false), LEASE_EXPIRED_MESSAGE.to_owned())
        );

        for lease in [
            format!("99999999999 {installed} {installed}\n"),
            format!("1 7 {installed}\n"),
            format!("1 {installed} 7\n"),
        ] {
            assert_eq!(observe(lease), (Some(true), String::new()));
        }
    }

    #[test]
    fn abandoned_switchover_expires_after_three_hours() {
        let dir = tempfile::tempdir().unwrap();
        let run = dir.path().display().to_string();
        let target_after = |age: &str| {
            let setup = format!(
                "echo 'node2 run-7' >{run}/switchover; touch -d '{age} ago' {run}/switchover\n"
            );
            parse_ha_agent_facts(&run_shell(
                &(setup + &ha_agent_probe().script.replace("/run/mfs-ha", &run)),
            ))
            .unwrap()
            .switchover_target
        };
        assert_eq!(target_after("170 minutes"), Some("node2".to_owned()));
        assert_eq!(target_after("2 weeks"), None);
    }

    #[test]
    fn a_record_of_corruption_counts_even_if_it_cannot_be_read() {
        let dir = tempfile::tempdir().unwrap();
        let var = dir.path().display().to_string();
        let after = |make: &str| {
            parse_ha_agent_facts(&run_shell(&format!(
                "{make}\n{}",
                ha_agent_probe().script.replace("/var/lib/mfs-ha", &var)
            )))
            .unwrap()
            .corruption
        };

        assert_eq!(after(":"), None);
        let record = after(&format!(
            "echo '1795342933 m1 XFS (drbd0): Unmount and run xfs_repair' >{var}/corruption"
        ))
        .unwrap();
        assert_eq!(
            (record.origin.unwrap().1.as_str(), record.message.as_str()),
            ("m1", "XFS (drbd0): Unmount and run xfs_repair")
        );
        assert_eq!(
            after(&format!("rm {var}/corruption; mkdir {var}/corruption")).unwrap().origin,
            None
        );
    }

    #[test]
    fn probe_runs_on_this_machine() {
        // This machine may be a master, so the probe reads an empty directory instead of its state.
        let dir = FakeNodeDir::with_files(&[]);
        let script = ha_agent_probe()
            .script
            .replace("/var/lib/mfs-ha", &dir.path_of("var"))
            .replace("/run/mfs-ha", &dir.path_of("run"));
        assert_eq!(parse_ha_agent_facts(&run_shell(&script)).unwrap().requested_role, None);
    }

    #[test]
    fn the_rollback_marker_counts_whatever_it_holds() {
        for (file, expected) in [
            ("var/other", false),
            ("var/rolled-back", true),
            ("var/rolled-back/x", true),
            ("run/rolled-back", true),
        ] {
            let dir = FakeNodeDir::with_files(&[
                (file, if file.starts_with("run") { "7\n" } else { "" }),
                ("var/peer-checkpoint", "3 10 7 5 5\n"),
            ]);
            let script = ha_agent_probe()
                .script
                .replace("/var/lib/mfs-ha", &dir.path_of("var"))
                .replace("/run/mfs-ha", &dir.path_of("run"));
            let facts = parse_ha_agent_facts(&run_shell(&script)).unwrap();
            assert_eq!(
                (facts.is_disk_rolled_back, facts.peer_witness_epoch),
                (expected, 3),
                "{file}"
            );
        }
    }
}
