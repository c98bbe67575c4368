//! Determinism checks: repeats a run under conditions that must not affect it.
//!
//! If a run depends on hash map order, the system clock, a process-wide counter or the thread that it runs on, at least
//! one of these conditions changes its result. This module does not repeat the run in a new process; the executable
//! does that.

/// The number of other seeds to run in between, to advance process-wide counters.
const OTHER_SEEDS: u64 = 2;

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
    let on_thread = std::thread::scope(|scope| {
        let concurrent = scope.spawn(|| run(seed.wrapping_add(1)));
        let repeated = scope.spawn(|| run(seed));
        concurrent.join().expect("the concurrent run panicked")?;
        repeated.join().expect("the repeated run panicked")
    })?;
    Ok([("immediately", immediate), ("after other seeds", after_others), ("on another thread", on_thread)])
}
