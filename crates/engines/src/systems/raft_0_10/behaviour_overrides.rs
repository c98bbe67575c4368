//! The behaviour of an openraft 0.10 node that a variant or an injected bug can override.

use super::type_config::TypeConfig;
use crate::systems::bug_injection_hooks;
use schism::systems::client_protocol::ClientReply;
use schism::trace::HostId;

/// The overridable behaviour of an openraft 0.10 node. The default is correct.
#[derive(Clone, Copy)]
pub(crate) struct Raft010Hooks {
    /// The engine-independent hooks.
    pub node: bug_injection_hooks::NodeHooks<TypeConfig>,
    /// Returns the reply for a command whose entry was replaced by another leader's. The argument is that leader, if
    /// known.
    pub on_discarded: fn(Option<HostId>) -> ClientReply,
    /// Whether a restarted leader resumes leading in the same term, which is openraft's default.
    ///
    /// This can violate safety. A leader sends entries before they are durable locally, so it can lose an entry in a
    /// crash and then append a different entry with the same index and term.
    pub restores_leader: bool,
}

impl Default for Raft010Hooks {
    fn default() -> Raft010Hooks {
        // By default, report an unknown outcome for a discarded entry, because another leader may still commit the
        // command.
        Raft010Hooks {
            node: bug_injection_hooks::NodeHooks::default(),
            on_discarded: |_| ClientReply::Unknown,
            restores_leader: false,
        }
    }
}
