//! Tests that each lesson's chapter contains the output of a process that has no network access.

use crate::test_dir::{CommandOutput, TestDir};
use rayon::prelude::*;
use schism_lessons::lessons::case_study::all_cases;
use schism_lessons::lessons::question::find_choice_letter;
use schism_lessons::lessons::{LessonFile, builtin_lessons};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The seed of every transcript.
const SEED: u64 = 7;

/// Returns the command that shows a lesson's questions, and the command that answers them.
fn commands(file: &LessonFile) -> [String; 2] {
    let ask = format!("lesson {} --seed {SEED}", file.name);
    let answer = format!("{ask} --answer {}", file.lesson.example_answers());
    [ask, answer]
}

fn chapter(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../docs/lessons")
        .join(name)
}

/// Runs a command in a network namespace without network access. Runs it normally if user namespaces are disabled.
fn run_offline(dir: &TestDir, args: &str) -> CommandOutput {
    let unshare = |program: &OsStr| {
        let mut command = Command::new("unshare");
        command.arg("-rn").arg(program);
        command
    };
    let has_namespaces = unshare("true".as_ref()).status().is_ok_and(|status| status.success());
    if !has_namespaces {
        return dir.run(args);
    }

    let schism = dir.command(args);
    let mut command = unshare(schism.get_program());
    command
        .args(schism.get_args())
        .current_dir(schism.get_current_dir().unwrap());
    CommandOutput::from(command.output().unwrap())
}

/// Compares a chapter's transcript of `commands` with their actual output. If `BLESS` is set, updates the chapter
/// instead.
fn check_transcript(page: &str, commands: &[String], dir: &TestDir) {
    let first_command = &commands[0];
    let path = chapter(page);
    let text = std::fs::read_to_string(&path).unwrap_or_default();
    let opening = format!("```console\n$ cargo run -- {first_command}\n");
    let (before, rest) = text
        .split_once(&opening)
        .unwrap_or_else(|| panic!("{} has no transcript of `{first_command}`", path.display()));
    let (documented, after) = rest.split_once("```").unwrap();

    // The opening includes the first command, so only the others need a prompt.
    let output = |command: &String| run_offline(dir, &format!("{command} --ascii")).out;
    let mut printed = output(first_command);
    for next in &commands[1..] {
        printed += &format!("$ cargo run -- {next}\n{}", output(next));
    }
    assert!(!printed.contains(" ."), "a quantity is missing its unit in:\n{printed}");
    assert!(
        printed.lines().all(|line| line.chars().count() <= 80),
        "a line is too long in:\n{printed}"
    );

    if documented == printed {
        return;
    }

    let may_write = std::env::var_os("BLESS").is_some() && std::env::var_os("CI").is_none();
    assert!(
        may_write,
        "{} shows\n{}\nbut the command prints\n{printed}\nto update it, run:\n  BLESS=1 cargo test -p schism-cli \
         --test lessons chapters",
        path.display(),
        documented
    );
    std::fs::write(&path, format!("{before}{opening}{printed}```{after}")).unwrap();
}

#[test]
fn lesson_transcripts_are_current() {
    let dir = TestDir::checkout();
    let chapters: Vec<_> = builtin_lessons()
        .iter()
        .map(|file| (format!("{}.md", file.name), commands(file)))
        .collect();
    chapters
        .par_iter()
        .with_max_len(1)
        .for_each(|(page, commands)| check_transcript(page, commands, &dir));
}

#[test]
fn case_transcripts_are_current() {
    let dir = TestDir::checkout();
    for case in all_cases() {
        let case = case.shuffled(SEED);
        let letter = find_choice_letter(&case.causes, |cause| cause.correct);
        let cause = case.causes.iter().find(|cause| cause.correct).unwrap();
        let inquiries: Vec<String> = cause.decided_by.iter().map(usize::to_string).collect();
        let inquiries = inquiries.join(",");
        let command = format!(
            "lesson {} --seed {SEED} --ask {inquiries} --cause {letter} --fix A",
            case.name
        );
        check_transcript("cases.md", &[command], &dir);
    }
}

#[test]
fn teacher_guide_links_every_lesson() {
    let page = std::fs::read_to_string(chapter("README.md")).unwrap();
    for file in builtin_lessons() {
        assert!(
            page.contains(&format!("({}.md)", file.name)),
            "docs/lessons/README.md does not link {}",
            file.name
        );
    }
}
