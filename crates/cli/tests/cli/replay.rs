//! A recorded run replays, and the command reports what has changed.

use super::folder::{BRIEF, Folder, Ran};
#[cfg(unix)]
use std::process::Command;

const RECORDED: &str = "kept.toml";

/// A folder on which a violation has been recorded, its trace beside it.
fn recorded() -> Folder {
    let folder = Folder::new();
    let ran = folder.run("run brief.toml --system dual-primary --seed 3");
    assert_eq!(ran.code, 1, "{}{}", ran.out, ran.err);
    let file = folder.recorded("target/schism/brief-dual-primary-3");
    assert!(ran.out.contains(&format!("schism replay {file}")), "{}", ran.out);
    std::fs::rename(folder.path(&file), folder.path(RECORDED)).unwrap();
    std::fs::rename(folder.path(&file.replace(".toml", ".trace")), folder.path("kept.trace")).unwrap();
    folder
}

fn replay(folder: &Folder) -> (Ran, String) {
    let ran = folder.run(&format!("replay {RECORDED} --format json"));
    let result = ran.last()["result"].as_str().unwrap().to_string();
    (ran, result)
}

#[test]
fn an_untouched_recording_is_identical() {
    let (ran, result) = replay(&recorded());
    assert_eq!((ran.code, result.as_str()), (1, "identical"), "{}", ran.out);
}

#[test]
fn whoever_runs_a_recorded_run_sees_it_again() {
    let folder = recorded();
    let replayed = folder.run(&format!("replay {RECORDED} --timeline"));
    assert!(replayed.code == 1 && replayed.out.contains("\ntime  "), "{}", replayed.out);
    // A variable that stands for all commands changes nothing of it.
    let run = folder.command(&format!("run {RECORDED} --timeline")).env("SCHISM_SEED", "5").output().unwrap();
    assert_eq!(Ran::from(run).out, replayed.out);
    let shown = folder.run(&format!("replay {RECORDED} --html page.html --check-determinism"));
    assert!(shown.code == 1 && shown.out.contains("same digest in a fresh process"), "{}", shown.out);
    assert!(folder.read("page.html").contains("schism replay kept.toml"));
    assert!(!folder.path("target/schism").read_dir().unwrap().any(|_| true), "what is in a file is not recorded again");
    // With another system or seed it is another run, and says so.
    let other = folder.run(&format!("run {RECORDED} --system raft --seed 4"));
    assert_eq!(other.code, 0, "{}", other.err);
    let was = "passes now: recorded was linearizability, lost_write, split_brain with dual-primary, seed 3, on turmoil";
    assert!(other.out.ends_with(&format!("{was}\n")), "{}", other.out);
    let compared = folder.run(&format!("compare {RECORDED} --format json"));
    assert_eq!(compared.last()["seed"], 3, "every command takes the recorded seed");
}

#[test]
fn two_runs_of_one_name_and_seed_are_two_files() {
    let folder = Folder::new();
    folder.write("other.toml", &BRIEF.replace("operations = 240", "operations = 200"));
    for scenario in ["brief.toml", "other.toml", "brief.toml"] {
        assert_eq!(folder.run(&format!("run {scenario} --system dual-primary")).code, 1);
    }
    let sweep = folder.run("sweep other.toml --system dual-primary --seeds 1");
    let ran = folder.run("replay target/schism --format json");
    assert_eq!((ran.code, ran.last()["identical"].as_u64()), (0, Some(2)), "{}{}", sweep.out, ran.out);
}

#[test]
fn a_pass_replays_to_zero() {
    let folder = Folder::new();
    assert_eq!(folder.run("run brief.toml --seed 3 --out pass.toml").code, 0);
    let ran = folder.run("replay pass.toml");
    assert_eq!(ran.code, 0, "{}{}", ran.out, ran.err);
    assert!(ran.out.contains("identical"), "{}", ran.out);
}

/// Moves the schedule: the cut now lasts `ms`.
fn with_a_cut_of(folder: &Folder, ms: u64) {
    let text = folder.read(RECORDED);
    // The schedule is between its name and the script.
    let at = text.find("schedule = [").unwrap();
    let (before, explicit) = text.split_at(at);
    let changed = explicit.replacen("3000, for_ms = 3000", &format!("3000, for_ms = {ms}"), 1);
    let changed = changed.replacen("for_ms = 3000", &format!("for_ms = {ms}"), 1);
    assert_ne!(changed, explicit, "{}", explicit.lines().take(4).collect::<String>());
    folder.write(RECORDED, &format!("{before}{changed}"));
}

#[test]
fn a_recording_whose_events_differ_has_diverged_and_the_event_is_named() {
    let folder = recorded();
    with_a_cut_of(&folder, 2990);
    let (ran, result) = replay(&folder);
    assert_eq!((ran.code, result.as_str()), (1, "diverged"), "{}", ran.out);
    let event = ran.last()["first_diverging_event"].as_str().unwrap().to_string();
    assert!(event.starts_with("event ") && event.contains(" was `") && event.contains("` and is `"), "{event}");
    let ran = folder.run(&format!("replay {RECORDED}"));
    let said = ran.out.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(said.contains(&event.split_whitespace().collect::<Vec<_>>().join(" ")), "{}", ran.out);
    std::fs::remove_file(folder.path("kept.trace")).unwrap();
    let (ran, result) = replay(&folder);
    assert_eq!((ran.code, result.as_str()), (1, "diverged"));
    assert!(ran.last()["first_diverging_event"].is_null());
}

#[test]
fn a_tampered_trace_shows_both_events_and_a_broken_one_is_refused() {
    let folder = recorded();
    // A trace of another seed beside this recording, and a digest that no run has.
    assert_eq!(folder.run("run brief.toml --system dual-primary --seed 4").code, 1);
    let other = folder.recorded("target/schism/brief-dual-primary-4").replace(".toml", ".trace");
    std::fs::copy(folder.path(&other), folder.path("kept.trace")).unwrap();
    let text = folder.read(RECORDED);
    let digest = text.split("digest = \"").nth(1).unwrap().split('"').next().unwrap();
    folder.write(RECORDED, &text.replace(digest, &"0".repeat(32)));
    let event = replay(&folder).0.last()["first_diverging_event"].as_str().unwrap().to_string();
    let (was, is) = event.split_once("` and is `").unwrap_or_else(|| panic!("both runs in {event}"));
    let was = was.split_once(" was `").unwrap().1;
    assert!(was.contains(" s ") && is.contains(" s ") && was != is.trim_end_matches('`'), "{event}");

    std::fs::write(folder.path("kept.trace"), b"schism-trace 3\nnothing").unwrap();
    let ran = folder.run(&format!("replay {RECORDED}"));
    assert_eq!(ran.code, 65);
    assert!(ran.err.contains("kept.trace") && ran.err.contains("remove it"), "{}", ran.err);
}

#[test]
fn a_violation_that_is_gone_passes_unless_the_same_build_recorded_it() {
    let folder = recorded();
    with_a_cut_of(&folder, 100);
    let (ran, result) = replay(&folder);
    assert_eq!((ran.code, result.as_str()), (70, "passes"), "the same build gives another verdict: {}", ran.out);
    std::fs::remove_file(folder.path("kept.trace")).unwrap();
    let (ran, result) = replay(&folder);
    assert_eq!((ran.code, result.as_str()), (0, "passes"), "{}", ran.out);
}

#[test]
fn other_checks_than_recorded_are_a_different_violation() {
    let folder = recorded();
    let text = folder.read(RECORDED);
    let (before, explicit) = text.split_at(text.find("[explicit]").unwrap());
    let other = explicit.replacen("\"split_brain\"", "\"election_safety\"", 1);
    assert_ne!(other, explicit);
    let other = format!("{before}{other}");
    let digest = text.split("digest = \"").nth(1).unwrap().split('"').next().unwrap();
    folder.write(RECORDED, &other.replace(digest, &"0".repeat(32)));
    std::fs::remove_file(folder.path("kept.trace")).unwrap();
    let (ran, result) = replay(&folder);
    assert_eq!((ran.code, result.as_str()), (1, "different_violation"), "{}", ran.out);
}

#[test]
fn an_unknown_version_is_refused_and_named() {
    let folder = recorded();
    folder.write(RECORDED, &folder.read(RECORDED).replacen("version = 1", "version = 2", 1));
    let ran = folder.run(&format!("replay {RECORDED}"));
    assert_eq!(ran.code, 65);
    assert!(ran.err.contains("version"), "{}", ran.err);
}

/// The line in the document finds the commit that broke a run, and skips one that does not build or cannot judge it.
#[cfg(unix)]
#[test]
fn git_bisect_takes_the_exit_codes_of_replay() {
    let folder = recorded();
    let run = |program: &str, arguments: &[&str]| {
        let done = Command::new(program).current_dir(folder.path(".")).args(arguments).output().unwrap();
        let text = String::from_utf8_lossy(&done.stdout).into_owned();
        assert!(done.status.success(), "{program} {arguments:?}: {text}{}", String::from_utf8_lossy(&done.stderr));
        text
    };
    run("git", &["init", "--quiet"]);
    run("git", &["config", "user.name", "a"]);
    run("git", &["config", "user.email", "a@example.org"]);
    let schism = env!("CARGO_BIN_EXE_schism");
    let bodies =
        ["--system raft", "--system raft", "--check-steps x", "--system dual-primary", "--system dual-primary"];
    for (number, arguments) in bodies.iter().enumerate() {
        folder.write("schism", &format!("#!/bin/sh\n# {number}\nexec '{schism}' \"$@\" {arguments}\n"));
        run("chmod", &["+x", "schism"]);
        run("git", &["add", "schism"]);
        run("git", &["commit", "--quiet", "-m", &format!("commit {number}")]);
    }
    let doc = include_str!("../../../../docs/COMMANDS.md");
    let line = doc.lines().find(|line| line.contains("git bisect run")).unwrap().trim();
    let line = line.replace("cargo build --locked", "true").replace("target/debug/schism", "./schism");
    run("git", &["bisect", "start", "HEAD", "HEAD~4"]);
    let said = run("sh", &["-c", &format!("{} || true", line.replace("FILE", RECORDED))]);
    // The one that says nothing lies between the last good and the first bad one.
    assert!(said.contains("commit 3") || said.contains("only 'skip'ped commits left"), "{said}");
    assert!(!said.contains("commit 1 is the first bad"), "{said}");
}
