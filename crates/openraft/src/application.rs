//! The trait that an application implements.

use crate::disk::Disk;
use crate::node::Node;
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use openraft::type_config::alias::{AppDataOf, NodeIdOf, NodeOf, SnapshotDataOf};
use openraft::{OptionalSerde, ReadPolicy};
use proptest::strategy::Strategy;
use schism_disk::crash_model::CrashModel;
use schism_faults::kinds::FaultKindId;
use schism_raft_network::SupportedTypeConfig;
use std::error::Error;
use std::fmt::Debug;
use std::io;

/// The commands of the application `A`, which openraft calls `D`.
pub type Command<A> = AppDataOf<<A as Application>::Config>;

/// The data of the snapshots of the application `A`.
pub type SnapshotData<A> = SnapshotDataOf<<A as Application>::Config, <A as Application>::StateMachine>;

/// The storage and the commands of an openraft application.
///
/// All nodes of a run share one value, and one thread. With `threads = true`, [`open`](Application::open) and
/// [`state`](Application::state) are called on another value instead, in the process of a node's storage.
#[expect(async_fn_in_trait, reason = "the futures need not be `Send`")]
pub trait Application: Sized + 'static {
    /// The application's Raft types. Entries and responses are compared by their `Debug` text.
    type Config: SupportedTypeConfig<R: Debug>;
    /// The log store.
    type Log: RaftLogStorage<Self::Config>;
    /// The state machine.
    type StateMachine: RaftStateMachine<Self::Config>;
    /// The content of the state machine, which must be equal on all nodes that have applied the same entries. With
    /// `threads = true`, it must also implement `Serialize` and `Deserialize`.
    type State: PartialEq + Debug;

    /// Returns the ID and the description of a member. Different numbers must give different IDs, in any order. The
    /// numbers are 10 to 99: `n1` usually gets 10, `n2` 20 and so on, and a node with a new disk the next one.
    fn node(&self, number: u64) -> (NodeIdOf<Self::Config>, NodeOf<Self::Config>);

    /// Opens a node's storage. This is called at each start, and once for the reference state machine. Tasks that it
    /// spawns end with the node's process.
    ///
    /// # Errors
    /// An error ends the process, and fails the test unless a disk fault explains it.
    async fn open(&self, disk: &Disk) -> io::Result<(Self::Log, Self::StateMachine)>;

    /// Returns the strategy from which each write draws its command.
    fn commands(&self) -> impl Strategy<Value = Command<Self>>;

    /// Returns the content of `machine`. Only a [`StateReader`](crate::StateReader) calls this during `apply` or `install_snapshot`.
    ///
    /// # Errors
    /// An error is treated like one of `apply`, except that a read only fails.
    async fn state(&self, machine: &Self::StateMachine) -> io::Result<Self::State>;

    /// Returns the configuration with which the application starts openraft.
    ///
    /// The test shortens its times and lowers its limits, so that a run of seconds has elections and snapshots, and lists
    /// these changes in its summary. It keeps all other options. `None` stands for openraft's defaults.
    fn config(&self) -> Option<openraft::Config> {
        None
    }

    /// Adds the identity of a write to its `command`, for a state machine that detects duplicates (Raft dissertation,
    /// section 6.3). A `client` has one write at a time. Its `sequence` increases, with gaps, and is the same in a retry.
    #[expect(unused_variables, reason = "the names are documentation")]
    fn add_request_id(&self, command: Command<Self>, client: u64, sequence: u64) -> Command<Self> {
        command
    }

    /// Panics if `state` is invalid. It is called for the state after each committed entry.
    fn invariant(&self, _state: &Self::State) {}

    /// Serves a linearizable read on any node, which need not be the leader.
    ///
    /// # Errors
    /// After an error, the client tries another node.
    async fn read(&self, node: &Node<Self>) -> Result<Self::State, Box<dyn Error>> {
        node.raft().ensure_linearizable(ReadPolicy::ReadIndex).await?;
        node.state().await
    }

    /// Encodes a message as the application's network does, and returns the decoded copy, which the peer then gets. `None`
    /// passes the original on. The test fails unless both have the same `Debug` text. Without this method, entries that
    /// implement serde's traits must survive JSON, MessagePack or postcard.
    ///
    /// With openraft's feature `serde`, `T` implements serde's traits. It is one of openraft's requests or responses, or the
    /// vote or the metadata of a snapshot.
    ///
    /// # Errors
    /// An error fails the test.
    fn round_trip<T: OptionalSerde + 'static>(&self, _message: &T) -> Result<Option<T>, Box<dyn Error>> {
        Ok(None)
    }

    /// Returns the rules for what survives a power loss in [`Disk::dir`]. Unlike ext4, POSIX keeps a new or renamed file
    /// only if its directory was synced, and can leave garbage in a torn append.
    fn crash_model(&self) -> CrashModel {
        CrashModel::Ext4
    }

    /// Returns the kinds of fault that the application does not tolerate. Most stores assume that synced data stays intact.
    fn excluded_faults(&self) -> Vec<FaultKindId> {
        vec![FaultKindId::CorruptFile, FaultKindId::CorruptReads]
    }
}
