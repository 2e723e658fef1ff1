//! Refuses a change of the exports or of the port filter that would lock somebody out. The entry
//! point is [`ensure_nobody_is_locked_out`].

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use indexmap::IndexSet;
use moosefs::protocol::ClientSession;
use remote::shell::shell_quote;

use crate::error::{Error, Result};
use crate::health::access::{daemons_losing_access, mounts_losing_access};
use crate::health::preflight::CheckName;
use crate::inventory::export::allows_mount;
use crate::inventory::model::{Cluster, ExportRule, NodeRole, default_export_options};
use crate::inventory::ports;
use crate::playbook::plan::ClusterPlan;
use crate::report::format::sanitize_line;
use crate::step::moosefs::exports::ExportChange;
use crate::step::{ClusterState, facts_of};
use crate::workflow::mounts::query_client_sessions;
use crate::workflow::operation::Operation;

/// The stages of `provision` that decide who may connect and mount.
pub const ACCESS_STAGES: [&str; 3] = [ports::STAGE, "master-config", "serving"];
/// The number of machines or exports after which a refusal only counts the others.
const MAX_LISTED: usize = 20;

/// The loss of access that the operator has agreed to.
#[derive(Debug, Default)]
pub struct AccessConsent {
    /// Whether any export may admit fewer addresses or directories.
    pub narrows_exports: bool,
    /// The exports that the operator removes by name.
    pub removed: Vec<ExportRule>,
    /// The machines that may be cut off while they are connected.
    pub disconnected: Vec<Ipv4Addr>,
}

/// Returns the nodes that have filtered ports, which a change of the exports' networks affects.
pub fn nodes_with_ports(cluster: &Cluster) -> BTreeSet<String> {
    let mut nodes = cluster.names_with_role(NodeRole::Master);
    nodes.extend(cluster.names_with_role(NodeRole::Chunkserver));
    nodes
}

/// Refuses `plans` for `cluster` if they cut off a connected mount, chunkserver or metalogger, or
/// narrow the exports, beyond what `consent` covers.
pub fn ensure_nobody_is_locked_out(
    operation: &mut Operation,
    cluster: &Cluster,
    state: &ClusterState,
    plans: &[&ClusterPlan],
    consent: &AccessConsent,
) -> Result<()> {
    let Some(change) = planned_change(cluster, state, plans) else { return Ok(()) };
    let sessions = match query_client_sessions(operation, state) {
        Ok(sessions) => sessions,
        Err(reason) if may_be_serving(cluster, state) && !change.narrowed(&[]).is_empty() => {
            return Err(silent_master_error(&reason));
        }
        Err(_) => Vec::new(),
    };

    let mut hosts = plans.iter().flat_map(|plan| &plan.hosts);
    let exports = hosts.any(|host| host.has_work_in_step("exports")).then_some(&change);
    let mut mounts = mounts_losing_access(cluster, exports, &sessions);
    mounts.retain(|session| !consent.disconnected.contains(&session.address));
    let mut daemons = daemons_losing_access(cluster, state);
    daemons.retain(|(address, _)| !consent.disconnected.contains(address));

    if !mounts.is_empty() || !daemons.is_empty() {
        return Err(cut_off_error(cluster, &change.current, &mounts, &daemons));
    }
    ensure_consent_to_narrow(&change, consent)
}

/// Refuses `plans` if they narrow the exports. It is for commands with another purpose, which leave
/// that to `provision`.
pub fn ensure_exports_stay_as_wide(
    cluster: &Cluster,
    state: &ClusterState,
    plans: &[&ClusterPlan],
) -> Result<()> {
    let Some(change) = planned_change(cluster, state, plans) else { return Ok(()) };
    ensure_consent_to_narrow(&change, &AccessConsent::default())
}

/// Returns the change of the exports, if `plans` touch the exports or the ports of an existing
/// cluster.
fn planned_change(
    cluster: &Cluster,
    state: &ClusterState,
    plans: &[&ClusterPlan],
) -> Option<ExportChange> {
    let mut hosts = plans.iter().flat_map(|plan| &plan.hosts);
    hosts.find(|host| host.has_work_in_step("exports") || host.has_work_in_stage(ports::STAGE))?;
    ExportChange::observe(cluster, state)
}

/// Returns false only if mfsmaster is known to run on neither master.
fn may_be_serving(cluster: &Cluster, state: &ClusterState) -> bool {
    cluster.masters().into_iter().any(|master| {
        facts_of(state, &master.name).is_none_or(|facts| facts.moosefs.is_running("mfsmaster"))
    })
}

fn ensure_consent_to_narrow(change: &ExportChange, consent: &AccessConsent) -> Result<()> {
    let narrowed = change.narrowed(&consent.removed);
    if narrowed.is_empty() || consent.narrows_exports {
        return Ok(());
    }

    let exports = narrowed.iter().map(|export| format!("{} from {}", export.path, export.network));
    Err(Error::refused(format!(
        "the inventory admits fewer machines than these exports do now:{}",
        format_list(exports.collect())
    ))
    .hint(
        "a client that is not mounted leaves no trace: admit each one outside the inventory with \
         `mfsctl export add ADDRESS`, or write the export with its `network` into the inventory",
    )
    .hint(format!("then run `mfsctl provision --accept {}`", CheckName::NarrowerExports)))
}

fn silent_master_error(reason: &str) -> Error {
    Error::refused(format!("cannot tell whom the narrower exports would cut off: {reason}"))
        .hint("run this again when `mfsctl status` shows that the master answers")
        .hint(format!("`mfsctl provision --skip {},master-config` does the rest", ports::STAGE))
}

/// Builds the refusal that lists who would be cut off, with the commands that admit them.
fn cut_off_error(
    cluster: &Cluster,
    current: &[ExportRule],
    mounts: &[&ClientSession],
    daemons: &BTreeSet<(Ipv4Addr, NodeRole)>,
) -> Error {
    let machine = |address| match cluster.node_at(address) {
        Some(node) => format!("{} ({address})", node.name),
        None => address.to_string(),
    };
    let mut lines = IndexSet::new();
    let mut hints = IndexSet::new();

    for session in mounts {
        let ClientSession { address, directory, mount_point, .. } = session;
        let line = format!("{} has {directory} mounted at {mount_point}", machine(*address));
        lines.insert(sanitize_line(&line));

        hints.insert(sanitize_line(&match cluster.node_at(*address) {
            Some(node) if node.has_role(NodeRole::Client) => format!(
                "give {0} that mount in the inventory, or end it: `mfsctl client umount {0} --path \
                 {1}`",
                node.name,
                shell_quote(mount_point)
            ),
            _ => admission_hint(current, session),
        }));
    }
    for (address, role) in daemons {
        let role = role.as_str();
        lines.insert(format!("{} is connected as a {role}", machine(*address)));
        hints.insert(format!(
            "give the inventory a node with the role {role} and the address or `storage_address` \
             {address}"
        ));
    }

    Error::refused(format!("this would cut off:{}", format_list(lines)))
        .with_hints(hints.into_iter().take(MAX_LISTED))
        .hint("to cut a machine off, name it: `mfsctl provision --disconnect ADDRESS`")
}

/// Says how a mount outside the inventory keeps the access that the `current` exports give it.
fn admission_hint(current: &[ExportRule], session: &ClientSession) -> String {
    let ClientSession { address, directory, .. } = session;
    let admitting = current.iter().filter(|export| allows_mount(export, *address, directory));
    let admitting = Vec::from_iter(admitting);

    let [export @ ExportRule { password: None, .. }] = admitting[..] else {
        return format!(
            "to admit {address}, write an export of {directory} for it into the inventory, with the \
             options and the password that it uses now"
        );
    };
    let mut command =
        format!("mfsctl export add {address} --path {} --no-password", shell_quote(&export.path));
    if export.options != default_export_options(&export.path) {
        command += &format!(" --options {}", shell_quote(&export.options.join(",")));
    }
    format!("to admit {address} as it is: `{command}`")
}

/// Formats items as indented lines, each after a line feed.
fn format_list(items: IndexSet<String>) -> String {
    let omitted = items.len().saturating_sub(MAX_LISTED);
    let rest = (omitted > 0).then(|| format!("and {omitted} more"));
    items.into_iter().take(MAX_LISTED).chain(rest).map(|item| format!("\n  {item}")).collect()
}

#[cfg(test)]
mod tests {
    use remote::fake::FakeConnector;

    use super::*;
    use crate::fact::unmanaged::config::parse_exports_config;
    use crate::health::testing::client_session;
    use crate::inventory::layout::moosefs::EXPORTS_CFG;
    use crate::playbook::plan::PlanScope;
    use crate::step::testing::{StepFixture, step_planner};
    use crate::workflow::testing::fake_operation;

    /// Returns a cluster with the default exports of 1.1.0.
    fn open_cluster() -> StepFixture {
        let mut world = StepFixture::new();
        let text = "# written by mfsctl.\n*\t/\trw,alldirs,maproot=0\n*\t.\trw\n";
        world.set_file("node1", EXPORTS_CFG, text, 0o640);
        world
    }

    fn check(world: &StepFixture, stage: &str, consent: &AccessConsent) -> Result<()> {
        let plan = world.plan_playbook("provision", &PlanScope::for_stages(&[stage]));
        let operation = &mut fake_operation(&FakeConnector::new());
        ensure_nobody_is_locked_out(operation, &world.cluster, &world.state, &[&plan], consent)
    }

    fn consent_to_narrow() -> AccessConsent {
        AccessConsent { narrows_exports: true, ..AccessConsent::default() }
    }

    #[test]
    fn neither_the_exports_nor_the_filter_become_narrower_without_consent() {
        for stage in ["master-config", ports::STAGE] {
            let error = check(&open_cluster(), stage, &AccessConsent::default()).unwrap_err();
            assert!(error.message().contains("/ from *\n  . from *"), "{error}");

            check(&open_cluster(), stage, &consent_to_narrow()).unwrap();
            check(&StepFixture::new(), stage, &AccessConsent::default()).expect("a new cluster");
        }
    }

    #[test]
    fn nothing_becomes_narrower_while_a_running_master_is_silent() {
        let mut world = open_cluster();
        world.add_process("node1", "mfsmaster");

        assert!(check(&world, "master-config", &consent_to_narrow()).is_err());
        check(&world, "names", &AccessConsent::default()).unwrap();
    }

    #[test]
    fn only_an_export_that_follows_the_inventory_loses_a_machine_without_consent() {
        for is_implicit in [true, false] {
            let mut world = StepFixture::new();
            let export = world.cluster.exports[0].for_network("10.9.0.1");
            world.cluster.exports.push(ExportRule { is_implicit, ..export });
            world.plan_and_apply("node1", step_planner("exports"));
            world.cluster.exports.pop();

            let result = check(&world, "master-config", &AccessConsent::default());
            assert_eq!(result.is_ok(), is_implicit);
        }
    }

    #[test]
    fn a_chunkserver_is_cut_off_only_if_it_is_named() {
        let mut world = open_cluster();
        let outside = Ipv4Addr::new(10, 9, 0, 1);
        world.facts_mut("node1").moosefs.peers.insert(9420, [outside].into());
        assert!(check(&world, ports::STAGE, &consent_to_narrow()).is_err());

        let named = AccessConsent { disconnected: vec![outside], ..consent_to_narrow() };
        check(&world, ports::STAGE, &named).unwrap();
    }

    #[test]
    fn the_advised_export_grants_no_more_than_the_present_one() {
        let session =
            ClientSession { directory: "/".into(), ..client_session([10, 9, 0, 1].into(), 1) };
        let hint = |exports| admission_hint(&parse_exports_config(exports).0, &session);

        let usual = hint("* / rw,alldirs,maproot=0,disable=seteattr");
        assert!(usual.ends_with("add 10.9.0.1 --path / --no-password`"));
        assert!(hint("* / rw,mapall=1500:1500").ends_with("--options rw,mapall=1500:1500`"));
        assert!(!hint("* / rw,password=secret").contains("--no-password"));
    }
}
