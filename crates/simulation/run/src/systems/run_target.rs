//! The target of a run, and the options for checking it.

use crate::systems::Cluster;
use schism_checks::linearizability::SearchBudget;
use std::sync::Arc;

/// A cluster to run.
pub struct RunTarget {
    /// The name used in outcomes and files.
    pub name: String,
    /// A cluster that has not been run yet.
    pub cluster: Arc<dyn Cluster>,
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
