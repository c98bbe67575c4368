//! How far a test is, for somebody who waits for it at a terminal.
//!
//! libtest keeps what tests print, but not what is written to the standard error itself. The line is written from where the
//! cursor is, and the cursor goes back there: what libtest writes next replaces it.

use crate::host::lock;
use std::io::{IsTerminal, Write};
use std::sync::Mutex;

/// A line may not be wrapped, or the cursor would not find back.
const WIDTH: usize = 70;

/// The line that tells how far a test is.
#[derive(Default)]
pub(super) struct Progress {
    /// How many runs were made to shrink a failing one.
    runs: Mutex<u64>,
}

impl Progress {
    /// Shows a text in place of the one before.
    pub(crate) fn show(&self, text: &str) {
        let mut stderr = std::io::stderr().lock();
        if stderr.is_terminal() {
            let line: String = text.chars().take(WIDTH).collect();
            // Nobody misses a progress line that cannot be written.
            let _ = write!(stderr, "\x1b7{line}\x1b[K\x1b8").and_then(|()| stderr.flush());
        }
    }

    /// One more run was made to shrink a failing one.
    pub(crate) fn shrinks(&self, test: &str) {
        let mut runs = lock(&self.runs);
        *runs += 1;
        self.show(&format!("{test} fails; looking for the smallest run that does: {runs} tried"));
    }
}

/// The line goes with the test.
impl Drop for Progress {
    fn drop(&mut self) {
        self.show("");
    }
}
