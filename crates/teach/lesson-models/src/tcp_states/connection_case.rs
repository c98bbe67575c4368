//! The situations in which the client opens a connection, and their outcomes.

use super::{
    FAULT_FREE_AT_S, FAULTS_AT_S, HEALTHY_SERVER, OPENED_S, PARTITIONED_SERVER, RESTARTED_SERVER, UNREACHABLE_SERVER,
};
use crate::tcp::TcpError;
use strum::{IntoStaticStr, VariantArray};

/// A situation. Its index is the kind of its request, and its name is the class by which a slide selects that request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, VariantArray, IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub(super) enum ConnectionCase {
    Exchange,
    Refused,
    Reset,
    Unreachable,
    ShortPartition,
    IdlePowerLoss,
    IdleHealthy,
}

impl ConnectionCase {
    pub(super) fn server(self) -> &'static str {
        match self {
            Self::Exchange | Self::Refused | Self::Reset | Self::IdleHealthy => HEALTHY_SERVER,
            Self::Unreachable => UNREACHABLE_SERVER,
            Self::ShortPartition => PARTITIONED_SERVER,
            Self::IdlePowerLoss => RESTARTED_SERVER,
        }
    }

    /// Returns the time at which the application starts.
    pub(super) fn start_s(self) -> f64 {
        match self {
            Self::Exchange | Self::Refused | Self::Reset => FAULT_FREE_AT_S,
            Self::IdlePowerLoss | Self::IdleHealthy => OPENED_S,
            Self::Unreachable | Self::ShortPartition => FAULTS_AT_S,
        }
    }

    /// Returns whether the application sends nothing, and waits for a message from the server.
    pub(super) fn is_idle(self) -> bool {
        matches!(self, Self::IdlePowerLoss | Self::IdleHealthy)
    }

    /// Describes what the application does.
    pub(super) fn action(self) -> &'static str {
        match self {
            Self::Exchange => "sends a request and closes",
            Self::Refused => "connects to a closed port",
            Self::Reset => "sends to a server that aborts",
            Self::Unreachable => "connects to an unreachable server",
            Self::ShortPartition => "sends into a short partition",
            Self::IdlePowerLoss => "waits for a server that loses power",
            Self::IdleHealthy => "waits for a quiet, healthy server",
        }
    }
}

/// The reason why an application gets no response.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Failure {
    #[error(transparent)]
    Tcp(#[from] TcpError),
    #[error("deadline exceeded")]
    DeadlineExceeded,
    #[error("end of stream")]
    EndOfStream,
}

/// The last thing that an application sees on its connection: a response or a failure.
pub(super) type Outcome = Result<(), Failure>;
