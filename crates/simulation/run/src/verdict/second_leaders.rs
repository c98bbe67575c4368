//! Determines what the clients learned about two nodes that were leader at the same time.
//!
//! Two leaders are harmless only if one of them acknowledges no writes, and only a write can show that. A run in which
//! writing clients could reach a leader but left it alone is therefore inconclusive.

use super::inconclusive::{CheckInput, InconclusiveReason, UnmetRequirement};
use crate::clients::attempt_log::AttemptRecord;
use crate::metrics::fault_spans::{fault_spans, role_holders};
use schism_checks::format_seconds;
use schism_checks::history::Operation;
use schism_checks::leader_tenures::{self, LeaderPair, LeaderTenure};
use schism_scenario::AckScope;
use schism_trace::HostId;
use schism_trace::kv::Response;
use schism_trace::time::ScenarioTime;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The time for which a leader may be within reach without getting a write, as a multiple of the load balancer's interval.
const MAX_IDLE_INTERVALS: u32 = 2;

/// The number of instants at which reach is examined in that time.
const REACH_SAMPLES: u32 = 32;

/// What a leader did with writes while another node was leader too. If several apply, the last one counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum WriteResponse {
    /// No client reached it with a write.
    NotReached,
    /// It responded only to compare-and-sets that did not match.
    Mismatched,
    /// It was sent a write as leader, and did not acknowledge it.
    Withheld,
    /// It acknowledged a write that it was sent in that time.
    Acknowledged,
}

/// Two running nodes that were leader for the same keys, and what they did with writes in that time.
#[derive(Debug, Clone, Copy)]
pub struct ConcurrentLeaders {
    /// The nodes and the time.
    pub pair: LeaderPair,
    /// The response of [`LeaderPair::older`].
    pub older: WriteResponse,
    /// The response of [`LeaderPair::newer`].
    pub newer: WriteResponse,
}

/// An attempt of a write.
struct WriteAttempt<'a> {
    attempt: &'a AttemptRecord,
    write: &'a Operation,
}

impl WriteAttempt<'_> {
    /// Returns what this attempt shows about `leader`, which is one of `pair`.
    fn response_of(&self, leader: LeaderTenure, pair: &LeaderPair) -> WriteResponse {
        let attempt = self.attempt;
        let was_sent = attempt.node == leader.node && attempt.is_linked && attempt.start >= leader.from;
        match attempt.acknowledgement() {
            None if was_sent => WriteResponse::Withheld,
            // An earlier write may have been complete before there were two leaders.
            Some((node, outcome)) if node == leader.node && attempt.start >= pair.from => match outcome {
                Response::Mismatch { .. } | Response::Unmatched => WriteResponse::Mismatched,
                _ => WriteResponse::Acknowledged,
            },
            // If another node has responded, the client may have sent the write there instead.
            _ => WriteResponse::NotReached,
        }
    }
}

impl CheckInput<'_> {
    /// Returns all pairs of running leaders, in the order in which they began.
    pub(super) fn find_concurrent_leaders(&self) -> Vec<ConcurrentLeaders> {
        let pairs = leader_tenures::pairs(leader_tenures::running_tenures(&self.output.trace));
        if pairs.is_empty() {
            return Vec::new();
        }

        let attempts = self.write_attempts();
        pairs.into_iter().map(|pair| self.examine(pair, &attempts)).collect()
    }

    fn examine(&self, pair: LeaderPair, attempts: &[WriteAttempt]) -> ConcurrentLeaders {
        let response_of = |leader| {
            let responses = self.during(&pair, attempts).map(|sent| sent.response_of(leader, &pair));
            responses.max().unwrap_or(WriteResponse::NotReached)
        };
        ConcurrentLeaders {
            pair,
            older: response_of(pair.older),
            newer: response_of(pair.newer),
        }
    }

    /// Returns the end of the part of `pair` in which the workload or a fault is active. Later, the clients only probe.
    fn end_of_activity(&self, pair: &LeaderPair) -> ScenarioTime {
        let spec = &self.plan.spec;
        if spec.schedule.all_faults_end() {
            pair.until.min(spec.quiet_period_start())
        } else {
            pair.until
        }
    }

    /// Examines only that part of `pair`, if the two leaders outlast it.
    fn examine_before_probes(&self, pair: LeaderPair) -> Option<ConcurrentLeaders> {
        let until = self.end_of_activity(&pair);
        let is_proper_part = pair.from < until && until < pair.until;
        is_proper_part.then(|| self.examine(LeaderPair { until, ..pair }, &self.write_attempts()))
    }

    fn write_attempts(&self) -> Vec<WriteAttempt<'_>> {
        let writes = self
            .history
            .operations
            .iter()
            .filter(|operation| operation.op.is_write());
        let mut by_id = BTreeMap::new();
        by_id.extend(writes.map(|write| (write.id, write)));

        let mut attempts = Vec::new();
        for attempt in &self.clients.attempts {
            if let Some(write) = by_id.get(&attempt.operation) {
                attempts.push(WriteAttempt { attempt, write });
            }
        }
        attempts
    }

    /// Returns those `attempts` that concern the keys of `pair`, and were in progress at some time that its leaders share.
    fn during<'a>(
        &'a self,
        pair: &'a LeaderPair,
        attempts: &'a [WriteAttempt<'a>],
    ) -> impl Iterator<Item = &'a WriteAttempt<'a>> {
        attempts.iter().filter(|WriteAttempt { attempt, write }| {
            let end = attempt.reply.map_or(attempt.deadline, |(_, end)| end);
            let is_in_progress = attempt.start < pair.until && end > pair.from;
            is_in_progress && self.target.cluster.is_in_scope(write.key(), pair.older.scope)
        })
    }

    /// Returns a reason if writing clients could have tested one of two leaders, but did not.
    pub(super) fn find_untested_leader(&self, all_leaders: &[ConcurrentLeaders]) -> Option<InconclusiveReason> {
        // A scripted test and the replay of a violation choose their own requests.
        if matches!(
            self.spec.requirements.acknowledgements,
            AckScope::None | AckScope::SentOnly
        ) {
            return None;
        }

        let limit = MAX_IDLE_INTERVALS * self.plan.load.longest_election(&self.properties);
        let serving_nodes = self.plan.spec.topology.serving_nodes();

        // A final probe does not show what a leader would have done during the faults.
        let before_probes = all_leaders
            .iter()
            .filter_map(|leaders| self.examine_before_probes(leaders.pair));
        for ConcurrentLeaders { pair, older, newer } in all_leaders.iter().copied().chain(before_probes) {
            let views = [
                (pair.older.node, older, pair.newer.node, newer),
                (pair.newer.node, newer, pair.older.node, older),
            ];
            for (node, response, other_node, other_response) in views {
                let omission = match (response, other_response) {
                    (WriteResponse::NotReached, _) => "no write",
                    (WriteResponse::Mismatched, WriteResponse::Mismatched | WriteResponse::Acknowledged) => {
                        "no write that could succeed"
                    }
                    _ => continue,
                };
                if pair.duration() <= limit || !serving_nodes.contains(node) {
                    continue;
                }
                if self.time_within_reach(node, &pair, limit / REACH_SAMPLES) <= limit {
                    continue;
                }

                let message = format!(
                    "{node} was leader at the same time as {other_node}, from {} to {}, but the clients that could reach it \
                     sent it {omission}; {}",
                    format_seconds(pair.from),
                    format_seconds(pair.until),
                    self.describe_remedy(node, &pair)
                );
                return Some(InconclusiveReason::new(UnmetRequirement::LeaderReached, message));
            }
        }
        None
    }

    fn describe_remedy(&self, node: HostId, pair: &LeaderPair) -> String {
        let was_diverted = |sent: &WriteAttempt| {
            sent.attempt.node == node
                && sent
                    .attempt
                    .acknowledgement()
                    .is_some_and(|(responder, _)| responder != node)
        };

        if self.during(pair, &self.write_attempts()).any(was_diverted) {
            format!("another node acknowledged the writes for {node}, so make the client use the node that it is given")
        } else if self.plan.load.is_balanced {
            "add writes to the workload".to_owned()
        } else {
            format!("script a write with `node = \"{node}\"`, or generate the operations without `sticky`")
        }
    }

    /// Returns for how much of the time of `pair` a client that wrote in that time could have sent a write to `node`.
    fn time_within_reach(&self, node: HostId, pair: &LeaderPair, step: Duration) -> Duration {
        let client_hosts = self.client_hosts();
        let attempts = self.write_attempts();
        let mut writers = BTreeSet::new();
        writers.extend(self.during(pair, &attempts).map(|sent| sent.write.client));

        // A client that waits for the result of a read sends nothing else.
        let is_concurrent_read =
            |read: &&Operation| !read.op.is_write() && read.start < pair.until && read.end > pair.from;
        let reads: Vec<&Operation> = self.history.operations.iter().filter(is_concurrent_read).collect();
        let is_reading = |client: u32, time: ScenarioTime| {
            reads
                .iter()
                .any(|read| read.client == client && (read.start..read.end).contains(&time))
        };

        let end = self.end_of_activity(pair);
        let spec = &self.plan.spec;
        let spans = fault_spans(&self.output.trace);
        let mut active = spec.initial_fault_state().expect("the schedule has been executed");
        let timeline = spec.timeline();
        let mut transitions = timeline.transitions.iter().peekable();

        let mut total = Duration::ZERO;
        let mut now = pair.from;
        while now < end {
            while let Some(transition) = transitions.next_if(|transition| transition.time <= now) {
                active.apply(transition, role_holders(&spans, transition.fault as usize));
            }

            let can_write =
                |client: &u32| active.are_linked(client_hosts[*client as usize], node) && !is_reading(*client, now);
            if writers.iter().any(can_write) {
                total += step;
            }
            now += step;
        }
        total
    }
}
