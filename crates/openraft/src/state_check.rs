//! Compares the states of the nodes with those of the reference, and names the call that has caused a difference.

use crate::checker::{Difference, Version};
use crate::observations::{Observations, StateObservation, StateSource};
use schism_checks::{Certificate, CheckName, Finding, Seconds, Violation};
use schism_trace::{EventKind, HostId, HostSet, Trace};
use std::fmt::Debug;

/// Returns the earliest state of a node that differs from the same version of the reference.
pub(crate) fn check_states<S: PartialEq + Debug>(observations: &Observations<S>, trace: &Trace) -> Option<Violation> {
    let mut mismatches = Vec::new();
    for (version, expected) in observations.reference_states.iter().enumerate() {
        for observed in observations.node_states.get(&version).into_iter().flatten() {
            if observed.state != *expected {
                mismatches.push((version, observed, expected));
            }
        }
    }
    let (version, observed, expected) = mismatches.into_iter().min_by_key(|(_, observed, _)| observed.time)?;

    let difference = Difference::new(&observed.state, expected);
    let finding = match find_snapshot_builder(version, observed, trace) {
        Some(builder) => Mismatch::Snapshot {
            node: observed.node,
            time: Seconds(observed.time),
            builder,
            version: Version(version),
            cause: find_snapshot_cause(&observations.reference_states, observed),
            difference,
        },
        None => Mismatch::State {
            node: observed.node,
            time: Seconds(observed.time),
            call: observed.source,
            version: Version(version),
            difference,
        },
    };

    let concerns_snapshot =
        observed.source == StateSource::InstallSnapshot || matches!(finding, Mismatch::Snapshot { .. });
    let check = if concerns_snapshot {
        CheckName::SnapshotAgreement
    } else {
        CheckName::StateMachineSafety
    };
    let certificate = Certificate {
        finding: finding.into(),
        nodes: vec![observed.node],
        at: Some(observed.time),
        ..Certificate::default()
    };
    Some(Violation { check, certificate })
}

/// Returns the nodes that have built the snapshot from which a wrong state may come, or `None` if the call that has left
/// that state is at fault.
fn find_snapshot_builder<S: PartialEq>(
    version: usize,
    observed: &StateObservation<S>,
    trace: &Trace,
) -> Option<String> {
    let may_be_wrong = match (observed.source, &observed.state_from_snapshot) {
        // A later snapshot may have copied this state.
        (StateSource::Apply, _) => false,
        (_, Some(state)) => *state == observed.state,
        (source, None) => source == StateSource::InstallSnapshot,
    };
    if !may_be_wrong {
        return None;
    }

    let mut builders = HostSet::EMPTY;
    for event in trace.events.iter().take_while(|event| event.time <= observed.time) {
        if let EventKind::SnapshotBuilt { upto: Some(upto), .. } = event.kind
            && upto.index as usize + 1 == version
        {
            builders.insert(event.host);
        }
    }

    // A store may also make a snapshot when it is asked for its current one. After `open`, that only copies the wrong state.
    match observed.source {
        _ if !builders.is_empty() => Some(format!("`build_snapshot` on {builders}")),
        StateSource::InstallSnapshot => Some("`get_current_snapshot`".to_owned()),
        StateSource::Open | StateSource::Apply => None,
    }
}

fn find_snapshot_cause<S: PartialEq>(reference_states: &[S], observed: &StateObservation<S>) -> SnapshotCause {
    if observed.state_from_snapshot.is_none() {
        return SnapshotCause::Unknown;
    }

    // Any mistake can leave the initial state, but no mistake in reading a snapshot gives exactly that of another version.
    match reference_states.iter().position(|state| *state == observed.state) {
        Some(version @ 1..) => SnapshotCause::OtherVersion(Version(version)),
        Some(0) | None => SnapshotCause::Data,
    }
}

/// A state that the committed entries do not explain.
#[derive(Debug, thiserror::Error)]
enum Mismatch {
    #[error(
        "on {node} at {time}, `{call}` left another state {version} than applying the entries in order does\n{difference}"
    )]
    State {
        node: HostId,
        time: Seconds,
        call: StateSource,
        version: Version,
        difference: Difference,
    },
    #[error(
        "the snapshot {version} from {builder} gave {node} another state at {time} than applying the entries in order \
         does. {cause}\n{difference}"
    )]
    Snapshot {
        node: HostId,
        time: Seconds,
        builder: String,
        version: Version,
        cause: SnapshotCause,
        difference: Difference,
    },
}

impl Finding for Mismatch {}

/// What is known about a snapshot that has given a node a wrong state.
#[derive(Debug, thiserror::Error)]
enum SnapshotCause {
    #[error("It holds the state {0}, so its data does not match its metadata")]
    OtherVersion(Version),
    #[error("It gives a second state machine that state too, so its data is wrong, or is always misread")]
    Data,
    #[error("Either its data is wrong, or `install_snapshot` is")]
    Unknown,
}
