//! The limits of a trial on what a program may use in one run. They do not depend on the machine.

use schism::trace::{EventKind, HostId, Role, Trace};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The limits of a trial that sets no others. They end a run whose messages multiply or grow without bound.
const DEFAULT_LIMITS: [(Resource, u64); 2] = [(Resource::Messages, 50_000), (Resource::Bytes, 64_000_000)];

/// A quantity that a trial can limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Resource {
    Elections,
    Entries,
    Messages,
    Bytes,
    Retries,
    OutageMs,
}

impl Resource {
    fn unit(self) -> &'static str {
        match self {
            Resource::Elections => "elected leaders",
            Resource::Entries => "log entries",
            Resource::Messages => "messages between nodes",
            Resource::Bytes => "bytes between nodes",
            Resource::Retries => "retries by clients",
            Resource::OutageMs => "consecutive ms without a served request",
        }
    }

    /// Reads the trace once, and returns a function that gives the amount of each resource that the run has used.
    fn measure(trace: &Trace, bytes_between_nodes: u64) -> impl Fn(Resource) -> u64 {
        let is_node = |host: HostId| (1..=trace.nodes).contains(&host.index());
        let (mut terms, mut last_index, [mut messages, mut requests, mut operations]) = (BTreeSet::new(), 0, [0; 3]);
        let (mut served_ns, mut outage_ns) = (0, 0);
        for event in &trace.events {
            outage_ns = outage_ns.max(event.t_ns - served_ns);
            match event.kind {
                EventKind::Ok { .. } => served_ns = event.t_ns,
                EventKind::Role {
                    role: Role::Leader,
                    term,
                    ..
                } => drop(terms.insert(term)),
                EventKind::Append { at, .. } => last_index = at.index.max(last_index),
                EventKind::Send { .. } if !is_node(event.host) => requests += 1,
                EventKind::Send { to, .. } if is_node(to) => messages += 1,
                EventKind::Invoke { .. } => operations += 1,
                _ => {}
            }
        }
        move |resource| match resource {
            Resource::Elections => terms.len() as u64,
            Resource::Entries => last_index,
            Resource::Messages => messages,
            Resource::Bytes => bytes_between_nodes,
            Resource::Retries => u64::saturating_sub(requests, operations),
            Resource::OutageMs => outage_ns / 1_000_000,
        }
    }
}

/// The `limits` table of a trial.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Limits(BTreeMap<Resource, u64>);

impl Limits {
    /// Describes the first limit that a run has exceeded, if any.
    pub(crate) fn find_excess(&self, trace: &Trace, bytes_between_nodes: u64) -> Option<String> {
        let limits: BTreeMap<_, _> = DEFAULT_LIMITS.into_iter().chain(self.0.clone()).collect();
        let elapsed = schism::check::format_seconds(trace.events.last()?.t_ns);
        let used = Resource::measure(trace, bytes_between_nodes);
        limits.into_iter().find_map(|(resource, limit)| {
            let (count, unit) = (used(resource), resource.unit());
            (count > limit).then(|| format!("the run had {count} {unit} after {elapsed}, but the trial allows {limit}"))
        })
    }

    /// Returns a sentence that states the trial's own limits, if it has any.
    pub(crate) fn describe(&self) -> Option<String> {
        let limits: Vec<_> = self
            .0
            .iter()
            .map(|(resource, limit)| format!("{limit} {}", resource.unit()))
            .collect();
        (!limits.is_empty()).then(|| format!("Limits: {}.", limits.join(", ")))
    }
}
