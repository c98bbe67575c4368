use super::*;
use crate::fault::kinds::tests::{both_directions, partitioned_links, target, targets};
use crate::fault::kinds::{Crash, FaultKindId, Flapping, Hold, Latency, Partition, Pause, PowerLoss, Wipe};
use crate::fault::nemesis_ranges::NemesisRanges;
use crate::fault::sampler::FaultParameterSampler;
use crate::fault::schedule::Fault;
use crate::fault::topology::tests::two_sites;
use proptest::prelude::*;

fn active(kinds: Vec<FaultKind>) -> ActiveFaults {
    let faults = kinds.into_iter().map(|kind| Fault::new(0, None, kind)).collect();
    ActiveFaults::new(&two_sites(), &FaultSchedule { faults }, MessageChaos::default(), 1000).unwrap()
}

#[test]
fn partition_overrides_hold_and_hold_overrides_delay() {
    let ends = || (targets(&["n1"]), targets(&["n2"]));
    let ((a, b), (c, d), (e, f)) = (ends(), ends(), ends());
    let mut active = active(vec![
        Latency { a, b, extra_ms: 7 }.into(),
        Latency {
            a: c,
            b: d,
            extra_ms: 5,
        }
        .into(),
        Hold { a: e, b: f }.into(),
        Partition {
            groups: vec![targets(&["n1"]), targets(&["n2"])],
        }
        .into(),
    ]);
    (0..4).for_each(|fault| active.start(fault, None));
    let status = |active: &ActiveFaults| active.link_state(HostId(2), HostId(1)).status();
    assert_eq!(status(&active), LinkStatus::Partitioned);
    active.end(3);
    assert_eq!(status(&active), LinkStatus::Held);
    active.end(2);
    assert_eq!(status(&active), LinkStatus::Open { extra_ns: 7_000_000 });
    active.end(0);
    assert_eq!(status(&active), LinkStatus::Open { extra_ns: 5_000_000 });
    active.end(1);
    assert_eq!(status(&active), LinkStatus::Open { extra_ns: 0 });
}

#[test]
fn process_stays_down_until_all_crash_faults_end() {
    let crash = |name| Crash { target: target(name) }.into();
    let mut active = active(vec![
        crash("n4"),
        crash("west.nodes"),
        Pause { target: target("n4") }.into(),
        crash("@leader"),
    ]);
    (0..3).for_each(|fault| active.start(fault, None));
    active.start(3, Some(HostId(1)));
    let states = |active: &ActiveFaults| [1, 4, 5].map(|host| active.process_state(HostId(host)));
    use ProcessState::{Crashed, Paused, Running};
    assert_eq!(states(&active), [Crashed, Crashed, Crashed]);
    active.end(0);
    assert_eq!(states(&active), [Crashed, Crashed, Crashed]);
    active.end(1);
    assert_eq!(states(&active), [Crashed, Paused, Running]);
    active.end(3);
    active.end(2);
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
    let mut active = active(vec![Wipe { target: target("n1") }.into(), power_loss.into()]);
    (0..2).for_each(|fault| active.start(fault, None));
    assert_eq!(active.process_state(HostId(1)), ProcessState::Wiped);
}

#[test]
fn transitions_start_and_end_faults() {
    let groups = || vec![targets(&["n1"]), targets(&["n2"])];
    let flapping = Flapping {
        groups: groups(),
        down_ms: 10,
        up_ms: 10,
    }
    .into();
    let mut active = active(vec![
        Crash {
            target: target("@leader"),
        }
        .into(),
        flapping,
    ]);
    let mut apply = |kind, fault, role_holder| {
        active.apply(&FaultTransition { t_ns: 0, kind, fault }, role_holder);
        (active.process_state(HostId(3)), partitioned_links(&active))
    };
    assert_eq!(
        apply(TransitionKind::Start, 0, Some(HostId(3))),
        (ProcessState::Crashed, vec![])
    );
    assert_eq!(
        apply(TransitionKind::Start, 1, None),
        (ProcessState::Crashed, both_directions(&[(1, 2)]))
    );
    assert_eq!(apply(TransitionKind::FlapUp, 1, None), (ProcessState::Crashed, vec![]));
    assert_eq!(
        apply(TransitionKind::FlapDown, 1, None),
        (ProcessState::Crashed, both_directions(&[(1, 2)]))
    );
    assert_eq!(
        apply(TransitionKind::End, 0, None),
        (ProcessState::Running, both_directions(&[(1, 2)]))
    );
}

#[test]
fn triggered_fault_is_replaced_when_it_fires() {
    let mut active = active(vec![Crash { target: target("n1") }.into()]);
    let timed = Fault::new(700, Some(50), Crash { target: target("n2") });
    active.replace_triggered(0, timed.clone());
    assert_eq!(active.schedule().faults, [timed]);
    active.start(0, None);
    assert_eq!(
        [1, 2].map(|host| active.process_state(HostId(host))),
        [ProcessState::Running, ProcessState::Crashed]
    );
}

#[test]
fn partition_affects_its_links_and_crash_affects_none() {
    let links = |kind: FaultKind| -> Vec<(u16, u16)> {
        affected_links(&kind, &two_sites(), None)
            .into_iter()
            .map(|(from, to)| (from.0, to.0))
            .collect()
    };
    let partition = Partition {
        groups: vec![targets(&["n1"]), targets(&["n2"])],
    };
    assert_eq!(links(partition.into()), both_directions(&[(1, 2)]));
    assert_eq!(links(Crash { target: target("n1") }.into()), []);
}

#[test]
fn flapping_does_not_affect_overlapping_partition() {
    let flapping = Flapping {
        groups: vec![targets(&["n1"]), targets(&["n2", "n3"])],
        down_ms: 10,
        up_ms: 10,
    }
    .into();
    let mut active = active(vec![
        flapping,
        Partition {
            groups: vec![targets(&["n1"]), targets(&["n2"])],
        }
        .into(),
    ]);
    active.flap(0, true);
    assert_eq!(
        partitioned_links(&active),
        [],
        "flapping an inactive fault has no effect"
    );
    active.start(0, None);
    active.start(1, None);
    assert_eq!(partitioned_links(&active), both_directions(&[(1, 2), (1, 3)]));
    active.flap(0, false);
    assert_eq!(partitioned_links(&active), both_directions(&[(1, 2)]));
    active.flap(0, true);
    active.end(1);
    assert_eq!(partitioned_links(&active), both_directions(&[(1, 2), (1, 3)]));
}

/// Generates a fault as the nemesis would in [`two_sites`]. Most are link faults, crashes and pauses, so that they overlap.
fn any_kind() -> impl Strategy<Value = FaultKind> {
    let link_kinds = FaultKindId::ALL
        .iter()
        .copied()
        .filter(|kind| kind.descriptor().family.affects_links());
    let common = Vec::from_iter(link_kinds.chain([FaultKindId::Crash, FaultKindId::Pause]));
    let name = prop_oneof![10 => prop::sample::select(common), 1 => prop::sample::select(FaultKindId::ALL)];
    (name, any::<u64>()).prop_map(|(name, seed)| {
        FaultKind::sample(
            name,
            &mut FaultParameterSampler::new(&two_sites(), &NemesisRanges::default(), seed),
        )
    })
}

proptest! {
    /// After any sequence of starts and ends, the state depends only on the active faults.
    #[test]
    fn state_depends_only_on_active_faults(
        kinds in prop::collection::vec(any_kind(), 1..8),
        steps in prop::collection::vec((any::<prop::sample::Index>(), 0u8..4), 0..40),
    ) {
        let fresh = active(kinds);
        let faults = fresh.effects.len();
        let mut incremental = fresh.clone();
        let mut state: Vec<Option<bool>> = vec![None; faults];
        for (index, step) in &steps {
            let index = index.index(faults);
            match step {
                // Starts are about as common as ends, so that active sets of every size occur.
                0 => { incremental.end(index as u32); state[index] = None; }
                1 if state[index].is_some() => { incremental.flap(index as u32, false); state[index] = Some(true); }
                _ => { incremental.start(index as u32, Some(HostId(3))); state[index] = Some(false); }
            }
        }
        // Start the same faults directly, in reverse order.
        let mut direct = fresh.clone();
        for (index, dormant) in state.iter().enumerate().rev() {
            if let Some(dormant) = dormant {
                direct.start(index as u32, Some(HostId(3)));
                if *dormant { direct.flap(index as u32, false); }
            }
        }
        prop_assert_eq!(&incremental, &direct);
        // Compare with the result of combining each fault's individual effect manually.
        let alone: Vec<ActiveFaults> = (0..faults).filter(|index| state[*index] == Some(false)).map(|index| {
            let mut alone = fresh.clone();
            alone.start(index as u32, Some(HostId(3)));
            alone
        }).collect();
        for (from, to) in (1..=7).flat_map(|from| (1..=7).map(move |to| (HostId(from), HostId(to)))) {
            let links = || alone.iter().map(|alone| alone.link_state(from, to));
            prop_assert_eq!(incremental.link_state(from, to), LinkState {
                partitioned: links().any(|link| link.partitioned),
                hold: links().any(|link| link.hold),
                extra_ns: links().map(|link| link.extra_ns).max().unwrap_or(0),
            });
            let processes = alone.iter().map(|alone| alone.process_state(from));
            prop_assert_eq!(incremental.process_state(from), processes.max().unwrap_or_default());
        }
        prop_assert_eq!(incremental.active_indices().count(), state.iter().flatten().count());
        for (index, on) in state.iter().enumerate() {
            if on.is_some() { incremental.end(index as u32); }
        }
        prop_assert_eq!(incremental, fresh);
    }
}
