//! The limits of a trial on what a program may use in one run. They do not depend on the machine.

use schism_run::cluster_state::leader_periods;
use schism_trace::time::{DurationExt, ScenarioTime};
use schism_trace::{EventKind, HostId, Trace};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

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
}

/// The amount of each resource that a run has used.
#[derive(Default)]
struct Usage {
    leader_terms: BTreeSet<u64>,
    last_log_index: u64,
    messages: u64,
    bytes: u64,
    client_requests: u64,
    operations: u64,
    longest_outage: Duration,
}

impl Usage {
    fn measure(trace: &Trace, bytes_between_nodes: u64) -> Usage {
        let is_node = |host: HostId| (1..=trace.nodes).contains(&host.index());
        let mut usage = Usage {
            leader_terms: leader_periods(trace).iter().map(|period| period.term).collect(),
            bytes: bytes_between_nodes,
            ..Usage::default()
        };
        let mut last_served = ScenarioTime::ZERO;

        for event in &trace.events {
            usage.longest_outage = usage.longest_outage.max(event.time - last_served);
            match event.kind {
                EventKind::Ok { .. } => last_served = event.time,
                EventKind::Append { at, .. } => usage.last_log_index = usage.last_log_index.max(at.index),
                EventKind::Send { .. } if !is_node(event.host) => usage.client_requests += 1,
                EventKind::Send { to, .. } if is_node(to) => usage.messages += 1,
                EventKind::Invoke { .. } => usage.operations += 1,
                _ => {}
            }
        }
        usage
    }

    fn amount(&self, resource: Resource) -> u64 {
        match resource {
            Resource::Elections => self.leader_terms.len() as u64,
            Resource::Entries => self.last_log_index,
            Resource::Messages => self.messages,
            Resource::Bytes => self.bytes,
            Resource::Retries => self.client_requests.saturating_sub(self.operations),
            Resource::OutageMs => self.longest_outage.whole_millis(),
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
        let usage = Usage::measure(trace, bytes_between_nodes);
        let (resource, limit) = limits
            .into_iter()
            .find(|(resource, limit)| usage.amount(*resource) > *limit)?;

        let count = usage.amount(resource);
        let unit = resource.unit();
        let elapsed = schism_checks::format_seconds(trace.events.last()?.time);
        Some(format!(
            "the run had {count} {unit} after {elapsed}, but the trial allows {limit}"
        ))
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
