//! Tests that no command overwrites one of its inputs, or one of its outputs with another.

use super::test_dir::TestDir;
use crate::exit;

#[test]
fn no_output_option_overwrites_an_input_or_another_output() {
    let dir = TestDir::new();
    dir.run_expecting(exit::VIOLATION, "run small.toml --system dual-primary --out r.toml");
    dir.run_expecting(exit::OK, "sweep small.toml --seeds 1 --out log.jsonl");
    dir.run_expecting(exit::OK, "export r.toml --to json --out history.jsonl");

    // Each recording has a trace beside it, with the extension `.trace`, which counts as an input or output too.
    for arguments in [
        "run small.toml --html small.toml",
        "run small.toml --out small.toml",
        "run small.toml --out new --html new",
        "run r.toml --html r.trace",
        "replay r.toml --html r.toml",
        "compare small.toml --html small.toml",
        "sweep small.toml --out small.toml",
        "sweep small.toml --markdown small.toml",
        "sweep small.toml --seeds 2 --out log.jsonl --resume --junit log.jsonl",
        "sweep merge log.jsonl --junit log.jsonl",
        "sweep merge log.jsonl --out log.jsonl",
        "sweep merge log.jsonl --junit new --markdown new",
        "shrink r.toml --out r.toml",
        "shrink r.toml --out r.shrunk",
        "shrink r.toml --out new.trace",
        "check history.jsonl --svg history.jsonl",
        "export history.jsonl --to jepsen --out history.jsonl",
        "export r.toml --to jepsen --out r.trace",
    ] {
        dir.assert_overwrite_is_refused(arguments);
    }
}

#[test]
fn compare_does_not_overwrite_the_recordings_in_its_output_directory() {
    let dir = TestDir::new();
    let compare = "compare small.toml --out recordings";
    dir.run(compare);

    let mut files = std::fs::read_dir(dir.path("recordings"))
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let recording = files
        .find(|path| path.extension().is_some_and(|extension| extension == "toml"))
        .unwrap();
    dir.run_expecting(exit::USAGE, &format!("{compare} --html {}", recording.display()));
}

#[cfg(unix)]
#[test]
fn files_are_recognized_through_links_and_other_spellings() {
    let dir = TestDir::new();
    dir.write(
        "h.edn",
        "{:process 0 :type :invoke :f :read}\n{:process 0 :type :ok :f :read :value nil}\n",
    );
    std::fs::hard_link(dir.path("h.edn"), dir.path("hard")).unwrap();
    for (target, link) in [
        ("h.edn", "soft"),
        (".", "here"),
        ("new", "dangling"),
        ("loop/loop", "loop"),
    ] {
        std::os::unix::fs::symlink(target, dir.path(link)).unwrap();
    }

    let absolute = dir.path("h.edn").display().to_string();
    for name in ["./h.edn", &absolute, "hard", "soft", "here/h.edn"] {
        dir.assert_overwrite_is_refused(&format!("check h.edn --svg {name}"));
        dir.assert_overwrite_is_refused(&format!("check {name} --svg h.edn"));
    }
    dir.assert_overwrite_is_refused("check h.edn --svg new/../h.edn");

    // These all name `new`, which does not exist yet.
    for name in ["here/new", "dangling", "other/../new"] {
        dir.assert_overwrite_is_refused(&format!("sweep split-brain --out {name} --junit new"));
    }

    let from_stdin = dir
        .command("check - --svg h.edn")
        .stdin(std::fs::File::open(dir.path("h.edn")).unwrap())
        .output();
    assert_eq!(from_stdin.unwrap().status.code(), Some(exit::USAGE));

    // A link that cannot be resolved passes the guard, and writing to it fails.
    dir.run_expecting(exit::HARNESS, "check h.edn --svg loop");
}

#[cfg(unix)]
#[test]
fn earlier_outputs_and_devices_may_be_overwritten() {
    let dir = TestDir::new();
    dir.write("old.html", "from an earlier run");
    for html in ["old.html", "/dev/null"] {
        dir.run_expecting(exit::OK, &format!("run small.toml --out /dev/null --html {html}"));
    }
}
