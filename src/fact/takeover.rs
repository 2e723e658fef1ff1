//! The takeover's own state on a master: what `mfs-ha` left in its files.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use agent_status::{MessageCodes, UnhealthyReason};

use super::capability::version_of_package;
use super::ha_report::{Lack, Pause, Ready, Space, Tried};
use super::{FactError, HostFacts, LISTED, Question};
use crate::inventory::layout::moosefs;
use crate::inventory::layout::takeover::{HA_CONF, HA_UNIT, KEEPALIVED_UNIT};
use crate::inventory::model::{Cluster, Node};
use crate::protocol::Version;

const NAME: &str = "takeover";

/// Facts of one master's takeover.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Takeover {
    /// The role that keepalived requested last: `master`, `backup`, `fault`, `stop`, `undecided`.
    pub wish: Option<String>,
    /// Whether the agent calls this node healthy; `None` when it does not run.
    pub healthy: Option<bool>,
    /// What the agent says is wrong.
    pub why: String,
    /// The status codes of the agent's messages; empty if the agent is of a released version.
    pub codes: MessageCodes,
    /// Whether this node holds the votes.
    pub holding: bool,
    /// Whether it went on alone since the other master was shut down, and both are not in sync again.
    pub newest: bool,
    /// Whether the other master's disk went on without this one, and both are not in sync again.
    pub older: bool,
    /// How many witnesses answered it lately, and of how many: asked at least every five minutes while both masters are in sync.
    pub witnesses: Option<(u64, u64)>,
    /// Whether that was no majority for the first time: it asks again within a minute.
    pub majority_in_doubt: bool,
    /// Virtual addresses that this master has added since its boot.
    pub addresses: Vec<Ipv4Addr>,
    /// Who is connected to which address of this master: own and other address. Only where it has added more than one virtual address.
    pub connected: Vec<(Ipv4Addr, Ipv4Addr)>,
    /// The node a switchover was asked to go to from here, until its end has been seen, or for three hours.
    pub switchover: Option<String>,
    /// Stopped on purpose: since when (seconds since 1970), and why.
    pub down: Option<(u64, String)>,
    /// What the volume held after the last planned stop: `whole VERSION ID`, `torn WHY`.
    pub stored: Option<String>,
    /// The release of mfsmaster that served here last, and when it was started (seconds since 1970).
    pub release: Option<(Version, u64)>,
    pub hold: Option<Pause>,
    /// Space of the metadata volume, on the active node.
    pub space: Option<Space>,
    /// What the standby's last look at all that a promotion will need found; `None` on the active node, where it has not looked
    /// yet, and where the script is an earlier one.
    pub ready: Option<Ready>,
    /// What mfsmaster made of this node's configuration; `None` where the script is an earlier one, or has not tried yet.
    pub tried: Option<Tried>,
    /// Users that exports name, with the numbers of user and group that they have on this node.
    pub accounts: BTreeMap<String, (u32, u32)>,
    /// Receivers of alerts, or `webhook`, for which the last tries of more than ten minutes failed.
    pub unsent: Vec<String>,
    /// Why the agent cannot read one of its state files.
    pub state_error: Option<String>,
    /// Corruption of the metadata file system that has not been repaired.
    pub corruption: Option<CorruptionRecord>,
}

/// A master's record of the first report in which XFS called the metadata file system corrupt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CorruptionRecord {
    /// When and on which master it was reported; `None` if the record is damaged.
    pub origin: Option<(jiff::Timestamp, String)>,
    pub message: String,
}

impl CorruptionRecord {
    /// Parses `SECONDS NODE MESSAGE`. A record of any other form counts too.
    pub fn parse(line: &str) -> Self {
        let whole = || {
            let (seconds, rest) = line.split_once(' ')?;
            let (node, message) = rest.split_once(' ')?;
            let time = jiff::Timestamp::from_second(seconds.parse().ok()?).ok()?;
            Some(Self { origin: Some((time, node.to_owned())), message: message.to_owned() })
        };
        whole().unwrap_or_else(|| Self { origin: None, message: line.to_owned() })
    }
}

impl Takeover {
    /// Why the agent reports this node as unhealthy; `None` if the node is healthy or the agent does not run.
    pub fn unhealthy_reason(&self) -> Option<UnhealthyReason> {
        (self.healthy == Some(false)).then(|| self.codes.classify(&self.why))
    }

    /// Whether the other master's disk has newer data, and no person has let these count since.
    pub fn has_older_data(&self) -> bool {
        self.older && !self.holding
    }
}

/// Whether the takeover decides the roles there. Its worker alone is enough: without keepalived it undoes what others promote or mount.
pub fn decides(facts: &HostFacts) -> bool {
    [KEEPALIVED_UNIT, HA_UNIT].iter().any(|unit| facts.units.get(unit).is_active())
}

/// The port the master serves clients on.
pub fn master_port(cluster: &Cluster) -> u16 {
    moosefs::master_port(cluster, "MATOCL_LISTEN_PORT", moosefs::CLIENT_PORT)
}

/// The address of its own that a master's takeover knows.
pub fn known_address(facts: &HostFacts) -> Option<Ipv4Addr> {
    known(facts, "ADDRESS=")
}

/// The virtual address that a master's takeover knows.
pub fn known_vip(facts: &HostFacts) -> Option<Ipv4Addr> {
    known(facts, "VIP=")
}

/// Whether a master's takeover brings this virtual address. In the middle of its change it brings two.
pub fn brings(facts: &HostFacts, vip: Ipv4Addr) -> bool {
    [known_vip(facts), known(facts, "NEXT_VIP=")].contains(&Some(vip))
}

fn known(facts: &HostFacts, key: &str) -> Option<Ipv4Addr> {
    let value = facts.files.content(HA_CONF)?.lines().find_map(|line| line.strip_prefix(key))?;
    value.split('/').next()?.parse().ok()
}

/// That address, where the machine has another one now: until `provision` the master neither serves nor replicates.
pub fn lost_address(node: &Node, facts: &HostFacts) -> Option<Ipv4Addr> {
    known_address(facts).filter(|known| *known != node.address && !facts.network.has(*known))
}

/// Asks a master.
pub fn ask() -> Question {
    Question { name: NAME.to_owned(), script: format!("{LISTED}{SCRIPT}") }
}

/// Seconds after which the last question to the witnesses tells nothing any more.
const ASKED_WITHIN: u64 = 400;
/// Seconds after which the agent has asked again, if it does: it asks nobody while the masters are not in sync.
const ASKED_AGAIN: u64 = 90;

const SCRIPT: &str = r#"if [ -r /run/mfs-ha/ready ]; then
  read -r now _ </proc/uptime
  { read -r at && echo "ready $((${now%.*} - at))"; while read -r lack; do echo "lacks $lack"; done; } </run/mfs-ha/ready
fi
if [ -r /run/mfs-ha/tried ]; then
  { read -r _ tried && echo "tried $tried"; while read -r refused; do echo "refuses $refused"; done; } </run/mfs-ha/tried
fi
users=$(sed -n 's/^[^#]*[[:blank:],]map\(all\|root\)=\([A-Za-z_][^:,[:space:]]*\).*/\2/p' /etc/mfs/mfsexports.cfg 2>/dev/null)
[ -z "$users" ] || timeout 5 getent passwd $users | while IFS=: read -r user _ uid gid _; do echo "account $uid $gid $user"; done
if [ -r /run/mfs-ha/witnesses ] && read -r at answered </run/mfs-ha/witnesses; then
  read -r now _ </proc/uptime
  echo "witnesses $((${now%.*} - at)) $answered"
fi
for fact in wish health why space tight minority state-error; do
  if [ -r "/run/mfs-ha/$fact" ] && read -r value <"/run/mfs-ha/$fact"; then echo "$fact $value"; fi
done
for fact in why ready tried; do
  if [ -r "/run/mfs-ha/$fact.codes" ]; then while read -r value; do echo "code $value"; done <"/run/mfs-ha/$fact.codes"; fi
done
# Whoever was cut off from a switchover goes on with it soon: the longest one takes more than two hours, to load the metadata. Weeks later
# the next one would move nothing, and report that it is done.
if [ -s /run/mfs-ha/switchover ] && [ -z "$(find /run/mfs-ha/switchover -mmin +180)" ]; then
  read -r value </run/mfs-ha/switchover && echo "switchover $value"
fi
if [ -r /run/mfs-ha/addresses ] && read -r value </run/mfs-ha/addresses && [ -n "$value" ]; then
  echo "addresses $value"
  case $value in *' '*)
    sed -n 's/^ *[0-9]*: \([0-9A-F]*\):[0-9A-F]* \([0-9A-F]*\):[0-9A-F]* 01 .*/connected \1 \2/p' /proc/net/tcp | sort -u ;;
  esac
fi
# A disk that can only be read keeps the note of votes that were released.
if [ -s /run/mfs-ha/holding ] || {
  [ -s /var/lib/mfs-ha/holding ] && [ "$(cat /var/lib/mfs-ha/holding)" != "$(cat /run/mfs-ha/released 2>/dev/null)" ]
}; then echo 'holding yes'; fi
# Nor does it take a note, or forget one: the newer one is under /run.
for fact in newest older; do
  { [ -r "/run/mfs-ha/$fact" ] && read -r value <"/run/mfs-ha/$fact"; } ||
    { [ -r "/var/lib/mfs-ha/$fact" ] && read -r value <"/var/lib/mfs-ha/$fact"; } || value=no
  [ "$value" = no ] || echo "$fact yes"
done
# A note that exists and cannot be read counts as the answer that allows less. Unreadable votes prove nothing, but may mean the newest data.
for note in older:older newest:newest holding:newest; do
  file=/var/lib/mfs-ha/${note%:*}
  { [ -r "/run/mfs-ha/${note%:*}" ] && read -r value <"/run/mfs-ha/${note%:*}"; } || { [ -r "$file" ] && read -r value <"$file"; } ||
    ! listed "$file" || cat "$file" >/dev/null || echo "${note#*:} yes"
done 2>/dev/null
for fact in down stored release; do
  if [ -r "/var/lib/mfs-ha/$fact" ] && read -r value <"/var/lib/mfs-ha/$fact"; then echo "$fact $value"; fi
done
for record in /run/mfs-ha/corruption /var/lib/mfs-ha/corruption; do
  [ ! -e "$record" ] || echo "corruption $(head -n 1 "$record" 2>&1)"
done
if [ -r /run/mfs-ha/hold ]; then
  { read -r until why; read -r by; } </run/mfs-ha/hold
  read -r now _ </proc/uptime
  case $until in ''|*[!0-9]*) ;; *) if [ "$until" -gt "${now%.*}" ]; then echo "hold $((until - ${now%.*})) $why"; echo "hold-by $by"; fi ;; esac
fi
for way in /run/mfs-alert/way/*; do
  if [ -r "$way/fails" ] && read -r fails <"$way/fails" && [ "$fails" -ge 7 ]; then echo "unsent ${way##*/}"; fi
done
:
"#;

pub fn parse(answer: &str) -> Result<Takeover, FactError> {
    let mut takeover = Takeover::default();
    let (mut asked, mut lacks) = (0, Vec::new());
    for line in answer.lines().filter(|l| !l.is_empty()) {
        let (key, value) = line.split_once(' ').unwrap_or((line, ""));
        let (first, rest) = value.split_once(' ').unwrap_or((value, ""));
        let wrong = |what: &str| FactError::new(NAME, what, line);
        match key {
            "wish" => takeover.wish = Some(value.to_owned()),
            "health" => takeover.healthy = Some(value == "0"),
            "why" => value.clone_into(&mut takeover.why),
            "switchover" => takeover.switchover = value.split_whitespace().next().map(str::to_owned),
            "space" => takeover.space = Space::parse(value),
            "tight" => {
                if let Some(space) = &mut takeover.space {
                    space.needed_mib = value.parse().ok();
                }
            }
            "holding" => takeover.holding = true,
            "newest" => takeover.newest = true,
            "older" => takeover.older = true,
            "witnesses" => {
                let numbers: Vec<u64> = value.split_whitespace().filter_map(|word| word.parse().ok()).collect();
                asked = numbers.first().copied().unwrap_or_default();
                if let [0..=ASKED_WITHIN, answered, all] = numbers[..] {
                    takeover.witnesses = Some((answered, all));
                }
            }
            "minority" => takeover.majority_in_doubt = value == "once" && asked <= ASKED_AGAIN,
            "addresses" => {
                let address = |word: &str| word.split('/').next().and_then(|a| a.parse().ok()).ok_or_else(|| wrong("an address"));
                takeover.addresses = value.split_whitespace().map(address).collect::<Result<_, _>>()?;
            }
            "connected" => {
                let address = |word: &str| u32::from_str_radix(word, 16).ok().map(|bits| Ipv4Addr::from(bits.swap_bytes()));
                takeover.connected.push(address(first).zip(address(rest)).ok_or_else(|| wrong("two addresses in hex"))?);
            }
            "ready" => {
                let age = value.parse().map_err(|_| wrong("the age of a look, in seconds"))?;
                takeover.ready = Some(Ready { age, lacks: Vec::new() });
            }
            "tried" => takeover.tried = Some(Tried::read(value)),
            "refuses" => takeover.tried.get_or_insert_default().refused.push(value.to_owned()),
            "account" => {
                let mut words = value.splitn(3, ' ');
                let mut number = || words.next().and_then(|word| word.parse().ok()).ok_or_else(|| wrong("the numbers of a user"));
                let numbers = (number()?, number()?);
                takeover.accounts.insert(words.next().unwrap_or_default().to_owned(), numbers);
            }
            "lacks" => lacks.push(value),
            "code" => takeover.codes.add_lines(value),
            "stored" => takeover.stored = Some(value.to_owned()),
            "release" => takeover.release = version_of_package(first).zip(rest.parse().ok()),
            "corruption" => takeover.corruption = Some(CorruptionRecord::parse(value)),
            "state-error" => takeover.state_error = Some(value.to_owned()),
            "unsent" => takeover.unsent.push(value.to_owned()),
            "down" => takeover.down = Some((first.parse().map_err(|_| wrong("seconds since 1970"))?, rest.to_owned())),
            "hold" => {
                let left = first.parse().map_err(|_| wrong("seconds left of a hold"))?;
                takeover.hold = Some(Pause { left, why: rest.to_owned(), by: String::new() });
            }
            "hold-by" => {
                if let Some(hold) = &mut takeover.hold {
                    value.clone_into(&mut hold.by);
                }
            }
            _ => return Err(wrong("a known key")),
        }
    }
    for line in lacks {
        takeover.ready.get_or_insert_default().lacks.extend(Lack::read(line, &takeover.codes));
    }
    Ok(takeover)
}

#[cfg(test)]
mod tests {
    use agent_status::{ConfigProblem, VolumeProblem};

    use super::*;
    use crate::fact::testing::{Folder, printed};

    #[test]
    fn a_serving_master() {
        let facts = parse("wish master\nhealth 0\nholding yes\n").unwrap();
        assert_eq!(facts.healthy, Some(true));
        assert!(facts.holding && !facts.newest && facts.hold.is_none());
        assert!(parse("newest yes\n").unwrap().newest && parse("older yes\n").unwrap().older);
        let witnesses = |text: &str| parse(text).unwrap().witnesses;
        assert_eq!(
            [witnesses("witnesses 61 1 3\n"), witnesses("witnesses 900 1 3\n"), witnesses("witnesses 5\n")],
            [Some((1, 3)), None, None]
        );
        let in_doubt = |text: &str| parse(text).unwrap().majority_in_doubt;
        assert_eq!([in_doubt("minority once\n"), in_doubt("minority told\n"), in_doubt("")], [true, false, false]);
        let after = |seconds: u64| in_doubt(&format!("witnesses {seconds} 1 3\nminority once\n"));
        assert!(after(70) && !after(100), "it did not ask again");
        let moved = parse("addresses 10.0.0.1/24 10.0.0.2/32\nconnected 0100000A 0900000A\n").unwrap();
        assert_eq!(moved.addresses, [Ipv4Addr::new(10, 0, 0, 1), Ipv4Addr::new(10, 0, 0, 2)]);
        assert_eq!(moved.connected, [(Ipv4Addr::new(10, 0, 0, 1), Ipv4Addr::new(10, 0, 0, 9))]);
        let held = parse("hold 95 new switch\nhold-by ann@desk\n").unwrap();
        assert_eq!(held.hold, Some(Pause { left: 95, why: "new switch".into(), by: "ann@desk".into() }));
        let full = parse("space full 3 505 0\n").unwrap().space.unwrap();
        assert_eq!((full.state, full.free_mib, full.reserve_mib), (crate::fact::ha_report::SpaceState::Full, 3, 0));
        let lacking = |text: &str| parse(text).unwrap().space.and_then(|space| space.needed_mib);
        assert_eq!([lacking("space low 800 2000 100\n"), lacking("space low 800 2000 100\ntight 900\n")], [None, Some(900)]);
        assert_eq!(lacking("tight 900\n"), None);
        let tried = parse("tried fails\nrefuses mfsmaster would not start: no exports defined !!!\naccount 998 997 shop\n").unwrap();
        assert_eq!(tried.tried.unwrap().refused, ["mfsmaster would not start: no exports defined !!!"]);
        assert_eq!(tried.accounts.get("shop"), Some(&(998, 997)));
        let untried = parse("tried untried 90000 KiB of memory are available\n").unwrap().tried.unwrap();
        assert_eq!((untried.untried.as_deref(), untried.refused.len()), (Some("90000 KiB of memory are available"), 0));
        let ready = parse("ready 41\nlacks account there is no user mfs\n").unwrap().ready.unwrap();
        assert_eq!((ready.age, ready.lacks[0].kind.as_str(), ready.lacks[0].why.as_str()), (41, "account", "there is no user mfs"));
        let unsent = parse("unsent ops@example.com\nunsent webhook\n").unwrap().unsent;
        assert_eq!(unsent, ["ops@example.com", "webhook"]);
        assert!(parse("hold soon x\n").is_err());
        assert!(parse("surprise\n").is_err());
    }

    /// `failover --force` and `provision` decide by these notes whether older data may be served.
    #[test]
    fn a_note_that_cannot_be_read_does_not_count_as_absent() {
        let observe = |damage: &dyn Fn(&Folder)| {
            let dir = Folder::with(&[("var/other", "")]);
            damage(&dir);
            let script = ask().script.replace("/var/lib/mfs-ha", &dir.at("var")).replace("/run/mfs-ha", &dir.at("run"));
            let facts = parse(&printed(&script)).unwrap();
            (facts.has_older_data(), facts.newest)
        };
        assert_eq!(observe(&|_| ()), (false, false));
        assert_eq!(observe(&|dir| dir.put("var/older", "")), (false, false));
        // A directory fails when it is read, and a link to itself when it is examined.
        assert_eq!(observe(&|dir| dir.put("var/older/x", "")), (true, false));
        assert_eq!(observe(&|dir| dir.link("var/older", "older")), (true, false));
        assert_eq!(observe(&|dir| dir.link("var/newest", "newest")), (false, true));
        assert_eq!(observe(&|dir| dir.link("var/holding", "holding")), (false, true));
    }

    #[test]
    fn status_codes_are_read_with_their_messages() {
        let dir = Folder::with(&[
            ("run/health", "1\n"),
            ("run/why", "cut off \n"),
            ("run/why.codes", "no-quorum cut off\n"),
            ("run/ready", "1\nvolume busy\nvolume broken\n"),
            ("run/ready.codes", "mount-point-in-use busy\ndisk-unreadable broken\n"),
            ("run/tried.codes", "export-ignored line 4\n"),
        ]);
        let observe = || parse(&printed(&ask().script.replace("/run/mfs-ha", &dir.at("run")))).unwrap();
        let facts = observe();
        assert_eq!(facts.unhealthy_reason(), Some(UnhealthyReason::NoQuorum));
        assert_eq!(facts.codes.classify::<ConfigProblem>("line 4"), ConfigProblem::ExportIgnored);
        let problems: Vec<_> = facts.ready.unwrap().lacks.iter().filter_map(|lack| lack.volume_problem).collect();
        assert_eq!(problems, [VolumeProblem::MountPointInUse, VolumeProblem::DiskUnreadable]);
        // A released version replaces the message and leaves the code.
        dir.put("run/why", "stopped on purpose since 2026 by ann: new rack\n");
        assert_eq!(observe().unhealthy_reason(), Some(UnhealthyReason::StoppedByOperator));
        dir.put("run/health", "0\n");
        assert_eq!(observe().unhealthy_reason(), None);
    }

    #[test]
    fn a_switchover_that_nobody_went_on_with_is_over_after_three_hours() {
        let dir = tempfile::tempdir().unwrap();
        let run = dir.path().display().to_string();
        let to = |age: &str| {
            let made = format!("echo 'node2 run-7' >{run}/switchover; touch -d '{age} ago' {run}/switchover\n");
            parse(&printed(&(made + &ask().script.replace("/run/mfs-ha", &run)))).unwrap().switchover
        };
        assert_eq!(to("170 minutes"), Some("node2".to_owned()));
        assert_eq!(to("2 weeks"), None);
    }

    #[test]
    fn a_record_of_corruption_counts_even_if_it_cannot_be_read() {
        let dir = tempfile::tempdir().unwrap();
        let var = dir.path().display().to_string();
        let after = |make: &str| parse(&printed(&format!("{make}\n{}", ask().script.replace("/var/lib/mfs-ha", &var)))).unwrap().corruption;
        assert_eq!(after(":"), None);
        let record = after(&format!("echo '1795342933 m1 XFS (drbd0): Unmount and run xfs_repair' >{var}/corruption")).unwrap();
        assert_eq!((record.origin.unwrap().1.as_str(), record.message.as_str()), ("m1", "XFS (drbd0): Unmount and run xfs_repair"));
        assert_eq!(after(&format!("rm {var}/corruption; mkdir {var}/corruption")).unwrap().origin, None);
    }

    #[test]
    fn the_question_runs_here() {
        let facts = parse(&printed(&ask().script)).unwrap();
        assert_eq!(facts.wish, None, "no takeover runs on a machine that tests");
    }
}
