//! `program chunks COMMAND…`: what mfsctl waits for, and makes sure of, around a change of chunkservers. It runs on any server, and needs no
//! settings. Daemons are asked in their own protocol: what mfscli prints changes between versions.

mod copies;
pub mod daemon;
mod joined;
mod rejoin;
mod spared;

use std::collections::VecDeque;
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, ExitCode, Stdio};
use std::str::FromStr;
use std::time::Duration;

use daemon::Daemon;
use rejoin::Rejoin;

/// The error is for the operator, and may have several lines.
type Result<T> = std::result::Result<T, String>;

const SECOND: Duration = Duration::from_secs(1);

pub fn main(args: &[String]) -> ExitCode {
    let words: Vec<&str> = args.iter().map(String::as_str).collect();
    let Err(why) = run(&words) else { return ExitCode::SUCCESS };
    let _ = writeln!(std::io::stderr(), "{why}");
    ExitCode::FAILURE
}

fn run(words: &[&str]) -> Result<()> {
    let at = |host: &str, port: &str| number(port).map(|port| Daemon { host: host.to_owned(), port });
    let seconds = |word: &str| number(word).map(Duration::from_secs);
    match *words {
        ["copied", master, port] => copies::copied(&at(master, port)?),
        ["emptied", master, port, node, ref dirs @ ..] => copies::emptied(&at(master, port)?, node, dirs),
        ["whole", master, port, limit] => copies::whole(&at(master, port)?, seconds(limit)?),
        ["joined", master, port, limit, ref servers @ ..] => joined::wait(&at(master, port)?, seconds(limit)?, servers),
        ["spared", address, port] => spared::check(&at(address, port)?),
        ["rejoin", master, port, remote, limit, unit, how, address, own, condition @ ("" | "spared"), ref marks @ ..] => Rejoin {
            master: at(master, port)?,
            port_for_chunkservers: number(remote)?,
            limit: seconds(limit)?,
            unit,
            how,
            own: at(address, own)?,
            may_delete: !condition.is_empty(),
            marks,
        }
        .run(),
        _ => Err(format!("chunks: unknown command {}", words.join(" "))),
    }
}

fn number<T: FromStr>(word: &str) -> Result<T> {
    word.parse().map_err(|_| format!("{word} is not a number"))
}

/// The last three lines with that text, of the part of the journal that these words choose.
fn journal(words: &[&str], with: &str) -> VecDeque<String> {
    let mut last = VecDeque::new();
    let mut command = Command::new("journalctl");
    command.args(["-q", "--no-pager"]).args(words).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
    let Ok(mut child) = command.spawn() else { return last };
    let lines = child.stdout.take().into_iter().flat_map(|out| BufReader::new(out).split(b'\n')).map_while(std::io::Result::ok);
    for line in lines.map(|line| String::from_utf8_lossy(&line).into_owned()).filter(|line| line.contains(with)) {
        if last.len() == 3 {
            last.pop_front();
        }
        last.push_back(line);
    }
    let _ = child.wait();
    last
}
