//! The event loop of a node written for Maelstrom. Such a node has its own threads, timers and clock, and may send
//! messages at any time. The simulator delivers the node's messages and is throttled to real time (see
//! `real_time_pacer`).
//!
//! These runs are not deterministic, because the timing of a node's messages depends on the machine.

use super::lockstep_process::response_timeout;
use super::lockstep_process::{MAX_LINE_BYTES, MAX_LINES_PER_EVENT, abbreviate};
use super::message_router::Mailbox;
use super::node_program::NodeService;
use super::outbox::{Outbox, json_members, json_string, node_ids_json};
use super::output_parser::{self, NodeAction, NodeOutput, RawMessage};
use super::process_group::ProcessGroup;
use super::stderr_capture::StderrCapture;
use super::{ClusterState, EnvironmentError};
use schism::host::Host;
use schism::host::lock;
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
    started_at: Instant,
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
        Ok(RealTimeChild {
            group: Arc::new(Mutex::new(group)),
            stdin_tx,
            stdout_rx,
            stderr,
            timeout,
            started_at: Instant::now(),
        })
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
        Err(EnvironmentError(reason)) => cluster.abort(format!("{}: {reason}", host.name())),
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
    let outbox = Outbox { cluster, host, mailbox, term: 0 };
    let (mut is_ready, mut next_id) = (false, 0);
    let mut send = |envelope: &str| {
        process.send_line(format!("{{\"id\":{next_id},{envelope}}}\n"));
        next_id += 1;
    };
    send(&setup_message(
        host,
        1,
        &format!(r#""type":"init","node_id":{},"node_ids":{}"#, json_string(host.name()), node_ids_json(host)),
    ));
    loop {
        for _ in 0..MAX_LINES_PER_EVENT {
            let line = match process.try_recv_line(host) {
                Ok(Some(line)) => line,
                Ok(None) => break,
                Err(reason) => return Ok(reason),
            };
            let message = match parse_message(&line) {
                Ok(message) => message,
                Err(reason) => return Ok(format!("wrote a line that {reason}: `{}`", abbreviate(&line))),
            };
            if message.header.kind == "init_ok" && !is_ready {
                is_ready = true;
                if cluster.program.service == NodeService::Broadcast {
                    send(&setup_message(host, 2, &format!(r#""type":"topology","topology":{}"#, topology(host))));
                }
            }
            if let Err(reason) = outbox.send(message, None) {
                return Ok(reason);
            }
        }
        if !is_ready && process.started_at.elapsed() > process.timeout {
            return Err(EnvironmentError(format!(
                "did not send `init_ok` within {} s; check that it implements the Maelstrom protocol, or raise \
                 SCHISM_NODES_TIMEOUT (seconds) on a slow machine",
                process.timeout.as_secs()
            )));
        }
        // As in Maelstrom, deliver no messages before the node is initialized.
        while let Some((meta, envelope)) = is_ready.then(|| mailbox.pop()).flatten() {
            if let Some(meta) = meta {
                host.record(meta.deliver_event());
            }
            send(&json_members(&envelope));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Parses a line as a message. On failure, returns a description that is meant to follow the words "a line that".
fn parse_message(line: &str) -> Result<RawMessage, String> {
    let mut output = NodeOutput::default();
    let is_done = output_parser::parse_line(&mut output, line)?;
    match output.actions.pop() {
        Some(NodeAction::Send(message)) if !is_done => Ok(message),
        _ => Err("is not a message (start lockstep nodes with `nodes:` instead of `maelstrom:`)".to_owned()),
    }
}

/// Formats a setup message from the simulator to the node.
fn setup_message(host: &Host, msg_id: u64, body: &str) -> String {
    format!(r#""src":"schism","dest":{},"body":{{"msg_id":{msg_id},{body}}}"#, json_string(host.name()))
}

/// Returns a fully connected topology as JSON.
fn topology(host: &Host) -> String {
    let neighbours_entry = |node: &str| {
        let others: Vec<String> =
            host.nodes().iter().filter(|other| **other != node).map(|other| json_string(other)).collect();
        format!("{}:[{}]", json_string(node), others.join(","))
    };
    let entries: Vec<String> = host.nodes().iter().map(|node| neighbours_entry(node)).collect();
    format!("{{{}}}", entries.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn real_time_nodes_may_only_write_messages() {
        let RawMessage { to, header, .. } =
            parse_message(r#"{"id":3,"src":"n1","dest":"c1","body":{"type":"echo_ok","in_reply_to":1}}"#).unwrap();
        assert_eq!((to.as_str(), header.in_reply_to), ("c1", Some(1)));
        assert!(parse_message(r#"{"done":true}"#).unwrap_err().contains("`nodes:`"));
        assert!(parse_message(r#"{"sync":true}"#).unwrap_err().contains("`nodes:`"));
        assert!(parse_message("listening").unwrap_err().contains("is not JSON"));
    }
}
