//! The report of one run: its verdict and metrics.

use super::comparison_rows::{describe_occurrence, describe_two_writers};
use super::report_trait::{Report, TextBuilder, simulator_suffix};
use schism_core::check::CheckName;
use schism_core::history::text_escaping::escape_control_chars;
use schism_core::report::availability::{
    self, describe_period, describe_site, format_served, format_short_seconds, main_period,
};
use schism_core::report::violation_text::{MAX_CERTIFICATES_SHOWN, format_certificates, format_properties};
use schism_core::run::{CompletedRun, OperationCounts, RunCounters, RunOutcome, Verdict, WriteOutage};
use schism_core::trace::EventKind;
use schism_viewer::terminal_style::{Highlight, format_seconds, pluralize};
use serde::{Serialize, Serializer};
use std::cmp::Reverse;

/// The column at which the value of a metric starts.
const VALUE_COLUMN: usize = 17;
/// The largest number of operations that are listed as evidence. `replay --log` marks all of them.
const MAX_OPERATIONS_SHOWN: usize = 8;

/// The report of one run. Its JSON form is the run's [`RunOutcome`].
pub struct RunReport<'a>(pub &'a CompletedRun);

impl Serialize for RunReport<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.outcome.serialize(serializer)
    }
}

impl Report for RunReport<'_> {
    const KIND: &'static str = "outcome";

    fn write_text(&self, text: &mut TextBuilder) {
        let (run, outcome) = (self.0, &self.0.outcome);
        let highlight = match outcome.verdict {
            Verdict::Pass => Highlight::Good,
            Verdict::Violation => Highlight::Bad,
            Verdict::Inconclusive => Highlight::Warn,
        };
        let RunOutcome { scenario, system, seed, sim, .. } = outcome;
        let title = format!("{scenario} under {system}, seed {seed}{}: ", simulator_suffix(*sim));
        text.prefixed_paragraph(highlight, &title, outcome.verdict.name(), 2);
        for certificate in format_certificates(outcome, MAX_CERTIFICATES_SHOWN, usize::MAX) {
            text.certificate("  ", &certificate);
        }
        outcome.inconclusive.iter().for_each(|reason| text.list_item(Highlight::Warn, reason));
        let mut metric = |name: &str, value: String| text.row(VALUE_COLUMN, &format!("  {name}"), value);
        describe_evidence(run).into_iter().for_each(|operations| metric("evidence", operations));
        outcome.system_version.iter().for_each(|version| metric("version", version.clone()));
        for rows in format_properties(&outcome.properties).chunk_by(|(left, _), (right, _)| left == right) {
            metric(&rows[0].0, rows[0].1.clone());
            rows[1..].iter().for_each(|(_, properties)| metric("", properties.clone()));
        }
        let period = main_period(run);
        metric("availability", describe_period(run, period));
        for entry in availability::sites(run, period) {
            metric("", format!("{}: {}", describe_site(run, &entry.site), format_served(entry.served)));
        }
        metric("", availability::definition(run));
        metric("requests", describe_requests(run));
        let nodes: Vec<String> = outcome.acks_by_node.iter().map(|(node, acks)| format!("{acks} by {node}")).collect();
        metric("served", nodes.join(", "));
        if outcome.properties.0.contains_key(&CheckName::LostWrite) {
            let RunOutcome { lost_acked_writes: lost, conflicting_acks: conflicting, .. } = outcome;
            metric("writes", format!("{lost} acknowledged but lost, {conflicting} conflicting"));
        }
        longest_outages(&outcome.outages).into_iter().for_each(|found| metric("write stall", describe_outage(found)));
        if run.trace.events.iter().any(|event| matches!(event.kind, EventKind::Role { .. })) {
            metric("leaders", describe_leaders(run));
        }
        metric("messages", format_message_counters(&outcome.counters));
        metric("faults", format_fault_counters(&outcome.counters));
        outcome
            .exits
            .iter()
            .take(MAX_CERTIFICATES_SHOWN)
            .for_each(|exit| metric("exit", exit.split("; its last output").next().unwrap_or_default().into()));
        for (name, is_met) in [("covered", true), ("not covered", false)] {
            let messages = outcome.sometimes.iter().filter(|(_, count)| (**count > 0) == is_met);
            let messages: Vec<_> = messages.map(|(message, _)| escape_control_chars(message)).collect();
            Some(messages.join("; ")).filter(|text| !text.is_empty()).into_iter().for_each(|text| metric(name, text));
        }
        if outcome.verdict != Verdict::Pass && !outcome.refused_calls.is_empty() {
            let calls = Vec::from_iter(outcome.refused_calls.iter().cloned()).join(", ");
            metric("simulator", format!("refused these system calls, which it does not implement: {calls}"));
        }
        if outcome.hardware_randomness {
            metric(
                "simulator",
                "cannot hide `rdrand` from a program on this processor; the seed does not control it".into(),
            );
        }
        metric("digest", outcome.digest.to_string());
    }
}

/// Lists the operations in the first certificate of `linearizability`, whose sentence names neither keys nor nodes.
fn describe_evidence(run: &CompletedRun) -> Option<String> {
    let violation = run.outcome.violations.iter().find(|violation| violation.check == CheckName::Linearizability)?;
    let cited = run.history.operations.iter().filter(|op| violation.certificate.operations.contains(&op.id));
    let texts = Vec::from_iter(cited.take(MAX_OPERATIONS_SHOWN).map(|operation| {
        let request = run.requests.get(&operation.id).cloned().unwrap_or_else(|| operation.op.to_string());
        let node = operation.acknowledger().map(|by| format!(" at {}", run.trace.name(by.node)));
        format!("#{} {request}{}", operation.id, node.unwrap_or_default())
    }));
    (!texts.is_empty()).then(|| format!("the first linearizability violation cites {}", texts.join(", ")))
}

/// Returns the longest outages, at most [`MAX_CERTIFICATES_SHOWN`], in chronological order.
fn longest_outages(outages: &[WriteOutage]) -> Vec<&WriteOutage> {
    let mut longest: Vec<&WriteOutage> = outages.iter().collect();
    // Simultaneous faults of one kind, such as the two directions of a link, cause one outage.
    longest.dedup();
    longest.sort_by_key(|outage| Reverse(outage.during_ms.max(outage.after_ms)));
    longest.truncate(MAX_CERTIFICATES_SHOWN);
    longest.sort_by_key(|outage| outage.from_ms);
    longest
}

/// Describes how long writes were unavailable during and after a fault.
fn describe_outage(outage: &WriteOutage) -> String {
    let WriteOutage { fault, from_ms, during_ms, after_ms } = outage;
    let [during, after] = [during_ms, after_ms].map(|ms| format_seconds(ms * 1_000_000));
    format!("{during} during {fault} at {}, {after} after it ended", format_short_seconds(*from_ms))
}

fn describe_requests(run: &CompletedRun) -> String {
    let OperationCounts { offered, served_in_time, late, unserved } = run.outcome.operation_counts("run");
    let deadline = availability::deadline(run);
    format!("{offered} in all: {served_in_time} served within {deadline}, {late} late, {unserved} never")
}

fn describe_leaders(run: &CompletedRun) -> String {
    let mut text = pluralize(run.outcome.leader_changes, "change");
    if run.outcome.leader_overlap_s > 0.0 {
        text += &format!("; two nodes claimed to lead {}", describe_occurrence(run.outcome.leader_overlap_s));
        text += &match describe_two_writers(run) {
            Some(occurrence) => format!(", and both served writes {occurrence}"),
            None => ", but only one at a time served writes".into(),
        };
    }
    text
}

/// Formats the message counters of a run or sweep.
pub(super) fn format_message_counters(counters: &RunCounters) -> String {
    if counters.segments_sent == counters.messages_sent && counters.messages_sent > 0 {
        return format!("{} TCP segments, which faults delay until they are retransmitted", counters.segments_sent);
    }
    format!(
        "{} sent, {} dropped, {} reordered, {} duplicated",
        counters.messages_sent, counters.messages_dropped, counters.messages_reordered, counters.messages_duplicated
    )
}

/// Formats the fault counters of a run or sweep.
pub(super) fn format_fault_counters(counters: &RunCounters) -> String {
    format!(
        "{} ({} one-way), {}, {}, {}",
        pluralize(counters.partitions, "partition"),
        counters.one_way_partitions,
        pluralize(counters.crashes, "crash"),
        pluralize(counters.pauses, "pause"),
        pluralize(counters.power_losses, "power loss")
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_viewer::TerminalStyle;

    #[test]
    fn violation_is_reported_with_evidence() {
        let run = crate::test_fixtures::failing_run();
        let text = RunReport(&run).to_text(TerminalStyle::PLAIN);
        assert!(text.contains(&run.outcome.digest.to_string()) && text.lines().all(|line| line.len() <= 80), "{text}");
        snapbox::assert_data_eq!(text, snapbox::file!["snapshots/outcome.txt"]);
    }
}
