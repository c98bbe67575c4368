//! The determinism check: replays the events of one node in a fresh process and compares the output.

use super::abbreviation::abbreviate;
use super::error::{EnvironmentError, EventExcerpt, NodeError};
use super::lockstep_process::LockstepChild;
use super::output_parser::NodeOutput;
use schism_sim::host::{Host, SimStateAccess};
use schism_trace::HostId;
use schism_trace::digest::{self, Digest};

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
        if host.id() != chosen {
            return None;
        }

        Some(NodeTranscript {
            host: chosen,
            node: host.name().to_owned(),
            entries: Vec::new(),
            bytes: 0,
            is_closed: false,
            is_truncated: false,
        })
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

        let entry = match output {
            Ok(output) => OutputFingerprint::new(output.text.clone()),
            Err(NodeError::Program(error)) => OutputFingerprint::new(error.to_string()),
            Err(NodeError::Environment(_)) => return,
        };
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
        let _pin = schism_linux::CpuPin::default();
        let mut child = LockstepChild::spawn(argv, &self.node)?;

        for (number, (event, recorded)) in (1..).zip(&self.entries) {
            let replayed = match child.send_event(event) {
                Ok(output) => OutputFingerprint::new(output.text),
                Err(NodeError::Program(error)) => OutputFingerprint::new(error.to_string()),
                Err(NodeError::Environment(error)) => return Err(error),
            };
            if replayed != *recorded {
                let (first, second) = diff_excerpts(&recorded.prefix, &replayed.prefix);
                return Ok(Some(format!(
                    "{} is nondeterministic: it responded to {} with {first} in one process and with {second} in \
                     another; check whether it uses its own random numbers, the system clock, threads or hash map \
                     iteration order",
                    self.node,
                    EventExcerpt::new(number, event)
                )));
            }
        }

        if !self.is_truncated {
            return Ok(None);
        }
        Ok(Some(format!(
            "{} received more than {} MiB of events, which is too much to replay, so its determinism is unknown",
            self.node,
            MAX_TRANSCRIPT_BYTES >> 20
        )))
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

/// Returns an excerpt of each string, starting shortly before their first difference.
fn diff_excerpts(left: &str, right: &str) -> (String, String) {
    let common_len = left.chars().zip(right.chars()).take_while(|(a, b)| a == b).count();
    let from = common_len.saturating_sub(30);
    let excerpt = |text: &str| format!("`...{}`", abbreviate(&text.chars().skip(from).collect::<String>()));
    (excerpt(left), excerpt(right))
}
