//! What a search must achieve in some run, although no single run has to.

use super::CheckInput;
use schism_faults::schedule::FaultKind;
use std::collections::BTreeMap;

impl CheckInput<'_> {
    /// Returns each goal that this run has revealed, worded to follow "no seed", and whether the run has achieved it.
    pub(crate) fn search_goals(&self) -> BTreeMap<String, bool> {
        let has_count = |counts: &BTreeMap<String, u64>, name: &str| counts.get(name).is_some_and(|count| *count > 0);
        let mut goals = BTreeMap::new();

        let assertions = &self.output.assertions;
        for message in &assertions.required_always {
            let is_reached = has_count(&assertions.coverage, message);
            goals.insert(format!("reached the assertion `{message}`"), is_reached);
        }

        for fault in &self.spec.faults {
            if let FaultKind::Command(command) = &fault.kind {
                let name = &command.name;
                let has_succeeded = has_count(&self.output.commands, name);
                goals.insert(format!("ran the command `{name}` successfully"), has_succeeded);
            }
        }

        for pattern in &self.plan.spec.patterns.named_patterns {
            let has_started = self.output.started_patterns.contains(pattern);
            goals.insert(format!("started a fault of the pattern `{pattern}`"), has_started);
        }
        goals
    }
}
