//! Tests that output fits in 80 columns and that lines wrap only when the next word does not fit.

use super::test_dir::TestDir;

/// The commands that print lists of entries.
const LISTS: [&str; 2] = ["list --all --ascii", "list --faults --ascii"];
/// An upper bound on the width of an entry's name.
const MAX_NAME_WIDTH: usize = 40;

#[test]
fn lists_and_help_fit_in_80_columns() {
    let dir = TestDir::new();
    let commands = "list run compare present sweep fuzz replay shrink check export doctor";
    let mut all = LISTS.map(String::from).to_vec();
    all.push("--help".into());
    all.extend(commands.split(' ').map(|command| format!("{command} --help")));

    for command in all {
        let output = dir.run_expecting(0, &command);
        for line in output.out.lines() {
            assert!(line.chars().count() <= 80, "{command}: `{line}`");
        }
    }
}

#[test]
fn list_entries_wrap_only_when_necessary() {
    let dir = TestDir::new();
    for command in LISTS {
        let out = dir.run(command).out;
        for (previous, line) in out.lines().zip(out.lines().skip(1)) {
            let indent = line.len() - line.trim_start().len();
            // An entry is indented by at most two columns, and its continuation by more.
            if !(3..MAX_NAME_WIDTH).contains(&indent) {
                continue;
            }

            let next = line.split_whitespace().next().unwrap();
            assert!(
                previous.len() + 1 + next.len() > 80,
                "{command}: `{next}` would fit on the previous line in\n{previous}\n{line}"
            );
        }
    }
}

#[test]
fn every_fault_kind_is_listed() {
    let out = TestDir::new().run("list --faults").out;
    for name in schism_faults::kinds::FaultKind::NAMES {
        assert!(
            out.lines().any(|line| line.starts_with(name)),
            "{name} is missing from\n{out}"
        );
    }
}
