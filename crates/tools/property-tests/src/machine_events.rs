//! The events in the life of a machine that independent faults do not produce.

use crate::scenario_builder::{FIRST_LEADER, RESTART_MS, STALL_MS, ScenarioBuilder};
use proptest::prelude::*;
use schism_faults::kinds::{
    CorruptFile, CorruptReads, Crash, DiskErrors, ElectionTimeout, FullDisk, Isolate, LeadershipTransfer, Membership,
    Partition, PowerLoss, SlowDisk, Wipe,
};
use schism_faults::schedule::{Fault, Target};
use schism_faults::topology::TargetRole;
use schism_faults::trigger::{Trigger, TriggerEvent};
use std::ops::Range;

/// The time that an administrator allows for a membership change.
const RECONFIGURATION_MS: u64 = 250;
/// The interval at which an isolated machine is made to campaign.
const CAMPAIGN_INTERVAL_MS: u64 = 20;
/// The period in which the first leader collects a backlog. It ends soon after another has been elected.
const BACKLOG_ISOLATION_MS: Range<u64> = 100..500;

/// Something that happens to one machine, or to a group that starts with it.
#[derive(Debug, Clone, PartialEq)]
pub struct MachineEvent {
    kind: MachineEventKind,
    /// The index of the machine, modulo the size of the cluster. Machine 0 initializes the cluster and leads first.
    machine: usize,
    at_ms: u64,
    downtime_ms: u64,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum MachineEventKind {
    /// The machine is a learner for the rest of the case. A partition may leave it alone with the first leader.
    Demoted { is_partitioned: bool },
    /// The leader crashes for good, just as the machine returns from an isolation in which it has raised its term. The
    /// remaining nodes must elect a leader without its help.
    LeaderLost { campaigns: u64 },
    /// The clock of the first leader almost stops, as in a suspended virtual machine. Responses that were sent before that
    /// reach it after it has been replaced.
    LeaderStalled,
    /// The first leader is isolated with a backlog, which the shorter log or snapshot of its successor replaces (Raft
    /// paper, figure 13). It then restarts before new entries have overwritten the old ones.
    BacklogDiscarded { restart_after_ms: u64 },
    /// The machine restarts with a slow disk, and the leader changes while it installs a snapshot.
    SlowCatchUp { extra_ms: u64 },
    /// The machine loses its disk while it is a voter, and is added again. The new disk may fail one of the operations
    /// that create the journal.
    DiskLost { failed_operation: Option<u64> },
    /// The machine is removed, gets a new disk, and is added again.
    Replaced,
    /// A majority of the machines is removed. They restart with empty disks, and can reach only each other.
    MajorityRetired,
    /// A bit of the journal flips, or the journal is truncated.
    JournalDamaged { truncate: bool, gets_new_disk: bool },
    /// The machine restarts while some reads from its disk return a flipped bit.
    UnreliableReads,
    /// The disk is full for the rest of the case.
    DiskFull,
    /// A single write or sync fails.
    DiskError { at_operation: u64 },
    /// The power fails during a write or sync, twice.
    TornWrite { at_operation: u64 },
    /// The power fails while the journal is compacted, twice.
    TornCompaction { at_operation: u64 },
}

/// Generates an event that fits into the shortest case.
pub(crate) fn machine_events() -> impl Strategy<Value = MachineEvent> {
    use MachineEventKind::*;

    let truncates = any::<bool>();
    let gets_new_disk = prop::bool::weighted(0.75);
    let damage = (truncates, gets_new_disk);
    let kinds = prop_oneof![
        2 => any::<bool>().prop_map(|is_partitioned| Demoted { is_partitioned }),
        2 => (0..=2u64).prop_map(|campaigns| LeaderLost { campaigns }),
        2 => prop::option::of(1..=7u64).prop_map(|failed_operation| DiskLost { failed_operation }),
        2 => Just(LeaderStalled),
        2 => (0..=40u64).prop_map(|restart_after_ms| BacklogDiscarded { restart_after_ms }),
        2 => (20..=150u64).prop_map(|extra_ms| SlowCatchUp { extra_ms }),
        1 => Just(Replaced),
        1 => Just(MajorityRetired),
        3 => damage.prop_map(|(truncate, gets_new_disk)| JournalDamaged { truncate, gets_new_disk }),
        1 => Just(UnreliableReads),
        1 => Just(DiskFull),
        1 => (1..=12u64).prop_map(|at_operation| DiskError { at_operation }),
        1 => (1..=4u64).prop_map(|at_operation| TornWrite { at_operation }),
        2 => (1..=3u64).prop_map(|at_operation| TornCompaction { at_operation }),
    ];

    (kinds, 0..7usize, 100..=600u64, 10..=150u64).prop_map(|(kind, machine, at_ms, downtime_ms)| MachineEvent {
        kind,
        machine,
        at_ms,
        downtime_ms,
    })
}

impl MachineEvent {
    /// Adds this event to `scenario`.
    pub(crate) fn add_to(&self, scenario: &mut ScenarioBuilder) {
        self.inject_faults(scenario);
        self.adjust_settings(scenario);
    }

    /// Changes the settings without which this event would have no effect.
    fn adjust_settings(&self, scenario: &mut ScenarioBuilder) {
        match self.kind {
            // A write fails only once the journal has outgrown its first page.
            MachineEventKind::DiskFull => scenario.workload.operations *= 3,
            MachineEventKind::TornCompaction { .. } => scenario.settings.journal_slack_bytes = Some(0),
            // Otherwise, most truncations would remove only obsolete records, or all of the current ones.
            MachineEventKind::JournalDamaged { truncate: true, .. } => scenario.settings.journal_slack_bytes = None,
            MachineEventKind::SlowCatchUp { .. } => scenario.snapshot_often(),
            MachineEventKind::LeaderStalled => {
                // A read must be waiting when a response arrives, and no other fault may have deposed the leader.
                scenario.workload.operations *= 2;
                scenario.nemesis.start_ms = STALL_MS.start.midpoint(STALL_MS.end);

                // The leader then learns from a snapshot, which does not tell it the outcome of its last writes.
                scenario.snapshot_often();
            }
            MachineEventKind::BacklogDiscarded { .. } => {
                // The clients must all reach the old leader, and then wait for it.
                scenario.workload.operations *= 2;
                scenario.settings.timing.attempt_timeout_ms = 1000;
                scenario.nemesis.start_ms = BACKLOG_ISOLATION_MS.end;

                scenario.set_snapshot_entries(2);
                scenario.settings.retained_entries = Some(0);
            }
            _ => {}
        }
    }

    /// Adds the faults that make up this event. `downtime` and the later `replacement` are periods in milliseconds.
    fn inject_faults(&self, scenario: &mut ScenarioBuilder) {
        let machines = self.machines(scenario);
        let target = machines[0].clone();
        let others = machines[1..].to_vec();

        let end_ms = scenario.settings.timing.duration_ms;
        let rest_of_case = self.at_ms..end_ms;
        let downtime = self.downtime();
        let replacement = self.replacement();

        match self.kind {
            MachineEventKind::Demoted { is_partitioned } => {
                let demotion = Membership::from_voters(others).with_learners(vec![target.clone()]);
                scenario.inject(rest_of_case, demotion);
                if is_partitioned {
                    scenario.inject(replacement.start..end_ms, pair_with_first_leader(&target, machines));
                }
            }
            MachineEventKind::LeaderLost { campaigns } => self.lose_leader(scenario, &target, campaigns),
            MachineEventKind::LeaderStalled => scenario.stall_first_leader(),
            MachineEventKind::BacklogDiscarded { restart_after_ms } => self.discard_backlog(scenario, restart_after_ms),
            MachineEventKind::SlowCatchUp { extra_ms } => {
                let new_leader = others[0].clone();
                scenario.inject(self.at_ms..replacement.start, Crash { target: target.clone() });
                scenario.inject(rest_of_case, SlowDisk { target, extra_ms });
                scenario.inject(replacement.end..end_ms, LeadershipTransfer { target: new_leader });
            }
            MachineEventKind::DiskLost { failed_operation } => {
                scenario.inject(downtime, Wipe { target: target.clone() });
                if let Some(at_operation) = failed_operation {
                    scenario.inject(rest_of_case, DiskErrors::new(target).at_operation(at_operation));
                }
            }
            MachineEventKind::Replaced => {
                scenario.inject(self.at_ms..replacement.end, Membership::from_voters(others));
                scenario.inject(replacement, Wipe { target });
            }
            MachineEventKind::MajorityRetired => self.retire_majority(scenario, &machines),
            MachineEventKind::JournalDamaged {
                truncate,
                gets_new_disk,
            } => {
                let damage = CorruptFile::new(target.clone()).with_truncation(truncate);
                scenario.inject(downtime, damage);
                if gets_new_disk {
                    scenario.inject(replacement, Wipe { target });
                }
            }
            MachineEventKind::UnreliableReads => {
                scenario.inject(downtime, Crash { target: target.clone() });
                scenario.inject(rest_of_case, CorruptReads { target, ppm: 400_000 });
            }
            MachineEventKind::DiskFull => scenario.inject(rest_of_case, FullDisk { target }),
            MachineEventKind::DiskError { at_operation } => {
                scenario.inject(rest_of_case, DiskErrors::new(target).at_operation(at_operation));
            }
            MachineEventKind::TornWrite { at_operation } | MachineEventKind::TornCompaction { at_operation } => {
                self.lose_power_twice(scenario, target, at_operation);
            }
        }
    }

    /// Returns all machines, starting with the one that this event concerns.
    fn machines(&self, scenario: &ScenarioBuilder) -> Vec<Target> {
        let mut machines = scenario.nodes();
        let index = self.machine % machines.len();
        machines.rotate_left(index);
        machines
    }

    /// Returns the period for which the machine is down, if it fails at once.
    fn downtime(&self) -> Range<u64> {
        self.at_ms..self.at_ms + self.downtime_ms
    }

    /// Returns the period for which the machine is down, if it is first removed from the cluster.
    fn replacement(&self) -> Range<u64> {
        let downtime = self.downtime();
        downtime.start + RECONFIGURATION_MS..downtime.end + RECONFIGURATION_MS
    }

    /// Makes `target` campaign while it is isolated, and crashes the leader when it returns.
    fn lose_leader(&self, scenario: &mut ScenarioBuilder, target: &Target, campaigns: u64) {
        let return_ms = self.replacement().end;
        let isolation = Isolate::new(target.clone());
        scenario.inject(self.at_ms..return_ms, isolation);

        for campaign in 1..=campaigns {
            let at_ms = self.at_ms + campaign * CAMPAIGN_INTERVAL_MS;
            scenario.inject(at_ms..return_ms, ElectionTimeout { target: target.clone() });
        }

        let crash = Crash {
            target: TargetRole::Leader.into(),
        };
        scenario.add_fault(Fault::new(return_ms, None, crash));
    }

    /// Isolates the first leader from its peers, and crashes it `delay_ms` after it has truncated its log.
    fn discard_backlog(&self, scenario: &mut ScenarioBuilder, delay_ms: u64) {
        let target = Target::from(FIRST_LEADER);
        scenario.inject(BACKLOG_ISOLATION_MS, Isolate::new(target.clone()));

        let mut crash = Fault::new(BACKLOG_ISOLATION_MS.end, Some(self.downtime_ms), Crash { target });
        crash.when = Some(Trigger {
            event: TriggerEvent::LogTruncated,
            delay_ms,
        });
        scenario.add_fault(crash);
    }

    /// Removes the majority at the start of `machines`, and then wipes them and separates them from the rest.
    fn retire_majority(&self, scenario: &mut ScenarioBuilder, machines: &[Target]) {
        let end_ms = scenario.settings.timing.duration_ms;
        let (retired, remaining) = machines.split_at(machines.len() / 2 + 1);
        scenario.inject(self.at_ms..end_ms, Membership::from_voters(remaining.to_vec()));

        let groups = vec![retired.to_vec(), remaining.to_vec()];
        scenario.inject(self.replacement().start..end_ms, Partition { groups });

        for target in retired {
            scenario.inject(self.replacement(), Wipe { target: target.clone() });
        }
    }

    /// Interrupts a disk operation of `target` in each half of the rest of the case.
    fn lose_power_twice(&self, scenario: &mut ScenarioBuilder, target: Target, at_operation: u64) {
        let mut power_loss = PowerLoss::new(target).with_torn_writes(true).at_operation(at_operation);
        // Only a compaction writes anywhere but at the end of the journal.
        power_loss.from_seek = matches!(self.kind, MachineEventKind::TornCompaction { .. });

        let end_ms = scenario.settings.timing.duration_ms;
        let restart_ms = self.at_ms.midpoint(end_ms);
        scenario.inject(self.at_ms..restart_ms, power_loss.clone());
        scenario.inject(restart_ms + RESTART_MS..end_ms, power_loss);
    }
}

/// Returns a partition that separates `target` and the first leader from the other `machines`.
fn pair_with_first_leader(target: &Target, machines: Vec<Target>) -> Partition {
    let leader = Target::from(FIRST_LEADER);
    let (pair, others) = machines
        .into_iter()
        .partition(|machine| machine == target || *machine == leader);
    Partition {
        groups: vec![pair, others],
    }
}
