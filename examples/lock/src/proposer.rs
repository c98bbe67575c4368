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
        let mut error = ChangeError::NotApplied;
        let mut highest_seen = Ballot::default();

        for attempt_number in 1..=MAX_ATTEMPTS {
            match self.attempt(lock, highest_seen, &change).await {
                AttemptOutcome::Done(status) => return Ok(status),
                AttemptOutcome::NotPromised(higher) => highest_seen = highest_seen.max(higher),
                AttemptOutcome::NotAccepted(higher) => {
                    highest_seen = highest_seen.max(higher);
                    // A minority may have accepted the change, so it can take effect even if all later attempts fail.
                    error = ChangeError::Unknown;
                }
            }
            // Each node waits for a different time, so that competing proposers stop interrupting each other.
            tokio::time::sleep(BACKOFF * attempt_number * self.node as u32).await;
        }

        Err(error)
    }

    /// Runs both phases of Paxos once, with a new ballot.
    async fn attempt(
        &self,
        lock: &str,
        highest_seen: Ballot,
        change: &impl Fn(&mut LockState) -> LockStatus,
    ) -> AttemptOutcome {
        let own_promise = self.acceptor.promise_next_ballot(lock, self.node, highest_seen);
        let ballot = own_promise.promised;
        let promises = match self.prepare_phase(lock, own_promise).await {
            Ok(promises) => promises,
            Err(highest) => return AttemptOutcome::NotPromised(highest),
        };

        let mut state = latest_accepted_state(promises);
        let status = change(&mut state);

        let accept = Accept {
            lock: lock.to_owned(),
            ballot,
            state,
        };
        match self.accept_phase(accept).await {
            Ok(()) => AttemptOutcome::Done(status),
            Err(highest) => AttemptOutcome::NotAccepted(highest),
        }
    }

    /// Asks the peers to promise the ballot of `own_promise`, and returns the promises of a majority.
    ///
    /// # Errors
    /// Without a majority, returns the highest ballot in any response.
    async fn prepare_phase(&self, lock: &str, own_promise: Promise) -> Result<Vec<Promise>, Ballot> {
        let ballot = own_promise.promised;
        let send = |peer| {
            let prepare = Prepare {
                lock: lock.to_owned(),
                ballot,
            };
            async move { AcceptorsClient::new(peer).prepare(prepare).await }
        };

        self.await_majority(ballot, own_promise, |promise| promise.promised, send)
            .await
    }

    /// Has a majority accept a state.
    ///
    /// # Errors
    /// Without a majority, returns the highest ballot in any response.
    async fn accept_phase(&self, accept: Accept) -> Result<(), Ballot> {
        let ballot = accept.ballot;
        let own_response = self.acceptor.accept(accept.clone());
        let send = |peer| {
            let accept = accept.clone();
            async move { AcceptorsClient::new(peer).accept(accept).await }
        };
        let majority = self
            .await_majority(ballot, own_response, |accepted| accepted.promised, send)
            .await;

        let is_accepted_locally = own_response.promised == ballot;
        if self.bug == Some(InjectedBug::GrantsWithoutQuorum) && is_accepted_locally {
            return Ok(());
        }
        majority.map(drop)
    }

    /// Sends a request to every peer and waits until a majority agrees to `ballot`, counting this node's own response.
    /// Returns the responses that agree.
    ///
    /// # Errors
    /// Returns the highest ballot in any response if a majority is impossible or does not agree in time.
    async fn await_majority<T, F>(
        &self,
        ballot: Ballot,
        own_response: T,
        promised_ballot: impl Fn(&T) -> Ballot,
        send: impl Fn(Channel) -> F,
    ) -> Result<Vec<T>, Ballot>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let node_count = self.peers.len() + 1;
        let majority = node_count / 2 + 1;
        let agrees = |response: &T| promised_ballot(response) == ballot;
        let has_majority = |responses: &[T]| responses.iter().filter(|response| agrees(response)).count() >= majority;

        let mut responses = vec![own_response];
        let mut pending: FuturesUnordered<F> = self.peers.iter().cloned().map(send).collect();
        let gather_responses = async {
            while !has_majority(&responses) {
                match pending.next().await {
                    Some(Ok(response)) => responses.push(response.into_inner()),
                    // An unreachable peer counts as disagreeing.
                    Some(Err(_)) => {}
                    None => break,
                }
            }
        };
        let has_timed_out = tokio::time::timeout(QUORUM_TIMEOUT, gather_responses).await.is_err();

        if has_timed_out || !has_majority(&responses) {
            let highest = responses.iter().map(promised_ballot).max();
            return Err(highest.unwrap_or(ballot));
        }
        responses.retain(agrees);
        Ok(responses)
    }
}

/// Returns the state that was accepted with the highest ballot. Any two majorities overlap, so if a state has already
/// been chosen, the promises of a majority include it.
fn latest_accepted_state(promises: Vec<Promise>) -> LockState {
    let accepted = promises.into_iter().filter_map(|promise| promise.accepted);
    let latest = accepted.max_by_key(|accept| accept.ballot);
    latest.map(|accept| accept.state).unwrap_or_default()
}
