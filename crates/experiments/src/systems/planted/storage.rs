//! The [bugs](crate::systems::planted) that are no matter of an engine: each changes one rule of the node around it.

use crate::systems::planted::Bug;
use crate::systems::rules::{Reads, Rules};
use schism::host::Host;
use schism::host::device::InMemory;
use schism::kv::Store;
use schism::systems::storage::database::{self, Database, OpenError};
use schism::systems::storage::durable::{Disk, Engine, Machine};
use schism::systems::storage::layout;
use schism::systems::storage::write_queue::Failures;
use std::collections::BTreeMap;

/// Opens the database on a host's disk, for [`Bug::BlankStart`]. One that cannot be opened is replaced by an empty one in memory, as
/// when a volume is not mounted and an empty folder is in its place.
pub(crate) fn open_or_blank<E: Engine>(host: &Host) -> Result<Database, OpenError> {
    layout::open::<E>(host.disk()).or_else(|_| layout::open::<E>(InMemory::default()))
}

/// Opens the database on a host's disk as a node with this bug does.
pub(crate) fn open<E: Engine>(host: &Host, bug: Bug) -> Result<Database, OpenError> {
    let sound = database::Rules::default();
    let rules = match bug {
        Bug::BlankStart => return open_or_blank::<E>(host),
        Bug::WrittenBehindTorn => database::Rules { replaces_torn: false, ..sound },
        Bug::HeaderBeforeRows => database::Rules { rows_before_header: false, ..sound },
        _ => sound,
    };
    Database::with_rules(host.disk(), E::FORMAT, rules)
}

/// The rules of a node that has this bug; `None` for a bug that changes none of them.
pub(crate) fn rules<E: Engine>(bug: Bug) -> Option<Rules<E>> {
    let sound = Rules::default();
    Some(match bug {
        Bug::RaftAmnesia => Rules { remember: |disk| Disk { vote: None, ..disk }, ..sound },
        Bug::AcknowledgedBeforeSync => Rules { waits_for_disk: false, ..sound },
        Bug::SyncErrorIgnored => Rules { failures: Failures::Ignored, ..sound },
        Bug::BlankStart => Rules { open: open_or_blank::<E>, ..sound },
        Bug::SnapshotWithoutSessions => Rules {
            snapshot: |machine| {
                let store = Store::from_parts(machine.store.values().clone(), BTreeMap::new());
                Machine { store, ..machine.clone() }.snapshot()
            },
            ..sound
        },
        Bug::RetryAppliedAgain => Rules {
            prepare: |machine, command| {
                let mut sessions = machine.store.sessions().clone();
                sessions.remove(&command.tag.session);
                machine.store = Store::from_parts(machine.store.values().clone(), sessions);
            },
            ..sound
        },
        Bug::ReadWithoutReadIndex => Rules { reads: Reads::Believing, ..sound },
        _ => return None,
    })
}
