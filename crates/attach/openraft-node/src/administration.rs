//! Translates between the messages of the testbed's administrator and those of [`schism_raft_network::membership`].

use schism_raft_network::membership::{MembershipChange, MembershipResult};
use schism_run::systems::{self, ReconfigureResult};
use schism_trace::postcard_encoding::{decode, encode};
use schism_trace::{HostId, HostSet};

/// Decodes a request for new members. Returns `None` if `payload` is not one.
pub fn decode_change<Address: Ord + From<HostId>>(payload: &[u8]) -> Option<MembershipChange<Address>> {
    let change: systems::MembershipChange = decode(payload)?;
    let addresses = |hosts: HostSet| hosts.iter().map(Address::from).collect();

    Some(MembershipChange {
        voters: addresses(change.members.voters),
        learners: addresses(change.members.learners),
        replaced: addresses(change.replaced),
        based_on: change.based_on,
    })
}

/// Encodes the response to a request for new members.
pub fn encode_result<Address: Into<HostId>>(result: MembershipResult<Address>) -> Vec<u8> {
    let result = match result {
        MembershipResult::Done => ReconfigureResult::Done,
        MembershipResult::Incomplete { pending } => ReconfigureResult::Incomplete {
            pending: pending.into_iter().map(Address::into).collect(),
        },
        MembershipResult::Outdated { configuration } => ReconfigureResult::Outdated { configuration },
        MembershipResult::Refused { leader } => ReconfigureResult::Refused {
            hint: leader.map(Address::into),
        },
        MembershipResult::Unknown => ReconfigureResult::Unknown,
    };
    encode(&result)
}
