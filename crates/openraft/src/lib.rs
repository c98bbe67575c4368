//! Storage wrappers for testing applications built on openraft 0.10. They enable the Raft invariant checks and apply
//! disk faults to an in-memory log.
//!
//! Wrap the log in [`ObservedLog`] and the state machine in [`ObservedStateMachine`]. Nothing else has to change. With
//! schism's `interpose` feature, openraft's tokio runtime uses the seed and simulated time, and a network built on
//! [`schism::net`] sockets is subject to network faults. See `examples/openraft` for a complete test.
//!
//! The wrappers support any application whose node IDs are host IDs (1 for `n1`) and that uses openraft's default
//! `LeaderId` and `Term`. The wrappers for openraft 0.9 are in `schism` itself, behind the `openraft` feature.

mod flush_callback;
mod observed_log;
mod observed_state_machine;

pub use observed_log::ObservedLog;
pub use observed_state_machine::ObservedStateMachine;

use openraft_0_10::entry::RaftEntry;
use openraft_0_10::impls::leader_id_adv::LeaderId;
use openraft_0_10::type_config::alias::{EntryOf, LogIdOf, StoredMembershipOf};
use openraft_0_10::{LogId, RaftTypeConfig};
use schism::systems::storage_observer::{MembershipId, host_id};
use schism::trace::LogPosition;
use schism::trace::postcard_encoding::hash;

/// An openraft type configuration that the wrappers support.
pub trait SupportedTypeConfig: RaftTypeConfig<NodeId = u64, Term = u64, LeaderId = LeaderId<u64, u64>> {}

impl<C: RaftTypeConfig<NodeId = u64, Term = u64, LeaderId = LeaderId<u64, u64>>> SupportedTypeConfig for C {}

/// Converts an openraft log ID to a trace position.
pub fn log_position(log_id: &LogId<LeaderId<u64, u64>>) -> LogPosition {
    LogPosition { term: log_id.leader_id.term, leader: host_id(log_id.leader_id.node_id), index: log_id.index }
}

/// Returns the position of an entry in the log.
fn entry_position<C: SupportedTypeConfig>(entry: &EntryOf<C>) -> LogPosition {
    let (leader, index) = entry.log_id_parts();
    LogPosition { term: leader.term, leader: host_id(leader.node_id), index }
}

fn optional_position<C: SupportedTypeConfig>(log_id: &Option<LogIdOf<C>>) -> Option<LogPosition> {
    log_id.as_ref().map(log_position)
}

fn membership_id<C: SupportedTypeConfig>(stored: &StoredMembershipOf<C>) -> Option<MembershipId> {
    stored.log_id().as_ref().map(|log_id| (log_position(log_id), hash(stored.membership())))
}
