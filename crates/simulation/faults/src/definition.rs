//! The trait and metadata that define a kind of fault. Each kind has its own module in [`super::kinds`].

use super::effect::{FaultEffect, TargetResolver};
use super::field_validation::{FieldValidationError, TargetValidator};
use super::nemesis_ranges::NemesisRanges;
use super::sampler::FaultParameterSampler;
use super::target_remapping::RemainingHosts;
use super::topology::Target;
use serde::Serialize;
use std::fmt;
use std::time::Duration;

/// The definition of a kind of fault. Each kind implements this trait on a struct that holds the fault's parameters.
/// The `Display` implementation provides a human-readable description.
pub trait FaultDefinition: Sized + fmt::Display + 'static {
    /// The static metadata of the kind.
    const DESCRIPTOR: FaultDescriptor;

    /// The way in which the effect depends on the duration. By default, only the faults of links need a timeout.
    const TIMING: FaultTiming = if Self::DESCRIPTOR.family.affects_links() {
        FaultTiming::AfterTimeout
    } else {
        FaultTiming::Immediate
    };

    /// The faults that the playground offers in the context menu of a link or node.
    const MENU_ACTIONS: &'static [MenuAction<Self>] = &[];

    /// Validates the fields against the topology.
    ///
    /// # Errors
    /// Returns an error for the first invalid field.
    ///
    /// # Panics
    /// The default implementation checks that the single target is a node or a role, and panics if there is none. Kinds
    /// without a single target must override it.
    fn validate(&self, validator: &TargetValidator) -> Result<(), FieldValidationError> {
        validator.validate_node_or_role(
            self.target()
                .expect("a kind without a single target must override `validate`"),
        )
    }

    /// Returns the effect of the fault on the hosts of a run.
    fn effect(&self, resolver: &TargetResolver) -> FaultEffect;

    /// Samples a fault of this kind for the nemesis. Do not change the order in which values are sampled, because that
    /// would change the schedule of every seed.
    fn sample(sampler: &mut FaultParameterSampler) -> Self;

    /// Returns a copy of this fault that targets only the hosts remaining after shrinking, or `None` if it affects none
    /// of them.
    fn restrict_to(&self, remaining: &RemainingHosts) -> Option<Self>;

    /// Returns the target, if the fault has exactly one.
    fn target(&self) -> Option<&Target> {
        None
    }

    /// Returns the targets that may be roles.
    fn role_targets(&self) -> Vec<&Target> {
        self.target().into_iter().collect()
    }

    /// If the shrinker may replace this fault with a plain partition, returns the groups of that partition.
    fn simplified_partition(&self) -> Option<Vec<Vec<Target>>> {
        None
    }

    /// Returns the down and up intervals, if the fault flaps.
    fn flap_intervals(&self) -> Option<FlapIntervals> {
        None
    }

    /// Returns the range of durations for sampled faults, in milliseconds, if this kind overrides the default.
    fn duration_range_ms(_ranges: &NemesisRanges) -> Option<[u64; 2]> {
        None
    }
}

/// The static metadata of a kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct FaultDescriptor {
    /// The name in scenario files, which is also the module name.
    pub name: &'static str,
    /// The component that the fault affects.
    pub family: FaultFamily,
    /// The title of the fault's band in the timeline, at most 14 columns wide. Kinds with the same title share a band.
    pub title: &'static str,
    /// A short description, shown in the fault reference.
    pub summary: &'static str,
    /// The fields, in declaration order.
    pub fields: &'static [FieldDescriptor],
    /// Whether the nemesis may choose this kind.
    #[serde(flatten)]
    pub nemesis_policy: NemesisPolicy,
    /// The minimum number of nodes for the nemesis to choose this kind.
    pub min_nodes: usize,
    /// The impact on the targeted nodes.
    pub impact: NodeImpact,
}

impl FaultDescriptor {
    /// Returns whether any field accepts a role.
    pub(crate) fn accepts_roles(&self) -> bool {
        self.fields.iter().any(|field| field.accepts_role)
    }
}

/// The description of one field of a kind of fault, for the documentation and for error messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct FieldDescriptor {
    /// The name in scenario files.
    pub name: &'static str,
    /// A short description.
    pub description: &'static str,
    /// Whether the field accepts a role, such as `@leader`.
    #[serde(skip)]
    pub accepts_role: bool,
}

impl FieldDescriptor {
    /// The node or role that a fault targets.
    pub(crate) const TARGET: FieldDescriptor = FieldDescriptor::with_roles("target", "the node or role");

    /// Creates a field that does not accept a role.
    pub const fn new(name: &'static str, description: &'static str) -> FieldDescriptor {
        FieldDescriptor {
            name,
            description,
            accepts_role: false,
        }
    }

    /// Creates a field that accepts hosts and roles.
    pub const fn with_roles(name: &'static str, description: &'static str) -> FieldDescriptor {
        FieldDescriptor {
            name,
            description,
            accepts_role: true,
        }
    }
}

/// The category of a fault, by the component that it affects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(test, derive(ts_rs::TS))]
pub enum FaultFamily {
    /// Links drop all messages.
    Partition,
    /// Links delay all messages.
    Delay,
    /// Individual messages are lost, delayed or duplicated.
    Messages,
    /// Processes crash or pause.
    Process,
    /// Disks fail, slow down or lose power.
    Disk,
    /// Clocks are skewed.
    Clock,
    /// The cluster membership changes.
    Members,
}

impl FaultFamily {
    /// Returns whether faults of this family affect links rather than nodes.
    pub const fn affects_links(self) -> bool {
        matches!(
            self,
            FaultFamily::Partition | FaultFamily::Delay | FaultFamily::Messages
        )
    }
}

/// The way in which the effect of a fault depends on its duration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultTiming {
    /// The fault acts when it starts, and changes no lasting state.
    Once,
    /// The fault lasts, but has an effect however short it is.
    Immediate,
    /// Nodes detect the fault only by a timeout, so it tests nothing unless it outlasts one.
    AfterTimeout,
}

/// The conditions under which the nemesis may choose a kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(tag = "nemesis", content = "reason", rename_all = "snake_case")]
#[cfg_attr(test, derive(ts_rs::TS))]
pub enum NemesisPolicy {
    /// Enabled unless the scenario lists other kinds.
    ByDefault,
    /// Enabled only if the scenario lists the kind, because not every system supports it.
    IfNamed,
    /// Never enabled, for the given reason.
    Never(&'static str),
}

/// The impact of a fault on its nodes. The nemesis keeps a majority of nodes available.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(test, derive(ts_rs::TS))]
pub enum NodeImpact {
    /// The nodes can serve requests if they are reachable.
    Available,
    /// The nodes are running but cannot serve requests.
    Unavailable,
    /// The nodes are not running.
    Stopped,
}

/// The down and up intervals of a flapping fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FlapIntervals {
    /// The duration of each down interval.
    pub down: Duration,
    /// The duration of each up interval.
    pub up: Duration,
}

/// A context-menu entry in the playground: a label and a constructor for the fault.
pub enum MenuAction<K> {
    /// An action on the link between two nodes or sites.
    Link(&'static str, fn(Target, Target) -> K),
    /// An action on a node.
    Node(&'static str, fn(Target) -> K),
}
