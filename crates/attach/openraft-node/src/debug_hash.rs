//! Hashes the `Debug` text of a value, which is all that openraft requires of an entry.
//!
//! The items between braces may come in any order, because equal hash maps and sets list theirs differently. The fields
//! of a struct have names, so they cannot be confused.
//!
//! Every entry is hashed, so the hash is computed without the allocations that sorting needs. Only the text of a
//! violation is sorted.

use schism_trace::rng;
use std::fmt::Debug;

/// Returns a hash that is equal for values with the same `Debug` text, apart from the order in maps and sets.
pub fn debug_hash(value: &dyn Debug) -> u64 {
    hash_text(&format!("{value:?}"))
}

/// Like [`debug_hash`], for a value that has already been formatted.
pub fn hash_text(text: &str) -> u64 {
    let mut parser = Parser {
        text: text.as_bytes(),
        position: 0,
    };
    parser.hash_until(b"").0
}

/// Sorts the items of the maps and sets in a `Debug` text, so that equal values have the same text.
pub fn sort_maps_and_sets(text: &str) -> String {
    let mut parser = Parser {
        text: text.as_bytes(),
        position: 0,
    };
    let (sorted, _) = parser.sort_until(b"");
    String::from_utf8_lossy(&sorted).into_owned()
}

struct Parser<'a> {
    text: &'a [u8],
    position: usize,
}

impl Parser<'_> {
    fn next(&mut self) -> Option<u8> {
        let byte = *self.text.get(self.position)?;
        self.position += 1;
        Some(byte)
    }

    /// Hashes the text up to one of `delimiters`. Also returns that delimiter, unless the text has ended.
    fn hash_until(&mut self, delimiters: &[u8]) -> (u64, Option<u8>) {
        let mut hash = 0;
        while let Some(byte) = self.next() {
            let part = match byte {
                b',' | b')' | b']' | b'}' if delimiters.contains(&byte) => return (hash, Some(byte)),
                // Only the first item of a map has no space before it.
                b' ' => continue,
                b'(' => self.hash_until(b")").0,
                b'[' => self.hash_until(b"]").0,
                b'{' => self.hash_unordered_items(),
                b'"' | b'\'' => rng::hash_bytes(0, self.read_literal(byte)),
                _ => 0,
            };
            hash = combine(combine(hash, byte.into()), part);
        }
        (hash, None)
    }

    fn hash_unordered_items(&mut self) -> u64 {
        let mut sum = 0u64;
        loop {
            let (item, delimiter) = self.hash_until(b",}");
            sum = sum.wrapping_add(rng::hash(0, &[item]));
            if delimiter != Some(b',') {
                return sum;
            }
        }
    }

    /// Returns the sorted text up to one of `delimiters`. Also returns that delimiter, unless the text has ended.
    fn sort_until(&mut self, delimiters: &[u8]) -> (Vec<u8>, Option<u8>) {
        let mut sorted = Vec::new();
        while let Some(byte) = self.next() {
            if delimiters.contains(&byte) {
                return (sorted, Some(byte));
            }

            let (contents, closing) = match byte {
                b'(' => self.sort_until(b")"),
                b'[' => self.sort_until(b"]"),
                // Only a struct has a space after its brace. Its fields keep their order.
                b'{' if self.text.get(self.position) == Some(&b' ') => self.sort_until(b"}"),
                b'{' => self.sort_unordered_items(),
                b'"' | b'\'' => (self.read_literal(byte).to_vec(), None),
                _ => (Vec::new(), None),
            };
            sorted.push(byte);
            sorted.extend(contents);
            sorted.extend(closing);
        }
        (sorted, None)
    }

    fn sort_unordered_items(&mut self) -> (Vec<u8>, Option<u8>) {
        let mut items = Vec::new();
        loop {
            let (item, delimiter) = self.sort_until(b",}");
            items.push(item.trim_ascii_start().to_vec());
            if delimiter != Some(b',') {
                items.sort();
                return (items.join(b", ".as_slice()), delimiter);
            }
        }
    }

    /// Reads the rest of a string or a character, including its closing quote.
    fn read_literal(&mut self, quote: u8) -> &[u8] {
        let start = self.position;
        while let Some(byte) = self.next()
            && byte != quote
        {
            if byte == b'\\' {
                self.next();
            }
        }
        &self.text[start..self.position]
    }
}

/// One step of FNV-1a.
fn combine(hash: u64, part: u64) -> u64 {
    (hash ^ part).wrapping_mul(0x100_0000_01b3)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn order_of_maps_and_sets_is_ignored() {
        for (left, right) in [
            ("{1, 2}", "{2, 1}"),
            ("Put({1: {3, 4}, 2: (5, 6)})", "Put({2: (5, 6), 1: {4, 3}})"),
            (r#"{"a\",}", '('}"#, r#"{'(', "a\",}"}"#),
        ] {
            assert_eq!(hash_text(left), hash_text(right), "{left}");
            assert_eq!(sort_maps_and_sets(right), left);
        }
    }

    #[test]
    fn every_other_difference_matters() {
        for (left, right) in [
            ("[1, 2]", "[2, 1]"),
            ("{[1, 2, 3, 4]}", "{[1, 3, 2, 4]}"),
            ("Move { from: 1, to: 2 }", "Move { from: 2, to: 1 }"),
            (r#""{a, b}""#, r#""{b, a}""#),
            (r#""a b""#, r#""ab""#),
            ("(1, 2] 3", "(1, 2] 4"),
            ("} 1", "} 2"),
        ] {
            assert_ne!(hash_text(left), hash_text(right), "{left}");
            assert_eq!(sort_maps_and_sets(right), right);
        }
    }
}
