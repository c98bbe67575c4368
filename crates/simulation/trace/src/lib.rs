//! The event trace of a run, and its digest.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! Nodes, client hosts and the fault injector all record events. The order in which they emit events is not
//! significant: [`Trace::sort`] orders events by time, host and per-host sequence number. The [`digest`] is a stable
//! hash over a stable encoding of the trace. This crate defines only shared types and does not depend on any system
//! under test.

mod attempt_id;
pub mod digest;
mod event;
mod event_labels;
mod host_set;
pub mod kv;
pub mod postcard_encoding;
pub mod rng;
mod state_descriptions;
pub mod time;
#[cfg(test)]
mod typescript;

pub use attempt_id::AttemptId;
pub use event::{
    DropReason, Event, EventId, EventKind, KeyScope, LogPosition, MessageId, MessageKind, Role, StorageCall,
    StorageItem,
};
pub use event_labels::EventLabels;
pub use host_set::HostSet;
pub use state_descriptions::{EncodedState, FieldDifference, StateDescriptions, StateFields};

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use time::ScenarioTime;

/// The maximum number of events in a run. The `chaos` scenario reaches this limit after about twenty simulated minutes.
///
/// The limit is enforced only while the run is in progress. Each event takes 72 bytes of memory, and twice as much
/// during sorting and checking.
pub const MAX_EVENTS: usize = 5_000_000;

/// How often a continuously renewed lease is recorded in the trace, in records per lease duration.
pub const RECORDS_PER_LEASE: u32 = 8;

/// The index of a host in the topology. Index 0 is the simulator, followed by the nodes and then the client hosts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct HostId(pub u16);

#[doc(hidden)]
impl HostId {
    /// The pseudo-host that represents the simulator and records faults.
    pub const WORLD: HostId = HostId(0);

    /// Returns the index of this host in per-host tables.
    #[inline]
    pub fn index(self) -> usize {
        usize::from(self.0)
    }
}

impl fmt::Display for HostId {
    /// Formats host 3 as `n3`. The names of client hosts are in [`Trace::names`].
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == HostId::WORLD {
            f.write_str("world")
        } else {
            write!(f, "n{}", self.0)
        }
    }
}

/// All events of one run.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Trace {
    /// Host names, indexed by [`HostId`]. Entry 0 is [`HostId::WORLD`].
    pub names: Vec<String>,
    /// The number of nodes. They have the IDs from 1 to this number, and the remaining hosts are client hosts.
    pub nodes: usize,
    /// The events, in (time, host, sequence) order once [`Trace::sort`] has run.
    pub events: Vec<Event>,
    /// Application-defined labels for events. They are derived from the messages sent, so they are excluded from the
    /// digest.
    pub labels: EventLabels,
    /// The fields of messages as JSON objects, by the payload hash in [`EventKind::Send`]. Only some systems describe
    /// their messages, and the descriptions are excluded from the digest.
    pub message_fields: BTreeMap<u64, String>,
    /// The states whose hashes the events hold, as far as the system describes them. They are excluded from the digest.
    pub states: StateDescriptions,
}

impl Trace {
    /// Sorts the events into canonical order: by time, host and sequence number.
    ///
    /// Events can be out of order only within a simulator step, so the events of each step are sorted separately.
    /// Sorting the whole trace at once took about 8% of the run time.
    pub fn sort(&mut self) {
        let mut latest_before = Vec::with_capacity(self.events.len());
        let mut latest = ScenarioTime::ZERO;
        for event in &self.events {
            latest_before.push(latest);
            latest = latest.max(event.time);
        }

        // Going backwards, a range can be sorted by itself once it is later than all events that precede it.
        let mut end = self.events.len();
        let mut earliest = ScenarioTime::NEVER;
        for start in (0..self.events.len()).rev() {
            earliest = earliest.min(self.events[start].time);
            if start == 0 || latest_before[start] < earliest {
                self.events[start..end].sort_by_key(|event| (event.time, event.host, event.seq));
                end = start;
                earliest = ScenarioTime::NEVER;
            }
        }
    }

    /// Returns the display name of `host`, or `?` if it is unknown.
    pub fn name(&self, host: HostId) -> &str {
        self.names.get(host.index()).map_or("?", String::as_str)
    }

    /// Returns the node IDs in ascending order.
    pub fn node_ids(&self) -> impl Iterator<Item = HostId> + use<> {
        (1..=self.nodes as u16).map(HostId)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn sort_yields_canonical_order(events in prop::collection::vec((0..20u64, 0..4u16), 0..60)) {
            let mut trace = Trace::default();
            for (seq, (nanos, host)) in (0..).zip(events) {
                let time = ScenarioTime::from_nanos(nanos);
                trace.events.push(Event { time, host: HostId(host), seq, kind: EventKind::Start });
            }
            let mut expected = trace.events.clone();
            expected.sort_by_key(|event| (event.time, event.host, event.seq));

            trace.sort();

            prop_assert_eq!(trace.events, expected);
        }
    }
}
