//! Per-run metrics and their aggregation into table cells.

use super::statistics::{MedianAndMax, median_and_max};
use schism_core::check::CheckName;
use schism_core::fault::schedule::Origin;
use schism_core::kv::{Op, RequestId, Response};
use schism_core::run::{CompletedRun, System, UnmetRequirement, Verdict};
use schism_core::scenario::{ExpectedSafety, Scenario};
use schism_core::trace::time::{DurationExt, ScenarioTime};
use schism_core::trace::{EventKind, HostId, Trace};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A metric that a table can show.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Metric {
    /// The number of seeds with each anomaly. A seed counts only for its most severe one.
    Anomalies,
    /// The fraction of operations served in time.
    Availability,
    /// The longest time for which clients waited and none was served.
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
                "the number of failing seeds, by their most severe anomaly. split-brain: two nodes acknowledged \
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
                "the longest time for which clients waited and none was served, in ms (median / maximum over all \
                 seeds); an outage that does not end counts until the end of the run",
            ),
            Metric::RecoveryTime => (
                "recovery time",
                "the time from the end of the workload and the faults until every site was served again, in ms \
                 (median / maximum); \"never\" counts the seeds that did not recover",
            ),
            Metric::LostWrites => (
                "lost writes",
                "lost or conflicting acknowledged writes, summed over all seeds",
            ),
            Metric::Messages => (
                "messages",
                "messages between nodes per acknowledged operation, including responses (median)",
            ),
            Metric::Bytes => (
                "bytes",
                "payload bytes between nodes per acknowledged operation (median)",
            ),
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
        if involves_unreplicated_write(run, CheckName::SplitBrain) {
            Some(Anomaly::SplitBrain)
        } else if involves_unreplicated_write(run, CheckName::LostWrite) || has_duplicate_swap(run) {
            Some(Anomaly::LostWrite)
        } else if outcome.linearizable == Some(false) {
            Some(Anomaly::StaleRead)
        } else if outcome.violations.iter().any(|violation| violation.check.is_safety()) {
            Some(Anomaly::OtherSafety)
        } else if outcome.verdict == Verdict::Violation {
            Some(Anomaly::Liveness)
        } else {
            None
        }
    }
}

/// Returns `true` if a violation of `check` involves an acknowledged write that was not applied by a majority of nodes.
///
/// Both the violation and the trace are needed, because each is ambiguous alone. In the client history, a stale read
/// looks like a lost write if the key is later overwritten. In the trace, a leader records no apply events for writes
/// that it received in a snapshot.
fn involves_unreplicated_write(run: &CompletedRun, check: CheckName) -> bool {
    let violations = run
        .outcome
        .violations
        .iter()
        .filter(|violation| violation.check == check);

    let mut involved_ids: BTreeSet<u32> = BTreeSet::new();
    for violation in violations {
        let cited = &violation.certificate.operations;
        if check == CheckName::LostWrite {
            // The first operation is the write. The second is only the read that exposes the loss.
            involved_ids.extend(cited.iter().take(1));
        } else {
            involved_ids.extend(cited);
        }
    }

    run.history
        .operations
        .iter()
        .filter(|operation| involved_ids.contains(&operation.id))
        .any(|operation| !is_applied_by_majority(&run.trace, operation.request_id))
}

/// Returns `true` if two successful compare-and-sets expected the same value for the same key. Each value is written
/// only once, so one of the two must have been wrongly acknowledged.
fn has_duplicate_swap(run: &CompletedRun) -> bool {
    let mut swapped = BTreeSet::new();
    for operation in &run.history.operations {
        if let Op::Cas { key, expected, .. } = operation.op
            && let Some(value) = expected
            && operation.outcome() == Some(Response::Swapped)
        {
            let is_first = swapped.insert((key, value));
            if !is_first {
                return true;
            }
        }
    }
    false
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
    /// Whether the situation that the scenario describes arose. Other runs count only for their anomalies.
    is_measured: bool,
    served_in_time: u64,
    offered: u64,
    longest_outage: Duration,
    recovery_ms: Option<u64>,
    lost_writes: u64,
    messages: Option<f64>,
    bytes: Option<f64>,
    syncs: Option<f64>,
}

impl RunMetrics {
    /// Computes the metrics of `run`.
    pub(crate) fn from_run(run: &CompletedRun) -> RunMetrics {
        let outcome = &run.outcome;
        let has_faults = outcome.availability.iter().any(|entry| entry.during == "faults");
        let served = outcome.operation_counts(if has_faults { "faults" } else { "run" });

        let is_node = |host: HostId| (1..=run.trace.nodes).contains(&host.index());
        let mut messages = 0;
        let mut syncs = 0;
        for event in &run.trace.events {
            match event.kind {
                EventKind::Send { to, .. } if is_node(event.host) && is_node(to) => messages += 1,
                EventKind::Sync { .. } => syncs += 1,
                _ => {}
            }
        }
        let per_operation = |number: u64| (outcome.acked > 0).then(|| number as f64 / outcome.acked as f64);

        let anomaly = Anomaly::from_run(run);
        // In the history alone, a stale read can look like a lost write.
        let has_lost_writes = matches!(anomaly, Some(Anomaly::SplitBrain | Anomaly::LostWrite));

        RunMetrics {
            anomaly,
            is_measured: has_described_situation(run),
            is_inconclusive: outcome.verdict == Verdict::Inconclusive,
            served_in_time: served.served_in_time,
            offered: served.offered,
            longest_outage: longest_outage(run),
            recovery_ms: outcome.recovered_ms,
            lost_writes: if has_lost_writes {
                outcome.lost_acked_writes + outcome.conflicting_acks
            } else {
                0
            },
            messages: per_operation(messages),
            bytes: per_operation(run.bytes_between_nodes),
            syncs: per_operation(syncs),
        }
    }
}

/// Returns `true` if the scenario's faults found their targets and its requirements were met.
///
/// Other reasons for an inconclusive run, such as too few acknowledgements, do not matter here. They result from the
/// system's unavailability, so omitting such runs would favour the system.
fn has_described_situation(run: &CompletedRun) -> bool {
    use UnmetRequirement::{Coverage, FaultEffective, RequiredLeader};
    let missed_role = run.trace.events.iter().any(|event| match event.kind {
        EventKind::FaultStart { fault, resolved: None } => {
            let fault = &run.plan.faults()[fault as usize];
            fault.kind.role().is_some() && fault.origin == Origin::Listed
        }
        _ => false,
    });
    let mut requirements = run.reasons.iter().map(|reason| reason.requirement);
    !missed_role && !requirements.any(|unmet| matches!(unmet, Coverage(_) | FaultEffective | RequiredLeader))
}

/// The start or the end of an operation.
enum Edge {
    Start,
    Acknowledgement,
    OtherEnd,
}

/// Returns the starts and ends of all operations, sorted by time.
fn operation_edges(run: &CompletedRun) -> Vec<(ScenarioTime, Edge)> {
    let run_end = run.trace.events.last().map_or(ScenarioTime::ZERO, |event| event.time);
    let mut edges = Vec::new();
    for operation in &run.history.operations {
        let end_edge = match operation.outcome() {
            Some(_) => Edge::Acknowledgement,
            None => Edge::OtherEnd,
        };
        edges.push((operation.start, Edge::Start));
        edges.push((operation.end.min(run_end), end_edge));
    }
    edges.sort_by_key(|(time, _)| *time);
    edges
}

/// Returns the longest time from the start of an operation, or from an acknowledgement while others were pending, until
/// the next acknowledgement. If there is none, the time counts until the last operation ends.
fn longest_outage(run: &CompletedRun) -> Duration {
    let mut pending: i64 = 0;
    let mut waiting_since = None;
    let mut longest = Duration::ZERO;
    for (time, edge) in operation_edges(run) {
        // If no outage is in progress, this edge starts one.
        let since = *waiting_since.get_or_insert(time);
        longest = longest.max(time - since);

        match edge {
            Edge::Start => pending += 1,
            Edge::OtherEnd => pending -= 1,
            Edge::Acknowledgement => {
                pending -= 1;
                // Only an acknowledgement ends an outage. The next starts at once if other clients are waiting.
                waiting_since = (pending > 0).then_some(time);
            }
        }
    }
    longest
}

/// The aggregated results of one system under one scenario. A metric is `None` if the runs give it no finite value.
#[derive(Debug, Clone, Default, Serialize)]
pub(crate) struct TableCell {
    /// The name of the system.
    pub system: &'static str,
    /// The label of the scenario.
    pub scenario: String,
    /// The number of runs.
    pub seeds: u64,
    /// The number of runs in which the scenario's situation arose. Only anomalies and lost writes include the others.
    pub measured: u64,
    /// The number of inconclusive runs.
    pub inconclusive: u64,
    /// The number of runs with each anomaly.
    pub anomalies: BTreeMap<Anomaly, u64>,
    /// Whether the scenario expects the system to be safe.
    pub expected_safe: bool,
    /// [`Metric::Availability`], in per cent.
    pub availability_percent: Option<f64>,
    /// See [`Metric::LostWrites`].
    pub lost_writes: u64,
    /// The median and maximum of [`Metric::LongestOutage`].
    pub longest_outage_ms: MedianAndMax<u64>,
    /// The median and maximum of [`Metric::RecoveryTime`].
    pub recovery_ms: MedianAndMax<u64>,
    /// The number of runs in which some site was never served again.
    pub unrecovered: u64,
    /// See [`Metric::Messages`].
    pub messages_per_op: Option<f64>,
    /// See [`Metric::Bytes`].
    pub bytes_per_op: Option<f64>,
    /// See [`Metric::Syncs`].
    pub syncs_per_op: Option<f64>,
    /// The measured runs.
    #[serde(skip)]
    runs: Vec<RunMetrics>,
}

impl TableCell {
    /// Creates a cell with no runs.
    pub(crate) fn new(system: System, scenario: &Scenario, label: &str) -> TableCell {
        let expected = scenario
            .settings
            .expect
            .get(system.name())
            .or(scenario.settings.expect.get(system.expectations_from()));
        TableCell {
            system: system.name(),
            scenario: label.to_owned(),
            expected_safe: expected.is_some_and(|expected| expected.safety == ExpectedSafety::Holds),
            ..TableCell::default()
        }
    }

    /// Adds a run.
    pub(crate) fn add(&mut self, metrics: RunMetrics) {
        self.seeds += 1;
        if let Some(anomaly) = metrics.anomaly {
            *self.anomalies.entry(anomaly).or_default() += 1;
        } else if metrics.is_inconclusive || !metrics.is_measured {
            self.inconclusive += 1;
        }
        self.lost_writes += metrics.lost_writes;
        if !metrics.is_measured {
            return;
        }

        self.runs.push(metrics);
        self.measured += 1;
        if metrics.recovery_ms.is_none() {
            self.unrecovered += 1;
        }
        self.update_statistics();
    }

    fn update_statistics(&mut self) {
        let sum = |metric: fn(&RunMetrics) -> u64| self.runs.iter().map(metric).sum::<u64>() as f64;
        let offered = sum(|run| run.offered);
        self.availability_percent = (offered > 0.0).then(|| 100.0 * sum(|run| run.served_in_time) / offered);

        self.recovery_ms = median_and_max(self.runs.iter().map(|run| run.recovery_ms));
        self.longest_outage_ms = median_and_max(self.runs.iter().map(|run| Some(run.longest_outage.whole_millis())));

        let median = |metric: fn(&RunMetrics) -> Option<f64>| median_and_max(self.runs.iter().map(metric)).median;
        self.messages_per_op = median(|run| run.messages);
        self.bytes_per_op = median(|run| run.bytes);
        self.syncs_per_op = median(|run| run.syncs);
    }

    /// Returns `true` unless the scenario expects safety and a safety anomaly was found.
    pub(crate) fn is_as_expected(&self) -> bool {
        !self.expected_safe || self.anomalies.keys().all(|anomaly| *anomaly == Anomaly::Liveness)
    }

    /// Formats the value of `metric` as one or more items.
    pub(crate) fn format_metric(&self, metric: Metric) -> Vec<String> {
        let pair = |sample: MedianAndMax<u64>| Some(format!("{} / {}", sample.median?, sample.max?));
        let value = match metric {
            Metric::Anomalies => return self.format_anomalies(),
            Metric::LostWrites => return vec![self.lost_writes.to_string()],
            Metric::Availability => self.availability_percent.map(|percent| format!("{percent:.0} %")),
            Metric::LongestOutage => pair(self.longest_outage_ms),
            Metric::RecoveryTime if self.unrecovered > 0 => Some(format!("never: {}", self.unrecovered)),
            Metric::RecoveryTime => pair(self.recovery_ms),
            Metric::Messages => self.messages_per_op.map(|messages| format!("{messages:.1}")),
            Metric::Bytes => self.bytes_per_op.map(|bytes| format!("{bytes:.0}")),
            Metric::Syncs => self.syncs_per_op.map(|syncs| format!("{syncs:.2}")),
        };

        let mut items = vec![value.unwrap_or("n/a".into())];
        if self.measured < self.seeds {
            items.push(format!("{} of {}", self.measured, self.seeds));
        }
        items
    }

    fn format_anomalies(&self) -> Vec<String> {
        let anomalies = self
            .anomalies
            .iter()
            .map(|(anomaly, seeds)| (<&str>::from(*anomaly), *seeds));
        let safe = if self.anomalies.is_empty() {
            self.seeds - self.inconclusive
        } else {
            0
        };
        if safe == self.seeds {
            return vec!["safe".into()];
        }

        let counts = anomalies.chain([("safe", safe), ("inconclusive", self.inconclusive)]);
        counts
            .filter(|(_, seeds)| *seeds > 0)
            .map(|(label, seeds)| format!("{label} {seeds}"))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_core::run::{RunOptions, run};
    use schism_kv::RAFT;

    fn metrics_of(fields: &str) -> (Scenario, RunMetrics) {
        let text = format!(
            r#"version = 1
            name = "table"
            title = "Three sites"
            sim = "fast"
            sites = [{{ name = "a", nodes = 1, clients = 2 }}, {{ name = "b", nodes = 1 }}, {{ name = "c", nodes = 1 }}]
            timing = {{ duration_ms = 6000 }}
            workload = {{ operations = 100, start_ms = 1000, keys = 2 }}
            {fields}"#
        );
        let scenario = Scenario::parse("table", &text).unwrap();
        let metrics = RunMetrics::from_run(&run(&scenario, RAFT, 0, &RunOptions::default()).unwrap());
        (scenario, metrics)
    }

    fn cell_of(fields: &str) -> TableCell {
        let (scenario, metrics) = metrics_of(fields);
        let mut cell = TableCell::new(RAFT, &scenario, "table");
        cell.add(metrics);
        cell
    }

    #[test]
    fn outage_that_never_ends_lasts_until_the_end_of_the_run() {
        let total = cell_of("latency = { wan_ms = 800 }");
        assert!(total.longest_outage_ms.median >= Some(5000), "{total:?}");
        assert_eq!(total.recovery_ms.median, None);
        assert_eq!(total.recovery_ms.max, None);
        assert_eq!(total.messages_per_op, None);

        let trailing =
            cell_of(r#"faults = [{ fault = "partition", groups = [["n1"], ["n2"], ["n3"]], at_ms = 3000 }]"#);
        assert!(trailing.longest_outage_ms.median >= Some(3000), "{trailing:?}");

        assert!(cell_of("").longest_outage_ms.median.is_some_and(|ms| ms < 500));
    }

    #[test]
    fn run_without_the_described_situation_is_not_measured() {
        let crash =
            |target, at_ms| format!(r#"{{ fault = "crash", target = "{target}", at_ms = {at_ms}, for_ms = 900 }}"#);
        let other_leader = format!("required_leader = \"n2\"\nfaults = [{}]", crash("n2", 2000));
        let no_leader = format!("faults = [{}, {}]", crash("@leader", 1), crash("n2", 2000));

        for fields in [other_leader, no_leader] {
            let cell = cell_of(&fields);
            assert_eq!(cell.format_metric(Metric::LongestOutage), ["n/a", "0 of 1"], "{fields}");
            assert_eq!(cell.format_metric(Metric::Anomalies), ["inconclusive 1"], "{fields}");
        }
    }

    #[test]
    fn each_anomaly_is_counted_separately() {
        let (scenario, safe) = metrics_of("");
        let mut cell = TableCell::new(RAFT, &scenario, "table");
        for anomaly in [
            None,
            Some(Anomaly::StaleRead),
            Some(Anomaly::SplitBrain),
            Some(Anomaly::StaleRead),
        ] {
            cell.add(RunMetrics { anomaly, ..safe });
        }
        assert_eq!(cell.format_metric(Metric::Anomalies), ["split-brain 1", "stale-read 2"]);
    }
}
