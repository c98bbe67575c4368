//! Strategies for what a step does, and for the hosts to which it does that.
//!
//! Each strategy shrinks towards its first alternative. A list of [`Choices`] is not a strategy yet, because each case
//! changes its weights.

use crate::cluster::MAX_NODES;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::Union;
use schism_disk::faults::Damage;
use schism_faults::step::{Action, Direction, Links, Node, Nodes, Peers, Traffic};
use schism_trace::MessageKind;

/// Alternative strategies, each with its weight.
pub type Choices<T> = Vec<(u32, BoxedStrategy<T>)>;

/// The kinds of fault on which a property concentrates. Some rules matter only after several faults of related kinds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::VariantArray)]
pub enum Focus {
    /// Messages are dropped, lost, reordered, duplicated or late.
    Network,
    /// Processes crash or pause, clocks drift, and timers fire early.
    Machines,
    /// Disks lose power, fail, fill up or damage their data.
    Disks,
    /// The members change, and machines get new disks.
    Members,
    /// All of these together.
    All,
}

impl Focus {
    /// Returns the actions. Each focus has partitions, without which the logs of the nodes would rarely differ.
    pub fn actions(self) -> Choices<Action> {
        let partition = links().prop_map(Action::Partition).boxed();
        let crash = Just(Action::Crash).boxed();
        let message_fault = Union::new_weighted(message_faults()).boxed();
        let transfer = Just(Action::LeadershipTransfer).boxed();

        match self {
            Focus::Network => [vec![(10, partition)], message_faults()].concat(),
            Focus::Machines => [vec![(6, partition), (3, message_fault)], machine_faults()].concat(),
            Focus::Disks => [vec![(3, partition), (3, crash)], disk_faults()].concat(),
            Focus::Members => {
                let others = vec![(4, partition), (3, crash), (4, message_fault), (1, transfer)];
                [others, member_changes()].concat()
            }
            Focus::All => {
                let partitions = vec![(10, partition)];
                [
                    partitions,
                    message_faults(),
                    machine_faults(),
                    disk_faults(),
                    member_changes(),
                ]
                .concat()
            }
        }
    }
}

fn message_faults() -> Choices<Action> {
    let reordering = |(traffic, max_delay_ms)| Action::Reordering { traffic, max_delay_ms };
    let duplication = |(traffic, max_delay_ms)| Action::Duplication { traffic, max_delay_ms };
    let latency = |(peers, extra_ms)| Action::Latency { peers, extra_ms };

    vec![
        (2, traffic().prop_map(Action::Loss).boxed()),
        (3, (traffic(), delays_ms()).prop_map(reordering).boxed()),
        (3, (traffic(), delays_ms()).prop_map(duplication).boxed()),
        (1, peers().prop_map(Action::Hold).boxed()),
        (1, (peers(), 5..=100u64).prop_map(latency).boxed()),
    ]
}

fn machine_faults() -> Choices<Action> {
    let drifts = select(&[-90, -90, -50, 100, 900][..]);
    vec![
        (6, Just(Action::Crash).boxed()),
        (2, Just(Action::Pause).boxed()),
        (
            2,
            drifts.prop_map(|drift_percent| Action::Clock { drift_percent }).boxed(),
        ),
        (3, Just(Action::ElectionTimeout).boxed()),
        (2, Just(Action::LeadershipTransfer).boxed()),
    ]
}

fn disk_faults() -> Choices<Action> {
    let operations = || prop::option::weighted(0.7, prop_oneof![1..=3u64, 1..=10u64]);
    let power_loss = |(torn, at_operation, from_seek): (bool, Option<u64>, bool)| Action::PowerLoss {
        torn,
        at_operation,
        from_seek: from_seek && at_operation.is_some(),
    };
    let power_losses = (any::<bool>(), operations(), prop::bool::weighted(0.3));
    let damage = select(&[Damage::FlippedBit, Damage::Truncation, Damage::ZeroedSector][..]);

    vec![
        (7, power_losses.prop_map(power_loss).boxed()),
        (
            3,
            operations()
                .prop_map(|at_operation| Action::DiskErrors { at_operation })
                .boxed(),
        ),
        (1, Just(Action::FullDisk).boxed()),
        (
            3,
            (10..=150u64).prop_map(|extra_ms| Action::SlowDisk { extra_ms }).boxed(),
        ),
        (
            1,
            (10..=50u32)
                .prop_map(|percent| Action::CorruptReads { percent })
                .boxed(),
        ),
        (2, damage.prop_map(Action::CorruptFile).boxed()),
        (1, Just(Action::NewDisk).boxed()),
    ]
}

fn member_changes() -> Choices<Action> {
    let learners = prop::option::weighted(0.6, prop_oneof![3 => Just(Nodes::All), 1 => any_nodes()]);
    vec![
        (
            8,
            learners.prop_map(|learners| Action::RemoveVoters { learners }).boxed(),
        ),
        (3, Just(Action::NewDisk).boxed()),
    ]
}

/// Generates the longest delay of a message, in milliseconds. It is below, near or far above the election timeout.
pub fn delays_ms() -> BoxedStrategy<u64> {
    select(&[20, 60, 200, 600, 1200][..]).boxed()
}

/// Generates the links of a step: from its targets to the other nodes, to some of them or to the clients, in one
/// direction or in both.
pub fn links() -> BoxedStrategy<Links> {
    let directions = prop_oneof![
        4 => Just(Direction::Both),
        2 => Just(Direction::Outgoing),
        2 => Just(Direction::Incoming),
    ];
    let links = |(peers, direction)| Links { peers, direction };
    (peers(), directions).prop_map(links).boxed()
}

/// Generates a share of the messages on some [`links`], either of all kinds or of one.
pub fn traffic() -> BoxedStrategy<Traffic> {
    let kinds = prop_oneof![3 => Just(None), 1 => message_kinds().prop_map(Some)];
    let percents = select(&[5, 20, 50, 100][..]);

    let traffic = |(mut links, kind, percent, has_clients): (Links, Option<MessageKind>, u32, bool)| {
        // The clients send none of the single kinds.
        if has_clients && kind.is_none() {
            links.peers = Peers::AllHosts;
        }
        Traffic { links, kind, percent }
    };
    (links(), kinds, percents, any::<bool>()).prop_map(traffic).boxed()
}

/// Generates the loss of all messages of one kind between the targets and all other nodes, or all but one.
pub(crate) fn total_losses() -> impl Strategy<Value = Action> {
    let peers = prop_oneof![Just(Peers::OtherNodes), all_peers_but_one()];
    (peers, message_kinds()).prop_map(|(peers, kind)| {
        let direction = Direction::Both;
        Action::Loss(Traffic {
            links: Links { peers, direction },
            kind: Some(kind),
            percent: 100,
        })
    })
}

fn message_kinds() -> impl Strategy<Value = MessageKind> {
    use MessageKind::*;

    select(&[AppendEntries, AppendEntriesReply, Vote, VoteReply, InstallSnapshot][..])
}

fn peers() -> BoxedStrategy<Peers> {
    prop_oneof![
        8 => Just(Peers::OtherNodes),
        2 => Just(Peers::AllHosts),
        1 => Just(Peers::Clients),
        2 => any_nodes().prop_map(Peers::Only),
        4 => all_peers_but_one(),
    ]
    .boxed()
}

/// Generates the peers of a partial partition, which leaves its targets one link to the other nodes.
pub(crate) fn all_peers_but_one() -> impl Strategy<Value = Peers> {
    partners().prop_map(|node| Peers::Only(Nodes::AllExcept(node)))
}

/// Returns the targets of a step.
pub(crate) fn targets() -> Choices<Nodes> {
    vec![
        (2, indices().prop_map(Nodes::One).boxed()),
        (7, Just(Nodes::One(Node::Leader)).boxed()),
        (3, partners().prop_map(Nodes::One).boxed()),
        (3, Just(Nodes::One(Node::OfEvent)).boxed()),
        (1, Just(Nodes::One(Node::FormerLeader)).boxed()),
        (4, Just(Nodes::SameAsPrevious).boxed()),
        (
            4,
            partners()
                .prop_map(|node| Nodes::Several(vec![Node::Leader, node]))
                .boxed(),
        ),
        (2, vec(nodes(), 2..=3).prop_map(Nodes::Several).boxed()),
        (1, vec(indices(), 2..MAX_NODES).prop_map(Nodes::Several).boxed()),
        (1, nodes().prop_map(Nodes::AllExcept).boxed()),
        (1, Just(Nodes::All).boxed()),
    ]
}

fn any_nodes() -> BoxedStrategy<Nodes> {
    Union::new_weighted(targets()).boxed()
}

fn nodes() -> BoxedStrategy<Node> {
    let roles = select(
        &[
            Node::Leader,
            Node::Leader,
            Node::FormerLeader,
            Node::OfEvent,
            Node::PreviousTarget,
        ][..],
    );
    prop_oneof![indices(), followers(), roles].boxed()
}

/// Generates a node that is usually not the leader.
fn partners() -> impl Strategy<Value = Node> {
    prop_oneof![followers(), Just(Node::Learner), Just(Node::PreviousTarget)]
}

fn indices() -> impl Strategy<Value = Node> {
    (0..MAX_NODES as u16).prop_map(Node::Index)
}

fn followers() -> impl Strategy<Value = Node> {
    (0..MAX_NODES as u16 - 1).prop_map(Node::Follower)
}
