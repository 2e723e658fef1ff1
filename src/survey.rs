//! Collects the facts of a host in one round trip. The entry point is [`survey_node`];
//! [`node_probes`] lists what is collected.

pub mod discover;
pub mod frame;
pub mod unmanaged;

use std::time::Duration;

use remote::{CommandRequest, RemoteError, Transport, shell};

use crate::fact::conversion::ConversionPhase;
use crate::fact::holder::{self, HoldersByMount, MountUse};
use crate::fact::unmanaged::keepalived_includes::INCLUDABLE_FILES;
use crate::fact::{
    FactError, HostFacts, ProbeOutputs, ShellProbe, block, chunk_commit, drbd, file, firewall,
    ha_agent, identity, inventory_copy, journal, maintenance, moosefs, mount, network,
    node_program, open_files, package, port_filter, scheduler, system, tenants, unit, witness,
};
use crate::inventory::layout;
use crate::inventory::layout::high_availability::KEEPALIVED_CONF;
use crate::inventory::model::{Cluster, Node, NodeRole};

/// The longest time that the survey of one host may take. A healthy host responds in well under a
/// second.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest time that a live view waits for a host.
const LIVE_SURVEY_TIMEOUT: Duration = Duration::from_secs(20);
/// The probes whose output is file content and must be preserved byte for byte.
const BINARY_PROBES: &[&str] = &["files"];
/// The probes that only planning needs.
const PLANNING_PROBES: &[&str] = &[tenants::NAME, "block", firewall::NAME, inventory_copy::NAME];
/// The probes that a live view omits.
const EXPENSIVE_PROBES: &[&str] = &[
    "files",
    "packages",
    "block",
    "pending",
    "program",
    firewall::NAME,
    port_filter::NAME,
    tenants::NAME,
    witness::NAME,
    inventory_copy::NAME,
];

/// The probes whose output the debug log may show. The others read configuration files, mount
/// options or repository addresses.
const LOGGED_PROBES: &[&str] = &[
    "block",
    chunk_commit::NAME,
    "identity",
    "maintenance",
    "network",
    "pending",
    port_filter::NAME,
    "program",
    "system",
    "units",
];

/// Returns all probes that apply to a node, according to its roles.
pub fn node_probes(cluster: &Cluster, node: &Node) -> Vec<ShellProbe> {
    let paths: Vec<String> = node
        .disks
        .iter()
        .map(|d| &d.path)
        .chain(node.mounts.iter().map(|m| &m.path))
        .cloned()
        .collect();
    let mut probes = vec![
        file::file_probe_adding(&layout::managed_files(cluster, node), &add_included_files(node)),
        unit::unit_probe(&layout::managed_units(cluster, node)),
        moosefs::moosefs_probe(cluster, node),
        system::system_probe(&if node.has_role(NodeRole::Master) {
            vec![cluster.mount_point.clone()]
        } else {
            Vec::new()
        }),
        package::package_probe(&layout::storage::surveyed_packages(cluster, node)),
        block::block_device_probe(
            &layout::storage::surveyed_devices(cluster, node),
            layout::storage::uses_lvm(node),
        ),
        mount::mount_probe(&layout::storage::device_mount_points(cluster, node), &paths),
        firewall::firewall_probe(node.address),
        port_filter::port_filter_probe(cluster, node),
        ShellProbe { name: "pending".to_owned(), script: pending_work_probe(cluster, node) },
    ];

    if let Some(first) = node.chunkservers().next() {
        let disks: Vec<&str> = node.disks.iter().map(|disk| disk.path.as_str()).collect();
        probes.push(identity::identity_probe(&first.id_file(), &disks));
    }
    probes.extend(chunk_commit::chunk_commit_probe(node));
    if needs_network_facts(cluster, node) {
        probes.push(network::network_probe());
    }
    if node.has_role(NodeRole::Master) {
        // This probe comes first, because it tells the others whether the volume is frozen.
        if let Some(probe) = drbd::drbd_probe(cluster, node) {
            probes.insert(0, probe);
        }
        probes.extend([
            ha_agent::ha_agent_probe(),
            maintenance::maintenance_probe(),
            journal::journal_probe(),
        ]);
    }

    probes.extend(tenants::tenants_probe(cluster, node));
    if layout::high_availability::is_witness(cluster, node) {
        probes.push(witness::witness_probe(&layout::high_availability::witness_vote_file(cluster)));
    }
    if cluster.stores_inventory_copy(node) {
        probes.push(inventory_copy::inventory_copy_probe(layout::INVENTORY_COPY));
    }
    if cluster.runs_jobs(node) {
        probes.push(scheduler::jobs_probe());
    }
    if [NodeRole::Master, NodeRole::Metalogger, NodeRole::Chunkserver]
        .into_iter()
        .any(|role| node.has_role(role))
        || layout::high_availability::is_witness(cluster, node)
        || cluster.runs_jobs(node)
    {
        probes.push(node_program::node_program_probe());
    }
    probes
}

fn needs_network_facts(cluster: &Cluster, node: &Node) -> bool {
    node.has_role(NodeRole::Master)
        || node.chunkservers().any(|server| {
            server.listen_address().is_some() || *server.endpoint(cluster).ip() != node.address
        })
}

/// Returns the probes of a node without the `omitted` ones. The file that records whether the node
/// was removed is always read.
fn node_probes_except(cluster: &Cluster, node: &Node, omitted: &[&str]) -> Vec<ShellProbe> {
    let mut probes = node_probes(cluster, node);
    probes.retain(|q| !omitted.contains(&q.name.as_str()));
    if omitted.contains(&"files") {
        probes.push(file::file_probe(&[layout::moosefs::LEAVING_FILE.to_owned()]));
    }
    probes
}

/// Returns the script that lists the pending markers and the temporary files that interrupted runs
/// have left (see `engine::script`). It starts no process.
fn pending_work_probe(cluster: &Cluster, node: &Node) -> String {
    let globs: Vec<String> = layout::managed_directories(cluster, node)
        .iter()
        .map(|d| format!("{}/.mfsctl.??????", shell::shell_quote(d)))
        .collect();
    format!(
        "for f in {}/*; do [ ! -e \"$f\" ] || echo \"${{f##*/}}\"; done\n\
         for f in {}; do [ ! -e \"$f\" ] || echo \"$f\"; done",
        layout::PENDING_DIR,
        globs.join(" ")
    )
}

/// Parses the outputs of a node's probes into its facts. Fails if a required output is missing or
/// malformed.
pub fn parse_host_facts(
    cluster: &Cluster,
    node: &Node,
    outputs: &ProbeOutputs,
) -> Result<HostFacts, FactError> {
    let output_of = |name: &str| {
        outputs
            .get(name)
            .map(|a| a.text.as_str())
            .ok_or_else(|| FactError::new(name, "an answer", ""))
    };
    let (leftovers, pending) = output_of("pending")?
        .lines()
        .map(str::to_owned)
        .partition(|line: &String| line.starts_with('/'));
    let mut facts = HostFacts {
        files: file::parse_file_facts(&layout::managed_files(cluster, node), output_of("files")?)?,
        units: unit::parse_units(output_of("units")?)?,
        moosefs: moosefs::parse_moosefs_facts(cluster, node, output_of("moosefs")?)?,
        system: system::parse_system(output_of("system")?)?,
        packages: package::parse_packages(output_of("packages")?)?,
        blocks: block::parse_block_devices(output_of("block")?)?,
        mounts: mount::parse_mounts(output_of("mounts")?)?,
        firewall: firewall::parse_firewall(output_of(firewall::NAME)?)?,
        port_filter: port_filter::parse_port_filter(output_text(outputs, port_filter::NAME)),
        node_program: node_program::parse_node_program_facts(output_text(outputs, "program")),
        chunk_commit: chunk_commit::parse_chunk_commit_states(output_text(
            outputs,
            chunk_commit::NAME,
        )),
        witness: witness::parse_witness_facts(output_text(outputs, witness::NAME))?,
        tenants: tenants::parse_tenant_facts(output_text(outputs, tenants::NAME)),
        jobs: outputs.get(scheduler::NAME).map(scheduler::parse_jobs_state),
        inventory_copy_checksum: inventory_copy::parse_inventory_copy_checksum(output_text(
            outputs,
            inventory_copy::NAME,
        )),
        pending,
        leftovers,
        ..HostFacts::default()
    };

    // Otherwise every unit would count as stopped, and steps would promote or mount while the HA
    // agent is running.
    if let Some(units) =
        outputs.get("units").filter(|units| units.status != 0 && facts.units.0.is_empty())
        && facts.system.init == system::InitSystem::Systemd
    {
        return Err(FactError::new(
            "units",
            "their states from systemd",
            &format!("systemctl show ended with {}", units.status),
        ));
    }

    if let Some(phase) = facts.files.content(layout::moosefs::CONVERSION_PHASE_FILE) {
        let unknown = || FactError::new("files", "the phase of a conversion", phase);
        facts.conversion = Some(ConversionPhase::parse(phase).ok_or_else(unknown)?);
    }
    if let Some(ids) = outputs.get("identity") {
        facts.identity = identity::parse_identity(&ids.text)?;
    }
    if needs_network_facts(cluster, node) {
        facts.network = network::parse_network(output_of("network")?)?;
    }
    if node.has_role(NodeRole::Master) {
        facts.drbd = drbd::parse_drbd_facts(output_of("drbd")?)?;
        facts.ha_agent = ha_agent::parse_ha_agent_facts(output_of("takeover")?)?;
        facts.maintenance = maintenance::parse_maintenance_expiries(output_of("maintenance")?)?;
        facts.switchover = journal::parse_last_switchover(output_of("journal")?);
        facts.drill = journal::parse_last_drill(output_of("journal")?);
        facts.last_applied = journal::parse_last_applied(output_of("journal")?);
    }
    Ok(facts)
}

/// Returns the output of the named probe, or an empty string if there is none.
fn output_text<'a>(outputs: &'a ProbeOutputs, probe_name: &str) -> &'a str {
    outputs.get(probe_name).map(|answer| answer.text.as_str()).unwrap_or_default()
}

/// Runs the given probes on a node in one remote command and returns their outputs by name.
pub fn run_probes(
    node: &Node,
    transport: &mut dyn Transport,
    probes: &[ShellProbe],
    timeout: Duration,
) -> Result<ProbeOutputs, String> {
    let nonce = frame::generate_nonce();
    run_probe_request(
        node,
        transport,
        &nonce,
        &CommandRequest::script(&frame::build_survey_script(probes, &nonce)).with_timeout(timeout),
    )
}

/// Returns the shell line that adds to the file probe what a hand-built keepalived may include.
fn add_included_files(node: &Node) -> String {
    if !node.has_role(NodeRole::Master) {
        return String::new();
    }
    format!(
        "! grep -qs '^[[:space:]]*include' {KEEPALIVED_CONF} || set -- \"$@\" {INCLUDABLE_FILES}\n"
    )
}

/// Runs a prepared survey script and splits its output by probe. On a timeout, the error names what
/// was not responding.
fn run_probe_request(
    node: &Node,
    transport: &mut dyn Transport,
    nonce: &str,
    request: &CommandRequest,
) -> Result<ProbeOutputs, String> {
    let output = transport.run(request).map_err(|error| match &error {
        RemoteError::Timeout { partial_stdout: printed, timeout, .. } => {
            describe_timeout(&printed.0, nonce, *timeout)
                .map_or_else(|| error.to_string(), |cause| format!("{}: {cause}", node.name))
        }
        _ => error.to_string(),
    })?;

    frame::split_outputs(&output.stdout, nonce, BINARY_PROBES)
        .inspect(|outputs| log_probe_results(&node.name, outputs))
        .map_err(|reason| {
            let stderr = output.stderr_text();
            let tail = stderr.lines().last().unwrap_or_default();
            format!("{}: the output of the survey is malformed: {reason}; {tail}", node.name)
        })
}

/// Writes the exit status of each probe to the debug log, with its output if that cannot hold a
/// secret.
fn log_probe_results(node: &str, results: &ProbeOutputs) {
    for (probe, result) in results {
        let stdout = LOGGED_PROBES.contains(&probe.as_str()).then_some(result.text.as_str());
        tracing::trace!(
            target: "command",
            node,
            probe,
            exit = result.status,
            stdout_bytes = result.text.len(),
            stdout,
            "probe finished"
        );
    }
}

/// Explains why a survey that has printed `output` did not end within `timeout`. The last probe
/// counts as hung only if it had at least half of that time.
fn describe_timeout(output: &[u8], nonce: &str, timeout: Duration) -> Option<String> {
    let probe = frame::find_unfinished_probe(output, nonce)?;
    let seconds = timeout.as_secs();

    let time_before = frame::time_before_last_probe(output, nonce).unwrap_or_default();
    Some(if time_before > timeout / 2 {
        format!("the survey timed out after {seconds} s: the machine answers, but very slowly")
    } else {
        format!("{} within {seconds} s", describe_hung_probe(&probe))
    })
}

/// Describes for the operator which part of the system is not responding when the named probe
/// hangs.
fn describe_hung_probe(probe_name: &str) -> String {
    match probe_name {
        "units" => "systemd does not answer `systemctl`".to_owned(),
        "packages" => "the package database (`rpm -q`, `dpkg-query`) does not answer".to_owned(),
        "drbd" => "DRBD, or the disk below it, does not answer".to_owned(),
        "files"
        | "pending"
        | "system"
        | "moosefs"
        | "mounts"
        | "identity"
        | witness::NAME
        | inventory_copy::NAME => "a disk or a mount does not answer".to_owned(),
        firewall::NAME => "the firewall (`firewall-cmd`, `ufw`, `nft`) does not answer".to_owned(),
        other => format!("no answer about {other}"),
    }
}

/// Finds the processes that hold the given mount points on a node, in one remote command. A hung
/// mount is not accessed.
pub fn survey_mount_holders(
    node: &Node,
    transport: &mut dyn Transport,
    paths: &[String],
) -> Result<HoldersByMount, String> {
    let probe = holder::holder_probe(paths);
    let outputs = run_probes(node, transport, std::slice::from_ref(&probe), SURVEY_TIMEOUT)?;
    holder::parse_holders(paths, output_text(&outputs, &probe.name))
        .map_err(|e| format!("{}: {e}", node.name))
}

/// Returns whether neither a process nor the kernel has a file open on the given mount points of a
/// node.
pub fn survey_mounts_idle(
    node: &Node,
    transport: &mut dyn Transport,
    paths: &[String],
) -> Result<bool, String> {
    let holders = survey_mount_holders(node, transport, paths)?;
    if !holders
        .values()
        .flatten()
        .all(|holder| matches!(holder.kind, MountUse::Directory | MountUse::Root | MountUse::Mount))
    {
        return Ok(false);
    }
    Ok(run_probes(node, transport, &[open_files::open_files_probe()], SURVEY_TIMEOUT)?
        .values()
        .any(open_files::shows_no_open_file))
}

/// Collects the facts that a live view polls repeatedly, in one remote command. Expensive facts
/// such as files, packages and disks stay empty.
pub fn survey_for_live_view(
    cluster: &Cluster,
    node: &Node,
    transport: &mut dyn Transport,
) -> Result<HostFacts, String> {
    survey_node_except(cluster, node, transport, EXPENSIVE_PROBES, LIVE_SURVEY_TIMEOUT)
}

/// Collects the facts that a health report needs, in one remote command. It omits the facts that
/// only planning needs, which take a quarter of the time.
pub fn survey_for_health(
    cluster: &Cluster,
    node: &Node,
    transport: &mut dyn Transport,
) -> Result<HostFacts, String> {
    // The firewall of a standby determines whether it could become active.
    survey_node_except(
        cluster,
        node,
        transport,
        if node.has_role(NodeRole::Master) { &["block", tenants::NAME] } else { PLANNING_PROBES },
        SURVEY_TIMEOUT,
    )
}

/// Collects all facts of a node in one remote command.
pub fn survey_node(
    cluster: &Cluster,
    node: &Node,
    transport: &mut dyn Transport,
) -> Result<HostFacts, String> {
    survey_node_except(cluster, node, transport, &[], SURVEY_TIMEOUT)
}

/// A survey that runs on the node while its connection is used for something else.
pub struct PendingSurvey {
    nonce: String,
    request: CommandRequest,
}

/// Starts a full survey of a node without waiting for its output.
pub fn start_survey(
    cluster: &Cluster,
    node: &Node,
    transport: &mut dyn Transport,
) -> Result<PendingSurvey, String> {
    let nonce = frame::generate_nonce();
    let request =
        CommandRequest::script(&frame::build_survey_script(&node_probes(cluster, node), &nonce))
            .with_timeout(SURVEY_TIMEOUT);
    transport.start_in_background(&request).map_err(|e| e.to_string())?;
    Ok(PendingSurvey { nonce, request })
}

impl PendingSurvey {
    /// Waits for the output of the survey and parses it into facts.
    pub fn finish(
        self,
        cluster: &Cluster,
        node: &Node,
        transport: &mut dyn Transport,
    ) -> Result<HostFacts, String> {
        let outputs = run_probe_request(node, transport, &self.nonce, &self.request)?;
        parse_host_facts(cluster, node, &outputs).map_err(|e| format!("{}: {e}", node.name))
    }
}

/// Collects the facts of a node without the `omitted` probes, whose facts stay empty.
fn survey_node_except(
    cluster: &Cluster,
    node: &Node,
    transport: &mut dyn Transport,
    omitted: &[&str],
    timeout: Duration,
) -> Result<HostFacts, String> {
    let mut outputs =
        run_probes(node, transport, &node_probes_except(cluster, node, omitted), timeout)?;
    for name in omitted {
        outputs
            .entry((*name).to_owned())
            .or_insert_with(|| crate::fact::ProbeOutput { text: String::new(), status: 0 });
    }
    parse_host_facts(cluster, node, &outputs).map_err(|e| format!("{}: {e}", node.name))
}

#[cfg(test)]
mod tests {
    use remote::local::LocalTransport;

    use super::*;

    /// An error that only mentions `sh -s` would send the operator to the wrong place.
    #[test]
    fn timeout_names_the_hanging_subsystem() {
        let cluster = crate::step::testing::reference_cluster();
        let node = cluster.node("node3").unwrap();
        let mut here = LocalTransport::new("node3");
        let make_probe = |name: &str, script: &str| ShellProbe {
            name: name.to_owned(),
            script: script.to_owned(),
        };
        let script = frame::build_survey_script(
            &[make_probe("files", "echo well"), make_probe("units", "echo half; sleep 60")],
            "n",
        );
        let error = run_probe_request(
            node,
            &mut here,
            "n",
            &CommandRequest::script(&script).with_timeout(Duration::from_secs(5)),
        )
        .unwrap_err();
        assert_eq!(error, "node3: systemd does not answer `systemctl` within 5 s");
    }

    #[test]
    fn timeout_of_a_slow_machine_is_not_blamed_on_the_last_probe() {
        let probes = [("system", "sleep 4"), (firewall::NAME, "sleep 60")]
            .map(|(name, script)| ShellProbe { name: name.into(), script: script.into() });
        let node = discover::bare_node("slow", Default::default());

        let timeout = Duration::from_secs(7);
        let error = run_probes(&node, &mut LocalTransport::new("slow"), &probes, timeout);

        let expected = "slow: the survey timed out after 7 s: the machine answers, but very slowly";
        assert_eq!(error.unwrap_err(), expected);
    }

    #[test]
    fn units_do_not_count_as_stopped_when_systemctl_fails() {
        let cluster = crate::step::testing::reference_cluster();
        let node = cluster.node("node3").unwrap();
        let mut outputs = run_probes(
            node,
            &mut LocalTransport::new("node3"),
            &node_probes(&cluster, node),
            SURVEY_TIMEOUT,
        )
        .unwrap();

        outputs.insert(
            "units".to_owned(),
            crate::fact::ProbeOutput { text: String::new(), status: 1 },
        );

        let mut observe_with = |init: &str| {
            let system = outputs.get_mut("system").unwrap();
            system.text = system
                .text
                .lines()
                .enumerate()
                .flat_map(|(at, line)| [if at == 2 { init } else { line }, "\n"])
                .collect();
            parse_host_facts(&cluster, node, &outputs)
        };

        assert!(
            observe_with("systemd")
                .unwrap_err()
                .to_string()
                .contains("systemctl show ended with 1")
        );
        observe_with("sysv").expect("a machine without systemd has no units");
    }

    /// Runs on the local machine, which is not part of any cluster: every probe must run and every
    /// output must parse.
    #[test]
    fn reduced_surveys_omit_their_probes_and_still_parse() {
        let cluster = crate::step::testing::reference_cluster();
        for name in ["node1", "node3", "node6"] {
            let node = cluster.node(name).unwrap();
            for omitted in [EXPENSIVE_PROBES, PLANNING_PROBES] {
                let reduced = node_probes_except(&cluster, node, omitted);
                let removed = reduced
                    .iter()
                    .filter(|q| {
                        q.name == "files" && q.script.contains(layout::moosefs::LEAVING_FILE)
                    })
                    .count();
                assert_eq!(removed, 1, "{name}");
                let all = node_probes(&cluster, node);
                let left_out = all
                    .iter()
                    .filter(|q| q.name != "files" && omitted.contains(&q.name.as_str()))
                    .count();
                assert_eq!(all.len() - reduced.len(), left_out, "{name}");
            }

            let facts =
                survey_for_live_view(&cluster, node, &mut LocalTransport::new(name)).unwrap();
            assert!(
                !facts.system.hostname.is_empty() && facts.packages == Default::default(),
                "{name}"
            );

            let facts = survey_for_health(&cluster, node, &mut LocalTransport::new(name)).unwrap();
            assert!(
                facts.packages != Default::default() && facts.blocks == Default::default(),
                "{name}"
            );
        }
    }

    #[test]
    fn a_frozen_volume_is_not_read() {
        let root = tempfile::tempdir().unwrap();
        let proc_drbd = root.path().join("drbd");
        let mut cluster = crate::step::testing::reference_cluster();
        cluster.mount_point = root.path().join("volume").display().to_string();
        std::fs::create_dir_all(cluster.data_path()).unwrap();
        std::fs::write(format!("{}/metadata.mfs.back", cluster.data_path()), "MFSM NEW").unwrap();

        let node = cluster.node("node1").unwrap();
        let mut probes = node_probes(&cluster, node);
        probes.retain(|probe| ["drbd", "moosefs", "mounts"].contains(&probe.name.as_str()));
        probes[0].script = probes[0].script.replace("/proc/drbd", proc_drbd.to_str().unwrap());

        for (flags, is_read) in [("r-----", true), ("s---d-", false)] {
            let status = "cs:WFConnection ro:Primary/Unknown ds:UpToDate/DUnknown C";
            std::fs::write(&proc_drbd, format!("version: 8.4.11\n 0: {status} {flags}\n")).unwrap();
            let mut transport = LocalTransport::new("node1");
            let outputs = run_probes(node, &mut transport, &probes, SURVEY_TIMEOUT).unwrap();

            let text = output_text(&outputs, "moosefs");
            let facts = moosefs::parse_moosefs_facts(&cluster, node, text).unwrap();
            assert_eq!(text.contains(&format!("{}/", cluster.data_path())), is_read);
            assert_eq!(facts.unreadable.contains(&cluster.data_path()), !is_read);

            let mounts = mount::parse_mounts(output_text(&outputs, "mounts")).unwrap();
            assert_eq!(mounts.dir_entries[&cluster.mount_point].is_empty(), !is_read);
        }
    }
}
