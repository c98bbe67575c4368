//! Tests that the largest integers in a scenario or recording never cause a panic.

use schism_checks::CheckName;
use schism_kv::{DUAL_PRIMARY, RAFT};
use schism_run::{RunOptions, execute, generate};
use schism_scenario::RunInput;

const EXTREMES: [&str; 4] = [
    "4294967295",
    "9223372036854775807",
    "18446744073709551615",
    "-9223372036854775808",
];

/// Identifies the lines that may hold any number, because the number is an identifier, is only compared, or saturates.
const UNBOUNDED: [&str; 6] = [
    "seed = ",
    "disk_bytes = ",
    "offset_ms = ",
    "\"put k1=",
    "\"cas k1 ",
    "[\"",
];

#[test]
fn every_number_is_bounded_or_harmless() {
    let scenario = include_str!("scenario_errors/every_number.toml");
    let recording = include_str!("scenario_errors/every_number_recording.toml");

    let rejected = count_rejected_extremes(scenario) + count_rejected_extremes(recording);
    assert!(rejected > 500, "{rejected}");
}

fn is_digit(character: char) -> bool {
    character.is_ascii_digit()
}

/// Returns the text before and after each number in `text`.
fn split_around_numbers(text: &str) -> Vec<(&str, &str)> {
    let mut splits = Vec::new();
    for (offset, _) in text.match_indices(is_digit) {
        let (before, rest) = text.split_at(offset);
        let is_first_digit = !before.ends_with(is_digit);
        if is_first_digit {
            splits.push((before, rest.trim_start_matches(is_digit)));
        }
    }
    splits
}

/// Replaces each number in the canonical form of `file` with each extreme value, and counts the rejected results. Any
/// other result must have changed an unbounded field, and must run without a panic.
fn count_rejected_extremes(file: &str) -> usize {
    let text = RunInput::parse("valid", file, None).unwrap().to_toml();

    let mut rejected = 0;
    for (before, after) in split_around_numbers(&text) {
        let line_prefix = before.lines().next_back().unwrap();
        // The digits after the point in `at_least` or `at_most` are not an integer.
        let is_fraction = line_prefix.starts_with("at_") && line_prefix.ends_with('.');
        if is_fraction {
            continue;
        }

        for extreme in EXTREMES {
            let Ok(input) = RunInput::parse("changed", &[before, extreme, after].concat(), None) else {
                rejected += 1;
                continue;
            };
            assert!(
                UNBOUNDED.iter().any(|allowed| line_prefix.contains(allowed)),
                "`{line_prefix}{extreme}` should be rejected"
            );
            assert_runs_without_panic(&input, &format!("{line_prefix}{extreme}"));
        }
    }
    rejected
}

fn assert_runs_without_panic(input: &RunInput, changed_line: &str) {
    let seed = input.recording().map_or(7, |recording| recording.spec.seed);
    for system in [RAFT, DUAL_PRIMARY] {
        let spec = generate(input.clone(), system, seed).unwrap();
        let outcome = execute(&spec, system, &RunOptions::default()).unwrap().outcome;
        assert!(
            !outcome.violates(CheckName::Panic),
            "`{changed_line}`: {:?}",
            outcome.violations
        );
    }
}
