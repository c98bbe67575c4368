//! The check of eventual consistency, for runs and for history files.
//!
//! 1. A read may be stale, but shows only updates that were invoked before it completed.
//! 2. The final reads agree.
//! 3. They and all later reads include each update that was acknowledged before them. They also include what earlier reads
//!    have shown, if the model can tell that.
//!
//! `docs/reference/models.md` compares these rules with those of Jepsen and Maelstrom.

use schism_checks::linearizability::sequential_model::{Invocation, Model, ViolationEvidence};
use schism_trace::HostId;
use schism_trace::time::ScenarioTime;
use std::error::Error;

/// A model that can be checked for eventual consistency. Each of its reads must return the whole state of a key, and
/// [`Model::is_read`] must identify them.
pub trait ConvergentModel: Model {
    /// Returns the state of a replica that responds to a read with `response`.
    ///
    /// # Errors
    /// Returns the reason why no state gives this response, such as "7 occurs twice".
    fn state_from_read(&self, response: &Self::Ret) -> Result<Self::State, Box<dyn Error>>;

    /// Checks that `updates` can lead to `state`. It must include those that have a [`response`](Update::response), and may
    /// include the others.
    ///
    /// # Errors
    /// Returns the reason why they cannot, such as "the acknowledged add of 7 is missing".
    fn explain_state(
        &self,
        updates: &[Update<'_, Self::Op, Self::Ret>],
        state: &Self::State,
    ) -> Result<(), Box<dyn Error>>;

    /// Checks that the `converged` state has kept the updates that an `earlier` state included, even if none was
    /// acknowledged. By default, a state does not show which those are.
    ///
    /// # Errors
    /// Returns a description of a missing update, such as "7 is missing".
    fn check_retained(&self, _earlier: &Self::State, _converged: &Self::State) -> Result<(), Box<dyn Error>> {
        Ok(())
    }

    /// Returns the index of the first read that no choice among the updates explains, and the reason. A model overrides
    /// this only to be faster.
    #[doc(hidden)]
    fn find_impossible_read(
        &self,
        history: &[ReplicaCall<'_, Self::Op, Self::Ret>],
    ) -> Option<(usize, Box<dyn Error>)> {
        let updates = list_updates(self, history, ScenarioTime::ZERO);
        reads(self, history).find_map(|read| {
            let state = self.state_from_read(read.response);
            let explanation = state.and_then(|state| self.explain_state(invoked_by(&updates, read.end), &state));
            Some((read.index, explanation.err()?))
        })
    }
}

/// An update that a read may observe.
#[derive(Debug)]
pub struct Update<'a, Op, Ret> {
    /// The request.
    pub op: &'a Op,
    /// The response, if the update was acknowledged and the replicas have had time to converge.
    pub response: Option<&'a Ret>,
    /// The node that acknowledged the update, unless another node may also have applied it.
    pub(super) node: Option<HostId>,
    /// The time of invocation.
    pub(super) start: ScenarioTime,
    /// The time of completion.
    pub(super) end: ScenarioTime,
}

impl<Op, Ret> Update<'_, Op, Ret> {
    /// Returns `true` if one node acknowledged this update and was then sent `later`, which it also acknowledged. No
    /// other order between updates is certain, because replicas may order them by logical clocks.
    pub fn precedes(&self, later: &Self) -> bool {
        let is_same_node = self.node.is_some() && self.node == later.node;
        is_same_node && later.response.is_some() && self.end < later.start
    }
}

/// An operation on one of several replicas that has not definitely failed.
#[derive(Debug)]
pub struct ReplicaCall<'a, Op, Ret> {
    /// The request, the response and their times.
    pub invocation: Invocation<&'a Op, &'a Ret>,
    /// The node that acknowledged the operation, unless another node may also have applied it.
    pub node: Option<HostId>,
    /// Whether this is a read that was made after the replicas had time to converge.
    pub is_final_read: bool,
}

/// The ways in which a history can violate eventual consistency.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Anomaly {
    /// A read shows something that no update explains.
    ImpossibleRead,
    /// The replicas differ at the end.
    Divergence,
    /// The replicas agree, but lack an update.
    LostUpdate,
}

/// Returns the first violation in the `history` of one key, which is in order of invocation. `place` says where the
/// operation with an index took place, such as `n2` or `line 12`.
pub(crate) fn check<M: ConvergentModel>(
    model: &M,
    history: &[ReplicaCall<'_, M::Op, M::Ret>],
    place: &dyn Fn(usize) -> String,
) -> Option<(Anomaly, ViolationEvidence)> {
    assert!(history.is_sorted_by_key(|call| call.invocation.start));

    if let Some((read, reason)) = model.find_impossible_read(history) {
        let message = format!("the read at {} is impossible: {reason}", place(read));
        return Some((Anomaly::ImpossibleRead, ViolationEvidence::new(message, &[read])));
    }

    let final_reads: Vec<_> = reads(model, history).filter(|read| read.is_final).collect();
    let converged_at = final_reads.first()?.start;
    let check = FinalCheck {
        model,
        history,
        updates: list_updates(model, history, converged_at),
        final_reads,
        place,
    };

    if let Some(evidence) = check.find_divergence() {
        return Some((Anomaly::Divergence, evidence));
    }
    let evidence = check.find_lost_update().or_else(|| check.find_retracted_update())?;
    Some((Anomaly::LostUpdate, evidence))
}

/// An acknowledged read.
struct Read<'a, M: Model + ?Sized> {
    index: usize,
    op: &'a M::Op,
    response: &'a M::Ret,
    start: ScenarioTime,
    end: ScenarioTime,
    is_final: bool,
}

fn reads<'a, M: Model + ?Sized>(
    model: &'a M,
    history: &'a [ReplicaCall<'a, M::Op, M::Ret>],
) -> impl Iterator<Item = Read<'a, M>> {
    let calls = history.iter().enumerate();
    let reads = calls.filter(|(_, call)| model.is_read(call.invocation.op));
    reads.filter_map(|(index, call)| {
        Some(Read {
            index,
            op: call.invocation.op,
            response: call.invocation.ret?,
            start: call.invocation.start,
            end: call.invocation.end,
            is_final: call.is_final_read,
        })
    })
}

/// Returns the updates in `history`. Only those that were acknowledged before `converged_at` have a response.
fn list_updates<'a, M: Model + ?Sized>(
    model: &M,
    history: &[ReplicaCall<'a, M::Op, M::Ret>],
    converged_at: ScenarioTime,
) -> Vec<Update<'a, M::Op, M::Ret>> {
    let mut updates = Vec::new();
    for call in history.iter().filter(|call| !model.is_read(call.invocation.op)) {
        let Invocation {
            op, ret, start, end, ..
        } = call.invocation;
        updates.push(Update {
            op,
            response: if end < converged_at { ret } else { None },
            node: call.node,
            start,
            end,
        });
    }
    updates
}

/// Returns those of `updates` that a read which completes at `end` may observe.
fn invoked_by<'a, 'b, Op, Ret>(updates: &'a [Update<'b, Op, Ret>], end: ScenarioTime) -> &'a [Update<'b, Op, Ret>] {
    &updates[..updates.partition_point(|update| update.start <= end)]
}

/// The check of the final reads of a history in which every read is possible.
struct FinalCheck<'a, M: Model> {
    model: &'a M,
    history: &'a [ReplicaCall<'a, M::Op, M::Ret>],
    updates: Vec<Update<'a, M::Op, M::Ret>>,
    /// At least one read, in order of invocation.
    final_reads: Vec<Read<'a, M>>,
    place: &'a dyn Fn(usize) -> String,
}

impl<M: ConvergentModel> FinalCheck<'_, M> {
    fn state(&self, read: &Read<'_, M>) -> M::State {
        let state = self.model.state_from_read(read.response);
        state.expect("a possible read should have a state")
    }

    /// Describes a required update that `read` lacks, if there is one.
    fn find_missing_update(&self, read: &Read<'_, M>) -> Option<Box<dyn Error>> {
        let updates = invoked_by(&self.updates, read.end);
        self.model.explain_state(updates, &self.state(read)).err()
    }

    fn find_divergence(&self) -> Option<ViolationEvidence> {
        let first = &self.final_reads[0];
        let state = self.state(first);
        let disagrees = |read: &&Read<'_, M>| self.model.step(&state, read.op, Some(read.response)).is_none();
        let other = self.final_reads.iter().find(disagrees)?;

        let mut message = format!(
            "the replicas did not converge: the final reads at {} and {} differ",
            (self.place)(first.index),
            (self.place)(other.index)
        );
        if let Some((read, reason)) = self.explain_difference(first, other) {
            message += &format!("; at {}, {reason}", (self.place)(read));
        }
        Some(ViolationEvidence::new(message, &[first.index, other.index]))
    }

    /// Returns the index of one of two reads, and an update that it lacks.
    fn explain_difference(&self, first: &Read<'_, M>, second: &Read<'_, M>) -> Option<(usize, Box<dyn Error>)> {
        [(first, second), (second, first)]
            .into_iter()
            .find_map(|(read, other)| {
                let lacks_part_of_other = || self.model.check_retained(&self.state(other), &self.state(read)).err();
                let reason = self.find_missing_update(read).or_else(lacks_part_of_other)?;
                Some((read.index, reason))
            })
    }

    /// Returns the first final read and the reads after the last one. The other final reads agree with the first.
    fn converged_reads(&self) -> impl Iterator<Item = Read<'_, M>> {
        let first = self.final_reads[0].index;
        let last_end = self.final_reads.iter().map(|read| read.end).max();
        reads(self.model, self.history).filter(move |read| read.index == first || Some(read.start) > last_end)
    }

    fn describe_loss(&self, read: &Read<'_, M>, reason: &dyn Error) -> String {
        let place = (self.place)(read.index);
        if read.is_final {
            format!("the final read at {place} lacks an update: {reason}")
        } else {
            format!("a read at {place} after the final reads lacks an update: {reason}")
        }
    }

    /// Finds an acknowledged update that a converged replica lacks.
    fn find_lost_update(&self) -> Option<ViolationEvidence> {
        self.converged_reads().find_map(|read| {
            let reason = self.find_missing_update(&read)?;
            Some(ViolationEvidence::new(
                self.describe_loss(&read, &*reason),
                &[read.index],
            ))
        })
    }

    /// Finds an update that a read has shown, and that a converged replica lacks.
    fn find_retracted_update(&self) -> Option<ViolationEvidence> {
        let converged: Vec<_> = self.converged_reads().map(|read| (self.state(&read), read)).collect();
        let converged_at = self.final_reads[0].start;

        let mut earlier_reads = reads(self.model, self.history).filter(|read| read.is_final || read.end < converged_at);
        earlier_reads.find_map(|earlier| {
            let earlier_state = self.state(&earlier);
            converged.iter().find_map(|(state, read)| {
                let reason = self.model.check_retained(&earlier_state, state).err()?;
                let loss = self.describe_loss(read, &*reason);
                let message = format!(
                    "{loss}, although the read at {} had shown it",
                    (self.place)(earlier.index)
                );
                Some(ViolationEvidence::new(message, &[earlier.index, read.index]))
            })
        })
    }
}
