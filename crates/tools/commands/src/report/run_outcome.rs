//! The report of one run: its verdict and metrics.

use super::leadership::{MIN_DURATION_S, describe_occurrence, has_two_writers};
use super::report_trait::Report;
use schism_checks::history::text_escaping::escape_control_chars;
use schism_checks::{CheckName, Verdict, format_seconds};
use schism_report::availability::{
    self, describe_period, describe_site, format_served, format_short_seconds, main_period,
};
use schism_report::failure::{summarize_exit, write_failure, write_metric, write_simulator_limits, write_verdict};
use schism_report::terminal_style::{Highlight, pluralize};
use schism_report::text::TextBuilder;
use schism_report::violation_text::{MAX_CERTIFICATES_SHOWN, format_certificates, format_properties};
use schism_run::cluster_state::reports_roles;
use schism_run::{CompletedRun, OperationCounts, RunCounters, RunOutcome, ServerMessages, WriteOutage};
use schism_search::tally::group_by_reason;
use serde::{Serialize, Serializer};
use std::cmp::Reverse;
use std::fmt::Display;
use std::time::Duration;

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
        let run = self.0;
        write_verdict(run, text);
        for certificate in format_certificates(&run.outcome, 1, usize::MAX).iter().skip(1) {
            text.certificate("  ", certificate);
        }
        for reason in &run.outcome.inconclusive {
            text.list_item(Highlight::Warn, reason);
        }

        write_metrics(run, text);
        write_simulator_limits(&run.outcome, text);
        write_metric(text, "digest", run.outcome.digest.to_string());
    }
}

/// The report of a run with a violation. Unlike a [`RunReport`], it omits the metrics.
pub struct FailureReport<'a>(pub &'a CompletedRun);

impl Serialize for FailureReport<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.outcome.serialize(serializer)
    }
}

impl Report for FailureReport<'_> {
    const KIND: &'static str = RunReport::KIND;

    fn write_text(&self, text: &mut TextBuilder) {
        write_failure(self.0, text);
    }
}

fn write_metrics(run: &CompletedRun, text: &mut TextBuilder) {
    let outcome = &run.outcome;
    if let Some(version) = &outcome.system_version {
        write_metric(text, "version", version);
    }
    write_properties(outcome, text);
    write_availability(run, text);
    write_requests(run, text);

    if reports_roles(&run.trace) {
        write_metric(text, "leaders", describe_leaders(run));
    }
    let all_messages = format_message_counters(&outcome.counters);
    let server_messages = outcome.server_messages.map(describe_server_messages);
    write_rows(text, "messages", all_messages.into_iter().chain(server_messages));
    write_rows(text, "faults", format_fault_counters(&outcome.counters));
    write_rows(
        text,
        "exit",
        run.exits.iter().take(MAX_CERTIFICATES_SHOWN).map(summarize_exit),
    );

    write_coverage(outcome, text);
}

fn describe_server_messages(messages: ServerMessages) -> String {
    let ServerMessages {
        sent,
        operations,
        per_operation,
    } = messages;
    let operations = pluralize(operations, "operation");
    format!("{per_operation:.2} per operation between servers ({sent} for {operations})")
}

/// Appends a row for each value. Only the first has the name.
fn write_rows(text: &mut TextBuilder, name: &str, values: impl IntoIterator<Item = String>) {
    for (index, value) in values.into_iter().enumerate() {
        let label = if index == 0 { name } else { "" };
        write_metric(text, label, value);
    }
}

/// Appends the properties by status, and the features and faults that a passing run has not tested.
fn write_properties(outcome: &RunOutcome, text: &mut TextBuilder) {
    let mut previous_status = None;
    for (status, properties) in &format_properties(&outcome.properties) {
        let label = if previous_status == Some(status) { "" } else { status };
        write_metric(text, label, properties);
        previous_status = Some(status);
    }

    if outcome.verdict == Verdict::Pass {
        let features = group_by_reason(&outcome.untested_features);
        let faults = group_by_reason(&outcome.untested_faults);
        for line in features.iter().chain(&faults) {
            write_metric(text, "not tested", escape_control_chars(line));
        }
    }
}

fn write_availability(run: &CompletedRun, text: &mut TextBuilder) {
    if run.outcome.operation_counts("run").offered == 0 {
        return;
    }

    let period = main_period(run);
    write_metric(text, "availability", describe_period(run, period));
    for entry in availability::sites(run, period) {
        let site = describe_site(run, &entry.site);
        write_metric(text, "", format!("{site}: {}", format_served(entry.served)));
    }
    write_metric(text, "", availability::definition(run));
}

fn write_requests(run: &CompletedRun, text: &mut TextBuilder) {
    let outcome = &run.outcome;
    write_metric(text, "requests", describe_requests(run));

    let served = outcome
        .acks_by_node
        .iter()
        .map(|(node, acks)| (*acks, format!("by {node}")));
    write_rows(text, "served", format_counts(served));

    let checks_lost_writes = outcome.properties.0.contains_key(&CheckName::LostWrite);
    if checks_lost_writes {
        let anomalies = [
            (outcome.lost_acked_writes, "acknowledged but lost"),
            (outcome.conflicting_acks, "conflicting"),
        ];
        write_rows(text, "writes", format_counts(anomalies));
    }

    let outages = longest_outages(&outcome.outages);
    write_rows(text, "write stall", outages.into_iter().map(describe_outage));
}

fn write_coverage(outcome: &RunOutcome, text: &mut TextBuilder) {
    let mut covered = Vec::new();
    let mut uncovered = Vec::new();
    for (message, count) in &outcome.sometimes {
        if *count > 0 {
            covered.push(escape_control_chars(message));
        } else {
            uncovered.push(escape_control_chars(message));
        }
    }

    if !covered.is_empty() {
        write_metric(text, "covered", covered.join("; "));
    }
    if !uncovered.is_empty() {
        write_metric(text, "not covered", uncovered.join("; "));
    }
}

/// Returns the longest outages, at most [`MAX_CERTIFICATES_SHOWN`], in chronological order.
fn longest_outages(outages: &[WriteOutage]) -> Vec<&WriteOutage> {
    let mut longest: Vec<&WriteOutage> = outages.iter().collect();
    // Simultaneous faults of one kind, such as the two directions of a link, cause one outage.
    longest.dedup();
    longest.sort_by_key(|outage| Reverse(outage.during_ms.max(outage.after_ms.unwrap_or(0))));
    longest.truncate(MAX_CERTIFICATES_SHOWN);
    longest.sort_by_key(|outage| outage.from_ms);
    longest
}

/// Describes how long writes were unavailable during and after a fault.
fn describe_outage(outage: &WriteOutage) -> String {
    let from = format_short_seconds(outage.from_ms);
    let during = format_seconds(Duration::from_millis(outage.during_ms));
    let mut text = format!("{during} during {} at {from}", outage.fault);
    if let Some(after_ms) = outage.after_ms {
        text += &format!(", {} after it ended", format_seconds(Duration::from_millis(after_ms)));
    }
    text
}

fn describe_requests(run: &CompletedRun) -> String {
    let OperationCounts {
        offered,
        served_in_time,
        late,
        unserved,
    } = run.outcome.operation_counts("run");
    if offered == 0 {
        let probes = run
            .history
            .operations
            .iter()
            .filter(|operation| run.plan.is_probe(operation))
            .count();
        return format!("none from the script, and {}", pluralize(probes as u64, "probe"));
    }

    let deadline = availability::deadline(run);
    let in_time = format!("{offered} in all: {served_in_time} served within {deadline}");
    match format_counts([(late, "late"), (unserved, "never")]) {
        Some(others) => format!("{in_time}, {others}"),
        None => in_time,
    }
}

fn describe_leaders(run: &CompletedRun) -> String {
    let mut text = pluralize(run.outcome.leader_changes, "change");
    if run.outcome.leader_overlap_s > 0.0 {
        text += &format!(
            "; two nodes claimed to lead {}",
            describe_occurrence(run.outcome.leader_overlap_s)
        );
        text += if has_two_writers(run) {
            ", and both served writes"
        } else {
            ", without split-brain"
        };
        if run.outcome.two_writers_s >= MIN_DURATION_S {
            text += &format!(" {}", describe_occurrence(run.outcome.two_writers_s));
        }
    }
    text
}

/// Lists the counts other than zero, each followed by its label. Returns `None` if all are zero.
pub(super) fn format_counts(counts: impl IntoIterator<Item = (u64, impl Display)>) -> Option<String> {
    let nonzero = counts.into_iter().filter(|(count, _)| *count > 0);
    let items: Vec<String> = nonzero.map(|(count, label)| format!("{count} {label}")).collect();
    (!items.is_empty()).then(|| items.join(", "))
}

/// Formats the message counters of a run or sweep. Returns `None` if all are zero.
pub(super) fn format_message_counters(counters: &RunCounters) -> Option<String> {
    if counters.segments_sent == counters.messages_sent && counters.messages_sent > 0 {
        let segments = counters.segments_sent;
        return Some(format!(
            "{segments} TCP segments, which faults delay until they are retransmitted"
        ));
    }

    format_counts([
        (counters.messages_sent, "sent"),
        (counters.messages_dropped, "dropped"),
        (counters.messages_reordered, "reordered"),
        (counters.messages_duplicated, "duplicated"),
    ])
}

/// Formats the fault counters of a run or sweep. Returns `None` if all are zero.
pub(super) fn format_fault_counters(counters: &RunCounters) -> Option<String> {
    let mut items = Vec::new();
    if counters.partitions > 0 {
        let mut partitions = pluralize(counters.partitions, "partition");
        if counters.one_way_partitions > 0 {
            partitions += &format!(" ({} one-way)", counters.one_way_partitions);
        }
        items.push(partitions);
    }

    for (count, noun) in [
        (counters.crashes, "crash"),
        (counters.pauses, "pause"),
        (counters.power_losses, "power loss"),
    ] {
        if count > 0 {
            items.push(pluralize(count, noun));
        }
    }
    (!items.is_empty()).then(|| items.join(", "))
}
