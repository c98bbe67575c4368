//! Interns the model states that occur during a search.
//!
//! A state may be as large as an entire log, and there is at least one per operation. Each state is therefore
//! identified by a 128-bit hash and by the operation that produced it. Full states are cached while memory allows, and
//! recomputed on a cache miss.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::rc::Rc;
use tiny_sort::stable::sort_by_key;
use xxhash_rust::xxh3::Xxh3;

/// The estimated overhead of each state ID and of each cached state set, in bytes.
const ID_BYTES: usize = 100;
const SET_BYTES: usize = 120;
/// The estimated overhead of a slice: its owner's pointer, length and capacity, plus allocator metadata.
const SLICE_BYTES: usize = 48;

/// All states that an object may be in at one time. Has a single element unless the model is nondeterministic.
pub(super) type StateSet<S> = Rc<Vec<S>>;

/// The metadata of a state ID.
#[derive(Debug, Clone, Copy)]
struct Origin {
    /// The predecessor state and the operation that first produced this state.
    from: u32,
    operation: u32,
    /// The approximate size of the state set, in bytes.
    bytes: usize,
    /// Whether the set has more than one state.
    is_ambiguous: bool,
}

/// A two-generation cache of state sets, indexed by ID.
pub(super) struct StateCache<S> {
    origins: Vec<Origin>,
    ids: BTreeMap<u128, u32>,
    initial: StateSet<S>,
    /// The most recently used sets, and the previous generation, which is evicted first.
    young: BTreeMap<u32, StateSet<S>>,
    old: BTreeMap<u32, StateSet<S>>,
    young_bytes: usize,
    old_bytes: usize,
    /// The memory limit for cached states, in bytes.
    capacity_bytes: usize,
}

impl<S: Hash> StateCache<S> {
    /// Creates a cache in which `initial` has ID 0.
    pub(crate) fn new(initial: Vec<S>, capacity_bytes: usize) -> StateCache<S> {
        let CanonicalSet { states, hash, bytes } = canonicalize(initial);
        let origins = vec![Origin {
            from: 0,
            operation: 0,
            bytes,
            is_ambiguous: states.len() > 1,
        }];

        let mut ids = BTreeMap::new();
        ids.insert(hash, 0);

        StateCache {
            origins,
            ids,
            initial: Rc::new(states),
            young: BTreeMap::new(),
            old: BTreeMap::new(),
            young_bytes: 0,
            old_bytes: 0,
            capacity_bytes,
        }
    }

    /// Returns the ID of a state set that `operation` produced from state `from`.
    pub(crate) fn intern(&mut self, states: Vec<S>, from: u32, operation: u32) -> u32 {
        let CanonicalSet { states, hash, bytes } = canonicalize(states);
        let next = self.origins.len() as u32;
        let number = *self.ids.entry(hash).or_insert(next);
        if number == next {
            self.origins.push(Origin {
                from,
                operation,
                bytes,
                is_ambiguous: states.len() > 1,
            });
        }

        self.insert(number, Rc::new(states));
        number
    }

    /// Returns the nearest cached ancestor of a state, or the state itself if it is cached.
    ///
    /// Also returns the steps needed to recompute the state from there, as `(ID, operation)` pairs in reverse order.
    pub(crate) fn lookup(&mut self, number: u32) -> (Vec<(u32, u32)>, StateSet<S>) {
        let mut evicted = Vec::new();
        let mut at = number;
        loop {
            if let Some(states) = self.find(at) {
                return (evicted, states);
            }
            let Origin { from, operation, .. } = self.origins[at as usize];
            evicted.push((at, operation));
            at = from;
        }
    }

    /// Caches a recomputed state set.
    pub(crate) fn store(&mut self, number: u32, states: Vec<S>) -> StateSet<S> {
        // A single state needs no sorting.
        let states = Rc::new(if states.len() > 1 {
            canonicalize(states).states
        } else {
            states
        });
        self.insert(number, states.clone());
        states
    }

    /// Returns `true` if the ID represents more than one state.
    pub(crate) fn is_ambiguous(&self, number: u32) -> bool {
        self.origins[number as usize].is_ambiguous
    }

    /// Returns the approximate size of a state set, in bytes.
    pub(crate) fn bytes_of(&self, number: u32) -> usize {
        self.origins[number as usize].bytes
    }

    /// Returns the approximate total memory usage, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.young_bytes + self.old_bytes + self.origins.len() * ID_BYTES
    }

    fn find(&mut self, number: u32) -> Option<StateSet<S>> {
        if number == 0 {
            return Some(self.initial.clone());
        }
        if let Some(states) = self.young.get(&number) {
            return Some(states.clone());
        }

        let states = self.old.remove(&number)?;
        self.old_bytes -= self.origins[number as usize].bytes;
        self.insert(number, states.clone());
        Some(states)
    }

    fn insert(&mut self, number: u32, states: StateSet<S>) {
        let bytes = self.origins[number as usize].bytes;
        let replaced = self.young.insert(number, states);
        if replaced.is_none() {
            self.young_bytes += bytes;
        }

        if self.young_bytes > self.capacity_bytes / 2 {
            self.old = std::mem::take(&mut self.young);
            self.old_bytes = std::mem::take(&mut self.young_bytes);
        }
    }
}

/// Sorted and distinct states, with their combined hash and approximate size in bytes.
struct CanonicalSet<S> {
    states: Vec<S>,
    hash: u128,
    bytes: usize,
}

/// A state with its hash and approximate size in bytes.
struct HashedState<S> {
    state: S,
    hash: u128,
    bytes: usize,
}

impl<S: Hash> HashedState<S> {
    fn new(state: S) -> Self {
        let mut hasher = SizingHasher {
            hash: Xxh3::new(),
            bytes: size_of::<S>(),
        };
        state.hash(&mut hasher);

        HashedState {
            state,
            hash: hasher.hash.digest128(),
            bytes: hasher.bytes,
        }
    }
}

/// Sorts and deduplicates `states`, so that equal sets have equal hashes.
fn canonicalize<S: Hash>(states: Vec<S>) -> CanonicalSet<S> {
    let mut hashed: Vec<HashedState<S>> = states.into_iter().map(HashedState::new).collect();
    sort_by_key(&mut hashed, |entry| entry.hash);
    hashed.dedup_by_key(|entry| entry.hash);

    let bytes = SET_BYTES + hashed.iter().map(|entry| entry.bytes).sum::<usize>();
    let hash = match &hashed[..] {
        [only] => only.hash,
        all => {
            let mut combined = Xxh3::new();
            for entry in all {
                combined.update(&entry.hash.to_le_bytes());
            }
            combined.digest128()
        }
    };

    let states = hashed.into_iter().map(|entry| entry.state).collect();
    CanonicalSet { states, hash, bytes }
}

/// A hasher that also estimates a state's heap size from the data that it receives.
struct SizingHasher {
    hash: Xxh3,
    bytes: usize,
}

impl Hasher for SizingHasher {
    fn write(&mut self, bytes: &[u8]) {
        self.hash.update(bytes);
        // A growable buffer may have twice the capacity that it uses.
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
    fn heap_size_is_counted_and_oldest_states_are_evicted() {
        const CAPACITY_BYTES: usize = 1 << 20;
        const STATE_BYTES: usize = 40_000;
        const OPERATION: u32 = 7;
        const OTHER_OPERATION: u32 = 8;
        let state = |id: u32| vec![vec![id; STATE_BYTES / size_of::<u32>()]];
        let mut cache = StateCache::new(state(0), CAPACITY_BYTES);

        // Each state is produced from the previous one. The first ten fit in the cache.
        for id in 1..=100 {
            assert_eq!(cache.intern(state(id), id - 1, OPERATION), id);
            if id <= 10 {
                let bytes = cache.bytes();
                assert!(bytes > id as usize * STATE_BYTES, "{bytes} at {id}");
            }
        }
        assert!(cache.bytes() < CAPACITY_BYTES * 5 / 4, "{}", cache.bytes());

        // State 3 and its predecessors have been evicted.
        let (evicted, nearest) = cache.lookup(3);
        assert_eq!(evicted, [(3, OPERATION), (2, OPERATION), (1, OPERATION)]);
        assert_eq!(
            *nearest,
            state(0),
            "the state should be recomputed from the initial state"
        );

        // A known state keeps its ID if it is reached in another way.
        let predecessor = 3;
        assert_eq!(cache.intern(state(50), predecessor, OTHER_OPERATION), 50);

        let (evicted, _) = cache.lookup(100);
        assert!(evicted.is_empty(), "the newest state should still be cached");
    }
}
