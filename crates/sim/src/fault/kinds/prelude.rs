//! The imports that the file of every kind needs, and the methods that kinds with a single target share.

pub(super) use crate::fault::check::{Check, Wrong, wrong};
pub(super) use crate::fault::draw::Draw;
pub(super) use crate::fault::effect::{Effect, Scene};
pub(super) use crate::fault::field::{Field, Holds};
pub(super) use crate::fault::kind::{Click, Description, Drawn, Family, Kind, Leaves};
pub(super) use crate::fault::remaining::Remaining;
pub(super) use crate::fault::topology::Target;
pub(super) use serde::{Deserialize, Serialize};
pub(super) use std::fmt;

/// Implements [`Kind::target`] and [`Kind::among`] for a kind whose only host is its field `target`. A default method cannot
/// name a field.
macro_rules! single_target {
    () => {
        fn target(&self) -> Option<&Target> {
            Some(&self.target)
        }

        fn among(&self, remaining: &Remaining) -> Option<Self> {
            let mut fault = self.clone();
            fault.target = remaining.target(&self.target)?;
            Some(fault)
        }
    };
}
pub(super) use single_target;
