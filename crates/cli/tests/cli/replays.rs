//! Folders of recorded runs: which still end as recorded.

use super::folder::{Folder, Ran};
use super::transcript::assert_transcript;

const KEPT: &str = "sims/regressions/small-dual-primary-3";

/// A folder with one kept run, and files that have diverged, changed and become unreadable.
fn kept() -> (Folder, String) {
    let folder = Folder::new();
    assert_eq!(folder.run("run small.toml --system dual-primary --seed 3 --save").code, 1);
    let kept = folder.recorded(KEPT);
    let text = folder.read(&kept);
    // The digest of another build.
    let digest = text.split("digest = \"").nth(1).unwrap().split('"').next().unwrap().to_string();
    folder.write("sims/regressions/diverged.toml", &text.replace(&digest, &"0".repeat(32)));
    folder.write("sims/regressions/changed.toml", &text.replace("for_ms = 2000", "for_ms = 20"));
    folder.write("sims/regressions/half.toml", &text[..text.len() / 2]);
    folder.write("sims/regressions/unreadable.toml", "version = 99\n");
    (folder, kept)
}

fn results(ran: &Ran) -> Vec<(String, String)> {
    let lines = ran.lines();
    let lines = lines.iter().filter(|line| line["kind"] == "replay");
    let text = |value: &serde_json::Value| value.as_str().unwrap().rsplit('/').next().unwrap().to_string();
    lines.map(|line| (text(&line["file"]), text(&line["result"]))).collect()
}

#[test]
fn each_run_of_a_folder_is_identical_or_has_diverged_changed_or_become_unreadable() {
    let (folder, kept) = kept();
    let ran = folder.run("replay sims/regressions --format json");
    assert_eq!(ran.code, 1, "{}{}", ran.out, ran.err);
    let expected = [
        ("changed.toml", "passes"),
        ("diverged.toml", "diverged"),
        ("half.toml", "unreadable"),
        (kept.rsplit('/').next().unwrap(), "identical"),
        ("unreadable.toml", "unreadable"),
    ];
    assert_eq!(results(&ran), expected.map(|(file, result)| (file.to_string(), result.to_string())));
    let summary = ran.last();
    assert_eq!((summary["kind"].as_str(), summary["files"].as_u64()), (Some("replays"), Some(5)));
    assert_transcript(&folder, "replay-folder");
    // What cannot be read never counts as passed.
    let some = folder.run(&format!("replay {kept} sims/regressions/diverged.toml"));
    assert_eq!(some.code, 0, "{}{}", some.out, some.err);
    assert_eq!(folder.run(&format!("replay {kept} sims/regressions/half.toml")).code, 65);
}

#[test]
fn a_folder_without_a_recorded_run_does_not_pass() {
    let folder = Folder::new();
    std::fs::create_dir(folder.path("empty")).unwrap();
    assert_transcript(&folder, "replay-nothing");
}

#[test]
fn only_what_has_diverged_is_refreshed_and_never_in_ci() {
    let (folder, kept) = kept();
    let changed = folder.read("sims/regressions/changed.toml");
    let output = folder.command("replay sims/regressions --refresh").env("CI", "1").output().unwrap();
    assert_eq!(output.status.code(), Some(64));
    let ran = folder.run("replay sims/regressions --refresh --format json");
    assert_eq!((ran.code, ran.last()["refreshed"].as_u64()), (1, Some(1)), "{}", ran.out);
    assert_eq!(folder.read("sims/regressions/changed.toml"), changed);
    assert_eq!(folder.read("sims/regressions/diverged.toml"), folder.read(kept));
    for file in ["changed", "half", "unreadable"] {
        std::fs::remove_file(folder.path(&format!("sims/regressions/{file}.toml"))).unwrap();
    }
    let ran = folder.run("replay sims/regressions --format json");
    assert_eq!((ran.code, ran.last()["identical"].as_u64()), (0, Some(2)), "{}", ran.out);
}

/// A kept run shows how the code behaved when it was kept: a commit that changes the behaviour must refresh it.
#[cfg(target_pointer_width = "64")]
#[test]
fn the_kept_runs_of_a_fresh_checkout_are_identical() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../sims/regressions");
    let ran = Folder::new().run(&format!("replay {folder} --format json"));
    let others: Vec<_> = results(&ran).into_iter().filter(|(_, result)| result != "identical").collect();
    assert_eq!(others, [], "mended by: cargo run -- replay sims/regressions --refresh");
    assert_eq!(ran.code, 0, "{}", ran.err);
}
