//! Executes one instruction of a thread at a time.

use crate::ProcessError;
use crate::linux::thread_status::signal_bit;
use crate::linux::tracee::{Stop, Tracee};
use nix::libc::SIGTRAP;

/// Single-steps a thread. Each step raises `SIGTRAP`, and the kernel would remove the program's handler if that signal
/// were blocked, so it is unblocked until this is dropped.
pub(super) struct Stepper {
    pub tracee: Tracee,
    original_mask: u64,
}

impl Stepper {
    /// Returns `false` if a step would consume the program's own `SIGTRAP`, or make it stop ignoring that signal.
    pub(super) fn can_step(tracee: Tracee) -> Result<bool, ProcessError> {
        let signals = tracee.signals()?;
        Ok((signals.pending | signals.ignored) & signal_bit(SIGTRAP) == 0)
    }

    pub(super) fn new(tracee: Tracee) -> Result<Stepper, ProcessError> {
        let original_mask = tracee.signal_mask()?;
        tracee.set_signal_mask(original_mask & !signal_bit(SIGTRAP))?;
        Ok(Stepper { tracee, original_mask })
    }

    /// Executes one instruction. Returns the stop if the thread would also have stopped without being stepped.
    pub(super) fn step(&self) -> Result<Option<Stop>, ProcessError> {
        let stop = self.tracee.step()?;
        Ok((stop != Stop::Signal(SIGTRAP)).then_some(stop))
    }

    /// Executes `count` instructions that have already been executed in the same states without a stop.
    pub(super) fn step_in_cycle(&self, count: u64) -> Result<(), ProcessError> {
        for _ in 0..count {
            match self.step()? {
                None => {}
                Some(Stop::Exit(_)) => return Err(ProcessError::Killed),
                Some(_) => {
                    let feature = "changing the protection of memory on which a thread spins";
                    return Err(ProcessError::Unsupported(feature.into()));
                }
            }
        }
        Ok(())
    }
}

impl Drop for Stepper {
    fn drop(&mut self) {
        // This fails only if the thread no longer exists.
        let _ = self.tracee.set_signal_mask(self.original_mask);
    }
}
