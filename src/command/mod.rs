//! One file a subcommand: its `Args`, whose doc comments are the help, and `run`.
//! A command wires the layers below and decides nothing itself.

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
pub mod exporter;
pub mod failover;
pub mod file;
pub mod goal;
pub mod grow;
pub mod ha;
pub mod history;
pub mod inventory;
pub mod lab;
pub mod logs;
pub mod maintenance;
pub mod man;
pub mod notify;
pub mod ok_to_stop;
pub mod playbook;
pub mod provision;
pub mod quota;
pub mod remove_cluster;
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

use std::ffi::OsString;

use clap::parser::ValueSource;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::cli::{self, Format, Global, When};
use crate::context::{Context, can_color};
use crate::error::{Error, Kind, Result};
use crate::report::{self, debug_log};

/// Provisions and runs MooseFS high-availability clusters over SSH.
#[derive(Debug, Parser)]
#[command(name = "mfsctl", version, propagate_version = true, max_term_width = 100)]
pub struct Cli {
    /// Settings every command understands.
    #[command(flatten)]
    pub global: Global,
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

/// Subcommands; each is a file under `command/`, whose `Args` carry the help text.
#[derive(Debug, Subcommand)]
pub enum Command {
    Provision(provision::Args),
    Adopt(adopt::Args),
    Status(status::Args),
    Top(top::Args),
    Doctor(doctor::Args),
    OkToStop(ok_to_stop::Args),
    Stop(start_stop::StopArgs),
    Start(start_stop::StartArgs),
    Restart(start_stop::RestartArgs),
    Failover(failover::Args),
    Failback(failover::BackArgs),
    Drill(drill::Args),
    Grow(grow::Args),
    Node(scale::NodeArgs),
    Disk(scale::DiskArgs),
    RemoveCluster(remove_cluster::Args),
    Notify(notify::Args),
    Ha(ha::Args),
    RestoreMeta(restore::Args),
    SplitBrain(split_brain::Args),
    RotateSecrets(rotate_secrets::Args),
    BackupMeta(backup_meta::Args),
    Maintenance(maintenance::Args),
    Client(client::Args),
    Tenant(tenant::Args),
    Trash(trash::Args),
    File(file::Args),
    Dir(file::DirArgs),
    Snapshot(snapshot::Args),
    AppendChunks(append_chunks::Args),
    Goal(goal::Args),
    Class(goal::ClassArgs),
    Trashtime(trashtime::Args),
    Eattr(eattr::Args),
    Quota(quota::Args),
    Sustained(trash::SustainedArgs),
    Upgrade(upgrade::Args),
    Exporter(exporter::Args),
    Logs(logs::Args),
    Exec(exec::Args),
    Ssh(ssh::Args),
    SupportBundle(support_bundle::Args),
    History(history::Args),
    Inventory(inventory::Args),
    Playbook(playbook::Args),
    Lab(lab::Args),
    Docs(docs::Args),
    Completions(completions::Args),
    #[command(hide = true)]
    Man(man::Args),
}

/// Parses a command line. An empty variable of the environment is one that is not set.
pub fn parse(words: impl IntoIterator<Item = OsString>) -> std::result::Result<Cli, clap::Error> {
    let mut command = cli::overview::grouped(Cli::command());
    let words: Vec<OsString> = words.into_iter().collect();
    if words.iter().take_while(|word| *word != "--").any(|word| word == "-inventory") {
        let message = "-inventory names the file `nventory`: write --inventory, or -i";
        return Err(command.error(clap::error::ErrorKind::UnknownArgument, message));
    }
    let matches = command.try_get_matches_from_mut(words).map_err(|mut wrong| {
        cli::overview::advise(&mut wrong, &command);
        wrong
    })?;
    let cli = Cli::from_arg_matches(&matches).map_err(|e| e.format(&mut command))?;
    if cli.global.inventory.as_os_str().is_empty() && matches.value_source("inventory") == Some(ValueSource::CommandLine) {
        return Err(command.error(clap::error::ErrorKind::InvalidValue, "--inventory names no file"));
    }
    Ok(Cli { global: cli.global.without_empty(), ..cli })
}

/// Parses a command line, runs it, and says how it ended: the exit status.
pub fn start(words: Vec<OsString>, context: impl FnOnce(Global) -> Context) -> u8 {
    let cli = match parse(words.clone()) {
        Ok(cli) => cli,
        Err(wrong) => return refuse(&wrong, words),
    };
    if cli.global.format == Format::Json {
        report::hold_document();
    }
    // `logs` prints an object a line: a document after them would break who reads it line by line.
    let json = cli.global.format == Format::Json && !matches!(cli.command, Command::Logs(_));
    let result = debug_log::init(cli.global.verbose, std::env::var_os(debug_log::FILTER_VARIABLE).as_deref()).and_then(|()| {
        tracing::debug!(target: "mfsctl", version = env!("CARGO_PKG_VERSION"), "started");
        run(&context(cli.global), cli.command).inspect_err(|error| tracing::debug!(target: "mfsctl", exit = error.exit_code(), "failed"))
    });
    let told = result.as_ref().err().filter(|e| !matches!(e.kind, Kind::Verdict(_)));
    if let Some(error) = told {
        report::say(&report::format::clean_lines(&format!("error: {error}")));
    }
    let written = report::end(told.filter(|_| json).map(Error::document));
    let code = result.as_ref().err().map_or(0, Error::exit_code);
    match written {
        Err(error) => {
            report::say(&format!("error: standard output could not be written: {error}"));
            code.max(1)
        }
        Ok(()) => code,
    }
}

/// Help and version are no errors; wrong words are told as clap does, and as JSON where that was asked for.
fn refuse(wrong: &clap::Error, words: Vec<OsString>) -> u8 {
    let text = wrong.render();
    let text = if can_color(When::Auto) { text.ansi().to_string() } else { text.to_string() };
    if wrong.use_stderr() || !report::pager::show(&text) {
        let _ = wrong.print();
    }
    if wrong.use_stderr() && cli::wants_json(words) {
        let _ = report::end(Some(cli::as_error(wrong).document()));
    }
    u8::try_from(wrong.exit_code()).unwrap_or(2)
}

pub fn run(context: &Context, command: Command) -> Result<()> {
    if context.global.format == Format::Prometheus && !matches!(command, Command::Status(_)) {
        return Err(Error::input("--format prometheus: only `status` has metrics").hint("use table or json here"));
    }
    match command {
        Command::Provision(args) => provision::run(context, &args),
        Command::Adopt(args) => adopt::run(context, &args),
        Command::Status(args) => status::run(context, &args),
        Command::Top(args) => top::run(context, &args),
        Command::Doctor(args) => doctor::run(context, &args),
        Command::OkToStop(args) => ok_to_stop::run(context, &args),
        Command::Stop(args) => start_stop::stop(context, &args),
        Command::Start(args) => start_stop::start(context, &args),
        Command::Restart(args) => start_stop::restart(context, &args),
        Command::Failover(args) => failover::run(context, &args),
        Command::Failback(args) => failover::back(context, &args),
        Command::Drill(args) => drill::run(context, &args),
        Command::Grow(args) => grow::run(context, &args),
        Command::Node(args) => scale::node(context, &args),
        Command::Disk(args) => scale::disk(context, &args),
        Command::RemoveCluster(args) => remove_cluster::run(context, &args),
        Command::Notify(args) => notify::run(context, &args),
        Command::Ha(args) => ha::run(context, &args),
        Command::RestoreMeta(args) => restore::run(context, &args),
        Command::SplitBrain(args) => split_brain::run(context, &args),
        Command::RotateSecrets(args) => rotate_secrets::run(context, &args),
        Command::BackupMeta(args) => backup_meta::run(context, &args),
        Command::Client(args) => client::run(context, &args),
        Command::Tenant(args) => tenant::run(context, &args),
        Command::Exporter(args) => exporter::run(context, &args),
        Command::Exec(args) => exec::run(context, &args),
        Command::Ssh(args) => ssh::run(context, &args),
        Command::Logs(args) => logs::run(context, &args),
        Command::SupportBundle(args) => support_bundle::run(context, &args),
        Command::History(args) => history::run(context, &args),
        Command::Playbook(args) => playbook::run(context, &args),
        Command::Maintenance(args) => maintenance::run(context, &args),
        Command::Trash(args) => trash::run(context, &args),
        Command::File(args) => file::run(context, &args),
        Command::Dir(args) => file::dir(context, &args),
        Command::Snapshot(args) => snapshot::run(context, &args),
        Command::AppendChunks(args) => append_chunks::run(context, &args),
        Command::Goal(args) => goal::run(context, &args),
        Command::Class(args) => goal::class(context, &args),
        Command::Trashtime(args) => trashtime::run(context, &args),
        Command::Eattr(args) => eattr::run(context, &args),
        Command::Quota(args) => quota::run(context, &args),
        Command::Sustained(args) => trash::sustained(context, &args),
        Command::Upgrade(args) => upgrade::run(context, &args),
        Command::Man(args) => man::run(&args, Cli::command()),
        Command::Lab(args) => lab::run(context, args),
        Command::Docs(args) => docs::run(context, &args),
        Command::Completions(args) => completions::run(context, &args),
        Command::Inventory(args) => inventory::run(context, &args),
    }
}
