//! The output of a program, and the log for debugging.

use crate::Command;
use crate::exit_description::{
    exit_reason, file_name, has_stack_trace, is_crash, reports_missing_module, starts_panic_message,
};
use schism_sim::executor::output_attribution;
use schism_sim::executor::process_table::ExitReason;
use schism_sim::host::{Host, SimStateAccess};
use schism_trace::time::TrueTime;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::fmt::Display;
use std::process::ExitStatus;
use std::rc::Rc;
use std::sync::LazyLock;
use std::time::Duration;
use tokio::sync::{Notify, watch};

/// The number of bytes of output that are kept.
const TAIL_BYTES: usize = 64 << 10;
/// The time that a process may take from the start of a stack trace to its exit.
const MAX_EXIT_DELAY: Duration = Duration::from_millis(100);
/// The time in which a starting program may test for an optional module, with a helper that fails to load it.
const STARTUP_PERIOD: Duration = Duration::from_secs(1);

/// The value of `SCHISM_PROCESS_LOG`. Any value prints the output of programs, and `syscalls` also their system calls.
static LOG_LEVEL: LazyLock<Option<String>> = LazyLock::new(|| std::env::var("SCHISM_PROCESS_LOG").ok());

/// Returns `true` if system calls should be logged.
pub(crate) fn logs_syscalls() -> bool {
    LOG_LEVEL.as_deref() == Some("syscalls")
}

/// Prints a line of the log, with its host and time.
pub(crate) fn log(host: &Host, line: impl Display) {
    if output_attribution::is_enabled() {
        eprintln!("{line}");
    } else {
        eprintln!("[{} {:.3} s] {line}", host.name(), host.scenario_time().as_secs_f64());
    }
}

/// The last 64 KiB that a program has written to its standard output and error. It displays as text.
#[derive(Clone, Default)]
pub struct OutputTail(Rc<RefCell<VecDeque<u8>>>);

impl Display for OutputTail {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&String::from_utf8_lossy(self.0.borrow_mut().make_contiguous()))
    }
}

/// What can be observed of a program and of the processes that it starts.
pub(crate) struct Output {
    host: Host,
    /// The name of the program. It changes if a wrapper such as `env` executes another one.
    pub program: RefCell<String>,
    /// See [`Command::syncing_writes`].
    pub syncs_writes: bool,
    pub tail: OutputTail,
    /// The start of a line that has not ended yet.
    partial_line: RefCell<Vec<u8>>,
    /// The time at which the program started.
    started_at: TrueTime,
    /// The number of stack traces so far.
    pub stack_traces: Cell<u64>,
    /// The number of messages of Rust panics so far.
    pub panics: Cell<u64>,
    /// Notified when the program prints the message of a Rust panic.
    pub panicked: Notify,
    /// The failures of descendants, each with its description.
    pub failed_descendants: watch::Sender<Vec<(ExitStatus, ExitReason)>>,
}

impl Output {
    pub(crate) fn new(host: &Host, command: &Command) -> Output {
        Output {
            host: host.clone(),
            program: RefCell::new(file_name(&command.program)),
            syncs_writes: command.syncs_writes,
            tail: OutputTail::default(),
            partial_line: RefCell::default(),
            started_at: host.now(),
            stack_traces: Cell::new(0),
            panics: Cell::new(0),
            panicked: Notify::new(),
            failed_descendants: watch::Sender::default(),
        }
    }

    /// Records the end of a descendant, if it crashed or printed a stack trace first. An exit code alone is not a failure,
    /// because helpers such as `grep` return their results in it. `stack_trace_at` is the time of its last stack trace.
    pub(crate) fn on_descendant_exit(&self, program: &str, status: ExitStatus, stack_trace_at: Option<TrueTime>) {
        let tests_for_module =
            |time: TrueTime| time < self.started_at + STARTUP_PERIOD && reports_missing_module(&self.tail.to_string());
        let follows_trace =
            stack_trace_at.is_some_and(|time| self.host.now() < time + MAX_EXIT_DELAY && !tests_for_module(time));
        let has_error_code = status.code().is_some_and(|code| code != 0);
        if is_crash(status) || (follows_trace && has_error_code) {
            let description = exit_reason(program, status, &self.tail.to_string());
            self.failed_descendants
                .send_modify(|failures| failures.push((status, description)));
        }
    }

    pub(crate) fn write(&self, bytes: &[u8]) {
        let mut tail = self.tail.0.borrow_mut();
        tail.extend(bytes);
        let excess = tail.len().saturating_sub(TAIL_BYTES);
        tail.drain(..excess);

        let mut pending = self.partial_line.borrow_mut();
        pending.extend(bytes);
        let Some(newline) = bytes.iter().rposition(|byte| *byte == b'\n') else {
            return;
        };

        let end = pending.len() - bytes.len() + newline + 1;
        for line in String::from_utf8_lossy(&pending[..end]).lines() {
            self.handle_line(line);
        }
        pending.drain(..end);
    }

    fn handle_line(&self, line: &str) {
        if starts_panic_message(line) {
            self.panics.update(|count| count + 1);
            self.panicked.notify_one();
        }
        if has_stack_trace(line) {
            self.stack_traces.update(|count| count + 1);
        }

        self.host
            .sim_state()
            .record_output(self.host.id(), None, line.to_owned());
        if LOG_LEVEL.is_some() || output_attribution::is_enabled() {
            log(&self.host, line);
        }
    }
}
