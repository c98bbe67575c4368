//! The summary of a sweep, as text or JSON.

use super::exit::Failure;
use super::terminal::Terminal;
use crate::campaign::Summary;
use schism::history::visible::visible;
use schism::report::json;
use schism::report::outcome::{faults, messages};
use schism_viewer::style::{Style, Tone, count, hang, on};
use serde::Serialize;

/// A summary, and how much it proves if nothing failed.
#[derive(Serialize)]
struct Worth<'a> {
    #[serde(flatten)]
    summary: &'a Summary,
    #[serde(skip_serializing_if = "Option::is_none")]
    resume: Option<&'a str>,
}

/// Prints the summary, and the command that goes on with the sweep.
pub fn print(summary: &Summary, resume: Option<&str>, terminal: &mut Terminal) -> Result<(), Failure> {
    if terminal.json {
        return terminal.line(&json::line("sweep", Worth { summary, resume }));
    }
    terminal.print(&text(summary, terminal.style))?;
    resume.map_or(Ok(()), |command| terminal.line(&format!("go on with: {command}")))
}

/// A line for each kind of result: safety, liveness and availability are separate properties.
pub fn verdicts(summary: &Summary) -> Vec<(String, Tone)> {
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

fn text(summary: &Summary, style: Style) -> String {
    let seeds = count(summary.seeds, "seed");
    let mut lines = vec![format!("{} under {}, {seeds}{}", summary.scenario, summary.system, on(summary.sim))];
    lines.extend(verdicts(summary).iter().map(|(line, tone)| style.paint(*tone, &hang("  ", line, 4))));
    let mut figure = |name: &str, text: String| lines.push(hang(&format!("  {name:<11}"), &text, 13));
    if !summary.checks.is_empty() {
        let checks: Vec<String> = summary
            .checks
            .iter()
            .map(|(check, seeds)| format!("{} in {}", check.name(), count(*seeds, "seed")))
            .collect();
        figure("failed", checks.join(", "));
    }
    figure(
        "operations",
        format!(
            "{}: {} acknowledged, {} failed, {} unknown, {} conflicting, {} lost",
            summary.operations,
            summary.acked,
            summary.failed,
            summary.unknown,
            summary.conflicting_acks,
            summary.lost_acked_writes
        ),
    );
    figure("messages", messages(&summary.counters));
    let leaders = count(summary.leader_changes, "leader change");
    figure("faults", format!("{}; {leaders}", faults(&summary.counters)));
    let occurred = summary.situations.iter().filter(|(_, seeds)| **seeds > 0);
    let occurred: Vec<String> = occurred.map(|(situation, seeds)| format!("{} {seeds}", situation.name())).collect();
    if !occurred.is_empty() {
        figure("situations", format!("(seeds that met them) {}", occurred.join(", ")));
    }
    let never = summary.situations.iter().filter(|(_, seeds)| **seeds == 0);
    let never: Vec<&str> = never.map(|(situation, _)| situation.name()).collect();
    if !never.is_empty() {
        figure("never", never.join(", "));
    }
    if !summary.never_together.is_empty() {
        let pairs: Vec<String> = summary.never_together.iter().map(|pair| pair.join(" + ")).collect();
        figure("apart", format!("(kinds of fault never in one seed) {}", pairs.join(", ")));
    }
    if summary.resumed > 0 {
        figure("resumed", format!("{} were in the file", count(summary.resumed, "seed")));
    }
    let left = (summary.not_run > 0).then(|| format!("{} did not run", count(summary.not_run, "seed")));
    let stopped: Vec<String> = summary.stopped.iter().map(|why| format!("by {why}")).chain(left).collect();
    if !stopped.is_empty() {
        figure("stopped", stopped.join("; "));
    }
    if summary.compared > 0 && summary.differing.is_empty() {
        let compared = count(summary.compared, "seed");
        figure("sample", format!("{compared} alone in a process and after others in one: the same digests"));
    }
    if summary.seeds == 0 {
        figure("result", "no seed ran, which proves nothing".into());
    }
    // Read from a file: how long it took is not known.
    if summary.wall_s > 0.0 {
        figure("speed", speed(summary));
    }
    style.plain_text(&(lines.join("\n") + "\n"))
}

fn speed(summary: &Summary) -> String {
    format!(
        "{:.0} simulated s in {:.1} s, {:.0} seeds a minute ({} at once, {} nodes, {} hosts, {})",
        summary.simulated_now_s(),
        summary.wall_s,
        summary.seeds_per_minute,
        summary.jobs,
        summary.nodes,
        summary.hosts,
        summary.profile
    )
}
