//! Tests that the largest integers in a scenario or recording never cause a panic.

use schism_core::check::CheckName;
use schism_core::run::{RunOptions, run};
use schism_core::scenario::Scenario;
use schism_kv::{DUAL_PRIMARY, RAFT};

const EXTREMES: [&str; 4] = ["4294967295", "9223372036854775807", "18446744073709551615", "-9223372036854775808"];

/// Identifies the lines that may hold any number, because the number is an identifier, is only compared, or saturates.
const UNBOUNDED: [&str; 6] = ["seed = ", "disk_bytes = ", "offset_ms = ", "\"put k1=", "\"cas k1 ", "[\""];

/// Replaces each number in turn. The result must be rejected, or else run.
#[test]
fn every_number_is_bounded_or_harmless() {
    let text = Scenario::parse("valid", include_str!("scenario_errors/every_number.toml")).unwrap().to_toml();
    let is_digit = |character: char| character.is_ascii_digit();
    let mut rejected = 0;
    for (start, _) in text.match_indices(is_digit).filter(|(start, _)| !text[..*start].ends_with(is_digit)) {
        let (before, after) = (&text[..start], text[start..].trim_start_matches(is_digit));
        let line = before.lines().next_back().unwrap();
        // The digits after the point of a fraction are not an integer.
        for extreme in EXTREMES.iter().filter(|_| !(line.starts_with("at_") && line.ends_with('.'))) {
            let Ok(scenario) = Scenario::parse("changed", &[before, extreme, after].concat()) else {
                rejected += 1;
                continue;
            };
            assert!(UNBOUNDED.iter().any(|allowed| line.contains(allowed)), "`{line}{extreme}` should be rejected");
            let seed = scenario.explicit.as_ref().unwrap().seed;
            for system in [RAFT, DUAL_PRIMARY] {
                let outcome = run(&scenario, system, seed, &RunOptions::default()).unwrap().outcome;
                assert!(!outcome.violates(CheckName::Panic), "`{line}{extreme}`: {:?}", outcome.violations);
            }
        }
    }
    assert!(rejected > 400, "{rejected}");
}
