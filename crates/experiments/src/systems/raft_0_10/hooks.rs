//! The behaviour of an openraft 0.10 node that a variant or an injected bug can override.

use super::types::Types;
use crate::systems::hooks;
use schism::systems::protocol::ClientReply;
use schism::trace::HostId;

/// The overridable behaviour of an openraft 0.10 node. The default is correct.
#[derive(Clone, Copy)]
pub(crate) struct Raft010Hooks {
    /// The engine-independent hooks.
    pub store: hooks::NodeHooks<Types>,
    /// Returns the reply for a command whose entry was replaced by another leader's. The argument is that leader, if
    /// known.
    pub on_discarded: fn(Option<HostId>) -> ClientReply,
    /// Whether a restarted leader resumes leading in the same term, which is openraft's default. A leader sends entries
    /// before they are durable locally, so it can lose one and reuse its index in the same term.
    pub restores_leader: bool,
}

impl Default for Raft010Hooks {
    fn default() -> Raft010Hooks {
        // Another leader may still commit the command.
        Raft010Hooks {
            store: hooks::NodeHooks::default(),
            on_discarded: |_| ClientReply::Unknown,
            restores_leader: false,
        }
    }
}
