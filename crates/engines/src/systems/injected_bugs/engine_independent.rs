//! Engine-independent [injected bugs](crate::systems::injected_bugs). Each overrides one node hook.

use crate::systems::bug_injection_hooks::{NodeHooks, ReadMode};
use crate::systems::injected_bugs::Bug;
use schism_core::disk::block_device::MemoryDevice;
use schism_core::host::Host;
use schism_core::systems::row_database::{self, Database, DatabaseOpenError};
use schism_kv::kv::KvStore;
use schism_kv::storage::disk_layout;
use schism_kv::storage::state_types::{AppliedState, DurableLog, EngineTypes};
use schism_kv::storage::write_queue::FlushFailurePolicy;
use std::collections::BTreeMap;

/// Opens the database on the host's disk, falling back to an empty in-memory database ([`Bug::BlankStart`]). This
/// models a volume that is not mounted, so that its mount point appears as an empty directory.
pub(crate) fn open_or_empty<E: EngineTypes>(host: &Host) -> Result<Database, DatabaseOpenError> {
    disk_layout::open_database::<E>(host.disk()).or_else(|_| disk_layout::open_database::<E>(MemoryDevice::default()))
}

/// Opens the database on the host's disk with `bug` injected.
pub(crate) fn open<E: EngineTypes>(host: &Host, bug: Bug) -> Result<Database, DatabaseOpenError> {
    let correct = row_database::JournalRules::default();
    let rules = match bug {
        Bug::BlankStart => return open_or_empty::<E>(host),
        Bug::WrittenBehindTorn => row_database::JournalRules { overwrites_torn_record: false, ..correct },
        Bug::HeaderBeforeRows => row_database::JournalRules { syncs_rows_before_header: false, ..correct },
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
        Bug::SyncErrorIgnored => NodeHooks { flush_failure_policy: FlushFailurePolicy::Ignore, ..correct },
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
