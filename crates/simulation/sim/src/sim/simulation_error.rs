//! The errors that end a simulation.

use crate::context::AbortCause;
use schism_trace::MAX_EVENTS;

/// An error that prevents a simulation from completing.
#[derive(Debug, thiserror::Error)]
pub enum SimulationError {
    /// The crate was built without `--cfg tokio_unstable`, and libc interposition is unavailable.
    #[error(
        "runs would not be deterministic: this program was built without `--cfg tokio_unstable`, and another \
         part of it overrides libc's clock; add\n[build]\nrustflags = [\"--cfg\", \"tokio_unstable\"]\nto \
         .cargo/config.toml"
    )]
    NotDeterministic,
    /// The schedule does not fit the topology.
    #[error(transparent)]
    Schedule(#[from] schism_faults::active_faults::ScheduleError),
    /// The run exceeded the event limit.
    #[error(
        "the run exceeded the limit of {} events after {after_s} of {duration_s} simulated seconds; use a shorter run, \
         a smaller cluster or a longer heartbeat interval",
        MAX_EVENTS
    )]
    TooManyEvents {
        /// The simulated seconds that had elapsed.
        after_s: u64,
        /// The requested duration, in simulated seconds.
        duration_s: u64,
    },
    /// The caller cancelled the run.
    #[error("the run was stopped")]
    Stopped,
    /// The run met a limit of the simulator or the machine, such as a system call that is not supported.
    #[error("{1}")]
    Aborted(AbortCause, String),
    /// A host returned an error.
    #[error("the simulation failed: {0}")]
    Host(String),
}
