//! Tests that sweep results do not depend on scheduling and that exit codes are as documented.

use super::test_dir::{BRIEF, CommandOutput, SMALL, TestDir, assert_contains, assert_mentions, missing_fields};
use super::transcript::assert_transcript;
use crate::exit;
use serde_json::{Value, json};
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

fn without_times(mut summary: Value) -> Value {
    for field in ["wall_s", "seeds_per_minute", "jobs"] {
        summary.as_object_mut().unwrap().remove(field);
    }
    summary
}

#[test]
fn results_do_not_depend_on_jobs() {
    let dir = TestDir::new();
    // Returns the log and the summary.
    let sweep_with_jobs = |jobs: u32| {
        let out = format!("jobs{jobs}.jsonl");
        let output = dir.run_expecting(
            exit::OK,
            &format!("sweep small.toml --seeds 5..9 --format json --out {out} --jobs {jobs}"),
        );
        (dir.read(&out), without_times(output.last()))
    };

    let (log, summary) = sweep_with_jobs(1);
    let lines: Vec<Value> = log.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let (header, outcomes) = lines.split_first().unwrap();
    assert_eq!(missing_fields(header), Vec::<String>::new());
    assert_eq!(
        outcomes.iter().map(|line| line["seed"].clone()).collect::<Vec<_>>(),
        [5, 6, 7, 8]
    );
    assert_eq!(summary["compared"], 1, "one seed should be repeated");
    assert_eq!(summary["differing"], json!([]));

    let (parallel_log, parallel_summary) = sweep_with_jobs(3);
    assert_eq!(parallel_log, log);
    assert_eq!(parallel_summary, summary);

    // Merging the log reproduces the summary.
    let merged = without_times(dir.run("sweep merge jobs1.jsonl --format json").last());
    for field in ["operations", "messages_dropped", "simulated_s"] {
        assert_eq!(merged[field], summary[field], "{field}");
    }
}

#[test]
fn enumeration_counts_its_schedules_across_shards_and_its_failures_replay() {
    let dir = TestDir::new();
    let sweep = "sweep small-cluster --enumerate nodes=2,until=leader_elected";

    let first = dir.run(&format!("{sweep} --shard 1/2 --out 1.jsonl"));
    assert_contains(&first.out, "enumerated: 16 of the 32 schedules");
    assert_eq!(first.code, exit::OK, "{}", first.out);

    dir.run(&format!("{sweep} --shard 2/2 --out 2.jsonl"));
    let merged = dir.run("sweep merge 1.jsonl 2.jsonl");
    assert_contains(&merged.out, "enumerated: all 32 schedules");

    let failed = dir.run(&format!("{sweep} --system dual-primary --until-failure"));
    let replays = dir.run("replay target/schism --format json").last();
    assert_eq!(failed.code, exit::VIOLATION, "{}", failed.out);
    assert_eq!(replays["identical"], replays["files"], "{}", failed.out);
}

#[test]
fn each_cell_of_the_partitions_has_the_command_that_replays_it() {
    let dir = TestDir::new();
    let grid = dir.run("partitions --nodes 2 --format json --html page.html").last();
    let page = dir.read("page.html");

    let rows = grid["rows"].as_array().unwrap();
    for cell in rows.iter().flat_map(|row| row["cells"].as_array().unwrap()) {
        let command = cell["replay"].as_str().unwrap();
        let outcome = dir.run(&command[command.find("run small-cluster").unwrap()..]);
        assert_eq!(outcome.code == 1, cell["problem"] == "split-brain", "{cell}");
        assert!(page.contains(command), "{cell}");
    }
}

#[test]
fn partitions_do_not_depend_on_the_number_of_jobs() {
    let dir = TestDir::new();
    let grid = |jobs| {
        dir.run(&format!("partitions --nodes 3 --format json --jobs {jobs}"))
            .last()
    };

    let sequential = grid(1);
    assert_eq!(sequential["rows"].as_array().unwrap().len(), 5);
    assert_eq!(sequential, grid(3));
}

#[test]
fn each_cell_of_the_partitions_names_its_groups_and_leaders() {
    let dir = TestDir::new();
    dir.run("partitions --nodes 2 --html page.html");
    let page = dir.read("page.html");

    for label in [
        "raft. Group of 2: leader n1 serves, node n2 serves.",
        "raft. Group of 1: leader n1 waits. Group of 1: node n2 waits.",
        "dual-primary. Group of 1: leader n1 serves. Group of 1: leader n2 serves. split-brain",
    ] {
        assert!(page.contains(&format!("aria-label=\"{label}\"")), "{label}: {page}");
    }
}

#[test]
fn expect_violation_inverts_exit_code() {
    let dir = TestDir::new();
    assert_transcript(&dir, "sweep-expect");
    assert!(
        !dir.path("target").exists(),
        "expected violations should not be recorded"
    );
}

#[test]
fn outcomes_recordings_and_replay_commands_name_the_simulator() {
    let dir = TestDir::new();
    let mut digests = Vec::new();
    for (flag, sim) in [("", "turmoil"), (" --sim fast", "fast")] {
        let outcome = dir
            .run(&format!("run small.toml --seed 3 --out {sim}.toml --format json{flag}"))
            .last();
        assert_eq!(outcome["sim"], sim);
        assert!(dir.run(&format!("replay {sim}.toml")).out.contains("identical"));

        // The seed passes, so expecting a violation makes both commands print how to reproduce it.
        let sweep = dir.run(&format!(
            "sweep small.toml --seeds 3..4 --expect violation --out {sim}.jsonl{flag}"
        ));
        let merged = dir.run(&format!("sweep merge {sim}.jsonl --expect violation"));
        for output in [sweep, merged] {
            assert_contains(
                &output.out,
                &format!("run small.toml --system raft --seed 3 --sim {sim}\n"),
            );
        }
        assert!(
            dir.read(format!("{sim}.jsonl"))
                .contains(outcome["digest"].as_str().unwrap()),
            "the sweep should produce the same run as `schism run`"
        );
        digests.push(outcome["digest"].clone());
    }

    assert_ne!(digests[0], digests[1]);
    assert_eq!(
        dir.run("sweep merge turmoil.jsonl fast.jsonl").code,
        exit::BAD_INPUT,
        "logs from different simulators should not merge"
    );
    assert_eq!(
        dir.run("replay fast.toml --sim turmoil --format json").lines()[0]["sim"],
        "turmoil"
    );
}

#[test]
fn declared_limitation_is_reported_and_does_not_fail_sweep() {
    let dir = TestDir::new();
    // `lease` leaves a connected majority unavailable in every seed of this scenario.
    let strict = include_str!("../../../../sims/partial-partition.toml");
    dir.write("strict.toml", strict);
    dir.write(
        "known.toml",
        &format!("{strict}\n[expect.lease.tolerate]\nunavailable_percent = 50\nbecause = \"No step-down.\""),
    );

    // The transcript's commands sweep these files, and write `report.xml`.
    assert_transcript(&dir, "sweep-tolerated");
    assert!(
        dir.read("report.xml")
            .contains(r#"skipped="1" errors="0" failures="0""#)
    );

    assert_eq!(
        dir.run("sweep known.toml --system lease --seeds 2 --determinism-samples 0")
            .code,
        exit::VIOLATION,
        "the sweep should fail if the limitation occurs more often than declared"
    );
}

#[test]
fn every_symptom_prints_a_replay_command() {
    let dir = TestDir::new();
    let output = dir.run_expecting(exit::VIOLATION, "sweep brief.toml --seeds 2..4 --system dual-primary");
    let replays: Vec<&str> = output
        .out
        .lines()
        .filter_map(|line| line.trim().strip_prefix("schism "))
        .collect();
    assert_eq!(
        replays.len(),
        4,
        "each seed has a new symptom, and so is also in the summary: {}",
        output.out
    );

    for replay in replays {
        let replayed = dir.run_expecting(exit::VIOLATION, replay);
        assert_mentions(&replayed.out, "identical");
    }
}

#[test]
fn slow_seed_that_advances_is_not_a_hang() {
    // Ten simulated hours take more than one second of wall-clock time.
    let dir = TestDir::new();
    let endless = BRIEF.replace("duration_ms = 8000", "duration_ms = 36_000_000");
    dir.write("endless.toml", &endless);

    let mut sweep = dir
        .command("sweep endless.toml --seeds 1 --seed-timeout 2")
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    std::thread::sleep(Duration::from_secs(5));
    let status = sweep.try_wait().unwrap();
    sweep.kill().unwrap();
    sweep.wait().unwrap();

    assert_eq!(status, None);
}

/// Returns the number of complete lines in `log.jsonl`, which may not exist yet.
fn count_logged_lines(dir: &TestDir) -> usize {
    std::fs::read_to_string(dir.path("log.jsonl")).map_or(0, |text| text.matches('\n').count())
}

/// Starts a very long sweep that logs to `log.jsonl`, and waits until the log holds a few seeds.
fn start_long_sweep(dir: &TestDir, arguments: &str) -> Child {
    let arguments = format!("sweep small.toml --seeds 1000000 --out log.jsonl {arguments}");
    let mut command = dir.command(&arguments);
    let sweep = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();

    while count_logged_lines(dir) < 4 {
        std::thread::sleep(Duration::from_millis(5));
    }
    sweep
}

#[test]
fn killed_sweep_leaves_usable_log() {
    let dir = TestDir::new();
    // This returns once at least three of the sweep's million seeds are in `log.jsonl`.
    let mut sweep = start_long_sweep(&dir, "");
    let second = dir.run_expecting(exit::USAGE, "sweep small.toml --seeds 1 --out log.jsonl");
    assert_mentions(&second.err, "log.jsonl: another sweep is writing");

    sweep.kill().unwrap();
    sweep.wait().unwrap();
    let merged = dir.run("sweep merge log.jsonl --format json");
    assert_eq!(
        merged.code,
        exit::INCONCLUSIVE,
        "an incomplete sweep should be inconclusive: {}{}",
        merged.out,
        merged.err
    );
    let seeds: Vec<u64> = merged.lines().iter().filter_map(|line| line["seed"].as_u64()).collect();
    assert!(seeds.len() >= 3, "{seeds:?}");
    assert!(seeds.is_sorted(), "{seeds:?}");
    assert_eq!(merged.last()["not_run"], 1_000_000 - seeds.len());

    // Simulate being killed while writing the last line.
    let text = dir.read("log.jsonl");
    let truncated_text = &text[..text.len() - 200];
    dir.write("log.jsonl", truncated_text);
    let truncated = dir.run("sweep merge log.jsonl --format json");
    assert_mentions(&truncated.err, "truncated last line");
    assert_eq!(truncated.last()["seeds"], seeds.len() - 1);

    // A new sweep keeps the old log as a backup.
    let third = dir.run("sweep small.toml --seeds 1 --out log.jsonl");
    assert_eq!(third.code, exit::OK, "{}", third.err);
    assert_eq!(dir.read("log.jsonl.1"), truncated_text, "{}", third.err);

    assert_header_is_required(&dir, &text);
}

/// Asserts that the lines of a long sweep's `log` cannot be merged without their header, alone or after another header.
fn assert_header_is_required(dir: &TestDir, log: &str) {
    dir.run_expecting(exit::BAD_INPUT, "sweep merge small.toml");

    let (header, rest) = log.split_once('\n').unwrap();
    dir.write("headless.jsonl", rest);
    dir.run_expecting(exit::BAD_INPUT, "sweep merge headless.jsonl");

    let other_header = header.replace("\"first_seed\":0,\"seeds\":1000000", "\"first_seed\":0,\"seeds\":1");
    dir.write("joined.jsonl", &format!("{other_header}\n{rest}"));
    let joined = dir.run_expecting(exit::BAD_INPUT, "sweep merge joined.jsonl");
    assert_mentions(&joined.err, "belongs to a log whose header");
}

/// Returns the parts of a sweep's summary that do not depend on whether it was resumed.
fn comparable_summary(dir: &TestDir, output: &CommandOutput) -> Value {
    let mut summary = without_times(output.last());
    for field in ["resumed", "compared"] {
        summary.as_object_mut().unwrap().remove(field);
    }

    // Only a seed that has just run has a recording. The commands may thus differ, but not the runs that they start.
    for symptom in summary["symptoms"].as_object_mut().unwrap().values_mut() {
        let command = symptom["replay"].as_str().unwrap().strip_prefix("schism ").unwrap();
        let replayed = dir.run_expecting(exit::VIOLATION, &format!("{command} --format json"));
        let outcome: serde_json::Value = serde_json::from_str(replayed.out.lines().next().unwrap()).unwrap();
        symptom["replay"] = outcome["digest"].as_str().unwrap().into();
    }
    summary
}

#[test]
fn repeatedly_killed_and_resumed_sweep_matches_uninterrupted_one() {
    let dir = TestDir::new();
    let undisturbed = dir.run_expecting(
        exit::VIOLATION,
        "sweep small.toml --system dual-primary --seeds 40 --out whole.jsonl --format json",
    );

    let arguments = "sweep small.toml --system dual-primary --seeds 40 --out log.jsonl --resume --format json";
    for attempt in 0_usize..10 {
        // Each attempt waits for a longer log, which is then cut at a different place in its last line.
        let lines_before_kill = 3 * attempt + 2;
        let lost_bytes = 7 * attempt;

        let mut sweep = dir
            .command(arguments)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        while count_logged_lines(&dir) < lines_before_kill && sweep.try_wait().unwrap().is_none() {
            std::thread::sleep(Duration::from_millis(1));
        }
        sweep.kill().unwrap();
        sweep.wait().unwrap();

        // Simulate being killed while writing a line.
        let text = dir.read("log.jsonl");
        dir.write("log.jsonl", &text[..text.len() - lost_bytes]);
    }

    let resumed = dir.run_expecting(exit::VIOLATION, arguments);
    assert_eq!(dir.read("log.jsonl"), dir.read("whole.jsonl"));
    assert!(resumed.last()["resumed"].as_u64() > Some(0));
    assert_eq!(
        comparable_summary(&dir, &resumed),
        comparable_summary(&dir, &undisturbed)
    );

    let other = dir.run_expecting(exit::BAD_INPUT, "sweep small.toml --seeds 40 --out log.jsonl --resume");
    assert_mentions(&other.err, "a sweep with a different system");
    assert_eq!(
        dir.read("log.jsonl"),
        dir.read("whole.jsonl"),
        "the log should be unchanged"
    );
}

#[test]
fn surplus_argument_is_not_called_a_subcommand() {
    let output = TestDir::new().run_expecting(exit::USAGE, "sweep chaos --random-sequences 2");
    assert_mentions(&output.err, "unexpected argument '2'");
}

#[test]
fn unbounded_sweep_stops_on_time_limit() {
    let dir = TestDir::new();
    // Add enough operations that every seed also exercises the short pause.
    dir.write("busy.toml", &SMALL.replace("operations = 60", "operations = 240"));

    let output = dir.run_expecting(exit::OK, "sweep busy.toml --time-limit 1s --jobs 1 --out log.jsonl");
    assert_contains(&output.out, "\n  stopped      by --time-limit 1s\n");
    let resume = "resume: schism sweep busy.toml --time-limit 1s --jobs 1 --out log.jsonl --resume";
    assert!(output.out.ends_with(&format!("{resume}\n")), "{}", output.out);
    assert_eq!(
        dir.run("sweep merge log.jsonl").code,
        exit::OK,
        "no seed should be missing"
    );

    // Simulate being killed before the first seed finished.
    let log = dir.read("log.jsonl");
    let header = log.lines().next().unwrap();
    dir.write("begun.jsonl", &format!("{header}\n"));
    let empty = dir.run_expecting(exit::INCONCLUSIVE, "sweep merge begun.jsonl");
    assert_mentions(&empty.out, "inconclusive: no seed ran");

    let more = dir
        .run("sweep busy.toml --time-limit 1s --jobs 1 --out log.jsonl --resume --format json")
        .last();
    assert!(more["seeds"].as_u64() > more["resumed"].as_u64(), "{more}");
}

#[test]
fn sweep_stops_on_first_failure() {
    let dir = TestDir::new();
    let output = dir.run("sweep small.toml --system dual-primary --until-failure --jobs 1 --format json");
    assert_eq!(output.code, exit::VIOLATION, "{}", output.out);
    // A second seed may start while the first is being reported.
    let violations = output.last()["violations"].as_u64().unwrap();
    assert!((1..=2).contains(&violations), "{}", output.out);
    assert!(
        output.last()["stopped"].as_str().unwrap().contains("failure"),
        "{}",
        output.out
    );
}

#[test]
fn sweep_stops_on_failure_limit() {
    let dir = TestDir::new();
    let output = dir.run("sweep small.toml --system dual-primary --seeds 9 --max-failures 3 --jobs 1 --format json");
    let violations = output.last()["violations"].as_u64().unwrap();
    let not_run = output.last()["not_run"].as_u64().unwrap();
    assert_eq!(output.code, exit::VIOLATION, "{}", output.out);
    assert!((3..=4).contains(&violations), "{}", output.out);
    assert_eq!(violations + not_run, 9, "{}", output.out);
}

#[test]
fn range_that_does_not_run_completely_is_inconclusive() {
    let dir = TestDir::new();
    dir.run_expecting(exit::INCONCLUSIVE, "sweep small.toml --seeds 1000000 --time-limit 1s");
    assert_transcript(&dir, "sweep-errors");
}

#[test]
fn inconclusive_seed_does_not_stop_until_failure() {
    let dir = TestDir::new();
    // No run reaches this coverage point, so every seed is inconclusive.
    let required = "version = 1\ncoverage = [\"learner_by_snapshot\"]";
    dir.write("asked.toml", &SMALL.replace("version = 1", required));

    let output = dir.run("sweep asked.toml --seeds 4 --until-failure --jobs 1 --format json");
    let summary = output.last();
    assert_eq!(output.code, exit::INCONCLUSIVE, "{}", output.out);
    assert_eq!(summary["inconclusive"], 4, "{}", output.out);
    assert_eq!(summary["not_run"], 0, "{}", output.out);
}

#[test]
fn merged_shards_equal_unsharded_log() {
    let dir = TestDir::new();
    let sweep = "sweep small.toml --system dual-primary --seeds 5";
    let unsharded = dir.run(&format!("{sweep} --out whole.jsonl"));
    for index in 1..=3 {
        dir.run_expecting(
            exit::VIOLATION,
            &format!("{sweep} --shard {index}/3 --out {index}.jsonl"),
        );
    }

    let partial = dir.run("sweep merge 3.jsonl 1.jsonl --out partial.jsonl --expect violation");
    assert_eq!(partial.code, exit::INCONCLUSIVE);
    assert_eq!(partial.err, "missing: shard 2/3, seeds 1..3\n");

    let merged = dir.run("sweep merge partial.jsonl 2.jsonl 1.jsonl --out merged.jsonl");
    assert_eq!(merged.code, unsharded.code);
    assert_eq!(merged.err, "");
    assert_eq!(dir.read("merged.jsonl"), dir.read("whole.jsonl"));
    dir.run_expecting(exit::BAD_INPUT, "sweep merge 1.jsonl small.toml");
}

#[test]
fn sweep_and_merge_give_same_reports() {
    let dir = TestDir::new();
    let sweep = "sweep brief.toml --seeds 3 --system dual-primary --jobs 1 --out log.jsonl --annotations";
    let output = dir.run_expecting(exit::VIOLATION, &format!("{sweep} --junit a.xml --markdown a.md"));
    let annotations = output.out.matches("\n::error title=brief under dual-primary%2C seed ");
    assert_eq!(annotations.count(), 3, "{}", output.out);

    dir.run_expecting(exit::VIOLATION, "sweep merge log.jsonl --junit b.xml --markdown b.md");
    // Only the sweep writes recordings, so cut each line at its `schism replay` or `schism run` command.
    let without_replays = |name: &str| {
        let text = dir.read(name);
        text.lines()
            .map(|line| line.split("schism r").next().unwrap().to_string())
            .collect::<Vec<_>>()
    };
    assert_eq!(without_replays("a.md"), without_replays("b.md"));

    let first = dir.recorded("target/schism/brief-dual-primary-0");
    assert_contains(
        &dir.read("a.md"),
        &format!("| split_brain | 0, 1, 2 | `schism replay {first}` |"),
    );
    for name in ["a.xml", "b.xml"] {
        assert_contains(&dir.read(name), r#"tests="3" skipped="0" errors="0" failures="3""#);
    }
    assert_json_merge_annotates_on_standard_error(&dir);

    // `target` is a directory, so the report cannot be written.
    dir.run_expecting(exit::HARNESS, "sweep brief.toml --seeds 1 --junit target");
}

/// Merges `log.jsonl`, which must have three failing seeds, with JSON output.
fn assert_json_merge_annotates_on_standard_error(dir: &TestDir) {
    let json = dir.run("sweep merge log.jsonl --annotations --format json");
    assert!(json.err.starts_with("::error title="), "{}", json.err);
    // The lines are an outcome and a failure per seed, and the summary.
    assert_eq!(json.lines().len(), 7, "{}", json.err);
}

#[cfg(unix)]
#[test]
fn interrupted_sweep_prints_summary() {
    for (signal, system, code) in [
        ("-INT", "dual-primary", exit::VIOLATION),
        ("-TERM", "raft", exit::INCONCLUSIVE),
    ] {
        let dir = TestDir::new();
        let sweep = start_long_sweep(&dir, &format!("--system {system} --format json"));

        let kill = Command::new("kill")
            .args([signal, &sweep.id().to_string()])
            .status()
            .unwrap();
        assert!(kill.success());
        let output = CommandOutput::from(sweep.wait_with_output().unwrap());
        assert_eq!(output.code, code, "{}", output.out);
        assert_eq!(output.err, "", "{}", output.out);

        let summary = output.last();
        // The sweep has a million seeds. Its log has a header, and then one line per finished seed.
        let logged = dir.read("log.jsonl").lines().count() - 1;
        assert_eq!(
            summary["seeds"], logged,
            "the log should hold exactly the finished seeds"
        );
        assert_eq!(summary["not_run"], 1_000_000 - logged);
        assert_eq!(
            summary["panics"], 0,
            "stopping the workers should not count against a seed"
        );
        assert_eq!(
            summary["worker_crashes"], 0,
            "stopping the workers should not count against a seed"
        );
    }
}

#[test]
fn sweep_stops_when_stdout_is_closed() {
    let dir = TestDir::new();
    let mut command = dir.command("sweep small.toml --system dual-primary --seeds 1000000 --format json");
    let mut sweep = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();

    let mut line = String::new();
    BufReader::new(sweep.stdout.take().unwrap())
        .read_line(&mut line)
        .unwrap();
    assert!(
        line.contains(r#""kind":"failure""#),
        "failures should be printed immediately: {line}"
    );

    let output = CommandOutput::from(sweep.wait_with_output().unwrap());
    assert_eq!(output.code, exit::VIOLATION);
    assert_eq!(output.err, "");
}

#[cfg(target_os = "linux")]
#[test]
fn out_of_memory_is_attributed_to_its_seed() {
    let dir = TestDir::new();
    dir.write("hungry.toml", &SMALL.replace("clients = 2", "clients = 9_000"));
    // The limit includes the code of the executable, which takes about 60 MiB.
    let output = dir.run_expecting(
        exit::HARNESS,
        "sweep hungry.toml --seeds 7..9 --jobs 1 --memory 96 --format json --out log.jsonl",
    );

    for (seed, line) in (7..).zip(&output.lines()[..2]) {
        assert_eq!(line["seed"], seed);
        let reason = line["reason"].as_str().unwrap();
        assert!(
            reason.starts_with("harness: the worker process exited with signal: 6 (SIGABRT)"),
            "{line}"
        );
        assert!(reason.contains("memory allocation of "), "{line}");
        assert!(reason.ends_with("(--memory allows 96 MiB)"), "{line}");
        assert_eq!(
            line["replay"],
            format!("schism run hungry.toml --system raft --seed {seed} --sim turmoil")
        );
    }
    assert_eq!(output.last()["worker_crashes"], 2);

    let merged = dir.run("sweep merge log.jsonl --format json");
    assert_eq!(merged.code, exit::HARNESS);
    assert_eq!(merged.last()["worker_crashes"], 2);
}

#[test]
fn write_errors_never_hide_a_violation() {
    let dir = TestDir::new();
    // Not even root can create a directory under a regular file.
    dir.write("target", "");
    assert_transcript(&dir, "unwritable");
}

#[cfg(target_os = "linux")]
#[test]
fn full_disk_error_includes_path() {
    let dir = TestDir::new();
    assert_transcript(&dir, "full-disk");

    let full = || std::fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
    for (code, system) in [(1, "dual-primary"), (70, "raft")] {
        let mut command = dir.command(&format!("run small.toml --no-record --system {system}"));
        let output = CommandOutput::from(command.stdout(full()).output().unwrap());
        assert_eq!(output.code, code, "{}", output.err);
        assert_mentions(&output.err, "cannot write to standard output");

        // With both outputs unwritable, only the exit code remains.
        let status = command.stdout(full()).stderr(full()).status().unwrap();
        assert_eq!(status.code(), Some(code));
    }
}

#[cfg(target_os = "linux")]
#[test]
fn sweep_with_an_incomplete_log_fails_and_can_be_resumed() {
    let dir = TestDir::new();
    let sweep = "sweep small.toml --system raft --seeds 3 --out log.jsonl";

    // The limit has room for the header only.
    let output = dir.run_in_shell("trap '' XFSZ; ulimit -f 1; exec", sweep);
    assert_eq!(output.code, exit::HARNESS, "{}", output.err);
    assert_contains(&output.err, "is missing from the log");

    dir.run_expecting(exit::OK, &format!("{sweep} --resume"));
    assert_eq!(dir.read("log.jsonl").matches(r#""kind":"outcome""#).count(), 3);
}

#[test]
fn complete_sweep_is_not_reported_as_stopped() {
    let dir = TestDir::new();
    for limit in ["--time-limit 1ms", "--until-failure"] {
        let output = dir.run(&format!(
            "sweep small.toml --system dual-primary --seeds 1 --out log.jsonl {limit}"
        ));
        // The time limit may expire before the only seed starts.
        let is_complete = output.out.contains("small under dual-primary, 1 seed on");
        assert_ne!(
            output.out.contains("\n  stopped    "),
            is_complete,
            "{limit}: {}",
            output.out
        );
        assert_ne!(output.out.contains("resume: "), is_complete, "{limit}: {}", output.out);
    }
}

#[test]
fn resume_leaves_a_file_unchanged_unless_it_is_a_log_of_the_same_sweep() {
    let dir = TestDir::new();
    dir.run_expecting(
        exit::VIOLATION,
        "sweep small.toml --system dual-primary --seeds 1 --out other.jsonl",
    );
    let other = dir.read("other.jsonl");

    for text in [r#"{"mine": 1}"#, "one\ntwo", &other[..other.len() - 9]] {
        dir.write("log.jsonl", text);
        let output = dir.run("sweep small.toml --system raft --seeds 1 --out log.jsonl --resume");
        assert_eq!(output.code, exit::BAD_INPUT, "{}", output.err);
        assert_eq!(dir.read("log.jsonl"), text, "{}", output.err);
    }
}
