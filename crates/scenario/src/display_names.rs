//! Display names for clients and keys.

use serde::{Deserialize, Serialize};

/// Names for clients and keys in diagrams and messages, indexed by number. Clients and keys without a name are shown by
/// number.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct DisplayNames {
    /// Client names, indexed across all sites.
    pub clients: Vec<String>,
    /// Key names.
    pub keys: Vec<String>,
}

impl DisplayNames {
    pub(super) fn is_empty(&self) -> bool {
        self.clients.is_empty() && self.keys.is_empty()
    }

    /// Returns `text` with references such as `client 5` and `k2` replaced by their display names.
    pub fn substitute(&self, text: &str) -> String {
        let number = |word: &str| word.parse::<usize>().ok();
        let mut output = String::with_capacity(text.len());
        let mut rest = text;
        while let Some(first) = rest.chars().next() {
            let is_word = |c: char| c.is_ascii_alphanumeric();
            let (word, after) = rest.split_at(rest.find(|c| is_word(c) != is_word(first)).unwrap_or(rest.len()));
            rest = after;
            let key = word
                .strip_prefix('k')
                .and_then(number)
                .and_then(|key| self.keys.get(key));
            let client = number(word)
                .filter(|_| output.ends_with("client "))
                .and_then(|client| self.clients.get(client));
            if client.is_some() {
                output.truncate(output.len() - "client ".len());
            }
            output += key.or(client).map_or(word, String::as_str);
        }
        output
    }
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
