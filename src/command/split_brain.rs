//! `mfsctl split-brain`: both sides went on alone: see it for what it is, and heal it.

mod backup;
mod resolve;

use std::time::Duration;

use crate::context::Context;
use crate::engine::fleet::Fleet;
use crate::error::{Error, Result};
use crate::fact::side::{self, Side};
use crate::health::split_brain::{State, Verdict, judge};
use crate::inventory::model::Cluster;
use crate::report::{self, table};
use crate::workflow::takeover;

/// Longest wait for a side; a snapshot whose journal is replayed takes seconds.
const DEADLINE: Duration = Duration::from_secs(180);

/// Compare the data of both masters after a split brain, and repair it
///
/// Examples:
///   mfsctl split-brain show
///   mfsctl split-brain resolve --keep node1
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct Args {
    #[command(subcommand)]
    command: Sub,
}

#[derive(Debug, clap::Subcommand)]
enum Sub {
    /// Show whether there is a split brain, and what each side has changed
    ///
    /// Changes nothing. The side that is not mounted is read through a snapshot,
    /// without touching DRBD or the volume group. It compares DRBD's generations, id
    /// and version of the metadata, and every change since the last common one. If
    /// possible, it recommends which side to keep.
    ///
    /// Exit status: 0 no split brain, both sides in sync; 1 anything else; 2 wrong
    /// inventory.
    ///
    /// Examples:
    ///   mfsctl split-brain show
    ///   mfsctl split-brain show --format json | jq .verdict
    #[command(verbatim_doc_comment)]
    Show,
    Resolve(resolve::ResolveArgs),
}

pub fn run(context: &Context, args: &Args) -> Result<()> {
    match &args.command {
        Sub::Show => show(context),
        Sub::Resolve(args) => resolve::resolve(context, args),
    }
}

fn show(context: &Context) -> Result<()> {
    let cluster = context.cluster()?;
    let mut fleet = context.fleet(&cluster);
    let sides = look(&cluster, &mut fleet)?;
    let verdict = judge(&sides[0], &sides[1]);
    print(context, &cluster, &sides, &verdict);
    match verdict.state {
        State::InSync => Ok(()),
        state => Err(Error::failed(format!("{}: {}", cluster.name, state.words().0)).hint(state.words().1)),
    }
}

fn print(context: &Context, cluster: &Cluster, sides: &[Side; 2], verdict: &Verdict) {
    if context.json() {
        report::json(&report::split_brain::document(cluster, sides, verdict));
    } else {
        let width = table::terminal_width().unwrap_or(100);
        report::data(&report::split_brain::render(cluster, sides, verdict, context.color, Some(width)));
    }
}

/// Asks both masters for their sides at once; the preferred one comes first.
fn look(cluster: &Cluster, fleet: &mut Fleet) -> Result<[Side; 2]> {
    let sides = takeover::ask(&cluster.masters(), fleet, "side", DEADLINE, side::parse);
    let lost: Vec<String> =
        sides.iter().filter_map(|(node, side)| Some(format!("{node} could not be reached: {}", side.as_ref().err()?))).collect();
    let Ok([(_, Ok(first)), (_, Ok(second))]) = <[_; 2]>::try_from(sides) else {
        return Err(Error::failed(lost.join("\n")).hint("both masters are needed to detect a split brain: make the other one reachable"));
    };
    Ok([first, second])
}
