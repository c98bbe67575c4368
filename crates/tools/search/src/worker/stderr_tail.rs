//! Captures the last lines of a child process's stderr, to explain a crash.

use schism_sim::host::lock;
use std::collections::VecDeque;
use std::io::{BufRead, BufReader, Read};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// The maximum line length in bytes. Longer lines are split.
const MAX_LINE_BYTES: u64 = 1 << 16;

/// The last lines of a stream, collected by a background thread.
pub struct StderrTail {
    lines: Arc<Mutex<VecDeque<String>>>,
    /// Disconnects at the end of the stream.
    end: Receiver<()>,
}

/// Calls `on_line` with each line of `stream`, until the stream ends or fails.
fn read_lines(stream: impl Read, on_line: impl Fn(&str)) {
    let mut reader = BufReader::new(stream);
    let mut line = Vec::new();
    loop {
        let result = (&mut reader).take(MAX_LINE_BYTES).read_until(b'\n', &mut line);
        if matches!(result, Ok(0) | Err(_)) {
            return;
        }

        on_line(&String::from_utf8_lossy(&line));
        line.clear();
    }
}

impl StderrTail {
    /// Starts reading `stream`. Each line, including its line break, is passed to `filter`, and the last `max_lines`
    /// lines that `filter` returns are kept.
    pub fn spawn(
        stream: impl Read + Send + 'static,
        max_lines: usize,
        filter: impl Fn(&str) -> Option<String> + Send + 'static,
    ) -> StderrTail {
        let lines = Arc::new(Mutex::new(VecDeque::new()));
        let (end_guard, end) = channel();
        let tail = StderrTail {
            lines: lines.clone(),
            end,
        };

        std::thread::spawn(move || {
            read_lines(stream, |line| {
                let Some(kept) = filter(line) else { return };

                let mut lines = lock(&lines);
                lines.push_back(kept);
                if lines.len() > max_lines {
                    lines.pop_front();
                }
            });

            // This tells `wait_for_lines` that the stream has ended.
            drop(end_guard);
        });
        tail
    }

    /// Waits for the end of the stream and returns its last lines. The wait is bounded by `timeout`, because a process
    /// that the child started may hold the stream open.
    pub fn wait_for_lines(&self, timeout: Duration) -> Vec<String> {
        let _ = self.end.recv_timeout(timeout);
        lock(&self.lines).iter().cloned().collect()
    }
}
