//! The steps of each [`FaultPattern`], with the bugs that it exposes.
//!
//! A fault lasts until its guard is dropped. A pattern ends early, and returns `None`, if the cluster does not react.
//! No fixed pattern does anything that a correct service need not tolerate: disks keep what was synced, and clocks are
//! right.

mod operator;
mod raft_rules;
mod random_sequence;

use super::pattern_context::{FaultGuard, PatternContext, RESOLUTION};
use schism_faults::kinds::{Crash, DiskErrors, Hold, Isolate, Latency, Messages, OneWay, Pause, PowerLoss, SlowDisk};
use schism_faults::pattern::FaultPattern;
use schism_faults::sampler::FaultParameterSampler;
use schism_faults::schedule::{MessageChaos, Target};
use schism_trace::{Event, EventKind, HostId};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::time::Duration;

/// The range of the downtime of a node that a supervisor restarts immediately, in milliseconds.
const RESTART_MS: [u64; 2] = [MIN_RESTART_MS, 60];
const MIN_RESTART_MS: u64 = 10;

/// The range of the time for which clients can observe a state before the pattern continues, in milliseconds.
const OBSERVATION_MS: [u64; 2] = [MIN_OBSERVATION_MS, MAX_OBSERVATION_MS];
const MIN_OBSERVATION_MS: u64 = 100;
const MAX_OBSERVATION_MS: u64 = 400;

/// The range of a delay that lets a few messages pass, in milliseconds.
const ROUND_TRIPS_MS: [u64; 2] = [0, MAX_ROUND_TRIPS_MS];
const MAX_ROUND_TRIPS_MS: u64 = 50;
/// The time within which a few messages have passed.
const MAX_ROUND_TRIPS: Duration = Duration::from_millis(MAX_ROUND_TRIPS_MS);

/// Runs `pattern` on a cluster that `leader` leads.
pub(super) async fn run(
    pattern: FaultPattern,
    context: &PatternContext,
    leader: HostId,
    sampler: &mut FaultParameterSampler<'_>,
) {
    let mut steps = Steps {
        context,
        leader,
        sampler,
    };

    // Without the boxes, all patterns are inlined into one function, which is slow to optimize.
    let future: Pin<Box<dyn Future<Output = Option<()>>>> = match pattern {
        FaultPattern::StaleLeader => Box::pin(steps.stale_leader()),
        FaultPattern::VoterRestart => Box::pin(steps.voter_restart()),
        FaultPattern::DelayedVotes => Box::pin(steps.delayed_votes()),
        FaultPattern::LeaderChurn => Box::pin(steps.leader_churn()),
        FaultPattern::LaggingFollower => Box::pin(steps.lagging_follower()),
        FaultPattern::StalledCommit => Box::pin(steps.stalled_commit()),
        FaultPattern::LostResponses => Box::pin(steps.lost_responses()),
        FaultPattern::ReorderedMessages => Box::pin(steps.reordered_messages()),
        FaultPattern::CrashDuringRequest => Box::pin(steps.crash_during_request()),
        FaultPattern::PowerLossAfterAck => Box::pin(steps.power_loss_after_ack()),
        FaultPattern::PowerLossDuringWrite => Box::pin(steps.power_loss_during_write()),
        FaultPattern::PowerLossAfterDiskFault => Box::pin(steps.power_loss_after_disk_fault()),
        FaultPattern::LateMessages => Box::pin(steps.late_messages()),
        FaultPattern::LongAbsence => Box::pin(steps.long_absence()),
        FaultPattern::LostPeerResponses => Box::pin(steps.lost_peer_responses()),
        FaultPattern::RandomSequence => Box::pin(steps.random_sequence()),
        FaultPattern::RivalCandidates => Box::pin(steps.rival_candidates()),
        FaultPattern::StaleVotes => Box::pin(steps.stale_votes()),
        FaultPattern::DuplicateVotes => Box::pin(steps.duplicate_votes()),
        FaultPattern::StaleVoteRequest => Box::pin(steps.stale_vote_request()),
        FaultPattern::StaleAcks => Box::pin(steps.stale_acks()),
        FaultPattern::LaggingCandidate => Box::pin(steps.lagging_candidate()),
        FaultPattern::DivergentLogs => Box::pin(steps.divergent_logs()),
        FaultPattern::LongLogCandidate => Box::pin(steps.long_log_candidate()),
        FaultPattern::OldTermBacklog => Box::pin(steps.old_term_backlog()),
        FaultPattern::PowerLossAfterCommit => Box::pin(steps.power_loss_after_commit()),
        FaultPattern::PowerLossAfterTruncation => Box::pin(steps.power_loss_after_truncation()),
        FaultPattern::FaultDuringCommand => Box::pin(steps.fault_during_command()),
        FaultPattern::ProcessOutage => Box::pin(steps.process_outage()),
    };
    future.await;
}

/// How long a new leader works before it is isolated.
#[derive(Clone, Copy)]
enum Tenure {
    Zero,
    UntilFirstWrite,
    RoundTrips,
    SeveralWrites,
}

struct Steps<'a, 'b> {
    context: &'a PatternContext,
    /// The leader at the start of the pattern.
    leader: HostId,
    sampler: &'a mut FaultParameterSampler<'b>,
}

// The patterns.
impl Steps<'_, '_> {
    /// Exposes reads and acknowledgements without a quorum, and leases that last too long.
    async fn stale_leader(&mut self) -> Option<()> {
        // A paused leader cannot step down, and finds old responses from its followers when it resumes.
        self.context.wait_for_peer_message(Some(self.leader)).await;
        let pause = self.pause(self.leader);
        self.context.sleep(MAX_ROUND_TRIPS).await;

        let _isolation = self.isolate(self.leader);
        self.context.wait_for_write_ack(Some(self.leader)).await;
        self.sleep_scaled([0, MIN_OBSERVATION_MS]).await;

        drop(pause);
        self.context.sleep(self.context.schedule.attempt_timeout()).await;
        Some(())
    }

    /// Exposes a term or a vote that is not durable. The old leader is down during the election, so its next campaign
    /// is for the term that the winner already holds.
    async fn voter_restart(&mut self) -> Option<()> {
        let old_leader_crash = self.crash(self.leader);
        let winner = if self.context.has_roles() {
            self.context.wait_for_new_leader(self.leader).await?
        } else {
            // Without reported roles, assume that the first candidate to get a response wins.
            let (candidate, voter) = self.wait_for_vote_request().await?;
            self.context.wait_for_peer_message(Some(voter)).await?;
            self.let_message_arrive(voter, candidate).await;
            candidate
        };

        // Cut off the winner, and restart its voters.
        let winner_hold = self.hold(winner);
        let mut voters = self.context.other_members(winner);
        voters.retain(|node| *node != self.leader);
        let voter_outages = self.power_off_all(voters, None);
        self.sleep_random(RESTART_MS).await;

        // If the old leader connected to a voter without power, TCP would retry only after its first campaign.
        drop(voter_outages);
        drop(old_leader_crash);

        // Voters that have forgotten their votes now elect a node other than the winner.
        let successor = self.context.wait_for_write_ack(Some(winner)).await?;
        self.sleep_scaled(OBSERVATION_MS).await;

        // If the winner still counts as leader, let clients see its state.
        let _isolation = self.isolate(successor);
        drop(winner_hold);
        self.sleep_scaled(OBSERVATION_MS).await;
        Some(())
    }

    /// Exposes a candidate that accepts responses from an earlier term.
    async fn delayed_votes(&mut self) -> Option<()> {
        let crash = self.crash(self.leader);
        let (candidate, _) = self.wait_for_vote_request().await?;

        let _holds = self.hold_responses(candidate).await;
        drop(crash);
        self.context.wait_for_new_leader(candidate).await?;
        Some(())
    }

    /// Exposes mistakes in comparing, repairing and committing logs that diverge, and reads by a leader that has not
    /// yet committed an entry.
    async fn leader_churn(&mut self) -> Option<()> {
        let mut leader = self.leader;
        let mut _isolation = self.isolate(leader);

        let has_longer_log = self.sampler.one_in(2);
        if has_longer_log {
            // Delay the election, so that the old leader collects more entries than its successor will.
            let _hold = self.hold(self.context.other_members(leader)[0]);
            self.context.sleep(self.context.schedule.attempt_timeout()).await;
        }

        let rounds = self.sampler.uniform_between(1, 3);
        for round in 0..rounds {
            let old = leader;
            leader = self.context.wait_for_new_leader(old).await?;

            let sampled_tenure = self.sample_tenure();
            // The longer log must replace several acknowledged writes, because the first are retries of its own.
            let tenure = if has_longer_log && round == 0 {
                Tenure::SeveralWrites
            } else {
                sampled_tenure
            };
            self.wait_for_tenure(tenure, old).await;

            // The assignment also ends the isolation of the previous leader.
            _isolation = self.isolate(leader);
        }

        self.context.wait_for_new_leader(leader).await?;
        Some(())
    }

    fn sample_tenure(&mut self) -> Tenure {
        match self.sampler.uniform_between(1, 4) {
            1 => Tenure::Zero,
            2 | 3 if self.context.has_roles() => Tenure::UntilFirstWrite,
            _ => Tenure::RoundTrips,
        }
    }

    /// Lets the successor of the leader `old` work for `tenure`.
    async fn wait_for_tenure(&mut self, tenure: Tenure, old: HostId) {
        match tenure {
            Tenure::Zero => {}
            Tenure::UntilFirstWrite => {
                self.context.wait_for_write_ack(Some(old)).await;
            }
            Tenure::RoundTrips => self.sleep_scaled(ROUND_TRIPS_MS).await,
            Tenure::SeveralWrites => {
                self.context.wait_for_write_ack(Some(old)).await;
                self.sleep_scaled([MAX_ROUND_TRIPS_MS, MAX_OBSERVATION_MS / 2]).await;
            }
        }
    }

    /// Exposes the election of a node that lacks committed writes.
    async fn lagging_follower(&mut self) -> Option<()> {
        let follower = self.any_follower();
        let lag = if self.sampler.one_in(2) {
            self.isolate(follower)
        } else {
            self.crash(follower)
        };
        self.sleep_scaled(OBSERVATION_MS).await;
        self.context.wait_for_write_ack(None).await;

        let _isolation = self.isolate(self.leader);
        drop(lag);
        self.context.wait_for_new_leader(self.leader).await?;
        Some(())
    }

    /// Exposes retries that take effect twice, and responses that reach the wrong request.
    async fn stalled_commit(&mut self) -> Option<()> {
        let _loss = self.context.inject(OneWay {
            from: self.peer_targets(self.leader),
            to: vec![self.target(self.leader)],
        });
        let timeout_ms = self.context.schedule.attempt_timeout_ms;
        self.sleep_random([timeout_ms * 3 / 2, timeout_ms * 5 / 2]).await;
        Some(())
    }

    /// Exposes deduplication that is missing, or that does not survive a restart or a change of leader. The other
    /// clients observe the first attempt in the meantime.
    async fn lost_responses(&mut self) -> Option<()> {
        let client = self.context.wait_for_request(self.leader).await?;
        let _loss = self.context.inject(OneWay {
            from: vec![self.target(self.leader)],
            to: vec![self.target(client)],
        });
        let timeout_ms = self.context.schedule.attempt_timeout_ms;
        self.sleep_random([timeout_ms, 2 * timeout_ms]).await;

        let _crash = if self.sampler.one_in(2) {
            Some(self.crash(self.leader))
        } else {
            None
        };
        self.sleep_random(RESTART_MS).await;
        Some(())
    }

    /// Exposes an old message that undoes a newer one. The crash makes the followers' state visible.
    async fn reordered_messages(&mut self) -> Option<()> {
        let reorder_ms = self
            .sampler
            .uniform_between(20, 20 + 2 * self.context.schedule.attempt_timeout_ms);
        let reordering = MessageChaos {
            reorder_ppm: 100_000,
            reorder_ms,
            ..MessageChaos::NONE
        };

        // Each fault lasts until its guard is dropped, at the end of the pattern.
        let _delays = self.context.inject(Messages::all(reordering));

        // Clients' requests are not duplicated, because a service that is not idempotent need not tolerate that.
        let all_nodes = [self.peer_targets(self.leader), vec![self.target(self.leader)]].concat();
        let reordering_and_duplication = MessageChaos {
            duplicate_ppm: 200_000,
            ..reordering
        };
        let _duplicates = self
            .context
            .inject(Messages::between(all_nodes, Vec::new(), reordering_and_duplication));

        self.sleep_random([reorder_ms, reorder_ms + MAX_OBSERVATION_MS]).await;
        self.context.wait_for_write_ack(None).await;

        let _crash = self.crash(self.leader);
        self.sleep_scaled(OBSERVATION_MS).await;
        Some(())
    }

    /// Exposes a deposed leader that takes an old message for a response to a new one. Until the delayed news of its
    /// successor arrive, it hears from its followers as if it still led.
    async fn late_messages(&mut self) -> Option<()> {
        let failover_ms = self.context.schedule.failover_ms;
        let follower = self.sampler.choose(&self.context.other_members(self.leader));

        // Wait for a request, three times in four at the follower, and then for the leader's next message.
        let contact = self.sampler.choose(&[follower, follower, follower, self.leader]);
        self.context.wait_for_request(contact).await;
        self.context.wait_for_peer_message(Some(self.leader)).await?;

        // The delay exceeds a failover, so that a successor is elected before the messages arrive.
        let delay_ms = self.sampler.uniform_between(failover_ms * 5 / 4, failover_ms * 2);
        let _delays = self.delay_leader_links(delay_ms, follower);

        // A paused leader cannot step down. Without clients, it also has no backlog of requests when it resumes.
        let pause = self.pause(self.leader);
        let partition = if self.sampler.one_in(2) {
            Some(self.context.inject(OneWay {
                from: self.client_targets(),
                to: vec![self.target(self.leader)],
            }))
        } else {
            None
        };
        self.context.sleep(Duration::from_millis(delay_ms)).await;

        drop(pause);
        drop(partition);
        self.context.sleep(self.context.schedule.failover()).await;
        Some(())
    }

    /// Exposes mistakes in sending and restoring snapshots. Clients see a node's state only once it leads.
    async fn long_absence(&mut self) -> Option<()> {
        let context = self.context;
        let failover_ms = context.schedule.failover_ms;

        // A follower falls far behind, and then catches up.
        let follower = self.sampler.choose(&context.other_members(self.leader));
        let absence = self.isolate(follower);
        self.sleep_random([failover_ms, 4 * failover_ms]).await;

        drop(absence);
        self.sleep_random([failover_ms / 2, failover_ms]).await;
        context.wait_for_write_ack(None).await?;
        let leader = context.sim_state.recorder().leader()?;
        if leader == follower {
            return None;
        }

        // As many nodes as the cluster can spare miss a write, and so cannot be elected.
        let others = context
            .other_members(leader)
            .into_iter()
            .filter(|node| *node != follower);
        let spare_count = (context.topology.member_nodes().len() - 1) / 2;
        let mut lags = Vec::new();
        for node in others.take(spare_count) {
            lags.push(self.isolate(node));
        }
        self.sleep_scaled(OBSERVATION_MS).await;
        context.wait_for_write_ack(None).await;

        // Force an election, which the follower can now win.
        let _isolation = self.isolate(leader);
        drop(lags);
        context.wait_for_new_leader(leader).await?;
        Some(())
    }

    /// Exposes a node that forwards a request again although the leader has executed it.
    async fn lost_peer_responses(&mut self) -> Option<()> {
        let context = self.context;
        let failover_ms = context.schedule.failover_ms;

        let follower = self.sampler.choose(&context.other_members(self.leader));
        context.wait_for_request(follower).await?;
        context.wait_for_peer_message(Some(follower)).await?;

        let _loss = context.inject(OneWay {
            from: vec![self.target(self.leader)],
            to: vec![self.target(follower)],
        });
        self.sleep_random([failover_ms / 4, failover_ms * 3 / 2]).await;
        Some(())
    }

    /// Exposes requests that are applied in part, or again after a restart.
    async fn crash_during_request(&mut self) -> Option<()> {
        self.context.wait_for_request(self.leader).await;
        if self.sampler.one_in(3) {
            self.sleep_scaled(ROUND_TRIPS_MS).await;
        }

        let _crash = self.crash(self.leader);
        self.sleep_random(RESTART_MS).await;
        Some(())
    }

    /// Exposes acknowledgements of writes that are not durable.
    async fn power_loss_after_ack(&mut self) -> Option<()> {
        // A response that is still in flight leaves the least time for a late sync, but it may belong to a read.
        if self.sampler.one_in(2) {
            self.context.wait_for_response(self.leader).await;
        } else {
            self.context.wait_for_write_ack(None).await;
        }

        self.power_cycle(Vec::new()).await
    }

    /// Exposes a sync that is not awaited, or whose timeout or error is ignored. Only a power loss shows what such a sync
    /// has left on the disk (Rebello et al., "Can Applications Recover from fsync Failures?", USENIX ATC 2020).
    async fn power_loss_after_disk_fault(&mut self) -> Option<()> {
        let is_slow = self.sampler.one_in(2);
        let at_operation = Some(self.sampler.uniform_between(1, 3));
        let extra_ms = self.sampler.log_uniform_in([
            MIN_RESTART_MS,
            MIN_RESTART_MS + self.context.schedule.attempt_timeout_ms,
        ]);

        let mut faults = Vec::new();
        for node in self.context.topology.node_ids() {
            let target = self.target(node);
            let fault = if is_slow {
                self.context.inject(SlowDisk { target, extra_ms })
            } else {
                let mut errors = DiskErrors::new(target);
                errors.at_operation = at_operation;
                self.context.inject(errors)
            };
            faults.push(fault);
        }

        // The first acknowledgement may belong to a write from before the fault.
        for _ in 0..self.sampler.uniform_between(1, 2) {
            self.context.wait_for_write_ack(None).await;
        }

        self.power_cycle(faults).await
    }

    /// Exposes recovery that cannot handle a torn write, and a reply that is sent just before its sync.
    async fn power_loss_during_write(&mut self) -> Option<()> {
        let mut nodes = self.context.peers(self.leader);
        // If the leader keeps running, it can act on the followers' last replies.
        let includes_leader = self.sampler.one_in(2);
        if includes_leader || nodes.is_empty() {
            nodes.push(self.leader);
        }

        // Choose the disk operation at which the power fails. The first is a write. Its sync is usually the second, but
        // a record may take several writes.
        let operation = if self.sampler.one_in(3) {
            self.sampler.uniform_between(3, 4)
        } else {
            2
        };
        let losses = self.power_off_all(nodes, Some(operation));

        let timeout = self.context.schedule.attempt_timeout();
        let is_power_off = |event: &Event| matches!(event.kind, EventKind::PowerOff { .. });
        self.context.wait_for_match(timeout, is_power_off).await?;
        self.sleep_scaled([MAX_ROUND_TRIPS_MS / 2, MAX_ROUND_TRIPS_MS]).await;

        self.power_cycle(losses).await
    }
}

// The steps that patterns share.
impl<'a> Steps<'a, '_> {
    /// Takes power from all nodes, and then restores it and ends the `earlier` faults. In half of the cases the leader
    /// returns only after it has been replaced, so that its disk cannot make up for the others.
    async fn power_cycle(&mut self, earlier: Vec<FaultGuard<'a>>) -> Option<()> {
        let _leader = self.power_off(self.leader, None);
        let followers = self.power_off_all(self.context.peers(self.leader), None);
        self.sleep_random(RESTART_MS).await;

        drop(earlier);
        drop(followers);
        if self.sampler.one_in(2) {
            self.context.wait_for_new_leader(self.leader).await?;
        }
        Some(())
    }

    /// Delays each link of the leader by at least `delay_ms`. The follower `fastest` is heard first, so that its retries
    /// overtake the responses of the others.
    fn delay_leader_links(&mut self, delay_ms: u64, fastest: HostId) -> Vec<FaultGuard<'a>> {
        let max_lag_ms = self.context.schedule.failover_ms * 3 / 4;

        let mut delays = Vec::new();
        for peer in self.context.peers(self.leader) {
            let lag_ms = self.sampler.uniform_between(0, max_lag_ms);
            let delay = self.context.inject(Latency {
                a: vec![self.target(self.leader)],
                b: vec![self.target(peer)],
                extra_ms: if peer == fastest { delay_ms } else { delay_ms + lag_ms },
            });
            delays.push(delay);
        }

        delays
    }

    /// Waits until a request for a vote is probably in flight, and returns the candidate and the voter. Followers are
    /// silent while the leader is down, so the first message is such a request, or the third if there is a pre-vote.
    async fn wait_for_vote_request(&mut self) -> Option<(HostId, HostId)> {
        let (candidate, voter) = self.context.wait_for_peer_message(None).await?;
        if self.sampler.one_in(3) {
            self.context.wait_for_peer_message(Some(voter)).await?;
            self.context.wait_for_peer_message(Some(candidate)).await?;
        }
        Some((candidate, voter))
    }

    async fn sleep_random(&mut self, range_ms: [u64; 2]) {
        self.context.sleep(self.sampler.duration_in(range_ms)).await;
    }

    /// Like [`Self::sleep_random`], for a range that suits a system whose responses take a few round trips.
    async fn sleep_scaled(&mut self, range_ms: [u64; 2]) {
        let duration_ms = self.sampler.uniform_in(range_ms) * self.context.schedule.time_scale;
        self.context.sleep(Duration::from_millis(duration_ms)).await;
    }

    fn any_node(&mut self) -> HostId {
        HostId(self.sampler.uniform_between(1, self.context.topology.node_count as u64) as u16)
    }

    fn any_follower(&mut self) -> HostId {
        let mut followers = self.context.other_members(self.leader);
        self.sampler.shuffle(&mut followers);
        followers[0]
    }

    fn target(&self, host: HostId) -> Target {
        self.context.target(host)
    }

    fn peer_targets(&self, node: HostId) -> Vec<Target> {
        self.context
            .peers(node)
            .into_iter()
            .map(|peer| self.target(peer))
            .collect()
    }

    fn client_targets(&self) -> Vec<Target> {
        let clients = self.context.topology.all_clients();
        clients.iter().map(|client| self.target(client)).collect()
    }

    fn pause(&self, node: HostId) -> FaultGuard<'a> {
        self.context.inject(Pause {
            target: self.target(node),
        })
    }

    fn crash(&self, node: HostId) -> FaultGuard<'a> {
        self.context.inject(Crash {
            target: self.target(node),
        })
    }

    fn isolate(&self, node: HostId) -> FaultGuard<'a> {
        self.context.inject(Isolate::new(self.target(node)))
    }

    fn hold(&self, node: HostId) -> FaultGuard<'a> {
        self.context.inject(Hold {
            a: vec![self.target(node)],
            b: self.peer_targets(node),
        })
    }

    /// Waits until a message arrives that the last wait has seen leaving. A pattern sees an event one instant late.
    async fn let_message_arrive(&self, from: HostId, to: HostId) {
        let latency = self.context.sim_state.network().one_way_latency(from, to);
        self.context.sleep(latency.saturating_sub(RESOLUTION)).await;
    }

    /// Holds the responses to the requests that `node` has just sent. Each link is held once its request has arrived.
    async fn hold_responses(&self, node: HostId) -> Vec<FaultGuard<'a>> {
        let mut peers_by_latency: BTreeMap<Duration, Vec<Target>> = BTreeMap::new();
        for peer in self.context.peers(node) {
            let latency = self.context.sim_state.network().one_way_latency(node, peer);
            peers_by_latency.entry(latency).or_default().push(self.target(peer));
        }

        let mut elapsed = RESOLUTION;
        let mut holds = Vec::new();
        for (latency, peers) in peers_by_latency {
            self.context.sleep(latency.saturating_sub(elapsed)).await;
            elapsed = elapsed.max(latency);
            holds.push(self.context.inject(Hold {
                a: vec![self.target(node)],
                b: peers,
            }));
        }
        holds
    }

    /// Takes power from `node`. A power loss at a disk operation tears writes, and half of the others do.
    fn power_off(&mut self, node: HostId, at_operation: Option<u64>) -> FaultGuard<'a> {
        let torn = at_operation.is_some() || self.sampler.one_in(2);
        let mut power_loss = PowerLoss::new(self.target(node)).with_torn_writes(torn);
        power_loss.at_operation = at_operation;
        self.context.inject(power_loss)
    }

    fn power_off_all(&mut self, nodes: Vec<HostId>, at_operation: Option<u64>) -> Vec<FaultGuard<'a>> {
        let mut losses = Vec::new();
        for node in nodes {
            losses.push(self.power_off(node, at_operation));
        }
        losses
    }
}
