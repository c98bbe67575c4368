//! Attribution of a program's output to a simulated host and time.
//!
//! A tag is written to stdout and stderr whenever a different host runs or time advances. The process that reads the
//! streams attaches each tag to the lines that follow the tag.
//!
//! Output is not intercepted, so the program may print in any way (`println!`, `tracing` or a C library). Output from a
//! task started with `tokio::spawn` is attributed to the host that ran last.

use crate::mutex::lock;
use schism_trace::time::ScenarioTime;
use std::fmt;
use std::io::Write;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use tiny_sort::stable::sort_by_key;

/// The tag delimiter (ASCII record separator), which does not occur in ordinary text.
const DELIMITER: char = '\u{1e}';

/// The time in the tag that ends the tagged output.
const END_TIME: ScenarioTime = ScenarioTime::NEVER;

/// Whether this process writes tags. The flag does not affect the run.
static IS_ENABLED: AtomicBool = AtomicBool::new(false);
static LAST_TAG: Mutex<Option<OutputTag>> = Mutex::new(None);

/// A tag that identifies the running host and the simulated time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutputTag {
    /// A sequence number that orders tags across both streams.
    pub number: u64,
    /// The time of the output.
    pub time: ScenarioTime,
    /// The host name, or an empty string if no host is running.
    pub host: String,
}

impl fmt::Display for OutputTag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{DELIMITER}{} {} {}{DELIMITER}",
            self.number,
            self.time.as_nanos(),
            self.host
        )
    }
}

impl OutputTag {
    /// Parses the text between two delimiters.
    fn parse(text: &str) -> Option<OutputTag> {
        let (number, rest) = text.split_once(' ')?;
        let (nanos, host) = rest.split_once(' ')?;

        Some(OutputTag {
            number: number.parse().ok()?,
            time: ScenarioTime::from_nanos(nanos.parse().ok()?),
            host: host.to_owned(),
        })
    }
}

/// Enables output tags in this process.
pub fn enable_output_tags() {
    IS_ENABLED.store(true, Ordering::Relaxed);
    write_tag("", ScenarioTime::ZERO);
}

/// Disables output tags. Later output is not attributed to any host.
pub fn disable_output_tags() {
    let was_enabled = IS_ENABLED.swap(false, Ordering::Relaxed);
    if was_enabled {
        write_tag("", END_TIME);
    }
}

/// Returns whether output tags are enabled.
pub fn is_enabled() -> bool {
    IS_ENABLED.load(Ordering::Relaxed)
}

/// Writes a tag for `host` at time `time`, unless it equals the last tag. Call this only if [`is_enabled`] returns
/// `true`.
pub fn write_tag(host: &str, time: ScenarioTime) {
    let mut last = lock(&LAST_TAG);
    if last.as_ref().is_some_and(|last| last.time == time && last.host == host) {
        return;
    }

    let number = last.as_ref().map_or(0, |last| last.number + 1);
    let tag = OutputTag {
        number,
        time,
        host: host.to_owned(),
    };

    // Ignore write errors: a closed stream has no reader.
    let _ = write!(std::io::stdout(), "{tag}");
    let _ = write!(std::io::stderr(), "{tag}");
    *last = Some(tag);
}

/// Parses the output of a process into tagged lines, in the order in which they were printed. Output before the first
/// tag or after the last is omitted.
pub fn parse_tagged_output(stdout: &str, stderr: &str) -> Vec<(OutputTag, String)> {
    let mut lines: Vec<(OutputTag, String)> = [stdout, stderr].into_iter().flat_map(tagged_lines).collect();
    sort_by_key(&mut lines, |(tag, _)| tag.number);
    lines
}

fn tagged_lines(stream: &str) -> Vec<(OutputTag, String)> {
    let mut lines = Vec::new();

    // Text and tags alternate, starting with text.
    let mut pieces = stream.split(DELIMITER).skip(1);
    while let (Some(tag), Some(text)) = (pieces.next(), pieces.next()) {
        let Some(tag) = OutputTag::parse(tag) else { continue };
        if tag.time != END_TIME {
            lines.extend(text.lines().map(|line| (tag.clone(), line.to_owned())));
        }
    }

    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_are_merged_in_order_and_untagged_text_is_dropped() {
        let tag = |number, time, host: &str| {
            OutputTag {
                number,
                time,
                host: host.into(),
            }
            .to_string()
        };

        // A tag applies to the text after it, and appears in both streams. The text before `start` and after `end` is
        // untagged.
        let start = tag(0, ScenarioTime::from_nanos(0), "");
        let node = tag(1, ScenarioTime::from_nanos(5), "n1");
        let clients = tag(2, ScenarioTime::from_nanos(7), "east.clients");
        let end = tag(3, END_TIME, "");
        let out = format!("running 1 test\ntest x ... {start}made\n{node}one\ntwo{clients}{end}ok\n");
        let err = format!("warning{start}{node}{clients}three\n{end}");

        let parsed: Vec<(ScenarioTime, String, String)> = parse_tagged_output(&out, &err)
            .into_iter()
            .map(|(tag, line)| (tag.time, tag.host, line))
            .collect();

        let expected = [
            (0, "", "made"),
            (5, "n1", "one"),
            (5, "n1", "two"),
            (7, "east.clients", "three"),
        ]
        .map(|(nanos, host, line)| (ScenarioTime::from_nanos(nanos), host.to_owned(), line.to_owned()));
        assert_eq!(parsed, expected);
    }
}
