//! Tests of `fuzz`, and of the parts of `sweep` that serve a search for failures.

use super::test_dir::{TestDir, assert_mentions, missing_fields};
use crate::exit;
use serde_json::Value;

#[test]
fn fuzz_is_a_sweep_of_service_on_the_fast_simulator() {
    let dir = TestDir::new();
    let options = "--system primary-backup-async --seeds 1..3 --determinism-samples 0 --format json";
    let lines = dir.run(&format!("fuzz {options} --out fuzz.jsonl")).lines();
    for line in &lines {
        assert_eq!(missing_fields(line), Vec::<String>::new(), "{line}");
    }
    assert_eq!(lines[0]["kind"], "profile");
    assert_eq!(lines.last().unwrap()["kind"], "sweep");

    dir.run(&format!("sweep service --sim fast {options} --out sweep.jsonl"));
    assert_eq!(dir.read("fuzz.jsonl"), dir.read("sweep.jsonl"));

    let alone = dir
        .run("run service --sim fast --system primary-backup-async --seed 2 --format json")
        .last();
    assert!(
        dir.read("fuzz.jsonl").contains(alone["digest"].as_str().unwrap()),
        "`run` should repeat a seed"
    );
}

#[test]
fn search_starts_at_its_first_seed_and_stops_at_a_limit() {
    let dir = TestDir::new();
    let output = dir.run("fuzz small.toml --system dual-primary --first-seed 70 --until-failure --jobs 1");
    assert_eq!(output.code, exit::VIOLATION, "{}{}", output.out, output.err);
    assert!(output.out.starts_with("seed 70: "), "{}{}", output.out, output.err);

    let counted = dir.run("fuzz brief.toml --system dual-primary --runs 2 --format json");
    assert_eq!(counted.last()["seeds"], 2);

    let from_last_seed = dir.run("fuzz small.toml --time-limit 0s --jobs 1 --first-seed 0xffffffffffffffff");
    assert_eq!(from_last_seed.err, "");
}

#[test]
fn sweep_that_ends_with_an_error_replaces_earlier_reports() {
    let dir = TestDir::new();
    let reports = "--junit junit.xml --markdown summary.md";
    dir.run_expecting(exit::OK, &format!("sweep small.toml --seeds 1 {reports}"));

    dir.run_expecting(exit::BAD_INPUT, &format!("sweep merge missing.jsonl {reports}"));
    assert_mentions(&dir.read("junit.xml"), "<error");
    assert_mentions(&dir.read("summary.md"), "**no verdict**");
}

#[test]
fn named_kind_that_no_seed_has_tested_prevents_a_pass() {
    let dir = TestDir::new();
    let scenario = dir.read("small.toml");
    let (cluster, _) = scenario.split_once("[[faults]]").unwrap();

    // The Raft store uses no TCP connections that could be reset.
    for (kinds, code) in [("'crash'", exit::OK), ("'crash', 'reset'", exit::INCONCLUSIVE)] {
        let times = "start_ms = 500\nuntil_ms = 2000\nmin_ms = 100\nmax_ms = 200\nfailover_ms = 1500";
        let nemesis = format!("[nemesis]\nfaults = 6\n{times}\nkinds = [{kinds}]\n");
        dir.write("named.toml", &format!("{cluster}{nemesis}"));
        dir.run_expecting(code, "sweep named.toml --seeds 2 --determinism-samples 0");
    }
}

#[test]
fn named_kind_or_pattern_that_never_occurs_prevents_a_pass() {
    let dir = TestDir::new();
    let scenario = dir.read("small.toml");
    let (cluster, _) = scenario.split_once("[[faults]]").unwrap();
    let sweep = |code, fields: &str| {
        let times = "start_ms = 500\nuntil_ms = 2000\nmin_ms = 100\nmax_ms = 200\nfailover_ms = 1500";
        dir.write(
            "named.toml",
            &format!("{cluster}[nemesis]\nfaults = 0\n{times}\n{fields}\n"),
        );
        dir.run_expecting(code, "sweep named.toml --seeds 2 --sim fast --determinism-samples 0")
            .out
    };

    sweep(exit::OK, "patterns = ['reordered_messages']");
    assert_mentions(&sweep(exit::INCONCLUSIVE, "kinds = ['pause']"), "no seed tested pause");

    // The Raft store has no named processes.
    let output = sweep(exit::INCONCLUSIVE, "patterns = ['process_outage']");
    assert_mentions(&output, "no seed started a fault of the pattern `process_outage`");
}

#[test]
fn missed_bound_on_availability_fails_a_run_a_replay_and_a_sweep() {
    let dir = TestDir::new();
    // The scenario ends with its expectation for `raft`, and cuts west off from the majority.
    for (bound, code) in [("at_most", exit::OK), ("at_least", exit::VIOLATION)] {
        let availability = format!("availability = [{{ site = 'west', {bound} = 0.9 }}]\n");
        dir.write("bounded.toml", &(dir.read("small.toml") + &availability));
        dir.run_expecting(code, &format!("run bounded.toml --out {bound}.toml"));
        dir.run_expecting(code, &format!("replay {bound}.toml"));
        dir.run_expecting(code, &format!("replay {bound}.toml {bound}.toml"));
        dir.run_expecting(
            code,
            "sweep bounded.toml --seeds 1 --determinism-samples 0 --out log.jsonl",
        );
        dir.run_expecting(code, "sweep merge log.jsonl");
    }
}

#[test]
fn enumeration_passes_only_with_all_of_its_schedules() {
    let sweep = "sweep small-cluster --enumerate phases=1,links=partitions --seeds 2 --determinism-samples 0";
    let output = TestDir::new().run_expecting(exit::INCONCLUSIVE, sweep);
    assert_mentions(&output.out, "only 2 of the 5 enumerated schedules ran");
}

#[test]
fn symmetry_is_refused_for_systems_that_decide_by_id() {
    let dir = TestDir::new();
    for (system, code) in [
        ("raft", exit::BAD_INPUT),
        ("dual-primary", exit::BAD_INPUT),
        ("raft-rs", exit::OK),
    ] {
        let bound = "phases=1,links=partitions,symmetric";
        dir.run_expecting(
            code,
            &format!("run small-cluster --enumerate {bound} --system {system} --seed 1"),
        );
    }
}

#[test]
fn enumeration_drops_fields_only_of_an_unchanged_built_in_scenario() {
    let dir = TestDir::new();
    let original = include_str!("../../../../sims/small-cluster.toml");
    let run = "run copy.toml --enumerate phases=1,links=partitions --seed 1";

    dir.write("copy.toml", &format!("coverage = ['leader_crashed']\n{original}"));
    assert_mentions(&dir.run_expecting(exit::BAD_INPUT, run).err, "`coverage`");

    // This one has bounds on availability.
    dir.write("copy.toml", include_str!("../../../../sims/split-brain.toml"));
    dir.run_expecting(exit::OK, &format!("{run} --sim fast"));
}

#[test]
fn first_seed_with_a_symptom_is_shown_and_the_smallest_is_recorded() {
    let dir = TestDir::new();
    let output = dir.run("fuzz brief.toml --system dual-primary --seeds 6 --jobs 1 --out log.jsonl");

    // All six seeds fail, but the progress shows only those with a new symptom. The summary starts at its title.
    let (progress, summary) = output.out.split_once("under dual-primary").unwrap();
    assert!(progress.matches("schism replay ").count() < 3, "{}", output.out);
    assert!(summary.contains("split_brain (6 seeds)"), "{}", output.out);

    let merged = dir.run("sweep merge log.jsonl --format json").lines();
    let outcomes = merged.iter().filter(|line| line["kind"] == "outcome");
    let operation_count = |outcome: &&Value| {
        ["acked", "failed", "unknown"]
            .iter()
            .map(|count| outcome[count].as_u64())
            .sum::<Option<u64>>()
    };
    let smallest = &outcomes.min_by_key(operation_count).unwrap()["seed"];
    assert!(
        summary.contains(&format!("replay target/schism/brief-dual-primary-{smallest}-")),
        "{summary}"
    );

    let failures = merged.iter().filter(|line| line["kind"] == "failure");
    assert_eq!(failures.count(), 6);
}

#[test]
fn random_sequences_change_a_run_and_the_printed_command_repeats_it() {
    let dir = TestDir::new();
    let sweep = "fuzz small.toml --seeds 1 --random-sequences --expect violation --out log.jsonl --format json";
    let failure = dir.run(sweep).lines().remove(0);
    let command = failure["replay"].as_str().unwrap().strip_prefix("schism ").unwrap();

    let is_logged = |command: &str| {
        let outcome = dir.run(&format!("{command} --out recorded.toml --format json")).last();
        dir.read("log.jsonl").contains(outcome["digest"].as_str().unwrap())
    };
    assert!(is_logged(command), "{command}");
    assert!(!is_logged(&command.replace("--random-sequences", "")), "{command}");

    let refused = dir.run_expecting(exit::USAGE, "fuzz recorded.toml --random-sequences");
    assert_mentions(&refused.err, "it is a recording");
}

#[test]
fn comparison_shows_nothing_of_a_system_after_its_early_end() {
    let dir = TestDir::new();
    let text = dir.run("compare service --seed 6 --html page.html").out;
    let rows = |label: &str| -> Vec<&str> {
        text.lines()
            .filter_map(|line| line.strip_prefix(label))
            .map(str::trim)
            .collect()
    };

    let ended = rows("ended early, having failed");
    assert!(ended[0].starts_with("no "), "{text}");
    assert!(ended[0].contains(" at "), "{text}");
    assert!(rows(" n1 east")[1].len() < rows(" n1 east")[0].len() / 2, "{text}");
    assert!(rows("  east (3 of 5 nodes)")[0].contains(" 100 % ("), "{text}");
    assert_eq!(dir.read("page.html").matches("The run ended early, at ").count(), 1);
}
