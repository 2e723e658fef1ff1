//! `mfsctl lab`: runs a cluster of virtual machines on this computer. The entry point is
//! [`run_lab`].

mod from_inventory;
mod progress;

use std::io::{Read, Seek, SeekFrom};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::Subcommand;
use lab::{self, DebianSuite, Lab, LabDirs, LabError, MASTER_MEMORY_MIB};
use remote::threads;

use crate::cli::value_args::{duration_parser, print_warning};
use crate::context::CommandContext;
use crate::error::{Error, ErrorKind, Result};
use crate::inventory::value::ValueError;
use crate::inventory::value::duration::DurationRule;
use crate::inventory::value::size::SizeRule;
use crate::plural::{format_all, format_count};
use crate::report::{self, table};

/// The help heading of the options that all subcommands of `lab` share.
const OPTIONS_HEADING: &str = "Lab options";

/// Run a virtual cluster on this machine
///
/// Every node runs a real Linux kernel (User-Mode Linux) in an isolated network.
/// Needs root.
///
/// Examples:
///   mfsctl lab up                   # boot the nodes of the reference cluster
///   mfsctl -i lab provision         # make them a MooseFS cluster
///   mfsctl lab crash node1          # cut node1's power
///   mfsctl lab cut node1,node2      # cut the network between two nodes
///   mfsctl lab down                 # stop and remove everything
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct LabArgs {
    /// Name of the lab; several can run at once
    #[arg(
        long,
        global = true,
        env = "MFSCTL_LAB",
        default_value = "lab",
        value_name = "NAME",
        help_heading = OPTIONS_HEADING
    )]
    name: String,
    /// Cache for kernel, image and packages [default: /var/cache/mfsctl]
    #[arg(
        long,
        global = true,
        env = "MFSCTL_LAB_CACHE",
        value_name = "DIR",
        help_heading = OPTIONS_HEADING
    )]
    cache: Option<PathBuf>,
    /// Directory for the disks, keys and state of labs [default: /var/lib/mfsctl/lab]
    #[arg(
        long,
        global = true,
        env = "MFSCTL_LAB_STATE",
        value_name = "DIR",
        help_heading = OPTIONS_HEADING
    )]
    state: Option<PathBuf>,
    /// What to do.
    #[command(subcommand)]
    action: LabCommand,
}

/// What `up` makes.
#[derive(Debug, clap::Args)]
struct LabUpArgs {
    /// Add an empty disk (512 MiB) to a node, for tests
    #[arg(long, value_name = "NODE:DEVICE")]
    spare: Vec<String>,
    /// Memory of each master, in MiB or with a unit; a million files need 350 MiB more
    #[arg(long, value_name = "SIZE", default_value_t = MASTER_MEMORY_MIB)]
    #[arg(value_parser = parse_memory_mib)]
    master_memory: u32,
    /// Debian release of the nodes, with its MooseFS, keepalived, systemd and OpenSSH [default:
    /// bookworm, or the existing lab's]
    #[arg(long)]
    suite: Option<DebianSuite>,
    /// Also offer the .deb files of this directory, in component `extra` of the lab's repository
    #[arg(long, value_name = "DIR")]
    packages: Option<PathBuf>,
    /// Boot this kernel for User-Mode Linux, and give the nodes its modules: DIR/linux.uml and
    /// DIR/modules/VERSION
    #[arg(long, env = "MFSCTL_LAB_KERNEL", value_name = "DIR")]
    kernel: Option<PathBuf>,
    /// Simulate previously used machines: login messages, other shells, a German
    /// locale, full host names, cloud-init, old file systems on disks, another
    /// cluster's keepalived
    #[arg(long)]
    lived_in: bool,
    /// Debian packages to preinstall, such as network-manager
    #[arg(long, value_name = "PACKAGES", value_delimiter = ',', value_parser = parse_package_name)]
    install: Vec<String>,
    /// Boot with SELinux enforcing Debian's policy
    #[arg(long)]
    selinux: bool,
    /// Boot with SELinux enforcing this policy: a tar archive of etc/selinux and var/lib/selinux
    #[arg(long, value_name = "FILE")]
    selinux_policy: Option<PathBuf>,
}

/// The durations of the lab's options.
const SECONDS: DurationRule =
    DurationRule::between(Duration::ZERO, Duration::from_secs(u32::MAX as u64)).in_seconds();

/// Parses the memory of a master in MiB, which is also the unit of a plain number.
fn parse_memory_mib(text: &str) -> std::result::Result<u32, ValueError> {
    let rule = SizeRule { smallest: u64::from(MASTER_MEMORY_MIB) << 20, largest: 64 << 30 };
    let text = text.parse::<u32>().map_or_else(|_| text.to_owned(), |mib| format!("{mib}MiB"));
    let bytes = print_warning(rule.parse(&text)?);
    Ok((bytes >> 20).try_into().unwrap_or(u32::MAX))
}

/// Parses a duration with an optional sign, and returns it in seconds.
fn parse_clock_shift(text: &str) -> std::result::Result<i64, ValueError> {
    let (sign, duration) = text.strip_prefix('-').map_or((1, text), |rest| (-1, rest));
    Ok(sign * i64::from(SECONDS.parse_seconds(duration)?.value))
}

/// Accepts the name of a Debian package.
fn parse_package_name(name: &str) -> std::result::Result<String, &'static str> {
    let is_valid = name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c));
    if is_valid {
        Ok(name.to_owned())
    } else {
        Err("write the name of a Debian package, such as network-manager")
    }
}

#[derive(Debug, Subcommand)]
enum LabCommand {
    /// Boot a twin of the inventory, or the reference cluster without an inventory
    Up(LabUpArgs),
    /// Stop the lab and remove it: machines, network, disks
    Down {
        /// Keep the disks: the next `up` boots the same machines
        #[arg(long)]
        keep_disks: bool,
    },
    /// Show labs and their nodes
    List,
    /// Log in to a node
    Ssh {
        /// Node
        node: String,
        /// User: root, admin (sudo without password) or operator (sudo password: operator)
        #[arg(long, default_value = "root")]
        user: String,
    },
    /// Run a command on a node; returns its exit status, or 124 after a timeout
    Exec {
        /// Node
        node: String,
        /// User, as with ssh
        #[arg(long, default_value = "root")]
        user: String,
        /// Timeout, in seconds or with a unit
        #[arg(long, default_value = "60", value_name = "TIME")]
        #[arg(value_parser = duration_parser(SECONDS))]
        timeout: Duration,
        /// Command and its arguments
        #[arg(required = true, trailing_var_arg = true)]
        command: Vec<String>,
    },
    /// Cut the power of nodes
    Crash {
        /// Nodes
        #[arg(required = true)]
        nodes: Vec<String>,
    },
    /// Power on nodes again, with their old disks
    Boot {
        /// Nodes
        #[arg(required = true)]
        nodes: Vec<String>,
    },
    /// Reboot nodes cleanly
    Reboot {
        /// Nodes
        #[arg(required = true)]
        nodes: Vec<String>,
    },
    /// Cut a node off the network, or cut the network between nodes
    Cut {
        /// NODE: isolate this node; A,B: cut only between these nodes
        #[arg(required = true, value_delimiter = ',')]
        nodes: Vec<String>,
        /// Cut the node off only from these nodes
        #[arg(long, alias = "from", num_args = 1.., value_delimiter = ',', value_name = "NODE")]
        peers: Vec<String>,
    },
    /// Undo network cuts of one node, or all
    Heal {
        /// Node
        node: Option<String>,
    },
    /// Print the console messages of a node since it was powered on
    Console {
        /// Node
        node: String,
        /// Keep printing new messages
        #[arg(short, long)]
        follow: bool,
    },
    /// Fill the file system that holds a directory of a node
    Fill {
        /// Node
        node: String,
        /// Directory
        path: String,
        /// Free the space again
        #[arg(long)]
        undo: bool,
    },
    /// Shift a node's clock
    Clock {
        /// Node
        node: String,
        /// Offset, e.g. +90s, -2m, +1h
        #[arg(value_parser = parse_clock_shift, allow_hyphen_values = true)]
        shift: i64,
    },
    /// Build a signed rpm repository of empty stand-in packages, to try the yum and dnf family with
    #[command(hide = true)]
    RpmRepository {
        /// Directory to create
        directory: PathBuf,
    },
    /// Serve packages to a lab (started by `up`)
    #[command(hide = true)]
    Serve {
        /// Directory of the lab, by which this process is known
        #[arg(long)]
        lab: PathBuf,
        /// Directory served
        #[arg(long)]
        root: PathBuf,
        /// Address listened on
        #[arg(long)]
        address: Ipv4Addr,
    },
}

impl From<LabError> for Error {
    fn from(error: LabError) -> Self {
        let kind = match error {
            LabError::InvalidSpec { .. }
            | LabError::NodeNotFound { .. }
            | LabError::LabNotFound { .. }
            | LabError::InvalidPackages { .. }
            | LabError::MissingPrerequisites { .. }
            | LabError::UnsupportedHost { .. }
            | LabError::NotRoot => ErrorKind::Input,
            LabError::SpecMismatch { .. } => ErrorKind::Refused,
            _ => ErrorKind::Failed,
        };
        error.hint().into_iter().fold(Self::new(kind, error.to_string()), Self::hint)
    }
}

/// Dispatches the subcommands of `mfsctl lab`.
pub fn run_lab(context: &CommandContext, args: LabArgs) -> Result<()> {
    let default_dirs = LabDirs::from_env();
    // The paths must be absolute, because child processes run in other working directories.
    let absolute = |dir: PathBuf| {
        std::path::absolute(&dir).map_err(|e| Error::input(format!("{}: {e}", dir.display())))
    };
    let dirs = LabDirs {
        cache: absolute(args.cache.unwrap_or(default_dirs.cache))?,
        state: absolute(args.state.unwrap_or(default_dirs.state))?,
    };
    let name = &args.name;
    let open = || Lab::open(&dirs, name).map_err(Error::from);

    match args.action {
        LabCommand::Up(up_args) => run_lab_up(context, &dirs, name, up_args),
        LabCommand::Down { keep_disks } => run_lab_down(&dirs, name, keep_disks),
        LabCommand::List => run_lab_list(context, &dirs),
        LabCommand::Ssh { node, user } => {
            forward_exit_code(open()?.ssh_interactive(&user, &node, &[], None)?)
        }
        LabCommand::Exec { node, user, timeout, command } => {
            let argv: Vec<&str> = command.iter().map(String::as_str).collect();
            forward_exit_code(open()?.ssh_interactive(&user, &node, &argv, Some(timeout))?)
        }
        LabCommand::Crash { nodes } => {
            apply_to_nodes(&open()?, &nodes, "power cut", |lab, node| {
                lab.cut_power(node).map(|ended| ended > 0)
            })
        }
        LabCommand::Boot { nodes } => {
            apply_to_nodes(&open()?, &nodes, "booted", |lab, node| lab.boot(node))
        }
        LabCommand::Reboot { nodes } => {
            apply_to_nodes(&open()?, &nodes, "rebooted", |lab, node| {
                lab.reboot(node).map(|()| true)
            })
        }
        LabCommand::Cut { nodes, peers } => run_lab_cut(&open()?, &nodes, &peers),
        LabCommand::Heal { node } => open()?.reconnect(node.as_deref()).map_err(Error::from),
        LabCommand::Console { node, follow } => run_lab_console(&open()?, &node, follow),
        LabCommand::Fill { node, path, undo } => {
            open()?.fill_file_system(&node, &path, undo).map_err(Error::from)
        }
        LabCommand::Clock { node, shift } => open()?.shift_clock(&node, shift).map_err(Error::from),
        LabCommand::RpmRepository { directory } => {
            let key = lab::build_rpm_repository(&directory)?;
            report::print_message(&format!(
                "repository: {}, key: {}",
                directory.display(),
                key.display()
            ));
            Ok(())
        }
        LabCommand::Serve { address, root, .. } => {
            lab::serve_packages(address, &root).map_err(Error::from)
        }
    }
}

/// Runs `mfsctl lab up`: boots a virtual twin of the inventory, and prints how to use it.
fn run_lab_up(context: &CommandContext, dirs: &LabDirs, name: &str, args: LabUpArgs) -> Result<()> {
    let started_at = Instant::now();
    let (mut spec, inventory) = from_inventory::load_lab_spec(&context.inventory_argument(), name)?;
    from_inventory::add_spare_disks(&mut spec, &args.spare)?;
    spec.nodes
        .iter_mut()
        .filter(|node| node.is_master())
        .for_each(|master| master.memory_mb = args.master_memory);

    let program = std::env::current_exe()
        .map_err(|e| Error::failed(format!("cannot find the mfsctl executable: {e}")))?;
    let display = progress::LabProgressDisplay::new(context.interactive);
    let on_event = |event: lab::LabEvent<'_>| display.show_event(&event);
    let LabUpArgs { suite, packages, lived_in, kernel, install, selinux, selinux_policy, .. } =
        args;
    let given_policy = selinux_policy
        .as_deref()
        .map(lab::SelinuxPolicy::from_archive)
        .transpose()
        .map_err(|e| Error::input(e.to_string()))?;
    let variant = lab::ImageVariant {
        lived_in,
        preinstalled: install,
        selinux: given_policy.or(selinux.then_some(lab::SelinuxPolicy::Debian)),
    };
    let kernel = kernel
        .filter(|dir| !dir.as_os_str().is_empty())
        .map(std::path::absolute)
        .transpose()
        .map_err(|e| Error::input(e.to_string()))?;
    let started = lab::bring_up_lab(
        dirs,
        lab::LabUpOptions {
            spec,
            suite,
            packages,
            kernel,
            variant,
            inventory,
            program,
            progress: &on_event,
        },
    )?;

    let nodes = started.lab.spec().nodes.len();
    let seconds = started_at.elapsed().as_secs_f64();
    report::print_message(&match started.booted.len() {
        0 => {
            format!("lab {name}: {} already running ({seconds:.1} s)", format_all(nodes, "node is"))
        }
        booted => {
            format!(
                "lab {name}: {booted} of {} booted, all answer ssh ({seconds:.1} s)",
                format_count(nodes, "node")
            )
        }
    });
    report::print_message(&format_lab_usage(name, &started.lab.inventory_file()));
    Ok(())
}

/// Explains how to direct commands at the lab. A twin uses the inventory of real machines, so a
/// command that is given only that file would change the real ones.
fn format_lab_usage(name: &str, inventory: &Path) -> String {
    let option = lab::inventory_option(name);
    format!(
        "inventory: {}\n\
         `mfsctl {option} provision` works on the lab; with the file alone, mfsctl works on real \
         machines",
        inventory.display()
    )
}

/// Runs `mfsctl lab down`: stops the lab and removes it, except for its disks if `keep_disks` is
/// set.
fn run_lab_down(dirs: &LabDirs, name: &str, keep_disks: bool) -> Result<()> {
    let existed = lab::tear_down_lab(dirs, name, keep_disks, &|event| {
        progress::LabProgressDisplay::new(false).show_event(&event)
    })?;
    report::print_message(&format!(
        "lab {name}: {}",
        if existed { "stopped, nothing is left running" } else { "does not exist" }
    ));
    Ok(())
}

/// Runs `mfsctl lab list`: prints every lab with the state of its nodes.
fn run_lab_list(context: &CommandContext, dirs: &LabDirs) -> Result<()> {
    let labs = dirs
        .list_labs()?
        .iter()
        .map(|name| Lab::open(dirs, name))
        .collect::<lab::Result<Vec<_>>>()?;
    if context.is_json() {
        let value: Vec<_> = labs
            .iter()
            .map(|l| {
                serde_json::json!({
                    "name": l.spec().name,
                    "suite": l.suite(),
                    "directory": l.dir(),
                    "inventory": l.inventory_file(),
                    "nodes": l.node_statuses(),
                })
            })
            .collect();
        report::print_json(&value.into());
        return Ok(());
    }

    if labs.is_empty() {
        report::print_message(&format!("no labs in {}", dirs.state.display()));
    }
    for lab in &labs {
        let row = |n: &lab::LabNodeStatus| {
            let state = match n.pid {
                Some(pid) => (format!("running (pid {pid})"), table::CellTone::Good),
                None => ("off".to_owned(), table::CellTone::Bad),
            };
            let network = match n.cut_from.as_slice() {
                _ if n.cut => ("cut off".to_owned(), table::CellTone::Warn),
                [] => table::plain_cell("connected"),
                peers => (format!("cut from {}", peers.join(", ")), table::CellTone::Warn),
            };
            let memory = format!("{} MiB", n.memory_mb);
            vec![
                table::plain_cell(&n.name),
                table::plain_cell(n.address.to_string()),
                state,
                network,
                table::plain_cell(memory),
            ]
        };

        let rows: Vec<_> = lab.node_statuses().iter().map(row).collect();
        let headers = ["node", "address", "state", "network", "memory"];
        report::print_data(&table::render_table(
            &format!("lab {}", lab.spec().name),
            &headers,
            &rows,
            context.color,
        ));
    }
    Ok(())
}

/// Runs `action` for all `nodes` in parallel, and prints `done_message` for each node on which it
/// returns true. All failures are combined into one error.
fn apply_to_nodes(
    lab: &Lab,
    nodes: &[String],
    done_message: &str,
    action: impl Fn(&Lab, &str) -> lab::Result<bool> + Sync,
) -> Result<()> {
    let action = &action;
    let results: Vec<_> = std::thread::scope(|scope| {
        let threads: Vec<_> = nodes
            .iter()
            .map(|node| threads::spawn_scoped(scope, move || action(lab, node)))
            .collect();
        threads
            .into_iter()
            .map(|t| t.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    });

    let mut failed: Option<Error> = None;
    for (node, result) in nodes.iter().zip(results) {
        match result {
            Ok(true) => report::print_message(&format!("{node}: {done_message}")),
            Ok(false) => report::print_message(&format!("{node}: nothing to do")),
            Err(error) => {
                failed = Some(match failed {
                    Some(first) => first.with_details(&format!("\n{error}")),
                    None => error.into(),
                });
            }
        }
    }
    failed.map_or(Ok(()), Err)
}

/// Runs `mfsctl lab cut`: cuts the network between `nodes` and `peers`. Without peers, a single
/// node is isolated completely, and several nodes are cut off from each other.
fn run_lab_cut(lab: &Lab, nodes: &[String], peers: &[String]) -> Result<()> {
    // Several nodes are cut off from each other. The pair of a node with itself is ignored.
    let peers = if peers.is_empty() && nodes.len() > 1 { nodes } else { peers };
    let peers: Vec<&str> = peers.iter().map(String::as_str).collect();
    nodes.iter().try_for_each(|node| lab.disconnect(node, &peers)).map_err(Error::from)
}

/// Runs `mfsctl lab console`: prints a node's console log and, with `follow`, keeps printing new
/// output.
fn run_lab_console(lab: &Lab, node: &str, follow: bool) -> Result<()> {
    let path = lab.console_log_path(node)?;
    let io_error = |e: std::io::Error| Error::failed(format!("{}: {e}", path.display()));
    let mut offset = 0;
    loop {
        let mut file = std::fs::File::open(&path).map_err(io_error)?;
        // Each boot starts a new file.
        if file.metadata().map_err(io_error)?.len() < offset {
            offset = 0;
        }
        file.seek(SeekFrom::Start(offset)).map_err(io_error)?;
        let mut bytes = Vec::new();
        offset += file.read_to_end(&mut bytes).map_err(io_error)? as u64;
        if !bytes.is_empty() {
            report::stream_text(&String::from_utf8_lossy(&bytes));
        }
        if !follow {
            return Ok(());
        }
        std::thread::sleep(Duration::from_millis(300));
    }
}

/// Converts the exit code of a command on a node into a result that makes mfsctl exit with the same
/// code, without a message.
fn forward_exit_code(code: i32) -> Result<()> {
    report::omit_empty_json_document();
    if code == 0 {
        Ok(())
    } else {
        Err(Error::new(ErrorKind::ExitStatus(u8::try_from(code).unwrap_or(255)), ""))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_hint_names_the_option_that_selects_the_lab() {
        let usage = |name| format_lab_usage(name, Path::new("/etc/prod.yaml"));
        assert!(
            usage("lab").contains("/etc/prod.yaml\n`mfsctl -i lab provision` works on the lab;"),
            "{}",
            usage("lab")
        );
        assert!(
            usage("twin").contains("`mfsctl -i lab:twin provision` works on the lab;"),
            "{}",
            usage("twin")
        );
    }

    #[test]
    fn clock_shifts_are_parsed_and_invalid_ones_rejected() {
        for (text, seconds) in
            [("+90s", 90), ("-2m", -120), ("+1h", 3600), ("5", 5), ("-1d", -86_400)]
        {
            assert_eq!(parse_clock_shift(text), Ok(seconds), "{text}");
        }
        for bad in ["", "s", "+s", "--5s", "9223372036854775807d", "é"] {
            assert!(parse_clock_shift(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn memory_without_a_unit_is_in_mib() {
        assert_eq!(["2048", "2GiB", "2G"].map(parse_memory_mib), [Ok(2048), Ok(2048), Ok(2048)]);
        assert!(parse_memory_mib("512").is_err());
    }
}
