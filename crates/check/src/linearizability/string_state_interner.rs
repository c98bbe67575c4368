//! Interns the string states of a key with appends.
//!
//! A string produced by an append is stored as the ID of its prefix plus the appended piece, so memory grows linearly
//! with the number of appends rather than quadratically. Two strings are equal if their bytes are equal, regardless of
//! how they were built. A hash finds candidates, and a byte comparison confirms them.

use crate::history::ColumnarHistory;
use crate::history::columnar::InternedValue;
use std::collections::BTreeMap;
use std::rc::Rc;

/// A string, stored as an optional prefix state followed by a piece.
struct Rope {
    prefix: Option<u32>,
    piece: Rc<str>,
    /// The total length, in bytes.
    length: usize,
    hash: u64,
}

/// The content of a state.
enum State {
    /// Absence, or a value that is not a string.
    Plain(Option<InternedValue>),
    Text(Rope),
}

/// The interned states of one key.
pub(super) struct StringStates<'a> {
    columns: &'a ColumnarHistory,
    states: Vec<State>,
    plain: BTreeMap<Option<InternedValue>, u32>,
    /// The string states, indexed by length and hash.
    texts: BTreeMap<(usize, u64), Vec<u32>>,
    /// The result of each append, indexed by state and by the interned ID of the appended string.
    appended: BTreeMap<(u32, u64), u32>,
    /// The total size of all pieces, in bytes.
    piece_bytes: usize,
}

/// The approximate size of one state in bytes, including its two map entries but not its piece.
const STATE_BYTES: usize = 200;

/// The modulus of the rolling hash, 2^61 - 1. The hash of a string can be computed from the hash of its prefix (Karp
/// and Rabin, "Efficient randomized pattern-matching algorithms", IBM J. Res. Dev. 31(2), 1987).
const PRIME: u64 = (1 << 61) - 1;
const BASE: u64 = 0x01c8_0f3b_9e2d_7a45;

fn mul_mod(left: u64, right: u64) -> u64 {
    (u128::from(left) * u128::from(right) % u128::from(PRIME)) as u64
}

/// Extends a string's hash with `piece`.
fn extend(hash: u64, piece: &str) -> u64 {
    // Add one to each byte so that leading zeros affect the hash.
    piece.bytes().fold(hash, |hash, byte| (mul_mod(hash, BASE) + u64::from(byte) + 1) % PRIME)
}

impl<'a> StringStates<'a> {
    pub(super) fn new(columns: &'a ColumnarHistory) -> StringStates<'a> {
        let (states, plain, texts, appended) = (Vec::new(), BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        StringStates { columns, states, plain, texts, appended, piece_bytes: 0 }
    }

    /// Returns the ID of the state in which the key holds `value`, or is absent.
    pub(super) fn intern(&mut self, value: Option<u64>) -> u32 {
        match value.map(|value| self.resolve_value(value)) {
            Some(InternedValue::Text(text)) => self.intern_string(None, text.into()),
            plain => {
                if let Some(known) = self.plain.get(&plain) {
                    return *known;
                }
                let number = self.push(State::Plain(plain.clone()));
                self.plain.insert(plain, number);
                number
            }
        }
    }

    /// Returns the state that results from appending the string with the given interned ID to `state`.
    pub(super) fn append(&mut self, state: u32, value_id: u64) -> u32 {
        if let Some(known) = self.appended.get(&(state, value_id)) {
            return *known;
        }
        let piece = self.resolve_value(value_id);
        let after = match &self.states[state as usize] {
            State::Text(_) => self.intern_string(Some(state), piece.as_str().into()),
            State::Plain(current) => {
                let current = current.as_ref().map_or("", InternedValue::as_str);
                let combined = format!("{current}{}", piece.as_str());
                self.intern_string(None, combined.into())
            }
        };
        self.appended.insert((state, value_id), after);
        after
    }

    /// Returns the approximate memory usage, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.states.len() * STATE_BYTES + self.piece_bytes
    }

    fn resolve_value(&self, value: u64) -> InternedValue {
        self.columns.interned.values.get(&value).cloned().unwrap_or_else(|| InternedValue::Other(value.to_string()))
    }

    fn push(&mut self, state: State) -> u32 {
        self.states.push(state);
        self.states.len() as u32 - 1
    }

    fn intern_string(&mut self, prefix: Option<u32>, piece: Rc<str>) -> u32 {
        let (prefix_len, hash) =
            prefix.and_then(|state| self.rope(state)).map_or((0, 0), |text| (text.length, text.hash));
        let text = Rope { prefix, length: prefix_len + piece.len(), hash: extend(hash, &piece), piece };
        let key = (text.length, text.hash);
        let same = self.texts.get(&key).into_iter().flatten().find(|known| self.is_same(**known, &text));
        if let Some(known) = same {
            return *known;
        }
        self.piece_bytes += text.piece.len();
        let number = self.push(State::Text(text));
        self.texts.entry(key).or_default().push(number);
        number
    }

    fn rope(&self, state: u32) -> Option<&Rope> {
        match &self.states[state as usize] {
            State::Text(text) => Some(text),
            State::Plain(_) => None,
        }
    }

    /// Returns `true` if `state` has the same bytes as `text`. Compares from the end, since pieces are linked
    /// backwards.
    fn is_same(&self, state: u32, text: &Rope) -> bool {
        self.bytes_rev(self.rope(state)).eq(self.bytes_rev(Some(text)))
    }

    fn bytes_rev<'t>(&'t self, text: Option<&'t Rope>) -> impl Iterator<Item = u8> + 't {
        let pieces = std::iter::successors(text, |text| text.prefix.and_then(|state| self.rope(state)));
        pieces.flat_map(|text| text.piece.bytes().rev())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn columns(texts: &[&str]) -> ColumnarHistory {
        let mut columns = ColumnarHistory::default();
        columns.interned.values =
            (0..).zip(texts).map(|(at, text)| (at, InternedValue::Text((*text).to_owned()))).collect();
        columns
    }

    #[test]
    fn equal_bytes_are_the_same_state() {
        let columns = columns(&["a", "b", "ab", "", "ba"]);
        let mut texts = StringStates::new(&columns);
        let absent = texts.intern(None);
        let (a, ab, empty) = (texts.intern(Some(0)), texts.intern(Some(2)), texts.intern(Some(3)));
        assert_eq!(texts.append(a, 1), ab);
        let from_absent = texts.append(absent, 0);
        assert_eq!(from_absent, a);
        assert_eq!(texts.append(empty, 2), ab);
        assert_eq!(texts.append(ab, 3), ab);
        assert_ne!(texts.intern(Some(4)), ab);
        assert_ne!(absent, empty, "absence should differ from the empty string");
    }

    /// Computed with Python: `h = (h * BASE + byte + 1) % (2**61 - 1)`.
    #[test]
    fn hash_matches_karp_rabin() {
        assert_eq!(extend(0, "appended"), 1_848_084_466_665_143_843);
        assert_eq!(extend(extend(0, "app"), "ended"), extend(0, "appended"));
    }

    #[test]
    fn hash_collisions_are_resolved_by_comparing_bytes() {
        let columns = columns(&["x", "y"]);
        let mut texts = StringStates::new(&columns);
        let x = texts.intern(Some(0));
        let same_key = texts.rope(x).map(|text| (text.length, text.hash)).unwrap();
        let other = Rope { prefix: None, piece: "y".into(), length: same_key.0, hash: same_key.1 };
        assert!(!texts.is_same(x, &other));
    }

    #[test]
    fn memory_is_linear_in_number_of_appends() {
        let columns = columns(&["0123456789"]);
        let mut texts = StringStates::new(&columns);
        let mut state = texts.intern(None);
        for _ in 0..20_000 {
            state = texts.append(state, 0);
        }
        assert_eq!(texts.rope(state).unwrap().length, 200_000);
        assert_eq!(
            texts.bytes(),
            20_001 * STATE_BYTES + 20_000 * 10,
            "expected one state for absence and one piece per append"
        );
    }
}
