//! The behaviour of a raft-rs node that a variant or an injected bug can override.

use super::storage::RaftRs;
use crate::systems::bug_injection_hooks;
use crate::systems::engines::pending_requests::PendingRequest;

/// The overridable behaviour of a raft-rs node. The default is correct.
#[derive(Clone, Copy)]
pub(crate) struct RaftRsHooks {
    /// The engine-independent hooks.
    pub node: bug_injection_hooks::NodeHooks<RaftRs>,
    /// Whether a process keeps its first election timeout instead of sampling new ones.
    pub has_fixed_election_timeout: bool,
    /// Responds to a request whose command is in the log of a deposed leader.
    pub on_deposed: fn(PendingRequest),
    /// Whether the node follows the Raft paper as closely as raft-rs allows. See [`super`].
    pub follows_paper: bool,
    /// Whether a leader takes every entry that is on a majority as committed, whatever the entry's term.
    pub commits_by_counting: bool,
}

impl Default for RaftRsHooks {
    fn default() -> RaftRsHooks {
        RaftRsHooks {
            node: bug_injection_hooks::NodeHooks::default(),
            has_fixed_election_timeout: false,
            // Another leader may still commit the command.
            on_deposed: PendingRequest::respond_indeterminate,
            follows_paper: false,
            commits_by_counting: false,
        }
    }
}
