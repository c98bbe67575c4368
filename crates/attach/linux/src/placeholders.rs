//! Placeholders in the arguments and files of a program.

use schism_sim::network::ip_address::host_address;
use schism_trace::HostId;
use std::collections::BTreeMap;

/// The values of the placeholders on one node, by name.
#[derive(Debug, Clone)]
#[must_use]
pub struct Placeholders(BTreeMap<String, String>);

/// A mistake in the placeholders of a text.
#[derive(Debug, thiserror::Error)]
pub enum PlaceholderError {
    /// A placeholder has no value.
    #[error("unknown placeholder {{{name}}}; expected one of: {}", known.join(", "))]
    Unknown {
        /// The name in the text.
        name: String,
        /// The names that have a value.
        known: Vec<String>,
    },
    /// The placeholder with this name lacks its closing brace.
    #[error("the placeholder {{{0} lacks its closing brace")]
    Unclosed(String),
}

impl Placeholders {
    /// Defines `{node}`, `{number}`, `{address}` and `{data}`.
    pub fn new(node: HostId, data_dir: &str) -> Placeholders {
        Placeholders(BTreeMap::new())
            .with("node", node)
            .with("number", node.0)
            .with("address", host_address(node))
            .with("data", data_dir)
    }

    /// Returns `true` if `text` can be the name of a placeholder.
    pub fn is_name(text: &str) -> bool {
        !text.is_empty() && text.chars().all(is_name_char)
    }

    /// Defines `{name}`.
    pub fn with(mut self, name: &str, value: impl ToString) -> Placeholders {
        self.0.insert(name.to_owned(), value.to_string());
        self
    }

    /// Replaces each `{name}` in `text` with its value. `{{` is a literal brace, as is one that no name follows, so JSON
    /// needs no escaping.
    ///
    /// # Errors
    /// Returns an error for the first name that has no value, or that has one but lacks the closing brace.
    pub fn expand(&self, text: &str) -> Result<String, PlaceholderError> {
        let mut expanded = String::new();
        let mut rest = text;
        while let Some((before, after)) = rest.split_once('{') {
            expanded.push_str(before);
            match after.split_once('}') {
                Some((name, after_name)) if Placeholders::is_name(name) => {
                    expanded.push_str(self.value(name)?);
                    rest = after_name;
                }
                _ => {
                    self.check_closed(before, after)?;
                    expanded.push('{');
                    rest = after.strip_prefix('{').unwrap_or(after);
                }
            }
        }
        Ok(expanded + rest)
    }

    fn value(&self, name: &str) -> Result<&String, PlaceholderError> {
        self.0.get(name).ok_or_else(|| PlaceholderError::Unknown {
            name: name.to_owned(),
            known: self.0.keys().cloned().collect(),
        })
    }

    /// Checks a brace between `before` and `after` that is not part of a placeholder.
    fn check_closed(&self, before: &str, after: &str) -> Result<(), PlaceholderError> {
        let name_length = after.find(|c| !is_name_char(c)).unwrap_or(after.len());
        let (name, rest) = after.split_at(name_length);

        // Shells, YAML and format strings have their own uses for a brace that a name follows.
        let is_closed = rest.split(['{', '\n']).next().is_some_and(|line| line.contains('}'));
        let has_other_use = is_closed || before.ends_with('$') || rest.starts_with(": ");
        if self.0.contains_key(name) && !has_other_use {
            return Err(PlaceholderError::Unclosed(name.to_owned()));
        }
        Ok(())
    }
}

fn is_name_char(c: char) -> bool {
    c.is_alphanumeric() || c == '_' || c == '-'
}
