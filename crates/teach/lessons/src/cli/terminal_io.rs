//! Terminal input and output shared by lessons and case studies.

use schism_commands::warn::warn;
use schism_commands::{CliError, Terminal};
use schism_lesson_models::validation_error::ValidationError;
use std::io::{IsTerminal, stderr, stdin};

/// Converts an invalid argument into a usage error.
pub(crate) fn usage_error(error: ValidationError) -> CliError {
    CliError::Usage(error.to_string())
}

/// Runs `work` with a progress bar, or with a one-line notice if stderr is not a terminal. `work` receives a callback
/// to call after each step.
pub(crate) fn with_progress<T>(terminal: &Terminal, steps: usize, work: impl FnOnce(&(dyn Fn() + Sync)) -> T) -> T {
    const LABEL: &str = "Simulating";
    if !stderr().is_terminal() {
        warn(&format!("{LABEL} ..."));
    }

    let bar = terminal.progress_bar(steps as u64, LABEL);
    bar.tick();
    let result = work(&|| bar.inc(1));
    bar.finish_and_clear();
    result
}

/// Prints `text`, replacing characters that the terminal cannot display.
pub(crate) fn print_text(terminal: &mut Terminal, text: &str) {
    terminal.print(&terminal.style.replace_unsupported_chars(text));
}

/// Prompts for a line until `parse` accepts one. Returns an error if the input ends first.
pub(crate) fn prompt<T>(
    terminal: &mut Terminal,
    text: &str,
    mut parse: impl FnMut(&str) -> Result<T, ValidationError>,
) -> Result<T, CliError> {
    loop {
        terminal.print(text);
        terminal.flush();

        let mut line = String::new();
        let bytes_read = stdin().read_line(&mut line)?;
        if bytes_read == 0 {
            return Err(CliError::Usage("input ended before all questions were answered".into()));
        }

        match parse(line.trim()) {
            Ok(answer) => return Ok(answer),
            Err(error) => terminal.line(&error.to_string()),
        }
    }
}
