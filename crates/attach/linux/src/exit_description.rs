//! Describes how a program ended, in the simulator or on the wall clock.

use schism_sim::executor::process_table::ExitReason;
use std::fmt::Display;
use std::path::Path;
use std::process::ExitStatus;

/// The exit code of a Rust program whose main thread has panicked.
const PANIC_EXIT_CODE: i32 = 101;
/// The event for [`describe_event`] if a thread or a task panics, which need not end its process.
pub(crate) const PRINTED_PANIC: &str = "printed a panic message";
/// The number of output lines in a description.
const REPORTED_LINES: usize = 8;
/// Lower-case text that marks the line with the cause of an exit, for programs that print a stack trace, their usage or
/// shutdown messages after it: Go, MongoDB, PostgreSQL and others.
const ERROR_MARKERS: [&str; 5] = [
    "panic: ",
    "flag provided but not defined",
    r#""s":"e""#,
    r#""s":"f""#,
    "fatal",
];
/// The starts of the lines with which Go, Java and Python begin to report an error that nothing has handled.
const STACK_TRACE_MARKERS: [&str; 4] = ["panic: ", "fatal error: ", "Exception in thread ", PYTHON_TRACEBACK];
const PYTHON_TRACEBACK: &str = "Traceback (most recent call last):";
/// The start of the line with which Node.js ends the report of an uncaught exception. The report has no fixed first line.
const NODE_REPORT_END: &str = "Node.js v";
/// The start of a frame in the stack trace of Node.js.
const NODE_FRAME: &str = "    at ";
/// Parts of the errors with which Python, Java and Node.js report that a module is not installed.
const MISSING_MODULE_MARKERS: [&str; 6] = [
    "ImportError",
    "ModuleNotFoundError",
    "ClassNotFoundException",
    "NoClassDefFoundError",
    "Cannot find module",
    "Cannot find package",
];

pub(crate) fn file_name(program: impl AsRef<Path>) -> String {
    program
        .as_ref()
        .file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .into_owned()
}

/// Returns `true` if `line` is the first of a stack trace.
fn starts_stack_trace(line: &str) -> bool {
    STACK_TRACE_MARKERS.iter().any(|marker| line.starts_with(marker))
}

/// Returns `true` if `line` shows that a program has printed a stack trace.
pub(crate) fn has_stack_trace(line: &str) -> bool {
    starts_stack_trace(line) || line.starts_with(NODE_REPORT_END)
}

/// Returns `true` if `line` is the first of the message of a Rust panic.
pub(crate) fn starts_panic_message(line: &str) -> bool {
    line.starts_with("thread '") && line.contains(" panicked at ")
}

/// Describes the first Rust panic in a part of the `output` of `program`, if there is one.
pub fn describe_panic(program: &str, output: &str) -> Option<String> {
    let from_panic = output.lines().skip_while(|line| !starts_panic_message(line));
    let message: Vec<&str> = from_panic.take(REPORTED_LINES).collect();
    (!message.is_empty()).then(|| describe_event(program, PRINTED_PANIC, &message.join("\n")).to_string())
}

/// Returns `true` if the error at the end of `output` is that a module is not installed.
pub(crate) fn reports_missing_module(output: &str) -> bool {
    let error = last_lines(output);
    MISSING_MODULE_MARKERS.iter().any(|marker| error.contains(marker))
}

/// Returns the index of the line with the exception, if `lines` end with the report of Node.js.
fn find_node_exception(lines: &[&str]) -> Option<usize> {
    if !lines.last()?.starts_with(NODE_REPORT_END) {
        return None;
    }
    let last_frame = lines.iter().rposition(|line| line.starts_with(NODE_FRAME))?;
    // A message can have several lines, as that about a missing module does.
    lines[..last_frame]
        .iter()
        .rposition(|line| !line.starts_with(' ') && line.contains("Error"))
}

/// Returns `true` if a process ended with a signal that reports a bug, as opposed to a request to end.
pub(crate) fn is_crash(status: ExitStatus) -> bool {
    // SIGILL, SIGTRAP, SIGABRT, SIGBUS, SIGFPE, SIGSEGV and SIGSYS.
    #[cfg(unix)]
    return matches!(
        std::os::unix::process::ExitStatusExt::signal(&status),
        Some(4..=8 | 11 | 31)
    );
    #[cfg(not(unix))]
    return status.code().is_none();
}

/// Returns `true` if a process has crashed in a way that it cannot have chosen in order to stop.
pub(crate) fn is_unintended_crash(status: ExitStatus) -> bool {
    // A program stops itself with SIGABRT. SIGBUS is how the kernel reports a disk error in a mapped file.
    #[cfg(unix)]
    if matches!(std::os::unix::process::ExitStatusExt::signal(&status), Some(6 | 7)) {
        return false;
    }
    is_crash(status)
}

/// Returns `true` if a program chose to exit, as opposed to ending with a signal or a Rust panic.
pub fn is_orderly_exit(status: ExitStatus) -> bool {
    status.code().is_some_and(|code| code != PANIC_EXIT_CODE)
}

/// Describes the exit of `program` in one line, followed by the [`last_lines`] of its `output`.
pub fn describe_exit(program: &str, status: ExitStatus, output: &str) -> String {
    exit_reason(program, status, output).to_string()
}

pub(crate) fn exit_reason(program: &str, status: ExitStatus, output: &str) -> ExitReason {
    ExitReason {
        exit_code: status.code(),
        ..describe_event(program, format_args!("ended with {status}"), output)
    }
}

pub(crate) fn describe_event(program: &str, event: impl Display, output: &str) -> ExitReason {
    match last_lines(output).as_str() {
        "" => format!("`{program}` {event}, without any output").into(),
        lines => ExitReason {
            summary: format!("`{program}` {event}"),
            output: Some(lines.to_owned()),
            exit_code: None,
        },
    }
}

/// Returns the part of a program's output that explains its end: the start of a final stack trace, or else the last
/// lines, preceded by the [`error_line`] if that came earlier.
pub fn last_lines(output: &str) -> String {
    let lines: Vec<&str> = output.lines().collect();

    // Python prints the innermost frame and the exception last, and goes on running after some tracebacks.
    let trace_start = find_node_exception(&lines).or_else(|| lines.iter().rposition(|line| starts_stack_trace(line)));
    if let Some(start) = trace_start
        && lines[start] != PYTHON_TRACEBACK
    {
        let end = lines.len().min(start + REPORTED_LINES);
        return lines[start..end].join("\n");
    }

    let tail = &lines[lines.len().saturating_sub(REPORTED_LINES)..];
    let cause = if ends_with_traceback(&lines) {
        Some(PYTHON_TRACEBACK)
    } else {
        error_line(output)
    };
    match cause {
        Some(cause) if !tail.contains(&cause) => format!("{cause}\n...\n{}", tail.join("\n")),
        _ => tail.join("\n"),
    }
}

/// Returns `true` if only the line with the exception follows the frames of the last Python traceback.
fn ends_with_traceback(lines: &[&str]) -> bool {
    let Some(start) = lines.iter().rposition(|line| *line == PYTHON_TRACEBACK) else {
        return false;
    };
    let after_frames = lines[start + 1..].iter().skip_while(|line| line.starts_with(' '));
    after_frames.count() == 1
}

/// Returns the line of a program's output that most likely explains its failure. Ignores indented lines, which belong to
/// stack traces and usage text.
pub fn error_line(output: &str) -> Option<&str> {
    let lines = || {
        output
            .lines()
            .filter(|line| line.starts_with(|first: char| !first.is_whitespace()))
    };
    let marked = ERROR_MARKERS
        .iter()
        .find_map(|marker| lines().rfind(|line| line.to_lowercase().contains(marker)));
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
        assert_eq!(
            error_line("starting\nIOException: no space\n\tat Log.open\n"),
            Some("IOException: no space")
        );
        assert_eq!(error_line(""), None);
    }

    #[test]
    fn exception_of_node_is_shown_and_classified() {
        let report = |error: &str| {
            let frames = "    at load (node:internal/main:1:2)\n".repeat(10);
            format!("main.js:3\n  throw error;\n  ^\n\n{error}\n{frames}\nNode.js v26.0.0\n")
        };

        let bug = report("TypeError: log is undefined");
        assert!(bug.lines().any(has_stack_trace));
        assert!(last_lines(&bug).starts_with("TypeError: log is undefined\n    at "));
        assert!(!reports_missing_module(&bug));
        assert!(reports_missing_module(&report(
            "Error: Cannot find module 'a'\nRequire stack:\n- main.js"
        )));
    }

    #[test]
    fn error_is_shown_even_if_a_long_stack_trace_follows() {
        let shown = last_lines(&format!("panic: log is corrupt\n{}", "\t/main.go:7\n".repeat(30)));
        assert!(shown.starts_with("panic: log is corrupt\n\t/main.go"), "{shown}");
        assert_eq!(shown.lines().count(), REPORTED_LINES);
        assert_eq!(last_lines("first\nlast\n"), "first\nlast");
    }
}
