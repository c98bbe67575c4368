//! The generated clusters, and the run of a list of steps on one of them.

use crate::scenario_builder::{ScenarioBuilder, Schedule};
use crate::step_lists::{expected_duration_ms, needs_pre_vote};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use schism_faults::kinds::{Clock, Membership};
use schism_faults::schedule::{Fault, Origin};
use schism_faults::step::{End, Step};
use schism_trace::HostId;
use serde::Serialize;
use std::num::NonZeroUsize;

pub(crate) const MAX_NODES: usize = 7;

/// The largest number of operations. In a long case, the clients send them less often than their cluster says.
const MAX_OPERATIONS: u64 = 150;

/// The smallest tolerated drift at which clocks differ. Less has no effect within a case.
const MIN_DRIFT_PPM: u64 = 10_000;

/// The nodes of a case, their settings and their clients.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cluster {
    /// The number of nodes. They are spread over two sites, as are the clients.
    pub nodes: u16,
    /// The number of nodes, from the last one down, that are learners during the workload. Three nodes or fewer all vote.
    pub learners: u16,
    /// The rate of each node's clock, from `n1` on. Further nodes have exact clocks.
    pub clocks: Vec<ClockRate>,
    /// Whether a pre-vote precedes each election. It always does in a case whose partitions last. Otherwise a node
    /// that reaches only some others can disrupt elections for as long as that lasts (Howard and Abraham, "Raft does not
    /// Guarantee Liveness in the face of Network Faults", 2020).
    pub pre_vote: bool,
    /// The largest number of entries that the leader passes to the network at a time.
    pub entries_per_message: u64,
    /// The number of entries between snapshots.
    pub snapshot_entries: u64,
    /// Without slack, a node compacts its journal several times in a case.
    pub journal_slack_bytes: u32,
    /// With fewer sessions than clients, a session can expire between a request and its retry.
    pub max_sessions: usize,
    /// The longest random delay of a storage call. With delays, a snapshot can overlap an `apply` or another snapshot.
    pub storage_delay_ms: u16,
    /// The number of clients.
    pub clients: u16,
    /// The average time between two operations of any clients.
    pub operation_interval_ms: u64,
    /// A long timeout lets a client wait for a deposed leader until that leader has rejoined.
    pub attempt_timeout_ms: u64,
    /// Whether the clients pause after the workload, so that the nodes must catch up without new entries. That is checked
    /// only if all faults end.
    pub ends_idle: bool,
    /// Selects the operations, the nodes' random timeouts, and the messages that are lost or delayed.
    pub seed: u64,
}

/// The rate of a clock throughout a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub enum ClockRate {
    /// The rate of real time.
    Exact,
    /// The highest rate that the system declares as tolerated.
    Fastest,
    /// The lowest such rate.
    Slowest,
}

/// Generates a cluster. It shrinks towards smaller numbers, and towards the first value in each list.
pub fn clusters() -> BoxedStrategy<Cluster> {
    // Without the box, each test would compile and optimize the whole strategy.
    unboxed_clusters().boxed()
}

/// Generates exact clocks, independent rates, or one clock that differs from all others as much as it may.
fn clock_rates() -> impl Strategy<Value = Vec<ClockRate>> {
    use ClockRate::*;

    let single = |(index, (rate, others)): (usize, _)| {
        let mut rates = vec![others; MAX_NODES];
        rates[index] = rate;
        rates
    };
    let extremes = select(&[(Fastest, Slowest), (Fastest, Slowest), (Slowest, Fastest)][..]);

    prop_oneof![
        6 => Just(Vec::new()),
        1 => vec(select(&[Exact, Fastest, Slowest][..]), MAX_NODES),
        3 => (select(&[0, 0, 1, 2][..]), extremes).prop_map(single),
    ]
}

prop_compose! {
    fn unboxed_clusters()(
        nodes in select(&[2, 3, 3, 3, 3, 3, 3, 4, 4, 4, 4, 5, 5, 5, 6, 7u16][..]),
        learners in select(&[0, 0, 0, 1, 1, 2u16][..]),
        mut clocks in clock_rates(),
        pre_vote in select(&[true, false, false][..]),
        entries_per_message in select(&[300, 4, 1][..]),
        snapshot_entries in select(&[1000, 1000, 16, 4, 2, 1][..]),
        journal_slack_bytes in select(&[32_768, 0, 0][..]),
        max_sessions in select(&[4096, 4096, 4096, 4096, 6, 3][..]),
        storage_delay_ms in select(&[0, 0, 3, 10][..]),
        clients in 2..=10u16,
        operation_interval_ms in select(&[50, 50, 30, 30, 10][..]),
        attempt_timeout_ms in select(&[100, 100, 1000][..]),
        ends_idle in prop::bool::weighted(0.2),
        seed in (0..1_000_000_000u64).no_shrink(),
    ) -> Cluster {
        clocks.truncate(nodes.into());
        let learners = learners.min(nodes.saturating_sub(3));
        Cluster {
            nodes, learners, clocks, pre_vote, entries_per_message, snapshot_entries, journal_slack_bytes, max_sessions,
            storage_delay_ms, clients, operation_interval_ms, attempt_timeout_ms, ends_idle, seed,
        }
    }
}

impl Cluster {
    /// Returns the run of `steps` on this cluster.
    pub fn to_schedule(&self, steps: &[Step]) -> Schedule {
        let mut scenario = ScenarioBuilder::new(self.nodes);
        scenario.set_sites(2);
        scenario.steps = steps.to_vec();

        self.configure_nodes(&mut scenario);
        self.configure_clients(&mut scenario, expected_duration_ms(steps));
        self.configure_learners(&mut scenario);
        scenario.settings.pre_vote = Some(self.pre_vote || needs_pre_vote(steps));

        let all_faults_end = self.clocks.is_empty() && steps.iter().all(|step| step.end != End::Never);
        Schedule {
            ends_idle: self.ends_idle && all_faults_end,
            clocks: self.clocks.clone(),
            ..scenario.to_schedule(self.seed)
        }
    }

    fn configure_nodes(&self, scenario: &mut ScenarioBuilder) {
        scenario.set_snapshot_entries(self.snapshot_entries);
        scenario.settings.retained_entries = Some(self.snapshot_entries / 8);
        scenario.settings.entries_per_message = Some(self.entries_per_message);
        scenario.settings.journal_slack_bytes = Some(self.journal_slack_bytes);
        scenario.settings.max_sessions = NonZeroUsize::new(self.max_sessions);
        scenario.settings.storage_delay_ms = Some(self.storage_delay_ms);
    }

    fn configure_clients(&self, scenario: &mut ScenarioBuilder, min_duration_ms: u64) {
        // With a whole number of intervals, the first operations stay the same when shrinking shortens the run.
        let intervals = min_duration_ms.div_ceil(self.operation_interval_ms);
        scenario.settings.timing.duration_ms = scenario.workload.start_ms + intervals * self.operation_interval_ms;
        scenario.workload.operations = intervals.min(MAX_OPERATIONS) as u32;

        scenario.set_clients(self.clients);
        scenario.settings.timing.attempt_timeout_ms = self.attempt_timeout_ms;
        scenario.settings.timing.late_refusal_ms = Some(50);
    }

    fn configure_learners(&self, scenario: &mut ScenarioBuilder) {
        if self.learners == 0 {
            return;
        }

        let mut voters = scenario.nodes();
        let learners = voters.split_off((self.nodes - self.learners).into());
        let members = Membership::from_voters(voters).with_learners(learners);
        let fault = Fault::new(0, Some(scenario.settings.timing.duration_ms), members);
        scenario.faults.push(fault.with_origin(Origin::Background));
    }
}

impl ClockRate {
    /// Returns the fault that gives `node` this rate in a system that tolerates `max_drift_ppm`, if it needs one.
    pub(crate) fn to_fault(self, node: HostId, max_drift_ppm: u64) -> Option<Fault> {
        if max_drift_ppm < MIN_DRIFT_PPM {
            return None;
        }

        let drift_ppm = match self {
            ClockRate::Exact => return None,
            ClockRate::Fastest => max_drift_ppm.cast_signed(),
            ClockRate::Slowest => -max_drift_ppm.cast_signed(),
        };
        let clock = Clock::new(node).with_drift_ppm(drift_ppm);
        Some(Fault::new(0, None, clock).with_origin(Origin::Background))
    }
}
