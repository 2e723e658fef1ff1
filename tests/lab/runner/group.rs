//! Describes a group of scenarios, and divides it into tests that can run independently. See
//! [`ScenarioGroup`].

use crate::LabScenario;

/// The name that selects the groups that together run every command that changes a cluster.
pub const EVERY_COMMAND: &str = "every-command";
/// The longest name of a lab, without the prefix `test-`.
const MAX_LAB_NAME_LENGTH: usize = 27;

/// Scenarios on one subject, which use the same inventory.
pub struct ScenarioGroup {
    pub name: &'static str,
    pub inventory: &'static str,
    /// Distinguishes groups that have the same scenarios. They read it from `LabWorld::variant`.
    pub variant: &'static str,
    /// Whether a scenario asserts a duration or depends on a short timeout, so that no other lab may
    /// run at the same time.
    pub is_timed: bool,
    /// An environment variable that must name files from outside the project.
    pub required_variable: Option<&'static str>,
    is_in_every_command: bool,
    sequence: &'static [&'static [LabScenario]],
    isolated: &'static [LabScenario],
}

/// Scenarios that run in order on a lab of their own.
pub struct LabTest {
    /// `GROUP`, or `GROUP::SCENARIO` for an isolated scenario.
    pub name: String,
    /// The name of the lab, without the prefix `test-`.
    pub lab_name: String,
    pub group: &'static ScenarioGroup,
    pub scenarios: Vec<LabScenario>,
    /// Whether the selection has left out some scenarios. The result is then not recorded.
    pub is_partial: bool,
}

impl ScenarioGroup {
    /// Creates a group whose scenarios share one lab. Each builds on the state that the previous
    /// ones left.
    pub const fn new(
        name: &'static str,
        inventory: &'static str,
        sequence: &'static [&'static [LabScenario]],
    ) -> Self {
        Self {
            name,
            inventory,
            variant: "",
            is_timed: false,
            required_variable: None,
            is_in_every_command: false,
            sequence,
            isolated: &[],
        }
    }

    /// Makes each of these scenarios a test with its own lab. The group's sequence is the set-up of
    /// each.
    pub const fn isolated(self, isolated: &'static [LabScenario]) -> Self {
        Self { isolated, ..self }
    }

    pub const fn variant(self, variant: &'static str) -> Self {
        Self { variant, ..self }
    }

    pub const fn timed(self) -> Self {
        Self { is_timed: true, ..self }
    }

    pub const fn requires(self, variable: &'static str) -> Self {
        Self { required_variable: Some(variable), ..self }
    }

    /// Adds the group to [`EVERY_COMMAND`], and so to the release check.
    pub const fn in_every_command(self) -> Self {
        Self { is_in_every_command: true, ..self }
    }

    pub fn tests(&'static self) -> Vec<LabTest> {
        let sequence = self.sequence.concat();
        let test = |name, lab_name, scenarios| LabTest {
            name,
            lab_name,
            group: self,
            scenarios,
            is_partial: false,
        };
        if self.isolated.is_empty() {
            let lab_name: String = self.name.chars().take(MAX_LAB_NAME_LENGTH).collect();
            return vec![test(self.name.to_owned(), lab_name, sequence)];
        }

        let isolate = |(number, scenario): (u32, &LabScenario)| {
            let scenarios = [&sequence[..], &[*scenario]].concat();
            test(
                format!("{}::{}", self.name, scenario.0),
                format!("{}-{number}", self.name),
                scenarios,
            )
        };
        (1..).zip(self.isolated).map(isolate).collect()
    }

    /// Returns whether `selector` names this group, a set that contains it, or the beginning of
    /// `GROUP::SCENARIO`.
    pub fn selects(&self, selector: &str, scenario: &str) -> bool {
        match selector.split_once("::") {
            Some((group, prefix)) => group == self.name && scenario.starts_with(prefix),
            None => {
                selector == self.name || (selector == EVERY_COMMAND && self.is_in_every_command)
            }
        }
    }
}

impl LabTest {
    /// Reduces the test to the selected scenarios, or returns `None` if it has none. A new lab also
    /// needs the scenarios before them.
    pub fn select(mut self, selectors: &[String], uses_existing_lab: bool) -> Option<Self> {
        let is_selected = |(scenario, _): &LabScenario| {
            selectors.iter().any(|selector| self.group.selects(selector, scenario))
        };
        let last = self.scenarios.iter().rposition(is_selected)?;

        self.is_partial = uses_existing_lab || last + 1 < self.scenarios.len();
        self.scenarios.truncate(last + 1);
        if uses_existing_lab {
            self.scenarios.retain(is_selected);
        }
        Some(self)
    }
}
