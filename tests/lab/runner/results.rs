//! Keeps the latest result of each lab test in a file of the repository, so that a run can continue
//! on another machine. See [`ResultsFile`].

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Command, Output};

use rustix::fs::{FlockOperation, flock};
use serde::{Deserialize, Serialize};

const RESULTS_FILE: &str = "tests/lab/results.csv";
/// The files on which a result depends, as git pathspecs. `scripts/release-check` has the same
/// list.
const CODE_PATHS: [&str; 4] = [".", ":!docs", ":(exclude,glob)*.md", ":!tests/lab/results.csv"];

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TestOutcome {
    #[default]
    NotRun,
    Failed,
    Passed,
}

/// One row of the results file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TestResult {
    pub test: String,
    pub result: TestOutcome,
    /// The tested commit. It ends with `-dirty` if the code had uncommitted changes.
    pub commit: String,
    pub date: String,
    pub seconds: Option<u64>,
}

/// The results file of a checkout.
#[derive(Clone)]
pub struct ResultsFile {
    pub checkout: PathBuf,
    /// The names of all tests. Each has a row, even if it has never run.
    pub tests: Vec<String>,
}

impl ResultsFile {
    /// Returns the latest result of every test, by name.
    pub fn read(&self) -> BTreeMap<String, TestResult> {
        let not_run = |test: &String| {
            (test.clone(), TestResult { test: test.clone(), ..TestResult::default() })
        };
        let mut results: BTreeMap<String, TestResult> = self.tests.iter().map(not_run).collect();

        for row in csv::Reader::from_path(self.checkout.join(RESULTS_FILE))
            .expect(RESULTS_FILE)
            .deserialize()
        {
            let row: TestResult = row.expect(RESULTS_FILE);
            if let Some(result) = results.get_mut(&row.test) {
                *result = row;
            }
        }
        results
    }

    /// Replaces the result of one test. Other threads and processes may record at the same time.
    pub fn record(&self, result: TestResult) {
        let path = self.checkout.join(RESULTS_FILE);
        let directory = File::open(path.parent().unwrap()).unwrap();
        flock(&directory, FlockOperation::LockExclusive).unwrap();

        let mut results = self.read();
        results.insert(result.test.clone(), result);

        let new_path = path.with_extension("new");
        let mut writer = csv::Writer::from_path(&new_path).unwrap();
        results.values().for_each(|row| writer.serialize(row).unwrap());
        writer.flush().unwrap();
        fs::rename(new_path, path).unwrap();
    }

    /// Returns the value for [`TestResult::commit`] that describes the checkout.
    pub fn current_commit(&self) -> String {
        let head = self.git(&["rev-parse", "--short=8", "HEAD"]);
        assert!(
            head.status.success(),
            "results need a git checkout: {}",
            String::from_utf8_lossy(&head.stderr)
        );

        let suffix = if self.has_code_of("HEAD") { "" } else { "-dirty" };
        format!("{}{suffix}", String::from_utf8_lossy(&head.stdout).trim())
    }

    pub fn has_passed_on_current_code(&self, result: &TestResult) -> bool {
        result.result == TestOutcome::Passed && self.has_code_of(&result.commit)
    }

    /// Returns whether the checkout has the same code as `commit`. That is never true of a commit
    /// that git does not know.
    fn has_code_of(&self, commit: &str) -> bool {
        self.git(&[&["diff", "--quiet", commit, "--"], &CODE_PATHS[..]].concat()).status.success()
    }

    fn git(&self, args: &[&str]) -> Output {
        Command::new("git").args(args).current_dir(&self.checkout).output().unwrap()
    }
}
