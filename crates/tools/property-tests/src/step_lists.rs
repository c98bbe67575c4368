//! The strategy for the steps of a case.

use crate::actions::{Choices, all_peers_but_one, targets, total_losses};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::strategy::Union;
use schism_faults::step::{Action, Direction, End, Links, Node, Nodes, Occurrence, Peers, Start, Step};
use schism_faults::trigger::TriggerEvent;
use std::fmt::Debug;
use std::ops::Range;

/// The factors by which a case multiplies the weight of a choice. Even the smallest keeps it, so that shrinking can reach
/// the first choice.
const WEIGHT_FACTORS: &[u32] = &[1, 1, 40, 40, 160];

/// The length of the one period in which nodes may be slow or unreliable without being down. Raft does not replace a
/// leader that is merely slow, so a healthy majority may not serve in that period.
const MAX_DEGRADATION_MS: u64 = 1000;

/// The duration of a fault that outlasts the time in which a connected majority must serve again.
const LONG_FAULT_MS: u64 = 2600;

/// The time for which a step waits for an election. It allows for a lease, an election timeout and a split vote.
const ELECTION_WAIT_MS: u64 = 450;
/// The time for which a step waits for any other event.
const EVENT_WAIT_MS: u64 = 150;

/// The time for which the workload continues after the last step has started. It allows for a failover.
const LAST_STEP_MS: u64 = 450;

/// Generates a list of steps with the given `actions`. It shrinks towards fewer and shorter steps with the first of them.
///
/// Some lists start with faults of all messages that last throughout the workload. Some end with faults that never end,
/// which cut links or are among the `actions`. Each case first changes the weights of the actions, targets, starts and
/// ends, so that it has many steps of a few kinds (Groce, Zhang, Eide, Chen and Regehr, "Swarm Testing", ISSTA 2012).
pub fn steps(actions: Choices<Action>) -> BoxedStrategy<Vec<Step>> {
    let backgrounds = prop_oneof![Just(Vec::new()), vec(Union::new_weighted(actions.clone()), 1..=6)].boxed();

    let parts = (
        reweight(starts()),
        reweight(actions),
        reweight(targets()),
        reweight(ends()),
    );
    let lists = parts.prop_ind_flat_map(move |(starts, actions, targets, ends)| {
        let single_steps = (starts.clone(), actions.clone(), targets, ends).prop_map(new_step);
        let sequences = prop_oneof![1 => Just(Vec::new()), 50 => vec(sequences(single_steps.boxed()), 1..=3)];
        let endings = prop_oneof![3 => Just(Vec::new()), 2 => endings(starts, actions)];

        // proptest shrinks a tuple from left to right, so it first tries the list without its ending.
        (endings, backgrounds.clone(), sequences, first_starts()).prop_map(concatenate)
    });
    lists.boxed()
}

/// Generates a few steps, and repeats them. Many states need that, such as the one in the Raft paper's figure 8.
fn sequences(steps: BoxedStrategy<Step>) -> impl Strategy<Value = Vec<Step>> {
    let reactions = prop::option::weighted(0.4, (any::<bool>(), event_delays_ms()));
    let repetitions = select(&[1, 1, 1, 2, 3, 4][..]);

    (vec((steps, reactions), 1..=3), repetitions).prop_map(|(drawn, repetitions)| {
        let mut sequence: Vec<Step> = Vec::new();
        for (mut step, reaction) in drawn {
            if let (Some(previous), Some((follows_end, delay_ms))) = (sequence.last(), reaction) {
                step.start = start_at_consequence(&previous.action, follows_end, delay_ms);
            }
            sequence.push(step);
        }
        vec![sequence; repetitions].concat()
    })
}

/// Returns a start `delay_ms` after the event that the start of the `previous` action, or its end, typically causes.
fn start_at_consequence(previous: &Action, follows_end: bool, delay_ms: u64) -> Start {
    use TriggerEvent::*;

    let (of_start, of_end) = match previous {
        Action::RemoveVoters { .. } | Action::NewDisk => (VotersChanged, VotersChanged),
        Action::Crash | Action::PowerLoss { .. } | Action::Pause => (LeaderElected, EntryAppended),
        Action::DiskErrors { .. } => (Restarted, Restarted),
        _ => (LeaderElected, LogTruncated),
    };

    if follows_end {
        Start::AfterPreviousEndAt(occurrence(of_end, delay_ms))
    } else {
        Start::At(occurrence(of_start, delay_ms))
    }
}

/// Generates steps that never end. They hit the leader, and may leave a majority in which every node is needed, as does
/// the liveness mode of TigerBeetle's simulator.
fn endings(starts: BoxedStrategy<Start>, actions: BoxedStrategy<Action>) -> impl Strategy<Value = Vec<Step>> {
    let partition = |peers| {
        let direction = Direction::Both;
        Action::Partition(Links { peers, direction })
    };
    let isolation = partition(Peers::OtherNodes);

    let partial_partitions = all_peers_but_one().prop_map(partition);
    let actions = prop_oneof![Just(isolation.clone()), partial_partitions, total_losses(), actions];
    let leader_steps = (starts, actions, Just(Nodes::One(Node::Leader)), Just(End::Never)).prop_map(new_step);

    (leader_steps, prop::bool::weighted(0.7)).prop_map(move |(leader_step, is_majority_bare)| {
        let mut steps = vec![leader_step];
        if is_majority_bare {
            steps.push(Step {
                start: Start::AfterMs(0),
                action: isolation.clone(),
                target: Nodes::SpareFollowers,
                end: End::Never,
            });
        }
        steps
    })
}

fn concatenate(
    (ending, background, sequences, first_start): (Vec<Step>, Vec<Action>, Vec<Vec<Step>>, Start),
) -> Vec<Step> {
    let mut steps = [sequences.concat(), ending].concat();
    if let Some(first) = steps.first_mut() {
        first.start = first_start;
    }

    let background = background.into_iter().filter_map(background_step);
    background.chain(limit_degradation(steps)).collect()
}

/// Returns a step that applies `action` to all messages throughout the workload, if it concerns single messages.
fn background_step(mut action: Action) -> Option<Step> {
    let (traffic, max_percent) = match &mut action {
        Action::Loss(traffic) => (traffic, 5),
        Action::Reordering { traffic, .. } => (traffic, 10),
        Action::Duplication { traffic, .. } => (traffic, 50),
        _ => return None,
    };

    // With more, few operations would succeed.
    traffic.percent = traffic.percent.min(max_percent);
    traffic.links = Links {
        peers: Peers::AllHosts,
        direction: Direction::Both,
    };
    Some(new_step((Start::AfterMs(0), action, Nodes::All, End::WithWorkload)))
}

/// Generates a strategy that has the same `choices`, with other weights.
fn reweight<T: Debug + 'static>(choices: Choices<T>) -> BoxedStrategy<BoxedStrategy<T>> {
    let factors = vec(select(WEIGHT_FACTORS), choices.len());
    let unions = factors.prop_map(move |factors| {
        let mut choices = choices.clone();
        for ((weight, _), factor) in choices.iter_mut().zip(factors) {
            *weight *= factor;
        }
        Union::new_weighted(choices).boxed()
    });
    unions.boxed()
}

/// Generates the start of the first step, which is usually after the cluster has formed.
fn first_starts() -> impl Strategy<Value = Start> {
    let delays_ms = prop_oneof![6 => 100..=300u64, 1 => Just(0), 1 => 0..=40u64];
    delays_ms.prop_map(Start::AfterMs)
}

fn starts() -> Choices<Start> {
    vec![
        (2, (0..=20u64).prop_map(Start::AfterMs).boxed()),
        (3, (0..=350u64).prop_map(Start::AfterMs).boxed()),
        (2, (0..=30u64).prop_map(Start::AfterPreviousEndMs).boxed()),
        (1, (0..=200u64).prop_map(Start::AfterPreviousEndMs).boxed()),
        (2, elections().prop_map(Start::At).boxed()),
        (3, occurrences().prop_map(Start::At).boxed()),
    ]
}

fn ends() -> Choices<End> {
    vec![
        (8, (1..=700u64).prop_map(End::AfterMs).boxed()),
        (4, (1..=60u64).prop_map(End::AfterMs).boxed()),
        (4, Just(End::WithNextStep).boxed()),
        (2, elections().prop_map(End::At).boxed()),
        (2, occurrences().prop_map(End::At).boxed()),
        (2, Just(End::WithWorkload).boxed()),
        (
            1,
            prop_oneof![1 => Just(End::AfterMs(LONG_FAULT_MS)), 3 => Just(End::Never)].boxed(),
        ),
    ]
}

fn elections() -> impl Strategy<Value = Occurrence> {
    occurrences_of(&[TriggerEvent::LeaderElected])
}

fn occurrences() -> impl Strategy<Value = Occurrence> {
    use TriggerEvent::*;

    occurrences_of(&[
        Candidacy,
        VoteSaved,
        EntryAppended,
        CommandAcknowledged,
        LogTruncated,
        SnapshotBuilt,
        SnapshotSent,
        SnapshotInstalled,
        VotersChanged,
        Restarted,
    ])
}

fn occurrences_of(events: &'static [TriggerEvent]) -> impl Strategy<Value = Occurrence> {
    (select(events), event_delays_ms()).prop_map(|(event, delay_ms)| occurrence(event, delay_ms))
}

fn occurrence(event: TriggerEvent, delay_ms: u64) -> Occurrence {
    let is_election = matches!(
        event,
        TriggerEvent::LeaderElected | TriggerEvent::Candidacy | TriggerEvent::VoteSaved
    );
    let timeout_ms = if is_election { ELECTION_WAIT_MS } else { EVENT_WAIT_MS };
    Occurrence {
        event,
        timeout_ms,
        delay_ms,
    }
}

/// Generates the delay after an event, which is at most a few round trips.
fn event_delays_ms() -> impl Strategy<Value = u64> {
    select(&[0, 0, 0, 5, 10, 15, 25, 60][..])
}

fn new_step((start, action, target, mut end): (Start, Action, Nodes, End)) -> Step {
    // These take no time, and a fault that never ends would weaken the checks of recovery.
    if matches!(action, Action::ElectionTimeout | Action::LeadershipTransfer) && end == End::Never {
        end = End::WithNextStep;
    }

    Step {
        start,
        action,
        target,
        end,
    }
}

/// Shortens or removes the steps that would degrade the service beyond one period of [`MAX_DEGRADATION_MS`].
fn limit_degradation(steps: Vec<Step>) -> Vec<Step> {
    let mut limited = Vec::new();
    let mut previous = 0..0;
    let mut allowed_until_ms = None;

    for mut step in steps {
        let period = expected_period_ms(&step, &previous);
        if step.action.degrades_service() {
            let until_ms = *allowed_until_ms.get_or_insert(period.start + MAX_DEGRADATION_MS);
            if period.start >= until_ms {
                continue;
            }
            if period.end > until_ms || matches!(step.end, End::WithWorkload | End::Never) {
                step.end = End::AfterMs(until_ms - period.start);
            }
        }

        previous = expected_period_ms(&step, &previous);
        limited.push(step);
    }
    limited
}

/// Returns whether `steps` cut links for so long that a connected majority may need pre-vote to serve in time. That is so
/// if one cut lasts, or if partial ones add up to more than [`MAX_DEGRADATION_MS`].
pub(crate) fn needs_pre_vote(steps: &[Step]) -> bool {
    let mut period = 0..0;
    let mut partial_cuts_ms = 0;

    for (index, step) in steps.iter().enumerate() {
        period = expected_period_ms(step, &period);
        if !step.action.cuts_links() {
            continue;
        }

        if matches!(step.end, End::AfterMs(LONG_FAULT_MS) | End::WithWorkload | End::Never) {
            return true;
        }
        if isolates_targets(&step.action) {
            continue;
        }

        let end_ms = match (step.end, steps.get(index + 1)) {
            (End::WithNextStep, Some(next)) => expected_period_ms(next, &period).start,
            (End::WithNextStep, None) => period.start + LAST_STEP_MS,
            _ => period.end,
        };
        partial_cuts_ms += end_ms - period.start;
    }
    partial_cuts_ms > MAX_DEGRADATION_MS
}

/// Returns whether `action` keeps its targets from reaching any other node, so that they cannot disrupt an election.
fn isolates_targets(action: &Action) -> bool {
    match action {
        Action::Partition(Links { peers, direction }) => {
            matches!(peers, Peers::OtherNodes | Peers::AllHosts) && *direction != Direction::Incoming
        }
        Action::Hold(peers) => matches!(peers, Peers::OtherNodes | Peers::AllHosts),
        _ => false,
    }
}

/// Returns the usual period of `step`, given that of the `previous` one. It is empty if the next step does not wait for it.
fn expected_period_ms(step: &Step, previous: &Range<u64>) -> Range<u64> {
    let wait_ms = |occurrence: Occurrence| occurrence.timeout_ms * 7 / 8 + occurrence.delay_ms;
    let start_ms = match step.start {
        Start::AfterMs(delay_ms) => previous.start + delay_ms,
        Start::AfterPreviousEndMs(delay_ms) => previous.end + delay_ms,
        Start::At(occurrence) => previous.start + wait_ms(occurrence),
        Start::AfterPreviousEndAt(occurrence) => previous.end + wait_ms(occurrence),
    };
    let duration_ms = match step.end {
        End::AfterMs(duration_ms) => duration_ms,
        End::At(occurrence) => wait_ms(occurrence),
        End::WithNextStep | End::WithWorkload | End::Never => 0,
    };
    start_ms..start_ms + duration_ms
}

/// Returns the time that `steps` usually need. Whatever has not started by then is skipped.
pub(crate) fn expected_duration_ms(steps: &[Step]) -> u64 {
    let mut period = 0..0;
    let mut last_end_ms = 0;
    for step in steps {
        period = expected_period_ms(step, &period);
        last_end_ms = last_end_ms.max(period.end);
    }
    (period.start + LAST_STEP_MS).max(last_end_ms + EVENT_WAIT_MS)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns `count` partitions of the leader from `peers`, each of which lasts until the next starts.
    fn partitions(count: usize, peers: Peers) -> Vec<Step> {
        let direction = Direction::Both;
        let step = Step {
            start: Start::AfterMs(400),
            action: Action::Partition(Links { peers, direction }),
            target: Nodes::One(Node::Leader),
            end: End::WithNextStep,
        };
        vec![step; count]
    }

    #[test]
    fn partial_partitions_need_pre_vote_once_they_add_up() {
        let all_but_one = Peers::Only(Nodes::AllExcept(Node::Follower(0)));

        assert!(!needs_pre_vote(&partitions(2, all_but_one.clone())));
        assert!(needs_pre_vote(&partitions(3, all_but_one)));
        assert!(!needs_pre_vote(&partitions(3, Peers::OtherNodes)));
    }
}
