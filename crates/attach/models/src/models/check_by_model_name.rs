//! Checks events from a file against a model selected by name.

use super::eventual_consistency::Anomaly;
use super::fallback_search::IndexedCall;
use super::operation_intervals::OperationTimeline;
use super::{ConsistencyModel, ConvergentModel, ReplicaCall, eventual_consistency};
use crate::history::formats::{Edn, FormatError, RawHistory, RawOperation};
use schism_checks::history::columnar::CompletionType;
use schism_checks::linearizability::SearchBudget;
use schism_checks::linearizability::sequential_model::{Invocation, ModelVerdict};
use schism_trace::time::ScenarioTime;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::time::Duration;
use tiny_sort::stable::sort_by_key;

/// The time that replicas get to converge, unless the history marks its final reads. Maelstrom waits this long.
const QUIET_PERIOD: Duration = Duration::from_secs(10);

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
        if let Some(error) = self.find_unsupported_operation(history) {
            return Err(history.locate_error(error));
        }

        let operations = &history.operations;
        let are_reads_unanswered = has_operation(operations, "read") && !has_acknowledged(operations, "read");

        let mut verdicts = Vec::new();
        for (key, indices) in group_by_key(operations) {
            let mut verdict = self.check_key(history, indices, consistency, budget)?;
            if verdict == ModelVerdict::Valid && are_reads_unanswered {
                verdict = ModelVerdict::Inconclusive("no read was acknowledged".to_owned());
            }
            verdicts.push(KeyModelVerdict { key, verdict });
        }
        Ok(verdicts)
    }

    fn find_unsupported_operation(&self, history: &RawHistory) -> Option<FormatError> {
        let operation = history
            .operations
            .iter()
            .find(|operation| !self.operations.contains(&&*operation.f))?;

        Some(self.unsupported_operation_error(operation))
    }

    fn unsupported_operation_error(&self, operation: &RawOperation) -> FormatError {
        let known = self.operations.join(", ");
        let reason = format!(
            ":{} is not an operation of {}, which supports: {known}; if it is an alias of one of these, rename it",
            operation.f, self.description
        );
        FormatError {
            line: operation.line,
            reason,
        }
    }

    /// Returns an error if the operation at `index` of `history` has a name or a value that this model does not accept.
    pub(super) fn validate_operation(&self, history: &RawHistory, index: usize) -> Result<(), FormatError> {
        let operation = &history.operations[index];
        if !self.operations.contains(&&*operation.f) {
            return Err(self.unsupported_operation_error(operation));
        }
        if has_unknown_value(operation) {
            return Ok(());
        }

        // Only the model's parser knows the forms of its values. The verdict on one operation means nothing.
        let events = KeyEvents::new(vec![operation], history, self.consistency_models[0]);
        (self.check_events)(&events, SearchBudget::default()).map(drop)
    }

    /// Checks the operations of `history` at `indices`, which are those of one key.
    fn check_key(
        &self,
        history: &RawHistory,
        indices: Vec<usize>,
        consistency: ConsistencyModel,
        budget: SearchBudget,
    ) -> Result<ModelVerdict, FormatError> {
        // Leave out indeterminate updates whose value is unknown. Such an update may never have taken effect, so if
        // the remaining operations are valid, the whole history is valid.
        let (omitted, checked): (Vec<usize>, Vec<usize>) = indices
            .into_iter()
            .partition(|index| has_unknown_value(&history.operations[*index]));
        let operations = checked.iter().map(|index| &history.operations[*index]).collect();
        let events = KeyEvents::new(operations, history, consistency);

        let verdict = (self.check_events)(&events, budget).map_err(|error| history.locate_error(error))?;
        let ModelVerdict::Invalid(mut evidence) = verdict else {
            return Ok(verdict);
        };

        if let Some(index) = omitted.first() {
            let RawOperation { f, line, .. } = &history.operations[*index];
            return Ok(ModelVerdict::Inconclusive(format!(
                "the {f} at {} {line} has an unknown outcome and value, which could affect the verdict; without it, \
                 the history is invalid: {}",
                history.location_unit(),
                evidence[0].message
            )));
        }

        // Translate the indices within the key to indices into the history.
        for index in evidence.iter_mut().flat_map(|item| &mut item.operations) {
            *index = checked[*index];
        }
        Ok(ModelVerdict::Invalid(evidence))
    }
}

/// Returns each formatted key with the indices of its operations, in order of first appearance.
fn group_by_key(operations: &[RawOperation]) -> Vec<(Option<String>, Vec<usize>)> {
    let mut by_key: BTreeMap<Option<String>, Vec<usize>> = BTreeMap::new();
    for (index, operation) in operations.iter().enumerate() {
        let key = operation.key.as_ref().map(Edn::to_edn_string);
        by_key.entry(key).or_default().push(index);
    }

    let mut groups: Vec<_> = by_key.into_iter().collect();
    sort_by_key(&mut groups, |(_, indices)| indices[0]);
    groups
}

/// Returns the operations named `f`.
pub(super) fn named<'a>(operations: &'a [RawOperation], f: &'a str) -> impl Iterator<Item = &'a RawOperation> {
    operations.iter().filter(move |operation| &*operation.f == f)
}

/// Returns the acknowledged operations named `f`.
pub(super) fn acknowledged<'a>(operations: &'a [RawOperation], f: &'a str) -> impl Iterator<Item = &'a RawOperation> {
    named(operations, f).filter(|operation| operation.completion == CompletionType::Ok)
}

pub(super) fn has_operation(operations: &[RawOperation], f: &str) -> bool {
    named(operations, f).next().is_some()
}

pub(super) fn has_acknowledged(operations: &[RawOperation], f: &str) -> bool {
    acknowledged(operations, f).next().is_some()
}

/// Returns whether the result of every acknowledged read is valid, or `None` if no result shows the data type. Nil does
/// not, because it is the empty state of every model.
pub(super) fn are_read_results(operations: &[RawOperation], is_valid: fn(&Edn) -> bool) -> Option<bool> {
    let results = acknowledged(operations, "read").map(|read| &read.result);
    let mut results = results.filter(|result| **result != Edn::Nil).peekable();
    results.peek()?;
    Some(results.all(is_valid))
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
    acknowledged(operations, f).all(is_plain)
}

/// Returns `true` if no two adds to a key have the same value, as is usual for a set and unusual for a counter.
pub(super) fn has_distinct_adds(operations: &[RawOperation]) -> bool {
    let adds = || named(operations, "add");
    let distinct: BTreeSet<_> = adds().map(|add| (&add.key, add.update_value())).collect();
    distinct.len() == adds().count()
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
    pub(crate) fn reject<T>(&self, index: usize, reason: impl Into<String>) -> Result<T, FormatError> {
        Err(FormatError {
            line: self.operations[index].line,
            reason: reason.into(),
        })
    }

    /// Like [`KeyEvents::reject`], with the reason `expected ..., found ...`.
    pub(crate) fn reject_value<T>(&self, index: usize, expected: &str, found: &Edn) -> Result<T, FormatError> {
        self.reject(index, format!("expected {expected}, found {}", found.abbreviate()))
    }

    /// Returns the indices of the operations that may have taken effect.
    pub(crate) fn not_failed(&self) -> impl Iterator<Item = usize> {
        (0..self.operations.len()).filter(|index| self.operations[*index].completion != CompletionType::Fail)
    }

    /// Returns the reads that must show the converged state: the marked ones, if the history has any, and otherwise those
    /// that follow a quiet period.
    fn final_reads(&self) -> BTreeSet<usize> {
        if self.history.marks_final_reads {
            let indices = 0..self.operations.len();
            return indices.filter(|index| self.operations[*index].is_final).collect();
        }
        if self.history.lacks_times {
            return BTreeSet::new();
        }

        let quiet_from = self.last_update_time().max(self.history.last_nemesis_time);
        let mut reads = self.last_reads();
        reads.retain(|index| self.spans[*index].start >= quiet_from + QUIET_PERIOD);
        reads
    }

    /// Returns the last operation of each process, if it is a read that was invoked after every update.
    fn last_reads(&self) -> BTreeSet<usize> {
        let mut last_by_process = BTreeMap::new();
        for (index, span) in self.spans.iter().enumerate() {
            last_by_process.insert(span.client, index);
        }

        let last_update_time = self.last_update_time();
        last_by_process
            .into_values()
            .filter(|index| self.spans[*index].start > last_update_time)
            .collect()
    }

    /// Returns the time of the last acknowledgement of an update. One that was not acknowledged counts with its invocation.
    fn last_update_time(&self) -> ScenarioTime {
        let updates = self.operations.iter().filter(|operation| &*operation.f != "read");
        let times = updates.map(|update| match update.completion {
            CompletionType::Ok => update.end,
            CompletionType::Fail | CompletionType::Info => update.start,
        });
        times.max().unwrap_or(ScenarioTime::ZERO)
    }

    /// Returns the verdict for [`ConsistencyModel::Eventual`]. `calls` are the acknowledged reads, and the updates that may
    /// have taken effect.
    pub(crate) fn check_eventual<M: ConvergentModel>(
        &self,
        model: &M,
        mut calls: Vec<IndexedCall<M::Op, M::Ret>>,
    ) -> ModelVerdict {
        sort_by_key(&mut calls, |call| call.at);

        // Replicas that agree early have converged too, but a stale early read is no violation.
        let final_reads = self.final_reads();
        let must_have_converged = !final_reads.is_empty();
        let compared_reads = if must_have_converged {
            final_reads
        } else {
            self.last_reads()
        };

        let mut history = Vec::new();
        for call in &calls {
            let span = &self.spans[call.at];
            let invocation = Invocation {
                client: span.client,
                op: &call.op,
                ret: call.ret.as_ref(),
                start: span.start,
                end: span.end,
            };
            history.push(ReplicaCall {
                invocation,
                node: None,
                is_final_read: compared_reads.contains(&call.at),
            });
        }

        let place = |index: usize| self.location(calls[index].at);
        if let Some((anomaly, mut evidence)) = eventual_consistency::check(model, &history, &place) {
            if anomaly != Anomaly::ImpossibleRead && !must_have_converged {
                return ModelVerdict::Inconclusive(format!(
                    "the last reads differ or lack an update, but the replicas may not have had time to converge; mark \
                     the final reads with `:final? true`, or record the :time of each event and read {} s after the \
                     last update and fault",
                    QUIET_PERIOD.as_secs()
                ));
            }
            for index in &mut evidence.operations {
                *index = calls[*index].at;
            }
            return ModelVerdict::Invalid(vec![evidence]);
        }

        let has_update = calls.iter().any(|call| !model.is_read(&call.op) && call.ret.is_some());
        if let Some(index) = compared_reads.iter().find(|index| !self.is_ok(**index)) {
            let client = self.describe(*index);
            ModelVerdict::Inconclusive(format!("the last read by {client} was not acknowledged"))
        } else if compared_reads.is_empty() {
            ModelVerdict::Inconclusive("no read was invoked after the last update".to_owned())
        } else if !has_update {
            ModelVerdict::Inconclusive("no update was acknowledged".to_owned())
        } else {
            ModelVerdict::Valid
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
