//! The results of a simulation, at its end or so far.

use super::simulation_spec::SimulatorKind;
use crate::executor::process_table::{NodeExit, NodePanic, SimulatorLimits};
use crate::host::program_inputs::ProgramInputs;
use crate::host::program_output::ProgramOutput;
use crate::host::sdk_assertions::SdkAssertions;
use crate::host::sim_state::SimState;
use schism_faults::message_chaos::MessageFault;
use schism_faults::pattern::FaultPattern;
use schism_faults::schedule::{Fault, FaultSchedule, IneffectiveFault};
use schism_trace::time::ScenarioTime;
use schism_trace::{HostId, Trace};
use std::collections::BTreeMap;

/// The results of a simulation.
#[derive(Default)]
pub struct SimOutput {
    /// The simulator that was used. `None` if the run used real processes, or tested a user's service on the per-host
    /// executor.
    pub simulator: Option<SimulatorKind>,
    /// Every event, in order.
    pub trace: Trace,
    /// The faults as executed. A triggered fault is listed at the time it fired, and is omitted if it never fired.
    pub schedule: FaultSchedule,
    /// The faults whose triggers never fired.
    pub untriggered: Vec<Fault>,
    /// The patterns that have started a fault.
    pub started_patterns: Vec<FaultPattern>,
    /// The individual message faults that were applied.
    pub message_faults: Vec<MessageFault>,
    /// The faults that could not take effect. The run does not show whether the system tolerates them.
    pub ineffective: Vec<IneffectiveFault>,
    /// The time and the host of each injected disk error or corrupt read.
    pub disk_failures: Vec<(ScenarioTime, HostId)>,
    /// Whether the nodes of a service have used no clock or timer that a `clock` fault affects.
    pub ignores_clocks: bool,
    /// Whether the nodes of a service have never waited for a disk, so that a `slow_disk` fault cannot affect them.
    pub ignores_disk_latency: bool,
    /// The number of times that each of the system's operator commands succeeded.
    pub commands: BTreeMap<String, u64>,
    /// Whether any node has a process that faults can target by name.
    pub has_named_processes: bool,
    /// The panics of nodes.
    pub panics: Vec<NodePanic>,
    /// The processes that ended by their own decision.
    pub exits: Vec<NodeExit>,
    /// The limits of the simulator that programs met.
    pub limits: SimulatorLimits,
    /// The scenario time at which the simulation ended.
    pub ended: ScenarioTime,
    /// The number of bytes sent between nodes. The digest excludes this count, but includes the hash of each message.
    pub bytes_between_nodes: u64,
    /// The inputs of external programs. A replay needs the same ones.
    pub inputs: ProgramInputs,
    /// The lines that those programs printed.
    pub program_output: ProgramOutput,
    /// The assertions that they made.
    pub assertions: SdkAssertions,
}

/// A simulation that is still running.
pub struct SimProgress<'a> {
    /// The state of the simulation.
    pub sim_state: &'a SimState,
    /// The scenario time.
    pub now: ScenarioTime,
    pub(super) panics: &'a [NodePanic],
}

impl SimProgress<'_> {
    /// Returns the panics, exits, assertions and disk failures so far, and the faults as the trace numbers them.
    pub fn process_output(&self) -> SimOutput {
        SimOutput {
            schedule: self.sim_state.with_active_faults(|active| active.schedule().clone()),
            disk_failures: self.sim_state.context().disk_failures(),
            panics: self.panics.to_vec(),
            exits: self.sim_state.processes().exits(),
            assertions: self.sim_state.assertions(),
            ..SimOutput::default()
        }
    }

    /// Returns a copy of the trace so far.
    pub fn trace(&self) -> Trace {
        let nodes = self.sim_state.with_active_faults(|active| active.topology().node_count);
        let events = self.sim_state.recorder().with_events_since(0, <[_]>::to_vec);
        let mut trace = Trace {
            nodes,
            events,
            ..Trace::default()
        };
        trace.sort();
        trace
    }
}
