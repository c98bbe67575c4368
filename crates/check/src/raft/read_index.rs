//! ReadIndex: a leader answers a read from a state that has everything which was acknowledged before it was asked.
//!
//! Raft dissertation, section 6.4: a leader that answers a read without a log entry notes its commit index, has a majority
//! confirm that it leads, and waits until it has applied that much. Whoever skips a step is found out by a client only if the
//! key that it reads was just written. Here every write counts, whatever its key.
//!
//! A node that never led is not judged: it may offer reads that are allowed to be old.

use super::{Property, Replicas, seconds, violation};
use crate::{CheckName, Violation};
use schism_trace::kv::Tag;
use schism_trace::{Event, HostId, Role, What};
use std::collections::{BTreeMap, BTreeSet};

/// A write that was acknowledged.
#[derive(Clone, Copy)]
struct Acknowledged {
    /// Its index.
    index: u64,
    /// By whom.
    by: HostId,
    /// When.
    at_ns: u64,
}

/// See the module's header.
#[derive(Default)]
pub(crate) struct ReadIndex {
    /// The entry through which a command took effect.
    effects: BTreeMap<Tag, u64>,
    /// The two highest acknowledged writes: of two events at one instant, neither is before the other.
    highest: [Option<Acknowledged>; 2],
    /// The highest write that was acknowledged when an operation was first asked for, and the operation's id if it has one.
    asked: BTreeMap<Tag, (Acknowledged, Option<u32>)>,
    /// How much each process has applied.
    applied: BTreeMap<HostId, u64>,
    /// The processes that have led.
    led: BTreeSet<HostId>,
}

impl ReadIndex {
    fn asked(&mut self, event: &Event, tag: Tag, operation: Option<u32>) {
        let before = self.highest.iter().rev().flatten().find(|write| write.at_ns < event.t_ns);
        if let Some(before) = before {
            self.asked.entry(tag).or_insert((*before, operation));
        }
    }

    fn acknowledged(&mut self, event: &Event, tag: Tag, term: u64) -> Option<Violation> {
        if let Some(index) = self.effects.get(&tag) {
            if self.highest[1].is_none_or(|highest| highest.index < *index) {
                let next = Acknowledged { index: *index, by: event.host, at_ns: event.t_ns };
                self.highest = [self.highest[1], Some(next)];
            }
            return None;
        }
        let (wanted, operation) = *self.asked.get(&tag)?;
        let applied = self.applied.get(&event.host).copied().unwrap_or(0);
        if applied >= wanted.index || !self.led.contains(&event.host) {
            return None;
        }
        let sentence = format!(
            "{} answered a read at {} with entries applied up to index {applied}, but {} had acknowledged index {} at {}, \
             before the read began",
            event.host,
            seconds(event.t_ns),
            wanted.by,
            wanted.index,
            seconds(wanted.at_ns)
        );
        let mut found = violation(CheckName::ReadIndex, event, &[event.host, wanted.by], &[term], sentence);
        found.certificate.operations.extend(operation);
        Some(found)
    }
}

impl Property for ReadIndex {
    fn observe(&mut self, event: &Event, _: &Replicas) -> Option<Violation> {
        let node = event.host;
        match event.what {
            What::Invoke { tag, operation, .. } => self.asked(event, tag, Some(operation)),
            What::Ask { tag, .. } => self.asked(event, tag, None),
            What::Apply { tag, entry: Some(at), .. } => {
                self.effects.entry(tag).or_insert(at.index);
            }
            What::ApplyEntry { at, .. } => drop(self.applied.insert(node, at.index)),
            What::SnapshotInstalled { upto, .. } | What::Restored { upto } => {
                self.applied.insert(node, upto.map_or(0, |upto| upto.index));
            }
            What::Role { role: Role::Primary, .. } => drop(self.led.insert(node)),
            What::Crash => drop((self.led.remove(&node), self.applied.remove(&node))),
            What::Acknowledge { tag, term, .. } => return self.acknowledged(event, tag, term),
            _ => {}
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::super::{check, testing::*};
    use super::*;
    use schism_trace::Scope;
    use schism_trace::kv::Key;

    const CLIENT: u16 = 5;

    fn tag(session: u64) -> Tag {
        Tag { session, sequence: 1 }
    }

    fn ask(session: u64) -> (u16, What) {
        (CLIENT, What::Invoke { operation: session as u32, client: 0, tag: tag(session) })
    }

    fn answer(node: u16, session: u64) -> (u16, What) {
        (node, What::Acknowledge { tag: tag(session), key: Key(session as u32), term: 1 })
    }

    fn lead(node: u16) -> (u16, What) {
        (node, What::Role { role: Role::Primary, scope: Scope::All, term: 1 })
    }

    /// The command of this session takes effect at this index.
    fn effect(node: u16, session: u64, index: u64) -> [(u16, What); 2] {
        let (tag, at) = (tag(session), at(1, 1, index));
        let applied = What::ApplyEntry { at, payload: index, command: Some(tag) };
        [(node, applied), (node, What::Apply { tag, key: Key(session as u32), entry: Some(at) })]
    }

    fn is_stale(steps: &[&[(u16, What)]]) -> bool {
        violated(&steps.concat()).contains(&CheckName::ReadIndex)
    }

    #[test]
    fn a_read_shows_what_was_acknowledged_before_it_began_whatever_its_key() {
        let write = [&[lead(1), lead(2), ask(1)][..], &effect(1, 1, 1), &[answer(1, 1)]].concat();
        assert!(is_stale(&[&write, &[ask(2), answer(2, 2)]]), "n2 has applied nothing");
        assert!(!is_stale(&[&write, &[ask(2), answer(1, 2)]]));
        assert!(!is_stale(&[&write, &[ask(2)], &effect(2, 1, 1), &[answer(2, 2)]]), "it waited");
        let overlapping = [&[lead(1), lead(2), ask(2), ask(1)][..], &effect(1, 1, 1), &[answer(1, 1)]].concat();
        assert!(!is_stale(&[&overlapping, &[answer(2, 2)]]), "the read began before the write was acknowledged");
        assert!(!is_stale(&[&write[1..], &[ask(2), answer(3, 2)]]), "n3 never led");
        let twice = [&write[..], &[lead(3), answer(3, 1), ask(2), answer(2, 2)]].concat();
        let found = check(&trace(&twice)).into_iter().find(|found| found.check == CheckName::ReadIndex).unwrap();
        assert_eq!(found.certificate.nodes, [n(2), n(1)], "n1 acknowledged it first");
    }

    #[test]
    fn a_restart_forgets_what_was_applied_and_a_snapshot_brings_it() {
        let write = [&[lead(1), ask(1)][..], &effect(1, 1, 1), &[answer(1, 1), (1, What::Crash), (1, What::Start)]];
        let (write, restored) = (write.concat(), |upto| (1, What::Restored { upto }));
        assert!(is_stale(&[&write, &[restored(None), lead(1), ask(2), answer(1, 2)]]));
        assert!(!is_stale(&[&write, &[restored(Some(at(1, 1, 1))), lead(1), ask(2), answer(1, 2)]]));
        let installed = (1, What::SnapshotInstalled { upto: Some(at(1, 1, 1)), payload: 0 });
        assert!(!is_stale(&[&write, &[restored(None), lead(1), installed, ask(2), answer(1, 2)]]));
    }

    #[test]
    fn the_highest_write_counts_that_was_acknowledged_at_an_earlier_instant() {
        let first = [&[lead(1), lead(2), ask(1), ask(2)][..], &effect(1, 1, 1), &[answer(1, 1)]].concat();
        let both = [&first[..], &effect(1, 2, 2), &effect(2, 1, 1), &[answer(1, 2)]].concat();
        let read = [ask(3), answer(2, 3)];
        assert!(is_stale(&[&both, &read]), "n2 has not applied the second");
        let at_once = |writes: &[(u16, What)]| {
            let mut trace = trace(&[writes, &read].concat());
            trace.events[writes.len()].t_ns = trace.events[writes.len() - 1].t_ns;
            check(&trace).iter().any(|violation| violation.check == CheckName::ReadIndex)
        };
        assert!(!at_once(&both), "n2 has applied the first");
        assert!(!at_once(&first));
        let second_alone = [&first[..], &effect(1, 2, 2), &[answer(1, 2)]].concat();
        assert!(at_once(&second_alone), "nor the first");
    }

    #[test]
    fn a_client_on_the_same_machine_is_answered_by_the_same_rule() {
        let write = [&[lead(1), lead(2), ask(1)][..], &effect(1, 1, 1), &[answer(1, 1)]].concat();
        let asked_here = (2, What::Ask { tag: tag(2), key: Key(9) });
        assert!(is_stale(&[&write, &[asked_here, answer(2, 2)]]));
        let restarted = [(2, What::Crash), (2, What::Start), asked_here, answer(2, 2)];
        assert!(!is_stale(&[&write, &restarted]), "this process never led");
    }
}
