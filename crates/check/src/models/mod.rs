//! Histories of objects that are no registers: queues, sets, counters, locks, banks and transactions.
//!
//! A file for each model, and a line in [`MODELS`]. Where a model has a fast algorithm, it decides all histories that tests
//! are made of; the search of [`super::linearizability::model`] does the rest, within its budget. An operation of unknown
//! outcome may have happened or not, and what cannot be decided is [`Finding::Undecided`], never a pass.

mod bank;
mod counter;
mod list_append;
mod log;
mod mutex;
mod order;
mod queue;
mod set;
#[cfg(test)]
mod tests;
mod versioned_register;

use super::linearizability::Budget;
use crate::history::columns::{Ending, NEVER_NS};
use crate::history::formats::{Edn, FormatError, RawHistory, RawOperation};
use std::collections::BTreeMap;

/// All models but the register, which has the checker of [`super::linearizability`]. Tests of services need no transactions.
pub static MODELS: &[Model] = &[
    versioned_register::MODEL,
    set::MODEL,
    counter::MODEL,
    queue::MODEL,
    log::MODEL,
    mutex::MODEL,
    bank::MODEL,
    list_append::MODEL,
];

/// What a history is judged as.
pub struct Model {
    /// What the command line calls it: `queue`.
    pub name: &'static str,
    /// What it is: `a first-in, first-out queue`.
    pub object: &'static str,
    /// The consistency that a history must have: `linearizable`.
    pub promise: &'static str,
    /// The names of its operations.
    pub operations: &'static [&'static str],
    /// Whether operations, all of which have such names, can only be its own or those of a variant.
    is_sure: fn(&[RawOperation]) -> bool,
    judge: fn(&Object, Budget) -> Result<Finding, FormatError>,
}

/// What is known about one object.
#[derive(Debug, Clone, PartialEq)]
pub enum Finding {
    /// It keeps its promise.
    Holds,
    /// It does not, and this shows it.
    Broken(Vec<Evidence>),
    /// Nobody knows, for this reason.
    Undecided(String),
}

/// Why no order explains a history: enough for a person to verify it by hand.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Evidence {
    /// The argument.
    pub sentence: String,
    /// The operations that it names, by their places in the history.
    pub operations: Vec<usize>,
    /// Another object with the same operations that allows this history, such as a semaphore for a lock. If the model was
    /// only guessed, the violation must not be reported.
    pub explained_by: Option<String>,
}

impl Evidence {
    pub(crate) fn new(sentence: String, operations: &[usize]) -> Evidence {
        Evidence { sentence, operations: operations.to_vec(), explained_by: None }
    }
}

/// The answer for one object of a history: each key has its own.
#[derive(Debug, Clone, PartialEq)]
pub struct Judged {
    /// Its key, if the history has keys.
    pub key: Option<String>,
    /// What is known about it.
    pub finding: Finding,
}

impl Model {
    /// Judges each object of a history.
    ///
    /// # Errors
    /// The first operation that is none of this model's, and how it should look.
    pub fn judge(&self, history: &RawHistory, budget: Budget) -> Result<Vec<Judged>, FormatError> {
        let mut keys: BTreeMap<Option<String>, usize> = BTreeMap::new();
        let mut objects: Vec<(Option<String>, Vec<usize>)> = Vec::new();
        for (at, operation) in history.operations.iter().enumerate() {
            if !self.operations.contains(&&*operation.f) {
                let known = self.operations.join(", ");
                let reason = format!(
                    ":{} is no operation of {}, which has: {known}. If it is one of these by another name, rename it",
                    operation.f, self.object
                );
                return Err(history.located(FormatError { line: operation.line, reason }));
            }
            let key = operation.key.as_ref().map(Edn::spelt);
            let object = *keys.entry(key.clone()).or_insert(objects.len());
            if object == objects.len() {
                objects.push((key, Vec::new()));
            }
            objects[object].1.push(at);
        }
        let judged = |(key, places): (Option<String>, Vec<usize>)| {
            // It may not have happened, so a history that is right without it is right.
            let (unsaid, places): (Vec<usize>, Vec<usize>) =
                places.into_iter().partition(|at| is_unsaid(&history.operations[*at]));
            let operations = places.iter().map(|at| &history.operations[*at]).collect();
            let judged = (self.judge)(&Object { operations, history }, budget);
            let mut finding = judged.map_err(|error| history.located(error))?;
            if let Finding::Broken(evidence) = &mut finding {
                evidence.iter_mut().flat_map(|shown| &mut shown.operations).for_each(|at| *at = places[*at]);
            }
            if let (Finding::Broken(evidence), Some(at)) = (&finding, unsaid.first()) {
                let RawOperation { f, line, .. } = &history.operations[*at];
                finding = Finding::Undecided(format!(
                    "nobody knows what the {f} of {} {line} was given, whose outcome is unknown; without it: {}",
                    history.unit(),
                    evidence[0].sentence
                ));
            }
            Ok(Judged { key, finding })
        };
        objects.into_iter().map(judged).collect()
    }
}

/// Whether nobody knows what an update was given: its client chose the value, and got no answer.
fn is_unsaid(operation: &RawOperation) -> bool {
    let is_update = matches!(&*operation.f, "add" | "enqueue" | "append");
    is_update && operation.ending == Ending::Info && *operation.given() == Edn::Nil
}

/// Whether answers to operations of this name say no more than that they happened.
fn only_acknowledged(operations: &[RawOperation], f: &str) -> bool {
    let is_plain = |RawOperation { asked, told, .. }: &RawOperation| {
        *asked == Edn::Nil || told == asked || matches!(told, Edn::Nil | Edn::Flag(true))
    };
    operations.iter().filter(|operation| &*operation.f == f && operation.ending == Ending::Ok).all(is_plain)
}

/// The model that the operations of a history leave no doubt about, but for its variants.
pub fn guess(history: &RawHistory) -> Option<&'static Model> {
    let operations = &history.operations;
    let fits = |model: &&Model| {
        let known = |operation: &RawOperation| model.operations.contains(&&*operation.f);
        !operations.is_empty() && operations.iter().all(known) && (model.is_sure)(operations)
    };
    let mut fitting = MODELS.iter().filter(fits);
    fitting.next().filter(|_| fitting.next().is_none())
}

/// The operations on one object, in order of invocation.
struct Object<'a> {
    operations: Vec<&'a RawOperation>,
    /// The history that they are from.
    history: &'a RawHistory,
}

impl Object<'_> {
    /// `client 3 (line 12)`, or `client 3 (at 1.207 s)` where a history comes from no file.
    fn who(&self, at: usize) -> String {
        let RawOperation { process, line, start_ns, .. } = self.operations[at];
        let place = if *line > 0 { self.place(at) } else { format!("at {:.3} s", *start_ns as f64 / 1e9) };
        match self.history.processes.get(process) {
            Some(name) => format!("client {name} ({place})"),
            None => format!("client {process} ({place})"),
        }
    }

    /// `line 12`.
    fn place(&self, at: usize) -> String {
        format!("{} {}", self.history.unit(), self.operations[at].line)
    }

    /// Says that an operation is not as its model has it.
    fn refuse<T>(&self, at: usize, reason: impl Into<String>) -> Result<T, FormatError> {
        Err(FormatError { line: self.operations[at].line, reason: reason.into() })
    }

    /// The earliest instant at which an operation may take effect. Operations that only touch are concurrent: instants are
    /// twice as fine as nanoseconds, and completions come last.
    fn begin(&self, at: usize) -> u64 {
        2 * self.operations[at].start_ns
    }

    /// The latest instant at which it may take effect; [`u64::MAX`] if its outcome is unknown.
    fn end(&self, at: usize) -> u64 {
        let operation = self.operations[at];
        if operation.ending == Ending::Ok && operation.end_ns != NEVER_NS { 2 * operation.end_ns + 1 } else { u64::MAX }
    }

    /// Whether anybody was answered an operation of this name.
    fn has_answer(&self, f: &str) -> bool {
        self.operations.iter().any(|operation| &*operation.f == f && operation.ending == Ending::Ok)
    }
}

/// Numbers for values.
#[derive(Default)]
struct Values {
    numbers: BTreeMap<String, u32>,
    names: Vec<String>,
}

impl Values {
    fn number(&mut self, value: &Edn) -> u32 {
        let name = value.spelt();
        if let Some(known) = self.numbers.get(&name) {
            return *known;
        }
        let number = self.names.len() as u32;
        self.names.push(name.clone());
        self.numbers.insert(name, number);
        number
    }

    fn name(&self, number: u32) -> &str {
        &self.names[number as usize]
    }
}
