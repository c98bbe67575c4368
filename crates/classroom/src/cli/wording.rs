//! What lessons and cases say alike.

use crate::stories::model::Complaint;
use schism_cli::warn::warn;
use schism_cli::{Failure, Terminal};
use schism_viewer::style::{Style, Tone, hang};
use std::io::{IsTerminal, stderr};

/// A complaint about an argument.
pub fn usage((problem, help): Complaint) -> Failure {
    Failure::Usage(format!("{problem}; {help}"))
}

/// Says on standard error, before the work begins, that it takes a while: with a bar on a terminal, elsewhere with a line.
/// The work tells of each step that is done.
pub fn working<T>(terminal: &Terminal, steps: usize, work: impl FnOnce(&(dyn Fn() + Sync)) -> T) -> T {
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

/// How an answer was judged: `50 s: wrong. It is 2.1 s.`
pub fn verdict(chosen: &str, is_right: bool, solution: &str, style: Style) -> String {
    let (tone, word) = if is_right { (Tone::Good, "right") } else { (Tone::Bad, "wrong") };
    let said = format!("{chosen}: {}.", style.paint(tone, word));
    // A letter that is right says all; of a number the run knows more digits.
    if chosen == solution { said } else { format!("{said} It is {solution}.") }
}

/// The explanation of a choice, after its letter.
pub fn choice_text(letter: char, text: &str) -> String {
    hang(&format!("   {letter}) "), text, 6)
}
