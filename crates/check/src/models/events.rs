//! Checks events from a file against a model that is chosen by name.

use super::timeline::Timeline;
use crate::history::columns::Ending;
use crate::history::formats::{Edn, FormatError, RawHistory, RawOperation};
use crate::linearizability::Budget;
use crate::linearizability::model::Finding;
use std::collections::BTreeMap;
use std::ops::Deref;

/// A model for events from a file, as `schism check --model` names it.
pub struct NamedModel {
    /// What the command line calls it: `queue`.
    pub name: &'static str,
    /// What it is: `a first-in, first-out queue`.
    pub object: &'static str,
    /// The consistency that a history must have: `linearizable`.
    pub promise: &'static str,
    /// The names of its operations.
    pub operations: &'static [&'static str],
    /// Whether operations, all of which have such names, can only be its own or those of a variant.
    pub(super) is_sure: fn(&[RawOperation]) -> bool,
    pub(super) judge: fn(&Object, Budget) -> Result<Finding, FormatError>,
}

/// The answer for one object of a history: each key has its own.
#[derive(Debug, Clone, PartialEq)]
pub struct KeyFinding {
    /// Its key, if the history has keys.
    pub key: Option<String>,
    /// What is known about it.
    pub finding: Finding,
}

impl NamedModel {
    /// Judges each object of a history.
    ///
    /// # Errors
    /// The first operation that is none of this model's, and how it should look.
    pub fn judge(&self, history: &RawHistory, budget: Budget) -> Result<Vec<KeyFinding>, FormatError> {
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
            let judged = (self.judge)(&Object::new(operations, history), budget);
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
            Ok(KeyFinding { key, finding })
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
pub(super) fn only_acknowledged(operations: &[RawOperation], f: &str) -> bool {
    let is_plain = |RawOperation { asked, told, .. }: &RawOperation| {
        *asked == Edn::Nil || told == asked || matches!(told, Edn::Nil | Edn::Flag(true))
    };
    operations.iter().filter(|operation| &*operation.f == f && operation.ending == Ending::Ok).all(is_plain)
}

/// The events of one key, in order of invocation. It dereferences to their [`Timeline`].
pub(super) struct Object<'a> {
    pub operations: Vec<&'a RawOperation>,
    /// The history that they are from.
    pub history: &'a RawHistory,
    timeline: Timeline<'a>,
}

impl<'a> Object<'a> {
    pub(crate) fn new(operations: Vec<&'a RawOperation>, history: &'a RawHistory) -> Object<'a> {
        Object { timeline: Timeline::from_events(&operations, history), operations, history }
    }

    /// An error about an operation that does not have the form that the model expects.
    pub(crate) fn refuse<T>(&self, at: usize, reason: impl Into<String>) -> Result<T, FormatError> {
        Err(FormatError { line: self.operations[at].line, reason: reason.into() })
    }

    /// Whether an operation of this name was acknowledged.
    pub(crate) fn has_answer(&self, f: &str) -> bool {
        self.operations.iter().any(|operation| &*operation.f == f && operation.ending == Ending::Ok)
    }
}

impl<'a> Deref for Object<'a> {
    type Target = Timeline<'a>;

    fn deref(&self) -> &Timeline<'a> {
        &self.timeline
    }
}
