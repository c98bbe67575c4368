//! The result of shrinking a run.

use super::model::{Report, Text};
use crate::recordings::replay_command;
use schism::fault::words;
use schism::kv::Op;
use schism::scenario::{Explicit, Scenario, ScriptedOp};
use schism::shrink::{Necessity, Shrunk};
use schism_viewer::style::{Tone, count};
use serde::{Serialize, Serializer};
use serde_json::json;
use std::path::Path;

/// How many operations and message faults are shown; the file has them all.
const SHOWN: usize = 20;

/// A shrunk run and its file.
pub(crate) struct ShrinkReport<'a> {
    /// The check that still fails.
    pub check: &'a str,
    pub shrunk: &'a Shrunk,
    /// Wall-clock seconds that shrinking took.
    pub elapsed_s: f64,
    /// Wall-clock seconds that a replay takes; `None` for a run that panics.
    pub replay_s: Option<f64>,
    pub file: &'a Path,
}

/// The explicit form, which every shrunk scenario has.
pub(crate) fn form(scenario: &Scenario) -> &Explicit {
    scenario.explicit.as_ref().expect("shrinking yields explicit forms")
}

impl ShrinkReport<'_> {
    /// Each count with its name, before and after.
    fn counts(&self) -> [(&'static str, usize, usize); 6] {
        let Shrunk { before, after, .. } = self.shrunk;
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
        let Shrunk { scenario, before, after, sentence, necessity, trials, finished } = self.shrunk;
        let mut line = json!({
            "scenario": scenario.name, "system": form(scenario).system, "seed": form(scenario).seed, "check": self.check,
            "duration_before_ms": before.duration_ms, "duration_after_ms": after.duration_ms,
            "trials": trials, "finished": finished, "elapsed_s": self.elapsed_s, "replay_s": self.replay_s,
            "certificate": sentence, "necessity": necessity, "file": self.file.display().to_string(),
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

    fn describe(&self, text: &mut Text) {
        let ShrinkReport { check, shrunk, .. } = self;
        let (scenario, explicit) = (&shrunk.scenario, form(&shrunk.scenario));
        let Explicit { system, seed, .. } = explicit;
        text.paragraph(Tone::Strong, format!("{} under {system}, seed {seed}: {check} kept", scenario.name));
        text.line(format!("  {:<14}{:>8}{:>10}", "", "before", "after"));
        for (name, before, after) in self.counts() {
            text.line(format!("  {:<14}{before:>8}{after:>10}", name.replace('_', " ")));
        }
        let [before, after] = [shrunk.before, shrunk.after].map(|size| size.duration_ms as f64 / 1000.0);
        text.line(format!("  {:<12}{before:>10.3}{after:>10.3}", "seconds"));
        if !shrunk.finished {
            text.line("the budget ended before nothing more could be left out; --budget takes more");
        }
        let sites = scenario.sites.iter().map(|site| {
            format!("{}, {} and {}", site.name, count(site.nodes.into(), "node"), count(site.clients.into(), "client"))
        });
        text.entry(None, "sites: ", sites.collect::<Vec<_>>().join("; "), 2);
        list(text, "faults", explicit.schedule.iter().map(ToString::to_string).collect());
        let (topology, message_faults) = (scenario.topology(), explicit.message_faults.iter().flatten());
        list(text, "message faults", message_faults.map(|fault| words::message_fault(fault, &topology)).collect());
        list(text, "operations", explicit.script.iter().map(|op| operation(op, scenario)).collect());
        if explicit.script.is_empty() {
            let closing =
                "none of the script's; the get and put of each client that close a run, and the final reads, show it";
            text.entry(None, "operations: ", closing, 2);
        }
        if let Some(sentence) = &shrunk.sentence {
            text.paragraph(Tone::Bad, format!("{check}: {sentence}"));
        }
        if !shrunk.necessity.is_empty() {
            text.line("without each of them, alone:");
        }
        for Necessity { what, without, needed } in &shrunk.necessity {
            let (tone, remark) = if *needed { (Tone::Good, "") } else { (Tone::Warn, " (not needed)") };
            text.item(tone, format!("{what}: {without}{remark}"));
        }
        text.line(format!("again: {}", replay_command(self.file)));
    }
}

fn list(text: &mut Text, name: &str, items: Vec<String>) {
    if !items.is_empty() {
        text.line(format!("{name}:"));
    }
    items.iter().take(SHOWN).for_each(|item| text.item(None, item));
    if items.len() > SHOWN {
        text.item(None, format!("and {} more", items.len() - SHOWN));
    }
}

fn operation(op: &ScriptedOp, scenario: &Scenario) -> String {
    let site = scenario.client_sites().get(op.client as usize).map_or("?", |site| &scenario.sites[*site].name);
    let (s, ms) = (op.at_us / 1_000_000, op.at_us / 1000 % 1000);
    let what = match op.op {
        Op::Cas { key, new, .. } if !op.fixed_expectation => format!("cas {key} from what it saw last to {new}"),
        op => op.to_string(),
    };
    format!("#{} of client {} ({site}): {what}, at {s}.{ms:03} s", op.id, op.client)
}
