//! Displays the progress of lab operations: see [`LabProgressDisplay`].

use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use lab::LabEvent;

use crate::report;

/// Displays a lab's progress events: as a spinner on a terminal, otherwise as one line at the start
/// and one at the end of each step.
pub struct LabProgressDisplay {
    interactive: bool,
    /// The spinner, which is visible only while a step runs.
    spinner: ProgressBar,
}

impl LabProgressDisplay {
    pub fn new(interactive: bool) -> Self {
        let spinner = if interactive { ProgressBar::new_spinner() } else { ProgressBar::hidden() };
        if let Ok(style) = ProgressStyle::with_template("{spinner} {msg} ({elapsed})") {
            spinner.set_style(style);
        }
        spinner.finish_and_clear();
        Self { interactive, spinner }
    }

    /// Updates the spinner, or prints a line, for one progress event.
    pub fn show_event(&self, event: &LabEvent<'_>) {
        let text = match event {
            LabEvent::StepStarted(step_name) if self.interactive => {
                self.spinner.set_message((*step_name).to_owned());
                self.spinner.reset();
                return self.spinner.enable_steady_tick(Duration::from_millis(120));
            }
            LabEvent::StepProgress { step, done, total: of } => {
                return self.spinner.set_message(format!("{step}: {done} of {of}"));
            }
            LabEvent::StepStarted(step_name) => format!("{step_name} …"),
            LabEvent::StepFinished(step_name, elapsed) => {
                format!("{step_name}: done ({:.1} s)", elapsed.as_secs_f64())
            }
            LabEvent::StepFailed(step_name) => format!("{step_name}: failed"),
            LabEvent::Note(text) => (*text).to_owned(),
        };
        if matches!(event, LabEvent::StepFinished(..) | LabEvent::StepFailed(_)) {
            self.spinner.finish_and_clear();
        }
        self.spinner.suspend(|| report::print_message(&format!("lab: {text}")));
    }
}
