//! Placeholders in the arguments and files of a program.

use schism_sim::network::ip_address::host_address;
use schism_trace::HostId;
use std::collections::BTreeMap;

/// The values of the placeholders on one node, by name.
#[derive(Debug, Clone)]
#[must_use]
pub struct Placeholders(BTreeMap<String, String>);

/// A text uses a placeholder that has no value.
#[derive(Debug, thiserror::Error)]
#[error("unknown placeholder {{{name}}}; expected one of: {}", known.join(", "))]
pub struct UnknownPlaceholder {
    /// The name in the text.
    pub name: String,
    /// The names that have a value.
    pub known: Vec<String>,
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
        !text.is_empty() && text.chars().all(|c| c.is_alphanumeric() || c == '_' || c == '-')
    }

    /// Defines `{name}`.
    pub fn with(mut self, name: &str, value: impl ToString) -> Placeholders {
        self.0.insert(name.to_owned(), value.to_string());
        self
    }

    /// Defines a placeholder for each of `lists`, which maps names to items. Its value is the item, expanded for each of
    /// `nodes` and joined with commas.
    ///
    /// # Errors
    /// Returns an error if an item uses an unknown placeholder.
    pub fn with_lists(
        self,
        lists: &BTreeMap<String, String>,
        nodes: &[Placeholders],
    ) -> Result<Placeholders, UnknownPlaceholder> {
        lists.iter().try_fold(self, |placeholders, (name, item)| {
            let items: Result<Vec<_>, _> = nodes.iter().map(|node| node.expand(item)).collect();
            Ok(placeholders.with(name, items?.join(",")))
        })
    }

    /// Replaces each `{name}` in `text` with its value. `{{` is a literal brace, as is one that no name follows, so JSON
    /// needs no escaping.
    ///
    /// # Errors
    /// Returns an error for the first name that has no value.
    pub fn expand(&self, text: &str) -> Result<String, UnknownPlaceholder> {
        let (mut expanded, mut rest) = (String::new(), text);
        while let Some((before, after)) = rest.split_once('{') {
            let Some((name, after)) = after.split_once('}').filter(|(name, _)| Placeholders::is_name(name)) else {
                expanded.extend([before, "{"]);
                rest = after.strip_prefix('{').unwrap_or(after);
                continue;
            };
            let unknown = || UnknownPlaceholder { name: name.to_owned(), known: self.0.keys().cloned().collect() };
            expanded.extend([before, self.0.get(name).ok_or_else(unknown)?]);
            rest = after;
        }
        Ok(expanded + rest)
    }
}
