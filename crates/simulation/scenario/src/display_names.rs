//! Display names for clients and keys.

use serde::{Deserialize, Serialize};

/// Names for clients and keys in diagrams and messages, indexed by number. Clients and keys without a name are shown by
/// number.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct DisplayNames {
    /// Client names, indexed across all sites.
    pub clients: Vec<String>,
    /// Key names.
    pub keys: Vec<String>,
}

impl DisplayNames {
    /// Returns `true` if no client or key has a name.
    pub fn is_empty(&self) -> bool {
        self.clients.is_empty() && self.keys.is_empty()
    }

    /// Returns `text` with references such as `client 5` and `k2` replaced by their display names.
    pub fn substitute(&self, text: &str) -> String {
        let mut output = String::with_capacity(text.len());
        let mut rest = text;
        while let Some((token, after)) = split_first_token(rest) {
            rest = after;

            if let Some(key) = token.strip_prefix('k').and_then(|number| name_at(&self.keys, number)) {
                output += key;
            } else if output.ends_with("client ")
                && let Some(client) = name_at(&self.clients, token)
            {
                output.truncate(output.len() - "client ".len());
                output += client;
            } else {
                output += token;
            }
        }
        output
    }
}

/// Splits `text` after its first word, or after the separators with which it starts. Returns `None` if it is empty.
fn split_first_token(text: &str) -> Option<(&str, &str)> {
    let is_word = text.chars().next()?.is_ascii_alphanumeric();
    let end = text.find(|c: char| c.is_ascii_alphanumeric() != is_word);
    Some(text.split_at(end.unwrap_or(text.len())))
}

fn name_at<'a>(names: &'a [String], number: &str) -> Option<&'a String> {
    names.get(number.parse::<usize>().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn substitute_replaces_client_and_key_numbers() {
        let names = DisplayNames {
            clients: vec!["Ana".into()],
            keys: vec!["14A".into(), "14B".into()],
        };
        let message = "n1 acknowledged client 0's cas k1 absent->5 at 1.000 s, client 1 and client 10 saw k12";

        assert_eq!(
            names.substitute(message),
            "n1 acknowledged Ana's cas 14B absent->5 at 1.000 s, client 1 and client 10 saw k12"
        );
        assert_eq!(DisplayNames::default().substitute(message), message);
    }
}
