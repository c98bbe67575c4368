//! Tests that the practice seeds catch each rule of the assignments, in the solutions and in an independent program.

use crate::course::{example_course, grade_records, incorrect_submission, independent_submission, python_files};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::Path;
use tempfile::TempDir;

/// Returns the replacements for each mutant of the independent program, by step and name.
fn independent_mutants() -> BTreeMap<String, BTreeMap<String, Vec<[String; 2]>>> {
    toml::from_str(include_str!("mutants.toml")).unwrap()
}

fn python_mutant(step: &str, name: &str) -> TempDir {
    incorrect_submission(&example_course().join(format!("wrong/{step}/{name}.py")))
}

/// Returns the first row of a step that loses points on the practice seeds.
fn first_failure(submission: &Path, step: &str, args: &[&str]) -> Option<Value> {
    let args = [&["--step", step, "--until-failure", "--jobs", "1"], args].concat();
    let rows = grade_records(&example_course(), submission, &args).trials;
    let mut rows = rows.into_iter().skip_while(|row| row["state"] == "passed");
    let row = rows.next()?;
    assert!(rows.all(|row| row["state"] == "not_run"));

    // A mutant must fail because of its bug, not because it is broken.
    assert_eq!(row["state"], "failed", "{row}");
    assert!(!row["message"].to_string().contains("Error"), "{row}");
    Some(row)
}

#[test]
fn hint_fits_the_cause_and_the_solution_passes_the_same_trial() {
    for (step, trial, mutant, hint) in [
        ("elections", "traffic", "equal_timeouts", "random timeout"),
        ("log", "traffic", "sends_whole_log", "nextIndex"),
        ("log", "calm", "hides_early_commit", "respond only once"),
        ("log", "one-winner", "refusal_resets_timer", "reset its election timer"),
        ("snapshots", "deposed", "old_round_confirms_read", "new round"),
        ("snapshots", "new-leader", "reads_before_no_op", "until its no-op"),
        (
            "snapshots",
            "late-snapshot",
            "restores_late_snapshot",
            "ignore a snapshot",
        ),
    ] {
        assert_eq!(
            first_failure(&example_course().join("solutions"), step, &["--trial", trial]),
            None
        );

        let row = first_failure(python_mutant(step, mutant).path(), step, &["--trial", trial]).expect(mutant);
        assert_eq!(row["trial"], trial, "{row}");
        assert!(row["hint"].to_string().contains(hint), "{row}");
    }
}

#[test]
fn run_ends_soon_after_it_exceeds_a_limit() {
    // In a complete run, this program sends more than 200,000 messages.
    let submission = independent_submission(&independent_mutants()["elections"]["frequent_heartbeats"]);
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
    for (step, mutants) in independent_mutants() {
        for file in python_files(&example_course().join("wrong").join(&step)) {
            let submission = incorrect_submission(&file);
            if first_failure(submission.path(), &step, &[]).is_none() {
                missed.push(file.display().to_string());
            }
        }

        for (name, edits) in mutants {
            let submission = independent_submission(&edits);
            if first_failure(submission.path(), &step, &[]).is_none() {
                missed.push(name);
            }
        }
    }
    assert!(missed.is_empty(), "{missed:#?}");
}
