//! The names by which reports call the roles of a system.

use serde::Deserialize;

/// The terms that a system uses for the roles of its nodes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum RoleNames {
    /// The terms of Raft and most other systems.
    #[default]
    LeaderAndFollower,
    /// The terms of primary-backup replication.
    PrimaryAndBackup,
}

#[doc(hidden)]
impl RoleNames {
    /// Returns the name of [`Role::Leader`](schism_trace::Role::Leader).
    pub fn leader(self) -> &'static str {
        match self {
            RoleNames::LeaderAndFollower => "leader",
            RoleNames::PrimaryAndBackup => "primary",
        }
    }

    /// Returns the name of [`Role::Follower`](schism_trace::Role::Follower).
    pub fn follower(self) -> &'static str {
        match self {
            RoleNames::LeaderAndFollower => "follower",
            RoleNames::PrimaryAndBackup => "backup",
        }
    }
}
