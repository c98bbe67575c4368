//! The fast algorithms against the search, on thousands of small histories: sound ones, and ones with a wrong answer.

mod cases;
mod typed;

use super::events::Object;
use super::*;
use crate::history::columns::{Ending, NEVER_NS};
use crate::history::formats::{Edn, FormatError, RawOperation};
use crate::{Budget, Finding};
use rand::RngExt;
use schism_trace::rng::{self, Stream, seeds::Seeds};
use std::collections::VecDeque;
use std::sync::Arc;

type Judge = fn(&Object, Budget) -> Result<Finding, FormatError>;

/// An object that answers at one instant.
trait Real {
    /// A request, which is not too often the same.
    fn ask(&mut self, random: &mut Stream) -> (&'static str, Edn);
    /// Its answer.
    fn tell(&mut self, f: &str, asked: &Edn) -> Edn;
}

/// A history in which each operation took effect at one instant between its beginning and its end. In half of all histories
/// another value replaces an answer.
fn drawn(real: &mut dyn Real, seed: u64) -> RawHistory {
    let mut random = rng::stream(seed, "models");
    let mut history = RawHistory::default();
    for at in 0..random.random_range(2..10u64) {
        let (f, asked) = real.ask(&mut random);
        let ending = match random.random_range(0..10) {
            0 => Ending::Info,
            1 => Ending::Fail,
            _ => Ending::Ok,
        };
        let happened = ending == Ending::Ok || ending == Ending::Info && random.random();
        let told = if happened { real.tell(f, &asked) } else { Edn::Nil };
        let told = if ending == Ending::Ok { told } else { Edn::Nil };
        let instant_ns = 10 * at + 100;
        // Some take much longer than others.
        let longest = if random.random_range(0..4) == 0 { 100 } else { 8 };
        let (before, after) = (random.random_range(0..longest), random.random_range(0..longest));
        let (start_ns, end_ns) = (instant_ns - before, instant_ns + after);
        let end_ns = if ending == Ending::Info { NEVER_NS } else { end_ns };
        let f = Arc::from(f);
        let (line, process) = (at as usize + 1, at as u32);
        history.operations.push(RawOperation { line, process, f, key: None, asked, told, ending, start_ns, end_ns });
    }
    let tells =
        |operation: &RawOperation| operation.ending == Ending::Ok && !matches!(&*operation.f, "add" | "enqueue");
    for _ in 0..if random.random() { 9 } else { 0 } {
        let count = history.operations.len();
        let from = history.operations[random.random_range(0..count)].clone();
        let to = &mut history.operations[random.random_range(0..count)];
        if tells(&from) && tells(to) && from.f == to.f && from.told != to.told {
            to.told = from.told;
            break;
        }
    }
    history.operations.sort_by_key(|operation| operation.start_ns);
    history
}

/// Judges drawn histories twice. Both judges must agree, and find enough that is right and enough that is wrong.
fn agree(real: fn(u64) -> Box<dyn Real>, fast: Judge, slow: Judge) {
    let seeds = Seeds::from_environment(4_000).unwrap();
    let mut found = [0; 2];
    for seed in seeds.iter() {
        let history = drawn(&mut *real(seed), seed);
        let operations = history.operations.iter().collect();
        let object = Object::new(operations, &history);
        let judged = |judge: Judge| match judge(&object, Budget::default()).unwrap() {
            Finding::Holds => Some(true),
            Finding::Broken(_) => Some(false),
            Finding::Undecided(_) => None,
        };
        let (Some(answer), Some(searched)) = (judged(fast), judged(slow)) else { continue };
        assert_eq!(answer, searched, "seed {seed}: {:?} {history:#?}", fast(&object, Budget::default()));
        found[usize::from(answer)] += 1;
    }
    let enough = seeds.count() / 40;
    assert!(seeds.count() == 1 || found.iter().all(|count| *count > enough), "{found:?}");
}

/// With `repeats`, the same values are enqueued again. If it lies, drains have what is newest first.
struct Fifo {
    holds: VecDeque<Edn>,
    next: i64,
    repeats: bool,
    lies: bool,
}

impl Real for Fifo {
    fn ask(&mut self, random: &mut Stream) -> (&'static str, Edn) {
        self.next += 1;
        match random.random_range(0..20) {
            0..11 => ("enqueue", Edn::Integer(if self.repeats { self.next % 3 } else { self.next })),
            11..18 => ("dequeue", Edn::Nil),
            _ => ("drain", Edn::Nil),
        }
    }

    fn tell(&mut self, f: &str, asked: &Edn) -> Edn {
        match f {
            "enqueue" => self.holds.push_back(asked.clone()),
            "dequeue" => return self.holds.pop_front().unwrap_or_default(),
            _ if self.lies => return Edn::Vector(self.holds.drain(..).rev().collect()),
            _ => return Edn::Vector(self.holds.drain(..).collect()),
        }
        asked.clone()
    }
}

/// Longer than any search would get through.
#[test]
fn a_long_queue_needs_no_search() {
    let mut real = Fifo { holds: VecDeque::new(), next: 0, repeats: false, lies: false };
    let mut random = rng::stream(0, "models");
    let mut history = RawHistory::default();
    for at in 0..100_000 {
        let (f, asked) = real.ask(&mut random);
        let told = real.tell(f, &asked);
        let (start_ns, end_ns) = (10 * at, 10 * at + random.random_range(0..100));
        let (f, ending, line, process) = (Arc::from(f), Ending::Ok, at as usize + 1, at as u32 % 10);
        history.operations.push(RawOperation { line, process, f, key: None, asked, told, ending, start_ns, end_ns });
    }
    let budget = Budget { steps: 0, memory_bytes: 0 };
    assert_eq!(queue::MODEL.judge(&history, budget).unwrap()[0].finding, Finding::Holds);
    // The last value that came out comes out again.
    let last =
        history.operations.iter().rposition(|operation| &*operation.f == "dequeue" && operation.told != Edn::Nil);
    let again = history.operations[last.unwrap()].told.clone();
    history.operations.iter_mut().find(|operation| &*operation.f == "dequeue").unwrap().told = again;
    assert!(matches!(&queue::MODEL.judge(&history, budget).unwrap()[0].finding, Finding::Broken(_)));
}

#[test]
fn queues_are_judged_as_by_search() {
    let queue = |seed| -> Box<dyn Real> {
        Box::new(Fifo { holds: VecDeque::new(), next: 0, repeats: seed % 8 == 0, lies: seed % 3 == 0 })
    };
    agree(queue, queue::MODEL.judge, queue::searched);
}

struct Growing {
    holds: Vec<Edn>,
    next: i64,
    repeats: bool,
}

impl Real for Growing {
    fn ask(&mut self, random: &mut Stream) -> (&'static str, Edn) {
        self.next += 1;
        let element = Edn::Integer(if self.repeats { self.next % 3 } else { self.next });
        if random.random() { ("add", element) } else { ("read", Edn::Nil) }
    }

    fn tell(&mut self, f: &str, asked: &Edn) -> Edn {
        if f == "read" {
            return Edn::Set(self.holds.clone());
        }
        if !self.holds.contains(asked) {
            self.holds.push(asked.clone());
        }
        asked.clone()
    }
}

#[test]
fn sets_are_judged_as_by_search() {
    let set = |seed| -> Box<dyn Real> { Box::new(Growing { holds: Vec::new(), next: 0, repeats: seed % 8 == 0 }) };
    agree(set, set::MODEL.judge, set::searched);
}

/// Adds up to `most` at a time. If it lies, a read may lack the last add. An add may answer the sum.
struct Sum {
    holds: i64,
    most: i64,
    lies: bool,
    tells: bool,
    reads: i64,
}

impl Real for Sum {
    fn ask(&mut self, random: &mut Stream) -> (&'static str, Edn) {
        match random.random_range(0..2) {
            0 => ("add", Edn::Integer(if self.most == 1 { 1 } else { random.random_range(-1..=self.most) })),
            _ => ("read", Edn::Nil),
        }
    }

    fn tell(&mut self, f: &str, asked: &Edn) -> Edn {
        match asked {
            Edn::Integer(delta) if f == "add" => {
                self.holds += delta;
                if self.tells { Edn::Integer(self.holds) } else { asked.clone() }
            }
            _ => {
                self.reads += 1;
                Edn::Integer(self.holds - i64::from(self.lies && self.reads % 2 == 0 && self.holds > 0))
            }
        }
    }
}

#[test]
fn counters_are_judged_as_by_search() {
    let counter = |seed| -> Box<dyn Real> {
        let most = if seed % 8 == 0 { 3 } else { 1 };
        Box::new(Sum { holds: 0, most, lies: seed % 3 == 0, tells: seed % 5 == 0, reads: 0 })
    };
    agree(counter, counter::MODEL.judge, counter::searched);
}

#[derive(Default)]
struct Versioned {
    version: i64,
    value: Edn,
}

impl Real for Versioned {
    fn ask(&mut self, random: &mut Stream) -> (&'static str, Edn) {
        let value = Edn::Integer(random.random_range(0..3));
        match random.random_range(0..4) {
            0 => ("write", Edn::Vector(vec![Edn::Nil, value])),
            1 => ("cas", Edn::Vector(vec![Edn::Nil, Edn::Vector(vec![self.value.clone(), value])])),
            _ => ("read", Edn::Vector(vec![Edn::Nil, Edn::Nil])),
        }
    }

    fn tell(&mut self, f: &str, asked: &Edn) -> Edn {
        let Edn::Vector(pair) = asked else { unreachable!("every request is a pair") };
        self.version += i64::from(f != "read");
        match (f, &pair[1]) {
            ("write", value) => self.value = value.clone(),
            ("cas", Edn::Vector(swap)) => self.value = swap[1].clone(),
            _ if self.version == 0 => return asked.clone(),
            _ => return Edn::Vector(vec![Edn::Integer(self.version), self.value.clone()]),
        }
        Edn::Vector(vec![Edn::Integer(self.version), pair[1].clone()])
    }
}

#[test]
fn registers_with_versions_are_judged_as_by_search() {
    let register = |_| -> Box<dyn Real> { Box::<Versioned>::default() };
    agree(register, versioned_register::MODEL.judge, versioned_register::searched);
}
