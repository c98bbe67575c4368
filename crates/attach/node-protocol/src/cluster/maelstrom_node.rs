//! A node written for Maelstrom. It has its own threads and timers, and may send messages at any time, so it runs as a
//! simulated process whose standard input and output are connected to the network.
//!
//! Every process begins with Maelstrom's setup: `init`, followed by `topology` in the `broadcast` workload. Maelstrom
//! starts its clients and faults only afterwards. Here the setup takes simulated time and is repeated after a crash, so
//! the node is shielded from them instead: requests wait, and its calls to services cannot be lost.

use super::error::{MessageError, ProgramError};
use super::lockstep_process::MAX_LINE_BYTES;
use super::maelstrom_services::is_service;
use super::message_router::Mailbox;
use super::node_program::NodeService;
use super::outbox::{Outbox, json_members};
use super::output_parser::{BodyHeader, Envelope, RawMessage};
use super::stderr_capture::describe_simulated_exit;
use super::{SharedState, maelstrom_process};
use schism_linux::{PipeReader, PipeWriter};
use schism_sim::host::{Host, SimStateAccess, lock};
use schism_trace::time::TrueTime;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::json;
use serde_json::value::{RawValue, to_raw_value};
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

/// The sender of setup requests. In Maelstrom it is a client, and nodes may rely on the form of its name. The number is
/// higher than that of any client in a scenario.
const SETUP_CLIENT: &str = "c10000";
/// The maximum number of output lines per simulated second. Writing takes almost no simulated time, so a program that
/// writes in an endless loop would otherwise exhaust the memory.
const MAX_LINES_PER_SECOND: usize = 100_000;
/// The maximum output per simulated second, in bytes.
const MAX_BYTES_PER_SECOND: usize = 256 << 20;

/// A request of the setup. The discriminant is its `msg_id`.
#[derive(Clone, Copy, PartialEq, strum::Display)]
#[strum(serialize_all = "lowercase")]
pub(super) enum SetupRequest {
    Init = 1,
    Topology = 2,
}

#[derive(Serialize)]
struct SetupBody<'a> {
    msg_id: u64,
    #[serde(flatten)]
    parameters: SetupParameters<'a>,
    #[serde(rename = "type")]
    kind: String,
}

#[derive(Serialize)]
#[serde(untagged)]
enum SetupParameters<'a> {
    Init { node_id: &'a str, node_ids: Vec<&'a str> },
    Topology { topology: GridTopology<'a> },
}

/// Runs a node's process until its host crashes. If the process exits or violates the protocol, this is reported as a
/// node panic.
pub(super) async fn run(cluster: Arc<SharedState>, host: Host) {
    let mailbox = cluster.router.open_mailbox(&host);
    let node = MaelstromNode {
        cluster: &cluster,
        host: &host,
        mailbox: &mailbox,
    };
    let (child, mut stdin, stdout) = maelstrom_process::spawn(&cluster.program.argv, &host);
    node.send_setup_request(SetupRequest::Init);

    let error = tokio::select! {
        biased;
        Err(error) = node.route_output(stdout) => error,
        status = child.wait() => {
            let time = format!("{} ms", host.now().as_millis());
            describe_simulated_exit(status, &time, &child.output()).into()
        }
        never = node.write_input(&mut stdin) => never,
    };

    child.kill_all();
    cluster.report_program_error(&host, &error);
    pending().await
}

/// The output of a process in one simulated second.
#[derive(Default)]
struct OutputRate {
    /// The start of the second.
    second: TrueTime,
    lines: usize,
    bytes: usize,
}

impl OutputRate {
    /// Counts a line, and fails if it exceeds a limit for the current second.
    fn count(&mut self, now: TrueTime, line: &[u8]) -> Result<(), ProgramError> {
        let second = now.round_down(Duration::from_secs(1));
        if second != self.second {
            *self = OutputRate {
                second,
                ..OutputRate::default()
            };
        }
        self.lines += 1;
        self.bytes += line.len();

        if self.lines > MAX_LINES_PER_SECOND || self.bytes > MAX_BYTES_PER_SECOND {
            return Err(ProgramError::OutputTooFast {
                max_lines: MAX_LINES_PER_SECOND,
                max_mib: MAX_BYTES_PER_SECOND >> 20,
                line: String::from_utf8_lossy(line).into_owned(),
            });
        }
        Ok(())
    }
}

/// The connection between one process and the cluster.
struct MaelstromNode<'a> {
    cluster: &'a SharedState,
    host: &'a Host,
    mailbox: &'a Mailbox,
}

impl MaelstromNode<'_> {
    /// Writes the messages in the mailbox to the process.
    async fn write_input(&self, stdin: &mut PipeWriter) -> ! {
        let mut id = 0u64;
        loop {
            // No client operation may reach a node before its setup is complete. Once clients have started, a request
            // from another node may result from such an operation too, so all requests stay in the mailbox.
            let holds_requests = self.pending_setup_request().is_some() && self.cluster.requests.has_started();
            let next = if holds_requests {
                self.mailbox.pop_local_or_response()
            } else {
                self.mailbox.pop()
            };
            let Some((meta, envelope)) = next else {
                self.mailbox.wait_for_message().await;
                continue;
            };

            // Only a message that has crossed the network has `meta`.
            if let Some(meta) = meta {
                self.host.record(meta.deliver_event());
            }
            let line = format!("{{\"id\":{id},{}}}\n", json_members(&envelope));
            // A process that has closed its input is usually about to exit, which `run` reports.
            let _ = stdin.write_all(line.as_bytes()).await;
            id += 1;
        }
    }

    /// Sends the messages that the process writes, until its output ends. Returns an error if it violates the protocol.
    async fn route_output(&self, stdout: PipeReader) -> Result<(), ProgramError> {
        let mut stdout = BufReader::new(stdout);
        let mut line = Vec::new();
        let mut rate = OutputRate::default();

        loop {
            line.clear();
            let read = (&mut stdout)
                .take(MAX_LINE_BYTES as u64 + 1)
                .read_until(b'\n', &mut line)
                .await;
            if line.len() > MAX_LINE_BYTES {
                return Err(ProgramError::MessageTooLong {
                    max_mib: MAX_LINE_BYTES >> 20,
                });
            }
            if read.is_err() || line.last() != Some(&b'\n') {
                return Ok(());
            }
            rate.count(self.host.now(), &line)?;

            let line = String::from_utf8_lossy(&line);
            let message = parse_message(&line).map_err(|error| ProgramError::InvalidMessage {
                error,
                line: line.into_owned(),
            })?;
            self.route(message)?;
        }
    }

    /// Passes a message of the process to the setup, directly to a service, or to the network.
    fn route(&self, message: RawMessage) -> Result<(), ProgramError> {
        let MaelstromNode { cluster, host, mailbox } = *self;
        if message.to == SETUP_CLIENT {
            return self.handle_setup_response(&message);
        }

        // During the setup, calls to services bypass the network, so that they cannot be lost.
        if is_service(&message.to) && self.pending_setup_request().is_some() {
            let request = Envelope {
                src: cluster.router.node_name(host.id()).to_owned(),
                dest: message.to,
                body: message.body,
                header: message.header,
                leader_term: None,
            };
            let response = cluster.router.handle_service_request(host.sim_state(), &request);
            mailbox.push_local(response);
            return Ok(());
        }

        // A Maelstrom node reports neither its term nor which message it is handling.
        let cause = None;
        let outbox = Outbox {
            cluster,
            host,
            mailbox,
            term: 0,
            is_leader: false,
        };
        outbox.send(message, cause)
    }

    fn pending_setup_request(&self) -> Option<SetupRequest> {
        lock(&self.cluster.pending_setup).get(&self.host.id()).copied()
    }

    fn send_setup_request(&self, request: SetupRequest) {
        let name = self.cluster.router.node_name(self.host.id());
        let names = self.cluster.router.node_names();
        let parameters = match request {
            SetupRequest::Init => SetupParameters::Init {
                node_id: name,
                node_ids: names,
            },
            SetupRequest::Topology => SetupParameters::Topology {
                topology: GridTopology(names),
            },
        };
        let body = SetupBody {
            msg_id: request as u64,
            parameters,
            kind: request.to_string(),
        };

        lock(&self.cluster.pending_setup).insert(self.host.id(), request);
        // A `Value` would order the nodes of the topology as text.
        let request = Envelope {
            body: to_raw_value(&body).expect("the keys of the body are strings"),
            ..Envelope::new(SETUP_CLIENT, name, &json!(body))
        };
        self.mailbox.push_local(request);
    }

    /// Handles a message to [`SETUP_CLIENT`]. Like any Maelstrom client, it ignores all but the response it waits for.
    fn handle_setup_response(&self, response: &RawMessage) -> Result<(), ProgramError> {
        let is_answered = |request: &SetupRequest| response.header.in_reply_to == Some(*request as u64);
        let Some(request) = self.pending_setup_request().filter(is_answered) else {
            return Ok(());
        };
        if response.header.kind != format!("{request}_ok") {
            return Err(ProgramError::SetupRefused {
                request: request.to_string(),
                body: response.body.get().to_owned(),
            });
        }

        if request == SetupRequest::Init && self.cluster.program.service == NodeService::Broadcast {
            self.send_setup_request(SetupRequest::Topology);
        } else {
            lock(&self.cluster.pending_setup).remove(&self.host.id());
            self.mailbox.notify();
        }
        Ok(())
    }
}

fn parse_message(line: &str) -> Result<RawMessage, MessageError> {
    #[derive(Deserialize)]
    struct MessageLine {
        src: Option<String>,
        dest: String,
        body: Box<RawValue>,
    }

    let MessageLine { src, dest, body } = match serde_json::from_str(line) {
        Ok(message) => message,
        Err(error) if error.is_data() => return Err(MessageError::NotAMessage),
        Err(_) => return Err(MessageError::NotJson),
    };
    let header = BodyHeader::from_body(&serde_json::from_str(body.get()).unwrap_or_default());
    Ok(RawMessage {
        from: src,
        to: dest,
        body,
        header,
    })
}

/// Maelstrom's default topology, a square grid that is filled row by row with these nodes. It is serialized as a map from
/// each node, in the same order, to its neighbours.
struct GridTopology<'a>(Vec<&'a str>);

impl Serialize for GridTopology<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let GridTopology(names) = self;
        let side = (names.len() as f64).sqrt().ceil() as usize;
        let neighbours = |index: usize| -> Vec<&str> {
            let column = index % side;
            let below = Some(index + side);
            let above = index.checked_sub(side);
            let right = (column + 1 < side).then_some(index + 1);
            let left = (column > 0).then(|| index - 1);
            [below, above, right, left]
                .into_iter()
                .filter_map(|other| names.get(other?).copied())
                .collect()
        };

        serializer.collect_map(names.iter().enumerate().map(|(index, name)| (name, neighbours(index))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_may_only_write_messages() {
        let RawMessage { to, header, .. } =
            parse_message(r#"{"id":3,"src":"n1","dest":"c1","body":{"type":"echo_ok","in_reply_to":1}}"#).unwrap();
        assert_eq!(to, "c1");
        assert_eq!(header.in_reply_to, Some(1));
        assert!(
            parse_message(r#"{"src":"n1","dest":"n0","body":{"msg_id":"a-1"}}"#).is_ok(),
            "any body is allowed"
        );

        let error = |line| parse_message(line).unwrap_err().to_string();
        assert!(error(r#"{"done":true}"#).contains("`nodes:`"));
        assert!(error(r#"{"sync":true}"#).contains("`nodes:`"));
        assert!(error("listening").contains("is not JSON"));
    }

    #[test]
    fn topology_is_a_grid() {
        assert_eq!(json!(GridTopology(vec!["a"])), json!({ "a": [] }));
        assert_eq!(
            json!(GridTopology(vec!["a", "b", "c", "d", "e"])),
            json!({ "a": ["d", "b"], "b": ["e", "c", "a"], "c": ["b"], "d": ["a", "e"], "e": ["b", "d"] })
        );
    }
}
