//! The errors that leave a run without a verdict.

use schism_checks::linearizability::verify::CertificateError;
use schism_scenario::ScenarioError;
use schism_scenario::shrink::{FailedCheck, Failure};
use schism_sim::sim::{AbortCause, SimulationError};
use serde::{Deserialize, Serialize};
use std::any::Any;

/// An error that has prevented a run from completing. It keeps its class when it is sent to another process.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct RunError {
    /// The kind of error. Callers decide by this, never by the message.
    pub class: ErrorClass,
    /// The explanation, with a remedy if there is one.
    pub message: String,
}

/// The kind of a [`RunError`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ErrorClass {
    /// The scenario or the recording is invalid, or does not suit the system.
    InvalidInput,
    /// The run has more events than a trace can hold.
    TooManyEvents,
    /// The machine or the build lacks something.
    MissingRequirement,
    /// A node needs a data directory, but this process may not mount file systems.
    NoMountNamespace,
    /// The system does something that is not simulated.
    SimulatorLimit,
    /// The system's programs or its client do not start, or do not work even without faults.
    UnusableSystem,
    /// A panic ended the whole simulation.
    Panicked,
    /// The process that executed the run exited or was killed.
    Crashed,
    /// The simulation stopped making progress.
    TimedOut,
    /// The caller ended the run.
    Cancelled,
    /// schism itself has failed.
    Internal,
}

impl RunError {
    /// Creates an error.
    pub fn new(class: ErrorClass, message: impl ToString) -> RunError {
        RunError {
            class,
            message: message.to_string(),
        }
    }

    /// Creates the error for a violation of linearizability whose witness the independent verifier rejects.
    pub fn invalid_witness(reason: CertificateError) -> RunError {
        let message = format!(
            "internal error: the verifier rejected the witness of a linearizability violation ({reason}); please \
             report this as a bug in schism, with the command and the seed"
        );
        RunError::new(ErrorClass::Internal, message)
    }

    /// Converts a panic, crash or hang into a failure of the code that shares the simulator's process.
    ///
    /// # Errors
    /// Returns any other error unchanged.
    pub fn into_failure(self) -> Result<FailedCheck, RunError> {
        match self.class {
            ErrorClass::Panicked | ErrorClass::Crashed => Ok(FailedCheck::new(Failure::Aborted, self.message)),
            ErrorClass::TimedOut => Ok(FailedCheck::new(Failure::Hung, self.message)),
            _ => Err(self),
        }
    }
}

impl From<ScenarioError> for RunError {
    fn from(error: ScenarioError) -> RunError {
        RunError::new(ErrorClass::InvalidInput, error.to_plain_text())
    }
}

impl From<SimulationError> for RunError {
    fn from(error: SimulationError) -> RunError {
        let class = match error {
            SimulationError::NotDeterministic => ErrorClass::MissingRequirement,
            SimulationError::Schedule(_) => ErrorClass::InvalidInput,
            SimulationError::TooManyEvents { .. } => ErrorClass::TooManyEvents,
            SimulationError::Stopped => ErrorClass::Cancelled,
            SimulationError::Host(_) => ErrorClass::Panicked,
            SimulationError::Aborted(cause, _) => match cause {
                AbortCause::SimulatorLimit | AbortCause::Threads => ErrorClass::SimulatorLimit,
                AbortCause::MissingRequirement => ErrorClass::MissingRequirement,
                AbortCause::NoMountNamespace => ErrorClass::NoMountNamespace,
                AbortCause::UnusableSystem => ErrorClass::UnusableSystem,
                AbortCause::Cancelled => ErrorClass::Cancelled,
            },
        };
        RunError::new(class, error)
    }
}

/// Extracts the message from a panic payload.
pub fn panic_message(payload: &(dyn Any + Send)) -> String {
    let text = payload.downcast_ref::<&str>().map(|text| (*text).to_string());
    text.or_else(|| payload.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| "panicked without a message".into())
}
