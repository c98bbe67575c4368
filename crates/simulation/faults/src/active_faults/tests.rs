use super::*;
use crate::kinds::tests::{both_directions, partitioned_links, target, targets};
use crate::kinds::{Crash, FaultKindId, Flapping, Hold, Latency, Partition, Pause, PowerLoss, Wipe};
use crate::nemesis_ranges::NemesisRanges;
use crate::sampler::FaultParameterSampler;
use crate::schedule::Fault;
use crate::topology::tests::two_sites;
use proptest::prelude::*;
use schism_trace::time::ScenarioTime;
use std::time::Duration;

/// Arguments of [`ActiveFaults::flap`].
const LINKS_DOWN: bool = true;
const LINKS_UP: bool = false;

/// Returns the state of a schedule with one fault of each of `kinds`, before any of them has started.
fn none_started(kinds: Vec<FaultKind>) -> ActiveFaults {
    let faults = kinds.into_iter().map(|kind| Fault::new(0, None, kind)).collect();
    ActiveFaults::new(&two_sites(), &FaultSchedule { faults }, MessageChaos::default(), 1000).unwrap()
}

fn partition_n1_from_n2() -> FaultKind {
    let groups = vec![targets(&["n1"]), targets(&["n2"])];
    Partition { groups }.into()
}

#[test]
fn partition_overrides_hold_and_hold_overrides_delay() {
    let latency = |extra_ms| Latency {
        a: targets(&["n1"]),
        b: targets(&["n2"]),
        extra_ms,
    };
    let hold = Hold {
        a: targets(&["n1"]),
        b: targets(&["n2"]),
    };
    let mut active = none_started(vec![
        latency(7).into(),
        latency(5).into(),
        hold.into(),
        partition_n1_from_n2(),
    ]);
    let [long_delay_id, short_delay_id, hold_id, partition_id] = [0, 1, 2, 3];
    let status = |active: &ActiveFaults| active.link_state(HostId(2), HostId(1)).status();
    let delayed_by_ms = |ms| LinkStatus::Open {
        extra: Duration::from_millis(ms),
    };

    for fault in [long_delay_id, short_delay_id, hold_id, partition_id] {
        active.start(fault, None);
    }
    assert_eq!(status(&active), LinkStatus::Partitioned);

    active.end(partition_id);
    assert_eq!(status(&active), LinkStatus::Held);

    active.end(hold_id);
    assert_eq!(status(&active), delayed_by_ms(7));

    active.end(long_delay_id);
    assert_eq!(status(&active), delayed_by_ms(5));

    active.end(short_delay_id);
    assert_eq!(status(&active), delayed_by_ms(0));
}

#[test]
fn process_stays_down_until_all_crash_faults_end() {
    use ProcessState::{Crashed, Paused, Running};

    let crash = |name| Crash { target: target(name) }.into();
    let mut active = none_started(vec![
        crash("n4"),
        crash("west.nodes"),
        Pause { target: target("n4") }.into(),
        crash("@leader"),
    ]);
    let [crash_n4, crash_west, pause_n4, crash_leader] = [0, 1, 2, 3];

    // The nodes of west are n4 and n5.
    let leader = HostId(1);
    let n4 = HostId(4);
    let n5 = HostId(5);
    let states = |active: &ActiveFaults| [leader, n4, n5].map(|host| active.process_state(host));

    for fault in [crash_n4, crash_west, pause_n4] {
        active.start(fault, None);
    }
    active.start(crash_leader, Some(leader));
    assert_eq!(states(&active), [Crashed, Crashed, Crashed]);

    active.end(crash_n4);
    assert_eq!(states(&active), [Crashed, Crashed, Crashed]);

    active.end(crash_west);
    assert_eq!(states(&active), [Crashed, Paused, Running]);

    active.end(crash_leader);
    active.end(pause_n4);
    assert_eq!(states(&active), [Running; 3]);
}

#[test]
fn power_loss_does_not_hide_a_wipe() {
    let power_loss = PowerLoss {
        target: target("n1"),
        torn: false,
        at_operation: None,
        from_seek: false,
    };
    let mut active = none_started(vec![Wipe { target: target("n1") }.into(), power_loss.into()]);

    active.start(0, None);
    active.start(1, None);

    assert_eq!(active.process_state(HostId(1)), ProcessState::Wiped);
}

#[test]
fn transitions_start_and_end_faults() {
    let crash = Crash {
        target: target("@leader"),
    };
    let flapping = Flapping {
        groups: vec![targets(&["n1"]), targets(&["n2"])],
        down_ms: 10,
        up_ms: 10,
    };
    let mut active = none_started(vec![crash.into(), flapping.into()]);
    let [crash_id, flapping_id] = [0, 1];
    let transition = |kind, fault| FaultTransition {
        time: ScenarioTime::ZERO,
        kind,
        fault,
    };
    let leader = HostId(3);

    active.apply(&transition(TransitionKind::Start, crash_id), Some(leader));
    assert_eq!(active.process_state(leader), ProcessState::Crashed);
    assert_eq!(partitioned_links(&active), []);

    active.apply(&transition(TransitionKind::Start, flapping_id), None);
    assert_eq!(active.process_state(leader), ProcessState::Crashed);
    assert_eq!(partitioned_links(&active), both_directions(&[(1, 2)]));

    active.apply(&transition(TransitionKind::FlapUp, flapping_id), None);
    assert_eq!(active.process_state(leader), ProcessState::Crashed);
    assert_eq!(partitioned_links(&active), []);

    active.apply(&transition(TransitionKind::FlapDown, flapping_id), None);
    assert_eq!(active.process_state(leader), ProcessState::Crashed);
    assert_eq!(partitioned_links(&active), both_directions(&[(1, 2)]));

    active.apply(&transition(TransitionKind::End, crash_id), None);
    assert_eq!(active.process_state(leader), ProcessState::Running);
    assert_eq!(partitioned_links(&active), both_directions(&[(1, 2)]));
}

#[test]
fn triggered_fault_is_replaced_when_it_fires() {
    let mut active = none_started(vec![Crash { target: target("n1") }.into()]);
    let timed = Fault::new(700, Some(50), Crash { target: target("n2") });

    active.reschedule(0, timed.clone());
    assert_eq!(active.schedule().faults, [timed]);

    active.start(0, None);
    assert_eq!(active.process_state(HostId(1)), ProcessState::Running);
    assert_eq!(active.process_state(HostId(2)), ProcessState::Crashed);
}

#[test]
fn partition_affects_its_links_and_crash_affects_none() {
    let links = |kind: FaultKind| -> Vec<(u16, u16)> {
        affected_links(&kind, &two_sites(), None)
            .into_iter()
            .map(|(from, to)| (from.0, to.0))
            .collect()
    };

    assert_eq!(links(partition_n1_from_n2()), both_directions(&[(1, 2)]));
    assert_eq!(links(Crash { target: target("n1") }.into()), []);
}

#[test]
fn flapping_does_not_affect_overlapping_partition() {
    let flapping = Flapping {
        groups: vec![targets(&["n1"]), targets(&["n2", "n3"])],
        down_ms: 10,
        up_ms: 10,
    };
    let mut active = none_started(vec![flapping.into(), partition_n1_from_n2()]);
    let [flapping_id, partition_id] = [0, 1];

    active.flap(flapping_id, LINKS_DOWN);
    assert_eq!(
        partitioned_links(&active),
        [],
        "flapping an inactive fault has no effect"
    );

    active.start(flapping_id, None);
    active.start(partition_id, None);
    assert_eq!(partitioned_links(&active), both_directions(&[(1, 2), (1, 3)]));

    active.flap(flapping_id, LINKS_UP);
    assert_eq!(partitioned_links(&active), both_directions(&[(1, 2)]));

    active.flap(flapping_id, LINKS_DOWN);
    active.end(partition_id);
    assert_eq!(partitioned_links(&active), both_directions(&[(1, 2), (1, 3)]));
}

/// Generates a fault as the nemesis would in [`two_sites`]. Most are link faults, crashes and pauses, so that they overlap.
fn any_kind() -> impl Strategy<Value = FaultKind> {
    let link_kinds = FaultKindId::ALL
        .iter()
        .copied()
        .filter(|kind| kind.descriptor().family.affects_links());
    let common: Vec<FaultKindId> = link_kinds.chain([FaultKindId::Crash, FaultKindId::Pause]).collect();
    let name = prop_oneof![10 => prop::sample::select(common), 1 => prop::sample::select(FaultKindId::ALL)];
    (name, any::<u64>()).prop_map(|(name, seed)| {
        FaultKind::sample(
            name,
            &mut FaultParameterSampler::new(&two_sites(), &NemesisRanges::default(), seed),
        )
    })
}

const ROLE_HOLDER: Option<HostId> = Some(HostId(3));

/// The state of a fault that has started and not ended.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Activity {
    InEffect,
    Dormant,
}

/// Returns a copy of `fresh` in which the given faults have started, in descending order.
fn with_started(fresh: &ActiveFaults, started: &BTreeMap<u32, Activity>) -> ActiveFaults {
    let mut active = fresh.clone();
    for (fault, activity) in started.iter().rev() {
        active.start(*fault, ROLE_HOLDER);
        if *activity == Activity::Dormant {
            active.flap(*fault, LINKS_UP);
        }
    }

    active
}

/// Asserts that each link and process of `combined` has the most severe state that it has in any of `parts`.
fn assert_is_combination(combined: &ActiveFaults, parts: &[ActiveFaults]) {
    let hosts = combined.topology().all_hosts();
    for from in hosts.iter() {
        let processes = parts.iter().map(|part| part.process_state(from));
        assert_eq!(combined.process_state(from), processes.max().unwrap_or_default());

        for to in hosts.iter() {
            let links = || parts.iter().map(|part| part.link_state(from, to));
            let expected = LinkState {
                partitioned: links().any(|link| link.partitioned),
                hold: links().any(|link| link.hold),
                extra: links().map(|link| link.extra).max().unwrap_or_default(),
            };
            assert_eq!(combined.link_state(from, to), expected);
        }
    }
}

/// What happens to one fault.
#[derive(Debug, Clone, Copy)]
enum Action {
    Start,
    End,
    /// Makes the fault dormant if it has started, and starts it otherwise.
    FlapUpOrStart,
}

#[derive(Debug, Clone)]
struct Step {
    fault: prop::sample::Index,
    action: Action,
}

fn any_kinds() -> impl Strategy<Value = Vec<FaultKind>> {
    prop::collection::vec(any_kind(), 1..8)
}

fn any_steps() -> impl Strategy<Value = Vec<Step>> {
    let action = prop::sample::select(vec![Action::End, Action::FlapUpOrStart, Action::Start, Action::Start]);
    let step = (any::<prop::sample::Index>(), action).prop_map(|(fault, action)| Step { fault, action });
    prop::collection::vec(step, 0..40)
}

/// Applies `steps` to `state`, and returns the faults that have started and not ended.
fn apply_steps(state: &mut ActiveFaults, steps: &[Step]) -> BTreeMap<u32, Activity> {
    let mut started = BTreeMap::new();
    for step in steps {
        let fault = step.fault.index(state.effects.len()) as u32;
        match step.action {
            Action::End => {
                state.end(fault);
                started.remove(&fault);
            }
            Action::FlapUpOrStart if started.contains_key(&fault) => {
                state.flap(fault, LINKS_UP);
                started.insert(fault, Activity::Dormant);
            }
            Action::Start | Action::FlapUpOrStart => {
                state.start(fault, ROLE_HOLDER);
                started.insert(fault, Activity::InEffect);
            }
        }
    }
    started
}

proptest! {
    #[test]
    fn state_depends_only_on_active_faults(kinds in any_kinds(), steps in any_steps()) {
        let fresh = none_started(kinds);
        let mut state = fresh.clone();
        let started = apply_steps(&mut state, &steps);

        prop_assert_eq!(&state, &with_started(&fresh, &started));
        prop_assert_eq!(state.active_indices().count(), started.len());
    }

    #[test]
    fn state_combines_the_faults_that_are_in_effect(kinds in any_kinds(), steps in any_steps()) {
        let fresh = none_started(kinds);
        let mut state = fresh.clone();
        let started = apply_steps(&mut state, &steps);

        let each_alone: Vec<ActiveFaults> = started
            .iter()
            .filter(|(_, activity)| **activity == Activity::InEffect)
            .map(|(fault, activity)| with_started(&fresh, &BTreeMap::from([(*fault, *activity)])))
            .collect();
        assert_is_combination(&state, &each_alone);
    }

    #[test]
    fn ending_all_faults_restores_the_initial_state(kinds in any_kinds(), steps in any_steps()) {
        let fresh = none_started(kinds);
        let mut state = fresh.clone();
        let started = apply_steps(&mut state, &steps);

        for fault in started.keys() {
            state.end(*fault);
        }
        prop_assert_eq!(state, fresh);
    }
}
