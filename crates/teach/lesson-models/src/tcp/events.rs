//! The errors and log events of TCP connections.

use super::segment::Segment;
use super::state_machine::State;
use schism_trace::time::TrueTime;

/// The error that an application sees when a connection cannot be opened or ends prematurely.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(crate) enum TcpError {
    /// The peer is reachable, but nothing listens on the port.
    #[error("connection refused")]
    Refused,
    /// The peer does not know the connection, or its application aborted it.
    #[error("connection reset by peer")]
    Reset,
    /// The peer does not respond.
    #[error("connection timed out")]
    TimedOut,
    /// All ephemeral ports are in use.
    #[error("cannot assign requested address")]
    NoPort,
    /// The connection was closed locally.
    #[error("broken pipe")]
    Closed,
}

/// The ID of a connection within one stack.
pub(crate) type SocketId = u64;

/// An event on a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TcpEvent {
    /// A segment was sent.
    Sent(Segment),
    /// A segment was received.
    Received(Segment),
    /// The connection entered a new state.
    StateChanged(State),
    /// The connection failed.
    Failed(TcpError),
}

/// An entry of a stack's event log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TcpLogEntry {
    /// The time of the event.
    pub at: TrueTime,
    /// The connection's ID.
    pub id: SocketId,
    pub event: TcpEvent,
}
