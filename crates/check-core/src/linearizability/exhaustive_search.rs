//! Searches for a linearization where the zone algorithm does not apply.
//!
//! This is Wing and Gong's depth-first search with Lowe's memoization of (linearized operations, state), plus these
//! pruning rules:
//!
//! * *Eager reads*: a read that matches the current state is linearized immediately, without branching.
//! * *Symmetry*: among operations with the same precondition and effect, only the one with the earliest deadline is
//!   tried. With few distinct values, this bounds the branching factor.
//! * *Last writes*: a value is not overwritten if it still has pending readers and no remaining operation can write it
//!   again.
//! * *Lazy optional writes*: an indeterminate write is tried only directly before an operation that observes it.
//! * *Iterative deepening*: some models do not reveal which operation observes which. For these, the search first
//!   allows only a few consecutive indeterminate operations, and tries the most recent ones first. It allows longer
//!   sequences only if it finds no linearization.
//!
//! The memo table compares full entries, so a hash collision cannot cause a false violation. The budget counts steps
//! and bytes rather than wall-clock time, so the result is deterministic.
//!
//! Sources: Wing and Gong, "Testing and Verifying Concurrent Objects" (JPDC 17, 1993); Lowe, "Testing for
//! Linearizability" (Concurrency and Computation 29(4), 2017).

use super::SearchBudget;
use super::partition_by_key::{EventTime, NEVER};
use std::cmp::Reverse;

/// The sequential object that the search runs on. States and operations are small integer IDs.
pub(super) trait SearchMachine {
    /// Returns the initial state.
    fn initial(&self) -> u32;
    /// Returns the state after `operation`, or `None` if its response is illegal in `state`.
    fn step(&mut self, state: u32, operation: u32) -> Option<u32>;
    /// Returns `true` if `operation` leaves every state unchanged.
    fn is_read(&self, operation: u32) -> bool;
    /// Returns `true` if a read can refine `state`. If a state represents several model states, a read may rule some of
    /// them out.
    fn can_narrow(&self, _state: u32) -> bool {
        false
    }
    /// Returns the equivalence class of `operation`. Operations in one class have the same precondition and effect. The
    /// result must be less than the number of operations or [`MIN_CLASSES`], whichever is greater.
    fn class(&self, operation: u32) -> u32;
    /// Returns `true` if applying `operation` in `state` does not overwrite a value that a remaining operation must
    /// observe.
    fn may_leave(&self, _state: u32, _operation: u32) -> bool {
        true
    }
    /// Returns `true` if an optional operation is worth trying in `state`, given the operations that could come next.
    fn is_useful(&mut self, _state: u32, _operation: u32, _enabled: &[u32]) -> bool {
        true
    }
    /// Returns `true` if `operation` is illegal in `state` and in every state reachable from it.
    fn is_permanently_illegal(&mut self, _state: u32, _operation: u32) -> bool {
        false
    }
    /// Returns `true` if [`SearchMachine::step`] is expensive and there is no cheaper way to tell whether an operation
    /// is legal or useful.
    fn is_costly(&self) -> bool {
        false
    }
    /// Returns the extra work done since the last call, in steps.
    fn take_extra_steps(&mut self) -> u64 {
        0
    }
    /// Returns the approximate memory used by the states seen so far, in bytes.
    fn bytes(&self) -> usize {
        0
    }
    /// Called after `operation` is added to the linearization.
    fn on_linearize(&mut self, _operation: u32) {}
    /// Called after `operation` is removed from the linearization.
    fn on_backtrack(&mut self, _operation: u32) {}
}

/// The interval in which an operation may take effect, and whether it is optional.
#[derive(Debug, Clone, Copy)]
pub(super) struct Interval {
    pub start: EventTime,
    pub end: EventTime,
    pub optional: bool,
}

/// The outcome of a search.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum SearchOutcome {
    /// A linearization of all operations that took effect.
    Linearizable(Vec<u32>),
    /// No linearization exists.
    NotLinearizable,
    /// The budget ran out.
    BudgetExhausted,
}

/// Searches for a linearization of `intervals` on `machine`. Returns the outcome and the number of steps taken.
pub(super) fn search<M: SearchMachine>(
    machine: &mut M,
    intervals: &[Interval],
    budget: SearchBudget,
) -> (SearchOutcome, u64) {
    let (mut spent, mut round_limit) = (0, 8 * intervals.len() as u64 + 1_000);
    for max_optional_run in if machine.is_costly() {
        &[1, 2, usize::MAX][..]
    } else {
        &[usize::MAX]
    } {
        let remaining = budget.steps - spent;
        let steps = if *max_optional_run == usize::MAX {
            remaining
        } else {
            remaining.min(round_limit)
        };
        let mut search = Search::new(intervals, SearchBudget { steps, ..budget }, *max_optional_run);
        let outcome = search.run(machine);
        let is_last = *max_optional_run == usize::MAX;
        spent += if is_last { search.steps } else { search.steps.min(steps) };
        let is_final = match outcome {
            SearchOutcome::Linearizable(_) => true,
            SearchOutcome::NotLinearizable => !search.is_truncated,
            SearchOutcome::BudgetExhausted => is_last,
        };
        if is_final {
            return (outcome, spent);
        }
        round_limit *= 8;
    }
    (SearchOutcome::BudgetExhausted, spent)
}

/// The number of classes that a machine may use even if it has fewer operations.
const MIN_CLASSES: usize = 4;

/// The end-of-list marker.
const END: u32 = u32::MAX;

/// A choice point of the depth-first search.
struct Frame {
    state: u32,
    /// The length of the trail when this frame was pushed.
    trail: usize,
    /// The index of this frame's first candidate. The frame's candidates extend to the first candidate of the next
    /// frame.
    candidates: usize,
    /// The next candidate to try.
    next: usize,
}

struct Search<'a> {
    intervals: &'a [Interval],
    budget: SearchBudget,
    steps: u64,
    /// The maximum number of consecutive optional operations, and whether that limit pruned a branch.
    max_optional_run: usize,
    is_truncated: bool,
    /// A doubly linked list that holds the invocations and completions of all operations not yet linearized, in time
    /// order. Operation `i` has its invocation at index `2 * i` and its completion at index `2 * i + 1`. The list head
    /// follows the last operation's entries.
    next: Vec<u32>,
    previous: Vec<u32>,
    /// The number of required operations that are not yet linearized.
    missing: usize,
    /// The linearization so far.
    trail: Vec<u32>,
    frames: Vec<Frame>,
    candidates: Vec<u32>,
    memo: Memo,
    /// Scratch space: the operations that could come next, and the best candidate of each class.
    enabled: Vec<u32>,
    best: Vec<(u64, u32)>,
}

impl<'a> Search<'a> {
    fn new(intervals: &'a [Interval], budget: SearchBudget, max_optional_run: usize) -> Self {
        let head = 2 * intervals.len() as u32;
        let mut events: Vec<(EventTime, u32)> = Vec::with_capacity(2 * intervals.len());
        for (at, interval) in intervals.iter().enumerate() {
            events.push((interval.start, 2 * at as u32));
            if !interval.optional {
                events.push((interval.end, 2 * at as u32 + 1));
            }
        }
        events.sort_unstable();
        let (mut next, mut previous) = (vec![END; head as usize + 1], vec![END; head as usize + 1]);
        let mut last = head;
        for (_, event) in events {
            next[last as usize] = event;
            previous[event as usize] = last;
            last = event;
        }
        Search {
            intervals,
            budget,
            steps: 0,
            max_optional_run,
            is_truncated: false,
            next,
            previous,
            missing: intervals.iter().filter(|interval| !interval.optional).count(),
            trail: Vec::with_capacity(intervals.len()),
            frames: Vec::new(),
            candidates: Vec::new(),
            memo: Memo::new(),
            enabled: Vec::new(),
            best: vec![(0, 0); intervals.len().max(MIN_CLASSES)],
        }
    }

    fn run<M: SearchMachine>(&mut self, machine: &mut M) -> SearchOutcome {
        let mut state = machine.initial();
        loop {
            self.steps += 1 + machine.take_extra_steps();
            if self.steps > self.budget.steps
                || self.memo.bytes().saturating_add(machine.bytes()) > self.budget.memory_bytes
            {
                return SearchOutcome::BudgetExhausted;
            }
            let pending = self.take_reads(machine, state);
            if self.missing == 0 {
                return SearchOutcome::Linearizable(std::mem::take(&mut self.trail));
            }
            let intervals = self.intervals;
            let mut required = self
                .enabled
                .iter()
                .filter(|operation| !intervals[**operation as usize].optional);
            let is_dead_end = required.any(|operation| machine.is_permanently_illegal(state, *operation));
            if !is_dead_end && self.memo.insert(state, pending, self.run_length(), &self.enabled) {
                self.branch(machine, state);
            } else {
                // A frame without candidates makes the next step backtrack.
                self.frames.push(Frame {
                    state,
                    trail: self.trail.len(),
                    candidates: self.candidates.len(),
                    next: self.candidates.len(),
                });
            }
            match self.advance(machine) {
                Some(reached) => state = reached,
                None => return SearchOutcome::NotLinearizable,
            }
        }
    }

    /// Returns the number of consecutive optional operations at the end of the trail, if that number is limited.
    fn run_length(&self) -> Option<u32> {
        let is_optional = |taken: &&u32| self.intervals[**taken as usize].optional;
        let run = || self.trail.iter().rev().take_while(is_optional).count() as u32;
        (self.max_optional_run < usize::MAX).then(run)
    }

    /// Linearizes every enabled read that matches `state`, and collects the other enabled operations in `enabled`.
    ///
    /// Returns the earliest pending completion. An operation is enabled if it was invoked before that completion.
    fn take_reads<M: SearchMachine>(&mut self, machine: &mut M, state: u32) -> u32 {
        self.enabled.clear();
        let mut event = self.next[2 * self.intervals.len()];
        while event != END && event.is_multiple_of(2) {
            let operation = event / 2;
            if machine.is_read(operation) && machine.step(state, operation) == Some(state) {
                event = self.next[event as usize];
                // The read's own completion may be the next event.
                if event == 2 * operation + 1 {
                    event = self.next[event as usize];
                }
                self.linearize(machine, operation);
            } else {
                self.enabled.push(operation);
                event = self.next[event as usize];
            }
        }
        event
    }

    /// Pushes a choice point with the operations that are worth trying.
    fn branch<M: SearchMachine>(&mut self, machine: &mut M, state: u32) {
        let first = self.candidates.len();
        let enabled = std::mem::take(&mut self.enabled);
        let (is_costly, is_full) = (
            machine.is_costly(),
            self.run_length()
                .is_some_and(|run| run as usize >= self.max_optional_run),
        );
        for operation in &enabled {
            let interval = self.intervals[*operation as usize];
            if machine.is_read(*operation) && !machine.can_narrow(state) {
                continue;
            }
            if interval.optional && is_full {
                self.is_truncated = true;
                continue;
            }
            let class = machine.class(*operation) as usize;
            let (step, best) = self.best[class];
            if step == self.steps {
                // Another operation of this class is enabled. Prefer the earliest deadline, then the earliest
                // invocation.
                let position = best as usize;
                if interval.end < self.intervals[self.candidates[position] as usize].end {
                    self.candidates[position] = *operation;
                }
                continue;
            }
            let possible = (is_costly || machine.step(state, *operation).is_some())
                && machine.may_leave(state, *operation)
                && (!interval.optional || machine.is_useful(state, *operation, &enabled));
            if possible {
                self.best[class] = (self.steps, self.candidates.len() as u32);
                self.candidates.push(*operation);
            }
        }
        self.enabled = enabled;
        let intervals = self.intervals;
        let recency = |interval: &Interval| {
            Reverse(if is_costly && interval.optional {
                interval.start
            } else {
                0
            })
        };
        self.candidates[first..].sort_by_key(|operation| {
            let interval = &intervals[*operation as usize];
            (interval.end, recency(interval))
        });
        self.frames.push(Frame {
            state,
            trail: self.trail.len(),
            candidates: first,
            next: first,
        });
    }

    /// Linearizes the next untried candidate, backtracking as needed. Returns the resulting state.
    fn advance<M: SearchMachine>(&mut self, machine: &mut M) -> Option<u32> {
        loop {
            let frame = self.frames.last_mut()?;
            let (state, trail, first, next) = (frame.state, frame.trail, frame.candidates, frame.next);
            frame.next += 1;
            while self.trail.len() > trail {
                self.backtrack(machine);
            }
            if let Some(operation) = self.candidates.get(next).copied() {
                let Some(reached) = machine.step(state, operation) else {
                    self.steps += 1;
                    continue;
                };
                self.linearize(machine, operation);
                return Some(reached);
            }
            self.candidates.truncate(first);
            self.frames.pop();
        }
    }

    fn linearize<M: SearchMachine>(&mut self, machine: &mut M, operation: u32) {
        self.unlink(2 * operation);
        if !self.intervals[operation as usize].optional {
            self.unlink(2 * operation + 1);
            self.missing -= 1;
        }
        self.trail.push(operation);
        machine.on_linearize(operation);
    }

    fn backtrack<M: SearchMachine>(&mut self, machine: &mut M) {
        let operation = self
            .trail
            .pop()
            .expect("the trail should be longer than it was at the choice point");
        if !self.intervals[operation as usize].optional {
            self.relink(2 * operation + 1);
            self.missing += 1;
        }
        self.relink(2 * operation);
        machine.on_backtrack(operation);
    }

    fn unlink(&mut self, event: u32) {
        let (previous, next) = (self.previous[event as usize], self.next[event as usize]);
        self.next[previous as usize] = next;
        if next != END {
            self.previous[next as usize] = previous;
        }
    }

    fn relink(&mut self, event: u32) {
        let (previous, next) = (self.previous[event as usize], self.next[event as usize]);
        self.next[previous as usize] = event;
        if next != END {
            self.previous[next as usize] = event;
        }
    }
}

/// The set of visited search states.
///
/// An entry holds:
///
/// * The machine state.
/// * The earliest pending completion.
/// * The operations that were invoked before that completion and are not yet linearized.
/// * The number of consecutive optional operations that were linearized last.
///
/// Operations invoked after that completion cannot have been linearized, so these fields identify the search state.
struct Memo {
    /// An open-addressing table. 0 marks a free slot, and any other value is one more than an entry's offset in
    /// `words`.
    slots: Vec<u32>,
    used: usize,
    /// The concatenated entries, each laid out as length, state, completion, optional run length and operations.
    words: Vec<u32>,
}

impl Memo {
    fn new() -> Memo {
        Memo {
            slots: vec![0; 64],
            used: 0,
            words: Vec::new(),
        }
    }

    fn bytes(&self) -> usize {
        4 * (self.slots.len() + self.words.capacity())
    }

    /// Records a search state, and returns `true` if it had not been visited.
    fn insert(&mut self, state: u32, completion: u32, run: Option<u32>, operations: &[u32]) -> bool {
        let start = self.words.len();
        self.words.extend([
            operations.len() as u32 + 3 + u32::from(run.is_some()),
            state,
            completion,
        ]);
        self.words.extend(run);
        self.words.extend_from_slice(operations);
        let mut slot = self.home_slot(start);
        while self.slots[slot] != 0 {
            let other = self.slots[slot] as usize - 1;
            if self.entry(other) == self.entry(start) {
                self.words.truncate(start);
                return false;
            }
            slot = (slot + 1) & (self.slots.len() - 1);
        }
        self.slots[slot] = start as u32 + 1;
        self.used += 1;
        if 2 * self.used > self.slots.len() {
            self.grow();
        }
        true
    }

    fn entry(&self, start: usize) -> &[u32] {
        &self.words[start..start + self.words[start] as usize]
    }

    fn home_slot(&self, start: usize) -> usize {
        let mut hash = 0u64;
        for word in self.entry(start) {
            hash = (hash.rotate_left(5) ^ u64::from(*word)).wrapping_mul(0x517C_C1B7_2722_0A95);
        }
        (hash >> (64 - self.slots.len().trailing_zeros())) as usize
    }

    fn grow(&mut self) {
        self.slots = vec![0; 2 * self.slots.len()];
        let mut start = 0;
        while start < self.words.len() {
            let mut slot = self.home_slot(start);
            while self.slots[slot] != 0 {
                slot = (slot + 1) & (self.slots.len() - 1);
            }
            self.slots[slot] = start as u32 + 1;
            start += self.words[start] as usize;
        }
    }
}

impl Interval {
    /// Creates an interval. The end of an optional operation is set to [`NEVER`].
    pub(crate) fn new(start: EventTime, end: EventTime, optional: bool) -> Interval {
        Interval {
            start,
            end: if optional { NEVER } else { end },
            optional,
        }
    }
}
