//! The run data embedded in an HTML report: the full trace and history, with hashes replaced by small integers.
//!
//! The data is JSON, compressed with zlib and encoded as base64. A long run has millions of events, so the JSON goes
//! straight into the compressor, and each large part is built only when it is written.

use super::event_data::EventData;
use super::operation_data::encode_operations;
use crate::compare::{OperationDifference, SystemComparison, unmet_expectations};
use crate::event_log::event_log;
use crate::explanation::Explanation;
use crate::operation_spans::operation_timelines;
use crate::request_span_encoding::RequestSpanTable;
use crate::violation_text;
use base64::engine::general_purpose::STANDARD;
use base64::write::EncoderStringWriter;
use flate2::Compression;
use flate2::write::ZlibEncoder;
use schism_checks::leader_tenures::{LeaderOverlap, overlaps};
use schism_checks::{Verdict, Violation};
use schism_faults::active_faults::affected_links;
use schism_faults::schedule::FaultKind;
use schism_faults::timeline::TransitionKind;
use schism_faults::topology::{RoleHolders, Topology};
use schism_run::metrics::fault_spans::fault_spans;
use schism_run::{CompletedRun, RunOutcome, RunPlan};
use schism_scenario::DisplayNames;
use schism_trace::HostId;
use schism_trace::digest::Digest;
use schism_trace::time::{DurationExt, ScenarioTime};
use serde::{Serialize, Serializer};
use std::io::{self, BufWriter};

/// The encoded size of a long run for each of its events, rounded up.
const USUAL_BYTES_PER_EVENT: usize = 10;

/// Returns the viewer data for `runs`, compressed and base64-encoded. That of a single run includes its log, and
/// the explanation of its failure.
///
/// # Panics
/// Panics if `runs` is empty.
pub fn encode_runs(runs: &[CompletedRun], comparison: Option<&SystemComparison>) -> String {
    let first = runs.first().expect("a report should have a run");
    let mut page = PageData::new(first, runs.iter().map(RunData::new).collect());
    page.comparison = comparison.map(ComparisonData::new);
    if let [run] = runs {
        page.log = Some(run);
        page.explanation = Explanation::from_run(run);
    }

    // A string that grows is copied each time, and the memory of its earlier copies stays in use.
    let events: usize = runs.iter().map(|run| run.trace.events.len()).sum();
    append_compressed_json(String::with_capacity(events * USUAL_BYTES_PER_EVENT), &page)
}

/// Like [`encode_runs`], but without the verdict and the metrics, which would reveal how a truncated run ends.
pub(crate) fn encode_run_for_slides(run: &CompletedRun) -> String {
    let mut data = RunData::new(run);
    data.outcome = OutcomeData::Violations {
        system: &run.outcome.system,
        violations: &run.outcome.violations,
    };
    to_compressed_json(&PageData::new(run, vec![data]))
}

/// Serializes `value` as JSON, compresses that with zlib and encodes it as base64. The viewer's `inflate` function
/// returns the JSON.
///
/// # Panics
/// Panics if `value` cannot be serialized as JSON.
pub fn to_compressed_json(value: &impl Serialize) -> String {
    append_compressed_json(String::new(), value)
}

fn append_compressed_json(output: String, value: &impl Serialize) -> String {
    let write = || -> io::Result<String> {
        let base64_writer = EncoderStringWriter::from_consumer(output, &STANDARD);
        // The best compression takes six times as long, and saves about a tenth.
        let compressor = ZlibEncoder::new(base64_writer, Compression::new(3));
        let mut writer = BufWriter::new(compressor);
        serde_json::to_writer(&mut writer, value)?;
        Ok(writer.into_inner()?.finish()?.into_inner())
    };
    write().expect("the value should serialize as JSON")
}

/// Runs of one schedule.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct PageData<'a> {
    scenario: ScenarioData<'a>,
    faults: Vec<FaultData<'a>>,
    comparison: Option<ComparisonData>,
    systems: Vec<RunData<'a>>,
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "serialize_log")]
    #[cfg_attr(test, ts(as = "Option<Vec<crate::event_log::LogEntry>>", optional))]
    log: Option<&'a CompletedRun>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, ts(optional))]
    explanation: Option<Explanation<'a>>,
}

impl<'a> PageData<'a> {
    /// Creates a page with the scenario and the faults of the `first` run.
    fn new(first: &'a CompletedRun, systems: Vec<RunData<'a>>) -> PageData<'a> {
        PageData {
            scenario: ScenarioData::new(first),
            faults: describe_faults(&first.plan),
            comparison: None,
            systems,
            log: None,
            explanation: None,
        }
    }
}

fn serialize_log<S: Serializer>(run: &Option<&CompletedRun>, serializer: S) -> Result<S::Ok, S::Error> {
    run.map(event_log).serialize(serializer)
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct ScenarioData<'a> {
    name: &'a str,
    title: &'a str,
    description: &'a str,
    duration_ns: u64,
    heartbeat_ms: u64,
    sites: Vec<SiteData<'a>>,
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    names: &'a DisplayNames,
    sale: bool,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct SiteData<'a> {
    name: &'a str,
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    nodes: &'a [HostId],
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    client_host: Option<HostId>,
    clients: Vec<usize>,
    witness: bool,
    standby: bool,
}

impl ScenarioData<'_> {
    fn new(run: &CompletedRun) -> ScenarioData<'_> {
        let settings = &run.spec.settings;
        let client_sites = settings.client_sites();

        let mut sites = Vec::new();
        for (index, site) in run.plan.spec.topology.sites.iter().enumerate() {
            let clients = (0..client_sites.len()).filter(|client| client_sites[*client] == index);
            sites.push(SiteData {
                name: &site.name,
                nodes: &site.nodes,
                client_host: site.client_host,
                clients: clients.collect(),
                witness: site.is_witness,
                standby: settings.sites[index].standby,
            });
        }

        ScenarioData {
            name: &settings.name,
            title: &settings.title,
            description: &settings.description,
            duration_ns: settings.timing.duration().whole_nanos(),
            heartbeat_ms: settings.timing.heartbeat_ms,
            sites,
            names: &settings.names,
            sale: run.spec.workload.sale,
        }
    }
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct FaultData<'a> {
    name: &'static str,
    kind: &'static str,
    text: String,
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    from_ns: ScenarioTime,
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    until_ns: Option<ScenarioTime>,
    is_partition: bool,
    /// The times at which a flapping link goes up (0) or down (1).
    #[cfg_attr(test, ts(as = "Vec<(u64, u8)>"))]
    flaps: Vec<(ScenarioTime, u8)>,
    target: Option<&'a str>,
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    links: Vec<(HostId, HostId)>,
}

fn describe_faults(plan: &RunPlan) -> Vec<FaultData<'_>> {
    let timeline = plan.spec.timeline();

    let mut faults = Vec::new();
    for (index, fault) in plan.faults().iter().enumerate() {
        let edges = timeline.transitions.iter().filter(|edge| edge.fault as usize == index);
        let flaps = edges.filter_map(|edge| match edge.kind {
            TransitionKind::FlapUp => Some((edge.time, 0)),
            TransitionKind::FlapDown => Some((edge.time, 1)),
            TransitionKind::Start | TransitionKind::End => None,
        });
        let target = match fault.kind.target() {
            Some(target) => Some(target.0.as_str()),
            None => fault.kind.role().map(|role| role.name()),
        };

        faults.push(FaultData {
            name: fault.kind.descriptor().title,
            kind: fault.kind.name(),
            text: fault.to_string(),
            from_ns: fault.start(),
            until_ns: fault.end(),
            is_partition: fault.kind.is_partition(),
            flaps: flaps.collect(),
            target,
            links: blocked_links(&fault.kind, &plan.spec.topology, RoleHolders::default()),
        });
    }
    faults
}

/// Returns the directed links that a partition blocks, or an empty list for other kinds of fault.
fn blocked_links(kind: &FaultKind, topology: &Topology, role_holders: RoleHolders) -> Vec<(HostId, HostId)> {
    if kind.is_partition() {
        affected_links(kind, topology, role_holders)
    } else {
        Vec::new()
    }
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct ComparisonData {
    as_expected: bool,
    availability: Option<DifferenceData>,
    safety: Option<DifferenceData>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct DifferenceData {
    operation: u32,
    sentence: String,
}

impl ComparisonData {
    fn new(comparison: &SystemComparison) -> ComparisonData {
        let describe = |difference: &OperationDifference| DifferenceData {
            operation: difference.operation,
            sentence: violation_text::describe_system_difference(difference),
        };
        ComparisonData {
            as_expected: comparison.as_expected,
            availability: comparison.first_availability_difference.as_ref().map(describe),
            safety: comparison.first_safety_difference.as_ref().map(describe),
        }
    }
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct RunData<'a> {
    /// Slides read only the fields of [`OutcomeData::Violations`].
    #[cfg_attr(test, ts(as = "OutcomeSummary<'a>"))]
    outcome: OutcomeData<'a>,
    because: Option<&'a String>,
    as_expected: bool,
    /// Whether each violation of the outcome is one of safety.
    safety_checks: Vec<bool>,
    names: &'a [String],
    nodes: usize,
    /// What the system calls a leader.
    leader_name: &'static str,
    resolved: Vec<ResolvedFault>,
    #[serde(serialize_with = "serialize_events")]
    #[cfg_attr(test, ts(as = "super::event_data::EventData<'a>"))]
    events: &'a CompletedRun,
    #[serde(serialize_with = "serialize_operations")]
    #[cfg_attr(test, ts(as = "crate::columnar_encoding::ColumnTable"))]
    operations: &'a CompletedRun,
    /// In the order of the operations.
    #[serde(serialize_with = "serialize_spans")]
    #[cfg_attr(test, ts(as = "RequestSpanTable"))]
    spans: &'a CompletedRun,
    overlaps: Vec<OverlapData>,
    split_brains: Vec<OverlapData>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum OutcomeData<'a> {
    Complete(OutcomeSummary<'a>),
    Violations {
        system: &'a str,
        violations: &'a [Violation],
    },
}

/// The fields of a [`RunOutcome`] that the pages read.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct OutcomeSummary<'a> {
    system: &'a str,
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    verdict: Verdict,
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    violations: &'a [Violation],
    inconclusive: &'a [String],
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    digest: Digest,
    acked: u64,
    unknown: u64,
    lost_acked_writes: u64,
    conflicting_acks: u64,
    recovered_ms: Option<u64>,
}

impl OutcomeSummary<'_> {
    /// Selects the fields of `outcome`.
    pub fn new(outcome: &RunOutcome) -> OutcomeSummary<'_> {
        OutcomeSummary {
            system: &outcome.system,
            verdict: outcome.verdict,
            violations: &outcome.violations,
            inconclusive: &outcome.inconclusive,
            digest: outcome.digest,
            acked: outcome.acked,
            unknown: outcome.unknown,
            lost_acked_writes: outcome.lost_acked_writes,
            conflicting_acks: outcome.conflicting_acks,
            recovered_ms: outcome.recovered_ms,
        }
    }
}

impl RunData<'_> {
    fn new(run: &CompletedRun) -> RunData<'_> {
        let settings = &run.spec.settings;
        let outcome = &run.outcome;
        RunData {
            outcome: OutcomeData::Complete(OutcomeSummary::new(outcome)),
            because: settings.expect.get(&outcome.system).map(|expected| &expected.because),
            as_expected: unmet_expectations(settings, outcome).is_empty(),
            safety_checks: outcome.violations.iter().map(|found| found.check.is_safety()).collect(),
            names: &run.trace.names,
            nodes: run.trace.nodes,
            leader_name: run.role_names.leader(),
            resolved: resolve_faults(run),
            events: run,
            operations: run,
            spans: run,
            overlaps: overlaps(&run.trace).iter().map(OverlapData::new).collect(),
            split_brains: run.split_brains.iter().map(OverlapData::new).collect(),
        }
    }
}

fn serialize_events<S: Serializer>(run: &CompletedRun, serializer: S) -> Result<S::Ok, S::Error> {
    EventData::new(&run.trace).serialize(serializer)
}

fn serialize_operations<S: Serializer>(run: &CompletedRun, serializer: S) -> Result<S::Ok, S::Error> {
    encode_operations(run).serialize(serializer)
}

fn serialize_spans<S: Serializer>(run: &CompletedRun, serializer: S) -> Result<S::Ok, S::Error> {
    let timelines = operation_timelines(run, &run.history.operations);
    RequestSpanTable::from_requests(timelines).serialize(serializer)
}

/// The host and the blocked links of a fault that targets a role. They are known only after it has started.
#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct ResolvedFault {
    fault: usize,
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    host: HostId,
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    links: Vec<(HostId, HostId)>,
}

fn resolve_faults(run: &CompletedRun) -> Vec<ResolvedFault> {
    let mut resolved = Vec::new();
    for (index, span) in fault_spans(&run.trace) {
        if let Some(fault) = run.plan.faults().get(index)
            && let Some(role) = fault.kind.role()
            && let Some(host) = span.role_holders.get(role)
        {
            resolved.push(ResolvedFault {
                fault: index,
                host,
                links: blocked_links(&fault.kind, &run.plan.spec.topology, span.role_holders),
            });
        }
    }
    resolved
}

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
struct OverlapData {
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    from_ns: ScenarioTime,
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    until_ns: ScenarioTime,
    #[cfg_attr(test, ts(as = "schism_typescript::Foreign<_>"))]
    nodes: Vec<HostId>,
}

impl OverlapData {
    fn new(overlap: &LeaderOverlap) -> OverlapData {
        OverlapData {
            from_ns: overlap.from,
            until_ns: overlap.until,
            nodes: overlap.nodes.iter().collect(),
        }
    }
}
