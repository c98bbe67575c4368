//! Each test has a run that breaks a rule and a similar one that does not. The course's incorrect programs test the
//! rules on whole runs, so these tests concentrate on what correct implementations may do.

mod reactions;
mod snapshots;

use super::*;
use crate::history::{Operation, OperationStatus};
use crate::raft::testing::*;
use schism_trace::kv::{Key, Op};
use schism_trace::time::ScenarioTime;
use schism_trace::{KeyScope, MessageId, MessageKind, Role};

const REQUIRED: ReportOptions = ReportOptions {
    is_required: true,
    min_timeout: None,
};

/// The events of a run of five nodes.
#[derive(Clone)]
struct Run {
    steps: Vec<(u16, EventKind)>,
}

/// What a restart does to n1's first entry in a node's log.
enum Entry {
    Kept,
    Lost,
}

impl Run {
    /// Returns a run in which n1 is leader of term 1 and has appended one entry.
    fn new() -> Run {
        let steps = (1..=5).map(|node| (node, vote(TERM_0, NOBODY))).collect();
        Run { steps }
            .elect(N1, TERM_1, &[N2, N3])
            .then(N1, append(at(TERM_1, N1, 1), 1))
    }

    fn then(mut self, node: u16, event: EventKind) -> Run {
        self.steps.push((node, event));
        self
    }

    fn role(self, node: u16, role: Role, term: u64) -> Run {
        self.then(
            node,
            EventKind::Role {
                role,
                scope: KeyScope::All,
                term,
            },
        )
    }

    /// Sends and delivers a message, whose cause is the last message that `from` received.
    fn message(self, from: u16, to: u16) -> Run {
        let message = MessageId {
            host: n(from),
            number: self.steps.len() as u32,
        };
        let class = MessageKind::Other;
        let cause = self.steps.iter().rev().find_map(|(node, event)| match event {
            EventKind::Deliver { message, .. } if *node == from => Some(*message),
            _ => None,
        });

        let send = EventKind::Send {
            to: n(to),
            message,
            class,
            cause,
            payload: 0,
        };
        let deliver = EventKind::Deliver {
            from: n(from),
            message,
            class,
        };
        self.then(from, send).then(to, deliver)
    }

    fn campaign(self, node: u16, term: u64, voters: &[u16]) -> Run {
        let mut run = self.then(node, vote(term, node)).role(node, Role::Candidate, term);
        for &voter in voters {
            run = run
                .message(node, voter)
                .then(voter, vote(term, node))
                .message(voter, node);
        }
        run
    }

    fn elect(self, node: u16, term: u64, voters: &[u16]) -> Run {
        self.campaign(node, term, voters).role(node, Role::Leader, term)
    }

    /// Replicates n1's first entry.
    fn replicate(mut self, followers: &[u16]) -> Run {
        for &node in followers {
            self = self.message(N1, node).acknowledge(node, append(at(TERM_1, N1, 1), 1));
        }
        self
    }

    /// Makes `node` append an entry and respond to n1.
    fn acknowledge(self, node: u16, entry: EventKind) -> Run {
        self.then(node, entry).message(node, N1)
    }

    fn commit(self, node: u16) -> Run {
        self.then(
            node,
            EventKind::Commit {
                upto: at(TERM_1, N1, 1),
            },
        )
    }

    fn restart(self, node: u16, entry: Entry, recovered_vote: EventKind) -> Run {
        let last = match entry {
            Entry::Kept => Some(at(TERM_1, N1, 1)),
            Entry::Lost => None,
        };
        self.then(node, EventKind::Crash)
            .then(node, EventKind::FoundLog { last })
            .then(node, recovered_vote)
    }

    #[track_caller]
    fn passes(self) {
        assert_eq!(check_reported(&trace(&self.steps), None, REQUIRED), None);
    }

    /// Asserts that the last event breaks the rule that contains `rule`.
    #[track_caller]
    fn breaks(self, rule: &str) {
        let trace = trace(&self.steps);
        let certificate = check_reported(&trace, None, REQUIRED)
            .expect("no violation")
            .certificate;
        assert!(certificate.to_string().contains(rule), "{}", certificate);

        let last = trace.events.last().unwrap();
        assert_eq!(certificate.at, Some(last.time));
        assert_eq!(certificate.nodes[0], last.host);
    }
}

#[test]
fn vote_may_change_only_to_the_elected_leader() {
    let rival = Run::new().campaign(N4, TERM_1, &[]);
    rival.clone().then(N4, vote(TERM_1, N1)).passes();
    rival.clone().then(N2, vote(TERM_1, N4)).breaks("at most one candidate");
    rival.then(N2, vote(TERM_1, NOBODY)).breaks("at most one candidate");
}

#[test]
fn leader_needs_a_majority_of_received_votes_of_its_term() {
    Run::new().elect(N2, TERM_2, &[N3, N4]).passes();
    Run::new().elect(N2, TERM_2, &[N3, N3]).breaks("2 of 5 votes");
    Run::new()
        .campaign(N2, TERM_2, &[N3])
        .elect(N2, TERM_3, &[N4])
        .breaks("2 of 5 votes");

    let unsent = Run::new()
        .campaign(N2, TERM_2, &[N3])
        .message(N2, N4)
        .then(N4, vote(TERM_2, N2));
    unsent.clone().role(N2, Role::Leader, TERM_2).breaks("2 of 5 votes");
    unsent
        .then(N4, vote(TERM_3, NOBODY))
        .message(N4, N2)
        .role(N2, Role::Leader, TERM_2)
        .passes();
}

#[test]
fn voter_compares_terms_and_logs() {
    let asked = Run::new()
        .replicate(&[N2])
        .campaign(N4, TERM_2, &[])
        .message(N4, N2)
        .message(N4, N3);

    asked.clone().then(N3, vote(TERM_2, N4)).passes();
    asked
        .clone()
        .then(N3, vote(TERM_3, N4))
        .breaks("has requested the vote");
    asked.then(N2, vote(TERM_2, N4)).breaks("section 5.4.1");
}

#[test]
fn only_a_vote_on_which_others_depend_must_survive_a_restart() {
    let forgets = |run: Run, node| run.restart(node, Entry::Lost, vote(TERM_0, NOBODY));
    forgets(Run::new().then(N4, vote(TERM_1, NOBODY)).message(N4, N1), N4).passes();
    forgets(Run::new().campaign(N4, TERM_2, &[N5]), N4).passes();
    forgets(Run::new().campaign(N4, TERM_2, &[N5]), N5).breaks("currentTerm and votedFor");
}

#[test]
fn committed_entry_must_survive_restarts_on_a_majority() {
    // The leader n1 commits its entry of term 1 on three of five nodes, and then loses its own copy.
    let committed = Run::new().replicate(&[N2, N3]).commit(N1);
    committed
        .clone()
        .restart(N1, Entry::Lost, vote(TERM_1, N1))
        .breaks("safe on only 2 of 5");

    // With a fourth copy on n4, a majority remains. That copy is safe only while n4 also remembers the term.
    let with_spare =
        committed
            .then(N4, vote(TERM_1, NOBODY))
            .replicate(&[N4])
            .restart(N1, Entry::Lost, vote(TERM_1, N1));
    with_spare
        .clone()
        .restart(N4, Entry::Kept, vote(TERM_1, NOBODY))
        .passes();
    with_spare
        .restart(N4, Entry::Kept, vote(TERM_0, NOBODY))
        .breaks("safe on only 2 of 5");
}

#[test]
fn follower_keeps_a_committed_entry_that_its_leader_has_counted() {
    let committed = Run::new()
        .then(N4, vote(TERM_1, NOBODY))
        .replicate(&[N2, N3, N4])
        .commit(N1);
    committed.clone().restart(N2, Entry::Lost, vote(TERM_1, N1)).passes();

    let progress = EventKind::Progress {
        follower: n(N2),
        next_index: 2,
        match_index: 1,
    };
    let counted = committed.then(N1, progress);
    counted.clone().restart(N2, Entry::Kept, vote(TERM_1, N1)).passes();
    counted
        .restart(N2, Entry::Lost, vote(TERM_1, N1))
        .breaks("had acknowledged");
}

#[test]
fn entry_that_was_lost_in_a_restart_does_not_count_for_a_commit() {
    Run::new()
        .replicate(&[N2, N3])
        .restart(N2, Entry::Lost, vote(TERM_1, N1))
        .commit(N1)
        .breaks("lost in a restart");
}

#[test]
fn commit_needs_acknowledgements_from_a_majority() {
    Run::new().replicate(&[N2, N3]).commit(N1).commit(N2).passes();
    Run::new()
        .replicate(&[N2])
        .then(N3, append(at(TERM_1, N1, 1), 1))
        .commit(N1)
        .breaks("on 2 of 5 nodes");
    Run::new().replicate(&[N2]).commit(N2).breaks("no leader has committed");
}

#[test]
fn old_entry_is_committed_only_on_all_nodes_or_with_a_current_one() {
    let reelected = Run::new()
        .elect(N1, TERM_2, &[N2, N3, N4, N5])
        .then(N1, append(at(TERM_2, N1, 2), 2))
        .replicate(&[N2, N3]);
    reelected.clone().commit(N1).breaks("figure 8");
    reelected.clone().replicate(&[N4, N5]).commit(N1).passes();

    let current = append(at(TERM_2, N1, 2), 2);
    reelected
        .acknowledge(N2, current)
        .acknowledge(N3, current)
        .commit(N1)
        .passes();
}

#[test]
fn node_deletes_only_entries_that_its_current_leader_lacks() {
    // n1 leads term 1 and has one entry.
    let truncate = EventKind::Truncate { from: 1 };
    Run::new().then(N1, truncate).breaks("only appends");
    Run::new()
        .replicate(&[N2])
        .then(N2, truncate)
        .breaks("only if they conflict");

    // The leader of term 2 does not have the entry.
    Run::new()
        .replicate(&[N2])
        .elect(N3, TERM_2, &[N4, N5])
        .then(N2, vote(TERM_2, NOBODY))
        .then(N2, truncate)
        .passes();
}

#[test]
fn log_follows_only_the_current_leader() {
    // n2 is still in n1's term, whereas n4 has voted in the next one.
    Run::new().elect(N3, TERM_2, &[N4, N5]).replicate(&[N2]).passes();
    Run::new()
        .elect(N3, TERM_2, &[N4, N5])
        .message(N1, N4)
        .then(N4, append(at(TERM_1, N1, 1), 1))
        .breaks("rejects requests from earlier terms");
}

#[test]
fn commit_index_may_decrease_only_as_in_figure_2() {
    let commit_upto = |index| EventKind::Commit {
        upto: at(TERM_1, N1, index),
    };
    let leader_commits_and_tells_n2 = |run: Run, index| {
        let entry = append(at(TERM_1, N1, index), index);
        run.then(N1, entry)
            .acknowledge(N2, entry)
            .acknowledge(N3, entry)
            .then(N1, commit_upto(index))
            .message(N1, N2)
    };
    let first_replicated = Run::new().replicate(&[N2, N3]);
    let n2_at_index_2 = leader_commits_and_tells_n2(first_replicated, 2).then(N2, commit_upto(2));

    // `commit` takes n2 back to index 1, which is allowed only once it has heard of a commit index above its own.
    n2_at_index_2.clone().commit(N2).breaks("lowered its commit index");
    leader_commits_and_tells_n2(n2_at_index_2, 3).commit(N2).passes();
}

#[test]
fn leader_steps_down_after_responses_from_a_higher_term() {
    let round_trip = |run: Run| run.message(N1, N2).message(N2, N1);
    let outdated = round_trip(round_trip(Run::new().campaign(N2, TERM_2, &[])));
    outdated
        .clone()
        .message(N2, N1)
        .message(N2, N1)
        .message(N1, N2)
        .passes();

    let mut ignored = round_trip(outdated).message(N1, N2);
    ignored.steps.pop();
    ignored.breaks("becomes a follower");
}

/// Returns the broken rule if `node` ends `run` by serving a read that was invoked at the end of `start`.
fn serve_read(start: &Run, run: impl Fn(Run) -> Run, node: u16) -> Option<String> {
    let invoked = trace(&start.steps).events.last().unwrap().time;
    let read = Operation::new(
        0,
        Op::Get { key: Key(0) },
        invoked..ScenarioTime::NEVER,
        OperationStatus::Info,
    );
    let response = EventKind::Acknowledge {
        request_id: read.request_id,
        key: Key(0),
        term: 1,
    };
    let trace = trace(&run(start.clone()).then(node, response).steps);
    let history = History { operations: vec![read] };

    assert_eq!(check_reported(&trace, Some(&history), ReportOptions::default()), None);
    check_reported(&trace, Some(&history), REQUIRED).map(|violation| violation.certificate.to_string())
}

#[test]
fn read_needs_a_committed_entry_and_a_new_round_of_messages() {
    let send = |run: Run| run.message(N1, N2).message(N1, N3);
    let respond = |run: Run| run.message(N2, N1).message(N3, N1);
    let round = |run| respond(send(run));
    let replicated = Run::new().replicate(&[N2, N3]);
    let committed = replicated.clone().commit(N1).commit(N2);

    for node in [1, 2] {
        assert_eq!(serve_read(&committed, round, node), None);

        let round_before_read = serve_read(&send(committed.clone()), respond, node).unwrap();
        assert!(round_before_read.contains("1 of 5 nodes"));
    }

    let one_response = serve_read(&committed, |run| send(run).message(N2, N1), 1).unwrap();
    assert!(one_response.contains("2 of 5 nodes"));

    let uncommitted = serve_read(&replicated, round, 1).unwrap();
    assert!(uncommitted.contains("entry of its own term"));
}

#[test]
fn reports_are_needed_only_if_required() {
    let run = Run { steps: Vec::new() }.role(N1, Role::Leader, TERM_1).message(N1, N2);
    let silent = trace(&run.steps);

    assert_eq!(check_reported(&silent, None, ReportOptions::default()), None);
    assert_eq!(
        check_reported(&silent, None, REQUIRED).map(|violation| violation.check),
        Some(CheckName::ReportedState)
    );
}
