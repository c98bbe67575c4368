//! The reasons why a program cannot be simulated.

use schism_sim::host::{Host, SimStateAccess};
use schism_sim::sim::AbortCause;
use std::io;
use std::time::Duration;

/// A problem with the machine or a limit of the simulator. It ends the run without a verdict on the program.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ProcessError {
    /// The operating system or the processor is not supported.
    #[error("unmodified programs can be simulated only on x86-64 Linux")]
    UnsupportedPlatform,
    /// The program does not exist or is not executable.
    #[error("no such executable file; install the program, or give its path")]
    NotFound,
    /// A sandbox or its disk cannot be set up. The message lists what the machine lacks, if anything, and the remedy.
    #[error("{0}")]
    Environment(String),
    /// An operation of the simulator on a process failed.
    #[error("cannot {action}: {source}")]
    Os {
        /// The operation, as a verb phrase.
        action: &'static str,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The program uses a feature of the kernel that is not simulated.
    #[error("the simulator does not support {0}")]
    Unsupported(String),
    /// A thread ran for this much CPU time without a system call that the simulator handles, and without repeating its
    /// state.
    #[error(
        "a thread ran for {} s without waiting or repeating its state, so it cannot be preempted deterministically and \
         this seed has no verdict; if it spins and counts its attempts, make it yield or sleep",
        .0.as_secs()
    )]
    Spinning(Duration),
    /// A thread waited in the kernel for this long.
    #[error("a thread waited in the kernel for {} s, on a file that is not simulated", .0.as_secs())]
    Blocked(Duration),
    /// Something outside the simulation killed a process.
    #[error("the process was killed from outside the simulation; the machine may be out of memory")]
    Killed,
}

/// Returns a function that converts an error of the operating system that occurred during `action`.
pub(crate) fn cannot<E: Into<io::Error>>(action: &'static str) -> impl FnOnce(E) -> ProcessError {
    move |source| ProcessError::Os {
        action,
        source: source.into(),
    }
}

/// Ends the run because `program` cannot be simulated.
pub(crate) fn abort_run(host: &Host, program: &str, error: &ProcessError) {
    let name = host.name();
    let seconds = host.scenario_time().as_secs_f64();
    let cause = match error {
        ProcessError::UnsupportedPlatform | ProcessError::NotFound | ProcessError::Environment(_) => {
            AbortCause::MissingRequirement
        }
        _ => AbortCause::SimulatorLimit,
    };

    host.sim_state().abort(
        cause,
        format!("cannot simulate `{program}` on {name} at {seconds:.3} s: {error}"),
    );
}
