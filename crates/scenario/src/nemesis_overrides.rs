//! Overrides of a scenario's nemesis, as a test attribute gives them.

use schism_sim::fault::nemesis::Nemesis;

/// Applies `fields`, the contents of an inline TOML table, to `nemesis`. Entries of `ranges` are replaced one by one.
///
/// # Errors
///
/// Returns a message if `fields` is not valid TOML or does not describe a nemesis.
pub fn override_nemesis(nemesis: Nemesis, fields: &str) -> Result<Nemesis, String> {
    let format_error = |error: &dyn std::fmt::Display| format!("nemesis = \"{fields}\": {error}");
    let overrides: toml::Table =
        toml::from_str(&format!("nemesis = {{ {fields} }}")).map_err(|error| format_error(&error.message()))?;
    let mut fields = toml::Table::try_from(nemesis).map_err(|error| format_error(&error))?;
    let toml::Value::Table(overrides) = &overrides["nemesis"] else {
        unreachable!("an inline table should parse as a table")
    };
    for (name, value) in overrides {
        match (fields.get_mut(name), value) {
            (Some(toml::Value::Table(ranges)), toml::Value::Table(overrides)) => ranges.extend(overrides.clone()),
            _ => drop(fields.insert(name.clone(), value.clone())),
        }
    }
    fields.try_into().map_err(|error: toml::de::Error| format_error(&error.message()))
}
