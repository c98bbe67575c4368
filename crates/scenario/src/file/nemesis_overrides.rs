//! Overrides of a scenario's nemesis, as a test attribute gives them.

use crate::Scenario;

/// Applies `fields`, the contents of an inline TOML table, to the nemesis of `scenario`.
///
/// Entries of `ranges` are replaced one by one.
///
/// # Errors
///
/// Returns a message if `fields` is not valid TOML or does not describe a nemesis.
pub fn override_nemesis(scenario: &mut Scenario, fields: &str) -> Result<(), String> {
    // An adaptive scenario would replace what the test has chosen.
    scenario.swarm.take_if(|swarm| swarm.adaptive);

    let nemesis = scenario.nemesis.get_or_insert_default();
    let format_error = |error: &dyn std::fmt::Display| format!("nemesis = \"{fields}\": {error}");
    let overrides: toml::Table =
        toml::from_str(&format!("nemesis = {{ {fields} }}")).map_err(|error| format_error(&error.message()))?;
    let mut fields = toml::Table::try_from(&*nemesis).map_err(|error| format_error(&error))?;
    let toml::Value::Table(overrides) = &overrides["nemesis"] else {
        unreachable!("an inline table should parse as a table")
    };
    for (name, value) in overrides {
        match (fields.get_mut(name), value) {
            (Some(toml::Value::Table(ranges)), toml::Value::Table(overrides)) => ranges.extend(overrides.clone()),
            _ => drop(fields.insert(name.clone(), value.clone())),
        }
    }

    *nemesis = fields
        .try_into()
        .map_err(|error: toml::de::Error| format_error(&error.message()))?;
    Ok(())
}
