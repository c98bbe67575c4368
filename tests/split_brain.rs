//! The main result: under partitions, reordering, loss and crashes, Raft never has a split-brain, whereas dual-primary
//! does.
//!
//! *Split-brain* means that two nodes act as leader at the same time, and each acknowledges writes that the other does not
//! know about. Every case runs a cluster and its clients on turmoil's network for about two simulated seconds. A case
//! is *inconclusive* if it did not test what it should, for example because no leader was deposed, and is then replaced
//! by another.
//!
//! ```text
//! cargo test --test split_brain
//! cargo test --test split_brain raft_never -- --nocapture  # also prints what the cases covered
//! PROPTEST_CASES=5000 PROPTEST_RNG_SEED=1 cargo test --test split_brain
//! ```
//!
//! The defaults are seed 0 and 1,200 conclusive cases, or about 1,600 in all. A failing case is shrunk, persisted in
//! `tests/split_brain.proptest-regressions`, and explained, with its replay command. `tests/split_brain_schedules.rs`
//! checks the same property under fixed schedules, and `docs/results/mutants.md` shows which bugs the two detect.

mod generated_cases;
mod property_runner;

use generated_cases::machine_events::{MachineEvent, machine_events};
use generated_cases::{check_property, config, situations};
use property_runner::scenarios::{FIRST_LEADER, ScenarioBuilder};
use property_runner::{Failure, is_safe_and_recovers, run};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::ValueTree;
use proptest::test_runner::{RngSeed, TestRunner};
use schism_core::check::CheckName;
use schism_core::fault::kinds::{Clock, FaultKindId, Messages};
use schism_core::fault::pattern::FaultPattern;
use schism_core::fault::schedule::MessageChaos;
use schism_core::run::{CompletedRun, RunOptions, System, execute};
use schism_core::scenario::{Nemesis, Recording};
use schism_kv::{DUAL_PRIMARY, RAFT};
use std::num::NonZeroUsize;
use strum::VariantArray;

/// The patterns after which a node with a long but outdated log campaigns. Independent faults rarely achieve that.
const DIVERGENT_LOGS: &[FaultPattern] = &[FaultPattern::LeaderChurn, FaultPattern::LongLogCandidate];

/// Converts percentages to parts per million.
const PPM_PER_PERCENT: u32 = 10_000;

/// A cluster, its settings, its clients and its faults.
#[derive(Debug, Clone, PartialEq)]
struct Case {
    nodes: u16,
    pre_vote: bool,
    entries_per_message: u64,
    snapshot_entries: u64,
    /// Without slack, a node compacts its journal several times in a case.
    journal_slack_bytes: u32,
    /// With fewer sessions than clients, a session can expire between a request and its retry.
    max_sessions: usize,
    duration_ms: u64,
    clients: u16,
    operations: u32,
    /// A long timeout lets a client wait for a deposed leader until that leader has rejoined.
    attempt_timeout_ms: u64,
    /// The percentage of all messages that are lost.
    loss_percent: u32,
    /// The percentage of all messages that are delayed, so that later ones overtake them.
    reorder_percent: u32,
    /// The percentage of all messages that arrive twice.
    duplicate_percent: u32,
    /// The longest delay of a reordered message or of a duplicate.
    max_delay_ms: u64,
    /// The largest number of independent faults. Some start at a fixed time, and others at an event such as an election.
    faults: u32,
    fault_mix: FaultMix,
    /// What happens to a machine besides those faults, such as its replacement.
    machine_event: Option<MachineEvent>,
    /// Sequences of faults in which each step waits for the cluster to react, such as figure 8 of the Raft paper.
    patterns: Vec<FaultPattern>,
    /// Whether the clock of the first leader runs at a third of its rate. The safety of Raft must not depend on clocks.
    has_slow_clock: bool,
    /// Selects the kinds, targets and times of the faults, and every other random choice of the run.
    seed: u64,
}

/// The kinds of the independent faults. Some rules matter only after several faults of related kinds.
#[derive(Debug, Clone, Copy, PartialEq)]
enum FaultMix {
    /// The kinds of `sims/small-cluster.toml`.
    General,
    /// Many membership changes, and the faults that make another node lead.
    Membership,
    /// Disk faults, and the restarts that show their effects.
    Disks,
}

prop_compose! {
    /// Generates a case. It shrinks towards smaller numbers, and towards the first value in each list.
    fn cases()(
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
            faults, fault_mix, machine_event, patterns, has_slow_clock, seed,
        }
    }
}

/// Returns the patterns that apply to the two stores.
fn raft_patterns() -> Vec<FaultPattern> {
    FaultPattern::VARIANTS
        .iter()
        .copied()
        .filter(|pattern| !pattern.needs_declaration())
        .collect()
}

impl Case {
    fn run(&self, system: System) -> CompletedRun {
        let mut scenario = ScenarioBuilder::new(self.nodes);
        scenario.settings.timing.duration_ms = self.duration_ms;

        self.configure_nodes(&mut scenario);
        self.configure_clients(&mut scenario);
        self.configure_nemesis(&mut scenario.nemesis);
        self.inject_faults(&mut scenario);

        run(&scenario.build(), system, self.seed)
    }

    fn configure_nodes(&self, scenario: &mut ScenarioBuilder) {
        scenario.set_snapshot_entries(self.snapshot_entries);
        scenario.settings.retained_entries = Some(self.snapshot_entries / 4);
        scenario.settings.pre_vote = Some(self.pre_vote);
        scenario.settings.entries_per_message = Some(self.entries_per_message);
        scenario.settings.journal_slack_bytes = Some(self.journal_slack_bytes);
        scenario.settings.max_sessions = NonZeroUsize::new(self.max_sessions);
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

    fn inject_faults(&self, scenario: &mut ScenarioBuilder) {
        let whole_case = 0..self.duration_ms;

        if let Some(chaos) = self.message_chaos() {
            let all_messages = Messages::all(chaos);
            scenario.inject(whole_case.clone(), all_messages);
        }

        if self.has_slow_clock {
            let slow_clock = Clock {
                target: FIRST_LEADER.into(),
                offset_ms: 0,
                drift_ppm: -667_000,
            };
            scenario.inject(whole_case, slow_clock);
        }

        if let Some(event) = &self.machine_event {
            event.add_to(scenario);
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

/// No run has a split-brain, a lost write, a history that is not linearizable or a broken Raft invariant, and each
/// recovers from its faults.
#[test]
fn raft_never_split_brains_in_generated_cases() -> Result<(), Failure> {
    let coverage = check_property(config(1200), cases(), RAFT, Case::run, is_safe_and_recovers)?;
    println!("{coverage}");

    // Guard against vacuity: the property would also hold if the faults had no effect.
    let rare = coverage.rare_situations();
    assert!(
        rare.is_empty(),
        "Raft was safe, but too few cases reached {rare:?}; use PROPTEST_CASES=1000 or more"
    );
    Ok(())
}

/// The guard must not be satisfied by anything but the generated faults.
#[test]
fn no_guarded_situation_occurs_without_faults() {
    for nodes in 2..=7 {
        let scenario = ScenarioBuilder::new(nodes).build_without_nemesis();
        let run = run(&scenario, RAFT, nodes.into());

        for situation in situations::find(&run) {
            assert!(
                !situation.has_occurred,
                "{} occurred on {nodes} nodes without faults",
                situation.name
            );
        }
    }
}

/// The same search that finds no violation in Raft must find a split-brain in dual-primary, and must shrink the case to
/// the fault that causes it.
#[test]
fn generated_cases_find_a_dual_primary_split_brain_and_shrink_it_to_one_fault() {
    // The failure is expected, so it is not persisted. Shrinking can end in a local minimum, so the environment must
    // not change the search.
    let config = ProptestConfig {
        cases: 100,
        rng_seed: RngSeed::Fixed(3),
        failure_persistence: None,
        ..config(100)
    };

    let has_no_split_brain = |run: &CompletedRun| !run.outcome.violates(CheckName::SplitBrain);
    let Err(failure) = check_property(config, cases(), DUAL_PRIMARY, Case::run, has_no_split_brain) else {
        panic!("dual-primary never split-brained");
    };
    // `--nocapture` shows how a failure is reported.
    println!("{failure:?}");

    assert_eq!(failure.run.outcome.most_specific_failure(), Some(CheckName::SplitBrain));
    assert_eq!(failure.run.outcome.nodes, 2);
    assert_eq!(failure.run.plan.faults().len(), 1);
}

/// A bug that every case exposes shrinks to settings that are rarely generated, and its replay command must still work.
#[test]
fn recording_of_a_fully_shrunk_case_replays() {
    let mut runner = TestRunner::new(config(1));
    for _ in 0..5 {
        let mut tree = cases().new_tree(&mut runner).unwrap();
        while tree.simplify() {}
        let case = tree.current();

        let original = case.run(RAFT);
        let recording = Recording::parse("recording", &original.to_recording().to_toml()).unwrap();
        let replayed = execute(&recording.spec, RAFT, &RunOptions::default()).unwrap();

        assert_eq!(replayed.outcome.digest, original.outcome.digest, "{case:?}");
    }
}
