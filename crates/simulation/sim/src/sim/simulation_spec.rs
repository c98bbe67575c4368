//! The specification of a simulation, as plain data.

use schism_disk::crash_model::CrashModel;
use schism_faults::active_faults::{ActiveFaults, FaultTimeline, ScheduleError, Topology};
use schism_faults::message_chaos::MessageFault;
use schism_faults::pattern::PatternSchedule;
use schism_faults::schedule::{FaultSchedule, MessageChaos};
use schism_trace::HostId;
use schism_trace::time::{DurationExt, ScenarioTime};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The simulator that executes a run. Both are deterministic, but they produce different runs for the same seed.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, strum::Display, strum::EnumString, strum::VariantNames,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
pub enum SimulatorKind {
    /// Each node is a turmoil host, and every message crosses turmoil's network.
    Turmoil,
    /// An event-driven executor that skips idle time, for long sweeps.
    Fast,
}

/// The hosts, links and faults of a simulation.
#[derive(Debug, Clone)]
pub struct SimulationSpec {
    /// The seed for jitter, message faults and the hosts' random numbers.
    pub seed: u64,
    /// The date of programs at the start of the run, as the time since the Unix epoch. `None` derives it from the seed.
    pub start_date: Option<Duration>,
    /// The simulator to use. On turmoil, latencies must be symmetric and whole milliseconds.
    pub simulator: SimulatorKind,
    /// The maximum tick length of a tick-driven simulator.
    pub tick: Duration,
    /// The duration of the workload. Faults may last longer.
    pub duration: Duration,
    /// The hosts and sites.
    pub topology: Topology,
    /// The matrix of one-way latencies, with one row per sender.
    pub latency: Vec<Duration>,
    /// The per-message faults that apply throughout the run.
    pub baseline: MessageChaos,
    /// The rules for what survives a power loss in a data directory.
    pub crash_model: CrashModel,
    /// The fault schedule.
    pub schedule: FaultSchedule,
    /// The fault patterns, which add to the schedule during the run.
    pub patterns: PatternSchedule,
    /// Explicit per-message faults, which replace the seeded ones.
    pub message_faults: Option<Vec<MessageFault>>,
}

impl SimulationSpec {
    /// Builds the matrix for [`Self::latency`] by calling `one_way` for each pair of distinct hosts. The
    /// hosts include `HostId::WORLD`, which runs the built-in services for external node programs.
    pub fn latency_matrix(topology: &Topology, one_way: impl Fn(HostId, HostId) -> Duration) -> Vec<Duration> {
        let hosts = || (0..topology.host_count() as u16).map(HostId);
        let pairs = hosts().flat_map(|from| hosts().map(move |to| (from, to)));
        pairs
            .map(|(from, to)| if from == to { Duration::ZERO } else { one_way(from, to) })
            .collect()
    }

    /// Returns the time at which the workload ends.
    pub fn end(&self) -> ScenarioTime {
        ScenarioTime::ZERO + self.duration
    }

    /// Returns the timeline of the faults.
    pub fn timeline(&self) -> FaultTimeline {
        FaultTimeline::from_schedule(&self.schedule, self.end())
    }

    /// Returns `true` if a fault may affect a disk.
    pub fn may_have_disk_faults(&self) -> bool {
        self.patterns.may_affect_disks || self.schedule.faults.iter().any(|fault| fault.kind.is_disk_fault())
    }

    /// Returns the initial fault state, in which no fault is active.
    ///
    /// # Errors
    /// Returns an error if the schedule is invalid for the topology.
    pub fn initial_fault_state(&self) -> Result<ActiveFaults, ScheduleError> {
        ActiveFaults::new(
            &self.topology,
            &self.schedule,
            self.baseline,
            self.duration.whole_millis(),
        )
    }

    /// Returns the end of the last fault or, if one never ends, the start of the quiet period.
    pub fn fault_period_end(&self) -> ScenarioTime {
        match self.timeline().last_end() {
            Some(last_end) if self.schedule.all_faults_end() => last_end,
            _ => self.quiet_period_start(),
        }
    }

    /// Returns the start of the quiet period, which is when the workload and all faults of finite duration have ended.
    pub fn quiet_period_start(&self) -> ScenarioTime {
        let last_fault_end = self.timeline().last_end().unwrap_or(ScenarioTime::ZERO);
        self.end().max(last_fault_end)
    }
}
