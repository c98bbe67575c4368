//! A node written for Maelstrom. It has its own threads and timers, and may send messages at any time, so it runs as a
//! simulated process whose standard input and output are connected to the network.
//!
//! Every process begins with Maelstrom's setup: `init`, followed by `topology` in the `broadcast` workload. Maelstrom
//! starts its clients and faults only afterwards. Here the setup takes simulated time and is repeated after a crash, so
//! the node is shielded from them instead: requests wait, and its calls to services cannot be lost.

use super::abbreviation::abbreviate;
use super::lockstep_process::MAX_LINE_BYTES;
use super::maelstrom_services::is_service;
use super::message_router::Mailbox;
use super::node_program::NodeService;
use super::outbox::{Outbox, json_members};
use super::output_parser::{BodyHeader, Envelope, RawMessage};
use super::stderr_capture::describe_simulated_exit;
use super::{ClusterState, maelstrom_process};
use schism::host::{Host, lock};
use schism_process::{PipeReader, PipeWriter};
use serde::Deserialize;
use serde_json::json;
use serde_json::value::{RawValue, to_raw_value};
use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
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

/// Runs a node's process until its host crashes. If the process exits or violates the protocol, this is reported as a
/// node panic.
pub(super) async fn run(cluster: Arc<ClusterState>, host: Host) {
    let mailbox = cluster.router.open_mailbox(&host);
    let node = MaelstromNode {
        cluster: &cluster,
        host: &host,
        mailbox: &mailbox,
    };
    let (child, stdin, stdout) = maelstrom_process::spawn(&cluster.program.argv, &host);
    node.send_setup_request(SetupRequest::Init);
    let reason = tokio::select! {
        biased;
        Err(reason) = node.route_output(stdout) => reason,
        status = child.wait() => {
            describe_simulated_exit(status, &format!("{} ms", host.now_ns() / 1_000_000), &child.output())
        }
        never = node.write_input(stdin) => never,
    };
    host.sim_state()
        .report_program_panic(host.id(), format!("`{}` {reason}", cluster.program.argv.join(" ")));
    pending().await
}

/// The connection between one process and the cluster.
struct MaelstromNode<'a> {
    cluster: &'a ClusterState,
    host: &'a Host,
    mailbox: &'a Mailbox,
}

impl MaelstromNode<'_> {
    /// Writes the messages in the mailbox to the process.
    async fn write_input(&self, mut stdin: PipeWriter) -> ! {
        let mut id = 0u64;
        loop {
            // Once clients have started, a request from another node may also result from their operations.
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
            if let Some(meta) = meta {
                self.host.record(meta.deliver_event());
            }
            // A process that has closed its input is usually about to exit, which `run` reports.
            let _ = stdin
                .write_all(format!("{{\"id\":{id},{}}}\n", json_members(&envelope)).as_bytes())
                .await;
            id += 1;
        }
    }

    /// Sends the messages that the process writes, until its output ends. Returns an error if it violates the protocol.
    async fn route_output(&self, stdout: PipeReader) -> Result<(), String> {
        let (mut stdout, mut line) = (BufReader::new(stdout), Vec::new());
        let (mut second, mut lines, mut bytes) = (0, 0, 0);
        loop {
            line.clear();
            let read = (&mut stdout)
                .take(MAX_LINE_BYTES as u64 + 1)
                .read_until(b'\n', &mut line)
                .await;
            if line.len() > MAX_LINE_BYTES {
                return Err(format!("wrote a line of more than {} MiB", MAX_LINE_BYTES >> 20));
            }
            if read.is_err() || line.last() != Some(&b'\n') {
                return Ok(());
            }
            let now_s = self.host.now_ns() / 1_000_000_000;
            if now_s != second {
                (second, lines, bytes) = (now_s, 0, 0);
            }
            (lines, bytes) = (lines + 1, bytes + line.len());
            let line = String::from_utf8_lossy(&line);
            if lines > MAX_LINES_PER_SECOND || bytes > MAX_BYTES_PER_SECOND {
                return Err(format!(
                    "wrote more than {MAX_LINES_PER_SECOND} lines or {} MiB in one second; the last was `{}`",
                    MAX_BYTES_PER_SECOND >> 20,
                    abbreviate(&line)
                ));
            }
            let message = parse_message(&line);
            self.route(message.map_err(|reason| format!("wrote a line that {reason}: `{}`", abbreviate(&line)))?)?;
        }
    }

    fn route(&self, message: RawMessage) -> Result<(), String> {
        let MaelstromNode { cluster, host, mailbox } = *self;
        if message.to == SETUP_CLIENT {
            return self.handle_setup_response(&message);
        }
        if is_service(&message.to) && self.pending_setup_request().is_some() {
            let (src, RawMessage { to, body, header, .. }) = (cluster.router.node_name(host.id()).to_owned(), message);
            let request = Envelope {
                src,
                dest: to,
                body,
                header,
            };
            mailbox.push_local(cluster.router.handle_service_request(host.sim_state(), &request));
            return Ok(());
        }
        Outbox {
            cluster,
            host,
            mailbox,
            term: 0,
        }
        .send(message, None)
    }

    fn pending_setup_request(&self) -> Option<SetupRequest> {
        lock(&self.cluster.pending_setup).get(&self.host.id()).copied()
    }

    fn send_setup_request(&self, request: SetupRequest) {
        let (name, names) = (
            self.cluster.router.node_name(self.host.id()),
            self.cluster.router.node_names(),
        );
        let mut body = match request {
            SetupRequest::Init => json!({ "node_id": name, "node_ids": names }),
            SetupRequest::Topology => json!({ "topology": grid_topology(&names) }),
        };
        (body["type"], body["msg_id"]) = (request.to_string().into(), (request as u64).into());
        let (header, body) = (
            BodyHeader::from_body(&body),
            to_raw_value(&body).expect("a `Value` is valid JSON"),
        );
        lock(&self.cluster.pending_setup).insert(self.host.id(), request);
        self.mailbox.push_local(Envelope {
            src: SETUP_CLIENT.to_owned(),
            dest: name.to_owned(),
            body,
            header,
        });
    }

    /// Handles a message to [`SETUP_CLIENT`]. Like any Maelstrom client, it ignores all but the response it waits for.
    fn handle_setup_response(&self, response: &RawMessage) -> Result<(), String> {
        let is_answered = |request: &SetupRequest| response.header.in_reply_to == Some(*request as u64);
        let Some(request) = self.pending_setup_request().filter(is_answered) else {
            return Ok(());
        };
        if response.header.kind != format!("{request}_ok") {
            let body = abbreviate(response.body.get());
            return Err(format!(
                "responded to `{request}` with a message that is not `{request}_ok`: `{body}`"
            ));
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

/// Parses a line as a message. On failure, returns a description that is meant to follow the words "a line that".
fn parse_message(line: &str) -> Result<RawMessage, String> {
    #[derive(Deserialize)]
    struct MessageLine {
        src: Option<String>,
        dest: String,
        body: Box<RawValue>,
    }
    let MessageLine { src, dest, body } = serde_json::from_str(line).map_err(|error| match error.is_data() {
        true => "is not a message with `dest` and `body` (start lockstep nodes with `nodes:` instead of `maelstrom:`)",
        false => "is not JSON (write diagnostics to standard error)",
    })?;
    let header = BodyHeader::from_body(&serde_json::from_str(body.get()).unwrap_or_default());
    Ok(RawMessage {
        from: src,
        to: dest,
        body,
        header,
    })
}

/// Returns the neighbours of each node in Maelstrom's default topology, a square grid that is filled row by row.
fn grid_topology<'a>(names: &[&'a str]) -> BTreeMap<&'a str, Vec<&'a str>> {
    let side = (names.len() as f64).sqrt().ceil() as usize;
    let neighbours = |index: usize| {
        let right = Some(index + 1).filter(|right| !right.is_multiple_of(side));
        let left = (!index.is_multiple_of(side)).then(|| index - 1);
        let adjacent = [Some(index + side), index.checked_sub(side), right, left];
        adjacent
            .into_iter()
            .filter_map(|other| names.get(other?).copied())
            .collect()
    };
    names
        .iter()
        .enumerate()
        .map(|(index, name)| (*name, neighbours(index)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_may_only_write_messages() {
        let RawMessage { to, header, .. } =
            parse_message(r#"{"id":3,"src":"n1","dest":"c1","body":{"type":"echo_ok","in_reply_to":1}}"#).unwrap();
        assert_eq!((to.as_str(), header.in_reply_to), ("c1", Some(1)));
        assert!(
            parse_message(r#"{"src":"n1","dest":"n0","body":{"msg_id":"a-1"}}"#).is_ok(),
            "any body is allowed"
        );
        assert!(parse_message(r#"{"done":true}"#).unwrap_err().contains("`nodes:`"));
        assert!(parse_message(r#"{"sync":true}"#).unwrap_err().contains("`nodes:`"));
        assert!(parse_message("listening").unwrap_err().contains("is not JSON"));
    }

    #[test]
    fn topology_is_a_grid() {
        assert_eq!(json!(grid_topology(&["a"])), json!({ "a": [] }));
        assert_eq!(
            json!(grid_topology(&["a", "b", "c", "d", "e"])),
            json!({ "a": ["d", "b"], "b": ["e", "c", "a"], "c": ["b"], "d": ["a", "e"], "e": ["b", "d"] })
        );
    }
}
