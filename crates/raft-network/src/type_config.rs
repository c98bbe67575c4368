//! The requirements on an application's types.

use openraft::type_config::alias::{NodeIdOf, NodeOf};
use openraft::{ChangeMembers, Membership, RaftTypeConfig};

/// An openraft type configuration whose entries can be cloned, and whose `Membership` and `MembershipEdit` are the
/// defaults. Its quorums are therefore majorities.
pub trait SupportedTypeConfig:
    RaftTypeConfig<Entry: Clone, Membership = Majorities<Self>, MembershipEdit = Edit<Self>>
{
}

impl<C> SupportedTypeConfig for C where
    C: RaftTypeConfig<Entry: Clone, Membership = Majorities<C>, MembershipEdit = Edit<C>>
{
}

type Majorities<C> = Membership<NodeIdOf<C>, NodeOf<C>>;
type Edit<C> = ChangeMembers<NodeIdOf<C>, NodeOf<C>>;
