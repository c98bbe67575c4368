//! Tests of the report of one run.

use crate::fixtures::failing_run;
use schism_commands::report::{Report, RunReport};
use schism_report::TerminalStyle;
use schism_run::RunCounters;

#[test]
fn violation_is_reported_with_evidence() {
    let run = failing_run();
    let text = RunReport(&run).to_text(TerminalStyle::PLAIN);

    assert!(text.contains(&run.outcome.digest.to_string()), "{text}");
    assert!(text.lines().all(|line| line.len() <= 80), "{text}");
    snapbox::assert_data_eq!(text, snapbox::file!["snapshots/outcome.txt"]);
}

#[test]
fn rows_of_zeros_are_omitted() {
    let mut run = failing_run();
    run.outcome.counters = RunCounters::default();
    run.outcome.lost_acked_writes = 0;
    run.outcome.conflicting_acks = 0;

    let text = RunReport(&run).to_text(TerminalStyle::PLAIN);
    for row in ["messages", "faults", "writes"] {
        assert!(!text.contains(&format!("\n  {row} ")), "{text}");
    }
}
