//! The states that come up in a search, by number.
//!
//! A state may be a whole log of records, and there is one for each operation at least. So a state is known by a hash of 128 bits
//! and by the operation that led to it. Whole states are kept as long as there is room, and made again when they are missed.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::rc::Rc;
use xxhash_rust::xxh3::Xxh3;

/// What a number takes, and what a set of states that is kept takes beside them, in bytes.
const NUMBER_BYTES: usize = 100;
const SET_BYTES: usize = 120;
/// What a slice costs beside its contents: the owner's pointer and lengths, and the allocator's own.
const SLICE_BYTES: usize = 48;

/// All states in which an object may be at one moment: one, unless its model branches.
pub(super) type Set<S> = Rc<Vec<S>>;

/// What is known of a number.
#[derive(Debug, Clone, Copy)]
struct Origin {
    /// The number and the operation that led to it first.
    from: u32,
    by: u32,
    /// What its states take, about.
    bytes: usize,
    /// Whether they are several.
    is_open: bool,
}

/// States by number.
pub(super) struct States<S> {
    origins: Vec<Origin>,
    numbers: BTreeMap<u128, u32>,
    first: Set<S>,
    /// The states used last, and those used before them, which are dropped first.
    young: BTreeMap<u32, Set<S>>,
    old: BTreeMap<u32, Set<S>>,
    young_bytes: usize,
    old_bytes: usize,
    /// What whole states may take, in bytes.
    room: usize,
}

impl<S: Hash> States<S> {
    /// Number 0 is for `first`.
    pub(crate) fn new(first: Vec<S>, room: usize) -> States<S> {
        let (first, hash, bytes) = measured(first);
        let origins = vec![Origin { from: 0, by: 0, bytes, is_open: first.len() > 1 }];
        let (young, old) = Default::default();
        let numbers = BTreeMap::from([(hash, 0)]);
        States { origins, numbers, first: Rc::new(first), young, old, young_bytes: 0, old_bytes: 0, room }
    }

    /// The number of a set of states, to which `by` led from number `from`.
    pub(crate) fn number(&mut self, states: Vec<S>, from: u32, by: u32) -> u32 {
        let (states, hash, bytes) = measured(states);
        let next = self.origins.len() as u32;
        let number = *self.numbers.entry(hash).or_insert(next);
        if number == next {
            self.origins.push(Origin { from, by, bytes, is_open: states.len() > 1 });
        }
        self.insert(number, Rc::new(states));
        number
    }

    /// The states of a number, if they are kept; otherwise those of the nearest number before it, and what has to be made again
    /// to come from there: numbers, each with the operation that leads to it, the last one first.
    pub(crate) fn kept(&mut self, number: u32) -> (Vec<(u32, u32)>, Set<S>) {
        let (mut missed, mut at) = (Vec::new(), number);
        loop {
            if let Some(states) = self.find(at) {
                return (missed, states);
            }
            let Origin { from, by, .. } = self.origins[at as usize];
            missed.push((at, by));
            at = from;
        }
    }

    /// Keeps states that were made again.
    pub(crate) fn keep(&mut self, number: u32, states: Vec<S>) -> Set<S> {
        // Only several have an order.
        let states = Rc::new(if states.len() > 1 { measured(states).0 } else { states });
        self.insert(number, states.clone());
        states
    }

    /// Whether a number stands for several states.
    pub(crate) fn is_open(&self, number: u32) -> bool {
        self.origins[number as usize].is_open
    }

    /// About how many bytes the states of a number take.
    pub(crate) fn bytes_of(&self, number: u32) -> usize {
        self.origins[number as usize].bytes
    }

    /// What all of this takes, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.young_bytes + self.old_bytes + self.origins.len() * NUMBER_BYTES
    }

    fn find(&mut self, number: u32) -> Option<Set<S>> {
        if number == 0 {
            return Some(self.first.clone());
        }
        if let Some(states) = self.young.get(&number) {
            return Some(states.clone());
        }
        let states = self.old.remove(&number)?;
        self.old_bytes -= self.origins[number as usize].bytes;
        self.insert(number, states.clone());
        Some(states)
    }

    fn insert(&mut self, number: u32, states: Set<S>) {
        let bytes = self.origins[number as usize].bytes;
        if self.young.insert(number, states).is_none() {
            self.young_bytes += bytes;
        }
        if self.young_bytes > self.room / 2 {
            self.old = std::mem::take(&mut self.young);
            self.old_bytes = std::mem::take(&mut self.young_bytes);
        }
    }
}

/// The states in one order and without repetitions, the hash of them all, and about how many bytes they take.
fn measured<S: Hash>(states: Vec<S>) -> (Vec<S>, u128, usize) {
    let mut hashed: Vec<(u128, usize, S)> = states
        .into_iter()
        .map(|state| {
            let mut measure = Measure { hash: Xxh3::new(), bytes: size_of::<S>() };
            state.hash(&mut measure);
            (measure.hash.digest128(), measure.bytes, state)
        })
        .collect();
    hashed.sort_by_key(|(hash, ..)| *hash);
    hashed.dedup_by_key(|(hash, ..)| *hash);
    let bytes = SET_BYTES + hashed.iter().map(|(_, bytes, _)| bytes).sum::<usize>();
    let hash = match &hashed[..] {
        [(hash, ..)] => *hash,
        all => {
            let mut whole = Xxh3::new();
            all.iter().for_each(|(hash, ..)| whole.update(&hash.to_le_bytes()));
            whole.digest128()
        }
    };
    (hashed.into_iter().map(|(.., state)| state).collect(), hash, bytes)
}

/// Hashes a state, and learns from what is hashed how much the state holds on the heap.
struct Measure {
    hash: Xxh3,
    bytes: usize,
}

impl Hasher for Measure {
    fn write(&mut self, bytes: &[u8]) {
        self.hash.update(bytes);
        // What grows has room for twice as much.
        self.bytes += 2 * bytes.len() + SLICE_BYTES;
    }

    fn write_u8(&mut self, number: u8) {
        self.hash.update(&[number]);
        self.bytes += 1;
    }

    fn write_u32(&mut self, number: u32) {
        self.hash.update(&number.to_le_bytes());
        self.bytes += 4;
    }

    fn write_u64(&mut self, number: u64) {
        self.hash.update(&number.to_le_bytes());
        self.bytes += 8;
    }

    fn write_usize(&mut self, number: usize) {
        self.write_u64(number as u64);
    }

    fn finish(&self) -> u64 {
        self.hash.digest()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_states_hold_on_the_heap_counts_and_the_oldest_go() {
        let state = |number: u32| vec![vec![number; 10_000]];
        let mut states = States::new(state(0), 1 << 20);
        for number in 1..=100 {
            assert_eq!(states.number(state(number), number - 1, 7), number);
            assert!(number > 10 || states.bytes() > number as usize * 40_000, "{} at {number}", states.bytes());
        }
        assert!(states.bytes() < 5 << 18, "{}", states.bytes());
        let (missed, nearest) = states.kept(3);
        assert_eq!((missed, &*nearest), (vec![(3, 7), (2, 7), (1, 7)], &state(0)), "it is made again from the first");
        assert_eq!((states.number(state(50), 3, 8), states.kept(100).0.len()), (50, 0));
    }
}
