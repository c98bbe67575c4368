//! Tests of the rules that hold for every source of faults.

use super::test_dir::{TestDir, assert_mentions};
use crate::exit;
use schism_checks::Verdict;
use schism_faults::kinds::{Crash, FaultKindId};
use schism_faults::schedule::{Fault, Origin};
use schism_faults::trigger::{Trigger, TriggerEvent};
use schism_kv::{DUAL_PRIMARY, RAFT};
use schism_run::{RunError, RunOptions, System, generate};
use schism_scenario::{DeclaredSystem, Generator, Measurement, Recording, RunSpec, Scenario, load, load_recording};
use schism_search::runner::InProcessRunner;
use schism_search::shrink::Shrinker;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::process::Command;

/// Each source, with a seed in which `dual-primary` has a violation.
const SOURCES: [(&str, u64); 5] = [
    ("listed", 1),
    ("nemesis", 1),
    ("swarm", 1),
    ("adaptive", 1),
    ("enumerated", 1),
];

#[schism::test(scenario = "tests/scenarios/sources/listed.toml", isolation = "thread")]
#[ignore = "run as a subprocess by another test"]
fn listed() -> System {
    DUAL_PRIMARY
}

#[schism::test(scenario = "tests/scenarios/sources/nemesis.toml", isolation = "thread")]
#[ignore = "run as a subprocess by another test"]
fn nemesis() -> System {
    DUAL_PRIMARY
}

#[schism::test(scenario = "tests/scenarios/sources/swarm.toml", isolation = "thread")]
#[ignore = "run as a subprocess by another test"]
fn swarm() -> System {
    DUAL_PRIMARY
}

#[schism::test(scenario = "tests/scenarios/sources/adaptive.toml", isolation = "thread")]
#[ignore = "run as a subprocess by another test"]
fn adaptive() -> System {
    DUAL_PRIMARY
}

#[schism::test(scenario = "tests/scenarios/sources/enumerated.toml", isolation = "thread")]
#[ignore = "run as a subprocess by another test"]
fn enumerated() -> System {
    DUAL_PRIMARY
}

fn scenario(source: &str) -> Scenario {
    load(&format!("tests/scenarios/sources/{source}.toml")).unwrap()
}

fn runner(system: System) -> InProcessRunner {
    InProcessRunner {
        system,
        options: RunOptions::default(),
    }
}

/// Runs the test that is named after `source`, and returns the recording of its failure.
fn record_with_test(source: &str, seed: u64) -> Recording {
    // Outside of Cargo's `build` directory, a test writes its files under its working directory.
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let executable = dir.path().join("test.exe");
    std::fs::hard_link(std::env::current_exe().unwrap(), &executable).unwrap();

    let mut command = Command::new(executable);
    command
        .current_dir(&dir)
        .args(["--ignored", "--exact", &format!("fault_sources::{source}")]);
    command
        .env("SCHISM_SEED", seed.to_string())
        .env("SCHISM_SHRINK", "0")
        .env_remove("SCHISM_SAVE");
    let output = command.output().unwrap();

    let mut files = std::fs::read_dir(dir.path().join("target/schism")).unwrap_or_else(|_| panic!("{output:?}"));
    files
        .find_map(|file| load_recording(file.unwrap().path()).ok())
        .unwrap_or_else(|| panic!("{output:?}"))
}

#[test]
fn every_entry_point_executes_the_same_run() {
    for (source, seed) in SOURCES {
        let dir = TestDir::new();
        dir.write("source.toml", &scenario(source).to_toml());
        let input = "source.toml --system dual-primary";

        // `run` provides the reference.
        dir.run_expecting(exit::VIOLATION, &format!("run {input} --seed {seed} --out run.toml"));
        let expected = load_recording(dir.path("run.toml")).unwrap().verdict;

        // `sweep` and `replay`.
        dir.run_expecting(
            exit::VIOLATION,
            &format!("sweep {input} --seeds {seed}..{} --jobs 1 --out log.jsonl", seed + 1),
        );
        let log: Vec<Value> = dir
            .read("log.jsonl")
            .lines()
            .map(|line| line.parse().unwrap())
            .collect();
        let replayed = dir
            .run_expecting(exit::VIOLATION, "replay run.toml --format json")
            .lines();
        for lines in [log, replayed] {
            let outcome = lines
                .iter()
                .find(|line| line["kind"] == "outcome" && line["seed"] == seed)
                .unwrap();
            assert_eq!(outcome["digest"], json!(expected.digest), "{source}");
            assert_eq!(outcome["verdict"], json!(expected.verdict), "{source}");
        }

        // The shrinker, as a library and as a command.
        let spec = generate(scenario(source), DUAL_PRIMARY, seed).unwrap();
        let first_trial = Shrinker::new(&runner(DUAL_PRIMARY), DUAL_PRIMARY.name(), &spec)
            .unwrap()
            .first_trial;
        assert_eq!(first_trial.recording.unwrap().verdict, expected, "{source}");
        dir.run_expecting(exit::OK, &format!("shrink {input} --seed {seed} --budget 1 --jobs 1"));

        // `#[schism::test]`.
        assert_eq!(record_with_test(source, seed).verdict, expected, "{source}");
    }
}

/// Returns the kinds of fault that a few seeds generate for a variant of `raft` that excludes the given kinds.
fn generated_kinds(scenario: &Scenario, excluded: &[FaultKindId]) -> Result<BTreeSet<FaultKindId>, RunError> {
    let mut system = DeclaredSystem {
        promises_failover: true,
        has_disks: true,
        ..DeclaredSystem::default()
    };
    system.assumptions.excluded_faults = excluded.to_vec();
    let measure = |spec: &RunSpec| runner(RAFT).execute(spec).map(|run| Measurement::from(&run));
    let generator = Generator::new(scenario.clone().into(), system, None, &measure)?;

    let mut faults = Vec::new();
    for seed in 0..4 {
        // A triggered fault may never start, and only a completed run has the faults of its patterns.
        let spec = generator.generate(seed)?;
        faults.extend(runner(RAFT).execute(&spec)?.spec.faults);
        faults.extend(spec.faults);
    }

    Ok(faults
        .iter()
        .filter(|fault| fault.origin != Origin::Listed)
        .map(|fault| fault.kind.id())
        .collect())
}

#[test]
fn excluded_kinds_are_never_generated() {
    let without_nemesis = Scenario {
        nemesis: None,
        ..scenario("adaptive")
    };
    for mut scenario in [
        scenario("nemesis"),
        scenario("swarm"),
        scenario("adaptive"),
        without_nemesis,
    ] {
        let source = &scenario.settings.name;

        // Exclude every kind that is usually generated, except partitions, so that the nemesis has one kind to choose.
        let mut forbidden = generated_kinds(&scenario, &[]).unwrap();
        forbidden.remove(&FaultKindId::Partition);
        let forbidden_list: Vec<FaultKindId> = forbidden.iter().copied().collect();
        assert!(!forbidden.is_empty(), "{source}");

        // First the system excludes them.
        let kinds = generated_kinds(&scenario, &forbidden_list).unwrap();
        assert!(
            kinds.is_disjoint(&forbidden),
            "{source} has {kinds:?}, but the system excludes {forbidden:?}"
        );

        // Then the scenario's nemesis does.
        let Some(nemesis) = &mut scenario.nemesis else { continue };
        nemesis.excluded_kinds = forbidden_list;
        let kinds = generated_kinds(&scenario, &[]).unwrap();
        assert!(
            kinds.is_disjoint(&forbidden),
            "{source} has {kinds:?}, but excludes {forbidden:?}"
        );
    }
}

#[test]
fn enumeration_that_needs_an_excluded_kind_is_refused() {
    let mut enumerated = Scenario {
        nemesis: scenario("nemesis").nemesis,
        ..scenario("enumerated")
    };
    let error = generated_kinds(&enumerated, &[FaultKindId::Partition]).unwrap_err();
    assert_mentions(&error.message, "excludes the fault `partition`");

    enumerated.nemesis.as_mut().unwrap().excluded_kinds = vec![FaultKindId::Partition];
    assert_eq!(generated_kinds(&enumerated, &[]), Err(error));
}

#[test]
fn listed_fault_is_kept_even_if_its_kind_is_excluded() {
    let mut system = DeclaredSystem::default();
    system.assumptions.excluded_faults = vec![FaultKindId::Partition];
    let generator = Generator::without_measurement(scenario("listed").into(), system).unwrap();

    assert_eq!(generator.generate(0).unwrap().faults, scenario("listed").faults);
}

#[test]
fn listed_fault_that_never_starts_prevents_a_pass() {
    // Only external programs have this event.
    let trigger = Trigger {
        event: TriggerEvent::FileRenamed,
        delay_ms: 0,
    };
    let crash = Crash {
        target: "@there".into(),
    };
    let at_ms = 1000;
    let for_ms = Some(500);
    let untriggered = Fault {
        when: Some(trigger),
        ..Fault::new(at_ms, for_ms, crash)
    };

    for (source, seed) in SOURCES {
        let mut scenario = scenario(source);
        scenario.faults.push(untriggered.clone());
        let run = runner(RAFT).execute(&generate(scenario, RAFT, seed).unwrap()).unwrap();
        assert!(!run.spec.faults.is_empty(), "{source} should have other faults");

        let recording = Recording::parse(source, &run.to_recording().to_toml()).unwrap();
        let replayed = runner(RAFT).execute(&recording.spec).unwrap();

        // An enumeration replaces the listed faults, including the one that never starts.
        let keeps_listed_faults = source != "enumerated";
        for outcome in [run.outcome, replayed.outcome] {
            if keeps_listed_faults {
                assert_eq!(outcome.verdict, Verdict::Inconclusive, "{source}");
                assert_mentions(&outcome.inconclusive.join("; "), "never triggered: crash");
            } else {
                assert_eq!(outcome.verdict, Verdict::Pass, "{source}");
            }
        }
    }
}
