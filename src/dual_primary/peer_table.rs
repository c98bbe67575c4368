//! Failure detection and replication progress for each peer.

use super::lww_store::Update;
use crate::host::NodeNumber;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The size of the updates that are kept for peers. One that is further behind gets the full state instead.
const MAX_BACKLOG_BYTES: usize = 2 << 20;

/// A node's view of one peer. Times are those of the monotonic clock.
#[derive(Debug, Clone, Default)]
pub(crate) struct PeerState {
    /// The time at which the last message from the peer arrived.
    pub last_message: Duration,
    /// The time of the peer's last response to this node, which proves connectivity in both directions.
    pub last_response: Duration,
    /// Whether the peer reports that it has caught up and can hold shards.
    pub joined: bool,
    /// The number of the latest full state exchange requested for the peer.
    pub exchange_requested: u64,
    /// The number of the latest exchange that the peer completed.
    pub exchange_done: u64,
    /// Whether a full-state exchange is in progress. The backlog retains later updates until the exchange ends.
    pub exchanging: bool,
    /// The backlog position up to which the peer has acknowledged updates.
    pub acked: u64,
}

impl PeerState {
    /// Returns `true` if the peer needs a full exchange before it can receive updates from the backlog.
    pub(crate) fn needs_exchange(&self) -> bool {
        self.exchange_done < self.exchange_requested
    }
}

/// The state of all peers, and the backlog of updates to send to them.
#[derive(Debug)]
pub(crate) struct PeerTable {
    peers: BTreeMap<NodeNumber, PeerState>,
    failure_timeout: Duration,
    exchanges: u64,
    /// The updates that some peer has not yet acknowledged, oldest first. The first is at position `base`.
    backlog: VecDeque<Update>,
    base: u64,
    backlog_bytes: usize,
}

impl PeerTable {
    /// Creates a table in which every peer is considered alive and needs a full exchange.
    pub(crate) fn new(peers: impl Iterator<Item = NodeNumber>, failure_timeout: Duration, now: Duration) -> PeerTable {
        let peers = peers.map(|peer| (peer, PeerState::default())).collect();
        let mut peer_table = PeerTable {
            peers,
            failure_timeout,
            exchanges: 0,
            backlog: VecDeque::new(),
            base: 0,
            backlog_bytes: 0,
        };
        peer_table.reset(now);
        peer_table
    }

    /// Resets to the initial state, in which every peer is considered alive and needs a full exchange.
    pub(crate) fn reset(&mut self, now: Duration) {
        for peer in self.peers.values_mut() {
            peer.last_message = now;
            peer.last_response = now;
        }
        self.exchange_with_all();
    }

    /// Returns the state of `peer`, or `None` if it is not in the cluster.
    fn peer(&self, peer: NodeNumber) -> Option<&PeerState> {
        self.peers.get(&peer)
    }

    /// Records a message from `peer`. A peer that had been silent needs a full exchange.
    pub(crate) fn on_message(&mut self, peer: NodeNumber, now: Duration) {
        let Some(state) = self.peers.get_mut(&peer) else { return };
        let was_silent = now - state.last_message >= self.failure_timeout;
        state.last_message = now;
        if was_silent {
            self.exchange_with(peer);
        }
    }

    /// Records a response from `peer`.
    pub(crate) fn on_response(&mut self, peer: NodeNumber, now: Duration) {
        self.on_message(peer, now);

        let Some(state) = self.peers.get_mut(&peer) else { return };
        let was_silent = now - state.last_response >= self.failure_timeout;
        state.last_response = now;
        if was_silent {
            self.exchange_with(peer);
        }
    }

    /// Records whether `peer` reports that it has caught up.
    pub(crate) fn set_joined(&mut self, peer: NodeNumber, joined: bool) {
        if let Some(state) = self.peers.get_mut(&peer) {
            state.joined = joined;
        }
    }

    /// Returns `true` if a message from `peer` arrived within the failure timeout.
    pub(crate) fn is_alive(&self, peer: NodeNumber, now: Duration) -> bool {
        self.peers
            .get(&peer)
            .is_some_and(|peer| now - peer.last_message < self.failure_timeout)
    }

    /// Returns `true` if `peer` responded within the failure timeout.
    pub(crate) fn is_responsive(&self, peer: NodeNumber, now: Duration) -> bool {
        self.peers
            .get(&peer)
            .is_some_and(|peer| now - peer.last_response < self.failure_timeout)
    }

    /// Returns `true` if `peer` reports that it has caught up.
    pub(crate) fn has_joined(&self, peer: NodeNumber) -> bool {
        self.peer(peer).is_some_and(|peer| peer.joined)
    }

    /// Returns `true` if `peer` has completed the exchange with this number, or a later one.
    pub(crate) fn has_exchanged(&self, peer: NodeNumber, number: u64) -> bool {
        self.peer(peer).is_some_and(|peer| peer.exchange_done >= number)
    }

    /// Returns `true` if `peer` has the full state, and all updates before the backlog position `upto`.
    pub(crate) fn has_acknowledged(&self, peer: NodeNumber, upto: u64) -> bool {
        self.peer(peer)
            .is_some_and(|peer| !peer.needs_exchange() && peer.acked >= upto)
    }

    /// Returns `true` if `peer` needs a full exchange.
    pub(crate) fn needs_exchange(&self, peer: NodeNumber) -> bool {
        self.peer(peer).is_some_and(PeerState::needs_exchange)
    }

    /// Returns `true` if the backlog has updates that `peer` has not acknowledged.
    pub(crate) fn has_pending(&self, peer: NodeNumber) -> bool {
        self.first_pending(peer) < self.backlog_end()
    }

    /// Returns the position of the first update in the backlog that `peer` has not acknowledged.
    fn first_pending(&self, peer: NodeNumber) -> u64 {
        match self.peer(peer) {
            Some(peer) => peer.acked.max(self.base),
            None => self.backlog_end(),
        }
    }

    /// Requests a full exchange with every peer and returns its number.
    pub(crate) fn exchange_with_all(&mut self) -> u64 {
        self.exchanges += 1;
        for peer in self.peers.values_mut() {
            peer.exchange_requested = self.exchanges;
        }
        self.exchanges
    }

    /// Requests a full exchange with one peer and returns its number.
    pub(crate) fn exchange_with(&mut self, peer: NodeNumber) -> u64 {
        self.exchanges += 1;
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.exchange_requested = self.exchanges;
        }
        self.exchanges
    }

    /// Returns `true` if every peer has completed its requested exchanges.
    pub(crate) fn all_exchanged(&self) -> bool {
        self.peers.values().all(|peer| !peer.needs_exchange())
    }

    /// Starts an exchange of the current state with `peer` and returns its number.
    pub(crate) fn start_exchange(&mut self, peer: NodeNumber) -> u64 {
        let end = self.backlog_end();
        let Some(peer) = self.peers.get_mut(&peer) else {
            return 0;
        };
        peer.exchanging = true;
        peer.acked = end;
        peer.exchange_requested
    }

    /// Ends the exchange with this number, which has succeeded.
    pub(crate) fn complete_exchange(&mut self, peer: NodeNumber, number: u64) {
        let Some(peer) = self.peers.get_mut(&peer) else { return };
        peer.exchanging = false;
        peer.exchange_done = peer.exchange_done.max(number);
    }

    /// Ends an exchange that has failed.
    pub(crate) fn abort_exchange(&mut self, peer: NodeNumber) {
        let Some(peer) = self.peers.get_mut(&peer) else { return };
        peer.exchanging = false;
    }

    /// Queues an update for every peer.
    pub(crate) fn push(&mut self, update: Update) {
        self.backlog_bytes += update.size();
        self.backlog.push_back(update);

        while self.backlog_bytes > MAX_BACKLOG_BYTES {
            self.pop_oldest();

            // An exchange that has not started yet will include the update.
            self.exchanges += 1;
            for peer in self.peers.values_mut().filter(|peer| peer.acked < self.base) {
                if peer.exchanging || !peer.needs_exchange() {
                    peer.exchange_requested = self.exchanges;
                }
            }
        }
    }

    fn pop_oldest(&mut self) {
        let update = self.backlog.pop_front().expect("the backlog should not be empty");
        self.backlog_bytes -= update.size();
        self.base += 1;
    }

    /// Returns the backlog position after the last update.
    pub(crate) fn backlog_end(&self) -> u64 {
        self.base + self.backlog.len() as u64
    }

    /// Returns up to `limit` updates that `peer` has not acknowledged, and the position after the last of them.
    pub(crate) fn pending(&self, peer: NodeNumber, limit: usize) -> (Vec<Update>, u64) {
        let from = self.first_pending(peer);
        let skip = (from - self.base) as usize;
        let updates: Vec<Update> = self.backlog.iter().skip(skip).take(limit).cloned().collect();
        let upto = from + updates.len() as u64;
        (updates, upto)
    }

    /// Records that `peer` has acknowledged all updates before `upto`, and removes the updates that every peer has
    /// acknowledged from the backlog.
    pub(crate) fn on_ack(&mut self, peer: NodeNumber, upto: u64) {
        if let Some(peer) = self.peers.get_mut(&peer) {
            peer.acked = peer.acked.max(upto);
        }

        // Any other peer will get these updates as part of the full state.
        let in_use = self
            .peers
            .values()
            .filter(|peer| peer.exchanging || !peer.needs_exchange());
        let keep = in_use
            .map(|peer| peer.acked)
            .min()
            .unwrap_or_else(|| self.backlog_end());

        while self.base < keep {
            self.pop_oldest();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: NodeNumber = NodeNumber(1);
    const B: NodeNumber = NodeNumber(2);

    fn update(n: u64) -> Update {
        let session = crate::kv::Session {
            sequence: n,
            response: crate::kv::Response::Written,
        };
        Update {
            write: None,
            session: Some((n, session)),
        }
    }

    fn exchanged() -> PeerTable {
        let mut peer_table = PeerTable::new([A, B].into_iter(), Duration::from_millis(100), Duration::ZERO);
        for peer in [A, B] {
            assert!(peer_table.peer(peer).unwrap().needs_exchange());
            let number = peer_table.start_exchange(peer);
            peer_table.complete_exchange(peer, number);
        }
        assert!(peer_table.all_exchanged());
        peer_table
    }

    #[test]
    fn updates_are_kept_until_all_peers_acknowledge() {
        let mut peer_table = exchanged();
        for n in 0..5 {
            peer_table.push(update(n));
        }

        peer_table.on_ack(A, 5);
        assert_eq!(peer_table.pending(A, 9).0.len(), 0);
        assert_eq!(peer_table.pending(B, 2), (vec![update(0), update(1)], 2));

        peer_table.on_ack(B, 2);
        assert_eq!(peer_table.pending(B, 9).0.len(), 3);
    }

    #[test]
    fn returning_peer_needs_a_full_exchange() {
        let mut peer_table = exchanged();
        peer_table.on_message(A, Duration::from_millis(99));
        assert!(peer_table.all_exchanged());
        assert!(peer_table.is_alive(A, Duration::from_millis(198)));
        assert!(!peer_table.is_alive(A, Duration::from_millis(199)));

        peer_table.on_message(A, Duration::from_millis(199));
        assert!(peer_table.peer(A).unwrap().needs_exchange());
        assert!(!peer_table.peer(B).unwrap().needs_exchange());

        peer_table.on_message(B, Duration::from_millis(99));
        peer_table.on_response(B, Duration::from_millis(100));
        assert!(
            peer_table.peer(B).unwrap().needs_exchange(),
            "a peer that sent messages but did not respond needs an exchange"
        );
    }

    #[test]
    fn peer_that_falls_behind_the_backlog_needs_a_full_exchange() {
        let mut peer_table = exchanged();
        let capacity = (MAX_BACKLOG_BYTES / update(0).size()) as u64;
        for n in 0..capacity {
            peer_table.push(update(n));
        }
        peer_table.on_ack(A, capacity);
        assert!(peer_table.all_exchanged());

        peer_table.push(update(capacity));
        assert_eq!(peer_table.backlog.len() as u64, capacity);
        assert!(!peer_table.needs_exchange(A));
        assert!(peer_table.needs_exchange(B));
    }

    #[test]
    fn updates_during_an_exchange_are_kept() {
        let mut peer_table = exchanged();
        peer_table.exchange_with(B);
        let number = peer_table.start_exchange(B);
        peer_table.push(update(1));
        peer_table.on_ack(A, 1);
        peer_table.complete_exchange(B, number);
        assert_eq!(peer_table.pending(B, 9), (vec![update(1)], 1));
    }

    #[test]
    fn older_exchange_does_not_satisfy_a_newer_request() {
        let mut peer_table = exchanged();
        peer_table.exchange_with(B);
        let older = peer_table.start_exchange(B);
        peer_table.exchange_with_all();
        peer_table.complete_exchange(B, older);
        assert!(peer_table.peer(B).unwrap().needs_exchange());
    }
}
