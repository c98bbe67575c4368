//! The lines that programs and their clients print, in scenario time.
//!
//! The lines are not part of the trace. Only the first line of each *shape* is recorded there, as
//! [`EventKind::NewOutput`](schism_trace::EventKind::NewOutput), because it shows that a program has reached code that
//! had not run before.

use schism_trace::time::ScenarioTime;
use schism_trace::{HostId, rng};
use std::collections::{BTreeSet, VecDeque};

/// The size of the lines that are kept, in bytes. Beyond it, the oldest are dropped.
const MAX_BYTES: usize = 16 << 20;
/// The length at which a line is truncated, in bytes.
const MAX_LINE_BYTES: usize = 2000;
/// The number of shapes that are distinguished. A program that prints random words would have any number.
const MAX_SHAPES: usize = 1000;
/// The number of words that determine a shape.
const SHAPE_WORDS: usize = 16;
/// The characters other than whitespace that commonly surround a path.
const PATH_DELIMITERS: &str = "\"'`=:,;()[]{}<>";
/// The words in the timestamps of common log formats.
const DATE_WORDS: [&str; 23] = [
    "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec", "Mon", "Tue", "Wed", "Thu",
    "Fri", "Sat", "Sun", "AM", "PM", "UTC", "GMT",
];

/// A line of output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutputLine {
    /// The scenario time.
    pub time: ScenarioTime,
    /// The host of the program or client.
    pub host: HostId,
    /// The client, if the line is the error of its current attempt.
    pub client: Option<u32>,
    /// The text, without a line break.
    pub text: String,
}

/// The output of a run.
#[derive(Debug, Clone, Default)]
pub struct ProgramOutput {
    /// The latest lines, in the order in which they were printed.
    pub lines: VecDeque<OutputLine>,
    /// The number of earlier lines.
    pub dropped_lines: u64,
    /// What power losses have discarded, as (scenario time, host, description).
    pub lost_data: Vec<(ScenarioTime, HostId, String)>,
    bytes: usize,
    shapes: BTreeSet<u64>,
}

/// Returns the first words of `line` that contain no digit, and so are not times, counts or identifiers.
fn constant_words(line: &str) -> impl Iterator<Item = &str> {
    let words = line.split(|c: char| !c.is_ascii_alphanumeric());
    words
        .filter(|word| word.len() > 1 && word.bytes().all(|byte| byte.is_ascii_alphabetic()))
        .take(SHAPE_WORDS)
}

/// Returns the words that `line` has in common with other instances of the same message.
pub fn wording(line: &str) -> String {
    let words: Vec<&str> = constant_words(line).filter(|word| !DATE_WORDS.contains(word)).collect();
    words.join(" ")
}

/// Hashes the constant words of `line`. Absolute paths do not count, because they can show where a program is installed.
fn line_shape(line: &str) -> u64 {
    let parts = line.split(|c: char| c.is_whitespace() || PATH_DELIMITERS.contains(c));
    let words = parts.filter(|part| !part.starts_with('/')).flat_map(constant_words);
    words
        .take(SHAPE_WORDS)
        .fold(0, |hash, word| rng::hash_bytes(hash, word.as_bytes()))
}

impl ProgramOutput {
    /// Appends a line.
    pub fn push(&mut self, mut line: OutputLine) {
        let end = (0..=MAX_LINE_BYTES.min(line.text.len())).rfind(|end| line.text.is_char_boundary(*end));
        line.text.truncate(end.unwrap_or(0));

        self.bytes += size_of::<OutputLine>() + line.text.len();
        self.lines.push_back(line);

        while self.bytes > MAX_BYTES
            && let Some(oldest) = self.lines.pop_front()
        {
            self.bytes -= size_of::<OutputLine>() + oldest.text.len();
            self.dropped_lines += 1;
        }
    }

    /// Records the shape of `line`, and returns it if it is new.
    pub fn add_shape(&mut self, line: &str) -> Option<u64> {
        if self.shapes.len() >= MAX_SHAPES {
            return None;
        }

        let shape = line_shape(line);
        let is_new = self.shapes.insert(shape);
        is_new.then_some(shape)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_that_differ_only_in_numbers_have_one_shape() {
        let mut output = ProgramOutput::default();
        assert!(output.add_shape("12:00:01 8e9e05c5 became leader at term 2").is_some());
        assert!(output.add_shape("12:07:44 91bc3c39 became leader at term 17").is_none());
        assert!(
            output
                .add_shape("12:07:45 91bc3c39 became follower at term 18")
                .is_some()
        );
    }

    #[test]
    fn absolute_paths_do_not_change_the_shape() {
        let shape = line_shape("home=/usr/lib/jvm found");
        assert_eq!(shape, line_shape("home=///opt/my-tools/java found"));
        assert_ne!(shape, line_shape("home=/usr/lib/jvm missing"));
    }

    #[test]
    fn wording_omits_the_date() {
        assert_eq!(
            wording("7:M 14 Nov 2023 22:13:20.100 # Bad file format"),
            "Bad file format"
        );
        assert_eq!(
            wording("Fri Dec  1 10:13:20 PM UTC 2023: Bad file format"),
            "Bad file format"
        );
    }

    #[test]
    fn long_output_keeps_its_end() {
        let mut output = ProgramOutput::default();
        for index in 0..20_000 {
            output.push(OutputLine {
                time: ScenarioTime::from_nanos(index),
                host: HostId(1),
                client: None,
                text: "é".repeat(1500),
            });
        }

        assert!(output.dropped_lines > 0);
        assert_eq!(output.lines[0].time, ScenarioTime::from_nanos(output.dropped_lines));

        let last = output.lines.back().unwrap();
        assert_eq!(last.time, ScenarioTime::from_nanos(19_999));
        assert_eq!(last.text.len(), MAX_LINE_BYTES);
    }
}
