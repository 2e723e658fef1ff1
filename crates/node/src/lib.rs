//! The node program: one static binary that contains the HA agent of the masters, the witness, the
//! sender of alerts, the scheduled jobs, and mfsctl's work on metadata. The entry point is
//! [`main`].

mod agent;
mod command_line;
mod data;
mod host;
mod quorum;
pub mod settings;
mod state;
mod supervision;
mod tools;
mod vip;

use std::io::{IsTerminal, Write};
use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use agent::{commands, ha_agent, steps};
use command_line::{GeneralCommand, NodeCommand, StartCommand, USAGE};
pub use data::metadata;
use data::{chunk_commit, memory_commit, start, warm};
use host::{alert, files, journal, subprocess};
use quorum::witness_server;
use settings::HaSettings;
use tools::{alerts, arp_probe, chunks, maintenance, restore, scheduler};

/// Where the program is installed. Only an executable outside this prefix lets the environment
/// redirect its settings.
const INSTALL_PREFIX: &str = "/usr/local/";

/// Returns `default_path`, or for tests the path in the environment variable `variable`. The
/// installed program ignores the variable.
fn resolve_config_path(default_path: &str, variable: &str) -> String {
    let is_outside_prefix =
        std::env::current_exe().is_ok_and(|program| !program.starts_with(INSTALL_PREFIX));
    match std::env::var(variable) {
        Ok(path) if is_outside_prefix => path,
        _ => default_path.to_owned(),
    }
}

/// Returns the path of a system file that background jobs use. Tests put these files below another
/// root.
fn system_path(path: &str) -> PathBuf {
    (resolve_config_path("", "MFS_JOBS_ROOT") + path).into()
}

/// Whether messages must go through logger(1) to reach the journal. It is false for what systemd
/// has started, whose standard error is the journal.
static LOG_VIA_LOGGER: AtomicBool = AtomicBool::new(false);

/// Writes a message to the journal, which adds the time, and also to standard error if that is a
/// terminal.
fn log_message(message: &str) {
    let via_logger = LOG_VIA_LOGGER.load(Ordering::Relaxed);
    if via_logger {
        let _ = subprocess::run_with_timeout(
            Duration::from_secs(5),
            Command::new("logger").args(["-t", "mfs-ha", "--", message]),
        );
    }
    if !via_logger || std::io::stderr().is_terminal() {
        journal::write_line(message);
    }
}

/// Prints a command's `output` to standard output, and returns `status` as an exit code.
fn print_with_status((output, status): (String, u8)) -> ExitCode {
    print_output(&output);
    ExitCode::from(status)
}

/// Prints a command's `output` to standard output, and ignores a write error.
fn print_output(output: &str) {
    let _ = writeln!(std::io::stdout(), "{}", output.trim_end());
}

/// Reports a refusal or a failure to the journal and to the caller's standard error, and returns
/// `status` as an exit code.
fn log_failure(reason: &str, status: u8) -> ExitCode {
    log_message(reason);
    let mut stderr = std::io::stderr();
    if LOG_VIA_LOGGER.load(Ordering::Relaxed) && !stderr.is_terminal() {
        let _ = writeln!(stderr, "mfs-ha: {reason}");
    }
    ExitCode::from(status)
}

/// Converts a result to an exit code. An error is reported as `context: reason` and gives 1.
fn exit_code_for(result: Result<(), String>, context: &str) -> ExitCode {
    let Err(reason) = result else { return ExitCode::SUCCESS };
    log_failure(&format!("{context}: {reason}"), 1)
}

/// Identifies the sources from which this program was built. `provision` replaces an installed
/// program that was built from other sources.
const VERSION: &str = match option_env!("MFS_HA_VERSION") {
    Some(version) => version,
    None => "unbuilt",
};

/// Runs the node program with the arguments of this process. It is in a library so that
/// `cargo install --git` finds only one program in this repository.
///
/// The exit code is 78 for unusable settings, and 64 for an unknown command.
pub fn main() -> ExitCode {
    let argv: Vec<String> =
        std::env::args_os().skip(1).map(|arg| arg.to_string_lossy().into_owned()).collect();
    let Some((name, args)) = argv.split_first() else {
        return run_general_command(GeneralCommand::Help, &[]);
    };
    let command = NodeCommand::from_name(name);
    let on_master = |run: &dyn Fn(&HaSettings) -> ExitCode| match prepare_master(command) {
        Ok(settings) => run(&settings),
        Err(reason) => log_failure(&format!("mfs-ha: {reason}"), 78),
    };

    match command {
        Some(NodeCommand::General(command)) => run_general_command(command, args),
        Some(NodeCommand::Start(command)) => {
            on_master(&|settings| run_start_command(settings, command, args))
        }
        Some(NodeCommand::Agent(command)) => {
            on_master(&|settings| ha_agent::run_agent_command(settings, command, args))
        }
        Some(NodeCommand::Step(command)) => {
            on_master(&|settings| steps::run_step_command(settings, command, name, args))
        }
        Some(NodeCommand::Master(command)) => {
            on_master(&|settings| commands::run_master_command(settings, command, args))
        }
        Some(NodeCommand::Protect) => {
            on_master(&|settings| tools::protect::run_protect_command(settings, args))
        }
        Some(NodeCommand::Tenants) => {
            on_master(&|settings| tools::tenants::run_tenants_command(settings, args))
        }
        None => on_master(&|_| {
            let _ = write!(std::io::stderr(), "{USAGE}");
            ExitCode::from(64)
        }),
    }
}

/// Runs a command that needs no `/etc/mfs-ha.conf`.
fn run_general_command(command: GeneralCommand, args: &[String]) -> ExitCode {
    match command {
        GeneralCommand::Version => print_with_status((VERSION.to_owned(), 0)),
        // mfs-ha.service asks this. Older versions, which do not ping systemd's watchdog, exit
        // with 64.
        GeneralCommand::PingsWatchdog => ExitCode::SUCCESS,
        GeneralCommand::Alert => alerts::run_alert_command(args),
        GeneralCommand::ChunkCommit => chunk_commit::run_chunk_commit_command(args),
        GeneralCommand::Chunks => chunks::run_chunks_command(args),
        GeneralCommand::Jobs => scheduler::run_jobs_command(args),
        GeneralCommand::Maintenance => maintenance::run_maintenance_command(args),
        GeneralCommand::Metadata => restore::run_metadata_command(args),
        GeneralCommand::ProbeAddress => arp_probe::run_probe_address(args),
        GeneralCommand::Witness => witness_server::run_witness(args),
        GeneralCommand::Help => print_with_status((USAGE.to_owned(), 64)),
    }
}

fn ha_config_path() -> String {
    resolve_config_path(node_files::high_availability::HA_CONF, "MFS_HA_CONF")
}

/// Reads `/etc/mfs-ha.conf`, sets up alerts and logging for `command`, and creates the state
/// directories.
fn prepare_master(command: Option<NodeCommand>) -> Result<HaSettings, String> {
    let path = ha_config_path();
    let text = std::fs::read_to_string(&path).map_err(|_| format!("cannot read {path}"))?;
    let settings = HaSettings::parse(&text).map_err(|reason| format!("{path}: {reason}"))?;

    alert::init_inbox_directories(&settings);
    let started_by_systemd = command.is_some_and(NodeCommand::is_started_by_systemd);
    LOG_VIA_LOGGER.store(!started_by_systemd, Ordering::Relaxed);

    let _ = std::fs::create_dir_all(&settings.run_dir);
    if !settings.var_dir.is_dir() {
        let _ = files::create_private_directory(&settings.var_dir);
    }
    Ok(settings)
}

/// Runs a command that prepares, performs or records a start of mfsmaster.
fn run_start_command(settings: &HaSettings, command: StartCommand, args: &[String]) -> ExitCode {
    match command {
        StartCommand::BeforeMaster => {
            exit_code_for(start::run_before_master(settings), "mfsmaster not started")
        }
        StartCommand::ExecMaster => match warm::promote_warm_master(settings) {
            Ok(true) => ExitCode::SUCCESS,
            Ok(false) => exit_code_for(
                Err(start::exec_master(settings)),
                &format!("mfs-ha: {}", settings.master_bin),
            ),
            Err(reason) => exit_code_for(Err(reason), "mfsmaster not started"),
        },
        StartCommand::WarmStandby => {
            warm::run_warm_standby(settings, ha_config_path().as_ref());
            ExitCode::SUCCESS
        }
        StartCommand::MemorySession => {
            let master_pid = args.first().and_then(|pid| pid.parse().ok()).unwrap_or(0);
            print_with_status((memory_commit::session::run_session(settings, master_pid), 0))
        }
        // The worker of earlier scripts calls these two until `provision` has restarted it.
        StartCommand::NoteStart => {
            start::record_running_master(settings, args.first().map_or("", String::as_str));
            ExitCode::SUCCESS
        }
        StartCommand::Refused => {
            let master_output = std::io::read_to_string(std::io::stdin()).unwrap_or_default();
            let (reason, should_retry) =
                start::refused::record_failed_start(settings, &master_output);
            print_with_status((reason, u8::from(!should_retry)))
        }
    }
}
