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
    let mut spent = 0;
    if machine.is_costly() {
        let (outcome, steps) = search_short_runs(machine, intervals, budget);
        if outcome != SearchOutcome::BudgetExhausted {
            return (outcome, steps);
        }
        spent = steps;
    }

    let steps = budget.steps - spent;
    let mut search = Search::new(intervals, SearchBudget { steps, ..budget }, UNLIMITED_RUN);
    let outcome = search.run(machine);
    (outcome, spent + search.steps)
}

/// Like [`search`], but by iterative deepening: allows only short runs of optional operations, for a limited number of
/// steps. The outcome is `BudgetExhausted` if that is inconclusive.
fn search_short_runs<M: SearchMachine>(
    machine: &mut M,
    intervals: &[Interval],
    budget: SearchBudget,
) -> (SearchOutcome, u64) {
    let mut spent = 0;
    let mut round_limit = 8 * intervals.len() as u64 + 1_000;
    for max_optional_run in [1, 2] {
        let steps = round_limit.min(budget.steps - spent);
        let mut search = Search::new(intervals, SearchBudget { steps, ..budget }, max_optional_run);
        let outcome = search.run(machine);
        spent += search.steps.min(steps);

        let is_final = match outcome {
            SearchOutcome::Linearizable(_) => true,
            // The limit on runs may have pruned the only linearization.
            SearchOutcome::NotLinearizable => !search.is_truncated,
            SearchOutcome::BudgetExhausted => false,
        };
        if is_final {
            return (outcome, spent);
        }
        round_limit *= 8;
    }
    (SearchOutcome::BudgetExhausted, spent)
}

/// The value of `max_optional_run` that allows any number of consecutive optional operations.
const UNLIMITED_RUN: usize = usize::MAX;

/// The number of classes that a machine may use even if it has fewer operations.
const MIN_CLASSES: usize = 4;

/// The end-of-list marker.
const END: u32 = u32::MAX;

/// Returns the index of an operation's invocation in the list of events.
fn invocation(operation: u32) -> u32 {
    2 * operation
}

/// Returns the index of an operation's completion in the list of events.
fn completion(operation: u32) -> u32 {
    2 * operation + 1
}

/// The candidate that represents a class of interchangeable operations.
#[derive(Clone, Copy, Default)]
struct ClassCandidate {
    /// The search step for which the entry is valid.
    step: u64,
    /// The index in [`Search::candidates`].
    position: usize,
}

/// A choice point of the depth-first search.
#[derive(Clone, Copy)]
struct Frame {
    state: u32,
    /// The length of the trail when this frame was pushed.
    trail_length: usize,
    /// The index of this frame's first candidate. The frame's candidates extend to the first candidate of the next
    /// frame.
    first_candidate: usize,
    /// The next candidate to try.
    next_candidate: usize,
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
    required_left: usize,
    /// The linearization so far.
    trail: Vec<u32>,
    frames: Vec<Frame>,
    candidates: Vec<u32>,
    memo: Memo,
    /// Scratch space: the operations that could come next, and the best candidate of each class.
    enabled: Vec<u32>,
    best: Vec<ClassCandidate>,
}

impl<'a> Search<'a> {
    /// Creates a search in which nothing is linearized yet. An optional operation has no completion event.
    fn new(intervals: &'a [Interval], budget: SearchBudget, max_optional_run: usize) -> Self {
        let mut events: Vec<(EventTime, u32)> = Vec::with_capacity(2 * intervals.len());
        for (operation, interval) in intervals.iter().enumerate() {
            events.push((interval.start, invocation(operation as u32)));
            if !interval.optional {
                events.push((interval.end, completion(operation as u32)));
            }
        }
        events.sort_unstable();

        // Link the events in time order. Each operation has two slots, and the list head has the slot after them.
        let head = 2 * intervals.len() as u32;
        let mut next = vec![END; head as usize + 1];
        let mut previous = vec![END; head as usize + 1];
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
            required_left: intervals.iter().filter(|interval| !interval.optional).count(),
            trail: Vec::with_capacity(intervals.len()),
            frames: Vec::new(),
            candidates: Vec::new(),
            memo: Memo::new(),
            enabled: Vec::new(),
            best: vec![ClassCandidate::default(); intervals.len().max(MIN_CLASSES)],
        }
    }

    /// Runs the depth-first search until it finds a linearization, has tried everything, or exceeds the budget.
    fn run<M: SearchMachine>(&mut self, machine: &mut M) -> SearchOutcome {
        let mut state = machine.initial();
        loop {
            self.steps += 1 + machine.take_extra_steps();
            let bytes = self.memo.bytes().saturating_add(machine.bytes());
            if self.steps > self.budget.steps || bytes > self.budget.memory_bytes {
                return SearchOutcome::BudgetExhausted;
            }

            let first_pending_completion = self.linearize_matching_reads(machine, state);
            if self.required_left == 0 {
                return SearchOutcome::Linearizable(std::mem::take(&mut self.trail));
            }

            // If the frame gets no candidates, `advance` backtracks.
            self.frames.push(Frame {
                state,
                trail_length: self.trail.len(),
                first_candidate: self.candidates.len(),
                next_candidate: self.candidates.len(),
            });
            if !self.is_dead_end(machine, state) {
                let is_new = self
                    .memo
                    .insert(state, first_pending_completion, self.run_length(), &self.enabled);
                if is_new {
                    self.add_candidates(machine, state);
                }
            }

            match self.advance(machine) {
                Some(reached) => state = reached,
                None => return SearchOutcome::NotLinearizable,
            }
        }
    }

    /// Returns `true` if an enabled operation is required, but can never become legal from `state`.
    fn is_dead_end<M: SearchMachine>(&self, machine: &mut M, state: u32) -> bool {
        self.enabled
            .iter()
            .filter(|operation| !self.intervals[**operation as usize].optional)
            .any(|operation| machine.is_permanently_illegal(state, *operation))
    }

    /// Returns the number of consecutive optional operations at the end of the trail, if that number is limited.
    fn run_length(&self) -> Option<u32> {
        if self.max_optional_run == UNLIMITED_RUN {
            return None;
        }

        let is_optional = |taken: &&u32| self.intervals[**taken as usize].optional;
        Some(self.trail.iter().rev().take_while(is_optional).count() as u32)
    }

    /// Linearizes every enabled read that matches `state`, and collects the other enabled operations in `enabled`.
    ///
    /// Returns the earliest pending completion. An operation is enabled if it was invoked before that completion.
    fn linearize_matching_reads<M: SearchMachine>(&mut self, machine: &mut M, state: u32) -> u32 {
        self.enabled.clear();

        let mut event = self.next[2 * self.intervals.len()];
        while event != END && event.is_multiple_of(2) {
            let operation = event / 2;
            event = self.next[event as usize];

            if machine.is_read(operation) && machine.step(state, operation) == Some(state) {
                // The read's own completion may be the next event.
                if event == completion(operation) {
                    event = self.next[event as usize];
                }
                self.linearize(machine, operation);
            } else {
                self.enabled.push(operation);
            }
        }
        event
    }

    /// Appends the enabled operations that are worth trying in `state` to the candidates, most promising first.
    fn add_candidates<M: SearchMachine>(&mut self, machine: &mut M, state: u32) {
        let first_candidate = self.candidates.len();
        let is_run_full = self
            .run_length()
            .is_some_and(|run| run as usize >= self.max_optional_run);

        for &operation in &self.enabled {
            let interval = self.intervals[operation as usize];
            // Matching reads are already linearized, so another read can help only by narrowing the state.
            if machine.is_read(operation) && !machine.can_narrow(state) {
                continue;
            }
            if interval.optional && is_run_full {
                self.is_truncated = true;
                continue;
            }

            // Operations of one class are interchangeable, so only the one with the earliest deadline is tried.
            let class = machine.class(operation) as usize;
            let best = self.best[class];
            // An entry from an earlier step is obsolete.
            let class_has_candidate = best.step == self.steps;
            if class_has_candidate {
                let rival = &mut self.candidates[best.position];
                if interval.end < self.intervals[*rival as usize].end {
                    *rival = operation;
                }
                continue;
            }

            if self.is_worth_trying(machine, state, operation) {
                self.best[class] = ClassCandidate {
                    step: self.steps,
                    position: self.candidates.len(),
                };
                self.candidates.push(operation);
            }
        }

        self.sort_candidates(machine, first_candidate);
    }

    /// Returns `false` if `machine` can tell cheaply that `operation` is illegal or useless in `state`.
    fn is_worth_trying<M: SearchMachine>(&self, machine: &mut M, state: u32, operation: u32) -> bool {
        // On a costly machine, legality is tested only when the candidate is tried.
        let may_be_legal = machine.is_costly() || machine.step(state, operation).is_some();
        if !may_be_legal || !machine.may_leave(state, operation) {
            return false;
        }

        let is_required = !self.intervals[operation as usize].optional;
        is_required || machine.is_useful(state, operation, &self.enabled)
    }

    /// Sorts the candidates from `first_candidate` on by deadline. On a costly machine, the most recent optional
    /// operation comes first among equals.
    fn sort_candidates<M: SearchMachine>(&mut self, machine: &M, first_candidate: usize) {
        let is_costly = machine.is_costly();
        self.candidates[first_candidate..].sort_by_key(|operation| {
            let interval = &self.intervals[*operation as usize];
            let recency = if is_costly && interval.optional {
                interval.start
            } else {
                0
            };
            (interval.end, Reverse(recency))
        });
    }

    /// Linearizes the next untried candidate, backtracking as needed. Returns the resulting state.
    fn advance<M: SearchMachine>(&mut self, machine: &mut M) -> Option<u32> {
        loop {
            let top = self.frames.last_mut()?;
            let frame = *top;
            top.next_candidate += 1;

            // Undo everything since this choice point.
            while self.trail.len() > frame.trail_length {
                self.backtrack(machine);
            }

            let Some(&operation) = self.candidates.get(frame.next_candidate) else {
                // Every candidate of this frame has been tried.
                self.candidates.truncate(frame.first_candidate);
                self.frames.pop();
                continue;
            };
            let Some(reached) = machine.step(frame.state, operation) else {
                // An illegal candidate also counts against the budget.
                self.steps += 1;
                continue;
            };

            self.linearize(machine, operation);
            return Some(reached);
        }
    }

    fn linearize<M: SearchMachine>(&mut self, machine: &mut M, operation: u32) {
        self.unlink(invocation(operation));
        if !self.intervals[operation as usize].optional {
            self.unlink(completion(operation));
            self.required_left -= 1;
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
            self.relink(completion(operation));
            self.required_left += 1;
        }
        self.relink(invocation(operation));
        machine.on_backtrack(operation);
    }

    fn unlink(&mut self, event: u32) {
        let previous = self.previous[event as usize];
        let next = self.next[event as usize];
        self.next[previous as usize] = next;
        if next != END {
            self.previous[next as usize] = previous;
        }
    }

    fn relink(&mut self, event: u32) {
        let previous = self.previous[event as usize];
        let next = self.next[event as usize];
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
        // Append the entry in order to compare it, and remove it again if it is known.
        let start = self.append_entry(state, completion, run, operations);

        // Linear probing. A slot holds 0 if it is free, and otherwise the offset of an entry plus one.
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

    /// Appends an entry to `words`, and returns its offset. Its first word is its length.
    fn append_entry(&mut self, state: u32, completion: u32, run: Option<u32>, operations: &[u32]) -> usize {
        let start = self.words.len();
        self.words.extend([0, state, completion]);
        if let Some(run) = run {
            self.words.push(run);
        }
        self.words.extend_from_slice(operations);
        self.words[start] = (self.words.len() - start) as u32;
        start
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
