//! The report of `schism shrink`: the size of the run before and after shrinking, and what remains of it.

use super::report_trait::{Report, TextBuilder};
use crate::recording_files::format_replay_command;
use schism_core::fault::format;
use schism_core::history::History;
use schism_core::kv::Op;
use schism_core::run::{System, create_target};
use schism_core::scenario::{ExplicitRun, Scenario, ScriptedOp};
use schism_core::shrink::{FaultNecessity, ShrinkResult};
use schism_viewer::terminal_style::{Highlight, pluralize};
use serde::{Serialize, Serializer};
use serde_json::json;
use std::mem::discriminant;
use std::path::Path;

/// The maximum number of items to print per list. The recording contains all of them.
const MAX_LISTED_ITEMS: usize = 20;

/// The report of a shrunk run.
pub(crate) struct ShrinkReport<'a> {
    /// The check that still fails.
    pub check: &'a str,
    pub shrunk: &'a ShrinkResult,
    /// Whether a stop signal was received during the search.
    pub is_interrupted: bool,
    /// The wall-clock duration of shrinking, in seconds.
    pub elapsed_s: f64,
    /// The wall-clock duration of one replay in seconds, or `None` if the run panics.
    pub replay_s: Option<f64>,
    /// The history of that replay.
    pub history: Option<&'a History>,
    pub file: &'a Path,
}

/// Returns the explicit run, which every shrunk scenario has.
pub(crate) fn explicit_run(scenario: &Scenario) -> &ExplicitRun {
    scenario.explicit.as_ref().expect("a shrunk scenario should have an explicit run")
}

impl ShrinkReport<'_> {
    /// Returns each count's name and its value before and after shrinking.
    fn counts(&self) -> [(&'static str, usize, usize); 6] {
        let ShrinkResult { before, after, .. } = self.shrunk;
        [
            ("faults", before.faults, after.faults),
            ("message_faults", before.message_faults, after.message_faults),
            ("operations", before.operations, after.operations),
            ("nodes", before.nodes, after.nodes),
            ("clients", before.clients, after.clients),
            ("keys", before.keys, after.keys),
        ]
    }
}

impl Serialize for ShrinkReport<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let ShrinkResult { scenario, before, after, explanation, necessity, trials, finished } = self.shrunk;
        let mut line = json!({
            "scenario": scenario.name, "system": explicit_run(scenario).system, "seed": explicit_run(scenario).seed, "check": self.check,
            "duration_before_ms": before.duration_ms, "duration_after_ms": after.duration_ms,
            "trials": trials, "finished": finished, "elapsed_s": self.elapsed_s, "replay_s": self.replay_s,
            "certificate": explanation, "necessity": necessity, "file": self.file.display().to_string(),
        });
        for (name, before, after) in self.counts() {
            line[format!("{name}_before")] = before.into();
            line[format!("{name}_after")] = after.into();
        }
        line.serialize(serializer)
    }
}

impl Report for ShrinkReport<'_> {
    const KIND: &'static str = "shrink";

    fn write_text(&self, text: &mut TextBuilder) {
        let ShrinkReport { check, shrunk, .. } = self;
        let (scenario, explicit) = (&shrunk.scenario, explicit_run(&shrunk.scenario));
        let ExplicitRun { system, seed, .. } = explicit;
        text.paragraph(
            Highlight::Strong,
            format!("{} under {system}, seed {seed}: {check} still fails", scenario.name),
        );
        text.line(format!("  {:<14}{:>8}{:>10}", "", "before", "after"));
        for (name, before, after) in self.counts() {
            text.line(format!("  {:<14}{before:>8}{after:>10}", name.replace('_', " ")));
        }
        let [before, after] = [shrunk.before, shrunk.after].map(|size| size.duration_ms as f64 / 1000.0);
        text.line(format!("  {:<12}{before:>10.3}{after:>10.3}", "seconds"));
        match (shrunk.finished, self.is_interrupted) {
            (true, _) => {}
            (false, true) => text.line("interrupted before the run was minimal; shrink the file below to continue"),
            (false, false) => text.line("the budget ran out before the run was minimal; raise --budget"),
        }
        let sites = scenario.sites.iter().map(|site| {
            format!(
                "{}, {} and {}",
                site.name,
                pluralize(site.nodes.into(), "node"),
                pluralize(site.clients.into(), "client")
            )
        });
        text.prefixed_paragraph(None, "sites: ", sites.collect::<Vec<_>>().join("; "), 2);
        write_list(text, "faults", explicit.schedule.iter().map(ToString::to_string).collect());
        let (topology, message_faults) = (scenario.topology(), explicit.message_faults.iter().flatten());
        write_list(
            text,
            "message faults",
            message_faults.map(|fault| format::format_message_fault(fault, &topology)).collect(),
        );
        write_list(text, "operations", describe_script(scenario, self.history));
        if explicit.script.is_empty() {
            let note = "none; the clients send only the probes that are part of every run";
            text.prefixed_paragraph(None, "operations: ", note, 2);
        }
        if let Some(explanation) = &shrunk.explanation {
            text.certificate("", &format!("{check}: {explanation}"));
        }
        if !shrunk.necessity.is_empty() {
            text.line("result of removing each fault:");
        }
        for FaultNecessity { description, verdict_without, needed } in &shrunk.necessity {
            let (highlight, note) = if *needed { (Highlight::Good, "") } else { (Highlight::Warn, " (not needed)") };
            text.list_item(highlight, format!("{description}: {verdict_without}{note}"));
        }
        text.line(format!("reproduce: {}", format_replay_command(self.file, system)));
    }
}

fn write_list(text: &mut TextBuilder, name: &str, items: Vec<String>) {
    if !items.is_empty() {
        text.line(format!("{name}:"));
    }
    items.iter().take(MAX_LISTED_ITEMS).for_each(|item| text.list_item(None, item));
    if items.len() > MAX_LISTED_ITEMS {
        text.list_item(None, format!("and {} more", items.len() - MAX_LISTED_ITEMS));
    }
}

/// Describes each scripted operation in the terms of the system's workload.
fn describe_script(scenario: &Scenario, history: Option<&History>) -> Vec<String> {
    let ExplicitRun { system, seed, script, .. } = explicit_run(scenario);
    let target = System::from_trusted_name(system).ok().map(|system| create_target(scenario, system, *seed));
    let request = |op: &ScriptedOp| Some(target.as_ref()?.cluster.describe_operation(op.id, op.op, None)?.request);
    // A system that lacks an operation, such as delete, receives one of another kind.
    let as_sent = |op: &ScriptedOp| {
        let sent = history.and_then(|history| history.operations.iter().find(|sent| sent.id == op.id));
        let replacement = sent.map(|sent| sent.op).filter(|sent| discriminant(sent) != discriminant(&op.op));
        ScriptedOp { op: replacement.unwrap_or(op.op), ..*op }
    };
    script.iter().map(as_sent).map(|op| describe_operation(&op, request(&op), scenario)).collect()
}

fn describe_operation(op: &ScriptedOp, request: Option<String>, scenario: &Scenario) -> String {
    let site = scenario.client_sites().get(op.client as usize).map_or("?", |site| &scenario.sites[*site].name);
    let (s, ms) = (op.at_us / 1_000_000, op.at_us / 1000 % 1000);
    let description = request.unwrap_or_else(|| match op.op {
        Op::Cas { key, new, .. } if !op.fixed_expectation => format!("cas {key} from the last value seen to {new}"),
        op => op.to_string(),
    });
    format!("#{} of client {} ({site}): {description}, at {s}.{ms:03} s", op.id, op.client)
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_core::history::{Operation, OperationStatus};

    #[test]
    fn replaced_operation_is_listed_as_sent() {
        let scenario = schism_core::scenario::load("chaos").unwrap().to_explicit("raft", 0);
        let write = explicit_run(&scenario).script.iter().position(|op| matches!(op.op, Op::Put { .. })).unwrap();
        let ScriptedOp { id, op, .. } = explicit_run(&scenario).script[write];
        let operations = vec![Operation::new(id, Op::Get { key: op.key() }, 0..1, OperationStatus::Fail)];
        assert!(describe_script(&scenario, Some(&History { operations }))[write].contains(": get "));
    }
}
