//! Handles Ctrl-C and SIGTERM. The first signal requests a graceful stop, and the second exits immediately.

use super::exit_status::CliError;
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::flag;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// A flag that is set when a stop signal is received.
pub(crate) struct InterruptFlag(Arc<AtomicBool>);

impl InterruptFlag {
    /// Installs the signal handlers.
    pub(crate) fn install() -> Result<InterruptFlag, CliError> {
        let requested = Arc::new(AtomicBool::new(false));
        for signal in [SIGINT, SIGTERM] {
            // Register the handler that exits before the handler that sets the flag. Otherwise, the first signal would
            // exit immediately. The exit code follows the shell convention for signals.
            flag::register_conditional_shutdown(signal, 128 + signal, requested.clone())?;
            flag::register(signal, requested.clone())?;
        }
        Ok(InterruptFlag(requested))
    }

    /// Makes a child process ignore stop signals. The terminal sends Ctrl-C to the whole process group, but only the
    /// parent should handle it.
    pub(crate) fn ignore_in_child() -> Result<(), CliError> {
        for signal in [SIGINT, SIGTERM] {
            flag::register(signal, Arc::new(AtomicBool::new(false)))?;
        }
        Ok(())
    }

    /// Returns `true` if a stop signal has been received.
    pub(crate) fn is_set(&self) -> bool {
        self.0.load(Ordering::SeqCst)
    }
}
