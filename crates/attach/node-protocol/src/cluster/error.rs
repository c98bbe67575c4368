//! The ways in which a node process can fail.

use super::abbreviation::{abbreviate, describe_event};
use super::output_parser::LineError;
use super::raft_report::ReportError;
use super::stderr_capture::ProcessExit;
use schism_linux::ProcessError;
use std::time::Duration;
use std::{fmt, io};

/// The error code for a file that is not a program for this machine: `ERROR_BAD_EXE_FORMAT` or `ENOEXEC`.
const NOT_AN_EXECUTABLE: i32 = if cfg!(windows) { 193 } else { 8 };

/// The reason why a node process can no longer be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NodeError {
    #[error(transparent)]
    Program(#[from] ProgramError),
    #[error(transparent)]
    Environment(#[from] EnvironmentError),
}

/// `SCHISM_NODES_TIMEOUT` has an invalid value.
#[derive(Debug, thiserror::Error)]
#[error("SCHISM_NODES_TIMEOUT: expected a number of seconds from 1 to 86400")]
pub struct InvalidTimeoutError;

/// An error that leaves a run without a verdict. It is caused by the environment, not by the seed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EnvironmentError {
    #[error(transparent)]
    InvalidTimeout(#[from] InvalidTimeoutError),
    #[error("program `{program}` not found; install it, add it to PATH or specify its full path")]
    NotFound { program: String },
    #[error("cannot start `{command}`: {error}")]
    Spawn { command: String, error: io::Error },
    #[error("the process was killed from outside its sandbox; the machine may have run out of memory")]
    Killed,
    #[error("the interpreter does not run even an empty program: `{command}` {exit}")]
    BrokenInterpreter { command: String, exit: ProcessExit },
    #[error("cannot set up the pipe to a node: {0}")]
    Pipe(io::Error),
    #[error("`{command}` cannot start: {error}{}", simulation_advice(error))]
    CannotSimulate { command: String, error: ProcessError },
    #[error("`{command}` {exit}")]
    ExitAtStartup { command: String, exit: ProcessExit },
    #[error(
        "`{command}` wrote nothing within {} simulated seconds of `init`; check that it responds with \
         `init_ok` and flushes standard output",
        .timeout.as_secs()
    )]
    SilentAtStartup { command: String, timeout: Duration },
    /// An `error` of a simulated process, followed by the system calls that the simulator has not implemented for it.
    #[error("{error}{limits}")]
    Simulated {
        error: Box<EnvironmentError>,
        limits: String,
    },
    #[error(
        "did not respond within {} s of real time to {event}; check that it does not hang, omit `done` or \
         close its output, or raise SCHISM_NODES_TIMEOUT (seconds) on a slow machine",
        .timeout.as_secs()
    )]
    Timeout { event: EventExcerpt, timeout: Duration },
}

impl EnvironmentError {
    /// Returns whether a lockstep program, or the command that names it, has kept itself from starting.
    pub(crate) fn is_caused_by_program(&self) -> bool {
        match self {
            EnvironmentError::NotFound { .. } | EnvironmentError::ExitAtStartup { .. } => true,
            EnvironmentError::Spawn { error, .. } => {
                error.kind() == io::ErrorKind::PermissionDenied || error.raw_os_error() == Some(NOT_AN_EXECUTABLE)
            }
            _ => false,
        }
    }
}

fn simulation_advice(error: &ProcessError) -> &'static str {
    match error {
        ProcessError::NotFound => "",
        _ => "\nPrograms that use the lockstep protocol (`nodes:`) run on every machine.",
    }
}

/// A crash of a program or a violation of the protocol. This is a bug in the program, so it recurs whenever the run is
/// repeated. The message follows the command line of the program.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ProgramError {
    #[error(transparent)]
    Exit(#[from] ProcessExit),
    #[error(
        "sent a message with `src` set to `{}`, which is neither a node nor a client: `{}`",
        abbreviate(name),
        abbreviate(body)
    )]
    UnknownSender { name: String, body: String },
    #[error(
        "sent a message to `{}`, which is not a node, client or service: `{}`",
        abbreviate(name),
        abbreviate(body)
    )]
    UnknownReceiver { name: String, body: String },

    // Only in the lockstep protocol.
    #[error("responded to {event} with a line that {error}: `{}`", abbreviate(line))]
    InvalidAction {
        event: EventExcerpt,
        error: LineError,
        line: String,
    },
    #[error("wrote a line of more than {max_mib} MiB: `{start}...`")]
    ActionTooLong { max_mib: usize, start: String },
    #[error("responded to {event} with more than {max_mib} MiB")]
    OutputTooLarge { event: EventExcerpt, max_mib: usize },
    #[error("responded to {event} with more than {max_lines} lines without writing `done`")]
    TooManyActions { event: EventExcerpt, max_lines: usize },
    #[error("keeps sending messages to itself in an endless loop; the last had type {message_type}")]
    EndlessSelfSends { message_type: String },
    #[error("saved {saved} bytes, but its disk holds only {limit}; remove obsolete data")]
    DiskFull { saved: u64, limit: u64 },
    #[error(
        "sent requests as leader with more than {max} combinations of type and fields, so that its heartbeats cannot \
         be recognized; put `heartbeat` or `append` in their type"
    )]
    TooManyForms { max: usize },
    #[error("reported invalid Raft state: {0}")]
    InvalidReport(#[from] ReportError),

    // Only in Maelstrom's protocol.
    #[error("wrote a line that {error}: `{}`", abbreviate(line))]
    InvalidMessage { error: MessageError, line: String },
    #[error("wrote a line of more than {max_mib} MiB")]
    MessageTooLong { max_mib: usize },
    #[error(
        "wrote more than {max_lines} lines or {max_mib} MiB in one second; the last was `{}`",
        abbreviate(line)
    )]
    OutputTooFast {
        max_lines: usize,
        max_mib: usize,
        line: String,
    },
    #[error(
        "responded to `{request}` with a message that is not `{request}_ok`: `{}`",
        abbreviate(body)
    )]
    SetupRefused { request: String, body: String },
}

/// A mistake in a line that a Maelstrom node has written. The message follows the words "a line that".
#[derive(Debug, thiserror::Error)]
pub(crate) enum MessageError {
    #[error("is not a message with `dest` and `body` (start lockstep nodes with `nodes:` instead of `maelstrom:`)")]
    NotAMessage,
    #[error("is not JSON (write diagnostics to standard error)")]
    NotJson,
}

/// Identifies an event of a lockstep process in an error message.
#[derive(Debug)]
pub(crate) struct EventExcerpt {
    number: u64,
    description: String,
}

impl EventExcerpt {
    pub(crate) fn new(number: u64, line: &str) -> EventExcerpt {
        EventExcerpt {
            number,
            description: describe_event(line),
        }
    }
}

impl fmt::Display for EventExcerpt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "event {} ({})", self.number, self.description)
    }
}
