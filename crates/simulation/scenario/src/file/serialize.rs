//! Serialization to canonical TOML, as written by `--save`. The output is stable, so diffs are readable.

use super::{FORMAT_VERSION, RECORDING_VERSION, RunInput, compact_row_format};
use crate::{Recording, Requirements, RunSettings, Scenario, WorkloadSettings};
use serde::Serialize;
use std::fmt::{self, Write};

/// The number of leaders on one line.
const LEADERS_PER_LINE: usize = 16;

impl RunInput {
    /// Returns the text of the file.
    pub fn to_toml(&self) -> String {
        match self {
            RunInput::Scenario(scenario) => scenario.to_toml(),
            RunInput::Recording(recording) => recording.to_toml(),
        }
    }
}

impl Scenario {
    /// Serializes the scenario to TOML. Parsing the output with [`Scenario::parse`] returns an equal scenario.
    ///
    /// # Panics
    /// Panics if the scenario contains an integer above 2^63 - 1, which TOML cannot represent. Validation rejects such
    /// scenarios.
    pub fn to_toml(&self) -> String {
        let fields = toml::to_string(self).expect("a validated scenario should serialize to TOML");
        format!("version = {FORMAT_VERSION}\n{fields}")
    }
}

/// The part of a recording that precedes the table `explicit`.
#[derive(Serialize)]
struct RecordingHead<'a> {
    version: u64,
    #[serde(flatten)]
    settings: &'a RunSettings,
    workload: WorkloadSettings,
    requirements: Requirements,
}

impl Recording {
    /// Serializes the recording to TOML. Parsing the output with [`Recording::parse`] returns an equal recording,
    /// except for [`Recording::requests`].
    ///
    /// # Panics
    /// Panics if [`Scenario::to_toml`] would.
    pub fn to_toml(&self) -> String {
        let head = RecordingHead {
            version: RECORDING_VERSION,
            settings: &self.spec.settings,
            workload: self.spec.workload,
            // The leaders are written next to the faults.
            requirements: Requirements {
                recorded_leaders: None,
                ..self.spec.requirements.clone()
            },
        };

        let mut text = toml::to_string(&head).expect("a validated run should serialize to TOML");
        self.write_explicit(&mut text).expect("writing to a String cannot fail");
        text
    }

    fn write_explicit(&self, out: &mut String) -> fmt::Result {
        out.push_str("\n[explicit]\n");
        match i64::try_from(self.spec.seed) {
            Ok(seed) => writeln!(out, "seed = {seed}")?,
            Err(_) => writeln!(out, "seed = \"{}\"", self.spec.seed)?,
        }
        writeln!(out, "system = {}", to_inline_toml(&self.system))?;
        writeln!(out, "verdict = {}", to_inline_toml(&self.verdict))?;
        if self.spec.ends_on_failure {
            out.push_str("ends_on_failure = true\n");
        }
        if self.spec.reactions.may_affect_disks {
            out.push_str("may_affect_disks = true\n");
        }

        self.write_faults(out)?;
        self.write_rows(out);
        self.write_inputs(out)
    }

    fn write_inputs(&self, out: &mut String) -> fmt::Result {
        let inputs = toml::to_string(&self.inputs).expect("maps of strings should serialize to TOML");
        if inputs.is_empty() {
            return Ok(());
        }

        let nested_tables = format!("\n{inputs}").replace("\n[", "\n[explicit.inputs.");
        out.push_str("\n# The XXH128 hashes of the system's files and of the others that it read, and the machine.\n");
        write!(out, "[explicit.inputs]{nested_tables}")
    }

    fn write_faults(&self, out: &mut String) -> fmt::Result {
        if let Some(leaders) = &self.spec.requirements.recorded_leaders {
            out.push_str("# The leader at the start of each fault.\nleaders = [\n");
            for line in leaders.nodes.chunks(LEADERS_PER_LINE) {
                let names: Vec<String> = line.iter().map(to_inline_toml).collect();
                writeln!(out, "  {},", names.join(", "))?;
            }
            out.push_str("]\n");
        }

        write_list(out, "schedule", &self.spec.faults)?;
        if !self.spec.skipped_faults.is_empty() {
            write_list(out, "skipped_faults", &self.spec.skipped_faults)?;
        }
        Ok(())
    }

    fn write_rows(&self, out: &mut String) {
        out.push_str("# [id, client, scheduled time in microseconds, operation]; `?` is the last value observed.\n");
        if !self.requests.is_empty() {
            out.push_str("# The comment on a row is the request that the system received for it.\n");
        }
        out.push_str("script = [\n");
        for op in &self.spec.script {
            compact_row_format::write_op(op, self.requests.get(&op.id).map(String::as_str), out);
        }
        out.push_str("]\n");

        let Some(message_faults) = &self.spec.message_faults else {
            return;
        };
        let topology = self.spec.settings.topology();
        out.push_str("# [from, to, kind, index within the kind or \"operation.attempt\", fault, microseconds]\n");
        out.push_str("message_faults = [\n");
        for message_fault in message_faults {
            compact_row_format::write_message_fault(message_fault, &topology, out);
        }
        out.push_str("]\n");
    }
}

/// Writes the field `name` with one item on each line.
fn write_list(out: &mut String, name: &str, items: &[impl Serialize]) -> fmt::Result {
    writeln!(out, "{name} = [")?;
    for item in items {
        writeln!(out, "  {},", to_inline_toml(item))?;
    }
    writeln!(out, "]")
}

fn to_inline_toml<T: Serialize>(value: &T) -> String {
    let mut text = String::new();
    value
        .serialize(toml::ser::ValueSerializer::new(&mut text))
        .expect("a validated scenario should serialize to TOML");
    text
}
