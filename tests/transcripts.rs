//! Tests that the transcripts in the README and the teacher's guide match the commands' output.

use std::path::Path;
use std::process::Command;

/// Each page, and the command whose output it shows, without `cargo run -- `.
const TRANSCRIPTS: [(&str, &str); 2] = [
    ("README.md", "compare split-brain --seed 7"),
    ("docs/guides/teach.md", "partitions"),
];
/// The maximum length of a transcript, in lines.
const MAX_LINES: usize = 36;

/// A page, divided at the start and the end of a transcript.
struct PageParts<'a> {
    before: &'a str,
    shown: &'a str,
    after: &'a str,
}

fn split<'a>(text: &'a str, command: &str) -> PageParts<'a> {
    let start = format!("```console\n$ cargo run -- {command}\n");
    let body_start = text.find(&start).expect("the page should show the command") + start.len();
    let end = body_start + text[body_start..].find("```").unwrap();

    PageParts {
        before: &text[..body_start],
        shown: &text[body_start..end],
        after: &text[end..],
    }
}

#[test]
fn transcripts_are_up_to_date() {
    for (page, command) in TRANSCRIPTS {
        check_transcript(page, command);
    }
}

/// Asserts that `page` shows what `command` prints. With `BLESS` set, and outside CI, updates the page instead.
fn check_transcript(page: &str, command: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(page);
    let text = std::fs::read_to_string(&path).unwrap().replace("\r\n", "\n");
    let PageParts { before, shown, after } = split(&text, command);

    let mut process = Command::new(env!("CARGO_BIN_EXE_schism-kv"));
    let output = process.args(command.split(' ')).arg("--ascii").output().unwrap();
    let printed = String::from_utf8(output.stdout).unwrap();
    assert!(
        printed.lines().count() <= MAX_LINES,
        "`cargo run -- {command}` prints too much for {page}:\n{printed}"
    );

    if shown == printed {
        return;
    }
    if std::env::var_os("BLESS").is_some() && std::env::var_os("CI").is_none() {
        std::fs::write(&path, format!("{before}{printed}{after}")).unwrap();
        return;
    }

    panic!(
        "`cargo run -- {command}` no longer prints what {page} shows:\n{}\
         If `cargo test --test stores` passes and the change is intended, run: BLESS=1 cargo test --test transcripts",
        changed_lines(shown, &printed)
    );
}

/// Formats the lines that differ, as in a diff.
fn changed_lines(old: &str, new: &str) -> String {
    let old_lines = old.lines().chain(["(end)"]);
    let new_lines = new.lines().chain(["(end)"]);
    old_lines
        .zip(new_lines)
        .filter(|(old, new)| old != new)
        .map(|(old, new)| format!("- {old}\n+ {new}\n"))
        .collect()
}
