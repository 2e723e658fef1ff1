//! `mfsctl logs`: the journals of all nodes as one, in the order of time.

mod follow;
mod gather;
mod window;

use regex::{Regex, RegexBuilder};

use gather::{Asked, gather};

use crate::cli::when;
use crate::context::Context;
use crate::error::{Error, Kind, Result};
use crate::fact::log::{Line, misplaced};
use crate::inventory::layout::logs::{Source, WORDS, sources};
use crate::inventory::model::{Cluster, Node};
use crate::report::logs::Style;
use crate::report::{self, redact};
use crate::workflow::nodes;

/// Lines of a node when nothing says how many.
const LINES: usize = 200;
/// Lines of a node when times say which.
const LINES_BETWEEN: usize = 10_000;
/// Lines of a node that are searched.
const LINES_SEARCHED: usize = 50_000;
/// Lines of a node before those that are followed.
const LINES_BEFORE: usize = 10;

/// Show the logs of all nodes together, sorted by time
///
/// From each node's journal, or from /var/log/messages and syslog where there is no
/// journal: keepalived, DRBD with its kernel messages, the MooseFS daemons, the
/// takeover, alerts. Each line begins with the name of its node. Secrets are
/// masked.
///
/// WHEN is a time before now (10m, 2h, 1d), today, yesterday, 19:30, 2026-11-24,
/// "2026-11-24 19:30", or RFC 3339.
///
/// Exit status: 0 all nodes were reached, 2 wrong inventory or flags, 4 a node
/// could not be reached (the others are shown).
///
/// Examples:
///   mfsctl logs
///   mfsctl logs masters --since 10m
///   mfsctl logs node1 node2 --follow
///   mfsctl logs --since 02:00 --until 02:30 --grep 'fault|lost' --unit ha
///   mfsctl logs --since 1h --format json | jq -r .message
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct Args {
    /// Nodes, roles or patterns; default: all nodes
    #[arg(value_name = "NODE|ROLE")]
    pub nodes: Vec<String>,
    /// Keep printing new lines until Ctrl-C
    #[arg(short, long, conflicts_with = "until")]
    pub follow: bool,
    /// Not before this time
    #[arg(long, value_name = "WHEN")]
    pub since: Option<String>,
    /// Not after this time
    #[arg(long, value_name = "WHEN")]
    pub until: Option<String>,
    /// Only lines that match this regular expression; if it has only small letters, capitals match too
    #[arg(short, long, value_name = "PATTERN")]
    pub grep: Option<String>,
    /// Only these: keepalived, drbd, master, metalogger, chunkserver, client, monitor, ha, alert, or a unit's full name
    #[arg(short, long, value_name = "UNIT")]
    pub unit: Vec<String>,
    /// The last N lines of each node [default: 200; 10000 with --since or --until; 10 with --follow]
    #[arg(short = 'n', long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub lines: Option<u32>,
}

/// What is wanted, checked.
struct Choice {
    /// In the inventory's order.
    nodes: Vec<String>,
    units: Vec<String>,
    grep: Option<Regex>,
    since: Option<i64>,
    until: Option<i64>,
    lines: usize,
}

impl Choice {
    fn new(cluster: &Cluster, args: &Args) -> Result<Self> {
        let chosen = if args.nodes.is_empty() { None } else { Some(nodes::named(cluster, &args.nodes.join(","))?) };
        let names = cluster.nodes.iter().map(|n| n.name.clone());
        let nodes = names.filter(|n| chosen.as_ref().is_none_or(|c| c.contains(n))).collect();
        if let Some(odd) = args.unit.iter().find(|u| !WORDS.contains(&u.as_str()) && !u.contains('.')) {
            return Err(Error::input(format!("--unit {odd}: unknown unit"))
                .hint(format!("use {}, or a unit's full name (x.service)", WORDS.join(", "))));
        }
        let now = jiff::Zoned::now();
        let time = |flag, text: &Option<String>| text.as_deref().map(|t| when::parse(flag, t, &now)).transpose();
        let (since, until) = (time("--since", &args.since)?, time("--until", &args.until)?);
        if let (Some(since), Some(until)) = (since, until)
            && since > until
        {
            return Err(Error::input(format!("--since {since} is after --until {until}")));
        }
        let default = match (args.follow, since.is_some() || until.is_some()) {
            (_, true) => LINES_BETWEEN,
            (true, false) => LINES_BEFORE,
            (false, false) => LINES,
        };
        Ok(Self {
            nodes,
            units: args.unit.clone(),
            grep: args.grep.as_deref().map(pattern).transpose()?,
            since: since.map(|t| t.as_second()),
            until: until.map(|t| t.as_second()),
            lines: args.lines.map_or(default, |n| n as usize),
        })
    }

    /// Whose lines are asked for on a node.
    fn sources(&self, cluster: &Cluster, node: &Node) -> Vec<Source> {
        let all = sources(cluster, node);
        if self.units.is_empty() {
            return all;
        }
        let by_name = self.units.iter().filter(|u| u.contains('.'));
        let named = by_name.map(|u| Source { word: u.clone(), units: vec![u.clone()], identifiers: Vec::new(), kernel: None });
        all.into_iter().filter(|s| self.units.contains(&s.word)).chain(named).collect()
    }

    fn fits(&self, line: &Line) -> bool {
        self.grep.as_ref().is_none_or(|g| g.is_match(&line.message))
    }
}

fn pattern(text: &str) -> Result<Regex> {
    let insensitive = !text.chars().any(char::is_uppercase);
    RegexBuilder::new(text).case_insensitive(insensitive).size_limit(1 << 20).build().map_err(|e| {
        Error::input(format!("--grep {text}: {}", e.to_string().lines().last().unwrap_or("not a regular expression")))
            .hint("see https://docs.rs/regex/latest/regex/#syntax; put \\ before a special character that you search for")
    })
}

/// Gathers and prints, and follows.
pub fn run(context: &Context, args: &Args) -> Result<()> {
    let cluster = context.cluster()?;
    let choice = Choice::new(&cluster, args)?;
    let mut fleet = context.fleet(&cluster);
    let names = choice.nodes.iter().map(String::as_str).collect();
    let style = Style::new(names, context.color, context.json(), jiff::tz::TimeZone::system(), redact::thorough(&cluster));
    let asked = gather(&cluster, &choice, &mut fleet);
    let failed: Vec<&str> = asked.iter().filter(|a| a.log.is_err()).map(|a| a.node.as_str()).collect();
    let (lines, notes) = merged(&choice, &asked);
    notes.iter().for_each(|note| report::say(note));
    // Stops where nobody reads any more.
    let goes_on = lines.into_iter().all(|(node, line)| report::flow(&style.line(&asked[node].node, line)));
    if args.follow && goes_on {
        return follow::follow(&cluster, &choice, &asked, &mut fleet, &style);
    }
    if failed.is_empty() { Ok(()) } else { Err(Error::new(Kind::Incomplete, format!("not reached: {}", failed.join(", ")))) }
}

/// The last lines of each node that are wanted, in the order of time; those of one node, and of one microsecond, as they were. And what a
/// reader must know beside them.
fn merged<'a>(choice: &Choice, asked: &'a [Asked]) -> (Vec<(usize, &'a Line)>, Vec<String>) {
    let (mut lines, mut notes) = (Vec::new(), Vec::new());
    for (at, one) in asked.iter().enumerate() {
        let mut note = |words: &str| notes.push(format!("{}: {words}", one.node));
        let Ok(log) = one.log.as_ref().inspect_err(|reason| note(&format!("not reached: {reason}"))) else { continue };
        let own: Vec<&Line> = log.lines.iter().filter(|line| choice.fits(line)).collect();
        lines.extend(own[own.len().saturating_sub(choice.lines)..].iter().map(|line| (at, *line)));
        if own.len() > choice.lines {
            note(&format!("only the last {} lines are shown; more with --lines, others with --until", choice.lines));
        } else if log.cut {
            let what = if choice.grep.is_some() { "searched" } else { "shown" };
            note(&format!("older lines are not {what}; more with --lines, others with --until"));
        }
        if log.odd > 0 {
            note(&format!("{} lines are damaged and left out", log.odd));
        }
        if log.from_files {
            note("lines are from /var/log, not from a journal: most of their times are whole seconds");
        }
    }
    lines.sort_by_key(|(_, line)| line.time);
    let shown: Vec<(usize, i64)> = lines.iter().map(|(at, line)| (*at, line.time)).collect();
    let clocks: Vec<_> = asked.iter().map(|a| a.clock).collect();
    let count = misplaced(&shown, &clocks);
    if count > 0 {
        let off = asked.iter().filter(|a| a.clock.ahead.abs() > a.clock.unsure.max(0.01));
        let off: Vec<String> = off.map(|a| format!("{} {:+.2} s", a.node, a.clock.ahead)).collect();
        notes.push(format!("clocks differ ({} from this machine's): {count} lines are out of order", off.join(", ")));
    }
    (lines, notes)
}

#[cfg(test)]
#[path = "logs/tests.rs"]
mod tests;
