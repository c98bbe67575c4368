use super::*;
use schism_checks::leader_tenures::tenures;
use schism_trace::{KeyScope, LogPosition, Role};

const N1: HostId = HostId(1);
const N2: HostId = HostId(2);
const CLIENT: HostId = HostId(3);

/// Returns a trace of two nodes with one event in each millisecond, starting at 0.
fn trace_of(events: &[(HostId, EventKind)]) -> Trace {
    let events = (0..).zip(events).map(|(seq, &(host, kind))| Event {
        time: ScenarioTime::from_millis(seq.into()),
        host,
        seq,
        kind,
    });
    Trace {
        nodes: 2,
        events: events.collect(),
        ..Trace::default()
    }
}

fn node_after(events: &[EventKind]) -> NodeState {
    let mut node = NodeState::default();
    for event in events {
        node.apply(event);
    }
    node
}

fn role(role: Role, shard: u16) -> EventKind {
    EventKind::Role {
        role,
        scope: KeyScope::Shard(shard),
        term: 1,
    }
}

fn position(term: u64, index: u64) -> LogPosition {
    LogPosition {
        term,
        leader: N1,
        index,
    }
}

fn append(term: u64, index: u64) -> EventKind {
    EventKind::Append {
        at: position(term, index),
        payload: 0,
        command: None,
    }
}

/// Returns the state after `event` of a node with entries from terms 1, 1 and 2.
fn log_after(event: EventKind) -> NodeState {
    node_after(&[append(1, 1), append(1, 2), append(2, 3), event])
}

fn changes_of_roles() -> Trace {
    trace_of(&[
        (N1, role(Role::Leader, 0)),
        (N1, role(Role::Leader, 1)),
        (N2, role(Role::Leader, 1)),
        (N1, role(Role::Follower, 1)),
        (CLIENT, EventKind::Crash),
        (N1, EventKind::Crash),
        (N1, EventKind::Start),
    ])
}

#[test]
fn node_leads_until_it_gives_up_its_last_shard_or_crashes() {
    let trace = changes_of_roles();
    let leaders_at = |ms| -> Vec<HostId> {
        let state = ClusterState::at(&trace, ScenarioTime::from_millis(ms));
        state.leaders().iter().collect()
    };

    assert_eq!(leaders_at(1), [N1]);
    assert_eq!(leaders_at(4), [N1, N2]);
    assert_eq!(leaders_at(5), [N2]);
    assert_eq!(leaders_at(6), [N2]);
}

#[test]
fn periods_of_leaders_agree_with_the_checks() {
    let trace = changes_of_roles();

    let periods = leader_periods(&trace);
    let mut expected = tenures(&trace);
    expected.sort_by_key(|tenure| tenure.from);

    let periods: Vec<_> = periods
        .iter()
        .map(|it| (it.node, it.scope, it.from, it.until))
        .collect();
    let expected: Vec<_> = expected
        .iter()
        .map(|it| (it.node, it.scope, it.from, it.until))
        .collect();
    assert_eq!(periods.len(), 3);
    assert_eq!(periods, expected);
}

#[test]
fn log_loses_entries_that_are_truncated_overwritten_or_not_recovered() {
    let recovery = EventKind::FoundLog {
        last: Some(position(1, 2)),
    };

    assert_eq!(log_after(EventKind::Truncate { from: 2 }).log_terms(), [1]);
    assert_eq!(log_after(append(3, 2)).log_terms(), [1, 3]);
    assert_eq!(log_after(append(1, 2)).log_terms(), [1, 1, 2]);
    assert_eq!(log_after(recovery).log_terms(), [1, 1]);
    assert_eq!(log_after(EventKind::Wipe).last_index(), 0);
}

#[test]
fn snapshot_replaces_a_prefix_of_the_log() {
    let purged = log_after(EventKind::Purge { upto: position(1, 2) });
    assert_eq!(purged.log_after_snapshot(), &purged.log()[2..]);

    let installed = log_after(EventKind::SnapshotInstalled {
        upto: Some(position(3, 9)),
        payload: 0,
    });
    assert!(installed.log_after_snapshot().is_empty());
    assert_eq!(installed.last_index(), 9);
    assert_eq!(installed.entry(9), None);
}

#[test]
fn crash_ends_the_process_and_keeps_the_disk() {
    let vote = EventKind::Vote {
        term: 1,
        candidate: N2,
        committed: false,
    };
    let commit = EventKind::Commit { upto: position(1, 1) };
    let node = node_after(&[
        EventKind::Start,
        vote,
        append(1, 1),
        commit,
        EventKind::Pause,
        EventKind::Crash,
    ]);

    assert_eq!(node.role(), None);
    assert!(!node.process.is_running && !node.process.is_paused);
    assert_eq!(node.process.commit_index, None);
    assert_eq!(node.last_commit_index, 1);
    assert_eq!(node.voted_for(), Some(N2));
    assert_eq!(node.log_terms(), [1]);
}
