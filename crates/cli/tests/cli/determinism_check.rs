//! Tests that `--check-determinism` repeats a run under every condition.

use super::test_dir::TestDir;

#[test]
fn systems_are_deterministic_under_every_condition() {
    let dir = TestDir::new();
    for (system, code) in [("raft", 0), ("dual-primary", 1), ("raft-rs", 0), ("omnipaxos", 0)] {
        let output = dir.run_expecting(
            code,
            &format!("run brief.toml --system {system} --check-determinism --no-record --format json"),
        );
        let lines = output.lines();
        let conditions = lines.iter().filter(|line| line["kind"] == "determinism");
        let conditions: Vec<_> = conditions
            .map(|line| (line["circumstance"].as_str(), &line["identical"]))
            .collect();
        for expected in ["in a fresh process", "from its recording"] {
            assert!(
                conditions.iter().any(|(name, _)| *name == Some(expected)),
                "{conditions:?}"
            );
        }
        assert!(
            conditions.len() >= 4 && conditions.iter().all(|(_, same)| **same == true),
            "{conditions:?}"
        );
    }
}
