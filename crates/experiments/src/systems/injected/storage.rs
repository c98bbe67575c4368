//! Engine-independent [injected bugs](crate::systems::injected). Each overrides one node hook.

use crate::systems::hooks::{NodeHooks, ReadMode};
use crate::systems::injected::Bug;
use schism::host::Host;
use schism::host::device::MemoryDevice;
use schism::kv::KvStore;
use schism::systems::storage::database::{self, Database, DatabaseOpenError};
use schism::systems::storage::durable::{AppliedState, DurableLog, EngineTypes};
use schism::systems::storage::layout;
use schism::systems::storage::write_queue::FlushFailurePolicy;
use std::collections::BTreeMap;

/// Opens the database on the host's disk, falling back to an empty in-memory database ([`Bug::BlankStart`]). This
/// models an unmounted volume whose mount point is an empty directory.
pub(crate) fn open_or_empty<E: EngineTypes>(host: &Host) -> Result<Database, DatabaseOpenError> {
    layout::open::<E>(host.disk()).or_else(|_| layout::open::<E>(MemoryDevice::default()))
}

/// Opens the database on the host's disk with `bug` injected.
pub(crate) fn open<E: EngineTypes>(host: &Host, bug: Bug) -> Result<Database, DatabaseOpenError> {
    let correct = database::JournalRules::default();
    let rules = match bug {
        Bug::BlankStart => return open_or_empty::<E>(host),
        Bug::WrittenBehindTorn => database::JournalRules { overwrites_torn_record: false, ..correct },
        Bug::HeaderBeforeRows => database::JournalRules { syncs_rows_before_header: false, ..correct },
        _ => correct,
    };
    Database::open_with_rules(host.disk(), E::FORMAT, rules)
}

/// Returns the hooks of a node that has `bug`, or `None` if the bug is engine-specific.
pub(crate) fn hooks_for<E: EngineTypes>(bug: Bug) -> Option<NodeHooks<E>> {
    let correct = NodeHooks::default();
    Some(match bug {
        Bug::RaftAmnesia => NodeHooks { recover: |disk| DurableLog { vote: None, ..disk }, ..correct },
        Bug::AcknowledgedBeforeSync => NodeHooks { waits_for_disk: false, ..correct },
        Bug::SyncErrorIgnored => NodeHooks { failures: FlushFailurePolicy::Ignore, ..correct },
        Bug::BlankStart => NodeHooks { open: open_or_empty::<E>, ..correct },
        Bug::SnapshotWithoutSessions => NodeHooks {
            snapshot: |machine| {
                let store = KvStore::from_parts(machine.store.values().clone(), BTreeMap::new());
                AppliedState { store, ..machine.clone() }.snapshot()
            },
            ..correct
        },
        Bug::RetryAppliedAgain => NodeHooks {
            before_apply: |machine, command| {
                let mut sessions = machine.store.sessions().clone();
                sessions.remove(&command.request_id.session);
                machine.store = KvStore::from_parts(machine.store.values().clone(), sessions);
            },
            ..correct
        },
        Bug::ReadWithoutReadIndex => NodeHooks { read_mode: ReadMode::Unconfirmed, ..correct },
        _ => return None,
    })
}
