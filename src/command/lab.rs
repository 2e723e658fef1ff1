//! `mfsctl lab`: a virtual cluster of real machines on this computer.

mod from_inventory;
mod progress;

use std::io::{Read, Seek, SeekFrom};
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::Subcommand;

use crate::context::Context;
use crate::error::{Error, Kind, Result};
use crate::lab::{self, Dirs, Lab, LabError, MASTER_MEMORY, Suite};
use crate::report::{self, table};

/// Heading of the options that every action of `lab` has.
const OPTIONS: &str = "Lab options";

/// Run a virtual cluster on this computer
///
/// Every node is a real Linux kernel (User-Mode Linux) in a separate network;
/// nothing leaves it. Needs root.
///
/// Examples:
///   mfsctl lab up                   # boot the nodes of the reference cluster
///   mfsctl -i lab provision         # make them a MooseFS cluster
///   mfsctl lab crash node1          # cut node1's power
///   mfsctl lab cut node1,node2      # cut the network between two nodes
///   mfsctl lab down                 # stop and remove everything
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct Args {
    /// Name of the lab; several can run at once
    #[arg(long, global = true, env = "MFSCTL_LAB", default_value = "lab", value_name = "NAME", help_heading = OPTIONS)]
    name: String,
    /// Cache for kernel, image and packages [default: /var/cache/mfsctl]
    #[arg(long, global = true, env = "MFSCTL_LAB_CACHE", value_name = "DIR", help_heading = OPTIONS)]
    cache: Option<PathBuf>,
    /// Directory for the disks, keys and state of labs [default: /var/lib/mfsctl/lab]
    #[arg(long, global = true, env = "MFSCTL_LAB_STATE", value_name = "DIR", help_heading = OPTIONS)]
    state: Option<PathBuf>,
    /// What to do.
    #[command(subcommand)]
    action: Action,
}

/// What `up` makes.
#[derive(Debug, clap::Args)]
struct Wanted {
    /// Another empty disk on a node (512 MiB), for tests
    #[arg(long, value_name = "NODE:DEVICE")]
    spare: Vec<String>,
    /// Memory of each master; a million files need 350 MiB more
    #[arg(long, value_name = "MIB", default_value_t = MASTER_MEMORY)]
    #[arg(value_parser = clap::value_parser!(u32).range(i64::from(MASTER_MEMORY)..=65_536))]
    master_memory: u32,
    /// Debian release of the nodes, with its MooseFS, keepalived, systemd and OpenSSH [default: bookworm, or what the lab has]
    #[arg(long)]
    suite: Option<Suite>,
    /// Also offer the .deb files of this directory, in component `extra` of the lab's repository
    #[arg(long, value_name = "DIR")]
    packages: Option<PathBuf>,
    /// Boot this kernel for User-Mode Linux, and give the nodes its modules: DIR/linux.uml and DIR/modules/VERSION
    #[arg(long, env = "MFSCTL_LAB_KERNEL", value_name = "DIR")]
    kernel: Option<PathBuf>,
    /// Machines like real ones instead of bare ones: login messages, other shells, a German locale, full host names,
    /// cloud-init, old file systems on disks, another cluster's keepalived
    #[arg(long)]
    lived_in: bool,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Boot a twin of the inventory, or the reference cluster without an inventory
    Up(Wanted),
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
    /// Run a command on a node; returns its exit status, or 124 after the time limit
    Exec {
        /// Node
        node: String,
        /// User, as with ssh
        #[arg(long, default_value = "root")]
        user: String,
        /// Time limit in seconds
        #[arg(long, default_value_t = 60, value_name = "SECONDS")]
        timeout: u64,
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
        /// NODE: off from everything; A,B: only between these
        #[arg(required = true, value_delimiter = ',')]
        nodes: Vec<String>,
        /// Cut the node off only from these
        #[arg(long, num_args = 1.., value_delimiter = ',', value_name = "NODE")]
        from: Vec<String>,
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
    /// Move a node's clock
    Clock {
        /// Node
        node: String,
        /// How far, e.g. +90s, -2m, +1h
        #[arg(value_parser = lab::parse_shift, allow_hyphen_values = true)]
        shift: i64,
    },
    /// Build a signed rpm repository of empty stand-in packages, to try the yum and dnf family with
    #[command(hide = true)]
    RpmRepository {
        /// Directory to make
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
            LabError::Spec { .. }
            | LabError::NoNode { .. }
            | LabError::NoLab { .. }
            | LabError::Packages { .. }
            | LabError::Missing { .. }
            | LabError::Unsupported { .. }
            | LabError::NotRoot => Kind::Input,
            LabError::Differs { .. } => Kind::Refused,
            _ => Kind::Failed,
        };
        error.hint().into_iter().fold(Self::new(kind, error.to_string()), Self::hint)
    }
}

pub fn run(context: &Context, args: Args) -> Result<()> {
    let usual = Dirs::from_env();
    // Programs are run in other directories than this one.
    let absolute = |dir: PathBuf| std::path::absolute(&dir).map_err(|e| Error::input(format!("{}: {e}", dir.display())));
    let dirs = Dirs { cache: absolute(args.cache.unwrap_or(usual.cache))?, state: absolute(args.state.unwrap_or(usual.state))? };
    let name = &args.name;
    let open = || Lab::open_in(&dirs, name).map_err(Error::from);
    match args.action {
        Action::Up(wanted) => up(context, &dirs, name, wanted),
        Action::Down { keep_disks } => down(&dirs, name, keep_disks),
        Action::List => list(context, &dirs),
        Action::Ssh { node, user } => passed_on(open()?.attach(&user, &node, &[], None)?),
        Action::Exec { node, user, timeout, command } => {
            let argv: Vec<&str> = command.iter().map(String::as_str).collect();
            passed_on(open()?.attach(&user, &node, &argv, Some(Duration::from_secs(timeout)))?)
        }
        Action::Crash { nodes } => each(&open()?, &nodes, "power cut", |lab, node| lab.crash(node).map(|ended| ended > 0)),
        Action::Boot { nodes } => each(&open()?, &nodes, "booted", |lab, node| lab.boot(node)),
        Action::Reboot { nodes } => each(&open()?, &nodes, "rebooted", |lab, node| lab.reboot(node).map(|()| true)),
        Action::Cut { nodes, from } => cut(&open()?, &nodes, &from),
        Action::Heal { node } => open()?.heal(node.as_deref()).map_err(Error::from),
        Action::Console { node, follow } => console(&open()?, &node, follow),
        Action::Fill { node, path, undo } => open()?.fill(&node, &path, undo).map_err(Error::from),
        Action::Clock { node, shift } => open()?.shift_clock(&node, shift).map_err(Error::from),
        Action::RpmRepository { directory } => {
            let key = lab::rpm_repository(&directory)?;
            report::say(&format!("repository: {}, key: {}", directory.display(), key.display()));
            Ok(())
        }
        Action::Serve { address, root, .. } => lab::serve(address, &root).map_err(Error::from),
    }
}

fn up(context: &Context, dirs: &Dirs, name: &str, wanted: Wanted) -> Result<()> {
    let begun = Instant::now();
    let (mut spec, inventory) = from_inventory::wanted(&context.named_inventory(), name)?;
    from_inventory::add_spares(&mut spec, &wanted.spare)?;
    spec.nodes.iter_mut().filter(|node| node.is_master()).for_each(|master| master.memory_mb = wanted.master_memory);
    let program = std::env::current_exe().map_err(|e| Error::failed(format!("cannot find mfsctl itself: {e}")))?;
    let shown = progress::Shown::new(context.interactive);
    let tell = |event: lab::Event<'_>| shown.show(&event);
    let Wanted { suite, packages, lived_in, kernel, .. } = wanted;
    let kernel =
        kernel.filter(|dir| !dir.as_os_str().is_empty()).map(std::path::absolute).transpose().map_err(|e| Error::input(e.to_string()))?;
    let done = lab::up(dirs, lab::UpOptions { spec, suite, packages, kernel, lived_in, inventory, program, progress: &tell })?;
    let nodes = done.lab.spec().nodes.len();
    let seconds = begun.elapsed().as_secs_f64();
    report::say(&match done.booted.len() {
        0 => format!("lab {name}: all {nodes} nodes run already ({seconds:.1} s)"),
        booted => format!("lab {name}: {booted} of {nodes} nodes booted, all answer ssh ({seconds:.1} s)"),
    });
    report::say(&how_to_use(name, &done.lab.inventory()));
    Ok(())
}

/// A twin has the inventory of real machines: whoever goes on with its file alone changes those.
fn how_to_use(name: &str, inventory: &Path) -> String {
    let option = lab::inventory_option(name);
    format!(
        "inventory: {}\n`mfsctl {option} provision` works on the lab; with the file alone, mfsctl works on real machines",
        inventory.display()
    )
}

fn down(dirs: &Dirs, name: &str, keep_disks: bool) -> Result<()> {
    let there = lab::down(dirs, name, keep_disks, &|event| progress::Shown::new(false).show(&event))?;
    report::say(&format!("lab {name}: {}", if there { "ended, nothing is left running" } else { "was not there" }));
    Ok(())
}

fn list(context: &Context, dirs: &Dirs) -> Result<()> {
    let labs = dirs.labs()?.iter().map(|name| Lab::open_in(dirs, name)).collect::<lab::Result<Vec<_>>>()?;
    if context.json() {
        let value: Vec<_> = labs
            .iter()
            .map(|l| serde_json::json!({ "name": l.spec().name, "suite": l.suite(), "directory": l.dir(), "inventory": l.inventory(), "nodes": l.nodes() }))
            .collect();
        report::json(&value.into());
        return Ok(());
    }
    if labs.is_empty() {
        report::say(&format!("no labs in {}", dirs.state.display()));
    }
    for lab in &labs {
        let row = |n: &lab::NodeState| {
            let state = match n.pid {
                Some(pid) => (format!("runs (pid {pid})"), table::Tone::Good),
                None => ("off".to_owned(), table::Tone::Bad),
            };
            let network = match n.cut_from.as_slice() {
                _ if n.cut => ("cut off".to_owned(), table::Tone::Warn),
                [] => table::plain("whole"),
                some => (format!("cut from {}", some.join(", ")), table::Tone::Warn),
            };
            let memory = format!("{} MiB", n.memory_mb);
            vec![table::plain(&n.name), table::plain(n.address.to_string()), state, network, table::plain(memory)]
        };
        let rows: Vec<_> = lab.nodes().iter().map(row).collect();
        let headers = ["node", "address", "state", "network", "memory"];
        report::data(&table::render(&format!("lab {}", lab.spec().name), &headers, &rows, context.color));
    }
    Ok(())
}

/// Does something to several nodes at once; all failures are told.
fn each(lab: &Lab, nodes: &[String], done: &str, work: impl Fn(&Lab, &str) -> lab::Result<bool> + Sync) -> Result<()> {
    let work = &work;
    let results: Vec<_> = std::thread::scope(|scope| {
        let threads: Vec<_> = nodes.iter().map(|node| scope.spawn(move || work(lab, node))).collect();
        threads.into_iter().map(|t| t.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))).collect()
    });
    let mut failed: Option<Error> = None;
    for (node, result) in nodes.iter().zip(results) {
        match result {
            Ok(true) => report::say(&format!("{node}: {done}")),
            Ok(false) => report::say(&format!("{node}: nothing to do")),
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

fn cut(lab: &Lab, nodes: &[String], from: &[String]) -> Result<()> {
    // Several are cut from each other; a node's pair with itself counts for nothing.
    let from = if from.is_empty() && nodes.len() > 1 { nodes } else { from };
    let from: Vec<&str> = from.iter().map(String::as_str).collect();
    nodes.iter().try_for_each(|node| lab.cut(node, &from)).map_err(Error::from)
}

fn console(lab: &Lab, node: &str, follow: bool) -> Result<()> {
    let path = lab.console(node)?;
    let failed = |e: std::io::Error| Error::failed(format!("{}: {e}", path.display()));
    let mut seen = 0;
    loop {
        let mut file = std::fs::File::open(&path).map_err(failed)?;
        // A new boot begins a new file.
        if file.metadata().map_err(failed)?.len() < seen {
            seen = 0;
        }
        file.seek(SeekFrom::Start(seen)).map_err(failed)?;
        let mut bytes = Vec::new();
        seen += file.read_to_end(&mut bytes).map_err(failed)? as u64;
        if !bytes.is_empty() {
            report::data(&String::from_utf8_lossy(&bytes));
        }
        if !follow {
            return Ok(());
        }
        std::thread::sleep(Duration::from_millis(300));
    }
}

/// Ends mfsctl with the exit code of the command run on the node.
fn passed_on(code: i32) -> Result<()> {
    if code == 0 { Ok(()) } else { Err(Error::new(Kind::Verdict(u8::try_from(code).unwrap_or(255)), "")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_says_how_commands_reach_the_lab_and_not_the_real_machines() {
        let told = |name| how_to_use(name, Path::new("/etc/prod.yaml"));
        assert!(told("lab").contains("/etc/prod.yaml\n`mfsctl -i lab provision` works on the lab;"), "{}", told("lab"));
        assert!(told("twin").contains("`mfsctl -i lab:twin provision` works on the lab;"), "{}", told("twin"));
    }
}
