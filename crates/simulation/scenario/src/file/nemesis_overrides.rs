//! Overrides of a scenario's nemesis, as a test attribute gives them.

use crate::{Scenario, ScenarioError, TomlDocument};
use schism_faults::nemesis::Nemesis;
use toml::de::DeValue;
use toml::{Spanned, Table, Value};

/// Overrides that are not valid TOML, or do not describe a nemesis.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("nemesis = \"{fields}\": {problem}")]
pub struct NemesisOverrideError {
    fields: String,
    problem: String,
}

/// Applies `fields`, the contents of an inline TOML table, to the nemesis of `scenario`.
///
/// Entries of `ranges` are replaced one by one.
///
/// # Errors
///
/// Returns an error if `fields` is not valid TOML or does not describe a nemesis.
pub fn override_nemesis(scenario: &mut Scenario, fields: &str) -> Result<(), NemesisOverrideError> {
    let invalid = |problem: &str| NemesisOverrideError {
        fields: fields.to_owned(),
        problem: problem.to_owned(),
    };

    // An adaptive scenario would replace what the test has chosen.
    scenario.swarm.take_if(|swarm| swarm.adaptive);
    let nemesis = scenario.nemesis.get_or_insert_default();

    let overrides = parse_inline_table(fields).map_err(|error| invalid(error.message()))?;
    let mut table = Table::try_from(&*nemesis).map_err(|error| invalid(&error.to_string()))?;
    merge(&mut table, overrides);

    *nemesis = read_nemesis(&table.to_string())
        .map_err(|error| invalid(&format!("{}; {}", error.problem, error.help.unwrap_or_default())))?;
    Ok(())
}

/// Reads a nemesis with the errors that it would have in a file.
fn read_nemesis(text: &str) -> Result<Nemesis, ScenarioError> {
    let document = TomlDocument::new("nemesis", text);
    let root = document.parse_any_version()?;
    document.deserialize(&Spanned::new(root.span(), DeValue::Table(root.into_inner())))
}

fn parse_inline_table(fields: &str) -> Result<Table, toml::de::Error> {
    let mut document: Table = toml::from_str(&format!("nemesis = {{ {fields} }}"))?;
    let Some(Value::Table(table)) = document.remove("nemesis") else {
        unreachable!("an inline table should parse as a table")
    };
    Ok(table)
}

/// Copies `overrides` into `table`. A nested table keeps the entries that are not overridden.
fn merge(table: &mut Table, overrides: Table) {
    for (name, value) in overrides {
        match (table.get_mut(&name), value) {
            (Some(Value::Table(nested)), Value::Table(entries)) => nested.extend(entries),
            (_, value) => {
                table.insert(name, value);
            }
        }
    }
}
