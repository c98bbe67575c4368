//! A replicated key-value store that uses Raft and a write-ahead log (WAL).
//!
//! The store follows Figure 2 of the [Raft paper](https://raft.github.io/raft.pdf). It has three fixed members and no
//! snapshots. Every operation, including a read, is committed to the log before it is answered.
//!
//! [`Store::default`] is correct. [`Store::with_bug`] enables one of eight common mistakes.

mod disk;
mod messages;
mod node;
mod state_machine;
mod transport;
mod vote;
mod wal;

use messages::{Command, Reply};
use node::Node;
use schism::prelude::*;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// The host names of the cluster's members.
const MEMBERS: [&str; 3] = ["n1", "n2", "n3"];

/// How long a node stays down after an I/O error.
const RESTART_DELAY: Duration = Duration::from_millis(500);

/// A mistake that implementations of Raft commonly make.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// The WAL is written but never synced, so a power loss discards committed entries.
    NeverSyncs,
    /// Entries are acknowledged at once but synced by a timer, up to 50 ms later.
    AcknowledgesBeforeSync,
    /// Recovery restores the term but not the vote, so a node can vote twice in one term.
    ForgetsVote,
    /// Recovery treats a partly written last record as corruption, so the node cannot start.
    RejectsTornTail,
    /// A leader answers reads from its own state, although it may have been deposed or may not be up to date yet.
    ReadsLocally,
    /// A voter compares logs by length and ignores their last terms, so a leader can lack committed entries.
    ComparesLogLengthOnly,
    /// A candidate counts votes from its earlier elections, so a term can have two leaders.
    CountsStaleVotes,
    /// A retry is recognized only if the first attempt has been applied when the retry arrives. Otherwise, both
    /// attempts enter the log and take effect.
    DeduplicatesOnArrivalOnly,
}

/// The key-value service. All of its durable state is in the data directories of its nodes.
#[derive(Debug, Default)]
pub struct Store {
    bug: Option<Bug>,
}

impl Store {
    /// Creates a store in which every node has `bug`.
    pub fn with_bug(bug: Bug) -> Store {
        Store { bug: Some(bug) }
    }
}

impl Service for Store {
    type Model = KeyValue;

    fn model(&self) -> KeyValue {
        KeyValue
    }

    /// Runs a node as a process supervisor would.
    ///
    /// After a failed write or sync, the contents of a file are unknown. The node therefore closes its connections,
    /// discards its memory and recovers from disk. Corruption is fatal, because a restart cannot repair it.
    async fn run_node(self: Arc<Self>, host: Host) {
        loop {
            let Err(error) = Node::run(&host, self.bug).await;
            assert!(error.kind() != io::ErrorKind::InvalidData, "cannot recover: {error}");
            eprintln!("restarting after an I/O error: {error}");
            tokio::time::sleep(RESTART_DELAY).await;
        }
    }

    async fn call(&self, _: &Host, call: CallRequest<'_, Op>) -> CallResult<Response> {
        let stream = match transport::connect(call.node).await {
            Ok(stream) => stream,
            Err(error) => return error.into(),
        };

        let command = Command {
            request_id: call.request_id.to_string(),
            op: *call.op,
        };
        match transport::request(stream, command).await {
            Ok(Reply::Applied(response)) => CallResult::Ok(response),
            Ok(Reply::NotLeader { leader_hint }) => CallResult::Refused { leader_hint },
            // The command may be in a log, and this leader or a later one may still commit it.
            Err(_) => CallResult::Unknown,
        }
    }

    /// Returns `true`, because the state machine applies each write only once.
    fn is_idempotent(&self, _: &Op) -> bool {
        true
    }
}

impl SystemUnderTest for Store {}
