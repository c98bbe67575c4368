//! Serialization to canonical TOML, as written by `--save`. The output is stable, so diffs are readable.

use super::{ExplicitRun, Scenario, compact_row_format};
use serde::Serialize;
use std::fmt::Write;

impl Scenario {
    /// Serializes the scenario to TOML. Parsing the output with [`Scenario::parse`] returns an equal scenario.
    ///
    /// # Panics
    /// Panics if the scenario contains an integer above 2^63 - 1, which TOML cannot represent. Validation rejects such
    /// scenarios.
    pub fn to_toml(&self) -> String {
        let plain = Scenario { explicit: None, ..self.clone() };
        let mut text = toml::to_string(&plain).expect("a validated scenario should serialize to TOML");
        if let Some(explicit) = &self.explicit {
            self.write_explicit(explicit, &mut text).expect("writing to a String cannot fail");
        }
        text
    }

    fn write_explicit(&self, explicit: &ExplicitRun, out: &mut String) -> std::fmt::Result {
        out.push_str("\n[explicit]\n");
        match i64::try_from(explicit.seed) {
            Ok(seed) => writeln!(out, "seed = {seed}")?,
            Err(_) => writeln!(out, "seed = \"{}\"", explicit.seed)?,
        }
        writeln!(out, "system = {}", to_inline_toml(&explicit.system))?;
        writeln!(out, "verdict = {}", to_inline_toml(&explicit.verdict))?;
        if !explicit.leaders.is_empty() {
            out.push_str("# The leader at the start of each fault.\nleaders = [\n");
            for leaders in explicit.leaders.chunks(16) {
                writeln!(out, "  {},", Vec::from_iter(leaders.iter().map(to_inline_toml)).join(", "))?;
            }
            out.push_str("]\n");
        }
        out.push_str("schedule = [\n");
        for fault in &explicit.schedule {
            writeln!(out, "  {},", to_inline_toml(fault))?;
        }
        out.push_str("]\n# [id, client, scheduled time in microseconds, operation]; `?` is the last value observed.\n");
        out.push_str("script = [\n");
        explicit.script.iter().for_each(|op| compact_row_format::write_op(op, out));
        out.push_str("]\n");
        if let Some(message_faults) = &explicit.message_faults {
            let topology = self.topology();
            out.push_str("# [from, to, kind, index within the kind or \"operation.attempt\", fault, microseconds]\n");
            out.push_str("message_faults = [\n");
            message_faults
                .iter()
                .for_each(|message_fault| compact_row_format::write_message_fault(message_fault, &topology, out));
            out.push_str("]\n");
        }
        let inputs = toml::to_string(&explicit.inputs).expect("maps of strings should serialize to TOML");
        if !inputs.is_empty() {
            out.push_str(
                "\n# The XXH128 hashes of the system's files and of the others that it read, and the machine.\n",
            );
            write!(out, "[explicit.inputs]{}", format!("\n{inputs}").replace("\n[", "\n[explicit.inputs."))?;
        }
        Ok(())
    }
}

fn to_inline_toml<T: Serialize>(value: &T) -> String {
    let mut text = String::new();
    value.serialize(toml::ser::ValueSerializer::new(&mut text)).expect("a validated scenario should serialize to TOML");
    text
}
