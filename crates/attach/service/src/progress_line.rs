//! A progress line for tests that run in a terminal.
//!
//! libtest captures `eprint!` but not direct writes to stderr. The cursor is restored after each update, so libtest's
//! next output overwrites the line.

use schism_sim::host::lock;
use std::io::{IsTerminal, Write};
use std::sync::Mutex;

/// The maximum line width. If the line wrapped, the cursor position could not be restored.
const MAX_WIDTH: usize = 70;

/// The progress line of a test.
pub(crate) struct ProgressLine {
    /// The number of runs of a search or of the shrinker so far.
    runs: Mutex<u64>,
}

impl ProgressLine {
    /// Creates an empty line. On a terminal, slow measurements are also reported from now on.
    pub(crate) fn start() -> ProgressLine {
        if std::io::stderr().is_terminal() {
            schism_run::progress::start_reporting();
        }
        ProgressLine { runs: Mutex::new(0) }
    }

    /// Replaces the progress line with `text`.
    pub(crate) fn show(&self, text: &str) {
        let mut stderr = std::io::stderr().lock();
        if stderr.is_terminal() {
            let line: String = text.chars().take(MAX_WIDTH).collect();
            // Progress output is best-effort.
            let _ = write!(stderr, "\x1b7{line}\x1b[K\x1b8").and_then(|()| stderr.flush());
        }
    }

    /// Counts a run of `activity` and updates the line.
    pub(crate) fn record_run(&self, activity: &str) {
        let mut runs = lock(&self.runs);
        *runs += 1;
        self.show(&format!("{activity} ({runs} runs)"));
    }
}

/// Clears the line.
impl Drop for ProgressLine {
    fn drop(&mut self) {
        self.show("");
    }
}
