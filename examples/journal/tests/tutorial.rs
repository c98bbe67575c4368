//! Checks the tutorial by running its commands, comparing their output and matching its excerpts against the source
//! files. `BLESS=1 cargo test --test tutorial` updates the output.

use std::path::{Path, PathBuf};
use std::process::Command;

/// The files that the tutorial and its reference page quote, relative to `examples/`.
const QUOTED_FILES: [&str; 3] = [
    "journal/tests/chaos.rs",
    "quorum-kv/tests/chaos.rs",
    "../crates/system-tests/tests/nodes/test_attribute.rs",
];

/// Replaces the digest at the end of a recording's name, which changes whenever any event does.
const PLACEHOLDER_DIGEST: &str = "0a1b2c3d";

fn tutorial_path() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/guides/test-a-service.md")
}

/// Returns a shell that will run `command` in this package's directory.
fn shell(command: &str) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-c", command]).current_dir(env!("CARGO_MANIFEST_DIR"));
    shell
}

/// Runs a shell command in this package's directory and returns its standard output.
fn run(command: &str) -> String {
    let mut shell = shell(command);
    for variable in [
        "CI",
        "SCHISM_SEED",
        "SCHISM_SEEDS",
        "SCHISM_JOBS",
        "SCHISM_REPLAY",
        "SCHISM_SAVE",
        "NEXTEST",
    ] {
        shell.env_remove(variable);
    }
    // Shrink again instead of reusing the result of an earlier run.
    shell.env("SCHISM_SHRINK", "8000");

    let output = shell.output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(
        !text.is_empty(),
        "`{command}` printed nothing: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    text
}

/// Normalizes the parts of the output that vary between runs, such as libtest's warning about slow tests.
fn normalize(output: &str) -> String {
    let target_dir = Path::new(env!("CARGO_TARGET_TMPDIR"))
        .parent()
        .unwrap()
        .display()
        .to_string();

    let mut lines = Vec::new();
    for line in output.lines() {
        if line.contains(" has been running for over ") {
            continue;
        }

        let mut line = line.replace(&target_dir, "target");
        // The name of a shrunk recording contains a digest.
        if let Some(at) = line.find("-shrunk-") {
            let start = at + "-shrunk-".len();
            line.replace_range(start..start + PLACEHOLDER_DIGEST.len(), PLACEHOLDER_DIGEST);
        }
        if let Some(at) = line.find("finished in ") {
            line.replace_range(at.., "finished in 0.00s");
        }
        lines.push(line);
    }

    lines.join("\n").trim().to_owned()
}

/// Returns the byte range of each fenced code block in the given language.
fn code_blocks(text: &str, language: &str) -> Vec<std::ops::Range<usize>> {
    let fence = format!("```{language}\n");
    let mut found = Vec::new();
    let mut from = 0;
    while let Some(offset) = text[from..].find(&fence) {
        let start = from + offset + fence.len();
        let end = start + text[start..].find("```").expect("unterminated code block");
        found.push(start..end);
        from = end;
    }
    found
}

#[test]
fn tutorial_shows_the_actual_command_output() {
    let text = std::fs::read_to_string(tutorial_path()).unwrap();
    let consoles = code_blocks(&text, "console");
    assert!(consoles.len() >= 3);

    // Replace from the end so that the earlier ranges stay valid.
    let mut updated = text.clone();
    for block in consoles.into_iter().rev() {
        let first_line = text[block.clone()].lines().next().unwrap();
        let command = first_line.strip_prefix("$ ").unwrap();
        let output = normalize(&run(command));
        updated.replace_range(block, &format!("$ {command}\n{output}\n"));
    }

    // Only the intentionally failing test may fail.
    for block in code_blocks(&updated, "console") {
        let console = &updated[block];
        let is_meant_to_fail = console.contains("kept_in_memory failed");
        assert_eq!(console.contains("FAILED"), is_meant_to_fail, "{console}");
    }

    if std::env::var_os("BLESS").is_some() {
        std::fs::write(tutorial_path(), updated).unwrap();
    } else {
        assert!(
            updated == text,
            "the tutorial differs from the output of its commands; BLESS=1 would write:\n{updated}"
        );
    }
}

#[test]
fn tutorial_excerpts_match_the_source() {
    let reference = include_str!("../../../docs/reference/rust-tests.md");
    // The code in the last section is not quoted from a test.
    let (reference, _) = reference.split_once("## openraft applications").unwrap();
    let text = std::fs::read_to_string(tutorial_path()).unwrap() + reference;

    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let sources = QUOTED_FILES.map(|name| std::fs::read_to_string(examples.join(name)).unwrap());

    let quotes = code_blocks(&text, "rust");
    assert!(quotes.len() >= 7);

    for quote in quotes {
        let quote = &text[quote];
        assert!(
            sources.iter().any(|source| source.contains(quote)),
            "this excerpt is not part of any test:\n{quote}"
        );
    }
}

/// Returns the lines that libtest captured from a failing test.
fn captured_lines(output: &str) -> Vec<&str> {
    let (_, rest) = output
        .split_once("stdout ----\n")
        .unwrap_or_else(|| panic!("nothing failed: {output}"));
    rest.lines().take_while(|line| !line.is_empty()).collect()
}

#[test]
fn failure_report_fits_on_a_screen_and_is_reproducible() {
    let output = run("cargo test --test chaos -- --ignored");
    let lines = captured_lines(&output);
    assert!(lines.len() <= 15, "{lines:#?}");
    assert!(lines[0].contains("linearizability"), "{lines:#?}");

    for label in ["reproduce:", "minimized:"] {
        let command = lines
            .iter()
            .find_map(|line| line.strip_prefix(label))
            .unwrap_or_else(|| panic!("{lines:#?}"));
        let again = run(command);
        assert!(captured_lines(&again)[0].contains("linearizability"), "{again}");
    }
}

#[test]
#[ignore = "needs cargo-nextest"]
fn reproduce_command_uses_nextest_under_nextest() {
    let run_failing = |command: &str| {
        let output = shell(command).output().unwrap();
        assert!(!output.status.success(), "{command} passed unexpectedly");
        String::from_utf8_lossy(&output.stderr).into_owned()
    };

    let first = run_failing("cargo nextest run --test chaos --run-ignored only");
    let command = first
        .lines()
        .find_map(|line| line.trim().strip_prefix("reproduce:"))
        .unwrap_or_else(|| panic!("{first}"));
    assert!(command.contains("cargo nextest run -p journal"), "{command}");

    let again = run_failing(command);
    assert!(again.contains("kept_in_memory failed with seed"));
}
