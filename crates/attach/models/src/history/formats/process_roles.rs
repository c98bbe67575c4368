//! Tells the clients of a history from its other processes, such as an operator or a second nemesis.
//!
//! For Jepsen (`client-op?` in `jepsen.history`), only a process with an integer is a client. Other tools give their
//! clients names, and skipping those would hide their operations from the check. A named process is therefore a client
//! if it behaves like one.

use super::edn_parser::Edn;
use super::raw_history::{EventType, is_model_operation, may_be_nemesis_action};
use std::collections::{BTreeMap, BTreeSet};

/// What the events of a named process have shown.
#[derive(Default)]
struct Activity {
    events: usize,
    /// Whether any event cannot belong to a nemesis action, which has two events of the type `:info`.
    makes_requests: bool,
    /// Whether any event names an operation of a model.
    uses_model: bool,
}

/// The activity of the processes in one history.
#[derive(Default)]
pub(super) struct ProcessRoles {
    named: BTreeMap<Edn, Activity>,
    has_numbered: bool,
}

impl ProcessRoles {
    /// Records an event of `process`, whose operation is called `f`.
    pub(super) fn observe(&mut self, process: &Edn, kind: EventType, f: &str) {
        if matches!(process, Edn::Integer(_)) {
            self.has_numbered = true;
        } else if !is_nemesis(process) {
            let activity = self.named.entry(process.clone()).or_default();
            activity.events += 1;
            activity.makes_requests |= kind != EventType::Info || !may_be_nemesis_action(f);
            activity.uses_model |= is_model_operation(f);
        }
    }

    /// Returns the processes that are not clients, apart from `:nemesis`.
    pub(super) fn into_non_clients(self) -> NonClients {
        let is_client = |activity: &Activity| {
            if activity.uses_model {
                // Skipping a lone `:info` would hide an update that a later read may return.
                activity.makes_requests || activity.events == 1
            } else {
                // Without numbered processes, the history does not follow Jepsen's rule, and an unknown operation is an error.
                activity.makes_requests && !self.has_numbered
            }
        };
        let others = self.named.into_iter().filter(|(_, activity)| !is_client(activity));
        NonClients(others.map(|(process, _)| process).collect())
    }
}

/// The processes whose events are read like those of the nemesis.
#[derive(Default)]
pub(super) struct NonClients(BTreeSet<Edn>);

impl NonClients {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns `:nemesis` for one of these processes, and any other `process` unchanged.
    pub(super) fn rename(&self, process: Edn) -> Edn {
        if self.0.contains(&process) { nemesis() } else { process }
    }
}

pub(super) fn nemesis() -> Edn {
    Edn::Keyword("nemesis".to_owned())
}

pub(super) fn is_nemesis(process: &Edn) -> bool {
    process.keyword() == Some("nemesis")
}
