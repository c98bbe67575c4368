//! The target of a run, and the checker for its history.

use crate::systems::Cluster;
use schism_checks::history::History;
use schism_checks::linearizability::SearchBudget;
use schism_checks::linearizability::verify::CertificateError;
use schism_checks::{CheckName, Violation};
use std::sync::Arc;

/// A cluster to run, together with the checker for its history.
pub struct RunTarget {
    /// The name used in outcomes and files.
    pub name: String,
    /// A cluster that has not been run yet.
    pub cluster: Arc<dyn Cluster>,
    /// The checker for the history, or `None` to use the key-value checks.
    pub checker: Option<Arc<dyn ModelChecker>>,
}

/// A checker for histories of a model other than the key-value store.
pub trait ModelChecker {
    /// Checks `history` within `budget`.
    ///
    /// # Errors
    /// Returns the reason why the independent verifier rejects a violation that the checker has found.
    fn check(&self, history: &History, budget: SearchBudget) -> Result<ModelCheckResult, CertificateError>;

    /// Returns the property that this checker decides.
    fn property(&self) -> CheckName;

    /// Returns `true` if the check is sound for a run that ended before its final reads.
    fn accepts_prefix(&self) -> bool {
        false
    }
}

/// The result of a [`ModelChecker`].
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ModelCheckResult {
    /// Whether the history is linearizable, or `None` if the budget ran out.
    pub linearizable: Option<bool>,
    /// The violations that were found.
    pub violations: Vec<Violation>,
}

/// Options for checking and reporting a run.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct RunOptions {
    /// The budget for the linearizability search, which is used when the zone algorithm does not apply.
    pub budget: SearchBudget,
    /// Whether the trace holds the fields of messages, for an HTML report. This takes time, but does not change the run.
    pub describes_messages: bool,
}

impl RunOptions {
    /// Sets [`RunOptions::describes_messages`].
    #[must_use]
    pub fn with_message_descriptions(self, describes_messages: bool) -> RunOptions {
        RunOptions {
            describes_messages,
            ..self
        }
    }
}
