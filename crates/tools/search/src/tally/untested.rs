//! Collects the checks and the kinds of fault that no seed has tested.

use schism_checks::CheckName;
use schism_faults::kinds::FaultKindId;
use schism_run::{PropertyStatus, RunOutcome};
use serde::{Serialize, Serializer};
use std::collections::BTreeMap;
use std::fmt::Display;

/// The number of names that [`describe_uncovered`] lists.
const MAX_UNCOVERED_SHOWN: usize = 6;

/// The checks that have had no evidence, and the kinds of fault that have not been exercised, in any run so far.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Untested {
    checks: StatusMap<CheckName>,
    faults: StatusMap<FaultKindId>,
    /// The features that the system lacked in some run.
    #[serde(skip_serializing_if = "StatusMap::is_empty")]
    features: StatusMap<String>,
    /// Whether some run has achieved each of [`RunOutcome::search_goals`].
    #[serde(skip)]
    goals: BTreeMap<String, bool>,
}

/// The best status so far for each item. It does not depend on the order of the seeds.
#[derive(Debug, Clone, PartialEq)]
struct StatusMap<T>(BTreeMap<T, TestStatus>);

/// What one seed shows about an item. Smaller values take precedence.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum TestStatus {
    Tested,
    Untested { seed: u64, reason: String },
}

impl Untested {
    /// Adds a run.
    pub fn add(&mut self, outcome: &RunOutcome) {
        let untested = |reason: &String| TestStatus::Untested {
            seed: outcome.seed,
            reason: reason.clone(),
        };

        for (check, status) in &outcome.properties.0 {
            let test_status = match status {
                PropertyStatus::Held { .. } | PropertyStatus::Violated { .. } => TestStatus::Tested,
                PropertyStatus::NotChecked { reason }
                | PropertyStatus::NoEvidence { reason }
                | PropertyStatus::NotObservable { reason }
                | PropertyStatus::NotApplicable { reason } => untested(reason),
            };
            self.checks.add(*check, test_status);
        }

        for (feature, reason) in &outcome.untested_features {
            self.features.add(feature.clone(), untested(reason));
        }

        for (goal, is_achieved) in &outcome.search_goals {
            *self.goals.entry(goal.clone()).or_default() |= *is_achieved;
        }

        // The faults of such a run are not examined.
        if outcome.ended_early {
            return;
        }
        for kind in outcome.fault_kinds.iter().chain(outcome.untested_faults.keys()) {
            let status = match outcome.untested_faults.get(kind) {
                Some(reason) => untested(reason),
                None => TestStatus::Tested,
            };
            self.faults.add(*kind, status);
        }
    }

    /// Returns `true` if there have been runs, and none has tested any fault.
    pub(super) fn lacks_faults(&self) -> bool {
        self.checks
            .untested()
            .any(|(check, _)| *check == CheckName::FaultCoverage)
    }

    /// Returns a goal that no run has achieved.
    pub(super) fn find_goal(&self) -> Option<&str> {
        let (goal, _) = self.goals.iter().find(|(_, is_achieved)| !**is_achieved)?;
        Some(goal.as_str())
    }

    /// Returns one of `kinds` that no run has exercised, with the reason.
    pub(super) fn find_fault(&self, kinds: &[FaultKindId]) -> Option<(FaultKindId, &str)> {
        kinds.iter().find_map(|kind| match self.faults.0.get(kind) {
            Some(TestStatus::Tested) => None,
            Some(TestStatus::Untested { reason, .. }) => Some((*kind, reason.as_str())),
            None => Some((*kind, "none drew it; run more seeds, or remove that kind")),
        })
    }

    /// Describes the checks without evidence. Those with the same reason share a line.
    pub fn describe_checks(&self) -> Vec<String> {
        group_by_reason(self.checks.untested().map(|(check, reason)| (check.name(), reason)))
    }

    /// Describes the features that the system lacked. Those with the same reason share a line.
    pub fn describe_features(&self) -> Vec<String> {
        group_by_reason(self.features.untested())
    }

    /// Describes the kinds of fault that were never exercised. Those with the same reason share a line.
    pub fn describe_faults(&self) -> Vec<String> {
        group_by_reason(self.faults.untested())
    }
}

/// Lists the first few of the things that no seed has covered, and counts the rest. Returns an empty string for none.
pub fn describe_uncovered(names: &[String]) -> String {
    if names.is_empty() {
        return String::new();
    }

    let (shown, rest) = names.split_at(names.len().min(MAX_UNCOVERED_SHOWN));
    let mut text = format!("not covered: {}", shown.join(", "));
    if !rest.is_empty() {
        text += &format!(" and {} more", rest.len());
    }
    text
}

/// Formats pairs of a name and a reason as one line for each reason, such as `bridge, flapping: nothing was sent`.
pub fn group_by_reason(items: impl IntoIterator<Item = (impl Display, impl AsRef<str>)>) -> Vec<String> {
    let mut names_by_reason: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (name, reason) in items {
        let name = name.to_string();
        let reason = format_after_name(&name, reason.as_ref());
        names_by_reason.entry(reason).or_default().push(name);
    }

    names_by_reason
        .iter()
        .map(|(reason, names)| names.join(", ") + reason)
        .collect()
}

/// Returns the text that follows `name` in its line. A reason is a sentence, which may itself begin with the name.
fn format_after_name(name: &str, reason: &str) -> String {
    let Some(predicate) = reason.strip_prefix(&format!("{name} ")) else {
        return format!(": {reason}");
    };

    match predicate.strip_prefix("has no effect: ") {
        Some(cause) => format!(": {cause}"),
        None => format!(" {predicate}"),
    }
}

impl<T: Ord> StatusMap<T> {
    fn add(&mut self, item: T, tested: TestStatus) {
        if self.0.get(&item).is_none_or(|known| tested < *known) {
            self.0.insert(item, tested);
        }
    }

    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn untested(&self) -> impl Iterator<Item = (&T, &str)> {
        self.0.iter().filter_map(|(item, tested)| match tested {
            TestStatus::Tested => None,
            TestStatus::Untested { reason, .. } => Some((item, reason.as_str())),
        })
    }
}

impl<T> Default for StatusMap<T> {
    fn default() -> StatusMap<T> {
        StatusMap(BTreeMap::new())
    }
}

impl<T: Ord + Serialize> Serialize for StatusMap<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.untested())
    }
}
