//! A cluster that exists only in memory. Its nodes answer surveys, keep the files that are written,
//! and simulate the commands of a switchover, a stop and the growth of the volume. Its master
//! replays captured messages of MooseFS 3.0.117. The entry point is [`fake_cluster`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use mfsctl::inventory::layout::high_availability::HA_PROGRAM;
use mfsctl::step::node_program;
use remote::fake::{FakeConnector, FakeReply, RecordedCall, fake_output};
use remote::{CommandExit, CommandOutput, CommandRequest, RemoteError, shell};

use super::sync_writes::{LibraryStates, simulate_chunk_commit};

/// The inventory of the fake cluster. Its addresses are those in the captured responses.
pub const INVENTORY: &str = "\
name: fake
vip: 10.45.0.47
masters: {disk: /dev/ubdb}
drbd: {secret: fake-drbd-secret}
moosefs: {auth: fake-auth-code}
ha: {witness_secret: fake-witness-secret, witnesses: [c1, c2, c3]}
repositories: {moosefs: distribution}
chunkservers: {disks: [/mnt/mfs1]}
clients: {mounts: [/mnt/mfs]}
nodes:
  m1: {address: 10.45.0.1, roles: [master]}
  m2: {address: 10.45.0.6, roles: [master]}
  c1: {address: 10.45.0.2, roles: [chunkserver]}
  c2: {address: 10.45.0.3, roles: [chunkserver]}
  c3: {address: 10.45.0.4, roles: [chunkserver]}
  l1: {address: 10.45.0.5, roles: [metalogger]}
  k1: {address: 10.45.0.7, roles: [client]}
";

/// An inventory line for an unreachable chunkserver, to be appended to [`INVENTORY`].
pub const DEAD_CHUNKSERVER: &str = "  dead: {address: 10.45.0.9, roles: [chunkserver]}\n";

/// The header of saved metadata as a hex dump: the format, version 1, and the id that the captured
/// master reports.
const METADATA_HEADER: &str =
    " 4d 46 53 4d 20 32 2e 30 00 00 00 00 00 00 00 01\n 44 50 91 34 0b 49 52 09\n";
const BLOCK_PROBE_OUTPUT: &str = include_str!("../fixtures/block/drbd-up.txt");
const CAPTURED_MESSAGES: &str = include_str!("../fixtures/wire/3.0.117/healthy.json");

/// The `mfs-ha` script as a newer mfsctl installs it.
const NEWER_HA_SCRIPT: &[u8] = b"#!/bin/sh\n# Generation of these scripts: 999\n";
const LABELLED_CONFIG: &[u8] = b"LABELS = A\n";
/// The journal on the masters, according to which another operator was the last to provision.
const JOURNAL: &str = r#"
{"event":"begin","run":"20261120T140311-1a2b","time":"2026-11-20T14:03:11Z","operator":"ben@desk","cluster":"fake","command":"mfsctl tenant add b2","version":"0.1.0"}

"#;

const COMMIT_LATENCY_OUTPUT: &str = "\
== pings
64 bytes from 10.45.0.6: icmp_seq=1 ttl=64 time=0.100 ms
== disks
ubdb|0|write back|Example SSD
";
/// The output of a flush test in which each flush takes 2 ms.
const FLUSH_TEST_OUTPUT: &str = "1024 bytes (1.0 kB, 1.0 KiB) copied, 0.016 s, 64.0 kB/s\n";

/// The memory commit status of a master that waits for the tail, as the probe prints it.
const AWAITING_TAIL_STATUS: &str = "\
memory-commit state=awaiting-tail
memory-commit reason=the last changes may be only in the memory of m2, which does not answer
memory-commit updated_at=4998
memory-commit total=0 0 0
memory-commit recent=0 0 0
memory-commit-read-at 5000
";

/// Whether `m1` lacks the tail of memory commit.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TailState {
    NotNeeded,
    /// No start has found out yet that the tail is missing.
    Missing,
    Awaited,
    GivenUp,
}

/// The state of the fake cluster, which changes while commands run.
struct FakeClusterState {
    /// Whether another operator provisioned the cluster with a newer mfsctl.
    newer: bool,
    /// The DRBD disk state of `m2` while `m1` is a replacement machine. `None` in all other
    /// scenarios.
    survivor_disk_state: Option<String>,
    /// Whether the standby reports that it is warm.
    is_warm: bool,
    /// Whether DRBD refuses to connect the masters.
    is_split: bool,
    /// Whether the cluster has no metadata yet, and so runs no daemon.
    is_new: bool,
    /// Whether `m2` is the target of a resync.
    is_resyncing: bool,
    /// Whether `m2` is powered off.
    is_alone: bool,
    tail: TailState,
    /// Whether `m1` is Primary without serving, as during an attempt to start mfsmaster.
    is_starting: bool,
    libraries: LibraryStates,
    active: Option<&'static str>,
    down: BTreeSet<&'static str>,
    unmounted: bool,
    stopped: BTreeSet<(&'static str, String)>,
    files: BTreeMap<(&'static str, String), (String, Vec<u8>)>,
    /// The size in bytes of each master's logical volume. The next two fields are the sizes of the
    /// DRBD device and of the file system.
    volumes: BTreeMap<&'static str, u64>,
    device: u64,
    filesystem: u64,
}

const NODES: [(&str, &str); 7] = [
    ("m1", "10.45.0.1"),
    ("m2", "10.45.0.6"),
    ("c1", "10.45.0.2"),
    ("c2", "10.45.0.3"),
    ("c3", "10.45.0.4"),
    ("l1", "10.45.0.5"),
    ("k1", "10.45.0.7"),
];

/// Builds the connector of a fake cluster. With an empty `scenario` the cluster is healthy and `m1`
/// serves. The other scenarios are:
/// - `newer`: another operator provisioned the cluster with a newer mfsctl;
/// - `labelled`: its files need chunkservers with the label A, which was set by hand;
/// - `slow`: `m1` demotes so slowly that `m2` takes over only while the switchover is being undone;
/// - `warm`: the standby has the metadata in memory;
/// - `reboot [VARIANT]`: the nodes can reboot, as [`super::reboot::simulate_reboots`] describes;
/// - `library [VARIANT]`: the chunkservers need a restart, as [`simulate_chunk_commit`] describes;
/// - `idle`: neither master serves;
/// - `offline`: no node answers;
/// - `alone VARIANT`: `m2` is off, and `m1` does not serve. With `awaiting`, `m1` waits for the tail
///   of memory commit; with `starting`, it is also Primary for another attempt; with `unaware`, its
///   next start will find the tail missing; with `complete`, it needs no tail;
/// - `new [VARIANT]`: `m1` has mounted a volume without metadata, which is `full` or `resyncing`;
/// - `overtaken`: an earlier switchover completes between the preflight checks and the first step
///   of this one;
/// - `unmountable FREE`: a split brain in which mounting `m2`'s volume times out; an image needs
///   2048 KiB, and FREE KiB are free;
/// - `replaced DISK HOLDER`: `m1` is a new machine and `m2` does not serve; its DRBD disk state is
///   DISK, and the witnesses name HOLDER.
pub fn fake_cluster(scenario: &str) -> FakeConnector {
    let words: Vec<&str> = scenario.split(' ').collect();
    let newer = words[0] == "newer";
    let labelled = words[0] == "labelled";
    let survivor_disk_state = (words[0] == "replaced").then(|| words[1].to_owned());
    let holder = words.get(2).copied().unwrap_or("nobody").replace('-', " ");
    let volume = 536_870_912;
    let scripts: &[&'static str] = if newer { &["m1", "m2"] } else { &[] };
    let labels: &[&'static str] = if labelled { &["c1", "c2", "c3"] } else { &[] };
    let has_active_master = newer
        || labelled
        || matches!(words[0], "" | "slow" | "overtaken" | "warm" | "reboot" | "new" | "library");
    let has_single_replicas = words.contains(&"single");
    let libraries = LibraryStates::default();
    let state = Arc::new(Mutex::new(FakeClusterState {
        newer,
        active: has_active_master.then_some("m1"),
        survivor_disk_state,
        is_warm: words[0] == "warm",
        is_split: words[0] == "unmountable",
        is_new: words[0] == "new",
        is_resyncing: scenario == "new resyncing",
        is_alone: words[0] == "alone",
        tail: match scenario {
            "alone awaiting" | "alone starting" => TailState::Awaited,
            "alone unaware" => TailState::Missing,
            _ => TailState::NotNeeded,
        },
        is_starting: scenario == "alone starting",
        libraries: libraries.clone(),
        down: BTreeSet::new(),
        unmounted: false,
        stopped: BTreeSet::new(),
        files: NODES
            .iter()
            .map(|(node, _)| {
                (
                    (*node, "/etc/hosts".to_owned()),
                    ("644".to_owned(), b"127.0.0.1 localhost\n".to_vec()),
                )
            })
            .chain(scripts.iter().map(|node| {
                (
                    (*node, "/usr/local/sbin/mfs-ha".to_owned()),
                    ("755".to_owned(), NEWER_HA_SCRIPT.to_vec()),
                )
            }))
            .chain(labels.iter().map(|node| {
                (
                    (*node, "/etc/mfs/mfschunkserver.cfg".to_owned()),
                    ("640".to_owned(), LABELLED_CONFIG.to_vec()),
                )
            }))
            .collect(),
        volumes: [("m1", volume), ("m2", volume)].into(),
        device: volume - 53_248,
        filesystem: volume - 53_248,
    }));

    let fake = FakeConnector::new();
    for (node, address) in NODES {
        let host = fake.host(node);
        host.set_hold_result(Ok("held".to_owned()));
        let shared_state = Arc::clone(&state);
        let serving = Arc::clone(&state);
        host.set_default_reply(FakeReply::from_fn(move |request| {
            shared_state.lock().unwrap().handle_request(node, address, request)
        }));
        host.on_command(
            "mfs-ha votes",
            FakeReply::ok(
                ["c1", "c2", "c3"].map(|witness| format!("{witness}: {holder}\n")).concat(),
            ),
        );
        host.on(
            |request| request.argv.iter().any(|word| word == "probe-address"),
            FakeReply::ok("done\n"),
        );
        host.on(
            |request| request.argv.iter().any(|word| word.contains("oflag=append,dsync")),
            match scenario {
                "new full" => FakeReply::exit(1, "dd: No space left on device"),
                _ => FakeReply::ok(FLUSH_TEST_OUTPUT),
            },
        );
        if words[0] == "reboot" {
            super::reboot::simulate_reboots(&host, node, words.get(1).copied().unwrap_or_default());
        }
        if words[0] == "library" {
            simulate_chunk_commit(
                &host,
                node,
                words.get(1).copied().unwrap_or_default(),
                &libraries,
            );
        }
        if words[0] == "unmountable" {
            host.on_command("mfs-ha side", FakeReply::ok(split_brain_side_output(node)));
            host.on(
                |request| request.argv.last().is_some_and(|word| word == "image-space"),
                FakeReply::ok(format!("room=2048 {}\n", words[1])),
            );
        }

        host.on_command(
            "mfsctl-probe",
            FakeReply::ok("").with_delay(std::time::Duration::from_millis(200)),
        );
        host.serve_tcp(9421, move |requests| match serving.lock().unwrap().active == Some(node) {
            true if labelled => add_label_to_storage_class(replay_captured_responses(requests)),
            true if has_single_replicas => {
                reduce_to_one_replica(replay_captured_responses(requests))
            }
            true => replay_captured_responses(requests),
            false => Vec::new(),
        });
        host.serve_tcp(9422, replay_captured_responses);
    }

    if words[0] == "overtaken" {
        let state = Arc::clone(&state);
        let has_moved = move |_: &CommandRequest| {
            state.lock().unwrap().active = Some("m2");
            fake_output(
                CommandExit::Code(1),
                b"yield: refused: this node is Secondary, not Primary".to_vec(),
                Vec::new(),
            )
        };
        fake.host("m1").on(
            |request| request.argv.iter().any(|word| word == "yield"),
            FakeReply::from_fn(has_moved),
        );
    }

    if words[0] == "slow" {
        let fails = |reason: &str| {
            fake_output(CommandExit::Code(3), reason.as_bytes().to_vec(), Vec::new())
        };
        let has_word = |word_to_find: &'static str| {
            move |request: &CommandRequest| request.argv.iter().any(|word| word == word_to_find)
        };
        fake.host("m1").on(has_word("let-go"), FakeReply::ok(""));
        fake.host("m2").on(
            has_word("primary"),
            FakeReply::from_fn(move |_| fails("fault: promotion failed: the peer stays primary")),
        );

        let takes_over = move |_: &CommandRequest| {
            state.lock().unwrap().active = Some("m2");
            fails("m2 is Primary")
        };
        fake.host("m1").on(has_word("serving"), FakeReply::from_fn(takes_over));
    }

    let power_off = |node: &str| {
        let reason = "no route to host".to_owned();
        fake.host(node).set_down(Some(RemoteError::Unreachable { node: node.to_owned(), reason }));
    };
    if words[0] == "alone" {
        power_off("m2");
    }
    if words[0] == "offline" {
        NODES.iter().for_each(|(node, _)| power_off(node));
    }
    power_off("dead");
    fake
}

/// Returns what `mfs-ha side` of an earlier release prints on `node`: `m1` has its metadata, and
/// the volume of `m2` could not be mounted.
fn split_brain_side_output(node: &str) -> String {
    if node == "m1" {
        return include_str!("../fixtures/ha/side-split-m1.txt").to_owned();
    }
    let (state, _) =
        include_str!("../fixtures/ha/side-split-m2.txt").split_once("\nread=").unwrap();
    format!("{state}\nunread=the volume cannot be read: mount did not end within 60 s\n")
}

/// Lists the requests that were sent, node by node and in their order. Scripts are shortened to
/// their first words.
pub fn format_sent_requests(fake: &FakeConnector) -> String {
    let mut lines = String::new();
    for (node, _) in NODES {
        for call in fake.host(node).history() {
            let line = match call {
                RecordedCall::Run(request)
                    if request.argv.iter().any(|word| word == "mfsctl-probe") =>
                {
                    continue;
                }
                RecordedCall::Run(request) => match parse_survey_probes(&request) {
                    probes if probes.is_empty() => format!("run {}", abbreviate_command(&request)),
                    probes => format!(
                        "ask {}",
                        probes.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(" ")
                    ),
                },
                RecordedCall::Hold(request) => format!("hold {}", abbreviate_command(&request)),
                RecordedCall::SendLine(line) => {
                    format!("tell {}", line.split(r#","run":"#).next().unwrap_or_default())
                }
                RecordedCall::Stream(request) => format!("stream {}", abbreviate_command(&request)),
                RecordedCall::Tcp(address, port) => format!("tcp {address}:{port}"),
                RecordedCall::Connect | RecordedCall::Close => continue,
            };

            // How often a node is polled depends on timing, so repeated lines are dropped.
            let line = format!("{node}: {line}\n");
            if !lines.ends_with(&line) {
                lines.push_str(&line);
            }
        }
    }
    lines + &"dead: connect\n".repeat(fake.host("dead").connection_count())
}

/// Formats the argv of a request on one line. Each argument is cut at its first line break or after
/// 70 characters.
fn abbreviate_command(request: &CommandRequest) -> String {
    let word = |word: &String| {
        let first = word.lines().next().unwrap_or_default();
        let cut: String = first.chars().take(70).collect();
        if cut == *word { shell::shell_quote(word) } else { format!("'{cut}…'") }
    };
    request.argv.iter().map(word).collect::<Vec<_>>().join(" ")
}

/// Returns the name and the script of each probe in a survey request. The list is empty for any
/// other request.
fn parse_survey_probes(request: &CommandRequest) -> Vec<(String, String)> {
    let text = String::from_utf8_lossy(&request.stdin);
    let parse_probe = |part: &str| {
        let (name, rest) = part.split_once(" begin '")?.1.split_once('\n')?;
        Some((
            name.to_owned(),
            rest.strip_prefix("q() {\n")?.split("\n}\nq </dev/null").next()?.to_owned(),
        ))
    };
    text.split("echo '@").skip(1).filter_map(parse_probe).collect()
}

/// Returns the captured responses to the MooseFS protocol messages in `requests`, or no bytes at
/// all if one of them was not captured.
fn replay_captured_responses(requests: &[u8]) -> Vec<u8> {
    let capture: serde_json::Value = serde_json::from_str(CAPTURED_MESSAGES).unwrap();
    let mut rest = requests;
    let mut out = Vec::new();
    while let [a, b, c, d, e, f, g, h, after @ ..] = rest {
        let command = u32::from_be_bytes([*a, *b, *c, *d]);
        let length = u32::from_be_bytes([*e, *f, *g, *h]);
        let (payload, next) = after.split_at(length as usize);
        let hex: String = payload.iter().map(|b| format!("{b:02x}")).collect();
        let message = capture["messages"]
            .as_array()
            .unwrap()
            .iter()
            .find(|m| m["command"] == command && m["payload"] == hex);
        let Some(data) = message.and_then(|m| m["data"].as_str()) else { return Vec::new() };
        out.extend((command + 1).to_be_bytes());
        out.extend(u32::try_from(data.len() / 2).unwrap().to_be_bytes());
        out.extend(
            (0..data.len()).step_by(2).map(|at| u8::from_str_radix(&data[at..at + 2], 16).unwrap()),
        );
        rest = next;
    }
    out
}

/// Applies `edit` to the payload of each of the master's `responses` that has this `command`.
fn edit_responses(mut responses: Vec<u8>, command: u32, edit: fn(&mut [u8])) -> Vec<u8> {
    let mut at = 0;
    while at < responses.len() {
        let number = |at: usize| u32::from_be_bytes(responses[at..at + 4].try_into().unwrap());
        let end = at + 8 + number(at + 4) as usize;
        if number(at) == command {
            edit(&mut responses[at + 8..end]);
        }
        at = end;
    }
    responses
}

/// Edits the master's responses so that all copies of the storage class 2 require the label A.
fn add_label_to_storage_class(responses: Vec<u8>) -> Vec<u8> {
    edit_responses(responses, 543, |classes| {
        let class = classes.windows(3).position(|record| record == [2, 1, b'2']).unwrap();
        // After the class's counters and settings, each copy has four label groups and a number.
        (0..6).for_each(|copy| classes[class + 69 + 18 * copy + 3] = 1);
    })
}

/// Edits the master's responses so that its chunks have goal 1 and one replica, instead of two.
fn reduce_to_one_replica(responses: Vec<u8>) -> Vec<u8> {
    edit_responses(responses, 517, |matrix| {
        // Each table has 11 rows of 11 numbers. The counts fit into their last bytes.
        let cell = |goal: usize, copies: usize| 4 * (11 * goal + copies) + 3;
        matrix[1..].chunks_mut(4 * 11 * 11).for_each(|table| table.swap(cell(2, 2), cell(1, 1)));
    })
}

impl FakeClusterState {
    /// Answers the probes of a survey, or else applies the command to the state. Only commands
    /// that concern the tail can fail.
    fn handle_request(
        &mut self,
        node: &'static str,
        address: &str,
        request: &CommandRequest,
    ) -> CommandOutput {
        let probes = parse_survey_probes(request);
        if probes.is_empty() {
            if let Some(output) = self.run_tail_command(node, request) {
                return output;
            }
            self.apply_command(node, request);
            return fake_output(CommandExit::Code(0), Vec::new(), Vec::new());
        }

        let text = String::from_utf8_lossy(&request.stdin).into_owned();
        let nonce = text
            .split("echo '@")
            .nth(1)
            .and_then(|part| part.split(' ').next())
            .unwrap_or_default();
        let mut out = Vec::new();
        for (name, script) in probes {
            out.extend(format!("@{nonce} begin {name}\n").into_bytes());
            out.extend(self.probe_output(node, address, &name, &script));
            out.extend(format!("\n@{nonce} end {name} 0\n").into_bytes());
        }
        fake_output(CommandExit::Code(0), out, Vec::new())
    }

    /// Simulates the commands whose result depends on the tail. Returns `None` for any other.
    fn run_tail_command(
        &mut self,
        node: &'static str,
        request: &CommandRequest,
    ) -> Option<CommandOutput> {
        let line = request.argv.join(" ");
        let reply = |code, text: &str| {
            Some(fake_output(CommandExit::Code(code), text.as_bytes().to_vec(), Vec::new()))
        };

        match self.tail {
            TailState::Awaited if line.contains("give-up-tail I-ACCEPT-THE-LOSS") => {
                self.tail = TailState::GivenUp;
                reply(0, "")
            }
            TailState::Awaited if line.ends_with("/run/mfs-ha/tail-awaited") => {
                reply(0, "0123 the last changes may be only in the memory of m2\n")
            }
            TailState::Missing | TailState::Awaited if line.ends_with("await serving 5") => {
                self.tail = TailState::Awaited;
                self.active = None;
                reply(3, "fault: promotion failed: moosefs-master did not start")
            }
            TailState::GivenUp if line.ends_with("await serving 5") => {
                self.tail = TailState::NotNeeded;
                self.active = Some(node);
                reply(0, "")
            }
            _ => None,
        }
    }

    /// Applies the effect of a command to the state. A guarded command is a shell script that
    /// contains the command as text.
    fn apply_command(&mut self, node: &'static str, request: &CommandRequest) {
        let line = shell::shell_join(&request.argv);
        let words = match request.argv.get(2) {
            Some(script) if request.argv.len() == 3 && script.contains("status=$?") => {
                shlex::split(script).unwrap_or_default()
            }
            _ => request.argv.clone(),
        };
        let after = |word: &str| words.iter().position(|w| w == word).map(|at| &words[at + 1..]);
        if let Some([_, files @ ..]) = after("mfsctl-write") {
            let mut words = files;
            let mut content = request.stdin.as_slice();
            while let [path, mode, _, _, length, _, _, marks, rest @ ..] = words {
                let (file_content, next) = content.split_at(length.parse().unwrap());
                self.files.insert(
                    (node, path.clone()),
                    (mode.trim_start_matches('0').to_owned(), file_content.to_vec()),
                );
                words = &rest[marks.parse().unwrap()..];
                content = next;
            }
        } else if words.iter().any(|word| word == HA_PROGRAM) {
            self.files
                .insert((node, HA_PROGRAM.to_owned()), ("755".to_owned(), request.stdin.clone()));
        } else if line.contains("mfs-first-metadata.sh") {
            self.is_new = false;
        } else if words.iter().any(|word| word == "stand") {
            self.active = Some(node);
        } else if line.contains("mfs-ha let-go") {
            self.active = Some(if node == "m1" { "m2" } else { "m1" });
        } else if line.contains("stay-down") && !line.contains("await") {
            self.down.insert(node);
            self.active = self.active.filter(|active| *active != node);
        } else if let Some([_, unit, process]) =
            words.windows(3).find(|w| w[1].ends_with(".service") && w[2].starts_with("mfs"))
        {
            self.stopped.extend([(node, unit.clone()), (node, process.clone())]);
        } else if let Some(["/mnt/mfs", ..]) = after("mfsctl")
            .map(|rest| rest.iter().map(String::as_str).collect::<Vec<_>>())
            .as_deref()
        {
            self.unmounted = true;
        } else if let Some([size, ..]) = after("-L") {
            self.volumes.insert(node, size.trim_end_matches('b').parse().unwrap());
        } else if line.contains("drbdadm resize") {
            self.device = self.volumes.values().min().unwrap() - 53_248;
        } else if line.contains("xfs_growfs") {
            self.filesystem = self.device;
        }
    }

    /// Returns what the probe `name` with this script prints on `node`. An unknown probe prints
    /// nothing.
    fn probe_output(&self, node: &'static str, address: &str, name: &str, script: &str) -> Vec<u8> {
        let master = node.starts_with('m');
        let active = self.active == Some(node);
        let is_promoted = active || (self.is_starting && node == "m1");
        let runs =
            |process: &str| !self.is_new && !self.stopped.contains(&(node, process.to_owned()));
        let text = match name {
            "files" => return self.files_probe_output(node, script),
            "units" => script
                .split("NeedDaemonReload -- ")
                .nth(1)
                .and_then(shlex::split)
                .unwrap_or_default()
                .iter()
                .fold(String::new(), |text, unit| {
                    let active = if runs(unit) { "active" } else { "inactive" };
                    text + &format!(
                        "Id={unit}\n\
                         LoadState=loaded\n\
                         ActiveState={active}\n\
                         MainPID=7\n\
                         UnitFileState=enabled\n\
                         NeedDaemonReload=no\n\n"
                    )
                }),
            "packages" => {
                let query = script
                    .lines()
                    .find(|line| line.starts_with("dpkg-query"))
                    .and_then(shlex::split)
                    .unwrap_or_default();
                query
                    .iter()
                    .skip(4)
                    .filter(|word| !word.contains('/'))
                    .map(|name| format!("{name}|3.0.117-1|install ok installed\n"))
                    .collect()
            }
            "system" => {
                let now = std::time::SystemTime::now()
                    .duration_since(std::time::UNIX_EPOCH)
                    .unwrap()
                    .as_secs_f64();
                let free = |path: &str| format!("/dev/x 9000000 1 8000000 1% {path}\n");
                let volume = if active { free("/data/drbd") } else { String::new() };
                format!(
                    "{node}\n\
                     {now:.6}\n\
                     systemd\n\
                     Filesystem 1024-blocks Used Available Capacity Mounted on\n\
                     {}{}{volume}---\n\
                     MemTotal: 2000000 kB\n\
                     ---\n\
                     ID=debian\n\
                     VERSION_ID=\"12\"\n\
                     VERSION_CODENAME=bookworm\n",
                    free("/"),
                    free("/var")
                )
            }
            "block" if master => {
                BLOCK_PROBE_OUTPUT.replace("536870912", &self.volumes[node].to_string())
            }
            "mounts" => {
                let mounted = match node {
                    "k1" if !self.unmounted => "mfs#mfsmaster:9421 /mnt/mfs fuse rw 0 0\n",
                    _ if active => "/dev/drbd0 /data/drbd xfs rw 0 0\n",
                    _ => "",
                };
                format!("/dev/x / ext4 rw 0 0\n{mounted}---\n---\n")
            }
            "program" => {
                let installed = self.files.contains_key(&(node, HA_PROGRAM.to_owned()));
                format!(
                    "{}\n{}\n",
                    std::env::consts::ARCH,
                    if installed { node_program::VERSION } else { "" }
                )
            }
            "chunk-commit" => format!("== moosefs-chunkserver\n{}", self.libraries.status_of(node)),
            "commit-latency" => COMMIT_LATENCY_OUTPUT.to_owned(),
            "ports" if self.files.contains_key(&(node, "/etc/mfs-ports.conf".to_owned())) => {
                "policies\nloaded\n".to_owned()
            }
            "identity" => "---\n---\n".to_owned(),
            "journal" if self.newer => JOURNAL.to_owned(),
            "holders" => {
                "== links\n== processes\n== users\n== loops\n== swaps\n== mounts\n".to_owned()
            }
            "drbd" if self.survivor_disk_state.is_some() && node == "m1" => {
                "@proc\n@sectors\n@backing\nblank\n".to_owned()
            }
            "drbd" => {
                let role = |serves: bool| if serves { "Primary" } else { "Secondary" };
                let roles = format!("{}/{}", role(active), role(!active && self.active.is_some()));
                let line = match &self.survivor_disk_state {
                    Some(disk) => {
                        format!("cs:WFConnection ro:Secondary/Unknown ds:{disk}/DUnknown")
                    }
                    None if self.is_resyncing => {
                        format!("cs:SyncSource ro:{roles} ds:UpToDate/Inconsistent")
                    }
                    None if self.is_alone => {
                        format!(
                            "cs:WFConnection ro:{}/Unknown ds:UpToDate/Outdated",
                            role(is_promoted)
                        )
                    }
                    None if self.is_split => {
                        "cs:StandAlone ro:Secondary/Unknown ds:UpToDate/DUnknown".to_owned()
                    }
                    None => format!("cs:Connected ro:{roles} ds:UpToDate/UpToDate"),
                };

                format!(
                    "@proc\n\
                     version: 8.4.11 (api:1/proto:86-101)\n 0: {line} C r-----\n    ns:0 nr:0 dw:0 \
                     dr:0 al:0 bm:0 lo:0 pe:0 ua:0 ap:0 ep:1 wo:f oos:0\n\
                     @sectors\n\
                     {}\n\
                     @backing\n\
                     drbd\n",
                    self.volumes[node] / 512
                )
            }
            "network" => {
                let vip =
                    if is_promoted { "2: eth0 inet 10.45.0.47/24 scope global eth0\n" } else { "" };
                format!("2: eth0 inet {address}/24 scope global eth0\n{vip}---\nss\n")
            }
            "takeover" if self.down.contains(node) => "health 1\n\
                                                       down 1700000000 test\n\
                                                       stored whole 99999999 445091340B495209\n"
                .to_owned(),
            "takeover" if self.tail == TailState::Awaited => {
                format!("wish fault\nhealth 1\nwhy the promotion failed\n{AWAITING_TAIL_STATUS}")
            }
            "takeover" if self.is_warm && !active => "ready 5\n\
                                                      wish backup\n\
                                                      health 0\n\
                                                      warm state=warm\n\
                                                      warm updated_at=4998\n\
                                                      warm load_ms=13000\n\
                                                      warm-read-at 5000\n"
                .to_owned(),
            "takeover" => format!(
                "ready 5\nwish {}\nhealth 0\nwhy ok\n",
                if active { "master" } else { "backup" }
            ),
            "growth" => {
                let mounted = if active {
                    format!("filesystem 4096 {}\n", self.filesystem / 4096)
                } else {
                    String::new()
                };
                format!("volume {}\ndevice {}\n{mounted}", self.volumes[node], self.device)
            }
            "moosefs" => {
                let processes = match node {
                    _ if active => "mfsmaster",
                    "c1" | "c2" | "c3" => "mfschunkserver",
                    "l1" => "mfsmetalogger",
                    _ => "",
                };
                let process =
                    format!("7 ({processes}) S 1 7 7 0 -1 0 0 0 0 0 0 0 0 0 20 0 1 0 5000 0\n");
                let process = if processes.is_empty() || !runs(processes) { "" } else { &process };
                let header = match node {
                    _ if self.is_new => String::new(),
                    _ if active => format!("/data/drbd/mfs/metadata.mfs.back\n{METADATA_HEADER}"),
                    "l1" => format!("/var/lib/mfs/metadata_ml.mfs.back\n{METADATA_HEADER}"),
                    _ => String::new(),
                };
                let answer = if node == "k1" && !self.unmounted {
                    "== answers\n4096|1000|900|/mnt/mfs\n"
                } else {
                    ""
                };
                let protected =
                    if active && !self.is_new { "== protected\n/.snapshots\n" } else { "" };
                format!(
                    "== uptime\n5000.0\n== kernel\n{process}{protected}== headers\n{header}{answer}"
                )
            }
            _ => String::new(),
        };
        text.into_bytes()
    }

    /// Returns the output of the `files` probe: the attributes of the requested files that exist,
    /// and then their contents.
    fn files_probe_output(&self, node: &'static str, script: &str) -> Vec<u8> {
        let paths = script
            .lines()
            .find(|line| line.starts_with("set -- "))
            .and_then(shlex::split)
            .unwrap_or_default();
        let existing = || {
            paths
                .iter()
                .filter_map(|path| self.files.get(&(node, path.clone())).map(|file| (path, file)))
        };
        let stats: String = existing()
            .map(|(path, (mode, content))| {
                format!("regular file|{mode}|root|root|{}|{path}\n", content.len())
            })
            .collect();
        let mut text = format!("{stats}---\n").into_bytes();
        existing().for_each(|(_, (_, content))| text.extend(content));
        text
    }
}
