//! Captures the last lines of a child process's stderr, to explain a crash.

use crate::host::lock;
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
            let mut reader = BufReader::new(stream);
            let mut line = Vec::new();
            // Stop at an error, or at the end of the stream, where no bytes are read.
            while let Ok(1..) = (&mut reader).take(MAX_LINE_BYTES).read_until(b'\n', &mut line) {
                let filtered = filter(&String::from_utf8_lossy(&line));
                line.clear();
                let Some(kept) = filtered else { continue };

                let mut lines = lock(&lines);
                lines.push_back(kept);
                if lines.len() > max_lines {
                    lines.pop_front();
                }
            }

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
