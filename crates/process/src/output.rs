//! The output of a program, and the log for debugging.

use schism_sim::executor::output_attribution;
use schism_sim::host::Host;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::fmt::Display;
use std::sync::LazyLock;
use tokio::sync::Notify;

/// The number of bytes of output that are kept.
const TAIL_BYTES: usize = 64 << 10;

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
        eprintln!("[{} {:.3} s] {line}", host.name(), host.now_ns() as f64 / 1e9);
    }
}

/// The end of what a program has written to its standard output and error.
pub(crate) struct Output {
    host: Host,
    tail: RefCell<VecDeque<u8>>,
    /// The start of a line that has not ended yet.
    partial_line: RefCell<Vec<u8>>,
    /// Notified when the program prints the message of a Rust panic.
    pub panicked: Notify,
}

impl Output {
    pub(crate) fn new(host: &Host) -> Output {
        Output {
            host: host.clone(),
            tail: RefCell::default(),
            partial_line: RefCell::default(),
            panicked: Notify::new(),
        }
    }

    pub(crate) fn write(&self, bytes: &[u8]) {
        let mut tail = self.tail.borrow_mut();
        tail.extend(bytes);
        let excess = tail.len().saturating_sub(TAIL_BYTES);
        tail.drain(..excess);
        let mut pending = self.partial_line.borrow_mut();
        pending.extend(bytes);
        let Some(newline) = bytes.iter().rposition(|byte| *byte == b'\n') else { return };
        let end = pending.len() - bytes.len() + newline + 1;
        for line in String::from_utf8_lossy(&pending[..end]).lines() {
            if line.starts_with("thread '") && line.contains(" panicked at ") {
                self.panicked.notify_one();
            }
            if LOG_LEVEL.is_some() || output_attribution::is_enabled() {
                log(&self.host, line);
            }
        }
        pending.drain(..end);
    }

    pub(crate) fn tail(&self) -> String {
        String::from_utf8_lossy(self.tail.borrow_mut().make_contiguous()).into_owned()
    }
}
