//! A failing run becomes small, stays failing, and replays from its file in a fresh process.

use super::folder::{Folder, Ran};
use super::transcript::assert_transcript;

const RECORDED: &str = "target/schism/small-dual-primary-3";
const SHRUNK: &str = "target/schism/small-dual-primary-3-shrunk";

fn shrink(folder: &Folder, arguments: &str) -> Ran {
    let ran = folder.run(&format!("shrink {arguments}"));
    assert_eq!(ran.code, 0, "{}{}", ran.out, ran.err);
    ran
}

#[test]
fn a_recorded_fork_becomes_small_and_replays_identically() {
    let folder = Folder::new();
    let ran = folder.run("run small.toml --system dual-primary --seed 3");
    let recorded = folder.recorded(RECORDED);
    assert!(ran.out.contains(&format!("smaller: schism shrink {recorded}")), "{}", ran.out);
    let line = shrink(&folder, &format!("{recorded} --format json --jobs 2")).last();
    let shrunk = folder.recorded(SHRUNK);
    assert_eq!((line["kind"].as_str(), line["check"].as_str()), (Some("shrink"), Some("split_brain")));
    assert_eq!((line["file"].as_str(), line["finished"].as_bool()), (Some(&*shrunk), Some(true)));
    let after = |field: &str| line[format!("{field}_after")].as_u64().unwrap();
    assert!(after("faults") == 1 && after("message_faults") == 0 && after("operations") <= 6, "{line}");
    assert!(after("nodes") == 2 && line["nodes_before"] == 3, "{line}");
    assert_eq!(line["necessity"][0]["needed"], true, "{line}");

    let replayed = folder.run(&format!("replay {shrunk} --format json"));
    assert_eq!((replayed.code, replayed.last()["result"].as_str()), (1, Some("identical")), "{}", replayed.out);
    assert_eq!(replayed.lines()[0]["violations"][0]["check"], "split_brain");
    let trace = std::fs::metadata(folder.path(&shrunk.replace(".toml", ".trace"))).unwrap();
    assert!(trace.len() < 16_384, "{} bytes are no small sidecar", trace.len());

    // From the scenario, on another number of threads: the same file, byte by byte.
    shrink(&folder, "small.toml --system dual-primary --seed 3 --jobs 1 --out other.toml");
    assert_eq!(folder.read("other.toml"), folder.read(shrunk));
}

#[test]
fn people_are_told_what_is_left_and_what_each_part_is_needed_for() {
    let folder = Folder::new();
    assert_transcript(&folder, "shrink");
    let file = folder.read(folder.recorded(SHRUNK));
    for left in ["nemesis", "[expect", "[[faults]]", "pause"] {
        assert!(!file.contains(left), "{left} is no part of what happens: {file}");
    }
}

#[test]
fn the_exit_code_says_whether_there_was_something_to_shrink() {
    let folder = Folder::new();
    assert_transcript(&folder, "shrink-nothing");
    assert_eq!(folder.run("run small.toml --system dual-primary --seed 3").code, 1);
    let recorded = folder.recorded(RECORDED);
    assert_eq!(folder.run(&format!("shrink {recorded} --system raft")).code, 64);
    let healed = folder.read(&recorded).replace("for_ms = 2000", "for_ms = 20");
    folder.write(&recorded, &healed);
    let ran = folder.run(&format!("shrink {recorded}"));
    assert_eq!(ran.code, 70, "the very build that recorded it: {}{}", ran.out, ran.err);
    std::fs::remove_file(folder.path(&recorded.replace(".toml", ".trace"))).unwrap();
    assert_eq!(folder.run(&format!("shrink {recorded}")).code, 2);
}

#[test]
fn a_shrunk_run_is_kept_with_its_trace_and_never_in_ci() {
    let folder = Folder::new();
    let arguments = "shrink small.toml --system dual-primary --seed 3 --save";
    let output = folder.command(arguments).env("CI", "1").output().unwrap();
    assert_eq!(output.status.code(), Some(64));
    assert!(!folder.path("sims").exists());
    assert_eq!(folder.run(arguments).code, 0);
    let saved = folder.recorded("sims/regressions/small-dual-primary-3-shrunk");
    assert!(folder.path(&saved.replace(".toml", ".trace")).exists());
}
