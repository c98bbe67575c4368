//! The commands that this crate adds, as their users run them.

#[allow(dead_code, reason = "the tests of each crate use a part")]
#[path = "../../../crates/cli/tests/cli/folder.rs"]
mod folder;
#[path = "../../cli/tests/cli/transcript.rs"]
mod transcript;

use folder::{Folder, SMALL, missing};
use transcript::assert_transcript;

/// A nemesis for a scenario of four seconds.
const FAULTS: &str = r#"
[nemesis]
faults = 2
start_ms = 600
until_ms = 3800
min_ms = 200
max_ms = 1500
kinds = ["kill", "isolate", "partition"]
"#;

/// What is run.
const PROGRAM: &str = env!("CARGO_BIN_EXE_schism-experiments");

#[test]
fn every_line_has_its_promised_fields_and_the_summary_is_last() {
    let folder = Folder::new();
    let kinds = |arguments: &str| {
        let ran = folder.run(arguments);
        let lines = ran.lines();
        lines.iter().for_each(|line| assert_eq!(missing(line), Vec::<String>::new(), "{arguments}: {line}"));
        lines.iter().map(|line| line["kind"].as_str().unwrap().to_string()).collect::<Vec<_>>()
    };
    assert_eq!(kinds("bugs cas-outside-log --hunt --starts 1 --budget 4 --clean 2 --format json"), ["bug", "bugs"]);
    assert!(kinds("bugs --format json").iter().all(|kind| kind == "species"));
    folder.write("hunted.toml", &(SMALL.to_owned() + FAULTS));
    let hunted = kinds("hunt hunted.toml --system dual-primary --runs 16 --every 8 --jobs 1 --format json");
    assert_eq!(hunted[hunted.len() - 3..], ["reached", "reached", "hunt"]);
    assert_eq!(hunted[0], "found", "it shows in most runs");
    assert_eq!(kinds("museum show restored-leader --format json"), ["label"]);
    assert_eq!(kinds("museum list --format json").pop().unwrap(), "museum");
}

const TABLE: &str = r#"
title = "Two systems under a cut"
text = "What each does."
seeds = 2
figures = ["found", "in_time", "harmed"]
systems = [{ name = "dual-primary", note = "Both sides sell." }, { name = "raft" }]
scenarios = [{ name = "small.toml" }, { name = "small.toml", plain_writes = true }]
"#;

#[test]
fn a_table_has_what_each_system_did_and_fails_if_one_is_less_safe_than_expected() {
    let folder = Folder::new();
    folder.write("table.toml", TABLE);
    let ran = folder.run("table table.toml --markdown table.md --format json");
    assert_eq!(ran.code, 0, "{}", ran.err);
    let lines = ran.lines();
    let safe = |system: &str| {
        let mut of = lines.iter().filter(|line| line["system"] == system);
        of.all(|line| line["found"].as_object().unwrap().is_empty() && line["seeds"] == 2)
    };
    assert!(lines.len() == 4 && safe("raft") && !safe("dual-primary"), "{}", ran.out);
    snapbox::assert_data_eq!(folder.read("table.md"), snapbox::file!["transcripts/table.md"]);
    folder.write(
        "strict.toml",
        &(SMALL.to_owned() + "[expect.dual-primary]\nsafety = \"holds\"\nbecause = \"It should.\"\n"),
    );
    folder.write("worse.toml", &TABLE.replace("small.toml", "strict.toml"));
    assert_transcript(&folder, "table");
}

#[test]
fn a_table_or_a_hunt_that_cannot_be_made_says_why() {
    let folder = Folder::new();
    folder.write("system.toml", &TABLE.replace("\"raft\"", "\"raff\""));
    folder.write("figure.toml", &TABLE.replace("harmed", "harm"));
    folder.write("scenario.toml", &TABLE.replace("small.toml", "smal.toml"));
    folder.write("field.toml", &TABLE.replace("seeds = 2", "seeds = 2\nseed = 3"));
    folder.write("recorded.toml", include_str!("../../../sims/regressions/two-sites-cut-dual-primary-1.toml"));
    assert_transcript(&folder, "errors");
}

#[test]
fn a_copy_in_an_empty_directory_has_the_museum_and_names_itself() {
    assert_transcript(&Folder::installed(), "installed");
}

#[test]
fn no_line_of_a_list_or_a_help_is_longer_than_80_columns() {
    let folder = Folder::new();
    for command in
        ["hunt --help", "table --help", "bugs --help", "museum --help", "bugs --ascii", "museum list --ascii"]
    {
        let ran = folder.run(command);
        assert_eq!(ran.code, 0, "{command}: {}", ran.err);
        assert!(ran.out.lines().all(|line| line.chars().count() <= 80), "{command}: {}", ran.out);
    }
}

#[test]
fn engines_are_deterministic_in_every_circumstance() {
    let folder = Folder::new();
    for system in ["raft-0.10", "raft-rs", "omnipaxos"] {
        let ran =
            folder.run(&format!("run brief.toml --system {system} --check-determinism --no-record --format json"));
        assert_eq!(ran.code, 0, "{system}: {}{}", ran.out, ran.err);
        let lines = ran.lines();
        let same = lines.iter().filter(|line| line["kind"] == "determinism" && line["identical"] == true);
        assert!(same.count() >= 4, "{system}: {}", ran.out);
    }
}

#[test]
fn scenarios_expect_something_of_systems_that_there_are() {
    schism_experiments::systems::register();
    for (name, text) in schism::scenario::embedded() {
        schism::scenario::Scenario::parse_for(name, text, Some(&schism::run::System::names())).unwrap();
    }
}
