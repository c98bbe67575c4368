//! Common imports for fault kinds, and shared methods for kinds with a single target.

pub(super) use crate::definition::{
    FaultDefinition, FaultDescriptor, FaultFamily, FaultTiming, FieldDescriptor, MenuAction, NemesisPolicy, NodeImpact,
};
pub(super) use crate::effect::{FaultEffect, TargetResolver};
pub(super) use crate::field_validation::{FieldValidationError, TargetValidator, field_error};
pub(super) use crate::sampler::FaultParameterSampler;
pub(super) use crate::target_remapping::RemainingHosts;
pub(super) use crate::topology::Target;
pub(super) use serde::{Deserialize, Serialize};
pub(super) use std::fmt;

/// Implements [`FaultDefinition::target`] and [`FaultDefinition::restrict_to`] for a kind whose only host field is
/// `target`. This is a macro because default trait methods cannot access fields.
macro_rules! single_target {
    () => {
        fn target(&self) -> Option<&Target> {
            Some(&self.target)
        }

        fn restrict_to(&self, remaining_hosts: &RemainingHosts) -> Option<Self> {
            let mut fault = self.clone();
            fault.target = remaining_hosts.map_target(&self.target)?;
            Some(fault)
        }
    };
}
pub(super) use single_target;
