//! Injected bugs, modelled on real ones, for evaluating the checkers.
//!
//! Each bug is a small, plausible change in the layer where such bugs usually occur. It defines a [`System`] called
//! `bug:NAME`, which can be run, swept, replayed and shrunk like any other. All bugs are tested with the same
//! nemesis and checks, with no bug-specific hints. `docs/results/injected-bugs.md` links each bug to a real one.
//!
//! All of them are in the design [`LEASE`], and `primary_backup` implements them. The Raft store has no hooks for bugs.
//! Its bugs are mutants, which `docs/results/mutants.md` describes.

mod primary_backup;

use crate::LEASE;
use schism_run::systems::Deployment;
use schism_run::systems::registry::SystemInstance;
use schism_run::{System, SystemDescriptor, SystemKind};
use schism_scenario::{BUG_PREFIX, RunSettings};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::OnceLock;

/// Returns the systems with an injected bug, by the name of the bug.
fn systems_by_bug() -> &'static BTreeMap<&'static str, System> {
    // A static `LazyLock` would refer to every system, so that the unit tests would compile them all again.
    static SYSTEMS: OnceLock<BTreeMap<&str, System>> = OnceLock::new();
    SYSTEMS.get_or_init(|| Bug::ALL.iter().map(|bug| (bug.name(), bug.build_system())).collect())
}

/// Returns every system with an injected bug, sorted by name.
pub fn systems_with_bugs() -> impl Iterator<Item = System> {
    systems_by_bug().values().copied()
}

macro_rules! bugs {
   ($($bug:ident = $name:literal, $description:literal;)*) => {
       /// A bug that can be injected into [`LEASE`].
       #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
       pub enum Bug {
           $(#[doc = $description] $bug,)*
       }

       impl Bug {
           /// Every bug, in the order of `docs/results/injected-bugs.md`.
           pub const ALL: &'static [Bug] = &[$(Bug::$bug),*];

           /// Returns the name of this bug. Its system is called `bug:NAME`.
           pub fn name(self) -> &'static str {
               match self {
                   $(Bug::$bug => $name,)*
               }
           }

           /// Returns a one-sentence description of the faulty behaviour.
           pub fn description(self) -> &'static str {
               match self {
                   $(Bug::$bug => $description,)*
               }
           }
       }
   };
}

bugs! {
    LateDuplicateApplied = "late-duplicate-applied",
        "A backup applies a late or duplicated update without checking its sequence number.";
    EarlyTakeover = "early-takeover",
        "A new primary takes over when only half of the old primary's lease has elapsed.";
    GrantForgotten = "grant-forgotten",
        "A restarted node grants a lease immediately, although its previous grant may not have expired.";
    RenewedFromAnswer = "renewed-from-answer",
        "A primary starts a renewed lease when the backup responds instead of when it sent the request.";
    ReleasedByAnyone = "released-by-anyone",
        "A node that abandons its attempt to acquire the lease releases a lease held by another node.";
    OwnGrantGivenAway = "own-grant-given-away",
        "A node that requests the lease counts its own grant, although it has since granted the lease to another \
         node.";
    LeaseByWallClock = "lease-by-wall-clock",
        "A primary checks its lease against the wall clock, which can be set back.";
}

impl Bug {
    /// Returns the system that has this bug.
    pub fn system(self) -> System {
        systems_by_bug()[self.name()]
    }

    /// Creates the system that has this bug. Its descriptor is leaked, so call this only once per bug.
    fn build_system(self) -> System {
        let factory = move |_: &RunSettings, deployment: &Deployment| -> SystemInstance {
            primary_backup::buggy_cluster(deployment, self).into()
        };
        let descriptor = SystemDescriptor {
            name: format!("{BUG_PREFIX}{}", self.name()).leak(),
            title: self.description(),
            kind: SystemKind::InjectedBug,
            factory: Box::leak(Box::new(factory)),
            expectations_from: Some(LEASE.name()),
            program: None,
        };
        System::new(Box::leak(Box::new(descriptor)))
    }
}

impl fmt::Display for Bug {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_bug_has_unique_name_and_description() {
        let names: BTreeSet<&str> = Bug::ALL.iter().map(|bug| bug.name()).collect();
        assert_eq!(names.len(), Bug::ALL.len());
        for bug in Bug::ALL {
            assert!(bug.description().ends_with('.'), "{bug}");
        }
    }
}
