//! Patterns that lead to the states in which the rules of figure 2 of the Raft paper matter.
//!
//! They follow the votes and commits that nodes record. They decide an election by connecting only the intended winner
//! to a majority, and are meant for three nodes unless they say otherwise.

use super::{FaultGuard, MAX_ROUND_TRIPS, MAX_ROUND_TRIPS_MS, RESTART_MS, ROUND_TRIPS_MS, Steps};
use schism_faults::kinds::{Hold, Messages, OneWay, Partition};
use schism_faults::schedule::MessageChaos;
use schism_trace::{Event, EventKind, HostId, Role};
use std::time::Duration;

/// The number of requests in a backlog. Implementations commonly send at most 64 or 100 entries in one message.
const BACKLOG_REQUESTS: usize = 110;
/// The number of requests that followers store without the leader learning of it.
const UNACKNOWLEDGED_REQUESTS: usize = 12;
/// The candidate in the vote of a node that has entered a term without voting.
const NO_CANDIDATE: HostId = HostId::WORLD;

impl<'a> Steps<'a, '_> {
    /// Exposes a second vote in one term, and a candidate that does not follow the winner. Needs five nodes.
    pub(super) async fn rival_candidates(&mut self) -> Option<()> {
        let mut holds = Vec::new();
        for follower in self.context.other_members(self.leader) {
            holds.push(self.hold(follower));
        }

        // With pre-vote, the rivals campaign once the holds end, unless they hear from the leader again.
        let isolation = self.has_pre_vote().then(|| self.isolate(self.leader));
        if isolation.is_some() {
            self.wait_for_two_pre_votes().await?;
        } else {
            self.wait_for_two_candidates().await?;
        }

        drop(holds);
        self.context.wait_for_election(|_| true).await?;
        Some(())
    }

    /// Waits until two different nodes have become candidates.
    async fn wait_for_two_candidates(&self) -> Option<()> {
        let mut first = None;
        let is_rival = |event: &Event| {
            // Unlike a vote for itself, the role also shows a candidate in a pre-vote.
            let EventKind::Role {
                role: Role::Candidate, ..
            } = event.kind
            else {
                return None;
            };
            let first_candidate = *first.get_or_insert(event.host);
            (event.host != first_candidate).then_some(())
        };
        self.context
            .wait_for_event(self.context.election_wait() / 2, is_rival)
            .await
    }

    /// Waits until two followers that receive nothing have asked for pre-votes.
    async fn wait_for_two_pre_votes(&self) -> Option<()> {
        // Let them finish their responses to the leader.
        self.context.sleep(MAX_ROUND_TRIPS).await;

        let is_request = |event: &Event| {
            let is_to_leader = matches!(event.kind, EventKind::Send { to, .. } if to == self.leader);
            is_to_leader && !self.is_client(event.host)
        };
        let limit = self.context.election_wait() / 2;
        let first = self.context.wait_for_match(limit, is_request).await?;
        self.context
            .wait_for_match(limit, |event| is_request(event) && event.host != first)
            .await?;
        Some(())
    }

    /// Exposes a candidate that counts votes from an earlier term.
    pub(super) async fn stale_votes(&mut self) -> Option<()> {
        if self.has_pre_vote() {
            return self.stale_votes_with_pre_vote().await;
        }

        let _isolation = self.isolate(self.leader);
        loop {
            let candidate = self.wait_for_campaign(|node| node != self.leader).await?;
            let holds = self.hold_responses(candidate).await;

            // After a split vote, try the next campaign.
            let voter = self.wait_for_vote(candidate, MAX_ROUND_TRIPS, |_| true).await;
            if voter.is_some() {
                self.wait_for_campaign(|node| node == candidate).await?;
                drop(holds);
                self.context.wait_for_new_leader(self.leader).await?;
                return Some(());
            }
        }
    }

    /// Like [`Self::stale_votes`], but the third node grants the pre-vote for the second campaign.
    async fn stale_votes_with_pre_vote(&self) -> Option<()> {
        let mut third = self.leader;
        let mut third_faults = vec![self.isolate(third)];
        let mut candidate = self.wait_for_campaign(|node| node != third).await?;
        loop {
            let voter = self.other_than([candidate, third]);
            let holds = self.hold_responses(candidate).await;
            let voter_faults = vec![self.hold_between(candidate, voter), self.partition(third, voter)];
            self.let_new_faults_start().await;
            drop(third_faults);

            // The candidate times out before it reaches the third node, whose vote would elect it.
            self.context.sleep(self.context.schedule.failover()).await;
            drop(holds);
            let next = self.wait_for_campaign(|node| node != voter).await?;
            if next == candidate {
                drop(voter_faults);
                self.context.wait_for_election(|_| true).await?;
                return Some(());
            }

            // The third node was faster or has the longer log, so try its campaign.
            (candidate, third, third_faults) = (next, voter, voter_faults);
        }
    }

    /// Exposes a candidate that counts a duplicated vote twice. Needs five nodes.
    pub(super) async fn duplicate_votes(&mut self) -> Option<()> {
        let _isolation = self.isolate(self.leader);
        let nodes: Vec<_> = self.context.topology.node_ids().map(|node| self.target(node)).collect();
        let chaos = MessageChaos {
            duplicate_ppm: 1_000_000,
            reorder_ms: MAX_ROUND_TRIPS_MS / 2,
            ..MessageChaos::NONE
        };
        let _duplicates = self.context.inject(Messages::between(nodes.clone(), nodes, chaos));

        let candidate = self.wait_for_campaign(|node| node != self.leader).await?;
        let voter = self
            .wait_for_vote(candidate, MAX_ROUND_TRIPS, |node| node != candidate)
            .await?;

        // With only this voter, the candidate has a majority only if it counts the duplicate.
        let _partition = self.isolate_except(candidate, voter);
        self.context.sleep(2 * MAX_ROUND_TRIPS).await;
        Some(())
    }

    /// Exposes a vote for a request from an earlier term. Needs five nodes.
    pub(super) async fn stale_vote_request(&mut self) -> Option<()> {
        // The pause keeps the voter's term and log behind during two elections.
        let voter = self.any_follower();
        let voter_pause = self.pause(voter);
        let voter_hold = self.hold(voter);

        // First election: the winner's vote request to the voter is held.
        let old_leader_isolation = self.isolate(self.leader);
        let first_winner = self.context.wait_for_new_leader(self.leader).await?;

        // Second election: that request stays held, and neither the first winner nor the voter takes part.
        let held_request = self.hold_between(first_winner, voter);
        let _first_winner_isolation = self.isolate_except(first_winner, voter);
        let voter_isolation = self.isolate_except(voter, first_winner);
        self.let_new_faults_start().await;
        drop(voter_hold);
        drop(old_leader_isolation);
        self.context.wait_for_new_leader(first_winner).await?;

        // The voter learns of the second term without voting in it.
        drop(voter_pause);
        drop(voter_isolation);
        self.wait_for_vote(NO_CANDIDATE, self.context.election_wait(), |node| node == voter)
            .await?;

        // Only now does it receive the request from the first election.
        let _voter_isolation = self.isolate_except(voter, first_winner);
        drop(held_request);
        self.context.sleep(MAX_ROUND_TRIPS).await;
        Some(())
    }

    /// Exposes a leader that counts acknowledgements from an earlier term, or keeps its `matchIndex`.
    pub(super) async fn stale_acks(&mut self) -> Option<()> {
        let (leader, follower) = self.context.wait_for_peer_message(Some(self.leader)).await?;
        self.let_message_arrive(leader, follower).await;
        let _hold = self.hold_between(leader, follower);
        let voter = self.other_than([leader, follower]);

        // The voter's new term deposes the leader, whose longer log then wins it the next election.
        let _separation = self.raise_term(voter, leader, follower).await?;
        self.context.wait_for_election(|node| node == leader).await?;
        Some(())
    }

    /// Keeps `voter` from `leader` until it is in a later term, which no node wins. Returns the fault that then keeps it
    /// from `follower`.
    async fn raise_term(&mut self, voter: HostId, leader: HostId, follower: HostId) -> Option<FaultGuard<'a>> {
        if self.has_pre_vote() {
            let _partition = self.partition(leader, voter);
            self.wait_for_campaign(|node| node == voter || node == follower).await?;
            self.let_message_arrive(follower, voter).await;
            return Some(self.hold_between(voter, follower));
        }

        let partition = self.partition(voter, follower);
        let _isolation = self.isolate(voter);
        self.wait_for_campaign(|node| node == voter).await?;
        self.sleep_random(ROUND_TRIPS_MS).await;
        Some(partition)
    }

    /// Exposes a vote for a candidate whose log has the same last term but is shorter.
    pub(super) async fn lagging_candidate(&mut self) -> Option<()> {
        if self.has_pre_vote() {
            return self.lagging_candidate_with_pre_vote().await;
        }

        let follower = self.any_follower();
        let _partition = self.partition(self.leader, follower);
        self.wait_for_campaign(|node| node == follower).await?;
        self.context.sleep(MAX_ROUND_TRIPS).await;
        Some(())
    }

    /// Like [`Self::lagging_candidate`], but the voter's log grows only after it has granted the pre-vote.
    async fn lagging_candidate_with_pre_vote(&self) -> Option<()> {
        let leader_hold = self.hold(self.leader);
        let candidate = self.wait_for_campaign(|node| node != self.leader).await?;
        let voter = self.other_than([self.leader, candidate]);

        // The leader's entries overtake the request for a vote.
        let _candidate_hold = self.hold_between(self.leader, candidate);
        let held_request = self.hold_between(candidate, voter);
        self.let_new_faults_start().await;
        drop(leader_hold);
        self.context.sleep(MAX_ROUND_TRIPS).await;

        // A voter may ignore requests while it has a leader.
        let _partition = self.partition(self.leader, voter);
        self.context.sleep(self.context.schedule.failover()).await;
        drop(held_request);
        self.context.sleep(MAX_ROUND_TRIPS).await;
        Some(())
    }

    /// Exposes mistakes in rejecting a deposed leader, in stepping down, in comparing logs, and in repairing them.
    pub(super) async fn divergent_logs(&mut self) -> Option<()> {
        let old = self.leader;
        let (new, faults) = self.depose_with_long_log().await?;
        let _partition = self.partition(old, new);
        self.let_new_faults_start().await;

        // The old leader's entries reach a follower, from which it learns of the new term and then asks for a vote.
        drop(faults);
        self.wait_for_campaign(|node| node == old).await?;
        self.context.sleep(MAX_ROUND_TRIPS).await;
        Some(())
    }

    /// Exposes a vote for a longer log with an older last term, even if voters ignore requests while they have a leader.
    pub(super) async fn long_log_candidate(&mut self) -> Option<()> {
        let old = self.leader;
        let (new, old_leader_faults) = self.depose_with_long_log().await?;
        let voter = self.other_than([old, new]);

        // The new leader is cut off. The old one returns with its longer log, and learns of the new term.
        let _isolation = self.isolate(new);
        self.let_new_faults_start().await;
        drop(old_leader_faults);
        self.context.sleep(MAX_ROUND_TRIPS).await;

        // A voter that has just campaigned in vain has no leader, and is unlikely to be the next to time out.
        let partition = self.partition(old, voter);
        let is_campaign =
            |event: &Event| event.host == voter && matches!(event.kind, EventKind::Send { to, .. } if to == new);
        self.context
            .wait_for_match(self.context.election_wait(), is_campaign)
            .await?;

        // The old leader can now ask for that voter's vote.
        drop(partition);
        self.context.wait_for_new_leader(new).await?;
        Some(())
    }

    /// Exposes a leader that commits entries of an earlier term by counting their replicas. The backlog exceeds a
    /// batch, so that the voter acknowledges old entries before it receives one of the current term.
    pub(super) async fn old_term_backlog(&mut self) -> Option<()> {
        let first = self.leader;
        // Collecting the requests beforehand works even if an isolated leader steps down.
        let hold = self.context.inject(Hold {
            a: vec![self.target(first)],
            b: self.client_targets(),
        });
        let is_held_request = |event: &Event| matches!(event.kind, EventKind::Hold { to, .. } if to == first);
        self.wait_for_requests(BACKLOG_REQUESTS, is_held_request).await;

        // (a) Only the first leader has the backlog.
        let isolation = self.isolate(first);
        drop(hold);

        // (b) Only the rival has the entries of its term.
        let rival = self.context.wait_for_new_leader(first).await?;
        let rival_isolation = self.isolate(rival);

        // (c) The first leader returns and replicates a part of the backlog.
        drop(isolation);
        self.context.wait_for_election(|node| node == first).await?;
        self.wait_for_commit_by(first).await?;

        // (d) Unless that commit included an entry of the current term, the rival can win and overwrite the backlog.
        let _isolation = self.isolate(first);
        drop(rival_isolation);
        self.context.wait_for_new_leader(first).await?;
        Some(())
    }

    /// Exposes entries or terms that a leader or a follower counts as stored before they are durable.
    pub(super) async fn power_loss_after_commit(&mut self) -> Option<()> {
        let crash = self.crash(self.leader);
        let new = self.context.wait_for_new_leader(self.leader).await?;

        let _isolation = self.isolate(self.other_than([self.leader, new]));
        drop(crash);
        self.wait_for_commit_by(new).await?;
        if self.sampler.one_in(2) {
            self.wait_for_commit_by(new).await;
        }

        let _losses = self.power_off_all(self.context.topology.node_ids().collect(), None);
        self.sleep_random(RESTART_MS).await;
        Some(())
    }

    /// Exposes deleted entries that remain on disk, and so reappear after newer ones.
    pub(super) async fn power_loss_after_truncation(&mut self) -> Option<()> {
        let old = self.leader;
        let isolation = self.isolate(old);
        let new = self.context.wait_for_new_leader(old).await?;
        self.wait_for_commit_by(new).await;

        drop(isolation);
        let is_truncation = |event: &Event| event.host == old && matches!(event.kind, EventKind::Truncate { .. });
        self.context
            .wait_for_match(self.context.election_wait(), is_truncation)
            .await?;
        self.context.wait_for_peer_message(Some(old)).await;

        let _loss = self.power_off(old, None);
        self.sleep_random(RESTART_MS).await;
        Some(())
    }

    /// Waits until the faults that were just injected are active. Within an instant, faults end before others start, so
    /// replacing a fault without this wait would release the messages that it holds.
    async fn let_new_faults_start(&self) {
        self.context.sleep(Duration::from_millis(1)).await;
    }

    /// Lets the leader collect entries that it cannot commit, and waits until a successor has committed an entry. Returns
    /// the successor, and the faults that keep the old leader from learning of it.
    async fn depose_with_long_log(&self) -> Option<(HostId, [FaultGuard<'a>; 2])> {
        let old = self.leader;
        let loss = self.context.inject(OneWay {
            from: self.peer_targets(old),
            to: vec![self.target(old)],
        });
        let is_request = |event: &Event| match event.kind {
            EventKind::Deliver { from, .. } => event.host == old && self.is_client(from),
            _ => false,
        };
        self.wait_for_requests(UNACKNOWLEDGED_REQUESTS, is_request).await;

        let hold = self.hold(old);
        let new = self.context.wait_for_new_leader(old).await?;
        self.wait_for_commit_by(new).await;
        Some((new, [loss, hold]))
    }

    /// Returns whether the run's first campaign followed a message from another node. Such nodes never campaign while they
    /// are cut off.
    fn has_pre_vote(&self) -> bool {
        let sim_state = &self.context.sim_state;
        sim_state.recorder().with_events_since(0, |events| {
            let is_campaign =
                |event: &Event| matches!(event.kind, EventKind::Vote { candidate, .. } if candidate == event.host);
            let Some(first) = events.iter().position(is_campaign) else {
                return false;
            };

            let campaign = &events[first];
            events[..first].iter().any(|event| {
                let is_from_node = matches!(event.kind, EventKind::Deliver { from, .. } if sim_state.is_node(from));
                is_from_node && event.host == campaign.host && campaign.time <= event.time + MAX_ROUND_TRIPS
            })
        })
    }

    /// Waits until a node for which `is_wanted` holds has voted for itself and sent its first request.
    async fn wait_for_campaign(&self, is_wanted: impl Fn(HostId) -> bool) -> Option<HostId> {
        let mut candidate = None;
        let select = |event: &Event| match event.kind {
            EventKind::Vote {
                candidate: vote,
                committed: false,
                ..
            } if vote == event.host && is_wanted(vote) => {
                candidate = candidate.or(Some(vote));
                None
            }
            EventKind::Send { to, .. } if !self.is_client(to) => candidate.filter(|node| *node == event.host),
            _ => None,
        };
        self.context.wait_for_event(self.context.election_wait(), select).await
    }

    /// Waits until a node for which `is_wanted` holds votes for `candidate`, and returns that node.
    async fn wait_for_vote(
        &self,
        candidate: HostId,
        limit: Duration,
        is_wanted: impl Fn(HostId) -> bool,
    ) -> Option<HostId> {
        let is_vote = |kind| matches!(kind, EventKind::Vote { candidate: vote, .. } if vote == candidate);
        self.context
            .wait_for_match(limit, |event| is_vote(event.kind) && is_wanted(event.host))
            .await
    }

    async fn wait_for_commit_by(&self, node: HostId) -> Option<()> {
        let is_commit = |event: &Event| event.host == node && matches!(event.kind, EventKind::Commit { .. });
        self.context
            .wait_for_match(self.context.election_wait(), is_commit)
            .await?;
        Some(())
    }

    /// Waits for `count` events that concern client requests, but not for so long that the clients give up.
    async fn wait_for_requests(&self, mut count: usize, is_counted: impl Fn(&Event) -> bool) {
        let select = |event: &Event| {
            if is_counted(event) {
                count = count.saturating_sub(1);
            }
            (count == 0).then_some(())
        };
        self.context
            .wait_for_event(self.context.schedule.attempt_timeout() / 2, select)
            .await;
    }

    fn is_client(&self, host: HostId) -> bool {
        self.context.topology.all_clients().contains(host)
    }

    fn other_than(&self, nodes: [HostId; 2]) -> HostId {
        self.context
            .topology
            .member_nodes()
            .iter()
            .find(|node| !nodes.contains(node))
            .expect("patterns need three members")
    }

    fn hold_between(&self, a: HostId, b: HostId) -> FaultGuard<'a> {
        self.context.inject(Hold {
            a: vec![self.target(a)],
            b: vec![self.target(b)],
        })
    }

    fn isolate_except(&self, node: HostId, peer: HostId) -> FaultGuard<'a> {
        let others = self.context.peers(node).into_iter().filter(|other| *other != peer);
        let groups = vec![
            vec![self.target(node)],
            others.map(|other| self.target(other)).collect(),
        ];
        self.context.inject(Partition { groups })
    }

    fn partition(&self, a: HostId, b: HostId) -> FaultGuard<'a> {
        self.context.inject(Partition {
            groups: vec![vec![self.target(a)], vec![self.target(b)]],
        })
    }
}
