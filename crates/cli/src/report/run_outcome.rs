//! The report of one run: its verdict and metrics.

use super::report_trait::{Report, TextBuilder, simulator_suffix};
use schism::check::{CheckName, Violation};
use schism::report::violation_text::{MAX_CERTIFICATES_SHOWN, format_certificates};
use schism::run::{LivenessResult, OperationCounts, RunCounters, RunOutcome, SiteAvailability, Verdict, WriteOutage};
use schism_viewer::terminal_style::{Highlight, format_seconds, pluralize};
use std::cmp::Reverse;
use std::collections::BTreeSet;

impl Report for RunOutcome {
    const KIND: &str = "outcome";

    fn write_text(&self, text: &mut TextBuilder) {
        let highlight = match self.verdict {
            Verdict::Pass => Highlight::Good,
            Verdict::Violation => Highlight::Bad,
            Verdict::Inconclusive => Highlight::Warn,
        };
        let title =
            format!("{} under {}, seed {}{}: ", self.scenario, self.system, self.seed, simulator_suffix(self.sim));
        text.prefixed_paragraph(highlight, &title, self.verdict.name(), 2);
        format_certificates(self, MAX_CERTIFICATES_SHOWN, usize::MAX)
            .iter()
            .for_each(|certificate| text.list_item(Highlight::Bad, certificate));
        self.inconclusive.iter().for_each(|reason| text.list_item(Highlight::Warn, reason));
        let mut metric = |name: &str, value: String| text.row(17, &format!("  {name}"), value);
        self.system_version.iter().for_each(|version| metric("version", version.clone()));
        metric("safety", describe_safety(self));
        metric("liveness", describe_liveness(self));
        if self.violates(CheckName::ConnectedMajority) {
            metric("availability", "unavailable despite a connected majority".into());
        }
        let OperationCounts { offered, served_in_time, late, unserved } = self.operation_counts("run");
        metric(
            "operations",
            format!("{offered} offered: {served_in_time} served in time, {late} late, {unserved} unserved"),
        );
        for (name, period) in [("in time", "run"), ("under faults", "settled")] {
            describe_served_in_time(self, period).into_iter().for_each(|served| metric(name, served));
        }
        let nodes: Vec<String> = self.acks_by_node.iter().map(|(node, acks)| format!("{node} {acks}")).collect();
        metric("acked by node", nodes.join(", "));
        longest_outages(&self.outages).into_iter().for_each(|found| metric("outage", describe_outage(found)));
        let (changes, conflicts) =
            (pluralize(self.leader_changes, "leader change"), pluralize(self.conflicting_acks, "conflicting ack"));
        let lost = pluralize(self.lost_acked_writes, "acked write");
        metric("leaders", format!("{changes}, {conflicts}, {lost} lost"));
        if self.leader_overlap_s > 0.0 {
            let (leading_s, writing_s) = (self.leader_overlap_s, self.two_writers_s);
            metric("two leaders", format!("for {leading_s:.3} s; both acknowledged writes for {writing_s:.3} s"));
        }
        if !self.inapplicable.is_empty() {
            let names: Vec<&str> = self.inapplicable.iter().map(|check| check.name()).collect();
            metric("not applicable", names.join(", "));
        }
        metric("messages", format_message_counters(&self.counters));
        metric("faults", format_fault_counters(&self.counters));
        metric("digest", self.digest.to_string());
    }
}

/// Returns `violated: ` followed by the names of the failed checks, or `None` if there are none.
fn format_violated_checks<'a>(violations: impl Iterator<Item = &'a Violation>) -> Option<String> {
    let checks: BTreeSet<&str> = violations.map(|violation| violation.check.name()).collect();
    (!checks.is_empty()).then(|| format!("violated: {}", Vec::from_iter(checks).join(", ")))
}

fn describe_safety(outcome: &RunOutcome) -> String {
    format_violated_checks(outcome.safety_violations()).unwrap_or_else(|| "no violation found".into())
}

fn describe_liveness(outcome: &RunOutcome) -> String {
    format_violated_checks(outcome.liveness_violations()).unwrap_or_else(|| {
        match (outcome.liveness, outcome.recovered_ms) {
            (LivenessResult::Failed, _) => "a client was not served in time after the faults".into(),
            (_, Some(ms)) => format!("every site was served again {} after the faults", format_seconds(ms * 1_000_000)),
            (LivenessResult::Ok, None) => "live".into(),
            (LivenessResult::NotRequired, None) => "not required, because no quorum remained".into(),
        }
    })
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
    let [from, during, after] = [from_ms, during_ms, after_ms].map(|ms| format_seconds(ms * 1_000_000));
    format!("{during} during {fault} at {from}, {after} after it")
}

/// Describes how many requests from each site were served in time during `period`. The description includes the
/// period's start and end, unless the period is the entire run.
fn describe_served_in_time(outcome: &RunOutcome, period: &str) -> Option<String> {
    let periods = || outcome.availability.iter().filter(|entry| entry.during == period && entry.served.offered > 0);
    let window = periods().next()?;
    let site = |entry: &SiteAvailability| {
        format!("{} {} of {}", entry.site, entry.served.served_in_time, entry.served.offered)
    };
    let sites = periods().map(site).collect::<Vec<_>>().join(", ");
    let (from, until) = (format_seconds(window.from_ms * 1_000_000), format_seconds(window.until_ms * 1_000_000));
    Some(match period {
        "run" => sites,
        _ => format!("served in time: {sites} (excluding the first three election timeouts; {from} to {until})"),
    })
}

/// Formats the message counters of a run or sweep.
pub(super) fn format_message_counters(counters: &RunCounters) -> String {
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
        let outcome = crate::test_fixtures::failing_run().outcome;
        let text = outcome.to_text(TerminalStyle::PLAIN);
        assert!(text.contains(&outcome.digest.to_string()) && text.lines().all(|line| line.len() <= 80), "{text}");
        snapbox::assert_data_eq!(text, snapbox::file!["snapshots/outcome.txt"]);
    }
}
