//! Tests of the rules for snapshots, and for the entries that follow a conflict.

use super::*;

fn install(term: u64, leader: u16) -> EventKind {
    let upto = Some(at(term, leader, 1));
    EventKind::SnapshotInstalled { upto, payload: 0 }
}

fn purge(index: u64) -> EventKind {
    EventKind::Purge {
        upto: at(TERM_1, N1, index),
    }
}

/// Returns a run in which n1 has two entries of term 1, and follows n2, which has committed another entry at index 1.
fn divergent_logs() -> Run {
    let entry = at(TERM_2, N2, 1);
    let mut run = Run::new()
        .then(N1, append(at(TERM_1, N1, 2), 2))
        .elect(N2, TERM_2, &[N3, N4])
        .then(N2, append(entry, 3));
    for follower in [N3, N4] {
        run = run.then(follower, append(entry, 3)).message(follower, N2);
    }

    run.then(N2, EventKind::Commit { upto: entry })
        .message(N2, N1)
        .then(N1, vote(TERM_2, NOBODY))
        .role(N1, Role::Follower, TERM_2)
}

#[test]
fn snapshot_ends_at_a_committed_entry() {
    let replicated = Run::new().replicate(&[N2, N3]);
    replicated.clone().then(N1, purge(1)).breaks("only committed entries");

    let compacted = replicated.commit(N1).then(N1, purge(1));
    compacted.clone().then(N4, install(TERM_1, N1)).passes();
    compacted
        .then(N4, install(TERM_2, N1))
        .breaks("the term of the last entry");
}

#[test]
fn entries_after_a_matching_snapshot_remain() {
    let second = append(at(TERM_1, N1, 2), 2);
    let run = Run::new()
        .replicate(&[N2, N3])
        .commit(N1)
        .then(N1, second)
        .acknowledge(N2, second);
    run.clone().then(N2, purge(1)).passes();

    let truncated = run.then(N2, EventKind::Truncate { from: 2 });
    truncated.clone().breaks("only if they conflict");

    let violation = check_reported(&trace(&truncated.then(N2, purge(1)).steps), None, REQUIRED).unwrap();
    assert!(violation.certificate.to_string().contains("the later entries remain"));
}

#[test]
fn entries_after_a_conflicting_snapshot_are_discarded() {
    let snapshot = install(TERM_2, N2);
    divergent_logs()
        .then(N1, EventKind::Truncate { from: 2 })
        .then(N1, snapshot)
        .passes();
    divergent_logs().then(N1, snapshot).breaks("discards its whole log");
}

#[test]
fn entries_after_a_conflicting_entry_are_deleted() {
    let overwritten = divergent_logs()
        .then(N1, EventKind::Truncate { from: 1 })
        .then(N1, append(at(TERM_2, N2, 1), 3));
    overwritten.clone().passes();
    overwritten
        .then(N1, append(at(TERM_1, N1, 2), 2))
        .breaks("but kept its entry");
}

#[test]
fn other_violations_after_a_new_snapshot_keep_their_rule() {
    let second = at(TERM_1, N1, 2);
    let run = Run::new().replicate(&[N2, N3]).commit(N1).then(N1, append(second, 2));
    let explain = |run: Run, entry| {
        let compacted = run.message(N1, N2).then(N2, entry).commit(N2).then(N2, purge(1));
        let violation = check_reported(&trace(&compacted.steps), None, REQUIRED).unwrap();
        violation.certificate.to_string()
    };

    let candidate = run.role(N2, Role::Candidate, TERM_1);
    assert!(explain(candidate, append(second, 2)).contains("as a candidate"));

    // The leader has no second entry. The first has payload 1.
    let run = Run::new().replicate(&[N2, N3]).commit(N1);
    assert!(explain(run.clone(), append(second, 2)).contains("has no such entry"));
    assert!(explain(run, append(second, 1)).contains("deleted or moved"));
}

#[test]
fn leader_may_recover_a_commit_that_its_crash_interrupted() {
    let second = at(TERM_1, N1, 2);
    let current = append(at(TERM_2, N1, 3), 3);
    let on_minority = Run::new()
        .replicate(&[N2, N3])
        .then(N1, append(second, 2))
        .acknowledge(N2, append(second, 2))
        .acknowledge(N3, append(second, 2))
        .elect(N1, TERM_2, &[N2, N3])
        .then(N1, current)
        .acknowledge(N2, current);
    let on_majority = on_minority.clone().acknowledge(N3, current);
    let restart = |run: &Run, snapshot| {
        run.clone()
            .then(N1, EventKind::Crash)
            .then(N1, EventKind::Restored { upto: snapshot })
            .then(N1, vote(TERM_2, N1))
            .then(N1, EventKind::Commit { upto: second })
    };

    restart(&on_majority, Some(second)).passes();

    // A program that keeps entries behind its snapshot reports a lower `snapshot_index`.
    for snapshot in [None, Some(at(TERM_1, N1, 1))] {
        restart(&on_majority, snapshot).passes();
        restart(&on_minority, snapshot).breaks("no leader has committed");
    }
}

#[test]
fn snapshot_comes_from_the_current_term() {
    let sent = Run::new().replicate(&[N2, N3]).commit(N1).message(N1, N4);
    let install_in = |term| sent.clone().then(N4, vote(term, NOBODY)).then(N4, install(TERM_1, N1));

    install_in(TERM_1).passes();
    install_in(TERM_2).breaks("rejects requests from earlier terms");
}

#[test]
fn snapshot_does_not_lower_the_commit_index() {
    let upto = at(TERM_1, N1, 2);
    let run = Run::new()
        .replicate(&[N2, N3])
        .then(N1, append(upto, 2))
        .acknowledge(N2, append(upto, 2))
        .acknowledge(N3, append(upto, 2))
        .then(N2, EventKind::Commit { upto })
        .then(
            N2,
            EventKind::SnapshotBuilt {
                upto: Some(at(TERM_1, N1, 1)),
                payload: None,
            },
        );

    run.clone().then(N2, purge(1)).passes();
    run.commit(N2).breaks("back to an earlier state");
}
