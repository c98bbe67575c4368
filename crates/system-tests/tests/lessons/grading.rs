//! Tests of how a student's answers are parsed and graded.

use schism_lesson_models::predictions::{CheckedClaim, Measurement, check_predictions};
use schism_lesson_models::validation_error::ValidationError;
use schism_lessons::lessons::find_lesson;
use schism_lessons::lessons::lesson_text::{LessonText, grade_answers};
use schism_lessons::lessons::question::choice_letter;

fn lesson() -> LessonText {
    find_lesson("pool-exhaustion").unwrap().lesson
}

#[test]
fn invalid_answers_report_allowed_values() {
    // The lesson asks for a percentage and then for a choice.
    let lesson = lesson();
    for (text, expected) in [
        ("1", "found 1"),
        ("x,a", "not a number"),
        ("nan,a", "not a number"),
        ("1,z", "allowed: A, B"),
        ("150,a", "`150` is out of range allowed: 0 to 100"),
        ("100.1 %,a", "allowed: 0 to 100"),
        ("-1,a", "allowed: 0 to 100"),
    ] {
        let ValidationError { problem, help } = lesson.parse_answers(text).unwrap_err();
        assert!(
            format!("{problem} {help}").contains(expected),
            "{text}: {problem}, {help}"
        );
    }
}

#[test]
fn valid_answers_are_normalized() {
    // The lesson asks for a percentage and then for a choice.
    let lesson = lesson();
    assert_eq!(lesson.parse_answers(" 12.50% , b").unwrap(), ["12.5", "B"]);
    assert_eq!(lesson.parse_answers("100%,a").unwrap(), ["100", "A"]);
    assert!(lesson.parse_answers(&lesson.example_answers()).is_ok());
}

#[test]
fn time_answer_has_only_a_lower_bound() {
    let page = find_lesson("latency-not-bandwidth").unwrap().lesson;
    assert_eq!(page.parse_answers("4900 ms,a").unwrap(), ["4900", "A"]);
    assert!(page.parse_answers("-1,a").unwrap_err().help.contains("0 or more ms"));
}

const MEASURED: f64 = 40.0;

/// Returns the results of a run that measured [`MEASURED`] for the lesson's first question, which is numeric.
fn measured_claims(lesson: &LessonText) -> [CheckedClaim; 1] {
    let (claim, variant, _) = lesson.questions[0].as_numeric().unwrap();
    [CheckedClaim {
        name: claim.into(),
        statement: None,
        variant: variant.into(),
        predicted: 0.0,
        measured: Some(MEASURED),
        unit: "%".into(),
        tolerance: 1.0,
        holds: false,
        rationale: String::new(),
    }]
}

#[test]
fn number_is_approximate_if_accepted_but_not_exact() {
    let lesson = lesson();
    let claims = measured_claims(&lesson);
    let (_, _, tolerance) = lesson.questions[0].as_numeric().unwrap();

    let is_approximate = |number: f64| grade_answers(&lesson, &[number.to_string()], &claims)[0].is_approximate;
    assert!(!is_approximate(MEASURED));
    assert!(is_approximate(MEASURED - 0.1 + tolerance));
    assert!(!is_approximate(MEASURED + 0.1 + tolerance));
}

#[test]
fn sample_is_not_presented_as_the_exact_answer() {
    let lesson = lesson();
    let (_, _, tolerance) = lesson.questions[0].as_numeric().unwrap();
    let grade = |predicted: f64, holds: bool| {
        let [claim] = measured_claims(&lesson);
        let claims = [CheckedClaim {
            predicted,
            holds,
            ..claim
        }];
        grade_answers(&lesson, &[predicted.to_string()], &claims).remove(0)
    };
    assert_eq!(grade(MEASURED, true).solution, format!("{MEASURED} %"));

    // The expected value is correct even if the sample is farther from it than the question allows.
    let expected = (MEASURED + 2.0 * tolerance).ceil();
    let sample = grade(expected, true);
    assert_eq!(sample.solution, format!("about {expected} % (this run: {MEASURED} %)"));
    assert!(sample.is_correct && !sample.is_approximate, "{sample:?}");

    let contradicted = grade(expected, false);
    assert_eq!(contradicted.solution, format!("{MEASURED} % in this run"));
    assert!(!contradicted.is_correct, "{contradicted:?}");
}

#[test]
fn numbers_are_graded_by_the_run_and_choices_by_the_file() {
    // The lesson has a numeric question, followed by a multiple-choice question.
    let lesson = lesson();
    let claims = measured_claims(&lesson);
    let (_, _, tolerance) = lesson.questions[0].as_numeric().unwrap();
    let just_within_tolerance = MEASURED - 0.1 + tolerance;
    let just_outside_tolerance = MEASURED + 0.1 + tolerance;

    let correct = lesson.questions[1]
        .choices
        .iter()
        .position(|choice| choice.correct)
        .unwrap();
    let letter = |index: usize| choice_letter(index).to_string();

    let right_answers = [just_within_tolerance.to_string(), letter(correct)];
    for graded in grade_answers(&lesson, &right_answers, &claims) {
        assert!(graded.is_correct, "{graded:?}");
    }

    let wrong = (correct + 1) % 3;
    let wrong_answers = [just_outside_tolerance.to_string(), letter(wrong)];
    for graded in grade_answers(&lesson, &wrong_answers, &claims) {
        assert!(!graded.is_correct, "{graded:?}");
        assert!(!graded.solution.is_empty(), "{graded:?}");
    }

    assert!(
        !grade_answers(&lesson, &right_answers, &[])[0].is_correct,
        "an unmeasured claim makes no answer correct"
    );
}

#[test]
fn choices_with_values_are_graded_by_the_run() {
    let file = find_lesson("raft-election").unwrap();
    let question = &file.lesson.questions[0];
    let (claim, variant) = question.measurement().unwrap();
    let grades = |measured: &[Measurement]| {
        let claims = check_predictions(&file.model.predict(), variant, measured);
        ["A", "B", "C"].map(|letter| grade_answers(&file.lesson, &[letter.into()], &claims)[0].is_correct)
    };

    let claim = claim.to_owned().leak();
    assert_eq!(grades(&[Measurement { claim, value: 2.0 }]), [true, false, false]);
    assert_eq!(
        grades(&[Measurement { claim, value: 4.0 }]),
        [false, false, true],
        "the run overrides the prediction"
    );
    assert_eq!(grades(&[]), [false; 3]);
}
