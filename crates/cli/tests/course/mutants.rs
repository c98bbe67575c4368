//! Tests that the practice seeds catch each rule of the assignments, in the solutions and in a second,
//! model-written solution.

use crate::course::{example_course, grade_records, incorrect_submission, python_files, second_solution};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;
use tempfile::TempDir;

/// Returns the replacements for each mutant of the second solution, by step and name.
fn second_solution_mutants() -> BTreeMap<String, BTreeMap<String, Vec<[String; 2]>>> {
    toml::from_str(include_str!("mutants.toml")).unwrap()
}

pub(crate) fn python_mutant(step: &str, name: &str) -> TempDir {
    incorrect_submission(&example_course().join(format!("wrong/{step}/{name}.py")))
}

/// Returns the first row of a step that fails on the practice seeds, or else the first that is inconclusive.
pub(crate) fn first_failure(submission: &Path, step: &str, args: &[&str]) -> Option<Value> {
    let args = [&["--step", step, "--until-failure", "--jobs", "1"], args].concat();
    let rows = grade_records(&example_course(), submission, &args).trials;
    // A bug can also keep a trial from reaching its situation, which does not end the step.
    let (inconclusive, rows): (Vec<_>, Vec<_>) = rows.into_iter().partition(|row| row["state"] == "inconclusive");
    let mut rows = rows.into_iter().skip_while(|row| row["state"] == "passed");
    let Some(row) = rows.next() else {
        return inconclusive.into_iter().next();
    };
    assert!(rows.all(|row| row["state"] == "not_run"));

    // A mutant must fail because of its bug, not because it is broken.
    assert_eq!(row["state"], "failed", "{row}");
    assert!(!row["message"].to_string().contains("Error"), "{row}");
    Some(row)
}

#[track_caller]
pub(crate) fn assert_passes(submission: &Path, step: &str, trial: &str) {
    let args = ["--step", step, "--trial", trial, "--jobs", "1"];
    let row = &grade_records(&example_course(), submission, &args).trials[0];
    assert_eq!(row["state"], "passed", "{row}");
}

#[test]
fn message_names_the_mistake_and_the_solution_passes_the_same_trial() {
    for (step, trial, mutant, message) in [
        ("elections", "leader-lost", "campaigns_once", "no pending timer"),
        ("elections", "five-nodes", "vote_keeps_timer", "had granted a vote"),
        ("elections", "late-votes", "stale_leader_resets_timer", "In a replay"),
        ("log", "traffic", "sends_whole_log", "bytes between nodes"),
        ("log", "divergent-logs", "keeps_entries_after_conflict", "but kept"),
        ("snapshots", "deposed", "old_round_confirms_read", "after the read"),
        ("snapshots", "conflict", "keeps_log_after_conflict", "whole log"),
        ("snapshots", "slow-follower", "discards_matching_entries", "remain"),
        ("snapshots", "during-snapshot", "removes_entries_first", "survive"),
    ] {
        assert_passes(&example_course().join("solutions"), step, trial);

        let row = first_failure(python_mutant(step, mutant).path(), step, &["--trial", trial]).expect(mutant);
        assert!(row["message"].to_string().contains(message), "{row}");
    }
}

/// A node with pre-vote never campaigns while it is cut off, so it takes other faults to reach these situations.
#[test]
fn pre_vote_hides_no_bug() {
    let mutants = second_solution_mutants();
    let old_votes = &mutants["elections"]["counts_old_votes"];
    let old_acks = &mutants["log"]["counts_old_acks"];
    let unsaved_vote = &mutants["persistence"]["vote_saved_only_with_term"];
    let log_compared_only_in_pre_vote = &vec![[" || !isUpToDate(body)", ""].map(str::to_owned)];

    for (step, trial, edits, rule) in [
        ("log", "late-replies", old_votes, "votes of its current term"),
        ("log", "late-replies", old_acks, "in the leader's"),
        ("log", "late-replies", log_compared_only_in_pre_vote, "up to date"),
        ("persistence", "two-candidates", unsaved_vote, "survive a restart"),
    ] {
        let row = first_failure(second_solution(edits).path(), step, &["--trial", trial]).expect(rule);
        assert!(row["rule"].to_string().contains(rule), "{row}");
    }
}

#[test]
fn correct_pre_vote_passes_the_same_trials() {
    let solution = second_solution(&[]);
    assert_passes(solution.path(), "log", "late-replies");
    assert_passes(solution.path(), "persistence", "two-candidates");
}

#[test]
fn leader_cannot_hide_which_entries_it_counts() {
    let submission = second_solution(&[["match_index: byPeer(\"match\"),", ""].map(str::to_owned)]);

    let row = first_failure(submission.path(), "log", &["--trial", "traffic"]).unwrap();
    assert_eq!(row["reason"], "reported_state", "{row}");
    assert!(row["rule"].to_string().contains("`match_index`"), "{row}");
}

#[test]
fn broken_rule_is_shown_with_its_event_and_no_other_rule() {
    let mutant = python_mutant("snapshots", "snapshot_has_current_term");
    let row = first_failure(mutant.path(), "snapshots", &["--trial", "small-disks"]).unwrap();
    assert!(row["rule"].to_string().contains("the term of the last entry"), "{row}");
    assert!(row["hint"].is_null(), "{row}");

    let sender = evidence_rows(&row, 0);
    assert!(sender["output"].contains("send \"install_snapshot\""), "{row}");

    let receiver = evidence_rows(&row, 1);
    assert!(receiver["event"].contains("type: \"install_snapshot\""), "{row}");
    let (_, snapshot) = receiver["event"].split_once("index: ").unwrap();
    let (index, _) = snapshot.split_once(',').unwrap();
    assert!(!receiver["before"].contains(&format!("snapshot {index} ")), "{row}");
    assert!(receiver["after"].contains(&format!("snapshot {index} ")), "{row}");
}

#[test]
fn deleting_committed_entries_is_a_broken_rule_and_not_a_crash() {
    let deletion = [
        "const upTo =",
        "if (commit > 0) return truncateAfter(commit - 1); const upTo =",
    ];
    let submission = second_solution(&[deletion.map(str::to_owned)]);

    let row = first_failure(submission.path(), "log", &[]).unwrap();
    assert_eq!(row["reason"], "committed_immutable", "{row}");
    assert!(row["rule"].to_string().contains("never deletes an entry"), "{row}");
}

#[test]
fn lack_of_progress_is_shown_with_the_state_of_each_node() {
    let row = first_failure(python_mutant("elections", "equal_timeouts").path(), "elections", &[]).unwrap();

    let nodes = evidence_rows(&row, 0);
    assert_eq!(nodes.len(), 3, "{row}");
    for state in nodes.values() {
        assert!(state.starts_with("candidate, term "), "{state}");
        assert!(state.contains("timers: election; last event"), "{state}");
    }
}

/// Returns the texts in one section of a row's evidence, by label.
fn evidence_rows(row: &Value, section: usize) -> BTreeMap<String, String> {
    let rows: Vec<(String, String)> = serde_json::from_value(row["evidence"][section]["rows"].clone()).unwrap();
    rows.into_iter().collect()
}

#[test]
fn run_ends_soon_after_it_exceeds_a_limit() {
    // In a complete run, this program sends more than 200,000 messages.
    let submission = second_solution(&second_solution_mutants()["elections"]["frequent_heartbeats"]);
    let row = first_failure(submission.path(), "elections", &[]).unwrap();

    let count = row["message"]
        .as_str()
        .unwrap()
        .split(' ')
        .find_map(|word| word.parse::<u64>().ok());
    assert_eq!(row["reason"], "over_limit", "{row}");
    assert!(count.unwrap() < 2000, "{row}");
}

#[test]
#[ignore = "takes ten minutes"]
fn every_mutant_loses_points_on_practice_seeds() {
    let mut missed = Vec::new();
    for (step, mutants) in second_solution_mutants() {
        for file in python_files(&example_course().join("wrong").join(&step)) {
            let submission = incorrect_submission(&file);
            if first_failure(submission.path(), &step, &[]).is_none() {
                missed.push(file.display().to_string());
            }
        }

        for (name, edits) in mutants {
            let submission = second_solution(&edits);
            if first_failure(submission.path(), &step, &[]).is_none() {
                missed.push(name);
            }
        }
    }
    assert!(missed.is_empty(), "{missed:#?}");
}
