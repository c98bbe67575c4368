//! The generated cases.

use crate::machine_events::{MachineEvent, machine_events};
use crate::scenario_builder::{FIRST_LEADER, ScenarioBuilder, Schedule};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use schism_faults::kinds::{Clock, FaultKindId, Messages};
use schism_faults::nemesis::Nemesis;
use schism_faults::pattern::FaultPattern;
use schism_faults::schedule::MessageChaos;
use std::num::NonZeroUsize;
use strum::VariantArray;

/// The patterns after which a node with a long but outdated log campaigns. Independent faults rarely achieve that.
const DIVERGENT_LOGS: &[FaultPattern] = &[FaultPattern::LeaderChurn, FaultPattern::LongLogCandidate];

/// Converts percentages to parts per million.
const PPM_PER_PERCENT: u32 = 10_000;

/// A cluster, its settings, its clients and its faults.
#[derive(Debug, Clone, PartialEq)]
pub struct Case {
    /// The number of nodes.
    pub nodes: u16,
    /// Whether a pre-vote precedes each election.
    pub pre_vote: bool,
    /// The largest number of entries that the leader passes to the network at a time.
    pub entries_per_message: u64,
    /// The number of entries between snapshots.
    pub snapshot_entries: u64,
    /// Without slack, a node compacts its journal several times in a case.
    pub journal_slack_bytes: u32,
    /// With fewer sessions than clients, a session can expire between a request and its retry.
    pub max_sessions: usize,
    /// The duration of the workload and the faults.
    pub duration_ms: u64,
    /// The number of clients.
    pub clients: u16,
    /// The number of operations of all clients together.
    pub operations: u32,
    /// A long timeout lets a client wait for a deposed leader until that leader has rejoined.
    pub attempt_timeout_ms: u64,
    /// The percentage of all messages that are lost.
    pub loss_percent: u32,
    /// The percentage of all messages that are delayed, so that later ones overtake them.
    pub reorder_percent: u32,
    /// The percentage of all messages that arrive twice.
    pub duplicate_percent: u32,
    /// The longest delay of a reordered message or of a duplicate.
    pub max_delay_ms: u64,
    /// The largest number of independent faults. Some start at a fixed time, and others at an event such as an election.
    pub faults: u32,
    /// The kinds of those faults.
    pub fault_mix: FaultMix,
    /// What happens to a machine besides those faults, such as its replacement.
    pub machine_event: Option<MachineEvent>,
    /// Sequences of faults in which each step waits for the cluster to react, such as figure 8 of the Raft paper.
    pub patterns: Vec<FaultPattern>,
    /// Whether the clock of the first leader runs at a third of its rate. The safety of Raft must not depend on clocks.
    pub has_slow_clock: bool,
    /// The longest random delay of a storage call. With delays, a snapshot can overlap an `apply` or another snapshot.
    pub storage_delay_ms: u16,
    /// Selects the kinds, targets and times of the faults, and every other random choice of the run.
    pub seed: u64,
}

/// The kinds of the independent faults. Some rules matter only after several faults of related kinds.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum FaultMix {
    /// The kinds of `sims/small-cluster.toml`.
    General,
    /// Many membership changes, and the faults that make another node lead.
    Membership,
    /// Disk faults, and the restarts that show their effects.
    Disks,
}

/// Generates a case. It shrinks towards smaller numbers, and towards the first value in each list.
pub fn cases() -> BoxedStrategy<Case> {
    // Without the box, each test would compile and optimize the whole strategy.
    unboxed_cases().boxed()
}

prop_compose! {
    fn unboxed_cases()(
        nodes in select(&[2, 3, 3, 3, 3, 3, 3, 4, 4, 4, 5, 5, 6, 7][..]),
        pre_vote in select(&[true, false][..]),
        entries_per_message in select(&[300, 4, 1][..]),
        snapshot_entries in select(&[1000, 16, 4][..]),
        journal_slack_bytes in select(&[32_768, 0, 0][..]),
        max_sessions in select(&[4096, 4096, 4096, 4096, 6, 3][..]),
        duration_ms in 1300..=2500u64,
        clients in 2..=10u16,
        operations in 15..=60u32,
        attempt_timeout_ms in select(&[100, 100, 1000][..]),
        loss_percent in select(&[0, 0, 0, 1, 2, 4, 8][..]),
        reorder_percent in select(&[0, 0, 0, 2, 5, 10, 20][..]),
        duplicate_percent in select(&[0, 0, 0, 3, 10][..]),
        max_delay_ms in select(&[20, 60, 400][..]),
        faults in 0..=10u32,
        fault_mix in prop_oneof![
            3 => Just(FaultMix::General),
            2 => Just(FaultMix::Membership),
            1 => Just(FaultMix::Disks),
        ],
        mut machine_event in prop::option::weighted(0.6, machine_events()),
        mut patterns in vec(prop_oneof![select(raft_patterns()), select(DIVERGENT_LOGS)], 0..=3),
        has_slow_clock in prop::bool::weighted(0.1),
        storage_delay_ms in select(&[0, 0, 3, 10][..]),
        seed in (0..1_000_000_000u64).no_shrink(),
    ) -> Case {
        patterns.retain(|pattern| pattern.min_nodes() <= usize::from(nodes));
        // Two nodes have no quorum once one has lost its data.
        if nodes < 3 {
            machine_event = None;
        }

        Case {
            nodes, pre_vote, entries_per_message, snapshot_entries, journal_slack_bytes, max_sessions, duration_ms,
            clients, operations, attempt_timeout_ms, loss_percent, reorder_percent, duplicate_percent, max_delay_ms,
            faults, fault_mix, machine_event, patterns, has_slow_clock, storage_delay_ms, seed,
        }
    }
}

/// Returns the patterns that apply to any Raft system.
fn raft_patterns() -> Vec<FaultPattern> {
    FaultPattern::VARIANTS
        .iter()
        .copied()
        .filter(|pattern| !pattern.needs_declaration())
        .collect()
}

impl Case {
    /// Returns the scenario and the seed of this case, without the parts that need one of the `excluded` faults.
    pub fn to_schedule(&self, excluded: &[FaultKindId]) -> Schedule {
        let mut scenario = ScenarioBuilder::new(self.nodes);
        scenario.settings.timing.duration_ms = self.duration_ms;

        self.configure_nodes(&mut scenario);
        self.configure_clients(&mut scenario);
        self.configure_nemesis(&mut scenario.nemesis);
        self.inject_faults(&mut scenario, excluded);

        Schedule {
            scenario: scenario.build(),
            seed: self.seed,
        }
    }

    fn configure_nodes(&self, scenario: &mut ScenarioBuilder) {
        scenario.set_snapshot_entries(self.snapshot_entries);
        scenario.settings.retained_entries = Some(self.snapshot_entries / 4);
        scenario.settings.pre_vote = Some(self.pre_vote);
        scenario.settings.entries_per_message = Some(self.entries_per_message);
        scenario.settings.journal_slack_bytes = Some(self.journal_slack_bytes);
        scenario.settings.max_sessions = NonZeroUsize::new(self.max_sessions);
        scenario.settings.storage_delay_ms = Some(self.storage_delay_ms);
    }

    fn configure_clients(&self, scenario: &mut ScenarioBuilder) {
        scenario.set_clients(self.clients);
        scenario.workload.operations = self.operations;
        scenario.settings.timing.attempt_timeout_ms = self.attempt_timeout_ms;
        scenario.settings.timing.late_refusal_ms = Some(50);
    }

    fn configure_nemesis(&self, nemesis: &mut Nemesis) {
        // The cluster gets the time for one failover before the workload ends.
        nemesis.until_ms = self.duration_ms - nemesis.failover_ms;
        nemesis.faults = self.faults;
        nemesis.patterns.clone_from(&self.patterns);
        self.fault_mix.configure(nemesis);
    }

    fn inject_faults(&self, scenario: &mut ScenarioBuilder, excluded: &[FaultKindId]) {
        let whole_case = 0..self.duration_ms;

        if let Some(chaos) = self.message_chaos()
            && !excluded.contains(&FaultKindId::Messages)
        {
            let all_messages = Messages::all(chaos);
            scenario.inject(whole_case.clone(), all_messages);
        }

        if self.has_slow_clock && !excluded.contains(&FaultKindId::Clock) {
            let slow_clock = Clock::new(FIRST_LEADER).with_drift_ppm(-667_000);
            scenario.inject(whole_case, slow_clock);
        }

        if let Some(event) = &self.machine_event {
            let mut with_event = scenario.clone();
            event.add_to(&mut with_event);
            if !with_event.injects_any(excluded) {
                *scenario = with_event;
            }
        }
    }

    /// Returns the rates of message faults, or `None` if all of them are zero.
    fn message_chaos(&self) -> Option<MessageChaos> {
        if self.loss_percent == 0 && self.reorder_percent == 0 && self.duplicate_percent == 0 {
            return None;
        }

        Some(MessageChaos {
            loss_ppm: self.loss_percent * PPM_PER_PERCENT,
            reorder_ppm: self.reorder_percent * PPM_PER_PERCENT,
            duplicate_ppm: self.duplicate_percent * PPM_PER_PERCENT,
            reorder_ms: self.max_delay_ms,
            jitter_ms: 0,
        })
    }
}

impl FaultMix {
    fn configure(self, nemesis: &mut Nemesis) {
        use FaultKindId::{Crash, DiskErrors, FullDisk, Isolate, LeadershipTransfer, Membership, PowerLoss, SlowDisk};

        let kinds = match self {
            FaultMix::General => return,
            FaultMix::Membership => {
                nemesis.faults += 12;
                [Membership, LeadershipTransfer, Membership, Isolate, Membership, Crash]
            }
            FaultMix::Disks => {
                nemesis.faults += 4;
                nemesis.torn_percent = 50;
                [DiskErrors, FullDisk, PowerLoss, SlowDisk, PowerLoss, Crash]
            }
        };

        // Each seed enables a random part of this list, so a kind that is listed twice is rarely left out.
        nemesis.kinds = kinds.repeat(2);
    }
}
