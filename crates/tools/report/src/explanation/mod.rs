//! The explanation of a failure on one screen: the broken rule, the steps that led there, and the logs of the nodes.
//!
//! It is derived from the trace and the history alone, so it exists for every system. A system that records no log has
//! no table of logs. The terminal and the HTML viewer show the same data.

mod log_table;
mod steps;

pub use log_table::LogTable;
pub use steps::Step;

use crate::text::split_certificate;
use schism_checks::history::Operation;
use schism_checks::{Certificate, Violation};
use schism_run::CompletedRun;
use schism_trace::kv::RequestId;
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, HostId, HostSet};
use serde::Serialize;
use std::collections::BTreeMap;

/// The explanation of the most specific violation of a run.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct Explanation<'a> {
    /// The violation.
    #[serde(skip)]
    pub violation: &'a Violation,
    /// The rule that it breaks, with its source.
    pub rule: &'static str,
    /// The faults, elections and operations that matter most, in order of time.
    pub steps: Vec<Step>,
    /// The faults and cited operations for which `steps` has no room, such as `3 earlier faults`.
    pub omitted: Option<String>,
    /// The logs of the nodes concerned, just before the violation.
    pub logs: Option<LogTable>,
}

impl<'a> Explanation<'a> {
    /// Explains the failure of `run`, or returns `None` if it has no violation.
    pub fn from_run(run: &'a CompletedRun) -> Option<Explanation<'a>> {
        let violation = run.outcome.violations.first()?;
        let context = ViolationContext::new(run, violation);
        let (steps, omitted) = steps::select(&context);
        Some(Explanation {
            violation,
            rule: violation.check.rule(),
            steps,
            omitted,
            logs: LogTable::new(&context),
        })
    }
}

/// The part of a run that precedes a violation.
struct ViolationContext<'a> {
    run: &'a CompletedRun,
    /// The time of the violation.
    at: ScenarioTime,
    /// The events before the violation.
    earlier_events: &'a [Event],
    /// The event that broke the rule, if the certificate names one.
    violating_event: Option<&'a Event>,
    /// The operations that the certificate cites.
    cited: Vec<&'a Operation>,
    /// The nodes that the certificate names or that served those operations, or else all nodes.
    nodes: HostSet,
    /// The nodes that the sentence of the certificate names.
    named_nodes: HostSet,
    operations: BTreeMap<RequestId, &'a Operation>,
}

/// Returns the nodes that `certificate` names or that acknowledged a `cited` operation, or all if there are none.
fn concerned_nodes(run: &CompletedRun, certificate: &Certificate, cited: &[&Operation]) -> HostSet {
    let all_nodes: HostSet = run.trace.node_ids().collect();
    let acknowledgers = cited
        .iter()
        .filter_map(|operation| Some(operation.acknowledger()?.node));
    let hosts: HostSet = certificate.nodes.iter().copied().chain(acknowledgers).collect();

    let nodes = hosts.intersection(all_nodes);
    if nodes.is_empty() { all_nodes } else { nodes }
}

/// Returns the nodes whose names are words of the sentence that explains `certificate`. A reader looks for these, whether or
/// not they are to blame.
fn named_nodes(run: &CompletedRun, certificate: &Certificate) -> HostSet {
    let text = certificate.to_string();
    let (sentence, _output) = split_certificate(&text);
    let words: Vec<&str> = sentence.split(|c: char| !c.is_alphanumeric()).collect();
    let is_named = |node: &HostId| words.contains(&run.trace.name(*node));
    run.trace.node_ids().filter(is_named).collect()
}

impl<'a> ViolationContext<'a> {
    fn new(run: &'a CompletedRun, Violation { certificate, .. }: &Violation) -> ViolationContext<'a> {
        let events = &run.trace.events;
        let end_of_run = events.last().map_or(ScenarioTime::ZERO, |event| event.time);
        let at = certificate.at.unwrap_or(end_of_run);

        // If the certificate names no event, all events up to the time of the violation count as earlier.
        let violating_index = events.iter().position(|event| Some(event.id()) == certificate.event);
        let earlier_count = violating_index.unwrap_or_else(|| events.partition_point(|event| event.time <= at));

        let history = &run.history.operations;
        let cited: Vec<_> = history
            .iter()
            .filter(|operation| certificate.operations.contains(&operation.id))
            .collect();
        let nodes = concerned_nodes(run, certificate, &cited);

        ViolationContext {
            run,
            at,
            earlier_events: &events[..earlier_count],
            violating_event: violating_index.map(|index| &events[index]),
            cited,
            nodes,
            named_nodes: named_nodes(run, certificate),
            operations: history
                .iter()
                .map(|operation| (operation.request_id, operation))
                .collect(),
        }
    }

    /// Names an operation, as in `#3 put k0=3`. A probe has a large ID and value, which matter only if it is cited.
    fn name_operation(&self, operation: &Operation) -> String {
        let request = operation.describe_request();
        if !self.run.plan.is_probe(operation) {
            format!("#{} {request}", operation.id)
        } else if self.cited.contains(&operation) || !operation.is_update() || operation.call.is_some() {
            format!("probe {request}")
        } else {
            format!("probe write {}", operation.key())
        }
    }
}
