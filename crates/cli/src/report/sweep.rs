//! The summary of a sweep.

use super::model::{Report, Text, on};
use super::outcome::{faults, messages};
use crate::campaign::Summary;
use schism::history::visible::visible;
use schism_viewer::style::{Tone, count};

/// A line for each kind of result: safety, liveness and availability are separate properties.
pub(crate) fn verdicts(summary: &Summary) -> Vec<(String, Tone)> {
    let mut lines = Vec::new();
    let mut is_limitation_seen = false;
    for (label, seeds, tolerated) in summary.verdicts() {
        let is_known = seeds > 0 && tolerated > 0;
        is_limitation_seen |= is_known;
        let limit = if is_known { format!(" (the scenario tolerates {tolerated})") } else { String::new() };
        let tone = match seeds {
            0 => Tone::Good,
            _ if seeds <= tolerated => Tone::Warn,
            _ => Tone::Bad,
        };
        lines.push((format!("{label}: {seeds}{limit}"), tone));
    }
    if let Some(tolerance) = summary.tolerate.as_ref().filter(|_| is_limitation_seen) {
        lines.push((format!("known limitation: {}", visible(&tolerance.because)), Tone::Warn));
    }
    let mut errors = Vec::new();
    if summary.panics + summary.hangs > 0 {
        errors.push(format!("{}, {}", count(summary.panics, "panic"), count(summary.hangs, "hang")));
    }
    if summary.deaths > 0 {
        errors.push(format!("{} ended their process", count(summary.deaths, "seed")));
    }
    if !summary.differing.is_empty() {
        errors.push(format!("{} not deterministic", count(summary.differing.len() as u64, "seed")));
    }
    if !errors.is_empty() {
        lines.push((format!("harness errors: {}", errors.join(", ")), Tone::Bad));
    }
    lines
}

impl Report for Summary {
    const KIND: &str = "sweep";

    fn describe(&self, text: &mut Text) {
        let seeds = |number| count(number, "seed");
        text.paragraph(None, format!("{} under {}, {}{}", self.scenario, self.system, seeds(self.seeds), on(self.sim)));
        verdicts(self).iter().for_each(|(line, tone)| text.item(*tone, line));
        let mut figure = |name: &str, value: String| {
            if !value.is_empty() {
                text.row(13, &format!("  {name}"), value);
            }
        };
        figure("failed", list("", self.checks.iter().map(|(check, n)| format!("{} in {}", check.name(), seeds(*n)))));
        let Summary { operations, acked, failed, unknown, conflicting_acks, lost_acked_writes, .. } = self;
        let harm = format!("{conflicting_acks} conflicting, {lost_acked_writes} lost");
        figure("operations", format!("{operations}: {acked} acknowledged, {failed} failed, {unknown} unknown, {harm}"));
        figure("messages", messages(&self.counters));
        figure("faults", format!("{}; {}", faults(&self.counters), count(self.leader_changes, "leader change")));
        let (met, never): (Vec<_>, Vec<_>) = self.situations.iter().partition(|(_, seeds)| **seeds > 0);
        let met = met.iter().map(|(situation, seeds)| format!("{} {seeds}", situation.name()));
        figure("situations", list("(seeds that met them) ", met));
        figure("never", list("", never.iter().map(|(situation, _)| situation.name().into())));
        let pairs = self.never_together.iter().map(|pair| pair.join(" + "));
        figure("apart", list("(kinds of fault never in one seed) ", pairs));
        if self.resumed > 0 {
            figure("resumed", format!("{} were in the file", seeds(self.resumed)));
        }
        let left = (self.not_run > 0).then(|| format!("{} did not run", seeds(self.not_run)));
        figure(
            "stopped",
            self.stopped.iter().map(|why| format!("by {why}")).chain(left).collect::<Vec<_>>().join("; "),
        );
        if self.compared > 0 && self.differing.is_empty() {
            let compared = seeds(self.compared);
            figure("sample", format!("{compared} alone in a process and after others in one: the same digests"));
        }
        if self.seeds == 0 {
            figure("result", "no seed ran, which proves nothing".into());
        }
        // A log does not say how long its sweep took.
        if self.wall_s > 0.0 {
            let Summary { wall_s, seeds_per_minute, jobs, nodes, hosts, profile, .. } = self;
            let time = format!("{:.0} simulated s in {wall_s:.1} s", self.simulated_now_s());
            let setup = format!("{jobs} at once, {nodes} nodes, {hosts} hosts, {profile}");
            figure("speed", format!("{time}, {seeds_per_minute:.0} seeds a minute ({setup})"));
        }
        if let Some(command) = &self.resume {
            text.line(format!("go on with: {command}"));
        }
    }
}

/// `lead` and the items, separated by commas; empty without items.
fn list(lead: &str, items: impl Iterator<Item = String>) -> String {
    let items: Vec<String> = items.collect();
    if items.is_empty() { String::new() } else { format!("{lead}{}", items.join(", ")) }
}
