//! The determinism check: replays the events of one node in a fresh process and compares the output.

use super::abbreviation::abbreviate;
use super::lockstep_process::LockstepChild;
use super::output_parser::NodeOutput;
use super::{EnvironmentError, NodeError};
use schism::host::Host;
use schism::trace::HostId;
use schism::trace::digest::{self, Digest};

/// The maximum size of a transcript, in bytes. A node whose transcript is larger cannot be fully checked.
const MAX_TRANSCRIPT_BYTES: usize = 48 << 20;
/// The number of bytes stored for each output. The remainder is covered only by the digest.
const OUTPUT_PREFIX_BYTES: usize = 4 << 10;

/// The events and outputs of the first process of one node.
pub(crate) struct NodeTranscript {
    host: HostId,
    node: String,
    entries: Vec<(String, OutputFingerprint)>,
    bytes: usize,
    is_closed: bool,
    /// Whether the size limit was exceeded.
    is_truncated: bool,
}

impl NodeTranscript {
    /// Returns an empty transcript if `host` is the node to check in this run. The choice rotates with the seed.
    pub(crate) fn for_selected_node(host: &Host) -> Option<NodeTranscript> {
        let nodes = host.nodes().len() as u64;
        let chosen = HostId((host.sim_state().seed() % nodes) as u16 + 1);
        let transcript = || {
            let (node, entries) = (host.name().to_owned(), Vec::new());
            NodeTranscript {
                host: chosen,
                node,
                entries,
                bytes: 0,
                is_closed: false,
                is_truncated: false,
            }
        };
        (host.id() == chosen).then(transcript)
    }

    /// Returns the name of the node.
    pub(crate) fn node(&self) -> &str {
        &self.node
    }

    /// Records a process start. Recording stops when the selected node restarts.
    pub(crate) fn record_start(&mut self, host: &Host) {
        self.is_closed |= self.host == host.id();
    }

    /// Records an event and its output if `host` is the selected node.
    pub(crate) fn record(&mut self, host: &Host, event: &str, output: &Result<NodeOutput, NodeError>) {
        if self.host != host.id() || self.is_closed {
            return;
        }
        let Some(entry) = format_output(output) else { return };
        let entry = OutputFingerprint::new(entry);
        self.bytes += event.len() + entry.prefix.len();
        self.is_truncated = self.bytes > MAX_TRANSCRIPT_BYTES;
        self.is_closed = self.is_truncated;
        self.entries.push((event.to_owned(), entry));
    }

    /// Replays the events in a fresh process and describes the first difference, if any.
    ///
    /// # Errors
    /// Returns an error if the process cannot be started or times out.
    pub(crate) fn find_divergence(&self, argv: &[String]) -> Result<Option<String>, EnvironmentError> {
        let _pin = schism_process::CpuPin::default();
        let mut child = LockstepChild::spawn(argv, &self.node)?;
        for (index, (event, recorded)) in self.entries.iter().enumerate() {
            let output = child.send_event(event);
            let replayed = match (format_output(&output), output) {
                (Some(replayed), _) => OutputFingerprint::new(replayed),
                (None, Err(NodeError::Environment(error))) => return Err(error),
                (None, _) => unreachable!("only an environment error has no description"),
            };
            if replayed != *recorded {
                let (first, second) = diff_excerpts(&recorded.prefix, &replayed.prefix);
                return Ok(Some(format!(
                    "{} is nondeterministic: it responded to event {} ({}) with {first} in one process and with \
                     {second} in another; check whether it uses its own random numbers, the system clock, threads or hash \
                     map iteration order",
                    self.node,
                    index + 1,
                    abbreviate(event)
                )));
            }
        }
        Ok(self.is_truncated.then(|| {
            let (node, limit_mib) = (&self.node, MAX_TRANSCRIPT_BYTES >> 20);
            format!("{node} received more than {limit_mib} MiB of events, which is too much to replay, so its determinism is \
             unknown")
        }))
    }
}

/// The prefix and digest of an output, for comparison.
#[derive(PartialEq)]
struct OutputFingerprint {
    prefix: String,
    digest: Digest,
}

impl OutputFingerprint {
    fn new(mut text: String) -> OutputFingerprint {
        let digest = digest::compute(&text);
        text.truncate(text.floor_char_boundary(OUTPUT_PREFIX_BYTES));
        text.shrink_to_fit();
        OutputFingerprint { prefix: text, digest }
    }
}

/// Formats an output or a program error for comparison. Returns `None` for an environment error.
fn format_output(output: &Result<NodeOutput, NodeError>) -> Option<String> {
    match output {
        Ok(output) => Some(output.text.clone()),
        Err(NodeError::Program(reason)) => Some(reason.clone()),
        Err(NodeError::Environment(_)) => None,
    }
}

/// Returns an excerpt of each string, starting shortly before their first difference.
fn diff_excerpts(left: &str, right: &str) -> (String, String) {
    let common_len = left.chars().zip(right.chars()).take_while(|(a, b)| a == b).count();
    let from = common_len.saturating_sub(30);
    let excerpt = |text: &str| format!("`...{}`", abbreviate(&text.chars().skip(from).collect::<String>()));
    (excerpt(left), excerpt(right))
}
