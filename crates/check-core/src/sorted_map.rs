//! An ordered map and set that compile quickly.
//!
//! `BTreeMap` is monomorphized for each key and value type, and the checkers use about eighty combinations, which took
//! a quarter of this crate's compile time. These types have the same methods and iteration order, in much less code.
//! Public signatures use the standard types.

use std::borrow::Borrow;
use std::ops::{Bound, Index, RangeBounds};

/// The number of entries at which a chunk is split in two.
const MAX_CHUNK_LEN: usize = if cfg!(test) { 8 } else { 128 };

/// A replacement for `BTreeMap`: a B-tree with exactly two levels.
#[derive(Debug, Clone)]
pub struct SortedMap<K, V> {
    /// The entries in the order of their keys. No chunk is empty.
    chunks: Vec<Vec<(K, V)>>,
    len: usize,
}

/// The index of a chunk and the index of an entry in it. The end of a map is `(chunks.len(), 0)`.
type Position = (usize, usize);

impl<K, V> Default for SortedMap<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K, V> SortedMap<K, V> {
    pub fn new() -> Self {
        SortedMap { chunks: Vec::new(), len: 0 }
    }

    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    pub fn iter(&self) -> Iter<'_, K, V> {
        Iter { chunks: &self.chunks, start: (0, 0), end: (self.chunks.len(), 0) }
    }

    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    pub fn values(&self) -> impl DoubleEndedIterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    pub fn into_values(self) -> impl Iterator<Item = V> {
        self.into_iter().map(|(_, value)| value)
    }

    pub fn last_key_value(&self) -> Option<(&K, &V)> {
        self.iter().next_back()
    }

    pub fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        self.chunks.retain_mut(|chunk| {
            chunk.retain_mut(|(key, value)| keep(key, value));
            !chunk.is_empty()
        });
        self.len = self.chunks.iter().map(Vec::len).sum();
    }

    /// Returns the position of the first key for which `is_before` returns `false`.
    fn partition_point(&self, is_before: impl Fn(&K) -> bool) -> Position {
        let chunk = self.chunks.partition_point(|entries| is_before(&entries[entries.len() - 1].0));
        match self.chunks.get(chunk) {
            Some(entries) => (chunk, entries.partition_point(|(key, _)| is_before(key))),
            None => (chunk, 0),
        }
    }

    fn insert_at(&mut self, (mut chunk, mut at): Position, key: K, value: V) -> &mut V {
        if self.chunks.is_empty() {
            self.chunks.push(Vec::new());
        } else if chunk == self.chunks.len() {
            (chunk, at) = (chunk - 1, self.chunks[chunk - 1].len());
        }
        if self.chunks[chunk].len() == MAX_CHUNK_LEN {
            let upper = self.chunks[chunk].split_off(MAX_CHUNK_LEN / 2);
            self.chunks.insert(chunk + 1, upper);
            if at > MAX_CHUNK_LEN / 2 {
                (chunk, at) = (chunk + 1, at - MAX_CHUNK_LEN / 2);
            }
        }
        self.len += 1;
        self.chunks[chunk].insert(at, (key, value));
        &mut self.chunks[chunk][at].1
    }
}

impl<K: Ord, V> SortedMap<K, V> {
    /// Returns the position of `key`, or else the position at which to insert it.
    fn search<Q: Ord + ?Sized>(&self, key: &Q) -> Result<Position, Position>
    where
        K: Borrow<Q>,
    {
        let (chunk, at) = self.partition_point(|other| other.borrow() < key);
        let is_found = chunk < self.chunks.len() && self.chunks[chunk][at].0.borrow() == key;
        if is_found { Ok((chunk, at)) } else { Err((chunk, at)) }
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (chunk, at) = self.search(key).ok()?;
        Some(&self.chunks[chunk][at].1)
    }

    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let (chunk, at) = self.search(key).ok()?;
        Some(&mut self.chunks[chunk][at].1)
    }

    pub fn contains_key(&self, key: &K) -> bool {
        self.search(key).is_ok()
    }

    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.search(&key) {
            Ok((chunk, at)) => Some(std::mem::replace(&mut self.chunks[chunk][at].1, value)),
            Err(position) => {
                self.insert_at(position, key, value);
                None
            }
        }
    }

    pub fn remove(&mut self, key: &K) -> Option<V> {
        let (chunk, at) = self.search(key).ok()?;
        let (_, value) = self.chunks[chunk].remove(at);
        self.len -= 1;
        if self.chunks[chunk].is_empty() {
            self.chunks.remove(chunk);
        }
        Some(value)
    }

    pub fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        Entry { position: self.search(&key), map: self, key }
    }

    /// Removes and returns the entries from `key` on.
    pub fn split_off(&mut self, key: &K) -> Self {
        let (Ok((chunk, at)) | Err((chunk, at))) = self.search(key);
        let mut chunks = self.chunks.split_off(chunk);
        if at > 0 {
            let upper = chunks[0].split_off(at);
            self.chunks.push(std::mem::replace(&mut chunks[0], upper));
        }
        let len = chunks.iter().map(Vec::len).sum();
        self.len -= len;
        SortedMap { chunks, len }
    }

    fn bound_position(&self, key: &K, is_after_key: bool) -> Position {
        self.partition_point(|other| other < key || is_after_key && other == key)
    }

    pub fn range(&self, range: impl RangeBounds<K>) -> Iter<'_, K, V> {
        let start = match range.start_bound() {
            Bound::Included(key) => self.bound_position(key, false),
            Bound::Excluded(key) => self.bound_position(key, true),
            Bound::Unbounded => (0, 0),
        };
        let end = match range.end_bound() {
            Bound::Included(key) => self.bound_position(key, true),
            Bound::Excluded(key) => self.bound_position(key, false),
            Bound::Unbounded => (self.chunks.len(), 0),
        };
        Iter { chunks: &self.chunks, start, end }
    }
}

/// The entry of a key that may be absent.
pub struct Entry<'a, K, V> {
    map: &'a mut SortedMap<K, V>,
    key: K,
    position: Result<Position, Position>,
}

impl<'a, K, V> Entry<'a, K, V> {
    pub fn or_insert_with(self, value: impl FnOnce() -> V) -> &'a mut V {
        match self.position {
            Ok((chunk, at)) => &mut self.map.chunks[chunk][at].1,
            Err(position) => self.map.insert_at(position, self.key, value()),
        }
    }

    pub fn or_insert(self, value: V) -> &'a mut V {
        self.or_insert_with(|| value)
    }

    pub fn or_default(self) -> &'a mut V
    where
        V: Default,
    {
        self.or_insert_with(V::default)
    }
}

/// An iterator over the entries of a [`SortedMap`] from `start` up to `end`.
pub struct Iter<'a, K, V> {
    chunks: &'a [Vec<(K, V)>],
    start: Position,
    end: Position,
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        if self.start >= self.end {
            return None;
        }
        let (chunk, at) = self.start;
        self.start = if at + 1 == self.chunks[chunk].len() { (chunk + 1, 0) } else { (chunk, at + 1) };
        let (key, value) = &self.chunks[chunk][at];
        Some((key, value))
    }
}

impl<K, V> DoubleEndedIterator for Iter<'_, K, V> {
    fn next_back(&mut self) -> Option<Self::Item> {
        if self.start >= self.end {
            return None;
        }
        self.end = match self.end {
            (chunk, 0) => (chunk - 1, self.chunks[chunk - 1].len() - 1),
            (chunk, at) => (chunk, at - 1),
        };
        let (key, value) = &self.chunks[self.end.0][self.end.1];
        Some((key, value))
    }
}

impl<'a, K, V> IntoIterator for &'a SortedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<K, V> IntoIterator for SortedMap<K, V> {
    type Item = (K, V);
    type IntoIter = std::vec::IntoIter<(K, V)>;

    fn into_iter(mut self) -> Self::IntoIter {
        let mut entries = Vec::new();
        for chunk in &mut self.chunks {
            entries.append(chunk);
        }
        entries.into_iter()
    }
}

/// If a key occurs several times, its last value is kept.
impl<K: Ord, V> FromIterator<(K, V)> for SortedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = SortedMap::new();
        for (key, value) in entries {
            map.insert(key, value);
        }
        map
    }
}

impl<K: Ord, V> Index<&K> for SortedMap<K, V> {
    type Output = V;

    fn index(&self, key: &K) -> &V {
        self.get(key).expect("the key should be in the map")
    }
}

/// A replacement for `BTreeSet`.
#[derive(Debug, Clone)]
pub struct SortedSet<T>(SortedMap<T, ()>);

impl<T> Default for SortedSet<T> {
    fn default() -> Self {
        SortedSet(SortedMap::new())
    }
}

impl<T: Ord> SortedSet<T> {
    pub fn new() -> Self {
        Self::default()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &T> {
        self.0.keys()
    }

    pub fn contains(&self, element: &T) -> bool {
        self.0.contains_key(element)
    }

    /// Adds `element` and returns `true` if it was absent.
    pub fn insert(&mut self, element: T) -> bool {
        self.0.insert(element, ()).is_none()
    }

    pub fn range(&self, range: impl RangeBounds<T>) -> impl DoubleEndedIterator<Item = &T> {
        self.0.range(range).map(|(element, ())| element)
    }

    /// Removes `element` and returns `true` if it was present.
    pub fn remove(&mut self, element: &T) -> bool {
        self.0.remove(element).is_some()
    }
}

impl<T> IntoIterator for SortedSet<T> {
    type Item = T;
    type IntoIter = std::iter::Map<std::vec::IntoIter<(T, ())>, fn((T, ())) -> T>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter().map(|(element, ())| element)
    }
}

impl<T: Ord> Extend<T> for SortedSet<T> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, elements: I) {
        for element in elements {
            self.insert(element);
        }
    }
}

impl<T: Ord> FromIterator<T> for SortedSet<T> {
    fn from_iter<I: IntoIterator<Item = T>>(elements: I) -> Self {
        let mut set = SortedSet::new();
        set.extend(elements);
        set
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    proptest::proptest! {
        #[test]
        fn matches_standard_map(steps in proptest::collection::vec((0..40u8, 0..80u8, 0..80u8), 0..200)) {
            let (mut map, mut standard) = (SortedMap::new(), BTreeMap::new());
            for (action, key, other) in steps {
                match action {
                    0 => {
                        let (upper, expected) = (map.split_off(&key), standard.split_off(&key));
                        assert!(upper.iter().eq(&expected) && upper.len() == expected.len());
                    }
                    1 => {
                        map.retain(|_, value| *value > other / 4);
                        standard.retain(|_, value| *value > other / 4);
                    }
                    2..12 => assert_eq!(map.remove(&key), standard.remove(&key)),
                    12..24 => assert_eq!(map.entry(key).or_insert(other), standard.entry(key).or_insert(other)),
                    _ => assert_eq!(map.insert(key, other), standard.insert(key, other)),
                }
                assert_eq!((map.len(), map.is_empty()), (standard.len(), standard.is_empty()));
                assert_eq!(map.get(&other), standard.get(&other));
                assert!(map.range(key..key + other).eq(standard.range(key..key + other)));
                let range = (Bound::Excluded(key), Bound::Included(key + other));
                assert!(map.range(range).rev().eq(standard.range(range).rev()));
                assert!(map.clone().into_iter().eq(standard.clone()));
            }
        }
    }
}
