//! A node's store of versioned values, tombstones and sessions, merged by last-writer-wins.
//!
//! Merging is commutative and idempotent, so updates may be reordered or duplicated.

use crate::kv::{ApplyResult, ClientSession};
use schism_trace::HostId;
use schism_trace::kv::{Command, Key, RequestId, Value};
use schism_trace::time::WallTime;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// The version of a write, which is a hybrid timestamp assigned by the serving node. Each new version is greater than
/// any version that the node has seen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Version {
    /// The wall-clock time, raised if necessary to exceed the highest timestamp that the node has seen.
    pub timestamp: WallTime,
    /// The serving node, used to break ties.
    pub node: HostId,
}

/// The latest write of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VersionedValue {
    /// The value, or `None` for a tombstone.
    pub value: Option<Value>,
    pub version: Version,
    /// The request that wrote the value.
    pub request_id: RequestId,
}

/// The unit of replication: a write, a session's progress, or usually both.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Update {
    pub write: Option<(Key, VersionedValue)>,
    /// A session's last command.
    pub session: Option<(u64, ClientSession)>,
}

/// One node's copy of all data.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Replica {
    records: BTreeMap<Key, VersionedValue>,
    sessions: BTreeMap<u64, ClientSession>,
    /// The highest timestamp seen.
    clock: WallTime,
}

impl Replica {
    pub(crate) fn get(&self, key: Key) -> Option<Value> {
        self.records.get(&key).and_then(|record| record.value)
    }

    /// Returns all key-value pairs, excluding tombstones.
    pub(crate) fn values(&self) -> BTreeMap<Key, Value> {
        self.records
            .iter()
            .filter_map(|(key, record)| Some((*key, record.value?)))
            .collect()
    }

    /// Applies a write command exactly once, at `now` on `node`. Returns the result and the update to replicate, if
    /// any.
    pub(crate) fn apply(&mut self, command: &Command, now: WallTime, node: HostId) -> (ApplyResult, Option<Update>) {
        let request_id = command.request_id;
        match self.sessions.get(&request_id.session) {
            Some(session) if session.last == request_id.sequence => {
                return (ApplyResult::Repeated(session.outcome), None);
            }
            Some(session) if session.last > request_id.sequence => return (ApplyResult::Stale, None),
            _ => {}
        }

        let key = command.op.key();
        let (outcome, written) = command.op.evaluate(self.get(key));
        let write = match written {
            Some(value) => {
                let version = self.next_version(now, node);
                let record = VersionedValue {
                    value,
                    version,
                    request_id,
                };
                Some((key, record))
            }
            None => None,
        };

        let session = ClientSession {
            last: request_id.sequence,
            outcome,
        };
        let update = Update {
            write,
            session: Some((request_id.session, session)),
        };
        self.merge(&update);
        (ApplyResult::Fresh(outcome), Some(update))
    }

    /// Returns a version that is greater than any that this replica has seen.
    fn next_version(&self, now: WallTime, node: HostId) -> Version {
        Version {
            timestamp: now.max(self.clock + Duration::from_nanos(1)),
            node,
        }
    }

    /// Merges an update and returns the part of it that was new, if any.
    pub(crate) fn merge(&mut self, update: &Update) -> Option<Update> {
        let mut new = Update::default();

        if let Some((key, record)) = update.write {
            self.clock = self.clock.max(record.version.timestamp);
            let is_newer = self
                .records
                .get(&key)
                .is_none_or(|known| known.version < record.version);
            if is_newer {
                self.records.insert(key, record);
                new.write = update.write;
            }
        }

        if let Some((id, session)) = update.session {
            let is_newer = self.sessions.get(&id).is_none_or(|known| known.last < session.last);
            if is_newer {
                self.sessions.insert(id, session);
                new.session = update.session;
            }
        }

        let has_changed = new.write.is_some() || new.session.is_some();
        has_changed.then_some(new)
    }

    /// Returns the full state as a list of updates.
    pub(crate) fn to_updates(&self) -> Vec<Update> {
        let writes = self.records.iter().map(|(key, record)| Update {
            write: Some((*key, *record)),
            session: None,
        });
        let sessions = self.sessions.iter().map(|(id, session)| Update {
            write: None,
            session: Some((*id, *session)),
        });
        writes.chain(sessions).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::seq::SliceRandom;
    use schism_trace::kv::{Op, Response};
    use schism_trace::rng;

    const N1: HostId = HostId(1);
    const N2: HostId = HostId(2);
    const SESSION: u64 = 1;
    const OTHER_SESSION: u64 = 2;

    fn first_command(session: u64, op: Op) -> Command {
        command(session, 1, op)
    }

    fn command(session: u64, sequence: u64, op: Op) -> Command {
        Command {
            request_id: RequestId { session, sequence },
            op,
        }
    }

    /// Returns the updates of two replicas that write the same keys at the same times.
    fn conflicting_updates() -> Vec<Update> {
        let key = Key(1);
        let mut updates = Vec::new();

        for node in [N1, N2] {
            // Each node has its own session, which is also the last digit of the values that it puts.
            let session = u64::from(node.0);
            let ops = [
                Op::Put {
                    key,
                    value: 10 + session,
                },
                Op::Put {
                    key: Key(0),
                    value: 20 + session,
                },
                Op::Delete { key },
                Op::Cas {
                    key,
                    expected: None,
                    new: 4,
                },
                Op::Put {
                    key,
                    value: 50 + session,
                },
            ];

            let mut replica = Replica::default();
            for (sequence, op) in (1u64..).zip(ops) {
                let now = WallTime::from_nanos(sequence * 7);
                let (_, update) = replica.apply(&command(session, sequence, op), now, node);
                updates.push(update.unwrap());
            }
        }
        updates
    }

    fn merged(updates: &[Update]) -> Replica {
        let mut replica = Replica::default();
        for update in updates {
            replica.merge(update);
        }
        replica
    }

    #[test]
    fn merging_is_commutative_and_idempotent() {
        let updates = conflicting_updates();
        let reference = merged(&updates);

        for seed in 0..100 {
            let mut shuffled = [&updates[..], &updates[..3]].concat();
            shuffled.shuffle(&mut rng::stream(seed, "merge"));
            assert_eq!(merged(&shuffled), reference, "seed {seed}");
        }

        assert_eq!(
            merged(&reference.to_updates()),
            reference,
            "the full state should reproduce the replica"
        );
    }

    #[test]
    fn write_supersedes_all_versions_that_its_node_has_seen() {
        let key = Key(1);
        let mut ahead = Replica::default();
        let mut behind = Replica::default();

        let first_put = first_command(SESSION, Op::Put { key, value: 1 });
        let (_, early) = ahead.apply(&first_put, WallTime::from_nanos(1_000), N1);
        behind.merge(&early.unwrap());

        let second_put = first_command(OTHER_SESSION, Op::Put { key, value: 2 });
        let (_, late) = behind.apply(&second_put, WallTime::from_nanos(10), N2);
        ahead.merge(&late.unwrap());

        assert_eq!(
            ahead.get(key),
            Some(2),
            "the later write should win although node 2's clock is behind"
        );
    }

    #[test]
    fn retry_is_deduplicated_by_another_replica() {
        let key = Key(1);
        let mut first = Replica::default();
        let mut second = Replica::default();
        let cas = first_command(
            SESSION,
            Op::Cas {
                key,
                expected: None,
                new: 5,
            },
        );

        let (applied, update) = first.apply(&cas, WallTime::from_nanos(1), N1);
        assert_eq!(applied, ApplyResult::Fresh(Response::Swapped));

        second.merge(&update.unwrap());
        let (applied, update) = second.apply(&cas, WallTime::from_nanos(2), N2);
        assert_eq!(applied, ApplyResult::Repeated(Response::Swapped));
        assert_eq!(update, None);

        let older = command(SESSION, cas.request_id.sequence - 1, Op::Put { key, value: 9 });
        let (applied, _) = second.apply(&older, WallTime::from_nanos(3), N2);
        assert_eq!(applied, ApplyResult::Stale);
    }

    #[test]
    fn failed_cas_is_cached_so_that_a_late_duplicate_cannot_succeed() {
        let key = Key(1);
        let mut replica = Replica::default();
        let cas = first_command(
            SESSION,
            Op::Cas {
                key,
                expected: Some(7),
                new: 8,
            },
        );

        let (original, _) = replica.apply(&cas, WallTime::from_nanos(1), N1);
        assert_eq!(original, ApplyResult::Fresh(Response::Mismatch { found: None }));

        let put_expected_value = first_command(OTHER_SESSION, Op::Put { key, value: 7 });
        replica.apply(&put_expected_value, WallTime::from_nanos(2), N1);

        let (duplicate, _) = replica.apply(&cas, WallTime::from_nanos(3), N1);
        assert_eq!(duplicate, ApplyResult::Repeated(Response::Mismatch { found: None }));
        assert_eq!(replica.get(key), Some(7));
    }
}
