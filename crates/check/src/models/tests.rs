//! Differential tests of the specialized checkers against the search, on thousands of small valid and corrupted
//! histories.

mod consistency_models;
mod handwritten_histories;
mod keyed_search;
mod typed_models;

use super::check_by_model_name::KeyEvents;
use super::*;
use crate::history::columnar::{CompletionType, NEVER_NS};
use crate::history::formats::{Edn, FormatError, RawOperation};
use crate::{ModelVerdict, SearchBudget};
use rand::RngExt;
use schism_trace::rng::{self, RngStream, seed_range::SeedRange};
use std::collections::VecDeque;
use std::sync::Arc;

type CheckFn = fn(&KeyEvents, SearchBudget) -> Result<ModelVerdict, FormatError>;

/// A sequential implementation of an object.
trait Implementation {
    /// Generates a request, with few repeats.
    fn request(&mut self, random: &mut RngStream) -> (&'static str, Edn);
    /// Executes a request and returns its response.
    fn respond(&mut self, f: &str, argument: &Edn) -> Edn;
}

/// Generates a history in which each operation takes effect at one instant within its interval. In half of the
/// histories, one response is replaced with another.
fn random_history(implementation: &mut dyn Implementation, seed: u64) -> RawHistory {
    let mut random = rng::stream(seed, "models");
    let mut history = RawHistory::default();
    for at in 0..random.random_range(2..10u64) {
        let (f, argument) = implementation.request(&mut random);
        let completion = match random.random_range(0..10) {
            0 => CompletionType::Info,
            1 => CompletionType::Fail,
            _ => CompletionType::Ok,
        };
        let happened = completion == CompletionType::Ok || completion == CompletionType::Info && random.random();
        let result = if happened {
            implementation.respond(f, &argument)
        } else {
            Edn::Nil
        };
        let result = if completion == CompletionType::Ok {
            result
        } else {
            Edn::Nil
        };
        let instant_ns = 10 * at + 100;
        // Some operations take much longer than others.
        let longest = if random.random_range(0..4) == 0 { 100 } else { 8 };
        let (before, after) = (random.random_range(0..longest), random.random_range(0..longest));
        let (start_ns, end_ns) = (instant_ns - before, instant_ns + after);
        let end_ns = if completion == CompletionType::Info {
            NEVER_NS
        } else {
            end_ns
        };
        let f = Arc::from(f);
        let (line, process) = (at as usize + 1, at as u32);
        history.operations.push(RawOperation {
            line,
            process,
            f,
            key: None,
            state_error: None,
            argument,
            result,
            completion,
            start_ns,
            end_ns,
        });
    }
    let returns_value = |operation: &RawOperation| {
        operation.completion == CompletionType::Ok && !matches!(&*operation.f, "add" | "enqueue")
    };
    for _ in 0..if random.random() { 9 } else { 0 } {
        let count = history.operations.len();
        let from = history.operations[random.random_range(0..count)].clone();
        let to = &mut history.operations[random.random_range(0..count)];
        if returns_value(&from) && returns_value(to) && from.f == to.f && from.result != to.result {
            to.result = from.result;
            break;
        }
    }
    history.operations.sort_by_key(|operation| operation.start_ns);
    history
}

/// Asserts that both checkers agree on random histories, and that the sample includes enough valid histories and enough
/// invalid ones.
fn assert_checkers_agree(new_implementation: fn(u64) -> Box<dyn Implementation>, fast: CheckFn, slow: CheckFn) {
    let seeds = SeedRange::from_env(4_000).unwrap();
    let mut counts = [0; 2];
    for seed in seeds.iter() {
        let history = random_history(&mut *new_implementation(seed), seed);
        let operations = history.operations.iter().collect();
        let events = KeyEvents::new(operations, &history, ConsistencyModel::Linearizable);
        let run = |checker: CheckFn| match checker(&events, SearchBudget::default()).unwrap() {
            ModelVerdict::Valid => Some(true),
            ModelVerdict::Invalid(_) => Some(false),
            ModelVerdict::Inconclusive(_) => None,
        };
        let (Some(fast_verdict), Some(search_verdict)) = (run(fast), run(slow)) else {
            continue;
        };
        assert_eq!(
            fast_verdict,
            search_verdict,
            "seed {seed}: {:?} {history:#?}",
            fast(&events, SearchBudget::default())
        );
        counts[usize::from(fast_verdict)] += 1;
    }
    let enough = seeds.count() / 40;
    assert!(
        seeds.count() == 1 || counts.iter().all(|count| *count > enough),
        "{counts:?}"
    );
}

/// A queue. With `repeats`, values are enqueued more than once. With `is_buggy`, drains return the newest item first.
struct Fifo {
    items: VecDeque<Edn>,
    next: i64,
    repeats: bool,
    is_buggy: bool,
}

impl Implementation for Fifo {
    fn request(&mut self, random: &mut RngStream) -> (&'static str, Edn) {
        self.next += 1;
        match random.random_range(0..20) {
            0..11 => (
                "enqueue",
                Edn::Integer(if self.repeats { self.next % 3 } else { self.next }),
            ),
            11..18 => ("dequeue", Edn::Nil),
            _ => ("drain", Edn::Nil),
        }
    }

    fn respond(&mut self, f: &str, argument: &Edn) -> Edn {
        match f {
            "enqueue" => self.items.push_back(argument.clone()),
            "dequeue" => return self.items.pop_front().unwrap_or_default(),
            _ if self.is_buggy => return Edn::Vector(self.items.drain(..).rev().collect()),
            _ => return Edn::Vector(self.items.drain(..).collect()),
        }
        argument.clone()
    }
}

/// The history is far too long for the search.
#[test]
fn long_queue_history_needs_no_search() {
    let mut fifo = Fifo {
        items: VecDeque::new(),
        next: 0,
        repeats: false,
        is_buggy: false,
    };
    let mut random = rng::stream(0, "models");
    let mut history = RawHistory::default();
    for at in 0..100_000 {
        let (f, argument) = fifo.request(&mut random);
        let result = fifo.respond(f, &argument);
        let (start_ns, end_ns) = (10 * at, 10 * at + random.random_range(0..100));
        let (f, completion, line, process) = (Arc::from(f), CompletionType::Ok, at as usize + 1, at as u32 % 10);
        history.operations.push(RawOperation {
            line,
            process,
            f,
            key: None,
            state_error: None,
            argument,
            result,
            completion,
            start_ns,
            end_ns,
        });
    }
    let budget = SearchBudget {
        steps: 0,
        memory_bytes: 0,
    };
    assert_eq!(
        queue::MODEL
            .check(&history, ConsistencyModel::Linearizable, budget)
            .unwrap()[0]
            .verdict,
        ModelVerdict::Valid
    );
    // Make the first dequeue return the same value as the last.
    let last = history
        .operations
        .iter()
        .rposition(|operation| &*operation.f == "dequeue" && operation.result != Edn::Nil);
    let duplicate = history.operations[last.unwrap()].result.clone();
    history
        .operations
        .iter_mut()
        .find(|operation| &*operation.f == "dequeue")
        .unwrap()
        .result = duplicate;
    assert!(matches!(
        &queue::MODEL
            .check(&history, ConsistencyModel::Linearizable, budget)
            .unwrap()[0]
            .verdict,
        ModelVerdict::Invalid(_)
    ));
}

#[test]
fn queue_checker_matches_search() {
    let queue = |seed| -> Box<dyn Implementation> {
        Box::new(Fifo {
            items: VecDeque::new(),
            next: 0,
            repeats: seed % 8 == 0,
            is_buggy: seed % 3 == 0,
        })
    };
    assert_checkers_agree(queue, queue::MODEL.check_events, queue::check_by_search);
}

struct GrowOnlySet {
    elements: Vec<Edn>,
    next: i64,
    repeats: bool,
}

impl Implementation for GrowOnlySet {
    fn request(&mut self, random: &mut RngStream) -> (&'static str, Edn) {
        self.next += 1;
        let element = Edn::Integer(if self.repeats { self.next % 3 } else { self.next });
        if random.random() {
            ("add", element)
        } else {
            ("read", Edn::Nil)
        }
    }

    fn respond(&mut self, f: &str, argument: &Edn) -> Edn {
        if f == "read" {
            return Edn::Set(self.elements.clone());
        }
        if !self.elements.contains(argument) {
            self.elements.push(argument.clone());
        }
        argument.clone()
    }
}

#[test]
fn set_checker_matches_search() {
    let set = |seed| -> Box<dyn Implementation> {
        Box::new(GrowOnlySet {
            elements: Vec::new(),
            next: 0,
            repeats: seed % 8 == 0,
        })
    };
    assert_checkers_agree(set, grow_only_set::MODEL.check_events, grow_only_set::check_by_search);
}

/// A counter that adds up to `max_amount` at a time. With `is_buggy`, a read may be one too low. With `returns_totals`,
/// an add returns the total.
struct TestCounter {
    total: i64,
    max_amount: i64,
    is_buggy: bool,
    returns_totals: bool,
    reads: i64,
}

impl Implementation for TestCounter {
    fn request(&mut self, random: &mut RngStream) -> (&'static str, Edn) {
        match random.random_range(0..2) {
            0 => (
                "add",
                Edn::Integer(if self.max_amount == 1 {
                    1
                } else {
                    random.random_range(-1..=self.max_amount)
                }),
            ),
            _ => ("read", Edn::Nil),
        }
    }

    fn respond(&mut self, f: &str, argument: &Edn) -> Edn {
        match argument {
            Edn::Integer(delta) if f == "add" => {
                self.total += delta;
                if self.returns_totals {
                    Edn::Integer(self.total)
                } else {
                    argument.clone()
                }
            }
            _ => {
                self.reads += 1;
                Edn::Integer(self.total - i64::from(self.is_buggy && self.reads % 2 == 0 && self.total > 0))
            }
        }
    }
}

#[test]
fn counter_checker_matches_search() {
    let counter = |seed| -> Box<dyn Implementation> {
        let max_amount = if seed % 8 == 0 { 3 } else { 1 };
        Box::new(TestCounter {
            total: 0,
            max_amount,
            is_buggy: seed % 3 == 0,
            returns_totals: seed % 5 == 0,
            reads: 0,
        })
    };
    assert_checkers_agree(counter, counter::MODEL.check_events, counter::check_by_search);
}

#[derive(Default)]
struct TestVersionedRegister {
    version: i64,
    value: Edn,
}

impl Implementation for TestVersionedRegister {
    fn request(&mut self, random: &mut RngStream) -> (&'static str, Edn) {
        let value = Edn::Integer(random.random_range(0..3));
        match random.random_range(0..4) {
            0 => ("write", Edn::Vector(vec![Edn::Nil, value])),
            1 => (
                "cas",
                Edn::Vector(vec![Edn::Nil, Edn::Vector(vec![self.value.clone(), value])]),
            ),
            _ => ("read", Edn::Vector(vec![Edn::Nil, Edn::Nil])),
        }
    }

    fn respond(&mut self, f: &str, argument: &Edn) -> Edn {
        let Edn::Vector(pair) = argument else {
            unreachable!("every request is a pair")
        };
        self.version += i64::from(f != "read");
        match (f, &pair[1]) {
            ("write", value) => self.value = value.clone(),
            ("cas", Edn::Vector(swap)) => self.value = swap[1].clone(),
            _ if self.version == 0 => return argument.clone(),
            _ => return Edn::Vector(vec![Edn::Integer(self.version), self.value.clone()]),
        }
        Edn::Vector(vec![Edn::Integer(self.version), pair[1].clone()])
    }
}

#[test]
fn versioned_register_checker_matches_search() {
    let register = |_| -> Box<dyn Implementation> { Box::<TestVersionedRegister>::default() };
    assert_checkers_agree(
        register,
        versioned_register::MODEL.check_events,
        versioned_register::check_by_search,
    );
}
