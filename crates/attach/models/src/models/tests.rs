//! Differential tests of the specialized checkers against the search, on thousands of small valid and corrupted
//! histories.

mod consistency_models;
mod handwritten_histories;
mod keyed_search;
mod typed_models;

use super::check_by_model_name::KeyEvents;
use super::*;
use crate::history::formats::{Edn, FormatError, RawOperation};
use rand::RngExt;
use schism_checks::history::columnar::CompletionType;
use schism_checks::{ModelVerdict, SearchBudget};
use schism_trace::rng::{self, RngStream, seed_range::SeedRange};
use schism_trace::time::ScenarioTime;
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
        let operation = random_operation(implementation, &mut random, at);
        history.operations.push(operation);
    }

    let is_corrupted: bool = random.random();
    if is_corrupted {
        copy_response(&mut history.operations, &mut random);
    }

    history.operations.sort_by_key(|operation| operation.start);
    history
}

/// Generates and executes the operation at `position` in the linearization, unless it fails or is lost. Each operation
/// has its own process.
fn random_operation(implementation: &mut dyn Implementation, random: &mut RngStream, position: u64) -> RawOperation {
    let (f, argument) = implementation.request(random);
    let completion = match random.random_range(0..10) {
        0 => CompletionType::Info,
        1 => CompletionType::Fail,
        _ => CompletionType::Ok,
    };

    let result = match completion {
        CompletionType::Ok => implementation.respond(f, &argument),
        CompletionType::Fail => Edn::Nil,
        CompletionType::Info => {
            let takes_effect: bool = random.random();
            if takes_effect {
                implementation.respond(f, &argument);
            }
            Edn::Nil
        }
    };

    // The operation takes effect at this instant. The offset keeps its start from being negative.
    let instant = 10 * position + 100;
    // Some operations take much longer than others.
    let longest = if random.random_range(0..4) == 0 { 100 } else { 8 };
    let start = ScenarioTime::from_nanos(instant - random.random_range(0..longest));
    let response_time = ScenarioTime::from_nanos(instant + random.random_range(0..longest));
    let end = if completion == CompletionType::Info {
        ScenarioTime::NEVER
    } else {
        response_time
    };

    RawOperation {
        line: position as usize + 1,
        process: position as u32,
        f: Arc::from(f),
        key: None,
        is_final: false,
        state_error: None,
        argument,
        result,
        completion,
        start,
        end,
    }
}

/// Tries a few times to give a query the different response of another query with the same name.
fn copy_response(operations: &mut [RawOperation], random: &mut RngStream) {
    let returns_value = |operation: &RawOperation| {
        operation.completion == CompletionType::Ok && !matches!(&*operation.f, "add" | "enqueue")
    };

    let count = operations.len();
    for _ in 0..9 {
        let from = operations[random.random_range(0..count)].clone();
        let to = &mut operations[random.random_range(0..count)];
        if returns_value(&from) && returns_value(to) && from.f == to.f && from.result != to.result {
            to.result = from.result;
            break;
        }
    }
}

/// Returns whether a verdict is a pass, or `None` if it is inconclusive.
fn validity(verdict: &ModelVerdict) -> Option<bool> {
    match verdict {
        ModelVerdict::Valid => Some(true),
        ModelVerdict::Invalid(_) => Some(false),
        ModelVerdict::Inconclusive(_) => None,
    }
}

/// Asserts that both checkers agree on random histories, and that the sample includes enough valid histories and enough
/// invalid ones.
fn assert_checkers_agree(new_implementation: fn(u64) -> Box<dyn Implementation>, fast: CheckFn, slow: CheckFn) {
    let seeds = SeedRange::from_env(4_000).unwrap();
    let mut valid = 0;
    let mut invalid = 0;
    for seed in seeds.iter() {
        let history = random_history(&mut *new_implementation(seed), seed);
        let operations = history.operations.iter().collect();
        let events = KeyEvents::new(operations, &history, ConsistencyModel::Linearizable);

        let verdict = fast(&events, SearchBudget::default()).unwrap();
        let expected = slow(&events, SearchBudget::default()).unwrap();
        match (validity(&verdict), validity(&expected)) {
            (Some(true), Some(true)) => valid += 1,
            (Some(false), Some(false)) => invalid += 1,
            (Some(_), Some(_)) => panic!("seed {seed}: {verdict:?} instead of {expected:?} for {history:#?}"),
            // One of the checkers was inconclusive.
            _ => {}
        }
    }

    let replays_single_seed = seeds.count() == 1;
    if !replays_single_seed {
        let enough = seeds.count() / 40;
        assert!(valid > enough, "{valid}");
        assert!(invalid > enough, "{invalid}");
    }
}

/// A queue. With `repeats`, values are enqueued more than once. With `is_buggy`, drains return the newest item first.
#[derive(Default)]
struct Fifo {
    items: VecDeque<Edn>,
    next: i64,
    repeats: bool,
    is_buggy: bool,
}

impl Implementation for Fifo {
    fn request(&mut self, random: &mut RngStream) -> (&'static str, Edn) {
        self.next += 1;
        let value = if self.repeats { self.next % 3 } else { self.next };
        match random.random_range(0..20) {
            0..11 => ("enqueue", Edn::Integer(value)),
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

/// Returns the history of ten processes on a correct queue. An operation starts every 10 ns and lasts up to 100 ns.
fn valid_queue_history(operation_count: u64) -> RawHistory {
    let mut fifo = Fifo::default();
    let mut random = rng::stream(0, "models");
    let mut history = RawHistory::default();
    for index in 0..operation_count {
        let (f, argument) = fifo.request(&mut random);
        let result = fifo.respond(f, &argument);
        let start_ns = 10 * index;
        let end = ScenarioTime::from_nanos(start_ns + random.random_range(0..100));
        history.operations.push(RawOperation {
            line: index as usize + 1,
            process: index as u32 % 10,
            f: Arc::from(f),
            key: None,
            is_final: false,
            state_error: None,
            argument,
            result,
            completion: CompletionType::Ok,
            start: ScenarioTime::from_nanos(start_ns),
            end,
        });
    }
    history
}

/// The history is far too long for the search.
#[test]
fn long_queue_history_needs_no_search() {
    let mut history = valid_queue_history(100_000);
    let no_search = SearchBudget {
        steps: 0,
        memory_bytes: 0,
    };
    let check = |history: &RawHistory| {
        let verdicts = queue::MODEL.check(history, ConsistencyModel::Linearizable, no_search);
        verdicts.unwrap().remove(0).verdict
    };
    assert_eq!(check(&history), ModelVerdict::Valid);

    // Make the first dequeue return the same value as the last.
    let mut dequeues = history
        .operations
        .iter_mut()
        .filter(|operation| &*operation.f == "dequeue");
    let first = dequeues.next().unwrap();
    let last = dequeues.rfind(|dequeue| dequeue.result != Edn::Nil).unwrap();
    first.result = last.result.clone();
    assert!(matches!(check(&history), ModelVerdict::Invalid(_)));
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
            0 if self.max_amount == 1 => ("add", Edn::Integer(1)),
            0 => ("add", Edn::Integer(random.random_range(-1..=self.max_amount))),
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
                let is_too_low = self.is_buggy && self.reads % 2 == 0 && self.total > 0;
                Edn::Integer(if is_too_low { self.total - 1 } else { self.total })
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

        match (f, &pair[1]) {
            ("write", value) => self.value = value.clone(),
            ("cas", Edn::Vector(swap)) => self.value = swap[1].clone(),
            _ if self.version == 0 => return argument.clone(),
            _ => return Edn::Vector(vec![Edn::Integer(self.version), self.value.clone()]),
        }

        self.version += 1;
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
