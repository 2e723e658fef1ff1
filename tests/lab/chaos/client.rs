//! Installs and controls the recorder, the program that writes checked records on a client and
//! monitors the masters. Start with [`RecorderRun::start`].

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use crate::harness::LabWorld;

/// Where the mount of both clients is.
const MOUNT: &str = "/mnt/mfs";
/// The number of threads that write records, and the pause between two records. In the lab,
/// mfschunkserver spends much CPU time on chunks that changed in the last minutes, so more load
/// makes every fault take longer.
const THREADS_AND_PAUSE_MS: (&str, &str) = ("3", "250");

/// Builds the recorder and installs it on the clients and the masters. On the masters it also
/// starts the service that logs their state to the console.
pub fn install_recorder(world: &LabWorld, clients: &[&str], vip: &str, masters: &[&str]) {
    static PROGRAM: LazyLock<Vec<u8>> = LazyLock::new(build_recorder);

    for node in clients.iter().chain(masters) {
        let put = "cat >/usr/local/bin/recorder.new && chmod 755 /usr/local/bin/recorder.new && mv \
                   -f /usr/local/bin/recorder.new /usr/local/bin/recorder && sync";
        let (code, text) = world.try_sh_with_input(node, put, &PROGRAM, 120);
        assert!(code == 0, "{node}: {text}");
    }
    let unit = format!(
        "[Unit]\n\
         Description=Tells the console what this master takes itself for\n\
         DefaultDependencies=no\n\
         [Service]\n\
         ExecStart=/usr/local/bin/recorder watch {vip}\n\
         Nice=-10\n\
         OOMScoreAdjust=-1000\n\
         Restart=always\n\
         [Install]\n\
         WantedBy=sysinit.target\n"
    );
    for master in masters {
        let put = "cat >/etc/systemd/system/chaos-watch.service && systemctl daemon-reload && \
                   systemctl enable chaos-watch && systemctl restart chaos-watch && sync";
        let (code, text) = world.try_sh_with_input(master, put, unit.as_bytes(), 120);
        assert!(code == 0, "{master}: {text}");
    }
}

/// Compiles the recorder, statically linked so that it needs no library of the host, and returns
/// the executable.
fn build_recorder() -> Vec<u8> {
    let dir = tempfile::tempdir().unwrap();
    let program = dir.path().join("recorder");
    let rustc = std::env::var("RUSTC").unwrap_or_else(|_| "rustc".into());
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/lab/recorder/main.rs");
    let built = Command::new(rustc)
        .args([
            "--edition",
            "2024",
            "-O",
            "-C",
            "target-feature=+crt-static",
            "-C",
            "strip=symbols",
            "-o",
        ])
        .arg(&program)
        .arg(source)
        .output()
        .unwrap();
    assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
    fs::read(program).unwrap()
}

/// A kind of operation in the recorder's log.
#[derive(Clone, Copy)]
pub enum OperationKind {
    /// A synced write, which needs the master and the chunkservers.
    Write,
    /// A rename, which needs only the master.
    Rename,
}

/// Returns the time from `since` until the next operation of the running chaos load was
/// acknowledged, according to its log on `writer`. Waits for that operation if necessary.
pub fn time_to_next_operation(
    world: &LabWorld,
    writer: &str,
    kind: OperationKind,
    since: Instant,
    timeout_secs: u64,
) -> Result<Duration, String> {
    let letter = match kind {
        OperationKind::Write => 'r',
        OperationKind::Rename => 'm',
    };

    // All times are in milliseconds since 1970. The last line is the current time.
    let print_times = format!(
        r#"awk '$1 == "T" {{ began = $2 }} /^A {letter} / {{ printf "%.0f\n", began + $5 }}' \
        "$(ls /root/chaos-*.log | tail -n 1)" && date +%s%3N"#
    );

    loop {
        let (code, output) = world.try_sh(writer, &print_times, 60);
        let elapsed = since.elapsed();
        let times = output.lines().filter_map(|line| line.parse::<u64>().ok());
        let mut times: Vec<Duration> = times.map(Duration::from_millis).collect();

        if code == 0
            && let Some(now) = times.pop()
        {
            let since_on_writer = now - elapsed;
            let delays = times.iter().filter_map(|time| time.checked_sub(since_on_writer));
            if let Some(delay) = delays.min() {
                return Ok(delay);
            }
        }

        if elapsed > Duration::from_secs(timeout_secs) {
            return Err(format!(
                "{writer}: nothing was acknowledged within {timeout_secs} s (exit {code})"
            ));
        }
        std::thread::sleep(Duration::from_secs(2));
    }
}

/// One run of the recorder, which writes on one node and reads back on another. If both are the
/// same node, it remounts before reading so that nothing comes from its cache.
pub struct RecorderRun<'a> {
    world: &'a LabWorld,
    writer: &'a str,
    reader: &'a str,
    name: String,
    load_writers: u64,
}

/// The recorder's comparison of what was acknowledged with what can be read back.
#[derive(Debug, Default, Clone)]
pub struct RecorderReport {
    values: BTreeMap<String, String>,
    /// Descriptions of what is missing or damaged.
    pub problems: Vec<String>,
}

impl RecorderReport {
    /// Parses the `key=value` lines of `recorder check`.
    pub fn parse(text: &str) -> Self {
        let mut report = Self::default();
        for (key, value) in text.lines().filter_map(|l| l.split_once('=')) {
            if key == "fault" {
                report.problems.push(value.to_owned());
            } else {
                report.values.insert(key.to_owned(), value.to_owned());
            }
        }
        report
    }

    /// Returns the numeric value of `key`. Panics if it is missing, which is a defect of the check
    /// itself.
    pub fn number(&self, key: &str) -> u64 {
        self.values
            .get(key)
            .and_then(|v| v.parse().ok())
            .unwrap_or_else(|| panic!("the check says nothing of {key}: {self:?}"))
    }

    /// Returns the length of the longest outage (key `gaps`) or operation (key `long`) that began
    /// between two times in milliseconds since 1970. A span that outlasts a fault is thus
    /// attributed to that fault and not to the next.
    pub fn longest_span_secs(&self, key: &str, from: u64, to: u64) -> f64 {
        self.spans_begun_between(key, from, to).map(|(_, took)| took).max().unwrap_or_default()
            as f64
            / 1000.0
    }

    /// Returns the longest outage that overlaps the period between two times in milliseconds since
    /// 1970, as its end in seconds since 1970 and its length in seconds.
    pub fn longest_outage(&self, from: u64, to: u64) -> (f64, f64) {
        let within = self
            .spans("gaps")
            .filter(|(end, took)| *end >= from && end.saturating_sub(*took) <= to);
        let (took, end) = within.map(|(end, took)| (took, end)).max().unwrap_or_default();
        (end as f64 / 1000.0, took as f64 / 1000.0)
    }

    /// Lists the outages (key `gaps`) or slow operations (key `long`) that began between two times
    /// in milliseconds since 1970.
    pub fn describe_spans(&self, key: &str, from: u64, to: u64) -> String {
        let begun = self.spans_begun_between(key, from, to);
        begun
            .map(|(start, took)| {
                format!("{:.1}: {:.1} s\n", start as f64 / 1000.0, took as f64 / 1000.0)
            })
            .collect()
    }

    /// Returns the spans under `key` that began between two times, each as its start and its
    /// length. All are in milliseconds.
    fn spans_begun_between(
        &self,
        key: &str,
        from: u64,
        to: u64,
    ) -> impl Iterator<Item = (u64, u64)> {
        self.spans(key)
            .map(|(end, took)| (end.saturating_sub(took), took))
            .filter(move |(start, _)| (from..to).contains(start))
    }

    /// Returns the spans listed under `key`, each as its end in milliseconds since 1970 and its
    /// length in milliseconds.
    fn spans(&self, key: &str) -> impl Iterator<Item = (u64, u64)> {
        self.text(key)
            .split(',')
            .filter_map(|w| w.split_once(':'))
            .filter_map(|(a, b)| Some((a.parse::<u64>().ok()?, b.parse::<u64>().ok()?)))
    }

    /// Describes the failed operations that began between two times in milliseconds since 1970.
    pub fn failed_operations(&self, from: u64, to: u64) -> Vec<String> {
        let describe = |span: &str| {
            let mut fields = span.splitn(3, ':');
            let end = fields.next()?.parse::<u64>().ok()?;
            let took = fields.next()?.parse::<u64>().ok()?;
            let began = (from..to).contains(&end.saturating_sub(took));
            began.then(|| {
                let begun = end.saturating_sub(took).saturating_sub(from) as f64 / 1000.0;
                let took = took as f64 / 1000.0;
                format!(
                    "an operation failed after {took:.1} s (operation:errno {}), begun {begun:.1} \
                     s after the fault",
                    fields.next().unwrap_or("?")
                )
            })
        };
        self.text("failed").split(',').filter_map(describe).collect()
    }

    /// Returns the value of `key`, or an empty string if it is missing.
    pub fn text(&self, key: &str) -> &str {
        self.values.get(key).map_or("", String::as_str)
    }

    /// Returns the number of acknowledged records and files that are missing or damaged.
    pub fn lost_count(&self) -> u64 {
        ["lost", "damaged", "files_lost", "files_damaged"].iter().map(|k| self.number(k)).sum()
    }
}

impl<'a> RecorderRun<'a> {
    /// Starts the recorder on `writer` and waits until the first records are acknowledged.
    pub fn start(world: &'a LabWorld, writer: &'a str, reader: &'a str, name: String) -> Self {
        Self::start_with_load(world, writer, reader, name, 0)
    }

    /// Works like [`Self::start`], with `load_writers` more threads that create, rename and delete
    /// files.
    pub fn start_with_load(
        world: &'a LabWorld,
        writer: &'a str,
        reader: &'a str,
        name: String,
        load_writers: u64,
    ) -> Self {
        let client = Self { world, writer, reader, name, load_writers };
        let (threads, pause) = THREADS_AND_PAUSE_MS;
        let log = client.log_path();
        let name = &client.name;
        let start = format!(
            "rm -f {log}*; rm -rf {MOUNT}/{name}; systemctl kill -s KILL 'recorder-*' 2>/dev/null; \
             systemd-run -q --collect --unit=recorder-{name} recorder write {MOUNT}/{name} {log} \
             {threads} {pause} {load_writers}"
        );
        let wait = format!(
            "timeout 60 sh -c 'until [ \"$(grep -c \"^A r\" {log})\" -ge 20 ]; do sleep 0.5; done' \
             || {{ journalctl -q --no-pager -n 5 -u recorder-{name}; false; }}"
        );

        // mfsmount runs at nice -19, so under load it would starve a new login.
        let (code, text) =
            world.try_sh(writer, &format!("renice -n -19 $$; {start} && {wait}"), 160);
        assert!(code == 0, "{writer}: the first records are not acknowledged: {text}");
        client
    }

    fn log_path(&self) -> String {
        format!("/root/{}.log", self.name)
    }

    /// Waits until more than ten further writes are acknowledged, not counting those of load
    /// writers. Returns `false` on a timeout.
    pub fn wait_for_progress(&self, timeout: Duration) -> bool {
        let begin = Instant::now();
        let count = || {
            self.world
                .try_sh(self.writer, &format!("grep -c '^A [rc] . ' {}", self.log_path()), 20)
                .1
                .trim()
                .parse()
                .unwrap_or(0)
        };

        let first: u64 = count();
        while begin.elapsed() < timeout {
            if count() > first + 10 {
                return true;
            }
            std::thread::sleep(Duration::from_millis(300));
        }
        false
    }

    /// Stops writing, reads everything back on the reader and returns the report. Panics if a write
    /// does not finish within 190 s.
    pub fn finish(&self) -> RecorderReport {
        self.finish_within(Duration::from_secs(190))
            .unwrap_or_else(|| panic!("{}: a write does not end", self.writer))
    }

    /// Finishes the run and asserts that it saw no error and lost nothing. Returns the duration of
    /// the longest operation in seconds.
    #[track_caller]
    pub fn finish_and_assert_no_loss(&self, label: &str) -> f64 {
        let report = self.finish();
        let stall = report.longest_span_secs("long", 0, u64::MAX);
        println!("  {label}: longest stall {stall:.1} s, {} records", report.number("records"));
        assert_eq!((report.lost_count(), report.text("errors")), (0, ""), "{:?}", report.problems);
        stall
    }

    /// Stops writing and reads everything back. Returns `None` if a write in progress does not
    /// finish within `timeout`.
    pub fn finish_within(&self, timeout: Duration) -> Option<RecorderReport> {
        self.world.sh(self.writer, &format!(": >{}.stop", self.log_path()));
        let begin = Instant::now();
        let ended = format!("! systemctl is-active -q recorder-{}", self.name);
        while self.world.try_sh(self.writer, &ended, 20).0 != 0 {
            if begin.elapsed() > timeout {
                return None;
            }
            std::thread::sleep(Duration::from_millis(500));
        }
        Some(self.read_back())
    }

    /// Runs `recorder check` on the reader against the writer's log. Deletes the written files if
    /// nothing was lost.
    fn read_back(&self) -> RecorderReport {
        let log = self.log_path();
        let text = self.world.sh(self.writer, &format!("cat {log}"));
        if self.reader == self.writer {
            self.world.wait_until(
                self.writer,
                &format!("{{ ! mountpoint -q {MOUNT} || umount {MOUNT}; }} && mount {MOUNT}"),
                120,
            );
        } else {
            let (code, output) = self.world.try_sh_with_input(
                self.reader,
                &format!("cat >{log}"),
                text.as_bytes(),
                60,
            );
            assert!(code == 0, "{}: {output}", self.reader);
        }

        let (code, text) = self.world.try_sh(
            self.reader,
            &format!("timeout 600 recorder check {MOUNT}/{} {log}", self.name),
            620,
        );
        assert!(code == 0, "{}: the check: {code}: {text}", self.reader);

        let report = RecorderReport::parse(&text);
        // Deleting the files of load writers would take as long as writing them.
        if report.lost_count() == 0 && self.load_writers == 0 {
            // Bypass the trash, which would grow with every run and lengthen the loading of the
            // metadata.
            let clear = format!(
                "mfssettrashtime -r 0 {MOUNT}/{0} >/dev/null; rm -rf {MOUNT}/{0} {log}*",
                self.name
            );
            self.world.try_sh(self.writer, &clear, 100);
        }
        report
    }
}
