//! What lessons and cases say alike.

use crate::stories::model::Complaint;
use schism_cli::warn::warn;
use schism_cli::{Failure, Terminal};
use std::io::{IsTerminal, stderr, stdin};

/// A complaint about an argument.
pub(crate) fn usage(complaint: Complaint) -> Failure {
    Failure::Usage(complaint.to_string())
}

/// Says on standard error, before the work begins, that it takes a while: with a bar on a terminal, elsewhere with a line.
/// The work tells of each step that is done.
pub(crate) fn working<T>(terminal: &Terminal, steps: usize, work: impl FnOnce(&(dyn Fn() + Sync)) -> T) -> T {
    const WHAT: &str = "Simulating";
    if !stderr().is_terminal() {
        warn(&format!("{WHAT} ..."));
    }
    let bar = terminal.progress(steps as u64, WHAT);
    bar.tick();
    let done = work(&|| bar.inc(1));
    bar.finish_and_clear();
    done
}

/// Prints text, without the characters that the terminal cannot show.
pub(crate) fn show(terminal: &mut Terminal, text: &str) -> Result<(), Failure> {
    terminal.print(&terminal.style.plain_text(text))
}

/// Prompts for a line until `parse` accepts one. Fails if the input ends.
pub(crate) fn prompt<T>(
    terminal: &mut Terminal,
    text: &str,
    mut parse: impl FnMut(&str) -> Result<T, Complaint>,
) -> Result<T, Failure> {
    loop {
        terminal.print(text)?;
        terminal.flush()?;
        let mut line = String::new();
        if stdin().read_line(&mut line)? == 0 {
            return Err(Failure::Usage("the answers ended before the questions did".into()));
        }
        match parse(line.trim()) {
            Ok(answer) => return Ok(answer),
            Err(complaint) => terminal.line(&complaint.to_string())?,
        }
    }
}
