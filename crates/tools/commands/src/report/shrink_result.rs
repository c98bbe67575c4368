//! The report of `schism shrink`: the size of the run before and after shrinking, and what remains of it.

use super::report_trait::Report;
use crate::recording_files::format_replay_command;
use schism_checks::format_seconds;
use schism_checks::history::History;
use schism_faults::format;
use schism_report::terminal_style::{Highlight, pluralize};
use schism_report::text::TextBuilder;
use schism_scenario::shrink::{Failure, FaultNecessity, ShrinkResult};
use schism_scenario::{Recording, RunSettings, RunSpec, ScriptedOp};
use schism_trace::kv::Op;
use serde::{Serialize, Serializer};
use serde_json::json;
use std::mem::discriminant;
use std::path::Path;

/// The maximum number of items to print per list. The recording contains all of them.
const MAX_LISTED_ITEMS: usize = 20;

/// The report of a shrunk run.
pub(crate) struct ShrinkReport<'a> {
    /// The check that still fails.
    pub check: Failure,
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

/// A measure of the size of a run, before and after shrinking.
struct Count {
    name: &'static str,
    before: usize,
    after: usize,
}

impl ShrinkReport<'_> {
    fn counts(&self) -> [Count; 6] {
        let ShrinkResult { before, after, .. } = self.shrunk;
        let count = |name, before, after| Count { name, before, after };
        [
            count("faults", before.faults, after.faults),
            count("message_faults", before.message_faults, after.message_faults),
            count("operations", before.operations, after.operations),
            count("nodes", before.nodes, after.nodes),
            count("clients", before.clients, after.clients),
            count("keys", before.keys, after.keys),
        ]
    }

    fn write_sizes(&self, text: &mut TextBuilder) {
        text.line(format!("  {:<14}{:>8}{:>10}", "", "before", "after"));
        for Count { name, before, after } in self.counts() {
            if before > 0 || after > 0 {
                text.line(format!("  {:<14}{before:>8}{after:>10}", name.replace('_', " ")));
            }
        }

        let before_s = self.shrunk.before.duration_ms as f64 / 1000.0;
        let after_s = self.shrunk.after.duration_ms as f64 / 1000.0;
        text.line(format!("  {:<12}{before_s:>10.3}{after_s:>10.3}", "seconds"));
    }

    /// Appends the sites, faults and operations that remain.
    fn write_remaining_run(&self, text: &mut TextBuilder) {
        let recording = &self.shrunk.recording;
        let spec = &recording.spec;

        let sites = spec.settings.sites.iter().map(|site| {
            let nodes = pluralize(site.nodes.into(), "node");
            let clients = pluralize(site.clients.into(), "client");
            format!("{}, {nodes} and {clients}", site.name)
        });
        text.prefixed_paragraph(None, "sites: ", sites.collect::<Vec<_>>().join("; "), 2);
        write_list(text, "faults", spec.faults.iter().map(ToString::to_string).collect());

        let topology = spec.settings.topology();
        let message_faults = spec
            .message_faults
            .iter()
            .flatten()
            .map(|fault| format::format_message_fault(fault, &topology))
            .collect();
        write_list(text, "message faults", message_faults);

        write_list(text, "operations", describe_script(recording, self.history));
        if spec.script.is_empty() {
            let note = "none; the clients send only the probes that are part of every run";
            text.prefixed_paragraph(None, "operations: ", note, 2);
        }
    }
}

impl Serialize for ShrinkReport<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let ShrinkResult {
            recording,
            before,
            after,
            explanation,
            necessity,
            trials,
            finished,
        } = self.shrunk;

        let mut line = json!({
            "scenario": recording.spec.settings.name, "system": recording.system,
            "seed": recording.spec.seed, "check": self.check,
            "duration_before_ms": before.duration_ms, "duration_after_ms": after.duration_ms,
            "trials": trials, "finished": finished, "elapsed_s": self.elapsed_s, "replay_s": self.replay_s,
            "certificate": explanation, "necessity": necessity, "file": self.file.display().to_string(),
        });
        for Count { name, before, after } in self.counts() {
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
        let Recording { spec, system, .. } = &shrunk.recording;
        let RunSpec { settings, seed, .. } = spec;
        text.paragraph(
            Highlight::Strong,
            format!("{} under {system}, seed {seed}: {check} still fails", settings.name),
        );

        self.write_sizes(text);
        if !shrunk.finished {
            if self.is_interrupted {
                text.line("interrupted before the run was minimal; shrink the file below to continue");
            } else {
                text.line("the budget ran out before the run was minimal; raise --budget");
            }
        }
        self.write_remaining_run(text);

        if let Some(explanation) = &shrunk.explanation {
            text.certificate("", &format!("{check}: {explanation}"));
        }
        write_necessity(text, &shrunk.necessity);
        text.line(format!("reproduce: {}", format_replay_command(self.file, system)));
    }
}

fn write_necessity(text: &mut TextBuilder, faults: &[FaultNecessity]) {
    if !faults.is_empty() {
        text.line("result of removing each fault:");
    }

    for fault in faults {
        let result = format!("{}: {}", fault.description, fault.verdict_without);
        if fault.needed {
            text.list_item(Highlight::Good, result);
        } else {
            text.list_item(Highlight::Warn, format!("{result} (not needed)"));
        }
    }
}

fn write_list(text: &mut TextBuilder, name: &str, items: Vec<String>) {
    if !items.is_empty() {
        text.line(format!("{name}:"));
    }
    for item in items.iter().take(MAX_LISTED_ITEMS) {
        text.list_item(None, item);
    }
    if items.len() > MAX_LISTED_ITEMS {
        text.list_item(None, format!("and {} more", items.len() - MAX_LISTED_ITEMS));
    }
}

/// Describes each scripted operation in the terms of the system's workload.
fn describe_script(recording: &Recording, history: Option<&History>) -> Vec<String> {
    let RunSpec { settings, script, .. } = &recording.spec;
    let describe = |scripted: &ScriptedOp| {
        let request = recording.requests.get(&scripted.id).cloned();
        describe_operation(&as_sent(scripted, history), request, settings)
    };
    script.iter().map(describe).collect()
}

/// Returns the operation that the client sent. A system that lacks an operation, such as delete, receives one of
/// another kind.
fn as_sent(scripted: &ScriptedOp, history: Option<&History>) -> ScriptedOp {
    let sent = history.and_then(|history| history.operations.iter().find(|sent| sent.id == scripted.id));
    let op = match sent {
        Some(sent) if discriminant(&sent.op) != discriminant(&scripted.op) => sent.op,
        _ => scripted.op,
    };
    ScriptedOp { op, ..*scripted }
}

fn describe_operation(op: &ScriptedOp, request: Option<String>, settings: &RunSettings) -> String {
    let site = settings
        .client_sites()
        .get(op.client as usize)
        .map_or("?", |site| &settings.sites[*site].name);
    let description = request.unwrap_or_else(|| match op.op {
        Op::Cas { key, new, .. } if !op.fixed_expectation => format!("cas {key} from the last value seen to {new}"),
        op => op.to_string(),
    });

    let at = format_seconds(op.at());
    format!("#{} of client {} ({site}): {description}, at {at}", op.id, op.client)
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_checks::history::{Operation, OperationStatus};
    use schism_trace::time::ScenarioTime;

    #[test]
    fn replaced_operation_is_listed_as_sent() {
        let spec = schism_scenario::load("chaos").unwrap().generate(0).unwrap();
        let write = spec
            .script
            .iter()
            .position(|op| matches!(op.op, Op::Put { .. }))
            .unwrap();
        let ScriptedOp { id, op, .. } = spec.script[write];
        let operations = vec![Operation::new(
            id,
            Op::Get { key: op.key() },
            ScenarioTime::ZERO..ScenarioTime::from_nanos(1),
            OperationStatus::Fail,
        )];

        let recording = Recording::without_result(spec, "raft");
        let descriptions = describe_script(&recording, Some(&History { operations }));

        assert!(descriptions[write].contains(": get "));
    }
}
