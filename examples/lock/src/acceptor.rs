//! The durable state of a node: the promises that it has made and the lock states that it has accepted. Clones share
//! this state, just as a restarted process keeps its predecessor's disk.

use crate::messages::{Accept, Accepted, Ballot, Prepare, Promise};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The Paxos acceptor for all locks on one node.
#[derive(Debug, Clone, Default)]
pub struct Acceptor {
    locks: Arc<Mutex<BTreeMap<String, AcceptorSlot>>>,
}

#[derive(Debug, Clone, Default)]
struct AcceptorSlot {
    promised: Ballot,
    accepted: Option<Accept>,
}

impl AcceptorSlot {
    fn promise(&self) -> Promise {
        Promise {
            promised: self.promised,
            accepted: self.accepted.clone(),
        }
    }
}

impl Acceptor {
    fn locks(&self) -> MutexGuard<'_, BTreeMap<String, AcceptorSlot>> {
        self.locks.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Promises `ballot`, unless a higher ballot has already been promised.
    pub fn prepare(&self, Prepare { lock, ballot }: Prepare) -> Promise {
        let mut locks = self.locks();
        let slot = locks.entry(lock).or_default();
        slot.promised = slot.promised.max(ballot);
        slot.promise()
    }

    /// Accepts a state, unless a higher ballot was promised.
    pub fn accept(&self, accept: Accept) -> Accepted {
        let mut locks = self.locks();
        let slot = locks.entry(accept.lock.clone()).or_default();
        if accept.ballot >= slot.promised {
            slot.promised = accept.ballot;
            slot.accepted = Some(accept);
        }
        Accepted {
            promised: slot.promised,
        }
    }

    /// Promises a new ballot for `node`, higher than any ballot that the node has seen. The promise survives restarts,
    /// so a node never reuses a ballot.
    pub fn promise_next_ballot(&self, lock: &str, node: u64, highest_seen: Ballot) -> Promise {
        let mut locks = self.locks();
        let slot = locks.entry(lock.to_owned()).or_default();
        slot.promised = Ballot {
            round: slot.promised.round.max(highest_seen.round) + 1,
            node,
        };
        slot.promise()
    }
}
