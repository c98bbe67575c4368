//! Describes how a program ended, in the simulator or on the wall clock.

use std::fmt::Display;
use std::process::ExitStatus;

/// The exit code of a Rust program whose main thread has panicked.
const PANIC_EXIT_CODE: i32 = 101;
/// The number of output lines in a description.
const REPORTED_LINES: usize = 8;
/// Lower-case text that marks the line with the cause of an exit, for programs that print a stack trace, their usage or
/// shutdown messages after it: Go, MongoDB, PostgreSQL and others.
const ERROR_MARKERS: [&str; 5] = ["panic: ", "flag provided but not defined", r#""s":"e""#, r#""s":"f""#, "fatal"];

/// Returns `true` if a program chose to exit, as opposed to ending with a signal or a Rust panic.
pub fn is_orderly_exit(status: ExitStatus) -> bool {
    status.code().is_some_and(|code| code != PANIC_EXIT_CODE)
}

/// Describes the exit of `program` in one line, followed by the [`last_lines`] of its `output`.
pub fn describe_exit(program: &str, status: ExitStatus, output: &str) -> String {
    describe_event(program, format_args!("ended with {status}"), output)
}

pub(crate) fn describe_event(program: &str, event: impl Display, output: &str) -> String {
    format!("`{program}` {event}; its last output:\n{}", last_lines(output))
}

/// Returns the last lines of a program's output, preceded by its [`error_line`] if that came earlier.
pub fn last_lines(output: &str) -> String {
    let lines: Vec<&str> = output.lines().collect();
    let last = &lines[lines.len().saturating_sub(REPORTED_LINES)..];
    match error_line(output).filter(|error| !last.contains(error)) {
        Some(error) => format!("{error}\n...\n{}", last.join("\n")),
        None => last.join("\n"),
    }
}

/// Returns the line of a program's output that most likely explains its failure. Ignores indented lines, which belong to
/// stack traces and usage text.
pub fn error_line(output: &str) -> Option<&str> {
    let lines = || output.lines().filter(|line| line.starts_with(|first: char| !first.is_whitespace()));
    let marked = ERROR_MARKERS.iter().find_map(|marker| lines().rfind(|line| line.to_lowercase().contains(marker)));
    marked.or_else(|| lines().next_back())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_is_found_before_a_stack_trace_or_shutdown_messages() {
        let go = "starting\npanic: log is corrupt\n\ngoroutine 1 [running]:\nlog.Fatal()\n\t/main.go:7\n";
        assert_eq!(error_line(go), Some("panic: log is corrupt"));
        assert_eq!(error_line("FATAL: no space\nLOG: shut down\n"), Some("FATAL: no space"));
        assert_eq!(error_line("starting\nIOException: no space\n\tat Log.open\n"), Some("IOException: no space"));
        assert_eq!(error_line(""), None);
    }

    #[test]
    fn error_is_shown_even_if_a_long_stack_trace_follows() {
        let shown = last_lines(&format!("panic: log is corrupt\n{}", "\t/main.go:7\n".repeat(30)));
        assert!(shown.starts_with("panic: log is corrupt\n...\n"), "{shown}");
        assert_eq!(shown.lines().count(), 2 + REPORTED_LINES);
        assert_eq!(last_lines("first\nlast\n"), "first\nlast");
    }
}
