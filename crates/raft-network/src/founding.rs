//! The first configuration of a cluster.
//!
//! Each founding member writes the same first entry before it starts (Raft dissertation, section 4.4), so any majority of
//! them can elect a leader. `Raft::initialize` is not enough for that. It campaigns at once, and a node that has voted can
//! no longer call it, even if the candidate fails before it has sent any entry.

use crate::SupportedTypeConfig;
use openraft::entry::{RaftEntry, RaftPayload};
use openraft::storage::{RaftLogStorage, RaftLogStorageExt};
use openraft::vote::RaftLeaderId;
use openraft::{LogId, Membership};
use std::collections::BTreeMap;
use std::error::Error;

/// Writes the configuration in which the `founders` are the voters, if `id` is one of them and `log` has never had an
/// entry. Any other node, such as one with a new disk, waits for a leader to send it the log.
///
/// Returns whether the node should campaign without waiting for its election timeout, which only the first founder of a
/// new cluster does.
///
/// # Errors
/// Returns an error if the log cannot be read or written.
pub async fn write_first_entry<C: SupportedTypeConfig>(
    log: &mut impl RaftLogStorage<C>,
    id: &C::NodeId,
    founders: BTreeMap<C::NodeId, C::Node>,
) -> Result<bool, Box<dyn Error>> {
    let Some(first_founder) = founders.keys().next().cloned() else {
        return Ok(false);
    };
    if !founders.contains_key(id) || log.get_log_state().await?.last_log_id.is_some() {
        return Ok(false);
    }

    // This is the entry that `Raft::initialize` would write on the first founder.
    let creator = C::LeaderId::new(C::Term::default(), first_founder.clone());
    let payload = C::Payload::membership(Membership::from(founders));
    let entry = C::Entry::new(LogId::new(creator.to_committed(), 0), payload);

    log.blocking_append([entry]).await?;
    Ok(*id == first_founder)
}
