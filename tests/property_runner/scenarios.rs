//! The parts of scenarios that generated cases and fixed schedules share.

use schism_core::fault::kinds::{Clock, Messages, OneWay};
use schism_core::fault::schedule::{Fault, FaultKind, MessageChaos, Target};
use schism_core::scenario::{self, Scenario};
use schism_core::trace::MessageKind;
use std::ops::Range;
use std::sync::LazyLock;

/// The timeouts, the mix of operations, and the kinds of fault.
pub(crate) static BASE: LazyLock<Scenario> = LazyLock::new(|| scenario::load("small-cluster").unwrap());

/// The period in which the responses to a leader that is about to stall are delayed.
const LATE_RESPONSES_MS: Range<u64> = 60..180;
/// The period for which that leader stalls. It is long enough for another leader to commit a write.
pub(crate) const STALL_MS: Range<u64> = LATE_RESPONSES_MS.end..800;

/// Returns a fault that is active during `period_ms`.
pub(crate) fn timed_fault(period_ms: Range<u64>, kind: impl Into<FaultKind>) -> Fault {
    Fault::new(period_ms.start, Some(period_ms.end - period_ms.start), kind)
}

/// Makes a node that has missed a few entries need a snapshot.
pub(crate) fn snapshot_often(scenario: &mut Scenario) {
    scenario.swarm.as_mut().unwrap().snapshot_entries = [4; 2];
    scenario.settings.retained_entries = Some(0);
}

/// Returns faults after which n1 reaches no follower and has a slow clock, but still receives their earlier responses.
pub(crate) fn stall_first_leader(nodes: u16) -> Vec<Fault> {
    let leader = Target::from("n1");
    let followers: Vec<Target> = (2..=nodes).map(|number| Target(format!("n{number}"))).collect();

    let late_responses = Messages {
        from: followers.clone(),
        to: vec![leader.clone()],
        kinds: vec![MessageKind::AppendEntriesReply],
        chaos: MessageChaos {
            reorder_ppm: 1_000_000,
            reorder_ms: STALL_MS.end,
            ..MessageChaos::NONE
        },
    };
    vec![
        timed_fault(LATE_RESPONSES_MS, late_responses),
        timed_fault(
            STALL_MS,
            OneWay {
                from: vec![leader.clone()],
                to: followers,
            },
        ),
        timed_fault(
            STALL_MS,
            Clock {
                target: leader,
                offset_ms: 0,
                drift_ppm: -900_000,
            },
        ),
    ]
}
