//! Tracks the commands that this process has appended, and describes the store's entries to the wrappers in
//! `observed_storage`.

use super::observed_storage::EntryInspector;
use super::type_config::{Entry, TypeConfig};
use crate::host::lock;
use crate::kv::{ApplyResult, Key, RequestId};
use openraft::EntryPayload;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

/// For each session, the highest sequence number that this process has appended to its log.
///
/// openraft returns `ForwardToLeader` in two cases: the command was never appended, or its entry was appended and then
/// truncated. In the second case another node may still hold the entry, and a later leader may commit it. Only the
/// first case is a definite rejection.
#[derive(Debug, Clone, Default)]
pub struct AppendedCommands(Arc<Mutex<BTreeMap<u64, u64>>>);

impl AppendedCommands {
    /// Returns `true` if this process has appended the command to its log.
    pub fn contains(&self, request_id: RequestId) -> bool {
        lock(&self.0).get(&request_id.session).is_some_and(|last| *last >= request_id.sequence)
    }
}

impl EntryInspector<TypeConfig> for AppendedCommands {
    fn on_append(&self, entry: &Entry) {
        if let Some((request_id, _)) = self.command(entry) {
            let mut sessions = lock(&self.0);
            let last = sessions.entry(request_id.session).or_default();
            *last = request_id.sequence.max(*last);
        }
    }

    fn command(&self, entry: &Entry) -> Option<(RequestId, Key)> {
        match &entry.payload {
            EntryPayload::Normal(command) => Some((command.request_id, command.op.key())),
            EntryPayload::Blank | EntryPayload::Membership(_) => None,
        }
    }

    fn has_deterministic_snapshots(&self) -> bool {
        true
    }

    fn took_effect(&self, response: &Option<ApplyResult>) -> bool {
        matches!(response, Some(ApplyResult::Fresh(_)))
    }
}
