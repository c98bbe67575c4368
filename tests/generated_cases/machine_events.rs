//! The events in the life of a machine that independent faults do not produce.

use crate::property_runner::scenarios::{STALL_MS, snapshot_often, stall_first_leader, timed_fault};
use proptest::prelude::*;
use schism_core::fault::kinds::{
    CorruptFile, CorruptReads, Crash, DiskErrors, ElectionTimeout, FullDisk, Isolate, LeadershipTransfer, Membership,
    Partition, PowerLoss, SlowDisk, Wipe,
};
use schism_core::fault::schedule::{Fault, Target};
use schism_core::scenario::Scenario;
use std::ops::Range;

/// The time that an administrator allows for a membership change.
const RECONFIGURATION_MS: u64 = 250;
/// The interval at which an isolated machine is made to campaign.
const CAMPAIGN_INTERVAL_MS: u64 = 20;
/// The time that a machine gets to start before its power can fail again.
const RESTART_MS: u64 = 20;

/// Something that happens to one machine, or to a group that starts with it.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct MachineEvent {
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

    let damage = (any::<bool>(), prop::bool::weighted(0.75));
    let kinds = prop_oneof![
        2 => any::<bool>().prop_map(|is_partitioned| Demoted { is_partitioned }),
        2 => (0..=2u64).prop_map(|campaigns| LeaderLost { campaigns }),
        2 => prop::option::of(1..=7u64).prop_map(|failed_operation| DiskLost { failed_operation }),
        2 => Just(LeaderStalled),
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
    /// Adds this event to a `scenario` with `nodes` nodes, together with the settings that it needs to have an effect.
    pub(crate) fn add_to(&self, scenario: &mut Scenario, nodes: u16) {
        scenario
            .faults
            .extend(self.to_faults(nodes, scenario.settings.timing.duration_ms));

        match self.kind {
            // A write fails only once the journal has outgrown its first page.
            MachineEventKind::DiskFull => scenario.workload.operations *= 3,
            MachineEventKind::TornCompaction { .. } => scenario.settings.journal_slack_bytes = Some(0),
            // Otherwise, most truncations would remove only obsolete records, or all of the current ones.
            MachineEventKind::JournalDamaged { truncate: true, .. } => scenario.settings.journal_slack_bytes = None,
            MachineEventKind::SlowCatchUp { .. } => snapshot_often(scenario),
            MachineEventKind::LeaderStalled => {
                // A read must be waiting when a response arrives, and no other fault may have deposed the leader.
                scenario.workload.operations *= 2;
                scenario.nemesis.as_mut().unwrap().start_ms = STALL_MS.start.midpoint(STALL_MS.end);

                // The leader then learns from a snapshot, which does not tell it the outcome of its last writes.
                snapshot_often(scenario);
            }
            _ => {}
        }
    }

    /// Returns the faults that cause this event in a cluster of `nodes` nodes, in a case that lasts `duration_ms`.
    fn to_faults(&self, nodes: u16, duration_ms: u64) -> Vec<Fault> {
        let mut machines: Vec<Target> = (1..=nodes).map(|number| Target(format!("n{number}"))).collect();
        machines.rotate_left(self.machine % usize::from(nodes));
        let target = machines[0].clone();
        let others = machines[1..].to_vec();

        let downtime = self.at_ms..self.at_ms + self.downtime_ms;
        let replacement = downtime.start + RECONFIGURATION_MS..downtime.end + RECONFIGURATION_MS;
        let rest_of_case = self.at_ms..duration_ms;

        match self.kind {
            MachineEventKind::Demoted { is_partitioned } => {
                let (first, second) = machines
                    .into_iter()
                    .partition(|machine| *machine == target || machine.0 == "n1");

                let mut faults = vec![timed_fault(
                    rest_of_case,
                    Membership {
                        voters: others,
                        learners: vec![target],
                    },
                )];
                if is_partitioned {
                    faults.push(timed_fault(
                        replacement.start..duration_ms,
                        Partition {
                            groups: vec![first, second],
                        },
                    ));
                }
                faults
            }
            MachineEventKind::LeaderLost { campaigns } => lose_leader(&target, self.at_ms..replacement.end, campaigns),
            MachineEventKind::LeaderStalled => stall_first_leader(nodes),
            MachineEventKind::SlowCatchUp { extra_ms } => vec![
                timed_fault(self.at_ms..replacement.start, Crash { target: target.clone() }),
                timed_fault(rest_of_case, SlowDisk { target, extra_ms }),
                timed_fault(
                    replacement.end..duration_ms,
                    LeadershipTransfer {
                        target: others[0].clone(),
                    },
                ),
            ],
            MachineEventKind::DiskLost { failed_operation: None } => vec![timed_fault(downtime, Wipe { target })],
            MachineEventKind::DiskLost { failed_operation } => vec![
                timed_fault(downtime, Wipe { target: target.clone() }),
                timed_fault(
                    rest_of_case,
                    DiskErrors {
                        target,
                        at_operation: failed_operation,
                    },
                ),
            ],
            MachineEventKind::Replaced => vec![
                timed_fault(self.at_ms..replacement.end, Membership::from_voters(others)),
                timed_fault(replacement, Wipe { target }),
            ],
            MachineEventKind::MajorityRetired => retire_majority(&machines, rest_of_case, replacement),
            MachineEventKind::JournalDamaged {
                truncate,
                gets_new_disk,
            } => {
                let damage = CorruptFile {
                    target: target.clone(),
                    file: String::new(),
                    truncate,
                };
                let mut faults = vec![timed_fault(downtime, damage)];
                if gets_new_disk {
                    faults.push(timed_fault(replacement, Wipe { target }));
                }
                faults
            }
            MachineEventKind::UnreliableReads => vec![
                timed_fault(downtime, Crash { target: target.clone() }),
                timed_fault(rest_of_case, CorruptReads { target, ppm: 400_000 }),
            ],
            MachineEventKind::DiskFull => vec![timed_fault(rest_of_case, FullDisk { target })],
            MachineEventKind::DiskError { at_operation } => {
                vec![timed_fault(
                    rest_of_case,
                    DiskErrors {
                        target,
                        at_operation: Some(at_operation),
                    },
                )]
            }
            MachineEventKind::TornWrite { at_operation } | MachineEventKind::TornCompaction { at_operation } => {
                // Only a compaction writes anywhere but at the end of the journal.
                let from_seek = matches!(self.kind, MachineEventKind::TornCompaction { .. });
                let power_loss = PowerLoss {
                    target,
                    torn: true,
                    at_operation: Some(at_operation),
                    from_seek,
                };
                let restart_ms = self.at_ms.midpoint(duration_ms);
                vec![
                    timed_fault(self.at_ms..restart_ms, power_loss.clone()),
                    timed_fault(restart_ms + RESTART_MS..duration_ms, power_loss),
                ]
            }
        }
    }
}

/// Returns the faults of [`MachineEventKind::LeaderLost`].
fn lose_leader(isolated: &Target, isolation_ms: Range<u64>, campaigns: u64) -> Vec<Fault> {
    let mut faults = vec![timed_fault(
        isolation_ms.clone(),
        Isolate {
            target: isolated.clone(),
            from_clients: false,
        },
    )];
    for campaign in 1..=campaigns {
        let at_ms = isolation_ms.start + campaign * CAMPAIGN_INTERVAL_MS;
        faults.push(timed_fault(
            at_ms..isolation_ms.end,
            ElectionTimeout {
                target: isolated.clone(),
            },
        ));
    }

    let crash = Crash {
        target: "@leader".into(),
    };
    faults.push(Fault::new(isolation_ms.end, None, crash));
    faults
}

/// Returns the faults of [`MachineEventKind::MajorityRetired`], for the majority at the start of `machines`.
fn retire_majority(machines: &[Target], removal_ms: Range<u64>, replacement_ms: Range<u64>) -> Vec<Fault> {
    let (retired, remaining) = machines.split_at(machines.len() / 2 + 1);
    let groups = vec![retired.to_vec(), remaining.to_vec()];

    let mut faults = vec![
        timed_fault(removal_ms.clone(), Membership::from_voters(remaining.to_vec())),
        timed_fault(replacement_ms.start..removal_ms.end, Partition { groups }),
    ];
    for target in retired {
        faults.push(timed_fault(replacement_ms.clone(), Wipe { target: target.clone() }));
    }
    faults
}
