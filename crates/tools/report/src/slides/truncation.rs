//! Removes the end of a run, so that a page cannot show it.

use crate::slides::presentation::Presentation;
use schism_checks::history::OperationStatus;
use schism_checks::history::columnar::MAX_TIME;
use schism_run::CompletedRun;
use schism_trace::time::ScenarioTime;

/// Removes the events, responses and faults after `until`. The outcome remains that of the whole run.
pub fn truncate_run(run: &mut CompletedRun, until: ScenarioTime) {
    run.trace.events.retain(|event| event.time <= until);
    run.plan.spec.schedule.faults.retain(|fault| fault.start() <= until);
    run.spec.settings.timing.duration_ms = until.as_millis();
    run.attempts.clear();

    run.history.operations.retain(|operation| operation.start <= until);
    for operation in &mut run.history.operations {
        if operation.end > until {
            operation.end = MAX_TIME;
            operation.status = OperationStatus::Info;
            operation.attempts = 1;
        }
    }
}

impl Presentation {
    /// Removes everything that happens in a run after its last slide, for a student who has yet to predict it.
    pub fn hide_later_events(&mut self) {
        for index in 0..self.runs.len() {
            let until = self.last_shown_time(&[index]);
            let run = &mut self.runs[index].run;
            truncate_run(run, until);
            run.outcome.violations.clear();
        }
    }
}
