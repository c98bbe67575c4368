//! Checks events from a file against a model selected by name.

use super::operation_intervals::OperationTimeline;
use crate::history::columnar::CompletionType;
use crate::history::formats::{Edn, FormatError, RawHistory, RawOperation};
use crate::linearizability::SearchBudget;
use crate::linearizability::sequential_model::ModelVerdict;
use std::collections::BTreeMap;
use std::ops::Deref;

/// A model for events from a file, selected by `schism check --model`.
pub struct NamedModel {
    /// The name on the command line, such as `queue`.
    pub name: &'static str,
    /// A description of the data type, such as `a first-in, first-out queue`.
    pub description: &'static str,
    /// The consistency model that is checked, such as `linearizable`.
    pub consistency: &'static str,
    /// The names of the supported operations.
    pub operations: &'static [&'static str],
    /// Returns `true` if the operations can only belong to this model or to a variant of it. The caller must already
    /// have checked that the model supports every operation name.
    pub(super) is_unambiguous: fn(&[RawOperation]) -> bool,
    pub(super) check_events: fn(&KeyEvents, SearchBudget) -> Result<ModelVerdict, FormatError>,
}

/// The verdict for one key of a history. Each key is an independent object.
#[derive(Debug, Clone, PartialEq)]
pub struct KeyModelVerdict {
    /// The key, or `None` if the history has no keys.
    pub key: Option<String>,
    /// The verdict for the key.
    pub verdict: ModelVerdict,
}

impl NamedModel {
    /// Checks each key of a history against this model.
    ///
    /// # Errors
    /// Returns an error if an operation is not supported by the model or has a malformed value.
    pub fn check(&self, history: &RawHistory, budget: SearchBudget) -> Result<Vec<KeyModelVerdict>, FormatError> {
        let mut keys: BTreeMap<Option<String>, usize> = BTreeMap::new();
        let mut objects: Vec<(Option<String>, Vec<usize>)> = Vec::new();
        for (at, operation) in history.operations.iter().enumerate() {
            if !self.operations.contains(&&*operation.f) {
                let known = self.operations.join(", ");
                let reason = format!(
                    ":{} is not an operation of {}, which supports: {known}; if it is an alias of one of these, \
                     rename it",
                    operation.f, self.description
                );
                return Err(history.locate_error(FormatError { line: operation.line, reason }));
            }
            let key = operation.key.as_ref().map(Edn::to_edn_string);
            let object_index = *keys.entry(key.clone()).or_insert(objects.len());
            if object_index == objects.len() {
                objects.push((key, Vec::new()));
            }
            objects[object_index].1.push(at);
        }
        let check_key = |(key, indices): (Option<String>, Vec<usize>)| {
            // Leave out indeterminate updates whose value is unknown. Such an update may never have taken effect, so if
            // the remaining operations are valid, the whole history is valid.
            let (valueless, indices): (Vec<usize>, Vec<usize>) =
                indices.into_iter().partition(|at| has_unknown_value(&history.operations[*at]));
            let operations = indices.iter().map(|at| &history.operations[*at]).collect();
            let result = (self.check_events)(&KeyEvents::new(operations, history), budget);
            let mut verdict = result.map_err(|error| history.locate_error(error))?;
            if let ModelVerdict::Invalid(evidence) = &mut verdict {
                evidence.iter_mut().flat_map(|item| &mut item.operations).for_each(|at| *at = indices[*at]);
            }
            if let (ModelVerdict::Invalid(evidence), Some(at)) = (&verdict, valueless.first()) {
                let RawOperation { f, line, .. } = &history.operations[*at];
                verdict = ModelVerdict::Inconclusive(format!(
                    "the {f} at {} {line} has an unknown outcome and value, which could affect the verdict; \
                     without it, the history is invalid: {}",
                    history.location_unit(),
                    evidence[0].message
                ));
            }
            Ok(KeyModelVerdict { key, verdict })
        };
        objects.into_iter().map(check_key).collect()
    }
}

/// Returns `true` if `operation` is an indeterminate update with an unknown value. This happens when only the missing
/// response would have reported the value.
fn has_unknown_value(operation: &RawOperation) -> bool {
    let is_update = matches!(&*operation.f, "add" | "enqueue" | "append");
    is_update && operation.completion == CompletionType::Info && *operation.update_value() == Edn::Nil
}

/// Returns `true` if the responses to all operations named `f` carry no information beyond success.
pub(super) fn has_plain_acknowledgements(operations: &[RawOperation], f: &str) -> bool {
    let is_plain = |RawOperation { argument, result, .. }: &RawOperation| {
        *argument == Edn::Nil || result == argument || matches!(result, Edn::Nil | Edn::Bool(true))
    };
    operations.iter().filter(|operation| &*operation.f == f && operation.completion == CompletionType::Ok).all(is_plain)
}

/// The operations on one key, in order of invocation. Dereferences to their [`OperationTimeline`].
pub(super) struct KeyEvents<'a> {
    pub operations: Vec<&'a RawOperation>,
    /// The history that contains the operations.
    pub history: &'a RawHistory,
    timeline: OperationTimeline<'a>,
}

impl<'a> KeyEvents<'a> {
    pub(crate) fn new(operations: Vec<&'a RawOperation>, history: &'a RawHistory) -> KeyEvents<'a> {
        KeyEvents { timeline: OperationTimeline::from_events(&operations, history), operations, history }
    }

    /// Returns an error for an operation that does not have the form that the model expects.
    pub(crate) fn reject<T>(&self, at: usize, reason: impl Into<String>) -> Result<T, FormatError> {
        Err(FormatError { line: self.operations[at].line, reason: reason.into() })
    }

    /// Returns `true` if an operation named `f` was acknowledged.
    pub(crate) fn has_acknowledged(&self, f: &str) -> bool {
        self.operations.iter().any(|operation| &*operation.f == f && operation.completion == CompletionType::Ok)
    }
}

impl<'a> Deref for KeyEvents<'a> {
    type Target = OperationTimeline<'a>;

    fn deref(&self) -> &OperationTimeline<'a> {
        &self.timeline
    }
}
