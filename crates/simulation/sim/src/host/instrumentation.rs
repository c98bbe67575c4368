//! Instrumentation in the code of a service: coverage assertions ([`sometimes!`](crate::sometimes)) and fault points
//! ([`buggify!`](crate::buggify)).
//!
//! Each use of a macro is a [`Site`], which registers itself when the program loads. A report can therefore also list
//! the sites that no run reached.

use super::try_current_host;
use crate::host::SimStateAccess;
#[doc(hidden)]
pub use inventory;
use litemap::LiteMap;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;

/// Records whether a condition holds, to show that a test reaches the situations that matter.
///
/// The summary of a passing test gives the number of times that the condition was true. It also lists the assertions
/// that were never true or never reached. Neither fails the test. Assertions with the same name are counted together.
/// This is the "sometimes assertion" of Antithesis.
///
/// ```
/// # use schism_sim as schism;
/// # let next_index = 3;
/// # let first_index = 5;
/// schism::sometimes!(next_index < first_index, "a follower needs a snapshot");
/// ```
#[macro_export]
macro_rules! sometimes {
    ($condition:expr, $name:literal $(,)?) => {
        $crate::register_site!(Sometimes, $name).record($condition)
    };
}

/// Returns `true` if the code should take an unusual but legal path, such as returning an error, sleeping or using a
/// tiny batch. This is the `BUGGIFY` of FoundationDB (Zhou et al., SIGMOD 2021, section 4).
///
/// Each run enables about half of the fault points. An enabled one returns `true` with the given probability, which
/// defaults to 0.25. The result depends only on the seed, the name, the host and the number of earlier calls, so a
/// fault point does not affect any other random decision.
///
/// The result is `false` outside a simulation, on other threads, and in the recovery period at the end of a run. In a
/// scripted test, it is `false` until the test calls `Cluster::set_fault_points`.
///
/// ```
/// # use schism_sim as schism;
/// let batch_size = if schism::buggify!("tiny batch") { 1 } else { 100 };
/// assert_eq!(batch_size, 100);
/// assert!(!schism::buggify!("drop the connection", 0.01));
/// ```
///
/// # Panics
/// Panics if the probability is not between 0 and 1.
#[macro_export]
macro_rules! buggify {
    ($name:literal $(,)?) => {
        $crate::buggify!($name, 0.25)
    };
    ($name:literal, $probability:expr $(,)?) => {
        $crate::register_site!(Buggify, $name).fires($probability)
    };
}

/// Registers a [`Site`] and evaluates to it.
#[doc(hidden)]
#[macro_export]
macro_rules! register_site {
    ($kind:ident, $name:literal) => {{
        use $crate::host::instrumentation as __schism;
        __schism::inventory::submit!(__schism::Site {
            kind: __schism::SiteKind::$kind,
            name: $name
        });
        __schism::Site {
            kind: __schism::SiteKind::$kind,
            name: $name,
        }
    }};
}

/// The macro that defines a [`Site`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SiteKind {
    /// A coverage assertion.
    Sometimes,
    /// A fault point.
    Buggify,
}

/// A coverage assertion or a fault point. A name identifies it, not a source location, so that a saved run still
/// replays after the code is edited.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Site {
    /// The macro.
    pub kind: SiteKind,
    /// The name that was passed to the macro.
    pub name: &'static str,
}

inventory::collect!(Site);

thread_local! {
    /// The number of times that each reached site was true. Each run of a test has its own thread.
    static HITS: RefCell<LiteMap<Site, u64>> = const { RefCell::new(LiteMap::new()) };
}

impl Site {
    /// Returns all sites in the program, in no particular order.
    pub fn all() -> impl Iterator<Item = &'static Site> {
        inventory::iter::<Site>()
    }

    /// Takes the sites that this thread has reached, each with the number of times that it was true.
    pub fn take_hits() -> LiteMap<Site, u64> {
        HITS.take()
    }

    /// Records that the site was reached, and whether it was true, unless the current process has ended.
    pub fn record(self, is_true: bool) {
        if try_current_host().is_some_and(|host| host.is_halted()) {
            return;
        }

        // A destructor may reach a site while its thread exits.
        let _ = HITS.try_with(|hits| {
            let mut hits = hits.borrow_mut();
            let count = hits.entry(self).or_default();
            if is_true {
                *count += 1;
            }
        });
    }

    /// Decides whether a fault point fires, and records the result.
    ///
    /// # Panics
    /// Panics if `probability` is not between 0 and 1.
    #[track_caller]
    pub fn fires(self, probability: f64) -> bool {
        assert!(
            (0.0..=1.0).contains(&probability),
            "the probability of `{}` must be between 0 and 1",
            self.name
        );
        let Some(host) = try_current_host().filter(|host| !host.is_halted()) else {
            return false;
        };

        let sim_state = host.sim_state();
        let ppm = (probability * 1e6) as u32;
        let fires = sim_state
            .fault_points()
            .decide(sim_state.seed(), host.id(), self.name, host.scenario_time(), ppm);

        self.record(fires);
        fires
    }
}
