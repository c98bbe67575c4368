//! What a node needs from the machine on which it runs: a network, a clock, a disk and random numbers.
//!
//! The stores use nothing else, so the same code runs in the simulator and on a real machine.

use crate::kv::RequestId;
use openraft::rt::AsyncRuntime;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::time::Duration;

/// The number of a node in its cluster, shown as `n3`. The host knows the network address for each number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeNumber(pub u16);

impl fmt::Display for NodeNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0)
    }
}

/// The machine of one node. All tasks of the node must run on one thread.
pub trait Host: Clone + Send + Sync + 'static {
    /// The same clock, tasks and random numbers, in the form that openraft requires.
    type Runtime: AsyncRuntime;

    /// Returns the number of this node.
    fn number(&self) -> NodeNumber;

    /// Starts a task, which ends with the process at the latest.
    fn spawn(&self, task: impl Future<Output = ()> + 'static);

    /// Returns the time on a clock that never goes back, since an arbitrary instant.
    fn monotonic_time(&self) -> Duration;

    /// Returns the time since the Unix epoch. It can jump, and differs between hosts.
    fn wall_time(&self) -> Duration;

    /// Waits until `duration` has passed on the monotonic clock.
    fn sleep(&self, duration: Duration) -> impl Future<Output = ()>;

    /// Returns a random number.
    fn random(&self) -> u64;

    /// Sends `request` to the `handle` method of another node, and waits up to `timeout` for the response. The network may
    /// lose, delay, reorder and duplicate requests, but never changes one.
    fn call(
        &self,
        to: NodeNumber,
        kind: RpcKind,
        request: Vec<u8>,
        timeout: Duration,
    ) -> impl Future<Output = Result<Vec<u8>, RpcError>> + Send;

    /// Runs `work`, which blocks on the [`Disk`](crate::storage::Disk), without blocking the other tasks.
    fn run_on_disk<T: Send + 'static>(
        &self,
        step: CommitStep,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = T>;

    /// Reports what the node has done, for logs and traces. The node never depends on this.
    fn report(&self, _event: Event<'_>) {}
}

/// The purpose of a request, for logs and traces.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RpcKind {
    /// Raft's entries or heartbeat.
    Append,
    /// Raft's request for a vote or a pre-vote.
    Vote,
    /// A chunk of a Raft snapshot.
    Snapshot,
    /// Any other request of a Raft node.
    Control,
    /// Dual-primary's heartbeat.
    Heartbeat,
    /// Dual-primary's recent updates.
    Replicate,
    /// Dual-primary's full state.
    AntiEntropy,
    /// A client's command that dual-primary passes to the primary.
    Forward,
}

/// The reason why a request has no response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RpcError {
    /// The peer cannot have received the request.
    #[error("the peer could not be reached")]
    NotSent,
    /// The peer may have handled the request, or may still do so.
    #[error("the peer did not respond")]
    NoResponse,
}

/// One of the two steps that make data durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommitStep {
    /// Passes the data to the operating system.
    Write,
    /// Waits until the disk has stored it.
    Sync,
}

/// Something that a node has done.
#[derive(Debug, Clone, Copy)]
pub enum Event<'a> {
    /// A write has been executed on this node's copy of the data.
    Applied {
        /// The ID that the client gave it.
        request_id: Option<RequestId>,
        /// Its key.
        key: &'a [u8],
        /// Its place in the log, if the store has one.
        entry: Option<EntryId>,
    },
    /// This node, as the leader or primary, has replied that a command has taken effect. Dual-primary reports this itself,
    /// because the reply may reach the client through another node.
    Acknowledged {
        /// The ID that the client gave the command.
        request_id: Option<RequestId>,
        /// The key of the command.
        key: &'a [u8],
        /// The term in which the node leads.
        term: u64,
    },
    /// This node of dual-primary has started or stopped serving a shard.
    RoleChanged {
        /// The shard.
        shard: u16,
        /// The number of times that the shard has changed its primary.
        term: u64,
        /// Whether the node now serves it.
        is_primary: bool,
    },
    /// The journal has been replaced by a shorter one.
    JournalCompacted,
}

/// The ID of an entry of Raft's log.
#[derive(Debug, Clone, Copy)]
pub struct EntryId {
    /// The term in which the entry was created.
    pub term: u64,
    /// The leader that created it.
    pub leader: NodeNumber,
    /// Its position, from 0.
    pub index: u64,
}
