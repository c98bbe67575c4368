//! What the history of one key shows. Every write has a value of its own, and there are no deletes.

use crate::leaders::is_confirmed_write;
use schism_checks::history::{Operation, OperationStatus};
use schism_trace::kv::{Op, Response};
use schism_trace::time::ScenarioTime;
use std::collections::BTreeSet;

/// The operations on one key that have taken effect.
pub(crate) struct Register {
    pub steps: Vec<Step>,
}

/// An operation that read the key, wrote it, or both.
pub(crate) struct Step {
    pub start: ScenarioTime,
    pub end: ScenarioTime,
    /// The content that the operation found, which is `None` for an absent key.
    reads: Option<Option<u64>>,
    writes: Option<u64>,
    pub is_confirmed_write: bool,
}

impl Step {
    fn new(operation: &Operation) -> Step {
        let outcome = match operation.status {
            OperationStatus::Ok { outcome, .. } => Some(outcome),
            _ => None,
        };
        let (reads, writes) = match (operation.op, outcome) {
            (_, Some(Response::Value(found) | Response::Mismatch { found })) => (Some(found), None),
            (Op::Put { value, .. }, _) => (None, Some(value)),
            (Op::Cas { expected, new, .. }, _) => (Some(expected), Some(new)),
            _ => (None, None),
        };
        Step {
            start: operation.start,
            end: outcome.map_or(ScenarioTime::NEVER, |_| operation.end),
            reads,
            writes,
            is_confirmed_write: is_confirmed_write(operation),
        }
    }

    fn has_response(&self) -> bool {
        self.end != ScenarioTime::NEVER
    }
}

impl Register {
    pub(crate) fn new<'a>(operations: impl Iterator<Item = &'a Operation>) -> Register {
        let possible = operations.filter(|operation| operation.status != OperationStatus::Fail);
        let (mut steps, mut unknown): (Vec<Step>, Vec<Step>) = possible.map(Step::new).partition(Step::has_response);

        // A write with an unknown outcome matters only if its value was seen.
        let is_seen = |write: &Step, steps: &[Step]| steps.iter().any(|step| step.reads == Some(write.writes));
        unknown.retain(|step| step.writes.is_some());
        while let Some(index) = unknown.iter().position(|write| is_seen(write, &steps)) {
            steps.push(unknown.remove(index));
        }
        steps.sort_by_key(|step| step.start);
        Register { steps }
    }

    /// Searches all orders of the steps (Wing and Gong 1993).
    pub(crate) fn is_linearizable(&self) -> bool {
        let all: Vec<usize> = (0..self.steps.len()).collect();
        let mut pending = vec![(all, None)];
        let mut visited = BTreeSet::new();

        while let Some((remaining, value)) = pending.pop() {
            let Some(first_end) = remaining.iter().map(|index| self.steps[*index].end).min() else {
                return true;
            };
            for (position, index) in remaining.iter().enumerate() {
                let step = &self.steps[*index];
                if step.start > first_end {
                    break;
                }
                if step.reads.is_some_and(|found| found != value) {
                    continue;
                }

                let mut rest = remaining.clone();
                rest.remove(position);
                let state = (rest, step.writes.or(value));
                if visited.insert(state.clone()) {
                    pending.push(state);
                }
            }
        }
        false
    }

    /// Counts the acknowledged writes that an operation has missed, after which they were never seen again.
    pub(crate) fn count_lost_writes(&self) -> usize {
        let responses = self.steps.iter().filter(|step| step.has_response());
        let observations: Vec<(&Step, Vec<&Step>)> = responses
            .filter_map(|step| Some((step, self.lineage(step.reads?))))
            .collect();

        let is_lost = |write: &&Step| {
            let sightings = observations
                .iter()
                .filter(|(_, lineage)| lineage.iter().any(|ancestor| ancestor.writes == write.writes));
            let last_seen = sightings.map(|(step, _)| step.end).fold(write.end, ScenarioTime::max);
            let mut later = observations.iter().filter(|(step, _)| step.start > last_seen);
            later.any(|(step, lineage)| !self.can_follow(step, lineage, write))
        };
        let writes = self.steps.iter().filter(|step| step.is_confirmed_write);
        writes.filter(is_lost).count()
    }

    /// Returns the write of `value`, then the write of the value that it replaced if it is a cas, and so on.
    fn lineage(&self, mut value: Option<u64>) -> Vec<&Step> {
        let mut lineage = Vec::new();
        while value.is_some()
            && let Some(write) = self.steps.iter().find(|step| step.writes == value)
        {
            lineage.push(write);
            value = write.reads.flatten();
        }
        lineage
    }

    /// Returns whether the writes of `lineage`, whose value `observer` found, can all have come after `write`.
    ///
    /// A lineage may begin with a value that has no write here: one primary swapped it in, and the other answered the retry
    /// with a mismatch. Nothing is known about the time of that write.
    fn can_follow(&self, observer: &Step, lineage: &[&Step], write: &Step) -> bool {
        let first = lineage.last().copied().unwrap_or(observer);
        if first.reads == Some(None) {
            return false;
        }
        if lineage.is_empty() {
            return true;
        }

        let is_older = self.steps.iter().any(|step| {
            let touches = |ancestor: &&Step| step.writes == ancestor.writes || step.reads == Some(ancestor.writes);
            step.end < write.start && lineage.iter().any(touches)
        });
        let is_fork = self.lineage(write.writes).last().unwrap().writes == first.writes;
        !is_older && !is_fork
    }
}
