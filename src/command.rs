//! The subcommands of mfsctl. The entry point is [`run_cli`], which parses the command line and
//! dispatches it with [`run_command`].
//!
//! Each subcommand has a module with a `<Command>Args` type, whose doc comments are the help text,
//! and a `run_<command>` function. A command connects the layers below it and makes no decisions of
//! its own.

pub mod adopt;
pub mod append_chunks;
pub mod backup_meta;
pub mod client;
pub mod completions;
pub mod docs;
pub mod doctor;
pub mod drill;
pub mod eattr;
pub mod exec;
pub mod export;
pub mod exporter;
pub mod failover;
pub mod file;
pub mod goal;
pub mod grow;
pub mod ha;
pub mod history;
pub mod inventory;
pub mod jobs;
pub mod lab;
pub mod logs;
pub mod maintenance;
pub mod man;
pub mod notify;
pub mod ok_to_stop;
pub mod playbook;
pub mod provision;
pub mod quota;
pub mod reboot;
pub mod remove_cluster;
pub mod remove_ha;
pub mod restore;
pub mod rotate_secrets;
pub mod scale;
pub mod snapshot;
pub mod split_brain;
pub mod ssh;
pub mod start_stop;
pub mod status;
pub mod support_bundle;
pub mod tenant;
pub mod top;
pub mod trash;
pub mod trashtime;
pub mod upgrade;
pub mod version;

use std::ffi::OsString;
use std::sync::{Arc, OnceLock};

use clap::parser::ValueSource;
use clap::{ArgMatches, CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::cli::usage::TypedLine;
use crate::cli::{self, ColorMode, GlobalOptions, OutputFormat};
use crate::context::{CommandContext, can_color};
use crate::engine::interrupt::InterruptWatcher;
use crate::engine::reachability::ReachabilityTracker;
use crate::error::{CHANGES_PENDING, Error, ErrorKind, Result};
use crate::report::{self, debug_log};

/// Provisions and runs MooseFS high-availability clusters over SSH.
#[derive(Debug, Parser)]
#[command(name = "mfsctl", version, propagate_version = true, max_term_width = 100)]
pub struct Cli {
    /// Settings every command understands.
    #[command(flatten)]
    pub global: GlobalOptions,
    /// What to do.
    #[command(subcommand)]
    pub command: CliCommand,
}

/// Subcommands; each is a file under `command/`, whose `Args` carry the help text.
#[derive(Debug, Subcommand)]
pub enum CliCommand {
    Provision(provision::ProvisionArgs),
    Adopt(adopt::AdoptArgs),
    Status(status::StatusArgs),
    Top(top::TopArgs),
    Doctor(doctor::DoctorArgs),
    OkToStop(ok_to_stop::OkToStopArgs),
    Stop(start_stop::StopArgs),
    Start(start_stop::StartArgs),
    Restart(start_stop::RestartArgs),
    Reboot(reboot::RebootArgs),
    Switchover(failover::SwitchoverArgs),
    Failover(failover::FailoverArgs),
    Failback(failover::FailbackArgs),
    Drill(drill::DrillArgs),
    Grow(grow::GrowArgs),
    Node(scale::NodeArgs),
    Disk(scale::DiskArgs),
    RemoveHa(remove_ha::RemoveHaArgs),
    RemoveCluster(remove_cluster::RemoveClusterArgs),
    Notify(notify::NotifyArgs),
    Jobs(jobs::JobsArgs),
    Ha(ha::HaArgs),
    RestoreMeta(restore::RestoreMetaArgs),
    SplitBrain(split_brain::SplitBrainArgs),
    RotateSecrets(rotate_secrets::RotateSecretsArgs),
    BackupMeta(backup_meta::BackupMetaArgs),
    Maintenance(maintenance::MaintenanceArgs),
    Client(client::ClientArgs),
    Export(export::ExportArgs),
    Tenant(tenant::TenantArgs),
    Trash(trash::TrashArgs),
    File(file::FileArgs),
    Dir(file::DirArgs),
    Snapshot(snapshot::SnapshotArgs),
    AppendChunks(append_chunks::AppendChunksArgs),
    Goal(goal::GoalArgs),
    Class(goal::ClassArgs),
    Trashtime(trashtime::TrashtimeArgs),
    Eattr(eattr::EattrArgs),
    Quota(quota::QuotaArgs),
    Sustained(trash::SustainedArgs),
    Upgrade(upgrade::UpgradeArgs),
    Exporter(exporter::ExporterArgs),
    Logs(logs::LogsArgs),
    Exec(exec::ExecArgs),
    Ssh(ssh::SshArgs),
    SupportBundle(support_bundle::SupportBundleArgs),
    History(history::HistoryArgs),
    Inventory(inventory::InventoryArgs),
    Playbook(playbook::PlaybookArgs),
    Lab(lab::LabArgs),
    Docs(docs::DocsArgs),
    Completions(completions::CompletionsArgs),
    Version(version::VersionArgs),
    #[command(hide = true)]
    Man(man::ManArgs),
}

/// Parses a command line, including the program name. An empty environment variable counts as
/// unset.
pub fn parse_command_line(
    argv: impl IntoIterator<Item = OsString>,
) -> std::result::Result<Cli, clap::Error> {
    let mut command = cli::overview::apply_help_layout(Cli::command());
    let argv: Vec<OsString> = argv.into_iter().collect();
    if argv.iter().take_while(|word| *word != "--").any(|word| word == "-inventory") {
        let message = "-inventory names the file `nventory`: write --inventory, or -i";
        return Err(command.error(clap::error::ErrorKind::UnknownArgument, message));
    }

    let matches = parse_arguments(&mut command, &argv)?;
    let mut cli = Cli::from_arg_matches(&matches).map_err(|e| e.format(&mut command))?;
    if cli.global.inventory.as_os_str().is_empty()
        && matches.value_source("inventory") == Some(ValueSource::CommandLine)
    {
        return Err(
            command.error(clap::error::ErrorKind::InvalidValue, "--inventory names no file")
        );
    }

    if cli.global.detailed_exitcode && !is_dry_run(&matches) {
        return Err(command.error(
            clap::error::ErrorKind::MissingRequiredArgument,
            "--detailed-exitcode works only with --dry-run",
        ));
    }

    if cli.global.json {
        if cli.global.format != OutputFormat::Json
            && matches.value_source("format") == Some(ValueSource::CommandLine)
        {
            return Err(command.error(
                clap::error::ErrorKind::ArgumentConflict,
                "--json contradicts --format: use only one of them",
            ));
        }
        cli.global.format = OutputFormat::Json;
    }
    Ok(Cli { global: cli.global.without_empty_values(), ..cli })
}

/// Returns whether the innermost subcommand has `--dry-run`, and it is set.
fn is_dry_run(matches: &ArgMatches) -> bool {
    match matches.subcommand() {
        Some((_, subcommand)) => is_dry_run(subcommand),
        None => matches!(matches.try_get_one("dry_run"), Ok(Some(true))),
    }
}

/// Parses `argv` with clap, rejects what clap would misread, and adds tips to its errors.
fn parse_arguments(
    command: &mut clap::Command,
    argv: &[OsString],
) -> std::result::Result<ArgMatches, clap::Error> {
    let result = command.try_get_matches_from_mut(argv);
    let line = TypedLine::new(command, argv);

    match result {
        Ok(matches) => line.reject_format_as_output().map(|()| matches),
        Err(mut error) if error.kind() != clap::error::ErrorKind::DisplayVersion => {
            line.add_tips(&mut error);
            Err(error)
        }
        Err(_) if !line.asks_only_for_version() => Err(line.misplaced_version_error()),
        Err(_) if cli::wants_json(argv.to_vec()) => {
            command.try_get_matches_from_mut(["mfsctl", "version", "--json"])
        }
        Err(version) => Err(version),
    }
}

/// Parses the command line, runs the command, prints its error if there is one, and returns the
/// exit status of the process.
pub fn run_cli(
    argv: Vec<OsString>,
    make_context: impl FnOnce(GlobalOptions) -> CommandContext,
) -> u8 {
    let cli = match parse_command_line(argv.clone()) {
        Ok(cli) => cli,
        Err(parse_error) => return print_usage_error(&parse_error, argv),
    };

    // `logs` prints one JSON object per line. A trailing document would break programs that read
    // it line by line.
    let json =
        cli.global.format == OutputFormat::Json && !matches!(cli.command, CliCommand::Logs(_));
    if json {
        report::enable_json_mode();
    }

    // The watcher and this thread must not both print a result.
    let exit_code = Arc::new(OnceLock::new());
    let finish_once =
        move |result: Result<()>| *exit_code.get_or_init(|| finish_command(&result, json));
    let interrupted = Err(Error::new(ErrorKind::Interrupted, "stopped by the operator"));
    let finish_early = finish_once.clone();
    let end_process = move || std::process::exit(finish_early(interrupted).into());
    let watcher = (!has_own_exit_codes(&cli.command))
        .then(|| InterruptWatcher::start(end_process).ok())
        .flatten();
    let result = debug_log::init_debug_log(
        cli.global.verbose,
        std::env::var_os(debug_log::FILTER_VARIABLE).as_deref(),
    )
    .and_then(|()| {
        tracing::debug!(target: "mfsctl", version = env!("CARGO_PKG_VERSION"), "started");
        let context = make_context(cli.global);
        let result = remote::threads::catch_start_failure(|| run_command(&context, cli.command))?;
        result.inspect_err(
            |error| tracing::debug!(target: "mfsctl", exit = error.exit_code(), "failed"),
        )
    });
    finish_once(match watcher {
        Some(watcher) => watcher.final_result(result),
        None => result,
    })
}

/// Returns whether a command's exit codes and output follow the conventions of another program, or
/// of a daemon.
fn has_own_exit_codes(command: &CliCommand) -> bool {
    match command {
        CliCommand::Exporter(_)
        | CliCommand::Exec(_)
        | CliCommand::Ssh(_)
        | CliCommand::Logs(_) => true,
        CliCommand::Status(args) => args.check,
        _ => false,
    }
}

/// Prints the error of a command, completes its output, and returns its exit status.
fn finish_command(result: &Result<()>, json: bool) -> u8 {
    let error_to_print =
        result.as_ref().err().filter(|e| !matches!(e.kind, ErrorKind::ExitStatus(_)));
    if let Some(error) = error_to_print {
        report::print_message(&report::format::sanitize_lines(&format!("error: {error}")));
    }

    // Whether a command got as far as its array before Ctrl-C ended it is a matter of chance.
    if error_to_print.is_some_and(|error| error.kind == ErrorKind::Interrupted) {
        report::discard_json_array();
    }

    let written = report::finish_output(error_to_print.filter(|_| json).map(Error::to_json));
    let code = result.as_ref().err().map_or(0, Error::exit_code);
    match written {
        Err(error) => {
            report::print_message(&format!("error: standard output could not be written: {error}"));
            code.max(1)
        }
        Ok(()) => code,
    }
}

/// Prints the result of a command line that clap did not accept, and returns the exit status.
///
/// `--help` and `--version` also arrive here, but are not errors. A real usage error is printed in
/// clap's format, and also as JSON if `argv` requests JSON.
fn print_usage_error(error: &clap::Error, argv: Vec<OsString>) -> u8 {
    let text = error.render();
    let text = if can_color(ColorMode::Auto) { text.ansi().to_string() } else { text.to_string() };
    if error.use_stderr() || !report::pager::show_in_pager(&text) {
        let _ = error.print();
    }

    let is_logs = TypedLine::new(&Cli::command(), &argv).names_command("logs");
    if error.use_stderr() && !is_logs && cli::wants_json(argv) {
        let _ = report::finish_output(Some(cli::convert_usage_error(error).to_json()));
    }
    u8::try_from(error.exit_code()).unwrap_or(2)
}

/// Runs a parsed subcommand, and applies the rules for exit codes that all commands share. Rejects
/// `--format prometheus` for every command except `status`.
pub fn run_command(context: &CommandContext, command: CliCommand) -> Result<()> {
    if context.global.format == OutputFormat::Prometheus
        && !matches!(command, CliCommand::Status(_))
    {
        return Err(Error::input("--format prometheus: only `status` has metrics")
            .hint("use table or json here"));
    }

    let tracker = Arc::new(ReachabilityTracker::new(Arc::clone(&context.connector)));
    let mut context = context.clone();
    context.connector = tracker.clone();
    let keeps_incomplete = reports_unreachable_nodes_as_incomplete(&command);

    match dispatch_command(&context, command) {
        Ok(()) if context.global.detailed_exitcode && !context.has_nothing_to_do() => {
            Err(Error::new(ErrorKind::ExitStatus(CHANGES_PENDING), ""))
        }
        // A command that has reached no node is not partly done.
        Err(error)
            if error.kind == ErrorKind::Incomplete
                && tracker.have_all_attempts_failed()
                && !keeps_incomplete =>
        {
            Err(error.with_kind(ErrorKind::Refused).nothing_changed())
        }
        result => result,
    }
}

/// Returns whether exit code 4 of a command means that some or all nodes could not be queried.
fn reports_unreachable_nodes_as_incomplete(command: &CliCommand) -> bool {
    match command {
        CliCommand::Logs(_) | CliCommand::Notify(_) => true,
        CliCommand::Jobs(args) => args.is_list(),
        _ => false,
    }
}

/// Calls the `run_<command>` function of a subcommand.
fn dispatch_command(context: &CommandContext, command: CliCommand) -> Result<()> {
    match command {
        CliCommand::Provision(args) => provision::run_provision(context, &args),
        CliCommand::Adopt(args) => adopt::run_adopt(context, &args),
        CliCommand::Status(args) => status::run_status(context, &args),
        CliCommand::Top(args) => top::run_top(context, &args),
        CliCommand::Doctor(args) => doctor::run_doctor(context, &args),
        CliCommand::OkToStop(args) => ok_to_stop::run_ok_to_stop(context, &args),
        CliCommand::Stop(args) => start_stop::run_stop(context, &args),
        CliCommand::Start(args) => start_stop::run_start(context, &args),
        CliCommand::Restart(args) => start_stop::run_restart(context, &args),
        CliCommand::Reboot(args) => reboot::run_reboot(context, &args),
        CliCommand::Switchover(args) => failover::run_switchover_command(context, &args),
        CliCommand::Failover(args) => failover::run_failover(context, &args),
        CliCommand::Failback(args) => failover::run_failback(context, &args),
        CliCommand::Drill(args) => drill::run_drill(context, &args),
        CliCommand::Grow(args) => grow::run_grow(context, &args),
        CliCommand::Node(args) => scale::run_node(context, &args),
        CliCommand::Disk(args) => scale::run_disk(context, &args),
        CliCommand::RemoveHa(args) => remove_ha::run_remove_ha(context, &args),
        CliCommand::RemoveCluster(args) => remove_cluster::run_remove_cluster(context, &args),
        CliCommand::Jobs(args) => jobs::run_jobs(context, &args),
        CliCommand::Notify(args) => notify::run_notify(context, &args),
        CliCommand::Ha(args) => ha::run_ha(context, &args),
        CliCommand::RestoreMeta(args) => restore::run_restore_meta(context, &args),
        CliCommand::SplitBrain(args) => split_brain::run_split_brain(context, &args),
        CliCommand::RotateSecrets(args) => rotate_secrets::run_rotate_secrets(context, &args),
        CliCommand::BackupMeta(args) => backup_meta::run_backup_meta(context, &args),
        CliCommand::Client(args) => client::run_client(context, &args),
        CliCommand::Export(args) => export::run_export(context, &args),
        CliCommand::Tenant(args) => tenant::run_tenant(context, &args),
        CliCommand::Exporter(args) => exporter::run_exporter(context, &args),
        CliCommand::Exec(args) => exec::run_exec(context, &args),
        CliCommand::Ssh(args) => ssh::run_ssh(context, &args),
        CliCommand::Logs(args) => logs::run_logs(context, &args),
        CliCommand::SupportBundle(args) => support_bundle::run_support_bundle(context, &args),
        CliCommand::History(args) => history::run_history(context, &args),
        CliCommand::Playbook(args) => playbook::run_playbook(context, &args),
        CliCommand::Maintenance(args) => maintenance::run_maintenance(context, &args),
        CliCommand::Trash(args) => trash::run_trash(context, &args),
        CliCommand::File(args) => file::run_file(context, &args),
        CliCommand::Dir(args) => file::run_dir(context, &args),
        CliCommand::Snapshot(args) => snapshot::run_snapshot(context, &args),
        CliCommand::AppendChunks(args) => append_chunks::run_append_chunks(context, &args),
        CliCommand::Goal(args) => goal::run_goal(context, &args),
        CliCommand::Class(args) => goal::run_class(context, &args),
        CliCommand::Trashtime(args) => trashtime::run_trashtime(context, &args),
        CliCommand::Eattr(args) => eattr::run_eattr(context, &args),
        CliCommand::Quota(args) => quota::run_quota(context, &args),
        CliCommand::Sustained(args) => trash::run_sustained(context, &args),
        CliCommand::Upgrade(args) => upgrade::run_upgrade(context, &args),
        CliCommand::Version(_) => version::run_version(context),
        CliCommand::Man(args) => man::run_man(&args, Cli::command()),
        CliCommand::Lab(args) => lab::run_lab(context, args),
        CliCommand::Docs(args) => docs::run_docs(context, &args),
        CliCommand::Completions(args) => completions::run_completions(context, &args),
        CliCommand::Inventory(args) => inventory::run_inventory(context, &args),
    }
}
