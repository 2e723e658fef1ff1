//! The core and the scripts that the nodes run are given the same random states. Where they judge them differently, one of them has a fault.
#![allow(clippy::unwrap_used, clippy::panic, clippy::print_stdout)]

use std::fmt::Write;
use std::process::Command;

use simulator::random::Random;
use takeover::{Core, Disk, Link, Lists, Memory, Ms, Notes, Reason, Role, Seen, Wish};

const STATES: usize = 2_000;
/// The uptime at which all of them are judged.
const NOW: Ms = 5_000_000;

/// The files of `mfs-ha` that judge; they only define functions.
const FILES: &[&str] = &[
    "settings",
    "tools",
    "state",
    "requested-role",
    "pause",
    "planned-stop",
    "switchover",
    "votes",
    "health",
    "pulse",
    "promote",
    "master",
];

struct State {
    lists: Lists,
    yes: u128,
    no: u128,
    seen: Seen,
    notes: Notes,
    memory: Memory,
}

fn any(random: &mut Random) -> State {
    let soon = |random: &mut Random| if random.one_in(4) { NOW + 20_000 } else { 0 };
    let role = random.pick(&[Role::Primary, Role::Primary, Role::Secondary, Role::Secondary, Role::Secondary, Role::Unknown]);
    let link = random.pick(&[
        Link::StandAlone,
        Link::Connecting,
        Link::Connecting,
        Link::Connected,
        Link::Connected,
        Link::Connected,
        Link::Syncing,
    ]);
    let disks = [Disk::Missing, Disk::Inconsistent, Disk::Outdated, Disk::Consistent, Disk::UpToDate, Disk::UpToDate, Disk::UpToDate];
    let connected = matches!(link, Link::Connected | Link::Syncing);
    let peer_disk = random.pick(if connected { &disks } else { &[Disk::Inconsistent, Disk::Outdated, Disk::Unknown, Disk::Unknown] });
    let listens = role == Role::Primary && !random.one_in(4);
    let mounted = listens || (role == Role::Primary && random.one_in(2));
    let seen = Seen {
        role,
        link,
        peer_role: if connected { random.pick(&[Role::Primary, Role::Secondary]) } else { Role::Unknown },
        disk: random.pick(&disks),
        peer_disk,
        mounted,
        writable: mounted && !random.one_in(5),
        runs: listens,
        listens,
        ..Seen::default()
    };
    let reasons = [Reason::PeerLost, Reason::PeerStays, Reason::PeerHasVotes, Reason::Other];
    let memory = Memory {
        wish: random.pick(&[Wish::Nothing, Wish::Undecided, Wish::Master, Wish::Master, Wish::Backup, Wish::Fault, Wish::Stop]),
        serving: random.one_in(2),
        quorum: random.pick(&[None, Some((NOW - 5_000, true)), Some((NOW - 5_000, false)), Some((NOW - 60_000, true))]),
        fault: random.one_in(5).then(|| (soon(random), random.pick(&reasons))),
        restarted: random.pick(&[None, None, Some(NOW - 2_000), Some(NOW - 30_000), Some(NOW - 700_000)]),
        hold_until: if random.one_in(6) { NOW + 9_000 } else { 0 },
        restarting_until: if random.one_in(9) { NOW + 9_000 } else { 0 },
        yield_until: soon(random),
        age_asked: true,
        ..Memory::default()
    };
    let notes = Notes { votes: random.one_in(3).then_some(7), down: random.one_in(12), older: random.one_in(6), ..Notes::default() };
    let sets = [0b111, 0b111, 0b1_1111, 0b11, 0b1, 0];
    let lists =
        Lists { now: random.pick(&sets), before: random.one_in(3).then(|| random.pick(&[0b1110, 0b111, 0b11_1000, 0])), earlier: &[] };
    let yes = random.below(64) as u128;
    State { lists, yes, no: random.below(64) as u128 & !yes, seen, notes, memory }
}

/// The state as the scripts have it: variables, and the files in `run`.
fn as_script(state: &State, run: &str) -> String {
    let State { lists, yes, no, seen, notes, memory } = state;
    let names = |set: u128| (0..6).filter(|bit| set >> bit & 1 == 1).map(|bit| format!("w{bit}")).collect::<Vec<_>>().join(" ");
    let role = |role: Role| match role {
        Role::Primary => "Primary",
        Role::Secondary => "Secondary",
        Role::Unknown => "",
    };
    let disk = |disk: Disk| match disk {
        Disk::Missing => "Diskless",
        Disk::Inconsistent => "Inconsistent",
        Disk::Outdated => "Outdated",
        Disk::Unknown => "DUnknown",
        Disk::Consistent => "Consistent",
        Disk::UpToDate => "UpToDate",
    };
    let link = match seen.link {
        Link::StandAlone => "StandAlone",
        Link::Connecting => "WFConnection",
        Link::Connected => "Connected",
        Link::Syncing => "SyncSource",
    };
    let mut text = format!(
        "ROLE='{}' PEER_ROLE='{}' CS={link} DISK={} PEER_DISK={} WITNESSES='{}' EARLIER='{}' here={} good={} port={}\n",
        role(seen.role),
        role(seen.peer_role),
        disk(seen.disk),
        disk(seen.peer_disk),
        names(lists.now),
        lists.before.map_or(String::new(), |list| if list == 0 { "none".to_owned() } else { names(list) }),
        u8::from(!seen.mounted),
        u8::from(!seen.writable),
        u8::from(!seen.listens),
    );
    writeln!(text, "said_yes=' {} ' said_no=' {} ' RUN={run} VAR={run}/var", names(*yes), names(*no)).unwrap();
    std::fs::create_dir_all(format!("{run}/var")).unwrap();
    let file = |name: &str, line: String| std::fs::write(format!("{run}/{name}"), line + "\n").unwrap();
    let wish = match memory.wish {
        Wish::Nothing => None,
        Wish::Undecided => Some("undecided"),
        Wish::Master => Some("master"),
        Wish::Backup => Some("backup"),
        Wish::Fault => Some("fault"),
        Wish::Stop => Some("stop"),
    };
    wish.into_iter().for_each(|wish| file("wish", wish.to_owned()));
    file("serving", u8::from(memory.serving).to_string());
    if let Some((at, quorate)) = memory.quorum {
        file("quorum", format!("{} {}", at / 1_000, if quorate { "yes" } else { "no" }));
    }
    if let Some((until, reason)) = memory.fault {
        let reason = match reason {
            Reason::PeerLost => "promotion failed: the peer is lost: drbdadm primary",
            Reason::PeerStays => "promotion failed: the peer stays primary",
            Reason::PeerHasVotes => "promotion failed: the witnesses name node2, which may serve already",
            Reason::Other => "mfsmaster stopped unexpectedly",
        };
        file("fault", format!("{} {reason}", until / 1_000));
    }
    memory.restarted.into_iter().for_each(|at| file("restarted", (at / 1_000).to_string()));
    for (name, until) in [("hold", memory.hold_until), ("restarting", memory.restarting_until), ("yield", memory.yield_until)] {
        if until > 0 {
            file(name, format!("{} by hand", until / 1_000));
        }
    }
    notes.votes.into_iter().for_each(|token| file("var/holding", token.to_string()));
    if notes.older {
        file("var/older", "node2 has newer data".to_owned());
    }
    if notes.down {
        file("var/down", "1 by hand".to_owned());
    }
    text
}

const QUESTIONS: [&str; 11] = [
    "healthy",
    "by right",
    "quorum seen",
    "votes confirmed",
    "serves",
    "as requested",
    "may restart",
    "agreed, refused, quorate",
    "goes on without",
    "lacks changes",
    "surely newest",
];

fn core_says(state: &State) -> Vec<String> {
    let mut core = Core::new(0, 1, state.lists, state.notes.clone(), state.memory.clone());
    core.see(NOW, &state.seen);
    let verdict = state.lists.judge(state.yes, state.no, state.seen.primary());
    let yes = |yes: bool| if yes { "yes" } else { "no" }.to_owned();
    vec![
        yes(core.what_is_wrong().is_none()),
        yes(core.by_right()),
        yes(core.quorum_seen()),
        yes(core.confirmed()),
        yes(core.serves()),
        yes(core.is_as_requested()),
        yes(core.may_restart()),
        [verdict.agreed, verdict.refused, verdict.quorate].map(|said| if said { "y" } else { "-" }).concat(),
        yes(state.seen.beside_missing_disk()),
        yes(core.lacks_changes()),
        yes(core.surely_newest()),
    ]
}

/// The system is what the state says. Nothing is logged, and nobody is told.
const SYSTEM: &str = "
log() { :; }; alert() { :; }; date() { echo 0; }; put() { echo \"$2\" >\"$1\"; }
snapshot() { [ -n \"$ROLE\" ]; }
mounted() { [ $here -eq 0 ]; }; readable() { [ $good -eq 0 ]; }; listening() { [ $port -eq 0 ]; }
say() { if \"$@\"; then printf 'yes|'; else printf 'no|'; fi; }
judge() {
	voters; TOTAL=0; for witness in $VOTERS; do TOTAL=$((TOTAL + 1)); done
	say check; say by_right; say quorum_seen; say confirmed
	publish_serving; if [ $serving -eq 1 ]; then printf 'yes|'; else printf 'no|'; fi
	say is_as_requested; say may_restart
	judge_votes
	for said in \"$AGREED\" \"$REFUSED\" \"$QUORATE\"; do if [ -n \"$said\" ]; then printf y; else printf -- -; fi; done
	printf '|'
	say goes_on_without; say lacks_changes; say surely_newest; echo
}
";

#[test]
fn the_core_judges_as_the_scripts() {
    // Ten thousand small files.
    let memory = std::path::Path::new("/dev/shm");
    let place = if memory.is_dir() { memory.to_owned() } else { std::env::temp_dir() }.join(format!("core-{}", std::process::id()));
    std::fs::create_dir_all(place.join("proc")).unwrap();
    std::fs::write(place.join("proc/uptime"), format!("{}.00 1.00\n", NOW / 1_000)).unwrap();
    let scripts = concat!(env!("CARGO_MANIFEST_DIR"), "/../../playbooks/files/mfs-ha");
    let mut text: String = FILES.iter().map(|file| std::fs::read_to_string(format!("{scripts}/{file}.sh")).unwrap() + "\n").collect();
    let place_text = place.display();
    write!(text, "PROC={place_text}/proc NODE=node1 PEER=node2\n{SYSTEM}").unwrap();

    let mut random = Random(1);
    let states: Vec<State> = (0..STATES).map(|_| any(&mut random)).collect();
    for (number, state) in states.iter().enumerate() {
        text.push_str(&as_script(state, &format!("{place_text}/{number}")));
        text.push_str("judge\n");
    }
    std::fs::write(place.join("script"), text).unwrap();
    let out = Command::new("sh").arg(place.join("script")).output().unwrap();
    std::fs::remove_dir_all(&place).unwrap();
    let (said, errors) = (String::from_utf8_lossy(&out.stdout), String::from_utf8_lossy(&out.stderr));
    assert!(errors.is_empty() && said.lines().count() == STATES, "{} lines: {}", said.lines().count(), &errors[..errors.len().min(2000)]);

    let mut wrong = Vec::new();
    for (state, line) in states.iter().zip(said.lines()) {
        for ((question, core), script) in QUESTIONS.iter().zip(core_says(state)).zip(line.split('|')) {
            if core != script {
                wrong.push(format!(
                    "{question}: the core says {core}, the scripts {script}: {:?} {:?} {:?} {:?}",
                    state.seen, state.notes, state.memory, state.lists
                ));
            }
        }
    }
    for question in QUESTIONS {
        let count = wrong.iter().filter(|line| line.starts_with(question)).count();
        println!("{question:<28} {count:>5} of {STATES} differ");
    }
    assert!(
        wrong.is_empty(),
        "{} differences, such as\n{}",
        wrong.len(),
        wrong.iter().step_by(1 + wrong.len() / 20).cloned().collect::<Vec<_>>().join("\n")
    );
}
