//! Tests of the page that summarizes a class's submissions.

use schism_lessons::lessons::find_lesson;
use schism_lessons::lessons::question::GradedAnswer;
use schism_lessons::report::class_report::{GradedSubmission, render_class_report};

/// Returns a submission to `pool-exhaustion`, which has a numeric question and then one with choices. The answer to
/// the second is the beginning of a choice's text.
fn submission(student: &str, answers: [&str; 2], is_right: [bool; 2]) -> GradedSubmission {
    let questions = find_lesson("pool-exhaustion").unwrap().lesson.questions;
    let grade = |index: usize, solution: &str| GradedAnswer {
        answer: answers[index].into(),
        is_correct: is_right[index],
        is_approximate: false,
        solution: solution.into(),
        measured: solution.strip_suffix(" %").map(|number| number.parse().unwrap()),
        explanation: String::new(),
        chosen: questions[index]
            .choices
            .iter()
            .find(|choice| choice.text.starts_with(answers[index]))
            .map(|choice| choice.text.clone()),
    };

    GradedSubmission {
        student: Some(student.into()),
        lesson: Some("pool-exhaustion".into()),
        grades: vec![grade(0, "0.4 %"), grade(1, "c")],
        reason: None,
        file: format!("{student}-pool-exhaustion.json"),
    }
}

fn render(submissions: &[GradedSubmission]) -> String {
    render_class_report(
        &[&find_lesson("pool-exhaustion").unwrap()],
        submissions,
        "cargo run -- lesson grade answers --html class.html",
    )
}

#[test]
fn predictions_are_counted_per_bin_and_choice() {
    let all = [
        submission("ada", ["0", "Give each kind"], [true, true]),
        submission("bob", ["98", "Give the pool"], [false, false]),
        submission("eve", ["100", "Give the pool"], [false, false]),
    ];

    let html = render(&all);
    assert!(html.contains("<b>1 of 3 correct</b>"), "{html}");
    assert!(html.contains("measured values range from 0.4 to 0.4 %"), "{html}");

    // One prediction falls in the first of ten bins, and two in the last.
    assert!(html.contains("y=\"57.0\">1</text>"), "{html}");
    assert!(html.contains("y=\"17.0\">2</text>"), "{html}");

    let counts: Vec<&str> = html.split("</svg><b>").skip(1).map(|rest| &rest[..1]).collect();
    assert_eq!(counts, ["2", "0", "1", "0"]);
}

#[test]
fn submissions_are_escaped_and_rejections_are_explained() {
    let malicious = GradedSubmission {
        student: Some("<script>alert(1)</script>".into()),
        lesson: None,
        grades: Vec::new(),
        reason: Some("invalid submission".into()),
        file: "x.json".into(),
    };

    let html = render(&[malicious]);
    assert!(!html.contains("<script"), "{html}");
    assert!(html.contains("x.json: invalid submission"), "{html}");
    assert!(html.contains("default-src 'none'"));
    assert!(!html.contains(" style=\""));
    assert!(!html.contains("http://"));
}
