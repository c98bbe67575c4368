//! Detects a run that has stopped making progress.

use schism_run::{ErrorClass, RunError};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

/// The time for which a run may make no progress by default. A step of the simulator normally takes less than a
/// millisecond.
pub const DEFAULT_LIMIT: Duration = Duration::from_secs(120);

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The time for which a run has made no progress.
///
/// It counts polls instead of measuring time, so that it does not mistake a suspended machine for a hang.
#[derive(Default)]
pub(crate) struct Stall {
    last_progress: Option<u64>,
    duration: Duration,
}

impl Stall {
    /// Records a poll that follows a wait of `interval`. `progress` is as for [`wait`].
    pub(crate) fn record(&mut self, progress: Option<u64>, interval: Duration) {
        let has_stood_still = progress.is_some() && progress == self.last_progress;
        if has_stood_still {
            self.duration += interval;
        } else {
            self.duration = Duration::ZERO;
        }
        self.last_progress = progress;
    }

    pub(crate) fn duration(&self) -> Duration {
        self.duration
    }
}

/// Waits for the result of a run. `progress` returns a number that changes while the run advances, or `None` while it
/// cannot hang.
///
/// # Errors
/// Returns an error if that number has stayed the same for `limit`, if `is_needed` returns `false`, or if the sender
/// is dropped.
pub fn wait<T>(
    receiver: &Receiver<T>,
    limit: Duration,
    is_needed: &dyn Fn() -> bool,
    mut progress: impl FnMut() -> Option<u64>,
) -> Result<T, RecvTimeoutError> {
    let mut stall = Stall::default();
    stall.record(progress(), Duration::ZERO);

    while stall.duration() < limit && is_needed() {
        match receiver.recv_timeout(POLL_INTERVAL) {
            Err(RecvTimeoutError::Timeout) => stall.record(progress(), POLL_INTERVAL),
            result => return result,
        }
    }
    Err(RecvTimeoutError::Timeout)
}

/// Returns the error for a run that has made no progress for `limit`.
pub fn hang_error(limit: Duration, runs_programs: bool) -> RunError {
    let message = format!("timed out after {} s without progress", limit.as_secs());
    if runs_programs {
        // A correct program may wait in a loop that the simulator cannot preempt.
        return RunError::new(ErrorClass::SimulatorLimit, message);
    }

    let remedy = "look for a loop without an await, or a lock that is never released";
    RunError::new(ErrorClass::TimedOut, format!("{message}; {remedy}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc::channel;

    /// Waits for a run that completes after four polls, with a limit of two.
    fn wait_for_slow_run(progress: fn(u64) -> Option<u64>) -> Result<(), RecvTimeoutError> {
        let (sender, receiver) = channel();
        let mut polls = 0;
        wait(&receiver, 2 * POLL_INTERVAL, &|| true, || {
            polls += 1;
            if polls > 4 {
                sender.send(()).unwrap();
            }
            progress(polls)
        })
    }

    #[test]
    fn only_a_run_without_progress_times_out() {
        assert_eq!(wait_for_slow_run(Some), Ok(()));
        assert_eq!(wait_for_slow_run(|_| None), Ok(()));
        assert_eq!(wait_for_slow_run(|_| Some(7)), Err(RecvTimeoutError::Timeout));
    }
}
