//! Tests that the rules for heartbeats and votes hold whatever a program calls its messages, and whenever it sends them.

use crate::course::{example_course, incorrect_submission, python_files};
use crate::mutants::{assert_passes, first_failure, python_mutant};
use tempfile::TempDir;

/// Gives the messages of the step `elections` names that suggest no kind.
fn rename_messages(submission: TempDir) -> TempDir {
    for file in python_files(submission.path()) {
        let renamed = std::fs::read_to_string(&file)
            .unwrap()
            .replace("request_vote_reply", "pear")
            .replace("request_vote", "apple")
            .replace("heartbeat_reply", "plum")
            .replace("type=\"heartbeat", "type=\"cherry")
            .replace("on_heartbeat", "on_cherry");
        std::fs::write(file, renamed).unwrap();
    }
    submission
}

#[test]
fn renamed_messages_hide_no_bug() {
    for (mutant, trial, message) in [
        ("candidate_ignores_higher_term", "five-nodes", "stayed in term"),
        ("loser_stays_candidate", "five-nodes", "after a heartbeat"),
    ] {
        let submission = rename_messages(python_mutant("elections", mutant));
        let row = first_failure(submission.path(), "elections", &["--trial", trial]).expect(mutant);
        assert!(row["message"].to_string().contains(message), "{row}");
    }
}

/// Makes the program send its responses to candidates at a timer.
fn defer_responses(submission: TempDir) -> TempDir {
    let file = submission.path().join("elections.py");
    let source = std::fs::read_to_string(&file).unwrap();
    let send = r#"node.send(src, type="request_vote_reply", term=self.term, vote_granted=granted)"#;
    assert!(source.contains(send));

    let deferred = format!(
        "term = self.term; node.after(1, src, lambda: {})",
        send.replace("self.", "")
    );
    std::fs::write(file, source.replace(send, &deferred)).unwrap();
    submission
}

#[test]
fn refusal_is_recognized_in_a_later_event() {
    let change = |submission| rename_messages(defer_responses(submission));

    let mutant = change(python_mutant("elections", "candidate_ignores_higher_term"));
    let row = first_failure(mutant.path(), "elections", &["--trial", "five-nodes"]).unwrap();
    assert!(row["message"].to_string().contains("stayed in term"), "{row}");

    let solution = change(incorrect_submission(&example_course().join("solutions/elections.py")));
    std::fs::write(solution.path().join("nodes.toml"), "node = \"python3 elections.py\"\n").unwrap();
    assert_passes(solution.path(), "elections", "five-nodes");
}

/// A correct program with messages that carry no term: a leader's probe, and a receipt for each request for a vote.
const PROBES_AND_RECEIPTS: &str = r#"
from elections import Elections, node, run

class Chatty(Elections):
    def heartbeat(self):
        node.broadcast(type="probe")
        super().heartbeat()

    def on_request_vote(self, src, body):
        node.send(src, type="probe")
        super().on_request_vote(src, body)

    def on_probe(self, src, body):
        pass

run(Chatty())
"#;

#[test]
fn other_messages_are_not_taken_for_heartbeats_or_votes() {
    let submission = incorrect_submission(&example_course().join("solutions/elections.py"));
    std::fs::write(submission.path().join("main.py"), PROBES_AND_RECEIPTS).unwrap();

    let submission = rename_messages(submission);
    assert_passes(submission.path(), "elections", "late-votes");
}
