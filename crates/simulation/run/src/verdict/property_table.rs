//! The table of properties from which the verdict of a run, and every report of it, is derived.

use super::inconclusive::InconclusiveReason;
use schism_checks::{Certificate, CheckName, Verdict, Violation};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What a run shows about one property.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, strum::IntoStaticStr)]
#[serde(tag = "status", rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum PropertyStatus {
    /// The check examined this much evidence, and found no violation.
    Held {
        /// The amount of evidence, which is at least 1.
        count: u64,
        /// What was counted, as a singular noun.
        unit: String,
    },
    /// The check found a violation.
    Violated {
        /// The certificate of the first violation.
        certificate: Certificate,
    },
    /// The run should have checked the property but did not, so it cannot pass.
    NotChecked {
        /// The explanation.
        reason: String,
    },
    /// The check ran, but the run has none of the events that it examines. This does not prevent a pass.
    NoEvidence {
        /// The explanation and the remedy.
        reason: String,
    },
    /// The property cannot be observed for this kind of system.
    NotObservable {
        /// The explanation.
        reason: String,
    },
    /// The property requires nothing of this run.
    NotApplicable {
        /// The explanation.
        reason: String,
    },
}

impl PropertyStatus {
    /// Returns the name used in JSON.
    pub fn name(&self) -> &'static str {
        self.into()
    }
}

/// The status of each property that a system promises.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct PropertyTable(pub BTreeMap<CheckName, PropertyStatus>);

impl PropertyTable {
    /// Marks the properties that `reasons` concern as not checked, and then those of `violations` as violated.
    pub(super) fn apply(&mut self, reasons: &[InconclusiveReason], model: CheckName, violations: &[Violation]) {
        // In reverse order, so that the first entry for a property replaces the others.
        for InconclusiveReason { requirement, message } in reasons.iter().rev() {
            let reason = message.clone();
            self.0
                .insert(requirement.property(model), PropertyStatus::NotChecked { reason });
        }

        for violation in violations.iter().rev() {
            let certificate = violation.certificate.clone();
            self.0.insert(violation.check, PropertyStatus::Violated { certificate });
        }
    }

    /// Returns the verdict. A table in which nothing has held is inconclusive.
    pub fn verdict(&self) -> Verdict {
        let has = |is_match: fn(&PropertyStatus) -> bool| self.0.values().any(is_match);
        if has(|status| matches!(status, PropertyStatus::Violated { .. })) {
            Verdict::Violation
        } else if has(|status| matches!(status, PropertyStatus::NotChecked { .. }))
            || !has(|status| matches!(status, PropertyStatus::Held { .. }))
        {
            Verdict::Inconclusive
        } else {
            Verdict::Pass
        }
    }

    /// Returns `Some(true)` if `check` held, `Some(false)` if it was violated, and `None` otherwise.
    pub fn has_held(&self, check: CheckName) -> Option<bool> {
        match self.0.get(&check)? {
            PropertyStatus::Held { .. } => Some(true),
            PropertyStatus::Violated { .. } => Some(false),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::UnmetRequirement;

    #[test]
    fn violation_overrides_a_reason_and_a_reason_overrides_evidence() {
        let model = CheckName::Linearizability;
        let mut table = PropertyTable::default();
        assert_eq!(table.verdict(), Verdict::Inconclusive);

        let unit = "operation".into();
        table.0.insert(model, PropertyStatus::Held { count: 3, unit });
        assert_eq!(table.verdict(), Verdict::Pass);
        assert_eq!(table.has_held(model), Some(true));

        let reasons = [InconclusiveReason::new(
            UnmetRequirement::Acknowledgements,
            "too few".into(),
        )];
        table.apply(&reasons, model, &[]);
        assert_eq!(table.verdict(), Verdict::Inconclusive);
        assert_eq!(table.has_held(model), None);

        let violation = Violation {
            check: model,
            certificate: Certificate::default(),
        };
        table.apply(&reasons, model, &[violation]);
        assert_eq!(table.verdict(), Verdict::Violation);
        assert_eq!(table.has_held(model), Some(false));
    }
}
