//! What is said of many seeds together: signatures and the page.

use super::folder::{Folder, SMALL, missing};
use serde_json::json;

#[test]
fn seeds_that_fail_alike_are_one_line_in_every_report() {
    let folder = Folder::new();
    let sweep =
        "sweep small.toml --seeds 4 --system dual-primary --jobs 2 --out log.jsonl --signatures --shrink-budget 40";
    let ran = folder.run(&format!("{sweep} --format json --html page.html --junit a.xml --markdown a.md"));
    assert_eq!(ran.code, 1, "{}", ran.err);
    let lines = ran.lines();
    let signatures: Vec<_> = lines.iter().filter(|line| line["kind"] == "signature").collect();
    assert_eq!(signatures.len(), 1, "{}", ran.out);
    let signature = signatures[0];
    assert_eq!(missing(signature), Vec::<String>::new());
    assert_eq!((&signature["check"], &signature["seeds"]), (&json!("split_brain"), &json!([0, 1, 2, 3])));
    assert_eq!(signature["faults"], json!(["partition"]), "the pause matters nothing");
    let what = "split_brain (operations, several nodes, several terms) with partition";
    assert_eq!(ran.last()["kind"], "sweep");
    // The command that it names shows it again.
    let replay = signature["shrunk"]["replay"].as_str().unwrap();
    let again = folder.run(replay.strip_prefix("schism ").unwrap());
    assert!(again.code == 1 && again.out.contains("identical"), "{}{}", again.out, again.err);

    assert!(folder.read("a.md").contains(&format!("| {what} | 0, 1, 2, 3 | `{replay}` |")), "{}", folder.read("a.md"));
    assert_eq!(folder.read("a.xml").matches(&format!("type=\"{what}\"")).count(), 4, "{}", folder.read("a.xml"));
    let page = folder.read("page.html");
    let shrunk = folder.recorded("target/schism/small-dual-primary-0-shrunk").replace(".toml", ".html");
    let beside = format!("page-{}", shrunk.rsplit('/').next().unwrap());
    let link = format!("href=\"{beside}\"");
    assert!(page.contains(what) && page.contains(&link) && page.contains("Speed by shard"), "{page}");
    assert!(folder.read(beside).contains("<title>small, seed 0: dual-primary"));

    // A log gives the same, without running the sweep again.
    let read = folder.run("sweep merge log.jsonl --signatures --shrink-budget 40 --markdown b.md --html b.html");
    assert_eq!(read.code, 1, "{}", read.err);
    assert_eq!(folder.read("a.md"), folder.read("b.md"));
    assert!(folder.read("b.html").contains("Speed by shard"), "it is beside the log");
    // Of another scenario than was swept nothing can be run again.
    folder.write("small.toml", &SMALL.replace("operations = 60", "operations = 61"));
    let other = folder.run("sweep merge log.jsonl --signatures");
    assert!(other.code == 65 && other.err.contains("not the scenario that was swept"), "{}", other.err);
    assert_eq!(folder.run("sweep merge log.jsonl --html c.html").code, 1);
}

#[test]
fn a_sweep_that_ran_all_its_seeds_was_stopped_by_nothing() {
    let folder = Folder::new();
    for end in ["--for 1ms", "--until-failure"] {
        let ran = folder.run(&format!("sweep small.toml --system dual-primary --seeds 1 --out log.jsonl {end}"));
        // Time may be up before the only seed begins; then it did not run.
        let is_whole = ran.out.contains("small under dual-primary, 1 seed on");
        assert_ne!(ran.out.contains("\n  stopped    "), is_whole, "{end}: {}", ran.out);
        assert_ne!(ran.out.contains("go on with"), is_whole, "{end}: {}", ran.out);
    }
}
