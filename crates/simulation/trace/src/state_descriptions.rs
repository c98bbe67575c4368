//! The contents of the states whose hashes a trace holds, so that a report can say how two of them differ.

use std::collections::BTreeMap;
use std::fmt;

/// The longest value that a [`FieldDifference`] shows, in bytes.
const MAX_VALUE_LENGTH: usize = 60;

/// The values of a state's fields as text, by the names of the fields.
pub type StateFields = BTreeMap<String, String>;

/// A state, which is decoded only if a report needs it.
#[derive(Debug, Clone)]
pub struct EncodedState {
    /// The state, in the encoding of its system.
    pub bytes: Vec<u8>,
    /// Returns the fields of such bytes, or `None` if they are invalid.
    pub decode: fn(&[u8]) -> Option<StateFields>,
}

impl PartialEq for EncodedState {
    fn eq(&self, other: &EncodedState) -> bool {
        self.bytes == other.bytes
    }
}

/// States by their hashes.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct StateDescriptions(BTreeMap<u64, EncodedState>);

impl StateDescriptions {
    /// Adds the state that has `hash`, unless it is known.
    pub fn add(&mut self, hash: u64, state: EncodedState) {
        self.0.entry(hash).or_insert(state);
    }

    /// Returns the first field in which the states with these hashes differ, or `None` if one of them is not known.
    pub fn find_difference(&self, first_hash: u64, second_hash: u64) -> Option<FieldDifference> {
        let first = self.fields(first_hash)?;
        let second = self.fields(second_hash)?;

        let names = first.keys().chain(second.keys());
        let name = names.filter(|name| first.get(*name) != second.get(*name)).min()?;
        Some(FieldDifference {
            name: name.clone(),
            first: first.get(name).cloned(),
            second: second.get(name).cloned(),
        })
    }

    fn fields(&self, hash: u64) -> Option<StateFields> {
        let state = self.0.get(&hash)?;
        (state.decode)(&state.bytes)
    }
}

/// A field that has other values in two states. It is displayed as in `k0 is 3 in the first and absent in the second`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FieldDifference {
    name: String,
    first: Option<String>,
    second: Option<String>,
}

impl fmt::Display for FieldDifference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        let first = self.first.as_deref().unwrap_or("absent");
        let second = self.second.as_deref().unwrap_or("absent");

        if first.len().max(second.len()) > MAX_VALUE_LENGTH {
            write!(f, "they differ in {name}")
        } else {
            write!(f, "{name} is {first} in the first and {second} in the second")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Describes the difference of two states in which the byte at index `i` is the length of the value of `k{i}`.
    fn describe(first: &[u8], second: &[u8]) -> Option<String> {
        let decode = |bytes: &[u8]| {
            let field = |(index, length): (usize, &u8)| (format!("k{index}"), "x".repeat(usize::from(*length)));
            Some(bytes.iter().enumerate().map(field).collect())
        };

        let mut states = StateDescriptions::default();
        for (hash, bytes) in [(1, first.to_vec()), (2, second.to_vec())] {
            states.add(hash, EncodedState { bytes, decode });
        }
        assert_eq!(states.find_difference(1, 3), None, "the state is not known");
        states.find_difference(1, 2).map(|difference| difference.to_string())
    }

    #[test]
    fn first_differing_field_is_named() {
        assert_eq!(describe(&[1, 2], &[1, 2]), None);
        assert_eq!(
            describe(&[1, 2, 3], &[1, 1, 1]).unwrap(),
            "k1 is xx in the first and x in the second"
        );
        assert_eq!(
            describe(&[1], &[1, 1]).unwrap(),
            "k1 is absent in the first and x in the second"
        );
        assert_eq!(describe(&[1], &[200]).unwrap(), "they differ in k0");
    }
}
