//! Finds the updates whose second application makes the operations on one key linearizable.

use super::RepeatedUpdates;
use crate::history::{Access, History, Operation, OperationStatus};
use crate::workload::{HistoryInput, Workload};
use crate::{Certificate, CheckName};
use schism_trace::EventKind;
use schism_trace::time::ScenarioTime;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;
use tiny_sort::stable::sort_by_key;

/// The number of updates that are tried for each violation.
const MAX_CANDIDATES: usize = 16;
/// The number of repeated updates on one key at which the search gives up.
const MAX_REPETITIONS: usize = 64;

/// A hypothetical second application of an update.
#[derive(Clone)]
struct Repetition<'a> {
    update: &'a Operation,
    /// The entry that it adds to the history.
    copy: Operation,
}

/// The repetitions that remove one violation. There is at least one.
struct Choice<'a> {
    repetitions: Vec<Repetition<'a>>,
    /// Whether another update would do equally well.
    has_alternative: bool,
}

/// The result of checking the operations on one key.
enum Outcome {
    Linearizable,
    Violation(Certificate),
    Undecided,
}

pub(super) struct Search<'a> {
    pub workload: &'a dyn Workload,
    pub input: HistoryInput<'a>,
    /// The IDs of the operations of which more than one attempt may have taken effect.
    pub retried: &'a BTreeSet<u32>,
}

impl Search<'_> {
    /// Removes one violation after another from the operations on a key, until they are linearizable. Returns the
    /// explanation of each.
    pub(super) fn explain_key(&self, mut operations: Vec<Operation>) -> Option<Vec<RepeatedUpdates>> {
        let mut unrepeated = operations.clone();
        unrepeated.retain(|operation| operation.is_update() && operation.status != OperationStatus::Fail);

        let mut steps = Vec::new();
        while steps.len() < MAX_REPETITIONS {
            let mut violation = match self.check(operations.clone()) {
                Outcome::Linearizable => return Some(steps),
                Outcome::Violation(violation) => violation,
                Outcome::Undecided => return None,
            };

            let candidates = self.select_candidates(&unrepeated, &operations, &violation);
            let Choice {
                repetitions,
                has_alternative,
            } = self.choose_repetitions(&operations, &candidates, &violation)?;
            let update = repetitions[0].update;
            let is_certain = self.is_certain(&operations, update, &violation);

            // A repeated dequeue would explain any lost item, so such an update needs a reason to suspect it.
            if !is_certain && update.access() == Access::ReadAndUpdate && !self.retried.contains(&update.id) {
                return None;
            }

            // A report cannot show the copies that earlier steps have added.
            let history = &self.input.history.operations;
            violation
                .operations
                .retain(|id| history.iter().any(|operation| operation.id == *id));
            steps.push(RepeatedUpdates {
                update: update.clone(),
                request: self.input.names.describe(update),
                violation,
                is_certain,
                has_alternative,
                count: repetitions.len(),
            });

            let repeated: Vec<u32> = repetitions.iter().map(|repetition| repetition.update.id).collect();
            operations.extend(repetitions.into_iter().map(|repetition| repetition.copy));
            unrepeated.retain(|update| !repeated.contains(&update.id));
        }
        None
    }

    /// Returns the `updates` whose repetition may explain `violation`, the most likely first.
    fn select_candidates<'a>(
        &self,
        updates: &'a [Operation],
        operations: &[Operation],
        violation: &Certificate,
    ) -> Vec<&'a Operation> {
        let is_cited = |operation: &Operation| violation.operations.contains(&operation.id);
        let cited = operations.iter().filter(|operation| is_cited(operation));
        let observed: Vec<_> = cited.filter_map(Operation::observed_value).collect();

        let may_explain = |update: &&Operation| {
            let is_plausible = match (&update.call, update.access()) {
                // In a key-value store, the value that was found identifies the write.
                (None, _) => observed.contains(&update.op.written_value()),
                // A result that is not part of the violation is evidence of a single application.
                (Some(_), Access::ReadAndUpdate) => is_cited(update) || self.may_apply_late(update),
                (Some(_), _) => true,
            };
            is_plausible && Some(update.start) <= violation.at
        };
        let mut candidates: Vec<&Operation> = updates.iter().filter(may_explain).collect();
        sort_by_key(&mut candidates, |update| (!is_cited(update), Reverse(update.end)));
        candidates.truncate(MAX_CANDIDATES);

        sort_by_key(&mut candidates, |update| {
            (!is_cited(update), !self.may_apply_late(update))
        });
        candidates
    }

    /// Returns repetitions of `candidates` that remove `violation` from `operations`.
    fn choose_repetitions<'a>(
        &self,
        operations: &[Operation],
        candidates: &[&'a Operation],
        violation: &Certificate,
    ) -> Option<Choice<'a>> {
        let is_cited = |update: &&Operation| violation.operations.contains(&update.id);
        let (cited, others): (Vec<&Operation>, Vec<_>) = candidates.iter().copied().partition(is_cited);
        if let Some(choice) = self.choose_single(operations, &cited, violation) {
            return Some(choice);
        }

        // One check dismisses most violations: those that remain if every candidate may be repeated at any time.
        let suffices = |repetitions: &[Repetition<'_>]| self.try_removing(violation, operations, repetitions).is_some();
        let unrestricted: Vec<_> = candidates.iter().copied().map(Repetition::unanswered).collect();
        if candidates.is_empty() || !suffices(&unrestricted) {
            return None;
        }
        if let Some(choice) = self.choose_single(operations, &others, violation) {
            return Some(choice);
        }

        // One response can reveal several repetitions. Find enough of them, and then leave out each that is not needed.
        let all: Vec<_> = candidates.iter().filter_map(|update| self.repeat(update)).collect();
        let length = (2..=all.len()).find(|length| suffices(&all[..*length]))?;

        let mut needed = all[..length].to_vec();
        for index in (0..length).rev() {
            let removed = needed.remove(index);
            if !suffices(&needed) {
                needed.insert(index, removed);
            }
        }
        Some(Choice {
            has_alternative: !is_cited(&needed[0].update),
            repetitions: needed,
        })
    }

    /// Returns the one repetition of `candidates` that postpones the next violation the most.
    fn choose_single<'a>(
        &self,
        operations: &[Operation],
        candidates: &[&'a Operation],
        violation: &Certificate,
    ) -> Option<Choice<'a>> {
        let mut singles = Vec::new();
        for update in candidates {
            singles.extend(self.try_repeating(update, violation, operations));
        }
        sort_by_key(&mut singles, |(_, until)| Reverse(*until));

        let (best, until) = singles.first()?;
        Some(Choice {
            repetitions: vec![best.clone()],
            has_alternative: singles.get(1).is_some_and(|(_, other)| other == until),
        })
    }

    /// Returns a repetition of `update` that removes `violation` from `operations`, and the time of the next violation.
    fn try_repeating<'a>(
        &self,
        update: &'a Operation,
        violation: &Certificate,
        operations: &[Operation],
    ) -> Option<(Repetition<'a>, ScenarioTime)> {
        let attempt = |repetition: Repetition<'a>| {
            let until = self.try_removing(violation, operations, std::slice::from_ref(&repetition))?;
            Some((repetition, until))
        };
        let confined = self.repeat(update).and_then(attempt);
        if confined.is_some() || self.may_apply_late(update) {
            return confined;
        }

        // The two applications may have had different results. A history cannot bound an operation without a response,
        // but if the copy does not help when it starts after the response, it must have taken effect before.
        let unconfined = attempt(Repetition::unanswered(update))?;
        let mut too_late = Repetition::unanswered(update).copy;
        too_late.start = update.end + Duration::from_nanos(1);
        too_late.end = too_late.start;
        match self.check([operations, &[too_late]].concat()) {
            Outcome::Violation(remaining) if remaining.at <= violation.at => Some(unconfined),
            _ => None,
        }
    }

    /// If `repetitions` remove `violation` from `operations`, returns the time of the next violation, or `NEVER`.
    fn try_removing(
        &self,
        violation: &Certificate,
        operations: &[Operation],
        repetitions: &[Repetition<'_>],
    ) -> Option<ScenarioTime> {
        let copies = repetitions.iter().map(|repetition| &repetition.copy);
        let next = match self.check(operations.iter().chain(copies).cloned().collect()) {
            Outcome::Linearizable => return Some(ScenarioTime::NEVER),
            Outcome::Violation(next) => next,
            Outcome::Undecided => return None,
        };

        // A checker need not report the earliest violation, so one that no longer involves the update is progress too.
        let is_cleared = |Repetition { update, .. }: &Repetition<'_>| {
            violation.operations.contains(&update.id) && !next.operations.contains(&update.id)
        };
        let is_progress = next.at > violation.at || repetitions.iter().any(is_cleared);
        if is_progress { next.at } else { None }
    }

    /// Returns a repetition that is confined to the times at which `update` may take effect, if a history can express one.
    fn repeat<'a>(&self, update: &'a Operation) -> Option<Repetition<'a>> {
        if self.may_apply_late(update) {
            return Some(Repetition::unanswered(update));
        }
        (update.access() == Access::Update).then(|| Repetition::with_same_response(update))
    }

    /// Returns `true` if an attempt of `update` had an unknown outcome.
    fn may_apply_late(&self, update: &Operation) -> bool {
        update.status == OperationStatus::Info || self.retried.contains(&update.id)
    }

    /// Returns `true` if no old state explains `violation`, which a repetition of `update` removes.
    fn is_certain(&self, operations: &[Operation], update: &Operation, violation: &Certificate) -> bool {
        let cited = operations
            .iter()
            .filter(|other| violation.operations.contains(&other.id));
        let responses = cited.filter(|other| other.outcome().is_some());
        // A slow update can respond after the operation that reveals its repetition.
        let Some(proof) = responses.max_by_key(|other| other.start) else {
            return false;
        };

        // No choice of updates gives such a response if each is applied once, as with a counter that is too high. The
        // update's own response counts too, because a read can reveal the repetition before that arrives.
        let is_impossible = |response: &Operation| {
            response.outcome().is_some()
                && self.contradict_each_other(operations, response, |other| other.id == response.id)
        };
        if is_impossible(proof) || is_impossible(update) {
            return true;
        }

        // Otherwise, one process must have returned to an earlier state, while the client still waited for the update.
        let Some(node) = proof.acknowledger().map(|by| by.node) else {
            return false;
        };
        let mut earlier_writes = operations
            .iter()
            .filter(|other| other.is_acknowledged_write() && other.end < proof.start);
        if update.access() != Access::Update || earlier_writes.any(|write| write.start >= update.end) {
            return false;
        }

        let events = self.input.trace.events.iter();
        let crashes = events.filter(|event| event.kind == EventKind::Crash && event.host == node);
        let last_crash = crashes.map(|crash| crash.time).filter(|time| *time <= proof.end).max();
        self.contradict_each_other(operations, proof, |other| {
            other.acknowledger().is_some_and(|by| by.node == node) && Some(other.start) > last_crash
        })
    }

    /// Returns `true` if the responses up to `proof` for which `is_kept` holds are not linearizable, whichever of the other
    /// updates took effect.
    fn contradict_each_other(
        &self,
        operations: &[Operation],
        proof: &Operation,
        is_kept: impl Fn(&Operation) -> bool,
    ) -> bool {
        let mut known = operations.to_vec();
        known.retain(|operation| operation.start <= proof.end && operation.status != OperationStatus::Fail);
        for operation in &mut known {
            if !is_kept(operation) {
                operation.complete(operation.end, OperationStatus::Info, None);
            }
        }
        matches!(self.check(known), Outcome::Violation(_))
    }

    fn check(&self, operations: Vec<Operation>) -> Outcome {
        let mut history = History { operations };
        history.sort();
        let input = HistoryInput {
            history: &history,
            ..self.input
        };

        let report = self
            .workload
            .check(&input)
            .expect("only the verifier should reject a result");
        if report.is_valid == Some(true) {
            return Outcome::Linearizable;
        }
        let mut violations = report.violations.into_iter();
        match violations.find(|violation| violation.check == CheckName::Linearizability) {
            Some(violation) => Outcome::Violation(violation.certificate),
            None => Outcome::Undecided,
        }
    }
}

impl<'a> Repetition<'a> {
    /// Creates a repetition that takes effect within the interval of `update`, with the same result.
    fn with_same_response(update: &'a Operation) -> Repetition<'a> {
        let copy = Operation {
            // Scripts number their operations from 0, so these IDs are free.
            id: u32::MAX - update.id,
            ..update.clone()
        };
        Repetition { update, copy }
    }

    /// Creates a repetition that may take effect at any time after the request, with any result.
    fn unanswered(update: &'a Operation) -> Repetition<'a> {
        let mut repetition = Repetition::with_same_response(update);
        repetition.copy.complete(update.end, OperationStatus::Info, None);
        repetition
    }
}
