//! One run, for a terminal.

use super::evidence::{SHOWN, certificates};
use crate::check::{CheckName, Violation};
use crate::run::{Availability, Counters, Liveness, Outage, Outcome, Verdict};
use schism_viewer::style::{Style, Tone, WIDTH, count, hang, on, seconds, wrap};
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// The verdict and the figures of one run, in at most 80 columns.
pub fn outcome(outcome: &Outcome, style: Style) -> String {
    let (tone, verdict) = match outcome.verdict {
        Verdict::Pass => (Tone::Good, "pass"),
        Verdict::Violation => (Tone::Bad, "violation"),
        Verdict::Inconclusive => (Tone::Warn, "inconclusive"),
    };
    let Outcome { scenario, system, seed, .. } = outcome;
    let mut lines =
        vec![format!("{scenario} under {system}, seed {seed}{}: {}", on(outcome.sim), style.paint(tone, verdict))];
    for text in certificates(outcome, SHOWN, usize::MAX) {
        lines.push(format!("  {}", style.paint(Tone::Bad, &wrap(&text, WIDTH - 2, 4))));
    }
    for why in &outcome.inconclusive {
        lines.push(format!("  {}", style.paint(Tone::Warn, &wrap(why, WIDTH - 2, 4))));
    }
    let counters = &outcome.counters;
    let all = outcome.served("run");
    let mut figure = |name: &str, text: String| lines.push(hang(&format!("  {name:<15}"), &text, 17));
    figure("safety", safety(outcome));
    figure("liveness", liveness(outcome));
    if outcome.violates(CheckName::ConnectedMajority) {
        figure("availability", "unavailable despite a connected majority".into());
    }
    figure(
        "operations",
        format!(
            "{} offered: {} served in time, {} late, {} unserved",
            all.offered, all.served_in_time, all.late, all.unserved
        ),
    );
    for (name, during) in [("in time", "run"), ("under faults", "settled")] {
        if let Some(text) = in_time(outcome, during) {
            figure(name, text);
        }
    }
    let nodes: Vec<String> = outcome.acks_by_node.iter().map(|(node, acks)| format!("{node} {acks}")).collect();
    figure("acked by node", nodes.join(", "));
    longest(&outcome.outages).into_iter().for_each(|found| figure("outage", outage(found)));
    figure(
        "primaries",
        format!(
            "{} to another node, {}, {} lost",
            count(outcome.leader_changes, "move"),
            count(outcome.conflicting_acks, "conflicting ack"),
            count(outcome.lost_acked_writes, "acked write")
        ),
    );
    if outcome.acting_primaries_overlap_s > 0.0 {
        let (leading_s, writing_s) = (outcome.acting_primaries_overlap_s, outcome.two_writers_s);
        figure("two leaders", format!("for {leading_s:.3} s; both acknowledged writes for {writing_s:.3} s"));
    }
    if !outcome.inapplicable.is_empty() {
        let names: Vec<&str> = outcome.inapplicable.iter().map(|check| check.name()).collect();
        figure("do not apply", names.join(", "));
    }
    figure("messages", messages(counters));
    figure("faults", faults(counters));
    figure("digest", outcome.digest.to_string());
    style.plain_text(&(lines.join("\n") + "\n"))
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
pub fn messages(counters: &Counters) -> String {
    format!(
        "{} sent, {} dropped, {} reordered, {} handled twice",
        counters.messages_sent, counters.messages_dropped, counters.messages_reordered, counters.messages_duplicated
    )
}

/// What happened to links and processes, in a run or a sweep.
pub fn faults(counters: &Counters) -> String {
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
    use crate::report::sample;

    #[test]
    fn a_violation_is_named_with_its_evidence() {
        let run = sample::run(&sample::scenario(), "dual-primary", 7);
        let text = outcome(&run.outcome, Style::PLAIN);
        assert!(
            text.starts_with("split-brain under dual-primary, seed 7 on turmoil: violation\n  split_brain"),
            "{text}"
        );
        assert!(text.contains("safety         violated: split_brain\n  liveness       every site"), "{text}");
        assert!(text.contains("two leaders    for 10.900 s; both acknowledged writes for 10.700 s"), "{text}");
        assert!(text.contains(&run.outcome.digest.to_string()));
        assert!(text.lines().all(|line| line.len() <= WIDTH), "{text}");
    }
}
