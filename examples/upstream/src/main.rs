//! Replays reproductions of upstream bugs against the library releases in this crate's lock file.

use schism::report::recording_file::save_scenario;
use schism::rng::seed_range::SeedRange;
use schism::run::{CompletedRun, RunError, RunOptions, RunOutcome, System, run};
use schism::scenario::{self, Scenario};
use schism::shrink::{InProcessOracle, ShrinkLimits, shrink};
use schism::sweep::{SeedResult, SweepConfig, sweep};
use schism_engines::upstream::{BugReproduction, UpstreamFix};
use schism_viewer::event_format::format_event;
use std::error::Error;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

const USAGE: &str = "\
usage: upstream show FILE                              replay a reproduction; exits with 0 if it passes,
                                                       1 if the recorded checks fail, 2 if others do
       upstream fixed FILE                             replay it on the system that has the fix
       upstream events FILE FROM TO                    print the events between two times, in seconds
       upstream sweep SCENARIO SYSTEM SEEDS            list the seeds that fail
       upstream shrink SCENARIO SYSTEM SEED CHECK OUT  write the smallest run that still fails CHECK";

/// The exit code for a command that could not be executed.
const EXIT_HARNESS_ERROR: u8 = 70;

fn main() -> ExitCode {
    schism_engines::systems::register_systems();
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    dispatch(&arguments).unwrap_or_else(|error| {
        eprintln!("error: {error}");
        ExitCode::from(EXIT_HARNESS_ERROR)
    })
}

fn dispatch(arguments: &[String]) -> Result<ExitCode, Box<dyn Error>> {
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["show", file] => {
            let reproduction = load_reproduction(file)?;
            let system = reproduction.recording().system.parse()?;
            Ok(replay(&reproduction, system)?)
        }
        ["fixed", file] => {
            let reproduction = load_reproduction(file)?;
            match &reproduction.bug.fix {
                UpstreamFix::System(system) => Ok(replay(&reproduction, system.parse()?)?),
                UpstreamFix::Release(release) => {
                    Err(format!("{file}: cannot replay the fix because it is not available as a system; it is in release \
                     {release}").into())
                }
            }
        }
        ["events", file, from, to] => print_events(&scenario::load(file)?, from.parse()?, to.parse()?),
        ["shrink", scenario, system, seed, check, out] => {
            shrink_run(&scenario::load(scenario)?.prefer_fast(), system.parse()?, seed.parse()?, check, Path::new(out))
        }
        ["sweep", scenario, system, seeds] => sweep_seeds(scenario, system.parse()?, seeds.parse()?),
        _ => {
            eprintln!("{USAGE}");
            Ok(ExitCode::from(64))
        }
    }
}

fn load_reproduction(file: &str) -> Result<BugReproduction, Box<dyn Error>> {
    let text = std::fs::read_to_string(file).map_err(|error| format!("cannot read {file}: {error}"))?;
    Ok(BugReproduction::parse(file, &text).map_err(|error| error.to_plain_text())?)
}

/// Replays a reproduction on a system and prints the results of the checks.
fn replay(reproduction: &BugReproduction, system: System) -> Result<ExitCode, RunError> {
    let recorded = reproduction.recording();
    let CompletedRun { outcome: result, .. } =
        run(&reproduction.scenario, system, recorded.seed, &RunOptions::default())?;
    println!("{} under {system}: {}\n{}", result.scenario, result.verdict.name(), certificates(&result));
    let failed = result.failed_checks();
    Ok(if failed.is_empty() {
        ExitCode::SUCCESS
    } else if failed == recorded.verdict.checks {
        ExitCode::from(1)
    } else {
        println!("the failed checks differ from those recorded in the reproduction: {}", recorded.verdict.checks.join(", "));
        ExitCode::from(2)
    })
}

/// Runs many seeds and prints those that fail.
fn sweep_seeds(scenario: &str, system: System, seeds: SeedRange) -> Result<ExitCode, Box<dyn Error>> {
    let scenario = scenario::load(scenario)?.prefer_fast();
    let config = SweepConfig { jobs: jobs(), seed_timeout: Duration::from_secs(120) };
    let job = move |seed| run(&scenario, system, seed, &RunOptions::default()).map(|run| run.outcome);
    let mut failing = Vec::new();
    sweep(seeds, &config, job, |seed, result| {
        let message = match result {
            SeedResult::Completed(Ok(outcome)) if outcome.violations.is_empty() => return,
            SeedResult::Completed(Ok(outcome)) => certificates(&outcome),
            SeedResult::Completed(Err(error)) => error.to_string(),
            SeedResult::Panicked(message) => message,
            SeedResult::Hung => "timed out after two minutes".into(),
        };
        println!("seed {seed}: {message}");
        failing.push(seed);
    });
    println!("{} seeds failed: {failing:?}", failing.len());
    Ok(if failing.is_empty() { ExitCode::SUCCESS } else { ExitCode::from(1) })
}

/// Prints the events of a recorded run, for comparison with the library's source.
fn print_events(recorded: &Scenario, from_s: f64, to_s: f64) -> Result<ExitCode, Box<dyn Error>> {
    let explicit = recorded.explicit.as_ref().ok_or("the file does not contain a recorded run")?;
    let CompletedRun { trace, .. } = run(recorded, explicit.system.parse()?, explicit.seed, &RunOptions::default())?;
    let range = from_s * 1e9..to_s * 1e9;
    for entry in trace.events.iter().filter(|entry| range.contains(&(entry.t_ns as f64))) {
        println!("{}", format_event(&trace, entry));
    }
    Ok(ExitCode::SUCCESS)
}

/// Shrinks a failing run, which is the first step in creating a reproduction.
fn shrink_run(
    scenario: &Scenario,
    system: System,
    seed: u64,
    check: &str,
    out: &Path,
) -> Result<ExitCode, Box<dyn Error>> {
    let oracle = InProcessOracle { system, options: RunOptions::default() };
    let recorded =
        if scenario.explicit.is_some() { scenario.clone() } else { scenario.to_explicit(system.name(), seed) };
    let limits = ShrinkLimits { jobs: jobs(), simulated_ms: 4_000_000 };
    let shrunk = shrink(&recorded, check, &oracle, &limits)?;
    for needed in &shrunk.necessity {
        println!("without {}: {}", needed.description, needed.verdict_without);
    }
    println!("{:?}\n{}", shrunk.after, shrunk.explanation.unwrap_or_default());
    save_scenario(&shrunk.scenario, out)?;
    Ok(ExitCode::SUCCESS)
}

fn jobs() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

fn certificates(outcome: &RunOutcome) -> String {
    let violations = outcome.violations.iter();
    violations
        .map(|violation| format!("{}: {}", violation.check.name(), violation.certificate.explanation))
        .collect::<Vec<_>>()
        .join("\n")
}
