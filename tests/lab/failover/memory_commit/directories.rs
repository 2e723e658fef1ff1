//! A client that makes numbered directories so often that there always is a tail. The main type is
//! [`DirectoryLoad`].

use std::collections::BTreeSet;

use crate::chaos::runner::{READER_NODE, WRITER_NODE, unix_time_ms};
use crate::harness::LabWorld;

/// Prints the number of each acknowledged directory. A repeated request may find its own result.
const PROGRAM: &str = r#"$| = 1;
    for ($n = 0; !-e "/run/directories.stop"; $n++) {
        mkdir "$ARGV[0]/$n" or $!{EEXIST} or die "$n: $!";
        print "$n\n";
        select undef, undef, undef, 0.02;
    }
    print "end\n""#;

/// The errors of a request whose mount is unmounted by force.
const DISCONNECT_ERRORS: [&str; 2] =
    ["Software caused connection abort", "Transport endpoint is not connected"];

pub struct DirectoryLoad<'a> {
    world: &'a LabWorld,
    directory: String,
}

impl<'a> DirectoryLoad<'a> {
    pub fn start(world: &'a LabWorld) -> Self {
        let directory = format!("/mnt/mfs/directories-{}", unix_time_ms());
        world.sh(
            WRITER_NODE,
            &format!(
                "rm -f /run/directories.stop && mkdir {directory} && sleep 3 && \
                 setsid -f perl -e '{PROGRAM}' {directory} >/run/directories.log 2>&1 </dev/null"
            ),
        );

        let load = Self { world, directory };
        load.wait_for_progress();
        load
    }

    /// Returns how many directories have been acknowledged.
    pub fn count(&self) -> u64 {
        self.world.sh(WRITER_NODE, "wc -l </run/directories.log").trim().parse().unwrap()
    }

    pub fn wait_for_progress(&self) {
        let lines = self.count() + 50;
        let condition = format!(
            "tail -n 1 /run/directories.log; sed -n {lines}p /run/directories.log | grep ."
        );
        self.world.wait_until(WRITER_NODE, &condition, 180);
    }

    /// Stops the load, which must not have seen an error. Returns the acknowledged directories that
    /// another client does not find.
    pub fn finish(self) -> Vec<u64> {
        assert_eq!(self.stop(), "end");
        self.find_lost()
    }

    /// Like [`Self::finish`], after a fault that may have rewound the history. A client that has
    /// seen a lost directory must have been disconnected.
    pub fn finish_after_rewind(self) -> Vec<u64> {
        let last_line = self.stop();
        let lost = self.find_lost();

        let was_disconnected = DISCONNECT_ERRORS.iter().any(|error| last_line.contains(error));
        assert!(was_disconnected || last_line == "end" && lost.is_empty(), "{last_line}: {lost:?}");
        lost
    }

    /// Waits until the load has ended, and returns the last line of its output.
    fn stop(&self) -> String {
        let (w, last_line) = (self.world, "tail -n 1 /run/directories.log");
        w.sh(WRITER_NODE, "touch /run/directories.stop");
        w.wait_until(WRITER_NODE, &format!("{last_line} | tee /dev/stderr | grep '[a-z]'"), 120);
        w.sh(WRITER_NODE, last_line).trim().to_owned()
    }

    fn find_lost(&self) -> Vec<u64> {
        let w = self.world;
        let numbers = |text: String| text.lines().flat_map(str::parse).collect::<BTreeSet<u64>>();
        let acknowledged = numbers(w.sh(WRITER_NODE, "cat /run/directories.log"));
        let found = numbers(w.sh(READER_NODE, &format!("ls -f {}", self.directory)));
        let lost = Vec::from_iter(acknowledged.difference(&found).copied());

        println!("  {} directories were acknowledged, and {} lost", acknowledged.len(), lost.len());
        lost
    }
}
