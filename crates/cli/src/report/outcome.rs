//! The verdict and the figures of one run.

use super::model::{Report, Text, on};
use schism::check::{CheckName, Violation};
use schism::report::evidence::{SHOWN, certificates};
use schism::run::{Availability, Counters, Liveness, Outage, Outcome, Served, Verdict};
use schism_viewer::style::{Tone, count, seconds};
use std::cmp::Reverse;
use std::collections::BTreeSet;

impl Report for Outcome {
    const KIND: &str = "outcome";

    fn describe(&self, text: &mut Text) {
        let tone = match self.verdict {
            Verdict::Pass => Tone::Good,
            Verdict::Violation => Tone::Bad,
            Verdict::Inconclusive => Tone::Warn,
        };
        let title = format!("{} under {}, seed {}{}: ", self.scenario, self.system, self.seed, on(self.sim));
        text.entry(tone, &title, self.verdict.name(), 2);
        certificates(self, SHOWN, usize::MAX).iter().for_each(|certificate| text.item(Tone::Bad, certificate));
        self.inconclusive.iter().for_each(|reason| text.item(Tone::Warn, reason));
        let mut figure = |name: &str, value: String| text.row(17, &format!("  {name}"), value);
        figure("safety", safety(self));
        figure("liveness", liveness(self));
        if self.violates(CheckName::ConnectedMajority) {
            figure("availability", "unavailable despite a connected majority".into());
        }
        let Served { offered, served_in_time, late, unserved } = self.served("run");
        figure(
            "operations",
            format!("{offered} offered: {served_in_time} served in time, {late} late, {unserved} unserved"),
        );
        for (name, during) in [("in time", "run"), ("under faults", "settled")] {
            in_time(self, during).into_iter().for_each(|shares| figure(name, shares));
        }
        let nodes: Vec<String> = self.acks_by_node.iter().map(|(node, acks)| format!("{node} {acks}")).collect();
        figure("acked by node", nodes.join(", "));
        longest(&self.outages).into_iter().for_each(|found| figure("outage", outage(found)));
        let (moves, conflicts) = (count(self.leader_changes, "move"), count(self.conflicting_acks, "conflicting ack"));
        let lost = count(self.lost_acked_writes, "acked write");
        figure("primaries", format!("{moves} to another node, {conflicts}, {lost} lost"));
        if self.acting_primaries_overlap_s > 0.0 {
            let (leading_s, writing_s) = (self.acting_primaries_overlap_s, self.two_writers_s);
            figure("two leaders", format!("for {leading_s:.3} s; both acknowledged writes for {writing_s:.3} s"));
        }
        if !self.inapplicable.is_empty() {
            let names: Vec<&str> = self.inapplicable.iter().map(|check| check.name()).collect();
            figure("do not apply", names.join(", "));
        }
        figure("messages", messages(&self.counters));
        figure("faults", faults(&self.counters));
        figure("digest", self.digest.to_string());
    }
}

/// `violated: ` and the names of the failed checks; `None` if there are none.
fn violated<'a>(violations: impl Iterator<Item = &'a Violation>) -> Option<String> {
    let checks: BTreeSet<&str> = violations.map(|violation| violation.check.name()).collect();
    (!checks.is_empty()).then(|| format!("violated: {}", Vec::from_iter(checks).join(", ")))
}

fn safety(outcome: &Outcome) -> String {
    violated(outcome.safety_violations()).unwrap_or_else(|| "no violation found".into())
}

fn liveness(outcome: &Outcome) -> String {
    violated(outcome.liveness_violations()).unwrap_or_else(|| match (outcome.liveness, outcome.recovered_ms) {
        (Liveness::Failed, _) => "some client was not served again in time".into(),
        (_, Some(ms)) => format!("every site was served again {} after the faults", seconds(ms * 1_000_000)),
        (Liveness::Ok, None) => "live".into(),
        (Liveness::NotRequired, None) => "no quorum was left, so nothing is required".into(),
    })
}

/// The longest few.
fn longest(outages: &[Outage]) -> Vec<&Outage> {
    let mut longest: Vec<&Outage> = outages.iter().collect();
    longest.sort_by_key(|outage| Reverse(outage.during_ms.max(outage.after_ms)));
    longest.truncate(SHOWN);
    longest.sort_by_key(|outage| outage.from_ms);
    longest
}

/// For how long nobody could write, during a fault and after it.
fn outage(outage: &Outage) -> String {
    let Outage { fault, from_ms, during_ms, after_ms } = outage;
    let [from, during, after] = [from_ms, during_ms, after_ms].map(|ms| seconds(ms * 1_000_000));
    format!("{during} during {fault} at {from}, {after} after it")
}

/// The share that each site was served in time in a period; the period is named unless it is the whole run.
fn in_time(outcome: &Outcome, during: &str) -> Option<String> {
    let periods = || outcome.availability.iter().filter(|found| found.during == during && found.served.offered > 0);
    let window = periods().next()?;
    let site =
        |found: &Availability| format!("{} {} of {}", found.site, found.served.served_in_time, found.served.offered);
    let sites = periods().map(site).collect::<Vec<_>>().join(", ");
    let (from, until) = (seconds(window.from_ms * 1_000_000), seconds(window.until_ms * 1_000_000));
    Some(match during {
        "run" => sites,
        _ => format!("in time {sites} (three election time-outs on, {from} to {until})"),
    })
}

/// What happened to messages, in a run or a sweep.
pub(super) fn messages(counters: &Counters) -> String {
    format!(
        "{} sent, {} dropped, {} reordered, {} handled twice",
        counters.messages_sent, counters.messages_dropped, counters.messages_reordered, counters.messages_duplicated
    )
}

/// What happened to links and processes, in a run or a sweep.
pub(super) fn faults(counters: &Counters) -> String {
    format!(
        "{} ({} one-way), {}, {}, {} power losses",
        count(counters.cuts, "cut"),
        counters.one_way_cuts,
        count(counters.crashes, "kill"),
        count(counters.pauses, "pause"),
        counters.power_losses
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_viewer::Style;

    #[test]
    fn a_violation_is_named_with_its_evidence() {
        let outcome = crate::fixture::failing().outcome;
        let text = outcome.to_text(Style::PLAIN);
        assert!(text.contains(&outcome.digest.to_string()) && text.lines().all(|line| line.len() <= 80), "{text}");
        snapbox::assert_data_eq!(text, snapbox::file!["snapshots/outcome.txt"]);
    }
}
