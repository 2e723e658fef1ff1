//! `mfsctl completions`: shell completion. [`run_completions`] prints a script that calls back into
//! mfsctl, where [`handle_completion_request`] responds.
//!
//! Because completion is dynamic, it can offer nodes and groups from the current inventory, as well
//! as stages and findings.

use std::ffi::OsStr;
use std::path::PathBuf;

use clap::Command;
use clap_complete::engine::{ArgValueCompleter, CompletionCandidate};
use clap_complete::env::{CompleteEnv, Shells};

use crate::cli::GlobalOptions;
use crate::context::CommandContext;
use crate::engine::history;
use crate::error::{Error, Result};
use crate::health::catalogue;
use crate::inventory::model::{Cluster, NodeRole};
use crate::inventory::select::ROLE_SELECTORS;
use crate::inventory::{self, LoadOptions};
use crate::{playbook, report};

/// Print shell completions
///
/// Examples:
///   mfsctl completions bash > /etc/bash_completion.d/mfsctl
///   mfsctl completions zsh > /usr/local/share/zsh/site-functions/_mfsctl
///   mfsctl completions fish > ~/.config/fish/completions/mfsctl.fish
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct CompletionsArgs {
    /// Shell
    #[arg(value_enum)]
    pub shell: clap_complete::Shell,
}

/// The environment variable with which a shell's completion script requests candidates.
const COMPLETION_ENV_VAR: &str = "MFSCTL_COMPLETE";

/// Runs `mfsctl completions`: prints the script that registers mfsctl's completion with the given
/// shell.
pub fn run_completions(_context: &CommandContext, args: &CompletionsArgs) -> Result<()> {
    let name = args.shell.to_string();
    let shells = Shells::builtins();
    let shell = shells
        .completer(&name)
        .ok_or_else(|| Error::input(format!("no completions for {name}")))?;
    let mut script = Vec::new();
    shell
        .write_registration(COMPLETION_ENV_VAR, "mfsctl", "mfsctl", "mfsctl", &mut script)
        .map_err(|e| Error::failed(e.to_string()))?;
    if name == "zsh" {
        // Installed as a file in $fpath, the script is the body of the function `_mfsctl`, which
        // the first press of Tab calls.
        script
            .extend(b"[ \"$funcstack[1]\" != _mfsctl ] || _clap_dynamic_completer_mfsctl \"$@\"\n");
    }

    report::print_data(&String::from_utf8_lossy(&script));
    Ok(())
}

/// If a shell started mfsctl to request completions, prints the candidates and exits the process.
/// Otherwise returns without doing anything.
pub fn handle_completion_request(build_command: fn() -> Command) {
    CompleteEnv::with_factory(move || attach_completers(build_command(), false))
        .var(COMPLETION_ENV_VAR)
        .complete();
}

/// Returns the completer for an argument with the given value name in the help, such as `NODE` or
/// `STAGES`, or `None` if there is none.
fn completer_for_value_name(value_name: &str, for_lab: bool) -> Option<ArgValueCompleter> {
    let from_inventory = move |candidates: fn(&Cluster) -> Vec<(String, String)>| {
        ArgValueCompleter::new(move |current: &OsStr| {
            complete_last_list_item(
                current,
                &load_cluster_for_completion(for_lab).as_ref().map(candidates).unwrap_or_default(),
            )
        })
    };
    let fixed = |candidates: fn() -> Vec<(String, String)>| {
        ArgValueCompleter::new(move |current: &OsStr| {
            complete_last_list_item(current, &candidates())
        })
    };
    Some(match value_name {
        "HOSTS" | "NODES" | "NODE|ROLE" | "WHAT" => from_inventory(selector_candidates),
        "NODE" => from_inventory(node_candidates),
        "STAGES" => fixed(stage_candidates),
        "ID" => fixed(finding_candidates),
        "RUN" => fixed(history_run_candidates),
        "TENANT" => from_inventory(|cluster| {
            cluster.tenants.iter().map(|t| (t.name.clone(), t.folder.clone())).collect()
        }),
        _ => return None,
    })
}

/// Attaches a completer to every argument of `command` and its subcommands whose value name has
/// one.
fn attach_completers(command: Command, for_lab: bool) -> Command {
    let for_lab = for_lab || command.get_name() == "lab";
    let with_completers = command.mut_args(|arg| {
        let name = arg
            .get_value_names()
            .and_then(|names| names.first())
            .map_or_else(|| arg.get_id().as_str().to_uppercase(), ToString::to_string);
        let takes_free_value =
            arg.get_action().takes_values() && arg.get_possible_values().is_empty();
        match completer_for_value_name(&name, for_lab).filter(|_| takes_free_value) {
            Some(completer) => arg.add(completer),
            None => arg,
        }
    });
    with_completers.mut_subcommands(|command| attach_completers(command, for_lab))
}

/// Completes the last item of the comma-separated list `current`, that is, the text after its last
/// `,` or `!`. `candidates` are pairs of a word and its description.
fn complete_last_list_item(
    current: &OsStr,
    candidates: &[(String, String)],
) -> Vec<CompletionCandidate> {
    let Some(current) = current.to_str() else { return Vec::new() };
    let start = current.rfind([',', '!']).map_or(0, |at| at + 1);
    let (before, typed) = current.split_at(start);
    let matching = candidates.iter().filter(|(word, _)| word.starts_with(typed));
    matching
        .map(|(word, description)| {
            CompletionCandidate::new(format!("{before}{word}"))
                .help(Some(description.clone().into()))
        })
        .collect()
}

/// Loads, without secrets, the cluster that the command line being completed refers to. Returns
/// `None` if its inventory cannot be read.
fn load_cluster_for_completion(for_lab: bool) -> Option<Cluster> {
    let argv: Vec<String> = std::env::args_os()
        .map(|word| word.to_string_lossy().into_owned())
        .skip_while(|w| w != "--")
        .skip(1)
        .collect();
    let flag_value = |flags: &[&str]| {
        let separate_value = argv
            .windows(2)
            .find(|pair| flags.contains(&pair[0].as_str()))
            .map(|pair| pair[1].clone());
        separate_value.or_else(|| {
            argv.iter().find_map(|word| {
                flags
                    .iter()
                    .find_map(|f| word.strip_prefix(f)?.strip_prefix('=').map(str::to_owned))
            })
        })
    };

    let inventory_name = flag_value(&["-i", "--inventory"])
        .or_else(|| std::env::var("MFSCTL_INVENTORY").ok())
        .filter(|name| !name.is_empty());
    let mut global = GlobalOptions::defaults().ok()?;
    global.inventory = match for_lab {
        true => PathBuf::from(
            flag_value(&["--name"]).map_or_else(|| "lab".to_owned(), |name| format!("lab:{name}")),
        ),
        false => inventory_name.map_or(global.inventory, PathBuf::from),
    };

    let (path, overlays) = CommandContext::new(global).resolve_inventory().ok()?;
    let options =
        LoadOptions { overlays, without_secrets: true, draft: true, ..LoadOptions::default() };
    inventory::load_inventory(&path, &options).ok().map(|loaded| loaded.cluster)
}

/// Returns each node's name with its roles as the description.
fn node_candidates(cluster: &Cluster) -> Vec<(String, String)> {
    cluster.nodes.iter().map(|n| (n.name.clone(), NodeRole::format_list(&n.roles))).collect()
}

/// Returns the names that can select hosts (nodes, roles in use and groups), each with a
/// description.
fn selector_candidates(cluster: &Cluster) -> Vec<(String, String)> {
    let roles = ROLE_SELECTORS
        .into_iter()
        .filter(|(_, role)| cluster.nodes_with_role(*role).next().is_some());
    let groups = cluster
        .groups
        .iter()
        .map(|(name, nodes)| (name.clone(), format!("group of {}", nodes.len())));
    node_candidates(cluster)
        .into_iter()
        .chain(roles.map(|(name, _)| (name.to_owned(), "role".to_owned())))
        .chain(groups)
        .collect()
}

/// Returns the id and title of each stage of the `provision` playbook.
fn stage_candidates() -> Vec<(String, String)> {
    let provision =
        playbook::load_embedded_playbook("provision").map(|p| p.stages).unwrap_or_default();
    provision.into_iter().map(|stage| (stage.id, stage.title)).collect()
}

/// Returns the id and title of each finding in the catalogue.
fn finding_candidates() -> Vec<(String, String)> {
    catalogue::all_definitions()
        .map(|entry| (entry.id.to_owned(), entry.title.to_owned()))
        .collect()
}

/// Returns the id and command line of the last 50 runs in the local history, newest first.
fn history_run_candidates() -> Vec<(String, String)> {
    let runs = history::history_path()
        .ok()
        .and_then(|path| history::read_runs(&path).ok())
        .map(|(runs, _)| runs)
        .unwrap_or_default();
    runs.into_iter().rev().take(50).map(|run| (run.begin.run, run.begin.command)).collect()
}
