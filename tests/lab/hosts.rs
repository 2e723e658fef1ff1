//! Implements `make test-hosts`, which tests a platform on disposable machines that are reached by
//! SSH. The entry point is [`run_test_hosts`].
//!
//! `docs/develop/test-hosts.md` describes its use.

mod inspection;
mod report;
mod steps;

use std::any::Any;
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::Instant;

use clap::Parser;
use mfsctl::inventory::{LoadOptions, load_inventory};
use mfsctl::report::mask::SecretMasker;
use remote::shell::shell_quote;
use report::{HostsReport, ReportRedactor, StepOutcome, StepResult};

use crate::harness::LabWorld;
use crate::harness::remote_hosts::RemoteHosts;

/// The first argument of the test program that selects this mode.
pub const MODE_ARGUMENT: &str = "--test-hosts";
/// The exit codes have the same meaning as those of mfsctl.
const EXIT_WRONG_INPUT: u8 = 2;
const EXIT_REFUSED: u8 = 3;

#[derive(Parser)]
struct HostsOptions {
    /// The machines, each as for ssh
    #[arg(required = true)]
    machines: Vec<String>,
    /// An unused address in the machines' network
    #[arg(long)]
    vip: String,
    /// A new directory for the inventory, the logs and the report
    #[arg(long)]
    out: PathBuf,
}

/// Inspects the machines, runs the steps until one fails, and prints the report.
pub fn run_test_hosts() -> ExitCode {
    let options = HostsOptions::parse_from(std::env::args_os().skip(1));
    let (world, dir) = match prepare_world(&options) {
        Ok(prepared) => prepared,
        Err(reason) => {
            eprintln!("test-hosts: {reason}");
            return ExitCode::from(EXIT_WRONG_INPUT);
        }
    };

    let mut report = HostsReport::new(describe_program(&world));
    let mut redactor = ReportRedactor::default();
    inspect_machines(&world, &mut report, &mut redactor);
    for (name, step) in steps::STEPS {
        let result = if report.has_passed() {
            run_step(&world, name, *step)
        } else {
            StepResult { name, outcome: StepOutcome::NotRun, seconds: 0 }
        };
        report.steps.push(result);
    }

    if let Ok(inventory) = load_inventory(&world.inventory_path(), &LoadOptions::default()) {
        redactor.secrets = SecretMasker::new(&inventory.cluster);
    }
    redactor.hide(&dir.display().to_string(), "OUT");
    print_report(&world, &dir, &report, &redactor);

    if report.is_refused() {
        return ExitCode::from(EXIT_REFUSED);
    }
    ExitCode::from(u8::from(!report.has_passed()))
}

/// Validates the options, and creates the output directory. Returns the world and that directory.
fn prepare_world(options: &HostsOptions) -> Result<(LabWorld, PathBuf), String> {
    let hosts = RemoteHosts::new(&options.machines, &options.vip)?;

    let describe = |error| format!("cannot create {}: {error}", options.out.display());
    let dir = std::path::absolute(&options.out).map_err(describe)?;
    dir.parent().map_or(Ok(()), fs::create_dir_all).map_err(describe)?;
    // It gets the inventory and a backup of the metadata.
    DirBuilder::new().mode(0o700).create(&dir).map_err(describe)?;

    Ok((LabWorld::on_remote_hosts(hosts, &dir), dir))
}

/// Returns the version of the tested mfsctl, and the commit of the tests.
fn describe_program(world: &LabWorld) -> String {
    let first_line = |command: &mut Command| {
        let output = command.output().ok().filter(|output| output.status.success())?;
        Some(String::from_utf8_lossy(&output.stdout).lines().next()?.to_owned())
    };
    let version = first_line(Command::new(&world.program).arg("--version"));
    let commit = first_line(
        Command::new("git")
            .args(["describe", "--always", "--dirty", "--abbrev=8", "--exclude=*"])
            .current_dir(env!("CARGO_MANIFEST_DIR")),
    );

    let version = version.as_deref().unwrap_or("an unknown mfsctl");
    format!("{version}, commit {}", commit.as_deref().unwrap_or("unknown"))
}

/// Runs the first step, which changes nothing. It refuses the machines unless each one could be
/// inspected and is fit for the test.
fn inspect_machines(world: &LabWorld, report: &mut HostsReport, redactor: &mut ReportRedactor) {
    let name = "inspect the machines";
    println!("== {name}");
    let begin = Instant::now();
    let hosts = steps::remote_hosts(world);

    let mut obstacles = Vec::new();
    for node in hosts.nodes() {
        println!("  {node} is {}", hosts.destination(node));
        redactor.hide(hosts.destination(node), node);
        redactor.hide(&hosts.ssh_host(node), node);

        match inspection::inspect_machine(hosts, node) {
            Ok(machine) => {
                redactor.hide(&machine.hostname, node);
                report.machines.push((node.to_owned(), machine.description));
                obstacles.extend(machine.obstacles.iter().map(|text| format!("{node}: {text}")));
            }
            Err(reason) => obstacles.push(format!("{node} cannot be inspected: {reason}")),
        }
    }
    redactor.hide(&hosts.vip, "VIP");

    let outcome = if obstacles.is_empty() {
        StepOutcome::Passed("they hold no data".to_owned())
    } else {
        StepOutcome::Refused(obstacles.join("\n"))
    };
    report.steps.push(StepResult { name, outcome, seconds: begin.elapsed().as_secs() });
}

/// Runs one step. After a failure, prints the state of the machines.
fn run_step(world: &LabWorld, name: &'static str, step: steps::Step) -> StepResult {
    println!("== {name}");
    let begin = Instant::now();
    let result = catch_unwind(AssertUnwindSafe(|| step(world)));
    let seconds = begin.elapsed().as_secs();

    let outcome = match result {
        Ok(note) => {
            println!("  passed in {seconds} s: {note}");
            StepOutcome::Passed(note)
        }
        Err(panic) => {
            world.print_node_diagnostics();
            StepOutcome::Failed(panic_message(panic.as_ref()))
        }
    };
    StepResult { name, outcome, seconds }
}

fn panic_message(panic: &(dyn Any + Send)) -> String {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    let literal = panic.downcast_ref::<&str>().copied();
    formatted.or(literal).unwrap_or("a panic without a message").to_owned()
}

/// Saves the report, and prints it after the advice on what is left.
fn print_report(world: &LabWorld, dir: &Path, report: &HostsReport, redactor: &ReportRedactor) {
    let text = report.render(redactor);
    let path = dir.join("report.md");
    if let Err(error) = fs::write(&path, &text) {
        eprintln!("test-hosts: cannot write {}: {error}", path.display());
    }

    println!("\nThe logs and the report are in {}. Share only the report.", dir.display());
    if !report.has_passed() && world.inventory_path().exists() {
        let program = shell_quote(&world.program.display().to_string());
        let inventory = shell_quote(&world.inventory_arg());
        println!("The machines are left as they are. To examine the cluster:");
        println!("  {program} -i {inventory} doctor");
    }
    println!("\n{text}");
}
