//! ReadIndex: a leader serves a read from a state that includes every write acknowledged before the read was invoked.
//!
//! To serve a read without a log entry, a leader records its commit index, confirms its leadership with a majority, and
//! waits until it has applied that index (Raft dissertation, section 6.4). A client notices a skipped step only if it
//! reads a key that was just written. This check considers all writes, regardless of key.
//!
//! Nodes that have never been leader are not checked, because they may offer explicitly stale reads.

use super::{Property, ReplicaSet, violation};
use crate::{CheckName, Finding, Seconds, Violation};
use litemap::LiteMap;
use schism_trace::kv::RequestId;
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId, HostSet, Role};
use std::collections::BTreeMap;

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
    applied: LiteMap<HostId, u64>,
    /// The processes that have been leader.
    leaders: HostSet,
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
        if applied >= required.index || !self.leaders.contains(event.host) {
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
    fn observe(&mut self, event: &Event, _: &ReplicaSet) -> Option<Violation> {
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
                self.leaders.remove(node);
                self.applied.remove(&node);
            }
            // A request that took effect through a log entry is a write. Any other is a read.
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
        let at = at(TERM_1, N1, index);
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

    // The sessions of the requests. Each uses a key of its own.
    const WRITE: u64 = 1;
    const READ: u64 = 2;

    /// Returns the events in which `node` applies [`WRITE`], as the first entry of the log.
    fn apply_write(node: u16) -> [(u16, EventKind); 2] {
        effect(node, WRITE, 1)
    }

    /// Returns the events in which [`WRITE`] is invoked, and n1 alone applies and acknowledges it.
    fn write_on_n1() -> Vec<(u16, EventKind)> {
        [&[invoke(WRITE)][..], &apply_write(N1), &[acknowledge(N1, WRITE)]].concat()
    }

    fn read_on(node: u16) -> [(u16, EventKind); 2] {
        [invoke(READ), acknowledge(node, READ)]
    }

    #[test]
    fn read_reflects_earlier_acknowledged_writes_to_any_key() {
        let leaders = [lead(N1), lead(N2)];
        let write = write_on_n1();

        assert!(is_stale(&[&leaders, &write, &read_on(N2)]), "n2 has applied nothing");
        assert!(!is_stale(&[&leaders, &write, &read_on(N1)]));

        let [request, response] = read_on(N2);
        assert!(
            !is_stale(&[&leaders, &write, &[request], &apply_write(N2), &[response]]),
            "n2 waited until it had applied the write"
        );
        assert!(
            !is_stale(&[&leaders, &[request], &write, &[response]]),
            "the read started before the write was acknowledged"
        );

        assert!(!is_stale(&[&[lead(N2)], &write, &read_on(N3)]), "n3 was never leader");
    }

    #[test]
    fn violation_names_the_first_node_to_acknowledge_the_write() {
        let mut steps = vec![lead(N1), lead(N2)];
        steps.extend(write_on_n1());
        steps.extend([lead(N3), acknowledge(N3, WRITE)]);
        steps.extend(read_on(N2));

        let found = check(&trace(&steps))
            .into_iter()
            .find(|found| found.check == CheckName::ReadIndex)
            .unwrap();
        assert_eq!(found.certificate.nodes, [n(2), n(1)], "n1 acknowledged the write first");
    }

    #[test]
    fn restart_resets_applied_index_and_snapshot_restores_it() {
        let mut restarted = vec![lead(N1)];
        restarted.extend(write_on_n1());
        restarted.extend([(N1, EventKind::Crash), (N1, EventKind::Start)]);
        let write_entry = at(TERM_1, N1, 1);
        let restored = |upto| (N1, EventKind::Restored { upto });
        let read = read_on(N1);

        assert!(is_stale(&[&restarted, &[restored(None), lead(N1)], &read]));
        assert!(!is_stale(&[
            &restarted,
            &[restored(Some(write_entry)), lead(N1)],
            &read
        ]));

        let installed = (N1, snapshot_installed(write_entry));
        assert!(!is_stale(&[&restarted, &[restored(None), lead(N1), installed], &read]));
    }

    /// Returns whether `read` is stale if it is invoked at the instant of the last event of `writes`.
    fn is_stale_if_concurrent(writes: &[(u16, EventKind)], read: &[(u16, EventKind)]) -> bool {
        let mut trace = trace(&[writes, read].concat());
        let invocation = writes.len();
        trace.events[invocation].time = trace.events[invocation - 1].time;
        check(&trace)
            .iter()
            .any(|violation| violation.check == CheckName::ReadIndex)
    }

    #[test]
    fn only_writes_acknowledged_strictly_earlier_are_required() {
        const SECOND_WRITE: u64 = 2;
        const FINAL_READ: u64 = 3;
        let read_on_n2 = [invoke(FINAL_READ), acknowledge(N2, FINAL_READ)];

        let mut first_acknowledged = vec![lead(N1), lead(N2), invoke(WRITE), invoke(SECOND_WRITE)];
        first_acknowledged.extend(apply_write(N1));
        first_acknowledged.push(acknowledge(N1, WRITE));

        // A read that starts at the instant of an acknowledgement need not see that write.
        assert!(!is_stale_if_concurrent(&first_acknowledged, &read_on_n2));

        // If it starts at the instant of a second acknowledgement, it must see the first write.
        let second_index = 2;
        let mut n1_has_both = first_acknowledged;
        n1_has_both.extend(effect(N1, SECOND_WRITE, second_index));
        let second_ack = [acknowledge(N1, SECOND_WRITE)];
        let n2_lacks_both = [&n1_has_both[..], &second_ack].concat();
        let n2_lacks_second = [&n1_has_both[..], &apply_write(N2), &second_ack].concat();
        assert!(is_stale_if_concurrent(&n2_lacks_both, &read_on_n2));
        assert!(!is_stale_if_concurrent(&n2_lacks_second, &read_on_n2));

        // If it starts later, it must see both.
        assert!(is_stale(&[&n2_lacks_second, &read_on_n2]));
    }

    #[test]
    fn local_reads_follow_the_same_rule() {
        let leaders = [lead(N1), lead(N2)];
        let write = write_on_n1();
        let local_read = EventKind::LocalRead {
            request_id: request_id_for(READ),
            key: Key(9),
        };
        let read = [(N2, local_read), acknowledge(N2, READ)];
        assert!(is_stale(&[&leaders, &write, &read]));

        let restart = [(N2, EventKind::Crash), (N2, EventKind::Start)];
        assert!(
            !is_stale(&[&leaders, &write, &restart, &read]),
            "this process was never leader"
        );
    }
}
