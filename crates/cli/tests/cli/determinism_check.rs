//! Tests that `--check-determinism` repeats a run under every condition.

use super::test_dir::TestDir;

#[test]
fn systems_are_deterministic_under_every_condition() {
    let dir = TestDir::new();
    for (system, code) in [("raft", 0), ("dual-primary", 1), ("raft-rs", 0)] {
        let output = dir.run_expecting(
            code,
            &format!("run brief.toml --system {system} --check-determinism --no-record --format json"),
        );
        let lines = output.lines();

        let mut conditions = Vec::new();
        for line in lines.iter().filter(|line| line["kind"] == "determinism") {
            assert_eq!(line["identical"], true, "{line}");
            conditions.push(line["circumstance"].as_str().unwrap());
        }

        assert!(conditions.len() >= 4, "{conditions:?}");
        assert!(conditions.contains(&"in a fresh process"), "{conditions:?}");
        assert!(conditions.contains(&"from its recording"), "{conditions:?}");
    }
}
