//! Output for a terminal of 80 columns: no line is longer, and a line ends only where the next word has no room.

use super::folder::Folder;

/// The commands that print lists of entries.
const LISTS: [&str; 2] = ["list --ascii", "list --faults --ascii"];
/// The longest entry's name, and some.
const NAME: usize = 40;

#[test]
fn no_line_of_a_list_or_a_help_is_longer_than_80_columns() {
    let folder = Folder::new();
    let commands = "list run compare sweep replay shrink check export";
    let helps = commands.split(' ').map(|command| format!("{command} --help"));
    let all = LISTS.map(String::from).into_iter().chain(["--help".into()]).chain(helps);
    for command in all {
        let ran = folder.run(&command);
        assert_eq!(ran.code, 0, "{command}: {}", ran.err);
        for line in ran.out.lines() {
            assert!(line.chars().count() <= 80, "{command}: `{line}`");
        }
    }
}

#[test]
fn an_entry_of_a_list_goes_on_as_long_as_the_next_word_has_room() {
    let folder = Folder::new();
    for command in LISTS {
        let out = folder.run(command).out;
        let lines: Vec<&str> = out.lines().collect();
        for pair in lines.windows(2) {
            let indent = pair[1].len() - pair[1].trim_start().len();
            // A command to paste has a line of its own.
            if !(1..NAME).contains(&indent) || pair[1].contains("cargo install") {
                continue;
            }
            let next = pair[1].split_whitespace().next().unwrap();
            assert!(pair[0].len() + 1 + next.len() > 80, "{command}: `{next}` has room in\n{}\n{}", pair[0], pair[1]);
        }
    }
}

#[test]
fn every_fault_kind_is_listed() {
    let out = Folder::new().run("list --faults").out;
    for name in schism::fault::kinds::FaultKind::NAMES {
        assert!(out.lines().any(|line| line.starts_with(name)), "{name} is missing from\n{out}");
    }
}
