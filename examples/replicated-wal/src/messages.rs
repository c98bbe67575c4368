//! The data that clients and nodes exchange.

use schism::prelude::{Op, Response};
use serde::{Deserialize, Serialize};

/// An election term. The first election is for term 1.
pub type Term = u64;

/// A position in the log. The first entry has index 1, and index 0 stands for the empty log.
pub type Index = usize;

/// A client's operation.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Command {
    /// The identifier that all attempts at this operation share.
    pub request_id: String,
    pub op: Op,
}

/// A node's answer to a [`Command`]. If the outcome is unknown, the node closes the connection instead.
#[derive(Debug, Serialize, Deserialize)]
pub enum Reply {
    /// The command took effect.
    Applied(Response),
    /// The node did not add the command to its log.
    NotLeader { leader_hint: Option<String> },
}

/// An entry of the replicated log.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Entry {
    pub term: Term,
    /// The command, or `None` for the no-op with which a leader begins its term.
    pub command: Option<Command>,
}

/// Anything that a node receives on an incoming connection.
#[derive(Debug, Serialize, Deserialize)]
pub enum Frame {
    Client(Command),
    Peer(Envelope),
}

/// A message with the name and the current term of its sender.
#[derive(Debug, Serialize, Deserialize)]
pub struct Envelope {
    pub from: String,
    pub term: Term,
    pub message: Message,
}

/// A request or a response of the Raft protocol.
#[derive(Debug, Serialize, Deserialize)]
pub enum Message {
    /// Asks for a vote, and describes the last entry of the candidate's log.
    RequestVote { last_term: Term, last_index: Index },
    /// Answers `RequestVote`.
    Vote { is_granted: bool },
    /// Replicates entries. Without entries, it is a heartbeat.
    Append(Append),
    /// Confirms that the follower's log is durable and matches the leader's up to `match_index`.
    Accepted { match_index: Index },
    /// Asks the leader to try again from `next_index`.
    Rejected { next_index: Index },
}

/// The arguments of `AppendEntries` in the paper.
#[derive(Debug, Serialize, Deserialize)]
pub struct Append {
    pub previous_index: Index,
    pub previous_term: Term,
    pub entries: Vec<Entry>,
    pub commit_index: Index,
}
