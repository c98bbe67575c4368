//! What a node that replicates a log does beside its engine, as a set of rules, so that the same node can be run with
//! one of them changed.

use schism::host::Host;
use schism::kv::Command;
use schism::systems::storage::database::{Database, OpenError};
use schism::systems::storage::durable::{Disk, Engine, Machine, StoredSnapshot};
use schism::systems::storage::layout;
use schism::systems::storage::write_queue::Failures;

/// What a node does before it answers a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reads {
    /// ReadIndex: a majority confirms that it leads.
    Confirmed,
    /// Nothing: it believes that it leads.
    Believing,
}

/// The rules of a node.
pub(crate) struct Rules<E: Engine> {
    /// Opens the database on a host's disk.
    pub open: fn(&Host) -> Result<Database, OpenError>,
    /// What a process remembers of what it found there.
    pub remember: fn(Disk<E>) -> Disk<E>,
    /// What it does about a disk that fails.
    pub failures: Failures,
    /// Whether a node waits for its disk before it speaks of entries.
    pub waits_for_disk: bool,
    /// What a state machine does before it applies a command.
    pub prepare: fn(&mut Machine<E>, &Command),
    /// Takes a snapshot.
    pub snapshot: fn(&Machine<E>) -> Result<StoredSnapshot<E>, postcard::Error>,
    /// What a node does before it answers a read.
    pub reads: Reads,
}

// Derived impls would ask it of the engine, too.
impl<E: Engine> Clone for Rules<E> {
    fn clone(&self) -> Rules<E> {
        *self
    }
}

impl<E: Engine> Copy for Rules<E> {}

impl<E: Engine> Default for Rules<E> {
    fn default() -> Rules<E> {
        Rules {
            open: |host| layout::open::<E>(host.disk()),
            remember: |disk| disk,
            failures: Failures::Final,
            waits_for_disk: true,
            prepare: |_, _| (),
            snapshot: Machine::snapshot,
            reads: Reads::Confirmed,
        }
    }
}
