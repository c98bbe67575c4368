//! ReadIndex: a leader serves a read from a state that includes every write acknowledged before the read was invoked.
//!
//! To serve a read without a log entry, a leader records its commit index, confirms its leadership with a majority, and
//! waits until it has applied that index (Raft dissertation, section 6.4). A client notices a skipped step only if it
//! reads a key that was just written. This check considers all writes, regardless of key.
//!
//! Nodes that have never been leader are not checked, because they may offer explicitly stale reads.

use super::{ClusterState, Property, violation};
use crate::{CheckName, Finding, Seconds, Violation};
use schism_trace::kv::RequestId;
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId, Role};
use std::collections::{BTreeMap, BTreeSet};

/// An acknowledged write.
#[derive(Clone, Copy)]
struct AcknowledgedWrite {
    /// The log index of the write.
    index: u64,
    /// The node that acknowledged the write.
    by: HostId,
    /// The time of the acknowledgement.
    at: ScenarioTime,
}

/// Checker for the ReadIndex invariant.
#[derive(Default)]
pub(crate) struct ReadIndex {
    /// The log index at which each command took effect.
    effects: BTreeMap<RequestId, u64>,
    /// The acknowledged write with the highest log index.
    highest: Option<AcknowledgedWrite>,
    /// The previous value of `highest`. It is needed when the highest write has the same timestamp as a request,
    /// because the two then count as concurrent.
    previous_highest: Option<AcknowledgedWrite>,
    /// For each request, the write with the highest log index that was acknowledged before the request was first
    /// invoked. The second element is the request's operation ID, if it has one.
    requests: BTreeMap<RequestId, (AcknowledgedWrite, Option<u32>)>,
    /// The last applied index of each process.
    applied: BTreeMap<HostId, u64>,
    /// The processes that have been leader.
    leaders: BTreeSet<HostId>,
}

impl ReadIndex {
    fn record_request(&mut self, event: &Event, request_id: RequestId, operation: Option<u32>) {
        let mut writes = self.highest.iter().chain(&self.previous_highest);
        let before = writes.find(|write| write.at < event.time);
        if let Some(before) = before {
            self.requests.entry(request_id).or_insert((*before, operation));
        }
    }

    fn record_write(&mut self, event: &Event, index: u64) {
        if self.highest.is_none_or(|highest| highest.index < index) {
            self.previous_highest = self.highest;
            self.highest = Some(AcknowledgedWrite {
                index,
                by: event.host,
                at: event.time,
            });
        }
    }

    /// Checks that a node that has been leader serves a read only after applying the writes that preceded the read.
    fn check_read(&self, event: &Event, request_id: RequestId, term: u64) -> Option<Violation> {
        let (required, operation) = *self.requests.get(&request_id)?;
        let applied = self.applied.get(&event.host).copied().unwrap_or(0);
        if applied >= required.index || !self.leaders.contains(&event.host) {
            return None;
        }

        let finding = StaleRead {
            node: event.host,
            time: Seconds(event.time),
            applied,
            writer: required.by,
            write_index: required.index,
            write_time: Seconds(required.at),
        };
        let mut found = violation(
            CheckName::ReadIndex,
            event,
            &[event.host, required.by],
            &[term],
            finding,
        );
        if let Some(operation) = operation {
            found.certificate.operations.push(operation);
        }
        Some(found)
    }
}

impl Property for ReadIndex {
    fn observe(&mut self, event: &Event, _: &ClusterState) -> Option<Violation> {
        let node = event.host;
        match event.kind {
            EventKind::Invoke {
                request_id, operation, ..
            } => self.record_request(event, request_id, Some(operation)),
            EventKind::LocalRead { request_id, .. } => self.record_request(event, request_id, None),
            EventKind::Apply {
                request_id,
                entry: Some(at),
                ..
            } => {
                self.effects.entry(request_id).or_insert(at.index);
            }
            EventKind::ApplyEntry { at, .. } => {
                self.applied.insert(node, at.index);
            }
            EventKind::SnapshotInstalled { upto, .. } | EventKind::Restored { upto } => {
                self.applied.insert(node, upto.map_or(0, |upto| upto.index));
            }
            EventKind::Role { role: Role::Leader, .. } => {
                self.leaders.insert(node);
            }
            EventKind::Crash => {
                self.leaders.remove(&node);
                self.applied.remove(&node);
            }
            EventKind::Acknowledge { request_id, term, .. } => match self.effects.get(&request_id) {
                Some(&index) => self.record_write(event, index),
                None => return self.check_read(event, request_id, term),
            },
            _ => {}
        }
        None
    }
}

/// A read from a state that lacks an acknowledged write.
#[derive(Debug, thiserror::Error)]
#[error(
    "{node} served a stale read at {time}: it had applied entries only up to index {applied}, but {writer} had \
     acknowledged index {write_index} at {write_time}, before the read started"
)]
struct StaleRead {
    node: HostId,
    time: Seconds,
    applied: u64,
    writer: HostId,
    write_index: u64,
    write_time: Seconds,
}

impl Finding for StaleRead {}

#[cfg(test)]
mod tests {
    use super::super::{check, testing::*};
    use super::*;
    use schism_trace::KeyScope;
    use schism_trace::kv::Key;

    const CLIENT: u16 = 5;

    fn request_id_for(session: u64) -> RequestId {
        RequestId { session, sequence: 1 }
    }

    fn invoke(session: u64) -> (u16, EventKind) {
        (
            CLIENT,
            EventKind::Invoke {
                operation: session as u32,
                client: 0,
                request_id: request_id_for(session),
            },
        )
    }

    fn acknowledge(node: u16, session: u64) -> (u16, EventKind) {
        (
            node,
            EventKind::Acknowledge {
                request_id: request_id_for(session),
                key: Key(session as u32),
                term: 1,
            },
        )
    }

    fn lead(node: u16) -> (u16, EventKind) {
        (
            node,
            EventKind::Role {
                role: Role::Leader,
                scope: KeyScope::All,
                term: 1,
            },
        )
    }

    /// Returns the events in which the command of `session` takes effect at `index`.
    fn effect(node: u16, session: u64, index: u64) -> [(u16, EventKind); 2] {
        let request_id = request_id_for(session);
        let at = at(1, 1, index);
        let applied = EventKind::ApplyEntry {
            at,
            payload: index,
            command: Some(request_id),
        };
        let effect = EventKind::Apply {
            request_id,
            key: Key(session as u32),
            entry: Some(at),
        };
        [(node, applied), (node, effect)]
    }

    fn is_stale(steps: &[&[(u16, EventKind)]]) -> bool {
        violated(&steps.concat()).contains(&CheckName::ReadIndex)
    }

    #[test]
    fn read_reflects_earlier_acknowledged_writes_to_any_key() {
        let write = [
            &[lead(1), lead(2), invoke(1)][..],
            &effect(1, 1, 1),
            &[acknowledge(1, 1)],
        ]
        .concat();

        assert!(
            is_stale(&[&write, &[invoke(2), acknowledge(2, 2)]]),
            "n2 has applied nothing"
        );
        assert!(!is_stale(&[&write, &[invoke(2), acknowledge(1, 2)]]));
        assert!(
            !is_stale(&[&write, &[invoke(2)], &effect(2, 1, 1), &[acknowledge(2, 2)]]),
            "n2 waited until it had applied the write"
        );

        let overlapping = [
            &[lead(1), lead(2), invoke(2), invoke(1)][..],
            &effect(1, 1, 1),
            &[acknowledge(1, 1)],
        ]
        .concat();
        assert!(
            !is_stale(&[&overlapping, &[acknowledge(2, 2)]]),
            "the read started before the write was acknowledged"
        );

        assert!(
            !is_stale(&[&write[1..], &[invoke(2), acknowledge(3, 2)]]),
            "n3 was never leader"
        );

        let twice = [&write[..], &[lead(3), acknowledge(3, 1), invoke(2), acknowledge(2, 2)]].concat();
        let found = check(&trace(&twice))
            .into_iter()
            .find(|found| found.check == CheckName::ReadIndex)
            .unwrap();
        assert_eq!(found.certificate.nodes, [n(2), n(1)], "n1 acknowledged the write first");
    }

    #[test]
    fn restart_resets_applied_index_and_snapshot_restores_it() {
        let write = [
            &[lead(1), invoke(1)][..],
            &effect(1, 1, 1),
            &[acknowledge(1, 1), (1, EventKind::Crash), (1, EventKind::Start)],
        ]
        .concat();
        let restored = |upto| (1, EventKind::Restored { upto });

        assert!(is_stale(&[
            &write,
            &[restored(None), lead(1), invoke(2), acknowledge(1, 2)]
        ]));
        assert!(!is_stale(&[
            &write,
            &[restored(Some(at(1, 1, 1))), lead(1), invoke(2), acknowledge(1, 2)]
        ]));

        let installed = (1, snapshot_installed(at(1, 1, 1)));
        assert!(!is_stale(&[
            &write,
            &[restored(None), lead(1), installed, invoke(2), acknowledge(1, 2)]
        ]));
    }

    #[test]
    fn only_writes_acknowledged_strictly_earlier_are_required() {
        let first = [
            &[lead(1), lead(2), invoke(1), invoke(2)][..],
            &effect(1, 1, 1),
            &[acknowledge(1, 1)],
        ]
        .concat();
        let both = [&first[..], &effect(1, 2, 2), &effect(2, 1, 1), &[acknowledge(1, 2)]].concat();
        let read = [invoke(3), acknowledge(2, 3)];
        assert!(is_stale(&[&both, &read]), "n2 has not applied the second write");

        // Invokes the read at the instant of the last acknowledgement.
        let is_stale_if_concurrent = |writes: &[(u16, EventKind)]| {
            let mut trace = trace(&[writes, &read].concat());
            trace.events[writes.len()].time = trace.events[writes.len() - 1].time;
            check(&trace)
                .iter()
                .any(|violation| violation.check == CheckName::ReadIndex)
        };
        assert!(!is_stale_if_concurrent(&both), "n2 has applied the first write");
        assert!(!is_stale_if_concurrent(&first));

        let second_alone = [&first[..], &effect(1, 2, 2), &[acknowledge(1, 2)]].concat();
        assert!(
            is_stale_if_concurrent(&second_alone),
            "n2 has not applied the first write either"
        );
    }

    #[test]
    fn local_reads_follow_the_same_rule() {
        let write = [
            &[lead(1), lead(2), invoke(1)][..],
            &effect(1, 1, 1),
            &[acknowledge(1, 1)],
        ]
        .concat();
        let local_read = (
            2,
            EventKind::LocalRead {
                request_id: request_id_for(2),
                key: Key(9),
            },
        );
        assert!(is_stale(&[&write, &[local_read, acknowledge(2, 2)]]));

        let restarted = [
            (2, EventKind::Crash),
            (2, EventKind::Start),
            local_read,
            acknowledge(2, 2),
        ];
        assert!(!is_stale(&[&write, &restarted]), "this process was never leader");
    }
}
