//! Tests of how a lesson's claims and diagrams are printed.

use schism_lesson_models::predictions::CheckedClaim;
use schism_lessons::lessons::find_lesson;
use schism_lessons::report::terminal_text::{format_claims, format_diagram};
use schism_report::terminal_style::{LINE_WIDTH, TerminalStyle};

const HOLDS: bool = true;
const FAILS: bool = false;

fn claim(name: &str, measured: Option<f64>, holds: bool) -> CheckedClaim {
    CheckedClaim {
        name: name.into(),
        statement: None,
        variant: "immediate".into(),
        predicted: 210.0,
        measured,
        unit: "tries".into(),
        tolerance: 31.5,
        holds,
        rationale: String::new(),
    }
}

#[test]
fn claims_fit_terminal_and_mark_failures() {
    let file = find_lesson("retry-storm").unwrap();
    let long = "a claim whose name is so long that it does not fit into its column at all";
    // Each claim predicts 210 tries, with a tolerance of 31.5.
    let all = [
        claim("queue", Some(209.6), HOLDS),
        claim(long, Some(1.234), FAILS),
        claim("never seen", None, FAILS),
    ];

    let text = format_claims(&file, &all, TerminalStyle::PLAIN);
    for expected in [
        "210 tries    210 tries   31.5 tries  yes",
        "1.23 tries   31.5 tries  NO",
        "none",
        "1 of 3 claims hold",
    ] {
        assert!(text.contains(expected), "{expected} in:\n{text}");
    }
    for line in text.lines() {
        assert!(line.len() <= LINE_WIDTH, "{text}");
        assert_eq!(line, line.trim_end(), "{text}");
    }
}

#[test]
fn diagram_follows_the_parameters() {
    let model = find_lesson("split-brain").unwrap().model;
    let diagrams = model
        .with_parameters(&"east = 2\nwest = 3".parse().unwrap())
        .unwrap()
        .diagrams();
    let text = format_diagram(&diagrams[0]);
    assert!(
        text.ends_with("n4 the standby of dual-primary:\n  west [n1 n2 n3] --- link down --- east [n4 n5]"),
        "{text}"
    );
}
