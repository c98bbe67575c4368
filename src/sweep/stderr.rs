//! The last lines of a child process's standard error, kept to explain its death.

use crate::host::lock;
use std::collections::VecDeque;
use std::io::{BufRead, BufReader, Read};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Longer lines are split, in bytes.
const MAX_LINE_BYTES: u64 = 1 << 16;

/// The end of a stream that a background thread reads.
pub struct StderrTail {
    lines: Arc<Mutex<VecDeque<String>>>,
    /// Disconnects at the end of the stream.
    end: Receiver<()>,
}

impl StderrTail {
    /// Passes each line of `stream`, with its line break, to `keep`, and keeps the last `max_lines` that it returns.
    pub fn follow(
        stream: impl Read + Send + 'static,
        max_lines: usize,
        keep: impl Fn(&str) -> Option<String> + Send + 'static,
    ) -> StderrTail {
        let (lines, (open, end)) = (Arc::<Mutex<VecDeque<String>>>::default(), channel());
        let tail = StderrTail { lines: lines.clone(), end };
        std::thread::spawn(move || {
            let (mut reader, mut line) = (BufReader::new(stream), Vec::new());
            while let Ok(1..) = (&mut reader).take(MAX_LINE_BYTES).read_until(b'\n', &mut line) {
                let kept = keep(&String::from_utf8_lossy(&line));
                line.clear();
                let mut lines = lock(&lines);
                lines.extend(kept);
                if lines.len() > max_lines {
                    lines.pop_front();
                }
            }
            drop(open);
        });
        tail
    }

    /// Waits for the end of the stream and returns its last lines. The wait is bounded by `timeout`, because a process that
    /// the child started may hold the stream open.
    pub fn lines(&self, timeout: Duration) -> Vec<String> {
        let _ = self.end.recv_timeout(timeout);
        lock(&self.lines).iter().cloned().collect()
    }
}
