//! Decides whether a write that is missing from the responses is lost, or may still be stored.
//!
//! A cas that replaces an older value proves the loss. A read proves it only if it shows the state on which later writes
//! build, which a lagging replica or a cache does not. So the read must be *fresh*, and either come from the *primary*, or
//! have a fresh counterpart at every node that serves clients. A read at a node that has *taken over* need not be fresh,
//! unless that node may have cached the old value. Only reads from before the key is known to have been overwritten count.

use super::value_lineage::ValueFamilies;
use crate::Violation;
use crate::forwarding::is_handled_alone;
use crate::history::{History, Operation};
use crate::leader_tenures::{self, LeaderTenure};
use schism_trace::kv::{Key, RequestId};
use schism_trace::time::ScenarioTime;
use schism_trace::{EventKind, HostId, HostSet, Trace};
use std::collections::BTreeMap;

/// What a run shows about the nodes that store its writes.
pub struct LossEvidence<'a> {
    by_key: BTreeMap<Key, Vec<&'a Operation>>,
    /// The nodes that have acknowledged any operation.
    serving_nodes: HostSet,
    tenures: Vec<LeaderTenure>,
    /// The writes that their nodes have applied themselves: as reported leader or, if there is none, without a round trip.
    own_writes: Vec<&'a Operation>,
    /// The first time at which each node recorded that it applied each request.
    applied: BTreeMap<(RequestId, HostId), ScenarioTime>,
    starts: Vec<(HostId, ScenarioTime)>,
    first_fault: ScenarioTime,
}

/// A write that is never seen again.
struct MissingWrite<'a> {
    write: &'a Operation,
    /// The operations that miss it, up to `overwritten_at`.
    misses: Vec<&'a Operation>,
    /// The time from which the key is known to have a later value, or `NEVER`.
    overwritten_at: ScenarioTime,
}

impl<'a> LossEvidence<'a> {
    /// Collects the evidence of a run. `trace` must be sorted.
    pub fn new(history: &'a History, trace: &Trace) -> LossEvidence<'a> {
        let tenures = leader_tenures::tenures(trace);
        let is_own = |write: &Operation| {
            if tenures.is_empty() {
                is_handled_alone(write, trace)
            } else {
                tenures.iter().any(|tenure| is_served_in(write, tenure))
            }
        };

        let mut by_key: BTreeMap<Key, Vec<&Operation>> = BTreeMap::new();
        let mut own_writes = Vec::new();
        for operation in &history.operations {
            by_key.entry(operation.key()).or_default().push(operation);
            if operation.is_acknowledged_write() && is_own(operation) {
                own_writes.push(operation);
            }
        }

        let mut applied = BTreeMap::new();
        let mut starts = Vec::new();
        let mut first_fault = ScenarioTime::NEVER;
        for event in &trace.events {
            match event.kind {
                EventKind::Apply { request_id, .. } => {
                    applied.entry((request_id, event.host)).or_insert(event.time);
                }
                EventKind::Start => starts.push((event.host, event.time)),
                EventKind::FaultStart { .. } => first_fault = first_fault.min(event.time),
                _ => {}
            }
        }

        LossEvidence {
            serving_nodes: history.operations.iter().filter_map(responder).collect(),
            by_key,
            tenures,
            own_writes,
            applied,
            starts,
            first_fault,
        }
    }

    /// Returns `true` if the write of `candidate`, which is a result of [`check`](super::check), is proved to be lost.
    ///
    /// After a split-brain, each leader has a history of its own, and a write that one of them lacks is lost to it.
    pub fn proves_loss(&self, candidate: &Violation, has_split_brain: bool) -> bool {
        let missing = self.missing_write(candidate);
        let mut lacking_nodes = HostSet::EMPTY;
        for &miss in &missing.misses {
            if miss.is_acknowledged_write() {
                return true;
            }
            let Some(node) = responder(miss) else { continue };
            if has_split_brain && self.is_writer(node, miss) {
                return true;
            }

            let is_fresh = self.is_fresh(node, miss, &missing);
            if is_fresh && self.is_primary(node, miss, &missing) {
                return true;
            }
            if is_fresh {
                lacking_nodes.insert(node);
            }

            let may_be_cached = !is_fresh && self.has_served_old_value(node, miss, &missing);
            if !may_be_cached && self.has_taken_over(node, miss, &missing) {
                return true;
            }
        }
        !lacking_nodes.is_empty() && lacking_nodes == self.serving_nodes
    }

    /// Returns `true` if the key of `candidate` is known to have a later value, so that further reads cannot prove a loss.
    pub fn is_overwritten(&self, candidate: &Violation) -> bool {
        self.missing_write(candidate).overwritten_at != ScenarioTime::NEVER
    }

    fn missing_write(&self, candidate: &Violation) -> MissingWrite<'a> {
        let cited = |index: usize| {
            let id = candidate.certificate.operations[index];
            let mut operations = self.by_key.values().flatten().copied();
            operations
                .find(|operation| operation.id == id)
                .expect("a certificate cites operations of its history")
        };
        let write = cited(0);
        let first_miss = cited(1);
        let on_key = &self.by_key[&write.key()];
        let families = ValueFamilies::new(on_key).expect("a key with a missing write has unique values");

        let later_observers = on_key
            .iter()
            .copied()
            .filter(|other| other.start >= first_miss.start && other.observed_value().is_some());
        let (mut misses, up_to_date): (Vec<&Operation>, Vec<_>) =
            later_observers.partition(|observer| families.misses(write, observer));

        // The key may have been overwritten by a write with an unknown outcome, which only a read reveals.
        let later_writes = on_key
            .iter()
            .filter(|other| other.is_acknowledged_write() && other.start > write.end);
        let first_end = later_writes.chain(&up_to_date).map(|other| other.end).min();
        let overwritten_at = first_end.unwrap_or(ScenarioTime::NEVER).max(first_miss.end);

        misses.retain(|miss| miss.start <= overwritten_at);
        MissingWrite {
            write,
            misses,
            overwritten_at,
        }
    }

    fn own_writes_of(&self, node: HostId) -> impl Iterator<Item = &'a Operation> {
        let own_writes = self.own_writes.iter().copied();
        own_writes.filter(move |write| responder(write) == Some(node))
    }

    /// Returns whether `node` is one of the leaders of a split-brain when it serves `read`.
    fn is_writer(&self, node: HostId, read: &Operation) -> bool {
        if self.tenures.is_empty() {
            self.own_writes_of(node).next().is_some()
        } else {
            self.tenures.iter().any(|tenure| is_served_in(read, tenure))
        }
    }

    /// Returns `true` if the nodes record what they apply, and `node` did not apply the write before it was overwritten.
    fn has_not_applied(&self, node: HostId, missing: &MissingWrite) -> bool {
        let applied_at = self.applied.get(&(missing.write.request_id, node));
        !self.applied.is_empty() && applied_at.is_none_or(|time| *time > missing.overwritten_at)
    }

    /// Returns `true` if no cache explains that `read` has missed the write at `node`. The responses cannot show that,
    /// because a node that drops a write and one that serves an older copy until the next write give the same ones.
    fn is_fresh(&self, node: HostId, read: &Operation, missing: &MissingWrite) -> bool {
        let write = missing.write;
        let is_restart = |&(host, time): &(HostId, ScenarioTime)| host == node && write.end < time && time <= read.end;
        self.starts.iter().any(is_restart) || self.has_not_applied(node, missing)
    }

    /// Returns `true` if `node` had already returned the value of `read` to a client before the write.
    fn has_served_old_value(&self, node: HostId, read: &Operation, missing: &MissingWrite) -> bool {
        let write = missing.write;
        self.by_key[&write.key()].iter().any(|earlier| {
            let is_earlier_read = !earlier.is_update() && earlier.start <= write.end;
            is_earlier_read && responder(earlier) == Some(node) && earlier.observed_value() == read.observed_value()
        })
    }

    /// Returns `true` if `node` has replaced the node of the write, and accepts writes without having it.
    fn has_taken_over(&self, node: HostId, read: &Operation, missing: &MissingWrite) -> bool {
        let write = missing.write;
        if self.tenures.is_empty() {
            // Without a fault, a node's first write shows only that a client has chosen it.
            let is_takeover =
                |first: &Operation| first.start > write.end.max(self.first_fault) && first.end <= read.start;
            return self.own_writes_of(node).next().is_some_and(is_takeover);
        }

        let Some(tenure) = self.leading_tenure(node, read, missing) else {
            return false;
        };
        let had_other_leader = self.tenures.iter().any(|other| is_served_in(write, other));
        !is_served_in(write, tenure) && (had_other_leader || tenure.from > write.end)
    }

    /// Returns `true` if the writes that follow `read` build on the state of `node`.
    fn is_primary(&self, node: HostId, read: &Operation, missing: &MissingWrite) -> bool {
        if !self.tenures.is_empty() {
            return self.leading_tenure(node, read, missing).is_some();
        }

        let has_applied_write = self.own_writes_of(node).any(|own| own.id == missing.write.id);
        let has_earlier_write = self.own_writes_of(node).any(|own| own.end <= read.start);
        let is_only_writer = self.own_writes.iter().all(|own| responder(own) == Some(node));
        has_applied_write || has_earlier_write && is_only_writer
    }

    /// Returns the tenure in which `node` served `read`, if it also acknowledged the write or a later one in it. A leader
    /// that has not may be deposed, or may still be applying its log.
    fn leading_tenure(&self, node: HostId, read: &Operation, missing: &MissingWrite) -> Option<&LeaderTenure> {
        let write = missing.write;
        let limit = if self.has_not_applied(node, missing) {
            missing.overwritten_at
        } else {
            read.start
        };
        let is_current = |own: &Operation| (own.id == write.id || own.start > write.end) && own.end <= limit;

        self.tenures.iter().find(|tenure| {
            let mut own_writes = self.own_writes_of(node);
            is_served_in(read, tenure) && own_writes.any(|own| is_current(own) && is_served_in(own, tenure))
        })
    }
}

fn responder(operation: &Operation) -> Option<HostId> {
    operation.acknowledger().map(|by| by.node)
}

/// Returns whether the node of `tenure` may have acknowledged `operation` in it.
fn is_served_in(operation: &Operation, tenure: &LeaderTenure) -> bool {
    responder(operation) == Some(tenure.node) && operation.start <= tenure.until && operation.end >= tenure.from
}
