//! Triggered faults, which start in response to an event instead of at a fixed time.
//!
//! A trigger consists of an event and a delay, and is evaluated deterministically. The fault starts at least one
//! millisecond after the event. Like every fault, it takes effect before anything else that happens at the same
//! instant. See [`executed_schedule`](super::executed_schedule) for how triggered faults are recorded.

use super::sampler::FaultParameterSampler;
use schism_trace::{Event, EventKind, HostId, MessageKind, Role};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The condition that starts a fault: the first matching event at or after the fault's `at_ms`, plus a delay.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Trigger {
    /// The event to wait for.
    pub event: TriggerEvent,
    /// The delay after the event, in milliseconds. For [`TriggerEvent::LeaderSilence`], the required duration of the
    /// silence.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub delay_ms: u64,
}

pub(super) fn is_zero(number: &u64) -> bool {
    *number == 0
}

macro_rules! trigger_events {
    ($($(#[$($doc:tt)*])* $event:ident = $name:literal, $description:literal;)*) => {
        /// An event that can trigger a fault. The target `@there` refers to the node on which the event occurs.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum TriggerEvent {
            $(#[doc = $description] #[serde(rename = $name)] $event,)*
        }

        impl TriggerEvent {
            /// All trigger events.
            pub const ALL: &'static [TriggerEvent] = &[$(TriggerEvent::$event),*];

            /// Returns the name used in scenario files.
            pub fn name(self) -> &'static str {
                match self { $(TriggerEvent::$event => $name,)* }
            }

            /// Returns a description that can follow the word "when".
            pub fn description(self) -> &'static str {
                match self { $(TriggerEvent::$event => $description,)* }
            }
        }
    };
}

trigger_events! {
    LeaderElected = "leader_elected", "a node becomes leader";
    Candidacy = "candidacy", "a node becomes a candidate";
    VoteSaved = "vote_saved", "a node saves a vote";
    EntryAppended = "entry_appended", "a node appends a log entry";
    WriteUnsynced = "write_unsynced", "a node's disk has unsynced writes";
    LogTruncated = "log_truncated", "a node truncates its log";
    SnapshotBuilt = "snapshot_built", "a node builds a snapshot";
    SnapshotSent = "snapshot_sent", "a snapshot chunk is in flight to a node";
    SnapshotArriving = "snapshot_arriving", "a node receives a snapshot chunk";
    SnapshotInstalled = "snapshot_installed", "a node installs a snapshot";
    VotersChanged = "voters_changed", "a node starts to use other voters";
    CommandAcknowledged = "command_acknowledged", "a leader acknowledges a command";
    ReplySent = "reply_sent", "a node's reply to another node is in flight";
    LeaderSilence = "leader_silence", "the leader receives nothing from other nodes for the given duration";
    Restarted = "restarted", "a node restarts";
    RequestArriving = "request_arriving", "a client request reaches a node";
    MembersJoint = "members_joint", "a node enters joint consensus";
    FileSynced = "file_synced", "a node syncs its disk";
    FileRenamed = "file_renamed", "a program renames a file";
    ConnectionAccepted = "connection_accepted", "a program accepts a connection";
    NewLogLine = "new_log_line", "a program prints a new kind of line";
    CommandStarted = "command_started", "an operator's command starts";
}

impl TriggerEvent {
    /// Samples an event of a consensus protocol uniformly. `RequestArriving` and the later events are excluded, because
    /// they would fire almost immediately, are a special case of an earlier one, or fire only for unmodified programs.
    pub fn sample(sampler: &mut FaultParameterSampler) -> TriggerEvent {
        let candidates: Vec<TriggerEvent> = TriggerEvent::ALL
            .iter()
            .copied()
            .filter(|trigger_event| *trigger_event < TriggerEvent::RequestArriving)
            .collect();
        sampler.choose(&candidates)
    }

    /// Returns whether [`TriggerEvent::firing_host`] alone detects this event.
    pub(super) fn is_in_trace(self) -> bool {
        !matches!(
            self,
            TriggerEvent::WriteUnsynced | TriggerEvent::LeaderSilence | TriggerEvent::RequestArriving
        )
    }

    /// Returns the host on which this trigger fires for `event`, or `None` if `event` does not match.
    ///
    /// [`TriggerEvent::WriteUnsynced`] and [`TriggerEvent::LeaderSilence`] never match a trace event. The simulator polls disks
    /// and clocks for them.
    #[inline]
    pub fn firing_host(self, event: &Event) -> Option<HostId> {
        match event.kind {
            // Fire when the chunk is sent. Firing on arrival would be too late, because a small snapshot is installed
            // in the step in which it arrives.
            EventKind::Send {
                to,
                class: MessageKind::InstallSnapshot,
                ..
            } if self == TriggerEvent::SnapshotSent => Some(to),
            _ => self.matches(event).then_some(event.host),
        }
    }

    /// Returns whether `event` is of the kind that this trigger waits for.
    #[inline]
    fn matches(self, event: &Event) -> bool {
        match (self, event.kind) {
            (TriggerEvent::LeaderElected, EventKind::Role { role, .. }) => role == Role::Leader,
            (TriggerEvent::Candidacy, EventKind::Role { role, .. }) => role == Role::Candidate,
            (TriggerEvent::VoteSaved, EventKind::Vote { .. })
            | (TriggerEvent::EntryAppended, EventKind::Append { .. })
            | (TriggerEvent::LogTruncated, EventKind::Truncate { .. })
            | (TriggerEvent::SnapshotBuilt, EventKind::SnapshotBuilt { .. })
            | (TriggerEvent::SnapshotInstalled, EventKind::SnapshotInstalled { .. })
            | (TriggerEvent::CommandAcknowledged, EventKind::Acknowledge { .. })
            | (TriggerEvent::VotersChanged, EventKind::VotersChanged)
            | (TriggerEvent::FileSynced, EventKind::Sync { .. })
            | (TriggerEvent::FileRenamed, EventKind::Rename)
            | (TriggerEvent::ConnectionAccepted, EventKind::Accept)
            | (TriggerEvent::CommandStarted, EventKind::CommandStart)
            | (TriggerEvent::NewLogLine, EventKind::NewOutput { .. }) => true,
            (TriggerEvent::SnapshotArriving, EventKind::Deliver { class, .. }) => class == MessageKind::InstallSnapshot,
            // The simulator separately checks that the sender is a client and, for a segment, that the segment carries
            // data.
            (TriggerEvent::RequestArriving, EventKind::Deliver { class, .. }) => {
                matches!(class, MessageKind::Request | MessageKind::Segment)
            }
            (TriggerEvent::MembersJoint, EventKind::Members { joint, .. }) => !joint.is_empty(),
            (TriggerEvent::ReplySent, EventKind::Send { class, .. }) => {
                // `reply()` maps a reply to itself. It does the same for a segment, which need not be a reply.
                let is_reply = class.can_be_reply() && class != MessageKind::Segment;
                let is_for_client = matches!(class, MessageKind::RequestReply | MessageKind::MembersReply);
                is_reply && !is_for_client
            }
            // A host's first event is its initial start.
            (TriggerEvent::Restarted, EventKind::Start) => event.seq > 0,
            _ => false,
        }
    }
}

impl fmt::Display for Trigger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "when {}", self.event.description())?;
        match self.delay_ms {
            0 => Ok(()),
            ms if self.event == TriggerEvent::LeaderSilence => write!(f, " ({ms} ms)"),
            ms => write!(f, ", {ms} ms later"),
        }
    }
}
