//! A node's store of versioned values, tombstones and sessions, merged by last-writer-wins.
//!
//! Merging is commutative and idempotent, so updates may be reordered or duplicated.

use crate::host::NodeNumber;
use crate::kv::{ApplyResult, Command, RequestId, Response, Session};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// An upper bound on the encoded size of a write without its key and value, and on that of a session.
const OVERHEAD_BYTES: usize = 96;

/// The version of a write, which is a hybrid timestamp assigned by the serving node. Each new version is greater than
/// any version that the node has seen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Version {
    /// The wall-clock time, raised if necessary to exceed the highest timestamp that the node has seen.
    pub timestamp: Duration,
    /// The serving node, used to break ties.
    pub node: NodeNumber,
}

/// The latest write of a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VersionedValue {
    /// The value, or `None` for a tombstone.
    pub value: Option<Bytes>,
    pub version: Version,
    /// The request that wrote the value.
    pub request_id: Option<RequestId>,
}

/// The unit of replication: a write, a session's progress, or usually both.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Update {
    pub(super) write: Option<(Bytes, VersionedValue)>,
    /// A session's last command.
    pub(super) session: Option<(u64, Session)>,
}

impl Update {
    pub(super) fn is_empty(&self) -> bool {
        self.write.is_none() && self.session.is_none()
    }

    /// Returns roughly the number of bytes that the update takes in a message.
    pub(super) fn size(&self) -> usize {
        OVERHEAD_BYTES + self.write.as_ref().map_or(0, |(key, record)| write_size(key, record))
    }
}

fn write_size(key: &[u8], record: &VersionedValue) -> usize {
    OVERHEAD_BYTES + key.len() + record.value.as_ref().map_or(0, Bytes::len)
}

/// One node's copy of all data.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Replica {
    records: BTreeMap<Bytes, VersionedValue>,
    sessions: BTreeMap<u64, Session>,
    /// The highest timestamp seen.
    clock: Duration,
}

impl Replica {
    pub(crate) fn get(&self, key: &[u8]) -> Option<&Bytes> {
        self.records.get(key)?.value.as_ref()
    }

    /// Returns all key-value pairs, excluding tombstones.
    pub(crate) fn values(&self) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        self.records
            .iter()
            .filter_map(|(key, record)| Some((key, record.value.as_ref()?)))
    }

    /// Returns roughly the number of bytes that [`Replica::to_updates`] takes in a message.
    pub(crate) fn size(&self) -> usize {
        let writes: usize = self.records.iter().map(|(key, record)| write_size(key, record)).sum();
        writes + self.sessions.len() * OVERHEAD_BYTES
    }

    /// Returns the result of a write at the wall-clock time `now` on `node`, and the update that makes it take effect. That is
    /// empty if the write is a retry.
    pub(crate) fn evaluate(&self, command: &Command, now: Duration, node: NodeNumber) -> (ApplyResult, Update) {
        let request_id = command.request_id;
        let earlier_result = request_id.and_then(|id| self.sessions.get(&id.session)?.deduplicate(id.sequence));
        if let Some(result) = earlier_result {
            return (result, Update::default());
        }

        let response = command.op.evaluate(self.get(&command.key));
        let mut update = Update::default();

        if response == Response::Written {
            let record = VersionedValue {
                value: command.op.value().cloned(),
                version: self.next_version(now, node),
                request_id,
            };
            update.write = Some((command.key.clone(), record));
        }

        if let Some(RequestId { session, sequence }) = request_id {
            let response = response.clone();
            update.session = Some((session, Session { sequence, response }));
        }
        (ApplyResult::Fresh(response), update)
    }

    /// Returns a version that is greater than any that this replica has seen.
    fn next_version(&self, now: Duration, node: NodeNumber) -> Version {
        Version {
            timestamp: now.max(self.clock + Duration::from_nanos(1)),
            node,
        }
    }

    /// Returns the part of `update` that wins over what this replica has.
    pub(crate) fn newer_part(&self, update: &Update) -> Update {
        let is_newer_write = |(key, record): &&(Bytes, VersionedValue)| {
            let known = self.records.get(key);
            known.is_none_or(|known| known.version < record.version)
        };
        let is_newer_session = |(id, session): &&(u64, Session)| {
            let known = self.sessions.get(id);
            known.is_none_or(|known| known.sequence < session.sequence)
        };

        Update {
            write: update.write.as_ref().filter(is_newer_write).cloned(),
            session: update.session.as_ref().filter(is_newer_session).cloned(),
        }
    }

    /// Stores an update, all of which must be [newer](Replica::newer_part). Whatever it replaces is lost, even if a client was
    /// told that it had been written.
    pub(crate) fn merge(&mut self, update: Update) {
        if let Some((key, record)) = update.write {
            let version = record.version;
            self.clock = self.clock.max(version.timestamp);
            let replaced = self.records.insert(key, record);
            assert!(replaced.is_none_or(|replaced| replaced.version < version));
        }

        if let Some((id, session)) = update.session {
            let sequence = session.sequence;
            let replaced = self.sessions.insert(id, session);
            assert!(replaced.is_none_or(|replaced| replaced.sequence < sequence));
        }
    }

    /// Returns the full state as a list of updates.
    pub(crate) fn to_updates(&self) -> Vec<Update> {
        let writes = self.records.iter().map(|(key, record)| Update {
            write: Some((key.clone(), record.clone())),
            session: None,
        });
        let sessions = self.sessions.iter().map(|(id, session)| Update {
            write: None,
            session: Some((*id, session.clone())),
        });
        writes.chain(sessions).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::{Condition, Op};
    use proptest::prelude::*;

    const N1: NodeNumber = NodeNumber(1);
    const N2: NodeNumber = NodeNumber(2);
    const KEY: &str = "seat";
    const SESSION: u64 = 1;
    const OTHER_SESSION: u64 = 2;

    fn command(session: u64, sequence: u64, op: Op) -> Command {
        Command {
            request_id: Some(RequestId { session, sequence }),
            key: KEY.into(),
            op,
        }
    }

    fn put(value: impl Into<Bytes>) -> Op {
        Op::Put(value.into(), Condition::Always)
    }

    fn value(replica: &Replica) -> &Bytes {
        replica.get(KEY.as_bytes()).unwrap()
    }

    fn apply(replica: &mut Replica, command: &Command, now_ns: u64, node: NodeNumber) -> (ApplyResult, Update) {
        let (result, update) = replica.evaluate(command, Duration::from_nanos(now_ns), node);
        replica.merge(update.clone());
        (result, update)
    }

    /// Returns the updates of two replicas that write the same keys at the same times.
    fn conflicting_updates() -> Vec<Update> {
        let mut updates = Vec::new();

        for node in [N1, N2] {
            let writes = [
                (KEY, put(format!("first of {node}"))),
                ("other", put(format!("second of {node}"))),
                (KEY, Op::Delete(Condition::Always)),
                (KEY, Op::Put("third".into(), Condition::Absent)),
                (KEY, put(format!("last of {node}"))),
            ];

            let mut replica = Replica::default();
            for (sequence, (key, op)) in (1u64..).zip(writes) {
                let mut command = command(node.0.into(), sequence, op);
                command.key = key.into();
                let (_, update) = apply(&mut replica, &command, sequence * 7, node);
                updates.push(update);
            }
        }
        updates
    }

    fn merged(updates: &[Update]) -> Replica {
        let mut replica = Replica::default();
        for update in updates {
            replica.merge(replica.newer_part(update));
        }
        replica
    }

    proptest! {
        #[test]
        fn merging_is_commutative_and_idempotent(
            shuffled in Just([conflicting_updates(), conflicting_updates()].concat()).prop_shuffle(),
        ) {
            prop_assert_eq!(merged(&shuffled), merged(&conflicting_updates()));
        }
    }

    #[test]
    fn full_state_reproduces_the_replica() {
        let replica = merged(&conflicting_updates());
        assert_eq!(merged(&replica.to_updates()), replica);
    }

    #[test]
    fn write_supersedes_all_versions_that_its_node_has_seen() {
        let mut ahead = Replica::default();
        let mut behind = Replica::default();

        let (_, early) = apply(&mut ahead, &command(SESSION, 1, put("Ana")), 1_000, N1);
        behind.merge(early);

        let (_, late) = apply(&mut behind, &command(OTHER_SESSION, 1, put("Ben")), 10, N2);
        ahead.merge(ahead.newer_part(&late));

        assert_eq!(
            value(&ahead),
            "Ben",
            "the later write should win although its clock is behind"
        );
    }

    #[test]
    fn retry_is_deduplicated_by_another_replica() {
        let mut first = Replica::default();
        let mut second = Replica::default();
        let buy = command(SESSION, 1, Op::Put("Ana".into(), Condition::Absent));

        let (result, update) = apply(&mut first, &buy, 1, N1);
        assert_eq!(result, ApplyResult::Fresh(Response::Written));

        second.merge(update);
        let (result, update) = apply(&mut second, &buy, 2, N2);
        assert_eq!(result, ApplyResult::Repeated(Response::Written));
        assert!(update.is_empty());

        let (result, _) = apply(&mut second, &command(SESSION, 0, put("Eva")), 3, N2);
        assert_eq!(result, ApplyResult::Stale);
    }

    #[test]
    fn failed_condition_is_cached_so_that_a_late_duplicate_cannot_succeed() {
        let mut replica = Replica::default();
        let buy = command(SESSION, 1, Op::Put("Ana".into(), Condition::Matches("free".into())));

        let (original, _) = apply(&mut replica, &buy, 1, N1);
        assert_eq!(original, ApplyResult::Fresh(Response::Mismatch { found: None }));

        apply(&mut replica, &command(OTHER_SESSION, 1, put("free")), 2, N1);

        let (duplicate, _) = apply(&mut replica, &buy, 3, N1);
        assert_eq!(duplicate, ApplyResult::Repeated(Response::Mismatch { found: None }));
        assert_eq!(value(&replica), "free");
    }
}
