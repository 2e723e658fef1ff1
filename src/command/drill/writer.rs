//! What a client sees of a drill: it writes numbered records, each flushed and read back, and they are counted in the end.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Sender;
use std::time::Duration;

use crate::engine::fleet::target;
use crate::fact::journal::Writes;
use crate::inventory::model::{Cluster, Node, Role};
use crate::remote::{Connect, Request};
use crate::step::{self, ClusterState};

/// The folder of the records, in the client's own mount. One that a killed drill left is emptied by the next.
const FOLDER: &str = ".mfsctl-drill";

/// Arguments: folder, first number, seconds. Prints `FROM TO NUMBER 1` for each record that was flushed and read back, with a 0
/// where that failed; times are the node's uptime. The first one's includes the wait for the folder.
const WRITE: &str = r#"dir=$1 n=$2 end=$(($(date +%s) + $3))
read -r from _ </proc/uptime
mkdir -p "$dir" || exit 1
[ "$n" -gt 0 ] || rm -f "$dir"/records*
while :; do
  n=$((n + 1)) said=0
  if echo "$n" | dd of="$dir/records" oflag=append conv=notrunc,fsync 2>/dev/null; then
    [ "$(tail -n 1 "$dir/records")" != "$n" ] || said=1
  fi
  read -r to _ </proc/uptime
  echo "$from $to $n $said"
  [ "$(date +%s)" -lt "$end" ] || break
  sleep 0.1
  read -r from _ </proc/uptime
done
"#;
/// Prints the records in a folder, and fails if they cannot be read. An empty folder has lost them: that is no read error.
const READ: &str = r#"names=$(ls -A "$1") || exit
[ -z "$names" ] || cat "$1/records""#;
/// Removes the records and their folder.
const CLEAN_UP: &str = r#"rm -f "$1"/records*; rmdir "$1""#;
/// MooseFS' clients give a request up after about 132 s.
const STALLED: Duration = Duration::from_secs(200);

/// Where records are written.
pub struct Place<'a> {
    pub node: &'a Node,
    pub mount: String,
}

/// A client that can be asked and has a mount of the inventory that may be written to; one of the whole file system first.
pub fn place<'a>(cluster: &'a Cluster, state: &ClusterState) -> Option<Place<'a>> {
    let writable = |node: &'a Node| {
        let facts = step::facts_of(state, &node.name)?;
        let mounts = node.mounts.iter().filter(|m| m.present);
        let fits = mounts.filter(|m| facts.client_mount(&m.path).is_some_and(|at| at.options.iter().any(|o| o == "rw")));
        fits.max_by_key(|m| m.folder == "/").map(|m| (m.folder == "/", Place { node, mount: m.path.clone() }))
    };
    cluster.with_role(Role::Client).filter_map(writable).max_by_key(|(whole, _)| *whole).map(|(_, place)| place)
}

/// Writes until told to stop, then reads all back. `begun` is told when the first record is written.
pub fn write(connector: &dyn Connect, place: Place, begun: &Sender<()>, stop: &AtomicBool) -> Writes {
    let mut seen = Writes { node: place.node.name.clone(), mount: place.mount.clone(), ..Writes::default() };
    let folder = format!("{}/{FOLDER}", place.mount.trim_end_matches('/'));
    let mut acknowledged = BTreeSet::new();
    let mut last = 0_u64;
    let Ok(mut transport) = connector.connect(&target(place.node)) else {
        seen.note = Some("no connection".to_owned());
        return seen;
    };
    while !stop.load(Ordering::Relaxed) && seen.note.is_none() {
        let words = ["sh", "-c", WRITE, "mfsctl-drill", &folder, &last.to_string(), if last == 0 { "0" } else { "3" }];
        match transport.run(&Request::new(words).within(STALLED)) {
            Ok(output) if output.success() => last = count(&output.text(), last, &mut seen, &mut acknowledged),
            Ok(output) => seen.note = Some(output.error_text().trim().to_owned()),
            Err(error) => seen.note = Some(error.to_string()),
        }
        let _ = begun.send(());
    }
    let request = |script: &str| Request::new(["sh", "-c", script, "mfsctl-drill", &folder]).within(STALLED);
    if !acknowledged.is_empty() {
        // The connection may not have survived the drill: the client can be the master that was restarted.
        let read_back = transport.run(&request(READ)).or_else(|_| {
            transport = connector.connect(&target(place.node))?;
            transport.run(&request(READ))
        });
        match read_back {
            Ok(output) if output.success() => {
                let there: BTreeSet<u64> = output.text().lines().filter_map(|l| l.parse().ok()).collect();
                seen.missing = acknowledged.difference(&there).count() as u64;
            }
            Ok(output) => seen.read_back_error = Some(output.error_text().trim().to_owned()),
            Err(error) => seen.read_back_error = Some(error.to_string()),
        }
    }
    if seen.read_back_error.is_none() {
        // The next drill removes what is left.
        let _ = transport.run(&request(CLEAN_UP));
    }
    seen
}

/// Adds the lines of one turn; gives the last number used.
fn count(text: &str, last: u64, seen: &mut Writes, acknowledged: &mut BTreeSet<u64>) -> u64 {
    let read = |line: &str| {
        let mut words = line.split(' ');
        let (from, to) = (words.next()?.parse::<f64>().ok()?, words.next()?.parse::<f64>().ok()?);
        Some((((to - from) * 1000.0).round().max(0.0) as u64, words.next()?.parse::<u64>().ok()?, words.next()? == "1"))
    };
    let mut highest = last;
    for (took, number, written) in text.lines().filter_map(read) {
        highest = highest.max(number);
        seen.longest_ms = seen.longest_ms.max(took);
        if written {
            seen.records += 1;
            acknowledged.insert(number);
        } else {
            seen.failed += 1;
        }
    }
    highest
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::remote::fake::{FakeConnector, Reply};

    #[test]
    fn writes_are_counted_with_the_longest() {
        let (mut seen, mut acknowledged) = (Writes::default(), BTreeSet::new());
        let last = count("10.00 10.05 4 1\n10.10 15.30 5 1\nnoise\n15.40 15.41 6 0\n", 3, &mut seen, &mut acknowledged);
        assert_eq!((last, seen.records, seen.failed, seen.longest_ms), (6, 2, 1, 5200));
        assert_eq!(acknowledged, BTreeSet::from([4, 5]));
        assert_eq!(count("", 6, &mut seen, &mut acknowledged), 6);
    }

    /// A master may fall between two turns, and then it is `mkdir` that waits for the next one.
    #[test]
    fn a_wait_before_the_first_record_of_a_turn_counts() {
        let dir = tempfile::tempdir().unwrap();
        let script = format!("set -- '{}' 7 0\nmkdir() {{ sleep 1; }}\n{WRITE}", dir.path().display());
        let mut seen = Writes::default();
        count(&crate::fact::testing::printed(&script), 7, &mut seen, &mut BTreeSet::new());
        assert!(seen.records == 1 && seen.longest_ms >= 990, "{seen:?}");
    }

    #[test]
    fn the_scripts_write_count_and_clean_up() {
        let dir = tempfile::tempdir().unwrap();
        let folder = dir.path().join("x").display().to_string();
        let sh = |script: &str, words: &[&str]| {
            let output = std::process::Command::new("sh").args(["-c", script, "mfsctl-drill", &folder]).args(words).output().unwrap();
            String::from_utf8(output.stdout).unwrap()
        };
        let (mut seen, mut acknowledged) = (Writes::default(), BTreeSet::new());
        let last = count(&sh(WRITE, &["0", "1"]), 0, &mut seen, &mut acknowledged);
        let last = count(&sh(WRITE, &[&last.to_string(), "1"]), last, &mut seen, &mut acknowledged);
        assert!(last >= 2 && seen.failed == 0 && seen.records == last, "{seen:?}");
        let there: Vec<u64> = sh(READ, &[]).lines().map(|l| l.parse().unwrap()).collect();
        assert_eq!(there, acknowledged.into_iter().collect::<Vec<_>>());
        sh(CLEAN_UP, &[]);
        assert!(!dir.path().join("x").exists());
    }

    #[test]
    fn a_lost_file_is_no_read_error_but_an_unreadable_one_is() {
        let dir = tempfile::tempdir().unwrap();
        let is_read = |folder: &std::path::Path| {
            std::process::Command::new("sh").args(["-c", READ, "mfsctl-drill"]).arg(folder).output().unwrap().status.success()
        };
        assert!(is_read(dir.path()));
        assert!(!is_read(&dir.path().join("not-mounted")));
        std::fs::create_dir(dir.path().join("records")).unwrap();
        assert!(!is_read(dir.path()));
    }

    /// Writes two records on a fake client, whose attempts to read them back get these replies in turn.
    fn write_two_records(read_replies: Vec<Reply>) -> Writes {
        let (fake, cluster) = (FakeConnector::new(), crate::step::testing::cluster());
        let host = fake.host("node6");
        host.otherwise(Reply::exit(1, "the writer is stopped"));
        host.on_times(1, |request| request.argv[2] == WRITE, Reply::ok("1.0 1.1 1 1\n1.2 1.3 2 1\n"));
        for reply in read_replies.into_iter().rev() {
            host.on_times(1, |request| request.argv[2] == READ, reply);
        }
        let place = Place { node: cluster.node("node6").unwrap(), mount: "/mnt/mfs".to_owned() };
        write(&fake, place, &std::sync::mpsc::channel().0, &AtomicBool::new(false))
    }

    #[test]
    fn a_failed_read_back_is_neither_data_loss_nor_success() {
        for (replies, missing, has_failed) in [
            (vec![Reply::ok("1\n2\n")], 0, false),
            (vec![Reply::ok("1\n")], 1, false),
            (vec![Reply::exit(1, "cat: Input/output error")], 0, true),
            (vec![Reply::lose(), Reply::lose()], 0, true),
            (vec![Reply::lose(), Reply::ok("2\n")], 1, false),
        ] {
            let writes = write_two_records(replies);
            assert_eq!((writes.records, writes.missing, writes.read_back_error.is_some()), (2, missing, has_failed), "{writes:?}");
        }
    }
}
