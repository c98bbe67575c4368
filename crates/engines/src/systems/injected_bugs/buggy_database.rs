//! The [injected bugs](crate::systems::injected_bugs) in how a node of any engine opens and writes its database.

use crate::systems::injected_bugs::Bug;
use schism_core::disk::block_device::MemoryDevice;
use schism_core::host::Host;
use schism_core::systems::row_database::{self, Database, DatabaseOpenError};
use schism_kv::storage::disk_layout;
use schism_kv::storage::state_types::EngineTypes;

/// Opens the database on the host's disk, falling back to an empty in-memory database ([`Bug::BlankStart`]). This
/// models a volume that is not mounted, so that its mount point appears as an empty directory.
pub(crate) fn open_or_empty<E: EngineTypes>(host: &Host) -> Result<Database, DatabaseOpenError> {
    disk_layout::open_database::<E>(host.disk()).or_else(|_| disk_layout::open_database::<E>(MemoryDevice::default()))
}

/// Opens the database on the host's disk with `bug` injected into the `correct` options.
pub(crate) fn open<E: EngineTypes>(
    host: &Host,
    correct: row_database::JournalOptions,
    bug: Bug,
) -> Result<Database, DatabaseOpenError> {
    let options = match bug {
        Bug::BlankStart => return open_or_empty::<E>(host),
        Bug::WrittenBehindTorn => row_database::JournalOptions {
            overwrites_torn_record: false,
            ..correct
        },
        Bug::HeaderBeforeRows => row_database::JournalOptions {
            syncs_rows_before_header: false,
            ..correct
        },
        _ => correct,
    };
    Database::open_with_options(host.disk(), E::FORMAT, options)
}
