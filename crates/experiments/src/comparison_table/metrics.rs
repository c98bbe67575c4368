//! Per-run metrics and their aggregation into table cells.

use schism::check::CheckName;
use schism::kv::{Op, RequestId, Response};
use schism::run::{CompletedRun, System, Verdict};
use schism::scenario::{ExpectedSafety, Scenario};
use schism::trace::{EventKind, HostId, Trace};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A metric that a table can show.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Metric {
    /// The most severe anomaly, and the number of seeds with any anomaly.
    Anomalies,
    /// The fraction of operations served in time.
    Availability,
    /// The longest time without an acknowledgement.
    LongestOutage,
    /// The time from the last fault until every site is served again.
    RecoveryTime,
    /// The number of acknowledged writes that were lost or that conflict with another write.
    LostWrites,
    /// The number of messages per operation.
    Messages,
    /// The number of bytes per operation.
    Bytes,
    /// The number of disk syncs per operation.
    Syncs,
}

impl Metric {
    /// Returns the metric's display name and description.
    pub(crate) fn name_and_description(self) -> (&'static str, &'static str) {
        match self {
            Metric::Anomalies => (
                "anomalies",
                "the most severe anomaly and the number of failing seeds. split-brain: two nodes acknowledged \
                 conflicting operations; lost-write: an acknowledged write was lost; stale-read: a read returned \
                 outdated data; other-safety: another safety check failed; liveness: a liveness check failed",
            ),
            Metric::Availability => (
                "availability",
                "the percentage of operations served in time while faults were active (or during the whole run, \
                 if it has no faults)",
            ),
            Metric::LongestOutage => (
                "longest outage",
                "the longest time without an acknowledgement, in ms (median / maximum over all seeds)",
            ),
            Metric::RecoveryTime => (
                "recovery time",
                "the time from the end of the last fault until every site was served again, in ms (median / \
                 maximum); \"never\" counts the seeds that did not recover",
            ),
            Metric::LostWrites => ("lost writes", "lost or conflicting acknowledged writes, summed over all seeds"),
            Metric::Messages => {
                ("messages", "messages between nodes per acknowledged operation, including responses (median)")
            }
            Metric::Bytes => ("bytes", "payload bytes between nodes per acknowledged operation (median)"),
            Metric::Syncs => ("syncs", "disk syncs on all nodes per acknowledged operation (median)"),
        }
    }
}

/// The kind of anomaly found in a run, from most to least severe.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "kebab-case")]
pub(crate) enum Anomaly {
    /// Two nodes acknowledged conflicting operations.
    SplitBrain,
    /// An acknowledged write was lost.
    LostWrite,
    /// A read returned outdated data.
    StaleRead,
    /// Another safety check failed.
    OtherSafety,
    /// A liveness check failed.
    Liveness,
}

impl Anomaly {
    /// Returns the most severe anomaly in `run`, or `None` if no check failed.
    pub(crate) fn from_run(run: &CompletedRun) -> Option<Anomaly> {
        let outcome = &run.outcome;
        match () {
            () if involves_unreplicated_write(run, CheckName::SplitBrain) => Some(Anomaly::SplitBrain),
            () if involves_unreplicated_write(run, CheckName::LostWrite) || has_duplicate_swap(run) => {
                Some(Anomaly::LostWrite)
            }
            () if outcome.linearizable == Some(false) => Some(Anomaly::StaleRead),
            () if outcome.violations.iter().any(|violation| violation.check.is_safety()) => Some(Anomaly::OtherSafety),
            () if outcome.verdict == Verdict::Violation => Some(Anomaly::Liveness),
            () => None,
        }
    }
}

/// Returns `true` if a violation of `check` involves an acknowledged write that was not applied by a majority of nodes.
///
/// Both the violation and the trace are needed, because each is ambiguous alone. In the client history, a stale read
/// looks like a lost write if the key is later overwritten. In the trace, a leader records no apply events for writes
/// that it received in a snapshot.
fn involves_unreplicated_write(run: &CompletedRun, check: CheckName) -> bool {
    let violations = run.outcome.violations.iter().filter(|violation| violation.check == check);
    // The second operation in a lost-write certificate is the read that exposes the loss.
    let relevant_count = if check == CheckName::LostWrite { 1 } else { usize::MAX };
    let ids: BTreeSet<u32> = violations
        .flat_map(|violation| violation.certificate.operations.iter().take(relevant_count))
        .copied()
        .collect();
    let mut operations = run.history.operations.iter().filter(|operation| ids.contains(&operation.id));
    operations.any(|operation| !is_applied_by_majority(&run.trace, operation.request_id))
}

/// Returns `true` if two successful compare-and-sets expected the same value for the same key. Each value is written
/// only once, so one of the two must have been wrongly acknowledged.
fn has_duplicate_swap(run: &CompletedRun) -> bool {
    let mut swapped = BTreeSet::new();
    run.history.operations.iter().any(|operation| match (operation.op, operation.outcome()) {
        (Op::Cas { key, expected: Some(value), .. }, Some(Response::Swapped)) => !swapped.insert((key, value)),
        _ => false,
    })
}

fn is_applied_by_majority(trace: &Trace, wanted: RequestId) -> bool {
    let applied = trace.events.iter().filter_map(|event| match event.kind {
        EventKind::Apply { request_id, .. } if request_id == wanted => Some(event.host),
        _ => None,
    });
    applied.collect::<BTreeSet<HostId>>().len() * 2 > trace.nodes
}

/// The metrics of one run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RunMetrics {
    anomaly: Option<Anomaly>,
    is_inconclusive: bool,
    served_in_time: u64,
    offered: u64,
    longest_outage_ms: u64,
    recovery_ms: Option<u64>,
    lost_writes: u64,
    messages: f64,
    bytes: f64,
    syncs: f64,
}

impl RunMetrics {
    /// Computes the metrics of `run`.
    pub(crate) fn from_run(run: &CompletedRun) -> RunMetrics {
        let outcome = &run.outcome;
        let has_faults = outcome.availability.iter().any(|entry| entry.during == "faults");
        let served = outcome.operation_counts(if has_faults { "faults" } else { "run" });
        let is_node = |host: HostId| (1..=run.trace.nodes).contains(&host.index());
        let count = |predicate: &dyn Fn(HostId, &EventKind) -> bool| {
            run.trace.events.iter().filter(|event| predicate(event.host, &event.kind)).count() as u64
        };
        let per_operation = |number: u64| number as f64 / outcome.acked.max(1) as f64;
        RunMetrics {
            anomaly: Anomaly::from_run(run),
            is_inconclusive: outcome.verdict == Verdict::Inconclusive,
            served_in_time: served.served_in_time,
            offered: served.offered,
            longest_outage_ms: longest_outage_ms(&run.trace),
            recovery_ms: outcome.recovered_ms,
            lost_writes: outcome.lost_acked_writes + outcome.conflicting_acks,
            messages: per_operation(count(
                &|host, kind| matches!(kind, EventKind::Send { to, .. } if is_node(host) && is_node(*to)),
            )),
            bytes: per_operation(run.bytes_between_nodes),
            syncs: per_operation(count(&|_, kind| matches!(kind, EventKind::Sync { .. }))),
        }
    }
}

/// Returns the longest gap between consecutive acknowledgements.
fn longest_outage_ms(trace: &Trace) -> u64 {
    let acknowledged = trace.events.iter().filter(|event| matches!(event.kind, EventKind::Acknowledge { .. }));
    let mut at_ns: Vec<u64> = acknowledged.map(|event| event.t_ns).collect();
    at_ns.sort_unstable();
    at_ns.windows(2).map(|pair| (pair[1] - pair[0]) / 1_000_000).max().unwrap_or(0)
}

/// The aggregated results of one system under one scenario.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct TableCell {
    /// The name of the system.
    pub system: &'static str,
    /// The label of the scenario.
    pub scenario: String,
    /// The number of runs.
    pub seeds: u64,
    /// The number of inconclusive runs.
    pub inconclusive: u64,
    /// The number of runs with each anomaly.
    pub anomalies: BTreeMap<Anomaly, u64>,
    /// Whether the scenario expects the system to be safe.
    pub expected_safe: bool,
    /// [`Metric::Availability`], in per cent.
    pub availability_percent: f64,
    /// See [`Metric::LostWrites`].
    pub lost_writes: u64,
    /// The median and maximum of [`Metric::LongestOutage`].
    pub longest_outage_ms: (u64, u64),
    /// The median and maximum of [`Metric::RecoveryTime`].
    pub recovery_ms: (u64, u64),
    /// The number of runs in which some site was never served again.
    pub unrecovered: u64,
    /// See [`Metric::Messages`].
    pub messages_per_op: f64,
    /// See [`Metric::Bytes`].
    pub bytes_per_op: f64,
    /// See [`Metric::Syncs`].
    pub syncs_per_op: f64,
    #[serde(skip)]
    runs: Vec<RunMetrics>,
}

impl TableCell {
    /// Creates a cell with no runs.
    pub(crate) fn new(system: System, scenario: &Scenario, label: &str) -> TableCell {
        let expected = scenario.expect.get(system.name()).or(scenario.expect.get(system.expectations_from()));
        TableCell {
            system: system.name(),
            scenario: label.to_owned(),
            seeds: 0,
            inconclusive: 0,
            anomalies: BTreeMap::new(),
            expected_safe: expected.is_some_and(|expected| expected.safety == ExpectedSafety::Holds),
            availability_percent: 0.0,
            lost_writes: 0,
            longest_outage_ms: (0, 0),
            recovery_ms: (0, 0),
            unrecovered: 0,
            messages_per_op: 0.0,
            bytes_per_op: 0.0,
            syncs_per_op: 0.0,
            runs: Vec::new(),
        }
    }

    /// Adds a run.
    pub(crate) fn add(&mut self, metrics: RunMetrics) {
        self.runs.push(metrics);
        self.seeds += 1;
        self.inconclusive += u64::from(metrics.is_inconclusive);
        metrics.anomaly.into_iter().for_each(|anomaly| *self.anomalies.entry(anomaly).or_default() += 1);
        self.lost_writes += metrics.lost_writes;
        let sum = |metric: fn(&RunMetrics) -> u64| self.runs.iter().map(metric).sum::<u64>() as f64;
        self.availability_percent = 100.0 * sum(|run| run.served_in_time) / sum(|run| run.offered).max(1.0);
        let recovery_times: Vec<u64> = self.runs.iter().filter_map(|run| run.recovery_ms).collect();
        self.unrecovered = self.seeds - recovery_times.len() as u64;
        self.recovery_ms = median_and_max(recovery_times);
        self.longest_outage_ms = median_and_max(self.runs.iter().map(|run| run.longest_outage_ms).collect());
        let median = |metric: fn(&RunMetrics) -> f64| median_and_max(self.runs.iter().map(metric).collect()).0;
        self.messages_per_op = median(|run| run.messages);
        self.bytes_per_op = median(|run| run.bytes);
        self.syncs_per_op = median(|run| run.syncs);
    }

    /// Returns `true` unless the scenario expects safety and a safety anomaly was found.
    pub(crate) fn is_as_expected(&self) -> bool {
        !self.expected_safe || self.anomalies.keys().all(|anomaly| *anomaly == Anomaly::Liveness)
    }

    /// Formats the value of `metric`.
    pub(crate) fn format_metric(&self, metric: Metric) -> String {
        let pair = |(median, longest): (u64, u64)| format!("{median} / {longest}");
        match metric {
            Metric::Anomalies => match self.anomalies.iter().next() {
                Some((worst, _)) => format!("{} {}", <&str>::from(*worst), self.anomalies.values().sum::<u64>()),
                None if self.inconclusive == self.seeds => "inconclusive".into(),
                None => "safe".into(),
            },
            Metric::Availability => format!("{:.0} %", self.availability_percent),
            Metric::LongestOutage => pair(self.longest_outage_ms),
            Metric::RecoveryTime if self.unrecovered > 0 => format!("never: {}", self.unrecovered),
            Metric::RecoveryTime => pair(self.recovery_ms),
            Metric::LostWrites => self.lost_writes.to_string(),
            Metric::Messages => format!("{:.1}", self.messages_per_op),
            Metric::Bytes => format!("{:.0}", self.bytes_per_op),
            Metric::Syncs => format!("{:.2}", self.syncs_per_op),
        }
    }
}

/// Returns the lower median and the maximum, or defaults if there are no values.
fn median_and_max<T: Copy + PartialOrd + Default>(mut values: Vec<T>) -> (T, T) {
    values.sort_by(|a, b| a.partial_cmp(b).expect("a metric should never be NaN"));
    let median = values.get(values.len().saturating_sub(1) / 2).copied().unwrap_or_default();
    (median, values.last().copied().unwrap_or_default())
}
