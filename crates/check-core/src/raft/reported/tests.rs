//! Each test has a run that breaks a rule and a similar one that does not. The course's incorrect programs test the
//! rules on whole runs, so these tests concentrate on what correct implementations may do.

use super::*;
use crate::history::{Operation, OperationStatus};
use crate::raft::testing::{append, at, n, trace, vote};
use schism_trace::kv::{Key, Op};
use schism_trace::time::ScenarioTime;
use schism_trace::{KeyScope, MessageId, MessageKind, Role};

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
        let steps = (1..=5).map(|node| (node, vote(0, 0))).collect();
        Run { steps }.elect(1, 1, &[2, 3]).then(1, append(at(1, 1, 1), 1))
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
            self = self.message(1, node).acknowledge(node, append(at(1, 1, 1), 1));
        }
        self
    }

    /// Makes `node` append an entry and respond to n1.
    fn acknowledge(self, node: u16, entry: EventKind) -> Run {
        self.then(node, entry).message(node, 1)
    }

    fn commit(self, node: u16) -> Run {
        self.then(node, EventKind::Commit { upto: at(1, 1, 1) })
    }

    fn restart(self, node: u16, entry: Entry, recovered_vote: EventKind) -> Run {
        let last = match entry {
            Entry::Kept => Some(at(1, 1, 1)),
            Entry::Lost => None,
        };
        self.then(node, EventKind::Crash)
            .then(node, EventKind::FoundLog { last })
            .then(node, recovered_vote)
    }

    #[track_caller]
    fn passes(self) {
        assert_eq!(check_reported(&trace(&self.steps), None, true), None);
    }

    /// Asserts that the last event breaks the rule that contains `rule`.
    #[track_caller]
    fn breaks(self, rule: &str) {
        let trace = trace(&self.steps);
        let certificate = check_reported(&trace, None, true).expect("no violation").certificate;
        assert!(certificate.to_string().contains(rule), "{}", certificate);

        let last = trace.events.last().unwrap();
        assert_eq!(certificate.at, Some(last.time));
        assert_eq!(certificate.nodes[0], last.host);
    }
}

#[test]
fn vote_may_change_only_to_the_elected_leader() {
    let rival = Run::new().campaign(4, 1, &[]);
    rival.clone().then(4, vote(1, 1)).passes();
    rival.clone().then(2, vote(1, 4)).breaks("at most one candidate");
    rival.then(2, vote(1, 0)).breaks("at most one candidate");
}

#[test]
fn leader_needs_a_majority_of_received_votes_of_its_term() {
    Run::new().elect(2, 2, &[3, 4]).passes();
    Run::new().elect(2, 2, &[3, 3]).breaks("2 of 5 votes");
    Run::new().campaign(2, 2, &[3]).elect(2, 3, &[4]).breaks("2 of 5 votes");

    let unsent = Run::new().campaign(2, 2, &[3]).message(2, 4).then(4, vote(2, 2));
    unsent.clone().role(2, Role::Leader, 2).breaks("2 of 5 votes");
    unsent
        .then(4, vote(3, 0))
        .message(4, 2)
        .role(2, Role::Leader, 2)
        .passes();
}

#[test]
fn voter_compares_terms_and_logs() {
    let asked = Run::new()
        .replicate(&[2])
        .campaign(4, 2, &[])
        .message(4, 2)
        .message(4, 3);

    asked.clone().then(3, vote(2, 4)).passes();
    asked
        .clone()
        .then(3, vote(3, 4))
        .breaks("rejects requests from earlier terms");
    asked.then(2, vote(2, 4)).breaks("section 5.4.1");
}

#[test]
fn only_state_on_which_others_depend_must_survive_a_restart() {
    let forgets = |run: Run, node| run.restart(node, Entry::Lost, vote(0, 0));
    forgets(Run::new().then(4, vote(1, 0)).message(4, 1), 4).passes();
    forgets(Run::new().campaign(4, 2, &[5]), 4).passes();
    forgets(Run::new().campaign(4, 2, &[5]), 5).breaks("currentTerm and votedFor");

    let committed = Run::new().replicate(&[2, 3]).commit(1);
    committed
        .clone()
        .restart(1, Entry::Lost, vote(1, 1))
        .breaks("safe on only 2 of 5");

    let with_spare = committed
        .then(4, vote(1, 0))
        .replicate(&[4])
        .restart(1, Entry::Lost, vote(1, 1));
    with_spare.clone().restart(4, Entry::Kept, vote(1, 0)).passes();
    with_spare
        .restart(4, Entry::Kept, vote(0, 0))
        .breaks("safe on only 2 of 5");

    Run::new()
        .replicate(&[2, 3])
        .restart(2, Entry::Lost, vote(1, 1))
        .commit(1)
        .breaks("lost in a restart");
}

#[test]
fn commit_needs_acknowledgements_from_a_majority() {
    Run::new().replicate(&[2, 3]).commit(1).commit(2).passes();
    Run::new()
        .replicate(&[2])
        .then(3, append(at(1, 1, 1), 1))
        .commit(1)
        .breaks("on 2 of 5 nodes");
    Run::new().replicate(&[2]).commit(2).breaks("no leader has committed");
}

#[test]
fn old_entry_is_committed_only_on_all_nodes_or_with_a_current_one() {
    let reelected = Run::new()
        .elect(1, 2, &[2, 3, 4, 5])
        .then(1, append(at(2, 1, 2), 2))
        .replicate(&[2, 3]);
    reelected.clone().commit(1).breaks("figure 8");
    reelected.clone().replicate(&[4, 5]).commit(1).passes();

    let current = append(at(2, 1, 2), 2);
    reelected
        .acknowledge(2, current)
        .acknowledge(3, current)
        .commit(1)
        .passes();
}

#[test]
fn log_follows_only_the_current_leader() {
    let truncate = EventKind::Truncate { from: 1 };
    Run::new().then(1, truncate).breaks("only appends");
    Run::new()
        .replicate(&[2])
        .then(2, truncate)
        .breaks("only if they conflict");
    Run::new()
        .replicate(&[2])
        .elect(3, 2, &[4, 5])
        .then(2, vote(2, 0))
        .then(2, truncate)
        .passes();

    Run::new().elect(3, 2, &[4, 5]).replicate(&[2]).passes();
    Run::new()
        .elect(3, 2, &[4, 5])
        .message(1, 4)
        .then(4, append(at(1, 1, 1), 1))
        .breaks("rejects AppendEntries");
}

#[test]
fn commit_index_may_decrease_only_as_in_figure_2() {
    let extend = |run: Run, index| {
        let entry = append(at(1, 1, index), index);
        let run = run.then(1, entry).acknowledge(2, entry).acknowledge(3, entry);
        run.then(1, EventKind::Commit { upto: at(1, 1, index) })
    };
    let run = extend(Run::new().replicate(&[2, 3]), 2)
        .message(1, 2)
        .then(2, EventKind::Commit { upto: at(1, 1, 2) });

    run.clone().commit(2).breaks("lowered its commit index");
    extend(run, 3).message(1, 2).commit(2).passes();
}

#[test]
fn leader_steps_down_after_responses_from_a_higher_term() {
    let round_trip = |run: Run| run.message(1, 2).message(2, 1);
    let outdated = round_trip(round_trip(Run::new().campaign(2, 2, &[])));
    outdated.clone().message(2, 1).message(2, 1).message(1, 2).passes();

    let mut ignored = round_trip(outdated).message(1, 2);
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

    assert_eq!(check_reported(&trace, Some(&history), false), None);
    check_reported(&trace, Some(&history), true).map(|violation| violation.certificate.to_string())
}

#[test]
fn read_needs_a_committed_entry_and_a_new_round_of_messages() {
    let send = |run: Run| run.message(1, 2).message(1, 3);
    let respond = |run: Run| run.message(2, 1).message(3, 1);
    let round = |run| respond(send(run));
    let replicated = Run::new().replicate(&[2, 3]);
    let committed = replicated.clone().commit(1).commit(2);

    for node in [1, 2] {
        assert_eq!(serve_read(&committed, round, node), None);

        let round_before_read = serve_read(&send(committed.clone()), respond, node).unwrap();
        assert!(round_before_read.contains("1 of 5 nodes"));
    }

    let one_response = serve_read(&committed, |run| send(run).message(2, 1), 1).unwrap();
    assert!(one_response.contains("2 of 5 nodes"));

    let uncommitted = serve_read(&replicated, round, 1).unwrap();
    assert!(uncommitted.contains("entry of its own term"));
}

#[test]
fn reports_are_needed_only_if_required() {
    let run = Run { steps: Vec::new() }.role(1, Role::Leader, 1).message(1, 2);
    let silent = trace(&run.steps);

    assert_eq!(check_reported(&silent, None, false), None);
    assert_eq!(
        check_reported(&silent, None, true).map(|violation| violation.check),
        Some(CheckName::ReportedState)
    );
}
