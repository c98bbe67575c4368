//! The kinds of fault, one module each.
//!
//! Each module defines the fault's fields, description, effect, validation, sampling and shrinking. Generic code uses
//! the list at the end of this file. The contributor guide explains how to add a kind.

mod bridge;
mod clock;
mod command;
mod corrupt_file;
mod corrupt_reads;
mod crash;
mod crash_process;
mod disk_errors;
mod election_timeout;
mod flapping;
mod full_disk;
mod hold;
mod isolate;
mod latency;
mod leadership_transfer;
mod lost_sync;
mod majorities_ring;
mod membership;
mod messages;
mod one_way;
mod partition;
mod pause;
mod pause_process;
mod power_loss;
mod prelude;
mod reset;
mod slow_disk;
mod stop;
mod wipe;

use super::definition::{FaultDefinition, FaultDescriptor, FaultFamily, FaultTiming, FlapIntervals, MenuAction};
use super::effect::{FaultEffect, TargetResolver};
use super::field_validation::{FieldValidationError, TargetValidator};
use super::nemesis_ranges::NemesisRanges;
use super::sampler::FaultParameterSampler;
use super::target_remapping::RemainingHosts;
use super::topology::Target;
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::fmt;

/// An entry in the playground's context menu and the fault that it creates.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS), ts(optional_fields))]
pub struct PlaygroundMenuItem {
    /// The clicked element: `link` or `node`.
    pub on: &'static str,
    /// The menu label.
    pub label: &'static str,
    /// The fault to inject. In a node's menu, [`PlaygroundMenuItem::A`] is a placeholder for the node. In a link's
    /// menu, [`PlaygroundMenuItem::A`] and [`PlaygroundMenuItem::B`] are placeholders for the two ends.
    #[cfg_attr(test, ts(as = "crate::typescript::FaultKindFields"))]
    pub fault: FaultKind,
    /// See [`FaultKind::default_duration_ms`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub for_ms: Option<u64>,
}

impl PlaygroundMenuItem {
    /// The placeholder for the clicked node or the first end of the link.
    pub const A: &'static str = "{a}";
    /// The placeholder for the second end of the link.
    pub const B: &'static str = "{b}";

    fn from_action<K: FaultDefinition + Into<FaultKind>>(action: &MenuAction<K>) -> PlaygroundMenuItem {
        let a = Target::from(PlaygroundMenuItem::A);
        let b = Target::from(PlaygroundMenuItem::B);
        let (on, label, fault): (_, _, FaultKind) = match action {
            MenuAction::Link(label, fault) => ("link", label, fault(a, b).into()),
            MenuAction::Node(label, fault) => ("node", label, fault(a).into()),
        };

        PlaygroundMenuItem {
            on,
            label,
            for_ms: fault.default_duration_ms(),
            fault,
        }
    }
}

/// The catalogue entry for one kind of fault, used by forms and documentation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct FaultCatalogueEntry {
    /// The static metadata of the kind.
    #[serde(flatten)]
    pub descriptor: &'static FaultDescriptor,
    /// The menu items that the playground offers for this kind.
    pub clicks: Vec<PlaygroundMenuItem>,
}

macro_rules! kinds {
    ($($file:ident::$Kind:ident,)*) => {
        #[cfg(test)]
        const FILES: &[&str] = &[$(stringify!($file)),*];

        $(pub use $file::$Kind;)*

        /// A fault of any kind. Each kind converts into it.
        #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(tag = "fault", rename_all = "snake_case")]
        #[non_exhaustive]
        pub enum FaultKind {
            $(#[doc(hidden)] $Kind($Kind),)*
        }

        /// A kind of fault, without its parameters. Kinds are ordered by name.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
        #[serde(rename_all = "snake_case")]
        #[non_exhaustive]
        pub enum FaultKindId {
            $(#[doc = concat!("The fault `", stringify!($file), "`.")] $Kind,)*
        }

        #[doc(hidden)]
        impl FaultKindId {
            /// All kinds, in declaration order.
            pub const ALL: &'static [FaultKindId] = &[$(FaultKindId::$Kind),*];

            /// Returns the static metadata of the kind.
            pub fn descriptor(self) -> &'static FaultDescriptor {
                match self { $(FaultKindId::$Kind => &$Kind::DESCRIPTOR,)* }
            }

            /// Returns the way in which the effect of such a fault depends on its duration.
            pub fn timing(self) -> FaultTiming {
                match self { $(FaultKindId::$Kind => $Kind::TIMING,)* }
            }
        }

        $(impl From<$Kind> for FaultKind {
            fn from(definition: $Kind) -> FaultKind {
                FaultKind::$Kind(definition)
            }
        })*

        impl fmt::Display for FaultKind {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                match self { $(FaultKind::$Kind(definition) => definition.fmt(f),)* }
            }
        }

        #[doc(hidden)]
        impl FaultKind {
           /// The descriptors of all kinds, in declaration order.
           pub const DESCRIPTORS: &'static [FaultDescriptor] = &[$($Kind::DESCRIPTOR),*];

           /// The names of all kinds in scenario files, in declaration order.
           pub const NAMES: &'static [&'static str] = &[$($Kind::DESCRIPTOR.name),*];

           /// Returns the kind without its parameters.
           pub fn id(&self) -> FaultKindId {
               match self { $(FaultKind::$Kind(_) => FaultKindId::$Kind,)* }
           }

           /// Validates the fields against the topology.
           ///
           /// # Errors
           /// Returns an error for the first invalid field.
           pub fn validate(&self, validator: &TargetValidator) -> Result<(), FieldValidationError> {
               match self { $(FaultKind::$Kind(definition) => definition.validate(validator),)* }
           }

           /// Returns the effect of the fault on the hosts of a run.
           pub fn effect(&self, resolver: &TargetResolver) -> FaultEffect {
               match self { $(FaultKind::$Kind(definition) => definition.effect(resolver),)* }
           }

           /// Samples the parameters of a fault of `kind`.
           pub fn sample(kind: FaultKindId, sampler: &mut FaultParameterSampler) -> FaultKind {
               match kind { $(FaultKindId::$Kind => $Kind::sample(sampler).into(),)* }
           }

           /// Returns the range of durations for sampled faults, in milliseconds, if this kind overrides the default.
           pub fn duration_range_ms(&self, nemesis_ranges: &NemesisRanges) -> Option<[u64; 2]> {
               match self { $(FaultKind::$Kind(_) => $Kind::duration_range_ms(nemesis_ranges),)* }
           }

           /// Returns the target, if the fault has exactly one.
           pub fn target(&self) -> Option<&Target> {
               match self { $(FaultKind::$Kind(definition) => definition.target(),)* }
           }

           /// Returns the targets that may be roles.
           pub fn role_targets(&self) -> Vec<&Target> {
               match self { $(FaultKind::$Kind(definition) => definition.role_targets(),)* }
           }

           /// Returns the down and up intervals, if the fault flaps.
           pub fn flap_intervals(&self) -> Option<FlapIntervals> {
               match self { $(FaultKind::$Kind(definition) => definition.flap_intervals(),)* }
           }

           /// Returns a plain partition that the shrinker may substitute for this fault, if there is one.
           pub fn simplified_partition(&self) -> Option<FaultKind> {
               let groups = match self { $(FaultKind::$Kind(definition) => definition.simplified_partition(),)* };
               groups.map(|groups| Partition { groups }.into())
           }

           /// Returns a copy of this fault that targets only the remaining hosts. If this kind of fault is no longer
           /// possible with those hosts, returns its simplified partition instead. Returns `None` if the fault affects
           /// none of the remaining hosts.
           pub fn restrict_to(&self, remaining_hosts: &RemainingHosts) -> Option<FaultKind> {
                let same = match self {
                    $(FaultKind::$Kind(definition) => definition.restrict_to(remaining_hosts).map(FaultKind::$Kind),)*
                };
               same.or_else(|| self.simplified_partition()?.restrict_to(remaining_hosts))
           }

           /// Returns the catalogue entries of all kinds.
           pub fn catalogue() -> Vec<FaultCatalogueEntry> {
               vec![$(FaultCatalogueEntry {
                   descriptor: &$Kind::DESCRIPTOR,
                   clicks: $Kind::MENU_ACTIONS.iter().map(PlaygroundMenuItem::from_action).collect(),
               }),*]
           }
        }
    };
}

impl FaultKindId {
    /// Returns the name used in scenario files.
    pub fn name(self) -> &'static str {
        self.descriptor().name
    }
}

impl fmt::Display for FaultKindId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl Ord for FaultKindId {
    fn cmp(&self, other: &FaultKindId) -> Ordering {
        self.name().cmp(other.name())
    }
}

impl PartialOrd for FaultKindId {
    fn partial_cmp(&self, other: &FaultKindId) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[doc(hidden)]
impl FaultKind {
    /// Returns the descriptor of this fault's kind.
    pub fn descriptor(&self) -> &'static FaultDescriptor {
        self.id().descriptor()
    }

    /// Returns the name used in scenario files.
    pub fn name(&self) -> &'static str {
        self.descriptor().name
    }

    /// Returns whether the fault is any kind of partition.
    pub fn is_partition(&self) -> bool {
        self.descriptor().family == FaultFamily::Partition
    }

    /// Returns whether the fault is a one-way partition.
    pub fn is_one_way_partition(&self) -> bool {
        matches!(self, FaultKind::OneWay(_))
    }

    /// Returns the duration in milliseconds of a fault that has no `for_ms`, or `None` if it then lasts until the end
    /// of the run. A fault that acts only when it starts has the shortest possible duration.
    pub fn default_duration_ms(&self) -> Option<u64> {
        (self.id().timing() == FaultTiming::Once).then_some(1)
    }

    /// Returns whether the fault affects disks.
    pub fn is_disk_fault(&self) -> bool {
        self.descriptor().family == FaultFamily::Disk
    }

    /// Returns the names of the kinds that accept a role as target.
    pub fn kinds_with_roles() -> Vec<&'static str> {
        FaultKind::DESCRIPTORS
            .iter()
            .filter(|descriptor| descriptor.accepts_roles())
            .map(|descriptor| descriptor.name)
            .collect()
    }
}

// Tables, error messages and the nemesis all use this order. Changing it changes the schedule of every seed.
kinds! {
    partition::Partition,
    one_way::OneWay,
    majorities_ring::MajoritiesRing,
    bridge::Bridge,
    isolate::Isolate,
    flapping::Flapping,
    latency::Latency,
    hold::Hold,
    messages::Messages,
    crash::Crash,
    pause::Pause,
    slow_disk::SlowDisk,
    disk_errors::DiskErrors,
    full_disk::FullDisk,
    lost_sync::LostSync,
    corrupt_reads::CorruptReads,
    power_loss::PowerLoss,
    clock::Clock,
    membership::Membership,
    wipe::Wipe,
    election_timeout::ElectionTimeout,
    stop::Stop,
    reset::Reset,
    corrupt_file::CorruptFile,
    leadership_transfer::LeadershipTransfer,
    command::Command,
    crash_process::CrashProcess,
    pause_process::PauseProcess,
}

#[cfg(test)]
pub(crate) mod tests;
