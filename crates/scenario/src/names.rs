//! What clients and keys are called where people read of them.

use serde::{Deserialize, Serialize};

/// How pictures and sentences call clients and keys, in the order of their numbers. Those without a name are called by their numbers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Names {
    /// Clients, across all sites.
    pub clients: Vec<String>,
    /// Keys.
    pub keys: Vec<String>,
}

impl Names {
    pub(super) fn is_empty(&self) -> bool {
        self.clients.is_empty() && self.keys.is_empty()
    }

    /// A sentence of a check or a comparison, with these names in the place of `client 5` and `k2`.
    pub fn said(&self, sentence: &str) -> String {
        let number = |word: &str| word.parse::<usize>().ok();
        let mut said = String::with_capacity(sentence.len());
        let mut rest = sentence;
        while let Some(first) = rest.chars().next() {
            let is_word = |c: char| c.is_ascii_alphanumeric();
            let (word, after) = rest.split_at(rest.find(|c| is_word(c) != is_word(first)).unwrap_or(rest.len()));
            rest = after;
            let key = word.strip_prefix('k').and_then(number).and_then(|key| self.keys.get(key));
            let client = number(word).filter(|_| said.ends_with("client ")).and_then(|client| self.clients.get(client));
            if client.is_some() {
                said.truncate(said.len() - "client ".len());
            }
            said += key.or(client).map_or(word, String::as_str);
        }
        said
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sentences_call_clients_and_keys_by_their_names() {
        let names = Names { clients: vec!["Ana".into()], keys: vec!["14A".into(), "14B".into()] };
        let said = "n1 acknowledged client 0's cas k1 absent->5 at 1.000 s, client 1 and client 10 saw k12";
        assert_eq!(
            names.said(said),
            "n1 acknowledged Ana's cas 14B absent->5 at 1.000 s, client 1 and client 10 saw k12"
        );
        assert_eq!(Names::default().said(said), said);
    }
}
