//! The text template for each kind of event, shared by [`event_format`](super::event_format) and the HTML viewer.
//!
//! The text follows the name of the event's host. `{field}` is replaced by a field of the event, `{at.index}` by a
//! nested field, and `{field:format}` by a field in one of the formats below. Fields go by their JSON names.
//!
//! | format | output | output if the run's history and faults are available |
//! |---|---|---|
//! | `host` | a host's name | |
//! | `nodes` | the names of a set of nodes | |
//! | `seconds` | nanoseconds as seconds | |
//! | `hash` | a hash, for comparing values | |
//! | `command` | `p3#7`, followed by the key if the event has one | `#341 put k0=341` |
//! | `operation` | `#341` | `#341 put k0=341` |
//! | `fault` | `fault 0` | the fault's number and name |

use schism_trace::{EventKind, HostId, HostSet, KeyScope};

macro_rules! entry {
    ($field:literal) => {
        concat!(
            "entry {",
            $field,
            ".index} of term {",
            $field,
            ".term} by {",
            $field,
            ".leader:host}"
        )
    };
}

macro_rules! message {
    () => {
        "m{message.host}.{message.number}"
    };
}

/// Returns the text template for an event.
pub fn event_template(kind: &EventKind) -> &'static str {
    match kind {
        EventKind::Send { .. } => concat!("sends {class} ", message!(), " to {to:host}"),
        EventKind::Deliver { .. } => concat!("handles {class} ", message!(), " from {from:host}"),
        EventKind::Discard { .. } => concat!("discards {class} ", message!(), " from {from:host}: no pending call"),
        EventKind::Drop { .. } => concat!("loses {class} ", message!(), " to {to:host} ({reason})"),
        EventKind::Delay { .. } => concat!("delays ", message!(), " to {to:host} by {by_ns:seconds}"),
        EventKind::Hold { .. } => concat!("holds back ", message!(), " to {to:host}"),
        EventKind::Duplicate { .. } => {
            concat!(
                "duplicates ",
                message!(),
                " to {to:host}, the copy {by_ns:seconds} later"
            )
        }
        EventKind::FaultStart { resolved: None, .. } => "starts {fault:fault}",
        EventKind::FaultStart { resolved: Some(_), .. } => "starts {fault:fault} on {resolved:host}",
        EventKind::FollowerResolved { .. } => "selects {follower:host} as the follower for {fault:fault}",
        EventKind::FaultEnd { .. } => "ends {fault:fault}",
        EventKind::Vote { committed: false, .. } => "votes for {candidate:host} in term {term}",
        EventKind::Vote { committed: true, .. } => "learns that a quorum elected {candidate:host} in term {term}",
        EventKind::Append { command: None, .. } => concat!("appends ", entry!("at")),
        EventKind::Append { command: Some(_), .. } => concat!("appends ", entry!("at"), ": {command:command}"),
        EventKind::Truncate { .. } => "truncates its log from entry {from}",
        EventKind::Purge { .. } => concat!("purges its log up to ", entry!("upto")),
        EventKind::Commit { .. } => concat!("commits up to ", entry!("upto")),
        EventKind::ApplyEntry { command: None, .. } => concat!("applies ", entry!("at")),
        EventKind::ApplyEntry { command: Some(_), .. } => concat!("applies ", entry!("at"), ": {command:command}"),
        EventKind::Apply { entry: None, .. } => "applies {request_id:command}",
        EventKind::Apply { entry: Some(_), .. } => "applies {request_id:command} from entry {entry.index}",
        // A system without terms reports 0.
        EventKind::Acknowledge { term: 0, .. } => "acknowledges {request_id:command}",
        EventKind::Acknowledge { .. } => "acknowledges {request_id:command} in term {term}",
        EventKind::SnapshotBuilt { upto: None, .. } => "builds an empty snapshot",
        EventKind::SnapshotBuilt { upto: Some(_), .. } => concat!("builds a snapshot up to ", entry!("upto")),
        EventKind::SnapshotInstalled { upto: None, .. } => "installs an empty snapshot",
        EventKind::SnapshotInstalled { upto: Some(_), .. } => concat!("installs a snapshot up to ", entry!("upto")),
        EventKind::Sync { .. } => "syncs {writes} writes to disk",
        EventKind::Role {
            scope: KeyScope::All, ..
        } => "becomes {role} in term {term}",
        EventKind::Role {
            scope: KeyScope::Shard(_),
            ..
        } => "becomes {role} of shard {scope.shard} in term {term}",
        EventKind::Crash => "crashes",
        EventKind::Start => "starts",
        EventKind::Pause => "is paused",
        EventKind::Resume => "resumes",
        EventKind::Panic => "panics",
        EventKind::Invoke { .. } => {
            "client {client} invokes {operation:operation} as p{request_id.session}#{request_id.sequence}"
        }
        EventKind::LocalRead { .. } => "receives {request_id:command} from a co-located client",
        EventKind::Ok { .. } => "{operation:operation} is acknowledged",
        EventKind::Fail { .. } => "{operation:operation} fails",
        EventKind::Info { .. } => "{operation:operation} has an unknown outcome",
        EventKind::Final { .. } => "holds state {state:hash} at the end of the run",
        EventKind::PowerOff { .. } => "loses power and {lost} unsynced writes",
        EventKind::EffectiveMembers { .. } => "uses the voters {voters:nodes} of entry {index}",
        EventKind::VotersChanged => "starts to use other voters",
        EventKind::JournalCompacted => "compacts its journal",
        EventKind::Wipe => "loses all data on its disk",
        EventKind::CommandStart => "starts an operator's command",
        EventKind::CommandEnd { succeeded: true } => "completes an operator's command",
        EventKind::CommandEnd { succeeded: false } => "fails an operator's command",
        EventKind::Rename => "renames a file",
        EventKind::Accept => "accepts a connection",
        EventKind::NewOutput { .. } => "prints a new kind of line",
        EventKind::ElectionTimer { after: None } => "stops its election timer",
        EventKind::ElectionTimer { after: Some(_) } => "sets its election timer to {after_ns:seconds}",
        EventKind::TimeoutPrevented { .. } => {
            "would not time out while {leader:host}, the leader of term {leader_term}, repeats this message"
        }
        EventKind::Progress { .. } => "has nextIndex {next_index} and matchIndex {match_index} for {follower:host}",
        EventKind::Restored { upto: None } => "finds an empty state machine on disk",
        EventKind::Restored { upto: Some(_) } => {
            concat!("finds its state machine on disk, applied up to ", entry!("upto"))
        }
        EventKind::FoundLog { last: None } => "finds an empty log on disk",
        EventKind::FoundLog { last: Some(_) } => concat!("finds its log on disk, up to ", entry!("last")),
        EventKind::SurvivingLog { last: None, .. } => "would keep term {term} and an empty log after a power loss",
        EventKind::SurvivingLog { last: Some(_), .. } => {
            concat!(
                "would keep term {term} and its log up to ",
                entry!("last"),
                " after a power loss"
            )
        }
        EventKind::SurvivingState { .. } => "would keep state {state:hash} up to entry {applied} after a power loss",
        EventKind::State { .. } => concat!("holds state {state:hash} after ", entry!("at")),
        EventKind::Lease { to, requested, .. } => lease_template(*to, *requested),
        EventKind::Leased { .. } => "relies on {by:host}'s lease until {until_ns:seconds} by its own clock",
        EventKind::Lock { .. } => "client {client} relies on the lock for another {remaining_ns:seconds}",
        EventKind::Version { counter, returned, .. } => version_template(*counter, *returned),
        EventKind::Misread { .. } => "breaks the storage contract in {call}",
        EventKind::Members { joint, learners, .. } => members_template(*joint, *learners),
    }
}

/// Returns the template for a membership change.
fn members_template(joint: HostSet, learners: HostSet) -> &'static str {
    let is_joint = !joint.is_empty();
    let has_learners = !learners.is_empty();

    match (is_joint, has_learners) {
        (false, false) => concat!("has voters {voters:nodes} as of ", entry!("at")),
        (false, true) => concat!(
            "has voters {voters:nodes}; learners {learners:nodes} as of ",
            entry!("at")
        ),
        (true, false) => {
            concat!(
                "has voters {voters:nodes}, in joint consensus with {joint:nodes} as of ",
                entry!("at")
            )
        }
        (true, true) => {
            concat!(
                "has voters {voters:nodes}, in joint consensus with {joint:nodes}; learners {learners:nodes} as of ",
                entry!("at")
            )
        }
    }
}

/// Returns the template for a lease event. `to` is `HostId::WORLD` if no node holds the lease.
fn lease_template(to: HostId, requested: bool) -> &'static str {
    match (to, requested) {
        (HostId::WORLD, _) => "has started, and grants no lease before {until_ns:seconds} by its own clock",
        (_, true) => "grants {to:host} a lease for term {term}, until {until_ns:seconds} by its own clock",
        (_, false) => "keeps {to:host}'s lease until {until_ns:seconds} by its own clock",
    }
}

/// Returns the template for a key version event.
fn version_template(counter: u64, is_response: bool) -> &'static str {
    match (counter, is_response) {
        (0, _) => "has no version of k{key}",
        (_, true) => "responds with version {counter} of k{key}, written by p{writer.session}#{writer.sequence}",
        (_, false) => "has version {counter} of k{key}, written by p{writer.session}#{writer.sequence}",
    }
}

/// A segment of an event template.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TemplateSegment<'a> {
    /// Literal text.
    Text(&'a str),
    /// A placeholder for a field of the event.
    Field {
        /// The field name. Nested field names are joined by dots.
        path: &'a str,
        /// One of the formats listed in the module documentation, or `None` for the raw value.
        format: Option<&'a str>,
    },
}

/// Splits a template into segments.
pub(crate) fn parse_template(template: &str) -> impl Iterator<Item = TemplateSegment<'_>> {
    template.split(['{', '}']).enumerate().map(|(index, segment)| {
        // Literal text and placeholders alternate.
        if index % 2 == 0 {
            return TemplateSegment::Text(segment);
        }

        match segment.split_once(':') {
            Some((path, format)) => TemplateSegment::Field {
                path,
                format: Some(format),
            },
            None => TemplateSegment::Field {
                path: segment,
                format: None,
            },
        }
    })
}
