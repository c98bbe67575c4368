//! Determinism checks: repeats a run under conditions that must not affect it.
//!
//! If a run depends on hash map order, the system clock, a process-wide counter or the thread that it runs on, at least
//! one of these conditions changes its result.

use super::{Capture, RunSummary, Runner};
use schism_report::event_format::describe_digest_mismatch;
use schism_report::recording_file::decode_trace;
use schism_run::RunError;
use schism_scenario::{RecordedVerdict, Recording, RunSpec};

/// The diagnosis if programs that run as simulated processes are not deterministic.
pub const PROGRAM_NONDETERMINISM: &str = "two runs differ, which is a limit of the simulator and not a verdict \
    on the program: look for a program or file that changed between the runs, reads of /proc or of the machine's \
    other state, or the `rdrand` instruction";

/// The diagnosis if only the replay of a run's recording differs.
pub const RECORDING_DIVERGENCE: &str =
    "the seed gives the same run again, but its recording does not; please report this as a bug";

/// The number of other seeds to run in between, to advance process-wide counters.
const OTHER_SEEDS: u64 = 2;

/// A difference between two runs that should be the same.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("not deterministic: {difference}; {remedy}")]
pub struct Nondeterminism {
    difference: String,
    remedy: &'static str,
}

/// Checks that `first`, a run of `spec`, is repeated by the file of its recording or, if it has none, by `spec`.
///
/// `remedy` is the advice for code that shares the simulator's process, which depends on how `runner` isolates it.
///
/// # Errors
/// Returns the difference. It names the first event that differs if `first` has its trace.
pub fn check(
    runner: &dyn Runner,
    spec: &RunSpec,
    first: &RunSummary,
    remedy: &'static str,
) -> Result<(), Nondeterminism> {
    let capture = Capture {
        trace: first.trace.is_some(),
        ..Capture::default()
    };
    let remedy = select_remedy(first, remedy);
    let check_rerun_of_spec = || compare(first, runner.run(spec, capture), remedy);

    let Some(recording) = &first.recording else {
        return check_rerun_of_spec();
    };
    let replayed = replay_from_text(runner, recording, capture);
    let Err(divergence) = compare(first, replayed, RECORDING_DIVERGENCE) else {
        return Ok(());
    };

    // The recording is at fault only if the run itself can be repeated.
    check_rerun_of_spec()?;
    Err(divergence)
}

/// Checks that `second` has the verdict of the `first` run of its spec. `remedy` is as for [`check`].
///
/// # Errors
/// Returns the difference.
pub fn check_verdict(first: &RecordedVerdict, second: &RunSummary, remedy: &'static str) -> Result<(), Nondeterminism> {
    let repeated = second.outcome.to_recorded_verdict();
    if repeated == *first {
        return Ok(());
    }

    Err(Nondeterminism {
        difference: describe_verdicts(first, &repeated),
        remedy: select_remedy(second, remedy),
    })
}

fn select_remedy(run: &RunSummary, in_process_remedy: &'static str) -> &'static str {
    if run.inputs.has_processes() {
        PROGRAM_NONDETERMINISM
    } else {
        in_process_remedy
    }
}

/// Runs `recording` as if it had been written to a file and read again.
fn replay_from_text(runner: &dyn Runner, recording: &Recording, capture: Capture) -> Result<RunSummary, RunError> {
    let parsed = Recording::parse("the recording", &recording.to_toml())?;
    runner.run(&parsed.spec, capture)
}

fn compare(
    first: &RunSummary,
    second: Result<RunSummary, RunError>,
    remedy: &'static str,
) -> Result<(), Nondeterminism> {
    let difference = match second {
        Ok(second) if second.outcome.to_recorded_verdict() == first.outcome.to_recorded_verdict() => return Ok(()),
        Ok(second) => describe_difference(first, &second),
        Err(error) => format!("one run did not complete ({error})"),
    };
    Err(Nondeterminism { difference, remedy })
}

fn describe_difference(first: &RunSummary, second: &RunSummary) -> String {
    if let Some(first) = first.trace.as_deref().and_then(decode_trace)
        && let Some(second) = second.trace.as_deref().and_then(decode_trace)
    {
        return describe_digest_mismatch(&first.trace, &second.trace);
    }

    describe_verdicts(
        &first.outcome.to_recorded_verdict(),
        &second.outcome.to_recorded_verdict(),
    )
}

fn describe_verdicts(first: &RecordedVerdict, second: &RecordedVerdict) -> String {
    let describe = |recorded: &RecordedVerdict| match recorded.digest {
        Some(digest) => format!("{} with digest {digest}", recorded.verdict.name()),
        None => recorded.verdict.name().to_owned(),
    };
    format!("first {}, then {}", describe(first), describe(second))
}

/// Repeats a run three times: immediately, after running other seeds, and on another thread. Returns each result with a
/// label, so that the caller can compare it with the original run.
///
/// # Errors
/// Returns the first error from `run`.
///
/// # Panics
/// Panics if `run` panics.
pub fn repeat_in_process<T: Send, E: Send>(
    seed: u64,
    run: impl Fn(u64) -> Result<T, E> + Sync,
) -> Result<[(&'static str, T); 3], E> {
    let immediate = run(seed)?;

    for other in (1..=OTHER_SEEDS).rev() {
        run(seed.wrapping_add(other))?;
    }
    let after_others = run(seed)?;

    // Another seed runs at the same time, to expose state that threads share.
    let on_thread = std::thread::scope(|scope| {
        let concurrent = scope.spawn(|| run(seed.wrapping_add(1)));
        let repeated = scope.spawn(|| run(seed));
        concurrent.join().expect("the concurrent run panicked")?;
        repeated.join().expect("the repeated run panicked")
    })?;

    Ok([
        ("immediately", immediate),
        ("after other seeds", after_others),
        ("on another thread", on_thread),
    ])
}
