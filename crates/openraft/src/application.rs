//! The trait that an application implements.

use crate::disk::Disk;
use crate::recorded_state_machine::RecordedStateMachine;
use openraft::errors::Fatal;
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use openraft::type_config::alias::{AppDataOf, NodeIdOf, NodeOf, SnapshotDataOf};
use openraft::{Raft, ReadPolicy};
use proptest::strategy::Strategy;
use schism_disk::crash_model::CrashModel;
use schism_faults::kinds::FaultKindId;
use schism_raft_network::SupportedTypeConfig;
use send_wrapper::SendWrapper;
use std::error::Error;
use std::fmt::Debug;
use std::io;
use tokio::sync::OnceCell;

/// The commands of the application `A`, which openraft calls `D`.
pub type Command<A> = AppDataOf<<A as Application>::Config>;

/// The data of the snapshots of the application `A`.
pub type SnapshotData<A> = SnapshotDataOf<<A as Application>::Config, <A as Application>::StateMachine>;

type Recorded<A> =
    RecordedStateMachine<<A as Application>::Config, <A as Application>::StateMachine, <A as Application>::State>;

/// The storage and the commands of an openraft application. All nodes of a run share one value, and one thread.
#[expect(async_fn_in_trait, reason = "the futures need not be `Send`")]
pub trait Application: Sized + 'static {
    /// The application's Raft types. Entries and responses are compared by their `Debug` text.
    type Config: SupportedTypeConfig<R: Debug>;
    /// The log store.
    type Log: RaftLogStorage<Self::Config>;
    /// The state machine.
    type StateMachine: RaftStateMachine<Self::Config>;
    /// The content of the state machine, which must be equal on all nodes that have applied the same entries.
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

    /// Returns the content of `machine`. It is never called during `apply` or `install_snapshot`.
    async fn state(&self, machine: &Self::StateMachine) -> Self::State;

    /// Panics if `state` is invalid. It is called for the state after each committed entry.
    fn invariant(&self, _state: &Self::State) {}

    /// Serves a linearizable read on any node, which need not be the leader.
    ///
    /// # Errors
    /// After an error, the client tries another node.
    async fn read(&self, node: &Node<Self>) -> Result<Self::State, Box<dyn Error>> {
        node.raft().ensure_linearizable(ReadPolicy::ReadIndex).await?;
        Ok(node.state().await?)
    }

    /// Prepares the snapshot that another node has sent for `install_snapshot`, for example by copying its file to `disk`.
    ///
    /// # Errors
    /// After an error, as when the sender has crashed or deleted the file, the leader sends another snapshot.
    async fn receive_snapshot(&self, _disk: &Disk, data: SnapshotData<Self>) -> io::Result<SnapshotData<Self>> {
        Ok(data)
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

/// A running node, for [`Application::read`].
pub struct Node<A: Application> {
    pub(crate) raft: Raft<A::Config, Recorded<A>>,
    state_machine: OnceCell<A::StateMachine>,
}

impl<A: Application> Node<A> {
    pub(crate) fn new(raft: Raft<A::Config, Recorded<A>>) -> Node<A> {
        Node {
            raft,
            state_machine: OnceCell::new(),
        }
    }

    /// Returns the node's Raft instance.
    pub fn raft(&self) -> &Raft<A::Config, impl RaftStateMachine<A::Config> + use<A>> {
        &self.raft
    }

    /// Returns the result of [`Application::state`], after the node has applied the entries that it knows to be committed.
    ///
    /// # Errors
    /// Returns an error if the node has stopped.
    pub async fn state(&self) -> Result<A::State, Fatal<A::Config>> {
        let state = self.raft.with_state_machine(|machine| {
            let read_state = async { SendWrapper::new(machine.state().await) };
            Box::pin(SendWrapper::new(read_state))
        });
        Ok(state.await?.take())
    }

    /// Returns a handle to a state machine whose clones share their data. Unlike [`Node::state`], it does not hide a read
    /// that fails to wait for `apply`.
    ///
    /// # Errors
    /// Returns an error if the node has stopped.
    pub async fn state_machine(&self) -> Result<A::StateMachine, Fatal<A::Config>>
    where
        A::StateMachine: Clone,
    {
        let clone = || {
            self.raft
                .with_state_machine(|machine| Box::pin(SendWrapper::new(machine.clone_inner())))
        };
        self.state_machine.get_or_try_init(clone).await.cloned()
    }
}
