//! The conditions under which a run without a violation passes.
//!
//! The code that creates a run states them, so the checks need not know where the run comes from.

use crate::{CoveragePoint, Scenario};
use schism_faults::kinds::FaultKindId;
use schism_faults::schedule::Target;
use serde::{Deserialize, Serialize};

/// The conditions for a conclusive run.
///
/// There is deliberately no `Default`, so that no condition is switched off by omission.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Requirements {
    /// The operations of which enough must be acknowledged.
    pub acknowledgements: AckScope,
    /// Whether a second leader must acknowledge operations.
    pub failover: FailoverRule,
    /// The condition on the faults.
    pub faults: FaultRule,
    /// Whether the run must have a fault, because its generator may start none.
    pub needs_fault: bool,
    /// Whether a system that declares disks must use them if a disk fault is generated.
    pub needs_disk_use: bool,
    /// The kinds that the user has named in the nemesis. The system must support those that the run draws.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub named_kinds: Vec<FaultKindId>,
    /// Whether the user has asked for reads at leaders, so that the system must support their check.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_leader_reads: bool,
    /// The coverage points that the run must hit.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub coverage: Vec<CoveragePoint>,
    /// The node, or the site of the node, that must be the leader when the first fault starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub required_leader: Option<Target>,
    /// The leaders under which a violation occurred. A replay under others cannot show that it is fixed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recorded_leaders: Option<RecordedLeaders>,
}

/// The operations of which enough must be acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AckScope {
    /// All operations of the script, and some of each kind.
    WholeScript,
    /// Those that are scheduled before the first fault, and some of each kind.
    BeforeFirstFault,
    /// Those that the clients have sent, including the probes.
    SentOnly,
    /// None, because a test's own assertions decide which must succeed. No property then needs evidence.
    None,
}

/// The circumstances in which a second leader must acknowledge operations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FailoverRule {
    /// Never.
    None,
    /// If the system replaces its leader, and has more than one node.
    IfElected,
    /// Like `IfElected`, except with two nodes, of which one is no majority, and if the system promises to serve with any
    /// majority. Other runs then check that promise.
    UnlessPromised,
}

/// The condition on the faults of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FaultRule {
    /// Each listed fault must be exercised, and at least one of the generated faults.
    Exercised,
    /// The system must support each listed fault, and at least one of the generated faults.
    Supported,
    /// The system must support every fault that is not in the background.
    AllSupported,
}

/// The leaders at the faults of a recorded run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedLeaders {
    /// The system that was recorded. The leaders say nothing about another one.
    pub system: String,
    /// For each fault, the node that was leader at its start, or an empty string if that does not matter.
    pub nodes: Vec<String>,
}

impl Requirements {
    /// Returns the requirements of a run whose faults have been chosen by hand.
    pub fn for_listed_faults() -> Requirements {
        Requirements {
            acknowledgements: AckScope::WholeScript,
            failover: FailoverRule::None,
            faults: FaultRule::Exercised,
            needs_fault: false,
            needs_disk_use: true,
            named_kinds: Vec::new(),
            needs_leader_reads: false,
            coverage: Vec::new(),
            required_leader: None,
            recorded_leaders: None,
        }
    }

    /// Returns the requirements that `scenario` states, and those that follow from its nemesis.
    pub(crate) fn for_scenario(scenario: &Scenario) -> Requirements {
        let has_nemesis = scenario.nemesis.is_some();
        Requirements {
            failover: if has_nemesis {
                FailoverRule::IfElected
            } else {
                FailoverRule::None
            },
            needs_fault: has_nemesis,
            coverage: scenario.coverage.clone(),
            required_leader: scenario.required_leader.clone(),
            ..Requirements::for_listed_faults()
        }
    }

    /// Returns the requirements of one of all schedules within a bound. Many of them leave no quorum, or have no effect.
    pub(crate) fn for_enumeration() -> Requirements {
        Requirements {
            acknowledgements: AckScope::BeforeFirstFault,
            faults: FaultRule::AllSupported,
            ..Requirements::for_listed_faults()
        }
    }

    /// Returns the requirements of a test whose own code starts the faults and operations.
    pub fn for_scripted_test() -> Requirements {
        Requirements {
            acknowledgements: AckScope::None,
            faults: FaultRule::AllSupported,
            ..Requirements::for_listed_faults()
        }
    }

    /// Adapts the requirements to one seed of a search, which the other seeds complement.
    pub(crate) fn relax_for_search(&mut self) {
        if self.failover == FailoverRule::IfElected {
            self.failover = FailoverRule::UnlessPromised;
        }

        // A system may exclude all kinds that one seed draws. The search as a whole must test a fault.
        self.needs_fault = false;

        // A system may use its disks too rarely for one run to show it.
        self.needs_disk_use = false;
    }

    /// Adapts the requirements to the replay of a violation, which only has to show whether that recurs.
    pub fn relax_for_violation(&mut self) {
        if self.acknowledgements != AckScope::None {
            self.acknowledgements = AckScope::SentOnly;
        }
        if self.faults == FaultRule::Exercised {
            self.faults = FaultRule::Supported;
        }
        self.named_kinds.clear();
        self.needs_leader_reads = false;
    }

    /// Adapts the requirements to a minimized run. It has only the faults that its violation needs, so each matters.
    pub(crate) fn adapt_to_minimized_run(&mut self) {
        self.relax_for_violation();
        self.faults = FaultRule::AllSupported;
        self.failover = FailoverRule::None;
        self.needs_fault = false;
        self.required_leader = None;
    }
}
