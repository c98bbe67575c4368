//! Trace events.

use super::{HostId, HostSet};
use crate::kv::{Key, RequestId};
use crate::time::{LocalTime, ScenarioTime, serde_nanos, serde_optional_nanos};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::time::Duration;

/// A message identifier: the sender and a per-sender counter that persists across restarts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct MessageId {
    /// The sender.
    pub host: HostId,
    /// The sender's message counter, starting at 1.
    pub number: u32,
}

impl fmt::Display for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "m{}.{}", self.host.0, self.number)
    }
}

/// The kind of a message, used by fault filters and diagrams. Reply kinds are named after their request, with the
/// suffix `Reply`.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    strum::Display,
    strum::IntoStaticStr,
    strum::VariantArray,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum MessageKind {
    /// A client request, or a client command forwarded between nodes.
    Request,
    /// The reply to a `Request`.
    RequestReply,
    /// Raft's AppendEntries RPC, which replicates entries or serves as a heartbeat (Raft paper, figure 2).
    AppendEntries,
    /// The reply to `AppendEntries`.
    AppendEntriesReply,
    /// Raft's RequestVote RPC.
    Vote,
    /// The reply to `Vote`.
    VoteReply,
    /// Raft's InstallSnapshot RPC.
    InstallSnapshot,
    /// The reply to `InstallSnapshot`.
    InstallSnapshotReply,
    /// A heartbeat between the primaries of the dual-primary system.
    Heartbeat,
    /// The reply to a `Heartbeat`.
    HeartbeatReply,
    /// An update from a primary to a backup or to another site.
    Replicate,
    /// The reply to `Replicate`.
    ReplicateReply,
    /// A full exchange of state between replicas.
    AntiEntropy,
    /// The reply to `AntiEntropy`.
    AntiEntropyReply,
    /// Any other message.
    Other,
    /// The reply to `Other`.
    OtherReply,
    /// A segment of a byte stream between two hosts, regardless of the protocol.
    Segment,
    /// An administrator's request to change the membership.
    Members,
    /// The reply to `Members`.
    MembersReply,
}

impl MessageKind {
    /// Every kind, in declaration order.
    pub const ALL: &'static [MessageKind] = <MessageKind as strum::VariantArray>::VARIANTS;

    /// Returns the kind of the reply to this request, or `self` if it has no separate reply kind.
    pub fn reply(self) -> MessageKind {
        use MessageKind::*;
        match self {
            Request => RequestReply,
            AppendEntries => AppendEntriesReply,
            Vote => VoteReply,
            InstallSnapshot => InstallSnapshotReply,
            Heartbeat => HeartbeatReply,
            Replicate => ReplicateReply,
            AntiEntropy => AntiEntropyReply,
            Other => OtherReply,
            Members => MembersReply,
            reply => reply,
        }
    }

    /// Returns whether this is a kind of reply, or a kind that is used in both directions.
    pub fn can_be_reply(self) -> bool {
        self == self.reply()
    }

    /// Returns the name used in scenario files.
    pub fn name(self) -> &'static str {
        self.into()
    }
}

/// The reason why a message was not delivered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(test, derive(ts_rs::TS))]
pub enum DropReason {
    /// Random message loss.
    Loss,
    /// The link was partitioned in this direction when the message was sent or while it was in flight.
    Partition,
    /// An earlier message on the same connection was lost, or the connection closed before this message arrived.
    Connection,
    /// The sender or the receiver crashed before delivery.
    Crash,
}

/// A position in a Raft log: the leader that created the entry, and its index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LogPosition {
    /// The term of the leader that created the entry.
    pub term: u64,
    /// The leader that created the entry.
    pub leader: HostId,
    /// The entry's index in the log.
    pub index: u64,
}

impl fmt::Display for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@T{}-{}", self.index, self.term, self.leader)
    }
}

/// The role that a node believes it has.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(test, derive(ts_rs::TS))]
pub enum Role {
    /// The node accepts and acknowledges operations on its own authority.
    Leader,
    /// The node is campaigning to become leader.
    Candidate,
    /// The node is neither leader nor candidate.
    Follower,
}

/// The kind of item that a node reads from its storage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StorageItem {
    /// The node's vote.
    Vote,
    /// A log entry.
    Entry,
    /// The membership of the state machine or of a snapshot.
    Members,
    /// The last entry that was purged from the log.
    LastPurged,
    /// The last entry that the state machine has applied.
    LastApplied,
    /// The last entry that the current snapshot covers.
    Snapshot,
}

/// A method of openraft's storage traits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, strum::Display)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
#[allow(missing_docs, reason = "each variant is the name of a method")]
pub enum StorageCall {
    ReadVote,
    GetLogState,
    TryGetLogEntries,
    LimitedGetLogEntries,
    EntriesStream,
    TruncateAfter,
    Purge,
    AppliedState,
    Apply,
    BuildSnapshot,
    InstallSnapshot,
    GetCurrentSnapshot,
}

/// The part of the key space to which a role applies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyScope {
    /// All keys.
    All,
    /// The keys of one shard. In dual-primary, each site is the home of one shard, and the number is that site's index.
    Shard(u16),
}

/// One event of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// The time at which the event occurred.
    #[serde(rename = "t_ns")]
    pub time: ScenarioTime,
    /// The host on which the event occurred.
    pub host: HostId,
    /// The per-host sequence number, which persists across restarts.
    pub seq: u32,
    /// The kind of event and its payload.
    pub kind: EventKind,
}

impl Event {
    /// Returns the event's ID, which is unique in its run.
    pub fn id(&self) -> EventId {
        EventId {
            host: self.host,
            seq: self.seq,
        }
    }
}

/// An event identifier.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct EventId {
    /// The host on which the event occurred.
    pub host: HostId,
    /// The per-host sequence number.
    pub seq: u32,
}

/// The kind and payload of a trace event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum EventKind {
    /// The host sent a message.
    Send {
        /// The receiver.
        to: HostId,
        /// The message ID.
        message: MessageId,
        /// The message kind.
        class: MessageKind,
        /// The message that the host was handling or replying to, if any.
        cause: Option<MessageId>,
        /// The hash of the payload.
        payload: u64,
    },
    /// A message was delivered to a handler or to a caller awaiting a reply. A handler receives a duplicated message
    /// twice.
    Deliver {
        /// The sender.
        from: HostId,
        /// The message ID.
        message: MessageId,
        /// The message kind.
        class: MessageKind,
    },
    /// The host discarded a reply that was a duplicate or that arrived after the caller had stopped waiting.
    Discard {
        /// The sender.
        from: HostId,
        /// The message ID.
        message: MessageId,
        /// The message kind.
        class: MessageKind,
    },
    /// A message sent by this host was dropped.
    Drop {
        /// The intended receiver.
        to: HostId,
        /// The message ID.
        message: MessageId,
        /// The message kind.
        class: MessageKind,
        /// The reason for the drop.
        reason: DropReason,
    },
    /// A message sent by this host was delayed, so later messages may overtake it.
    Delay {
        /// The receiver.
        to: HostId,
        /// The message ID.
        message: MessageId,
        /// The extra delay.
        #[serde(rename = "by_ns", with = "serde_nanos")]
        by: Duration,
    },
    /// A message sent by this host is held until its link is released.
    Hold {
        /// The receiver.
        to: HostId,
        /// The message ID.
        message: MessageId,
    },
    /// A message sent by this host will be delivered twice.
    Duplicate {
        /// The receiver.
        to: HostId,
        /// The message ID.
        message: MessageId,
        /// The extra delay of the second copy.
        #[serde(rename = "by_ns", with = "serde_nanos")]
        by: Duration,
    },
    /// A fault started. Recorded on [`HostId::WORLD`].
    FaultStart {
        /// The fault's index in the schedule.
        fault: u32,
        /// The host to which the fault's role target resolved, if any. If the fault targets two roles, the leader.
        resolved: Option<HostId>,
    },
    /// A fault ended. Recorded on [`HostId::WORLD`].
    FaultEnd {
        /// The fault's index in the schedule.
        fault: u32,
    },
    /// A Raft node saved a vote.
    Vote {
        /// The term of the vote.
        term: u64,
        /// The candidate that received the vote, or [`HostId::WORLD`] if the node has not voted in this term.
        candidate: HostId,
        /// Whether the vote is known to be granted by a quorum.
        committed: bool,
    },
    /// A log entry was appended.
    Append {
        /// The position of the entry.
        at: LogPosition,
        /// The hash of the payload.
        payload: u64,
        /// The client command in the entry, if there is one and the system can identify it.
        command: Option<RequestId>,
    },
    /// A suffix of the log was removed.
    Truncate {
        /// The first index removed.
        from: u64,
    },
    /// A prefix of the log was removed because a snapshot covers it.
    Purge {
        /// The last position removed.
        upto: LogPosition,
    },
    /// The node learned that the log is committed up to this position.
    Commit {
        /// The last committed position.
        upto: LogPosition,
    },
    /// A log entry was applied to the state machine.
    ApplyEntry {
        /// The position of the entry.
        at: LogPosition,
        /// The hash of the payload.
        payload: u64,
        /// The client command in the entry, if there is one and the system can identify it.
        command: Option<RequestId>,
    },
    /// A command took effect in this node's store, directly or by replication.
    Apply {
        /// The request ID of the command.
        request_id: RequestId,
        /// The key that the command accessed.
        key: Key,
        /// The log entry that carried the command, or `None` if the system has no log.
        entry: Option<LogPosition>,
    },
    /// The node, acting as leader, acknowledged a command.
    Acknowledge {
        /// The request ID of the command.
        request_id: RequestId,
        /// The key that the command accessed.
        key: Key,
        /// The node's term or epoch.
        term: u64,
    },
    /// The node built a snapshot.
    SnapshotBuilt {
        /// The last position that the snapshot covers.
        upto: Option<LogPosition>,
        /// The hash of the content, if it is comparable across nodes.
        payload: Option<u64>,
    },
    /// A snapshot received from another node replaced the state.
    SnapshotInstalled {
        /// The last position that the snapshot covers.
        upto: Option<LogPosition>,
        /// The hash of the content.
        payload: u64,
    },
    /// Writes became durable.
    Sync {
        /// The number of writes that became durable.
        writes: u32,
    },
    /// The node changed its role.
    Role {
        /// The new role.
        role: Role,
        /// The keys to which the role applies.
        scope: KeyScope,
        /// The term or epoch.
        term: u64,
    },
    /// The process crashed.
    Crash,
    /// The process started or restarted.
    Start,
    /// The process was paused, as if by SIGSTOP.
    Pause,
    /// The process resumed.
    Resume,
    /// A client invoked an operation.
    Invoke {
        /// The operation ID in the script.
        operation: u32,
        /// The client.
        client: u32,
        /// The request ID of the command.
        request_id: RequestId,
    },
    /// A client sent a read request to the node on its own host.
    LocalRead {
        /// The request ID of the command.
        request_id: RequestId,
        /// The key.
        key: Key,
    },
    /// The operation was acknowledged.
    Ok {
        /// The operation ID in the script.
        operation: u32,
        /// The hash of the outcome.
        outcome: u64,
    },
    /// The operation definitely did not take effect.
    Fail {
        /// The operation ID in the script.
        operation: u32,
    },
    /// The operation's outcome is unknown.
    Info {
        /// The operation ID in the script.
        operation: u32,
    },
    /// A node's final state, read at the end of the run.
    Final {
        /// The hash of the node's key-value map.
        state: u64,
    },
    /// The disk lost power.
    PowerOff {
        /// The number of unsynced writes, which were lost or torn.
        lost: u32,
    },
    /// A starting process recovered its state machine from disk.
    Restored {
        /// The last applied position, or `None` if no entry was ever applied.
        upto: Option<LogPosition>,
    },
    /// A starting process recovered its log from disk.
    FoundLog {
        /// The last position, including purged entries, or `None` if no entry was ever appended.
        last: Option<LogPosition>,
    },
    /// The vote and log that the node would recover if it lost power now.
    SurvivingLog {
        /// The term of the vote, or 0 if there is none.
        term: u64,
        /// The candidate that received the vote, or [`HostId::WORLD`] if there is none.
        candidate: HostId,
        /// The last position of the log, including purged entries.
        last: Option<LogPosition>,
    },
    /// The state machine that the node would recover if it lost power now.
    SurvivingState {
        /// The last purged log index, or 0 if the log is complete.
        purged: u64,
        /// The last applied index.
        applied: u64,
        /// The hash of the state, which is equal on all nodes with the same applied index. If `applied` is 0, the hash
        /// excludes the membership.
        state: u64,
    },
    /// The node granted a lease. Until that lease expires, the node will not grant a lease to any other node.
    Lease {
        /// The lease holder, or [`HostId::WORLD`] if the holder is unknown. A process that has just started does not
        /// know whether it granted a lease before the restart.
        to: HostId,
        /// The holder's term or epoch.
        term: u64,
        /// `true` if a node, possibly the grantor itself, requested the lease. `false` if a message from the holder
        /// renewed the lease, or if the lease was released.
        requested: bool,
        /// The current time on the grantor's clock.
        #[serde(rename = "local_ns")]
        local_time: LocalTime,
        /// The expiry time on the grantor's clock.
        #[serde(rename = "until_ns")]
        until: LocalTime,
    },
    /// The process panicked. A `Crash` event follows.
    Panic,
    /// The entry appended just before this event changes the membership. A joint configuration with more than two sets
    /// of voters takes one event for each consecutive pair.
    Members {
        /// The entry's position.
        at: LogPosition,
        /// The voters.
        voters: HostSet,
        /// The voters of the other configuration during joint consensus (Raft paper, section 6).
        joint: HostSet,
        /// The nodes that receive entries and do not vote.
        learners: HostSet,
    },
    /// The node's storage returned an item that differs from the one stored.
    Misread {
        /// The kind of item that was read.
        item: StorageItem,
        /// The read that returned the item, or the write that left it.
        call: StorageCall,
        /// The position of the returned item, if any. The index is meaningless for a vote.
        found: Option<LogPosition>,
        /// The position of the stored item, if any.
        expected: Option<LogPosition>,
    },
    /// A hash of the node's state, reported by openraft applications, and periodically by systems that have no log.
    State {
        /// The last update included in the state.
        at: LogPosition,
        /// The hash of the state. Nodes that have applied the same updates report the same hash.
        state: u64,
    },
    /// The node relies on a lease granted by another node.
    Leased {
        /// The grantor.
        by: HostId,
        /// The current time on the holder's clock.
        #[serde(rename = "local_ns")]
        local_time: LocalTime,
        /// The time on the holder's clock until which it assumes that the lease is valid.
        #[serde(rename = "until_ns")]
        until: LocalTime,
    },
    /// The version of a key that the node persisted or returned to a client. Reported by leaderless systems.
    Version {
        /// The key.
        key: Key,
        /// The version number, starting at 1, or 0 if the key has no version. Ties are broken by `writer`.
        counter: u64,
        /// The command that wrote the version.
        writer: RequestId,
        /// Whether the node returned the version to a client. If so, a majority of nodes must have this version or a
        /// newer one.
        returned: bool,
    },
    /// The fault that has just started targets a follower as well as the leader. Recorded on [`HostId::WORLD`].
    FollowerResolved {
        /// The fault's index in the schedule.
        fault: u32,
        /// The node to which `@follower` resolved.
        follower: HostId,
    },
    /// A fault erased the disk.
    Wipe,
    /// A Raft node restarted or stopped its election timer.
    ElectionTimer {
        /// The timeout on the node's clock, or `None` if the timer was stopped.
        #[serde(rename = "after_ns", with = "serde_optional_nanos")]
        after: Option<Duration>,
    },
    /// A Raft leader changed its record of a follower's log (Raft paper, figure 2).
    Progress {
        /// The follower.
        follower: HostId,
        /// The index of the next entry to send to the follower.
        next_index: u64,
        /// The highest index known to be replicated on the follower.
        match_index: u64,
    },
    /// A client of a lock service acquired the lock, extended its session while holding it, or released it.
    Lock {
        /// The client's number.
        client: u32,
        /// The time for which the client now believes that it holds the lock. It is zero after a release.
        #[serde(rename = "remaining_ns", with = "serde_nanos")]
        remaining: Duration,
    },
    /// An unmodified program is about to rename a file.
    Rename,
    /// An unmodified program accepted a TCP connection.
    Accept,
    /// An unmodified program printed a line of a shape that no node had printed in this run.
    NewOutput {
        /// The hash of the line without its numbers.
        shape: u64,
    },
    /// An operator's command started on the node.
    CommandStart,
    /// An operator's command ended. After a failure, its outcome is unknown.
    CommandEnd {
        /// Whether the command reported success.
        succeeded: bool,
    },
    /// The configuration that a Raft node has in memory, and by which it counts votes and replicas.
    EffectiveMembers {
        /// The last entry of the log in the node's memory.
        last: LogPosition,
        /// The index of the configuration's entry.
        index: u64,
        /// The voters, including those of every part of a joint configuration.
        voters: HostSet,
    },
    /// A running node started to use other voters, with or without joint consensus.
    VotersChanged,
    /// The node rewrote its journal without the obsolete records.
    JournalCompacted,
    /// A replay of an external Raft program showed that copies of the message that it has just handled keep it from
    /// timing out.
    TimeoutPrevented {
        /// The sender of the message.
        leader: HostId,
        /// The term in which the sender was leader.
        leader_term: u64,
        /// The time after which the node timed out without any messages.
        #[serde(rename = "timeout_ns", with = "serde_nanos")]
        timeout: Duration,
        /// The time for which it did not time out while it received the copies.
        #[serde(rename = "repeated_for_ns", with = "serde_nanos")]
        repeated_for: Duration,
    },
}

// For the other crates of the workspace.
#[doc(hidden)]
impl EventKind {
    /// Returns the name under which the variant is serialized, such as `fault_start`.
    pub fn name(&self) -> &'static str {
        self.into()
    }
}
