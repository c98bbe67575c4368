//! The engine-independent behaviour of a log-replicating node, expressed as hooks that an injected bug can override.

use schism_core::host::Host;
use schism_core::kv::Command;
use schism_core::systems::row_database::{Database, DatabaseOpenError};
use schism_kv::storage::disk_layout;
use schism_kv::storage::state_types::{AppliedState, DurableLog, EngineTypes, StoredSnapshot};
use schism_kv::storage::write_queue::FlushFailurePolicy;

/// The check that a node performs before serving a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReadMode {
    /// A majority confirms that the node is still leader.
    ReadIndex,
    /// The node serves the read if it believes that it is leader.
    Unconfirmed,
}

/// The overridable behaviour of a node. The default is correct.
pub(crate) struct NodeHooks<E: EngineTypes> {
    /// Opens the database on a host's disk.
    pub open: fn(&Host) -> Result<Database, DatabaseOpenError>,
    /// Transforms the state recovered from disk at startup.
    pub recover: fn(DurableLog<E>) -> DurableLog<E>,
    /// The policy for disk errors.
    pub flush_failure_policy: FlushFailurePolicy,
    /// Whether the node waits for entries to be durable before it acknowledges them.
    pub waits_for_disk: bool,
    /// Runs before the state machine applies a command.
    pub before_apply: fn(&mut AppliedState<E>, &Command),
    /// Takes a snapshot.
    pub snapshot: fn(&AppliedState<E>) -> Result<StoredSnapshot<E>, postcard::Error>,
    /// The check performed before serving a read.
    pub read_mode: ReadMode,
}

// Implemented manually because the derive would require `E: Clone`.
impl<E: EngineTypes> Clone for NodeHooks<E> {
    fn clone(&self) -> NodeHooks<E> {
        *self
    }
}

impl<E: EngineTypes> Copy for NodeHooks<E> {}

impl<E: EngineTypes> Default for NodeHooks<E> {
    fn default() -> NodeHooks<E> {
        NodeHooks {
            open: |host| disk_layout::open_database::<E>(host.disk()),
            recover: |disk| disk,
            flush_failure_policy: FlushFailurePolicy::Stop,
            waits_for_disk: true,
            before_apply: |_, _| (),
            snapshot: AppliedState::snapshot,
            read_mode: ReadMode::ReadIndex,
        }
    }
}
