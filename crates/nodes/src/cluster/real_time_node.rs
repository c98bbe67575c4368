//! The event loop of a node written for Maelstrom. Such a node has its own threads, timers and clock, and may send
//! messages at any time. The simulator delivers the node's messages and is throttled to real time (see
//! `real_time_pacer`).
//!
//! These runs are not deterministic, because the timing of a node's messages depends on the machine.

use super::abbreviation::abbreviate;
use super::lockstep_process::response_timeout;
use super::lockstep_process::{MAX_LINE_BYTES, MAX_LINES_PER_EVENT};
use super::message_router::Mailbox;
use super::outbox::{Outbox, json_members};
use super::output_parser::{BodyHeader, RawMessage};
use super::process_group::ProcessGroup;
use super::real_time_setup::{NodeSetup, SETUP_CLIENT};
use super::stderr_capture::StderrCapture;
use super::{ClusterState, EnvironmentError};
use schism::host::Host;
use schism::host::lock;
use serde::Deserialize;
use serde_json::value::RawValue;
use std::io::{BufRead, BufReader, Read, Write};
use std::sync::mpsc::{Receiver, Sender, SyncSender, TryRecvError, channel, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

/// The simulated time between checks for node output: one simulator step.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// The time that a process may take to exit after its output has closed.
const EXIT_TIMEOUT: Duration = Duration::from_secs(3);

/// A running Maelstrom node process, which is killed on drop.
pub(crate) struct RealTimeChild {
    group: Arc<Mutex<ProcessGroup>>,
    /// Lines queued for standard input. The queue is unbounded so that a process that does not read cannot block the
    /// simulator.
    stdin_tx: Sender<String>,
    /// Lines read from standard output.
    stdout_rx: Receiver<Result<String, String>>,
    stderr: StderrCapture,
    timeout: Duration,
}

impl RealTimeChild {
    /// Spawns the process for `node` from a command line.
    ///
    /// # Errors
    /// Returns an error if the program does not exist or cannot be started.
    pub(crate) fn spawn(argv: &[String], node: &str) -> Result<RealTimeChild, EnvironmentError> {
        let timeout = response_timeout().map_err(EnvironmentError)?;
        let (group, (stdin, stdout, stderr)) = ProcessGroup::spawn(argv, node)?;
        let (stdin_tx, stdin_rx) = channel();
        thread::spawn(move || write_lines(stdin, &stdin_rx));
        let (stdout_tx, stdout_rx) = sync_channel(MAX_LINES_PER_EVENT);
        thread::spawn(move || read_lines(stdout, &stdout_tx));
        let stderr = StderrCapture::new(stderr);
        Ok(RealTimeChild { group: Arc::new(Mutex::new(group)), stdin_tx, stdout_rx, stderr, timeout })
    }

    fn send_line(&self, line: String) {
        // If the process no longer reads its input, it is about to exit. `try_recv_line` detects the exit.
        let _ = self.stdin_tx.send(line);
    }

    /// Returns the next output line, or `None` if there is none yet. Returns an error if the process has failed.
    fn try_recv_line(&self, host: &Host) -> Result<Option<String>, String> {
        match self.stdout_rx.try_recv() {
            Ok(line) => line.map(Some),
            Err(TryRecvError::Empty) => Ok(None),
            Err(TryRecvError::Disconnected) => Err(self.describe_exit(&format!("{} ms", host.now_ns() / 1_000_000))),
        }
    }

    /// Waits for the process to exit and describes the exit.
    fn describe_exit(&self, at: &str) -> String {
        let started_at = Instant::now();
        while started_at.elapsed() < EXIT_TIMEOUT && !lock(&self.group).has_exited() {
            thread::sleep(POLL_INTERVAL);
        }
        let status = lock(&self.group).terminate();
        self.stderr.describe_exit(status, at, EXIT_TIMEOUT)
    }
}

impl Drop for RealTimeChild {
    fn drop(&mut self) {
        let _ = lock(&self.group).terminate();
    }
}

fn write_lines(mut stdin: impl Write, lines: &Receiver<String>) {
    while let Ok(line) = lines.recv() {
        if stdin.write_all(line.as_bytes()).and_then(|()| stdin.flush()).is_err() {
            return;
        }
    }
}

/// Forwards lines until the output ends or a line is too long.
fn read_lines(stdout: impl Read, lines: &SyncSender<Result<String, String>>) {
    let mut reader = BufReader::new(stdout);
    loop {
        let mut line = Vec::new();
        let read = (&mut reader).take(MAX_LINE_BYTES as u64 + 1).read_until(b'\n', &mut line);
        let result = match read {
            _ if line.len() > MAX_LINE_BYTES => Err(format!("wrote a line of more than {} MiB", MAX_LINE_BYTES >> 20)),
            Ok(_) if line.last() == Some(&b'\n') => Ok(String::from_utf8_lossy(&line).trim().to_owned()),
            _ => return,
        };
        let is_error = result.is_err();
        if lines.send(result).is_err() || is_error {
            return;
        }
    }
}

/// Runs a node's process until its host crashes. If the process exits or violates the protocol, this is reported as a
/// node panic.
pub(crate) async fn run(cluster: Arc<ClusterState>, host: Host, spawned: Result<RealTimeChild, EnvironmentError>) {
    let mailbox = cluster.router.open_mailbox(&host);
    let reason = match spawned {
        Ok(process) => {
            cluster.pacer.register(&host, process.group.clone());
            run_process(&cluster, &host, &process, &mailbox).await
        }
        Err(error) => Err(error),
    };
    match reason {
        Ok(reason) => {
            host.sim_state().report_panic(host.id(), format!("`{}` {reason}", cluster.program.argv.join(" ")))
        }
        Err(EnvironmentError(reason)) => {
            cluster.abort(format!("{}: {reason}", cluster.router.describe_node(host.id())))
        }
    }
    std::future::pending::<()>().await;
}

/// Exchanges messages with the process until the process fails. Returns `Ok` with the reason for the failure, or `Err`
/// if the run must be aborted without a verdict.
async fn run_process(
    cluster: &ClusterState,
    host: &Host,
    process: &RealTimeChild,
    mailbox: &Mailbox,
) -> Result<String, EnvironmentError> {
    let mut setup = NodeSetup::new(cluster, host);
    let mut next_id = 0;
    let mut send = |envelope: &str| {
        process.send_line(format!("{{\"id\":{next_id},{envelope}}}\n"));
        next_id += 1;
    };
    let mut requested_at = Instant::now();
    loop {
        if let Some(body) = setup.next_request() {
            send(&format!(r#""src":"{SETUP_CLIENT}","dest":"{}","body":{body}"#, cluster.router.node_name(host.id())));
            requested_at = Instant::now();
        }
        // During its setup, a node may call services and other nodes, but it receives no client requests.
        let is_starting = setup.is_cluster_starting();
        let pop = if setup.is_complete() && !is_starting { Mailbox::pop } else { Mailbox::pop_local_or_response };
        while let Some((meta, envelope)) = pop(mailbox) {
            if let Some(meta) = meta {
                host.record(meta.deliver_event());
            }
            send(&json_members(&envelope));
        }
        if is_starting {
            // Staying runnable keeps simulated time from advancing.
            thread::sleep(POLL_INTERVAL);
            tokio::task::yield_now().await;
        } else {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let outbox = Outbox { cluster, host, mailbox, term: 0, bypasses_network: is_starting };
        if let Err(reason) = route_output(process, &outbox, &mut setup) {
            return Ok(reason);
        }
        if let Some(request) = setup.pending_request().filter(|_| requested_at.elapsed() > process.timeout) {
            return Err(EnvironmentError(format!(
                "did not respond to `{request}` within {} s; check that it sends `{request}_ok` with `in_reply_to`, or \
                 raise SCHISM_NODES_TIMEOUT (seconds) on a slow machine",
                process.timeout.as_secs()
            )));
        }
    }
}

/// Sends the messages that the process has written. Returns an error if it has exited or violated the protocol.
fn route_output(process: &RealTimeChild, outbox: &Outbox, setup: &mut NodeSetup) -> Result<(), String> {
    for _ in 0..MAX_LINES_PER_EVENT {
        let Some(line) = process.try_recv_line(outbox.host)? else { break };
        let message =
            parse_message(&line).map_err(|reason| format!("wrote a line that {reason}: `{}`", abbreviate(&line)))?;
        if message.to == SETUP_CLIENT { setup.handle_response(&message) } else { outbox.send(message, None) }?;
    }
    Ok(())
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
    Ok(RawMessage { from: src, to: dest, body, header })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn real_time_nodes_may_only_write_messages() {
        let RawMessage { to, header, .. } =
            parse_message(r#"{"id":3,"src":"n1","dest":"c1","body":{"type":"echo_ok","in_reply_to":1}}"#).unwrap();
        assert_eq!((to.as_str(), header.in_reply_to), ("c1", Some(1)));
        assert!(parse_message(r#"{"src":"n1","dest":"n0","body":{"msg_id":"a-1"}}"#).is_ok(), "any body is allowed");
        assert!(parse_message(r#"{"done":true}"#).unwrap_err().contains("`nodes:`"));
        assert!(parse_message(r#"{"sync":true}"#).unwrap_err().contains("`nodes:`"));
        assert!(parse_message("listening").unwrap_err().contains("is not JSON"));
    }
}
