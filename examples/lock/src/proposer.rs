//! The Paxos proposer, which gets changes accepted by a majority.

use crate::InjectedBug;
use crate::acceptor::Acceptor;
use crate::messages::{Accept, Ballot, LockState, LockStatus, Prepare, Promise};
use crate::wire::acceptors::acceptors_client::AcceptorsClient;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use std::future::Future;
use std::time::Duration;
use tonic::transport::Channel;
use tonic::{Response, Status};

const MAX_ATTEMPTS: u32 = 4;
/// The time to wait for a majority.
const QUORUM_TIMEOUT: Duration = Duration::from_millis(100);
/// The base delay between attempts. The delay is multiplied by the attempt number and the node number, so that two
/// nodes do not keep retrying at the same time.
const BACKOFF: Duration = Duration::from_millis(7);

/// The proposer of one node.
#[derive(Debug, Clone)]
pub struct Proposer {
    /// The number of the node, starting at 1.
    pub node: u64,
    /// The node's own acceptor.
    pub acceptor: Acceptor,
    /// Channels to the acceptors of the other nodes.
    pub peers: Vec<Channel>,
    /// The injected bug, if any.
    pub bug: Option<InjectedBug>,
}

/// The reason why a change to a lock did not complete.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChangeError {
    /// No acceptor received the change, so it did not and will not take effect.
    NotApplied,
    /// A node may have accepted the change, so it may still take effect.
    Unknown,
}

enum AttemptOutcome {
    Done(LockStatus),
    /// A majority did not promise in time.
    NotPromised(Ballot),
    /// A majority did not accept in time.
    NotAccepted(Ballot),
}

impl Proposer {
    /// Applies `change` to a lock. `change` may be called more than once, so it must be able to tell from the lock's
    /// state that it has already been applied.
    ///
    /// # Errors
    /// Returns an error if no majority agrees. The error indicates whether the change may have taken effect.
    pub async fn change(
        &self,
        lock: &str,
        change: impl Fn(&mut LockState) -> LockStatus,
    ) -> Result<LockStatus, ChangeError> {
        let (mut error, mut highest_seen) = (ChangeError::NotApplied, Ballot::default());
        for attempt_number in 1..=MAX_ATTEMPTS {
            match self.attempt(lock, highest_seen, &change).await {
                AttemptOutcome::Done(status) => return Ok(status),
                AttemptOutcome::NotPromised(higher) => highest_seen = highest_seen.max(higher),
                AttemptOutcome::NotAccepted(higher) => {
                    (error, highest_seen) = (ChangeError::Unknown, highest_seen.max(higher))
                }
            }
            tokio::time::sleep(BACKOFF * attempt_number * self.node as u32).await;
        }
        Err(error)
    }

    async fn attempt(
        &self,
        lock: &str,
        highest_seen: Ballot,
        change: &impl Fn(&mut LockState) -> LockStatus,
    ) -> AttemptOutcome {
        let (ballot, own) = self.acceptor.next_ballot(lock, self.node, highest_seen);
        let prepare = Prepare {
            lock: lock.to_owned(),
            ballot,
        };
        let send = |peer| {
            let (mut peer, prepare) = (AcceptorsClient::new(peer), prepare.clone());
            async move { peer.prepare(prepare).await }
        };
        let promises = match self
            .await_majority(own, |promise| promise.promised == ballot, send)
            .await
        {
            Ok(promises) => promises,
            Err(others) => {
                return AttemptOutcome::NotPromised(others.iter().map(|other| other.promised).max().unwrap_or(ballot));
            }
        };
        // Any two majorities overlap. If a state has already been chosen, these promises therefore include it, with the
        // highest ballot.
        let latest = promises
            .into_iter()
            .filter_map(|Promise { accepted, .. }| accepted)
            .max_by_key(|accept_request| accept_request.ballot);
        let mut state = latest.map(|accept| accept.state).unwrap_or_default();
        let status = change(&mut state);
        let accept = Accept {
            lock: lock.to_owned(),
            ballot,
            state,
        };
        let own = self.acceptor.accept(accept.clone());
        let send = |peer| {
            let (mut peer, accept) = (AcceptorsClient::new(peer), accept.clone());
            async move { peer.accept(accept).await }
        };
        let accepted = self
            .await_majority(own, |accepted| accepted.promised == ballot, send)
            .await;
        match accepted {
            Ok(_) => AttemptOutcome::Done(status),
            Err(_) if self.bug == Some(InjectedBug::GrantsWithoutQuorum) && own.promised == ballot => {
                AttemptOutcome::Done(status)
            }
            Err(others) => {
                AttemptOutcome::NotAccepted(others.iter().map(|other| other.promised).max().unwrap_or(ballot))
            }
        }
    }

    /// Sends a request to every peer and waits until a majority agrees, counting this node's own response.
    ///
    /// # Errors
    /// Returns the responses received so far if a majority is impossible or does not agree in time.
    async fn await_majority<T, F>(
        &self,
        own: T,
        agrees: impl Fn(&T) -> bool,
        send: impl Fn(Channel) -> F,
    ) -> Result<Vec<T>, Vec<T>>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let needed = self.peers.len().div_ceil(2) + 1;
        let mut responses = vec![own];
        let mut pending: FuturesUnordered<F> = self.peers.iter().cloned().map(send).collect();
        let gather = async {
            while responses.iter().filter(|response| agrees(response)).count() < needed {
                match pending.next().await {
                    Some(Ok(response)) => responses.push(response.into_inner()),
                    // An unreachable peer counts as disagreeing.
                    Some(Err(_)) => {}
                    None => return false,
                }
            }
            true
        };
        // Treat a timeout as a missing majority.
        let agreed = tokio::time::timeout(QUORUM_TIMEOUT, gather).await.unwrap_or(false);
        if agreed {
            Ok(responses.into_iter().filter(|response| agrees(response)).collect())
        } else {
            Err(responses)
        }
    }
}
