//! The description from which runs are generated.

use crate::{CoveragePoint, RunSettings, SwarmConfig, WorkloadConfig};
use schism_faults::enumeration::ScheduleBound;
use schism_faults::nemesis::Nemesis;
use schism_faults::schedule::{Fault, Target};
use schism_sim::sim::SimulatorKind;
use serde::{Deserialize, Serialize};

/// The contents of a scenario file. A [`Generator`](crate::Generator) turns it into one run for each seed.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Scenario {
    /// The cluster, its timing and its configuration.
    #[serde(flatten)]
    pub settings: RunSettings,
    /// The client workload.
    #[serde(default)]
    pub workload: WorkloadConfig,
    /// Manually specified faults, which are copied to the schedule unchanged.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<Fault>,
    /// A generator of additional faults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nemesis: Option<Nemesis>,
    /// Parameters that are sampled per seed: the cluster shape, and the kinds and intensity of the nemesis's faults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub swarm: Option<SwarmConfig>,
    /// A bound on fault schedules. If set, each seed runs one schedule within it, in place of the scenario's own sites and
    /// faults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enumerate: Option<ScheduleBound>,
    /// The coverage points that a run must hit. A run that misses one is inconclusive.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub coverage: Vec<CoveragePoint>,
    /// The node, or the site of the node, that must be the leader when the first fault starts. A run with another
    /// leader is inconclusive. Ignored for leaderless systems.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub required_leader: Option<Target>,
}

impl Scenario {
    /// Creates a scenario without faults.
    pub fn new(settings: RunSettings, workload: WorkloadConfig) -> Scenario {
        Scenario {
            settings,
            workload,
            faults: Vec::new(),
            nemesis: None,
            swarm: None,
            enumerate: None,
            coverage: Vec::new(),
            required_leader: None,
        }
    }

    /// Sets the simulator.
    #[must_use]
    pub fn with_simulator(mut self, simulator: SimulatorKind) -> Scenario {
        self.settings.sim = Some(simulator);
        self
    }

    /// Applies [`RunSettings::prefer_fast`].
    #[must_use]
    pub fn prefer_fast(mut self) -> Scenario {
        self.settings.prefer_fast();
        self
    }
}
