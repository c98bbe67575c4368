//! Checks events from a file against a model selected by name.

use super::ConsistencyModel;
use super::operation_intervals::OperationTimeline;
use crate::history::columnar::CompletionType;
use crate::history::formats::{Edn, FormatError, RawHistory, RawOperation};
use crate::linearizability::SearchBudget;
use crate::linearizability::sequential_model::{ModelVerdict, ViolationEvidence};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

/// A model for events from a file, selected by `schism check --model`.
pub struct NamedModel {
    /// The name on the command line, such as `queue`.
    pub name: &'static str,
    /// A description of the data type, such as `a first-in, first-out queue`.
    pub description: &'static str,
    /// The consistency models that can be checked. The first is the default.
    pub consistency_models: &'static [ConsistencyModel],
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
    /// Checks each key of a history against this model. If the history has reads but none was acknowledged, no key is
    /// valid.
    ///
    /// # Errors
    /// Returns an error if an operation is not supported by the model or has a malformed value.
    ///
    /// # Panics
    /// Panics if `consistency` is not in [`NamedModel::consistency_models`].
    pub fn check(
        &self,
        history: &RawHistory,
        consistency: ConsistencyModel,
        budget: SearchBudget,
    ) -> Result<Vec<KeyModelVerdict>, FormatError> {
        assert!(
            self.consistency_models.contains(&consistency),
            "cannot check {} for {consistency}",
            self.name
        );
        let mut reads = history
            .operations
            .iter()
            .filter(|operation| &*operation.f == "read")
            .peekable();
        let are_reads_unanswered = reads.peek().is_some() && reads.all(|read| read.completion != CompletionType::Ok);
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
                return Err(history.locate_error(FormatError {
                    line: operation.line,
                    reason,
                }));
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
            let (valueless, indices): (Vec<usize>, Vec<usize>) = indices
                .into_iter()
                .partition(|at| has_unknown_value(&history.operations[*at]));
            let operations = indices.iter().map(|at| &history.operations[*at]).collect();
            let result = (self.check_events)(&KeyEvents::new(operations, history, consistency), budget);
            let mut verdict = result.map_err(|error| history.locate_error(error))?;
            if let ModelVerdict::Invalid(evidence) = &mut verdict {
                evidence
                    .iter_mut()
                    .flat_map(|item| &mut item.operations)
                    .for_each(|at| *at = indices[*at]);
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
            if verdict == ModelVerdict::Valid && are_reads_unanswered {
                verdict = ModelVerdict::Inconclusive("no read was acknowledged".to_owned());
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
    operations
        .iter()
        .filter(|operation| &*operation.f == f && operation.completion == CompletionType::Ok)
        .all(is_plain)
}

/// Returns `true` if no two adds to a key have the same value, as is usual for a set and unusual for a counter.
pub(super) fn has_distinct_adds(operations: &[RawOperation]) -> bool {
    let mut seen = BTreeSet::new();
    operations
        .iter()
        .filter(|operation| &*operation.f == "add")
        .all(|add| seen.insert((&add.key, add.update_value())))
}

/// The operations on one key, in order of invocation. Dereferences to their [`OperationTimeline`].
pub(super) struct KeyEvents<'a> {
    pub operations: Vec<&'a RawOperation>,
    /// The history that contains the operations.
    pub history: &'a RawHistory,
    /// The consistency model to check.
    pub consistency: ConsistencyModel,
    timeline: OperationTimeline<'a>,
}

impl<'a> KeyEvents<'a> {
    pub(crate) fn new(
        operations: Vec<&'a RawOperation>,
        history: &'a RawHistory,
        consistency: ConsistencyModel,
    ) -> KeyEvents<'a> {
        KeyEvents {
            timeline: OperationTimeline::from_events(&operations, history),
            operations,
            history,
            consistency,
        }
    }

    /// Returns an error for an operation that does not have the form that the model expects.
    pub(crate) fn reject<T>(&self, at: usize, reason: impl Into<String>) -> Result<T, FormatError> {
        Err(FormatError {
            line: self.operations[at].line,
            reason: reason.into(),
        })
    }

    /// Returns the verdict for [`ConsistencyModel::Eventual`]. `find_violation` receives the acknowledged final reads.
    pub(crate) fn check_final_reads(
        &self,
        find_violation: impl FnOnce(&[usize]) -> Option<ViolationEvidence>,
    ) -> ModelVerdict {
        let updates = (0..self.operations.len()).filter(|at| &*self.operations[*at].f != "read");
        let quiet_from = updates
            .map(|at| if self.is_ok(at) { self.end(at) } else { self.start(at) })
            .max();
        let last_by_process: BTreeMap<u32, usize> = self.spans.iter().map(|span| span.client).zip(0..).collect();
        let final_reads = last_by_process
            .into_values()
            .filter(|at| Some(self.start(*at)) > quiet_from);
        let (acknowledged, unanswered): (Vec<usize>, Vec<usize>) = final_reads.partition(|at| self.is_ok(*at));
        match (find_violation(&acknowledged), unanswered.first()) {
            (Some(evidence), _) => ModelVerdict::Invalid(vec![evidence]),
            (None, Some(at)) => {
                ModelVerdict::Inconclusive(format!("the final read by {} was not acknowledged", self.describe(*at)))
            }
            (None, None) if acknowledged.is_empty() => {
                ModelVerdict::Inconclusive("no read was invoked after the last update".to_owned())
            }
            (None, None) => ModelVerdict::Valid,
        }
    }

    /// Returns `true` if an operation named `f` was acknowledged.
    pub(crate) fn has_acknowledged(&self, f: &str) -> bool {
        self.operations
            .iter()
            .any(|operation| &*operation.f == f && operation.completion == CompletionType::Ok)
    }
}

impl<'a> Deref for KeyEvents<'a> {
    type Target = OperationTimeline<'a>;

    fn deref(&self) -> &OperationTimeline<'a> {
        &self.timeline
    }
}
