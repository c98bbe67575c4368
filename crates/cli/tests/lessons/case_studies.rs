//! Tests that solve diagnostic cases through the command line, as a student would.

use super::test_dir::{TestDir, assert_contains, assert_mentions, assert_omits};
use crate::exit;
use schism_lessons::lessons::case_study::find_case;
use schism_lessons::lessons::question::find_choice_letter;
use serde_json::json;

#[test]
fn case_shows_requested_evidence_and_grades_the_cause_before_the_fix() {
    const FINDING_PREFIX: &str = "      > ";
    let dir = TestDir::installed();

    // The introduction reveals neither evidence nor the solution.
    let intro = dir.run_expecting(exit::OK, "lesson service-is-slow");
    assert_contains(&intro.out, "You are on call");
    assert_contains(&intro.out, "You have 30 minutes");
    assert_omits(&intro.out, FINDING_PREFIX);
    assert_omits(&intro.out, "bulkhead");
    assert_omits(&intro.out, "audit records slow");

    let evidence = dir.run("lesson service-is-slow --ask 2,3");
    assert_eq!(evidence.out.matches(FINDING_PREFIX).count(), 2, "{}", evidence.out);
    assert_omits(&evidence.out, "You are on call");
    assert!(
        evidence
            .out
            .ends_with("Choose a cause with:\n  schism lesson service-is-slow --seed 0 --ask 2,3 --cause A\n")
    );

    // Naming a cause grades it, and leads to the question about the fix.
    let default_seed = 0;
    let case = find_case("service-is-slow").unwrap().shuffled(default_seed);
    let wrong_cause = find_choice_letter(&case.causes, |cause| !cause.correct);
    let correct_cause = find_choice_letter(&case.causes, |cause| cause.correct);
    let wrong = dir.run(&format!("lesson service-is-slow --ask 2,3 --cause {wrong_cause}"));
    assert_contains(
        &wrong.out,
        &format!("Cause {wrong_cause}: incorrect. The answer is {correct_cause}.\n   {wrong_cause}) "),
    );
    assert_contains(&wrong.out, "20 of 30 minutes");
    assert_contains(&wrong.out, "How do you get");
    assert_omits(&wrong.out, "Simulation result");

    let fix = find_choice_letter(&case.fix.choices, |choice| choice.correct);
    let solved = dir.run(&format!(
        "lesson service-is-slow --ask 2 --cause {correct_cause} --fix {fix}"
    ));
    assert_mentions(&solved.out, &format!("Fix {fix}: correct."));
    assert_mentions(
        &solved.out,
        "Simulation result: Fast calls served in time: 100.0 %. Good.",
    );
}

#[test]
fn json_output_has_one_line_per_step() {
    let dir = TestDir::new();
    let seed = 4;
    let shuffled = find_case("dns-is-slow").unwrap().shuffled(seed);
    let wrong_cause = find_choice_letter(&shuffled.causes, |cause| !cause.correct);
    let correct_fix = find_choice_letter(&shuffled.fix.choices, |choice| choice.correct);
    let unsimulated_fix = find_choice_letter(&shuffled.fix.choices, |choice| choice.not_simulated.is_some());

    let args =
        format!("lesson dns-is-slow --seed {seed} --ask 3 --cause {wrong_cause} --fix {unsimulated_fix} --format json");
    let output = dir.run(&args);
    let [case, cause, fix] = &output.lines()[..] else {
        panic!("{}", output.out)
    };

    // Only the third inquiry was requested. It takes ten minutes.
    let has_finding: Vec<bool> = case["inquiries"]
        .as_array()
        .unwrap()
        .iter()
        .map(|inquiry| inquiry["finds"].is_string())
        .collect();
    assert_eq!(has_finding, [false, false, true, false, false, false]);
    assert_eq!(cause["cause"]["is_correct"], false);
    assert_eq!(cause["minutes"], 10);
    assert_eq!(fix["fix"]["solution"], json!(correct_fix));
    assert_eq!(fix["tried"], json!(null));

    let with_other_evidence = dir.run(&args.replace("--ask 3", "--ask 1"));
    assert_eq!(with_other_evidence.last()["digest"], fix["digest"]);
}

#[test]
fn invalid_arguments_report_allowed_values() {
    let dir = TestDir::new();
    let assert_rejected = |code: i32, arguments: &str, expected: &str| {
        let output = dir.run_expecting(code, &format!("lesson {arguments}"));
        assert!(output.err.contains(expected), "{arguments}: {}", output.err);
    };

    assert_rejected(exit::BAD_INPUT, "dns-is-slo", "`dns-is-slow`?");
    assert_rejected(
        exit::USAGE,
        "dns-is-slow --ask 1,2,3,4,5",
        "the requested evidence takes 40 minutes; only 30 minutes are available",
    );
    assert_rejected(exit::USAGE, "dns-is-slow --ask 9", "allowed: 1 to 6");
    assert_rejected(exit::USAGE, "dns-is-slow --ask x", "invalid digit");

    assert_rejected(exit::USAGE, "dns-is-slow --cause z", "allowed: A, B, C");
    assert_rejected(
        exit::USAGE,
        "dns-is-slow --cause a",
        "no evidence was requested; request evidence before",
    );
    assert_rejected(exit::USAGE, "dns-is-slow --fix a", "--cause");
    assert_rejected(
        exit::USAGE,
        "dns-is-slow --answer 1",
        "`dns-is-slow` is a case and does not accept --answer; use --ask",
    );
}
