//! The commands that an operator runs on nodes, and their results.

use super::command_table::{CommandRequest, CommandServer};
use super::sim_state::SimState;
use super::{Host, SimStateAccess};
use crate::mutex::lock;
use schism_faults::schedule::FaultSubject;
use schism_trace::{EventKind, HostId};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::rc::Rc;
use tokio::sync::{mpsc, oneshot};

/// The command with which a `membership` fault adds the peer to the cluster.
pub const ADD_MEMBER: &str = "add_member";
/// The command with which a `membership` fault removes the peer from the cluster.
pub const REMOVE_MEMBER: &str = "remove_member";
/// The command that a `leadership_transfer` fault runs on the leader. The peer is the successor.
pub const TRANSFER_LEADERSHIP: &str = "transfer_leadership";

impl Host {
    /// Accepts the operator's commands with these `names` until this process ends. `run` gets a name and the peer, which
    /// is a second node that the command concerns, and returns the reason if the command fails.
    ///
    /// A `command` fault runs one of them, and the search of a system draws them. A run is inconclusive if a command of its
    /// scenario never succeeds.
    pub fn serve_commands<E: Display + 'static>(
        &self,
        names: BTreeSet<String>,
        run: impl AsyncFn(&str, HostId) -> Result<(), E> + 'static,
    ) {
        let (requests, mut incoming) = mpsc::unbounded_channel();
        lock(&self.sim_state().commands).register(self.id(), CommandServer { names, requests });

        let host = self.clone();
        let run = Rc::new(run);
        self.spawn(async move {
            while let Some(CommandRequest { name, peer, reply }) = incoming.recv().await {
                let task_host = host.clone();
                let run = run.clone();
                host.spawn(async move {
                    let succeeded = task_host.run_and_record(&name, peer, run(&name, peer)).await;
                    let _ = reply.send(succeeded);
                });
            }
        });
    }

    /// Runs a command and records its result. Returns whether it has succeeded.
    async fn run_and_record<E: Display>(
        &self,
        name: &str,
        peer: HostId,
        run: impl Future<Output = Result<(), E>>,
    ) -> bool {
        let sim_state = self.sim_state();
        let log = |text: &str| sim_state.record_output(self.id(), None, format!("command `{name}` {text}"));

        self.record(EventKind::CommandStart);
        if peer == self.id() {
            log("starts");
        } else {
            log(&format!("starts for {peer}"));
        }

        let result = run.await;
        let succeeded = result.is_ok();
        self.record(EventKind::CommandEnd { succeeded });

        match result {
            Ok(()) => {
                log("succeeded");
                lock(&sim_state.commands).record_success(name);
            }
            Err(error) => {
                let reason = to_single_line(&error.to_string());
                log(&format!("failed (outcome unknown): {reason}"));
                lock(&sim_state.commands).record_failure(name, reason);
            }
        }

        succeeded
    }
}

fn to_single_line(text: &str) -> String {
    let words: Vec<&str> = text.split_whitespace().collect();
    words.join(" ")
}

impl SimState {
    /// Starts the command `name` on `node`, for `fault`. The receiver gets whether the command has succeeded, and
    /// is closed if the node is down or crashes first.
    pub fn start_command(
        &self,
        fault: FaultSubject,
        node: HostId,
        name: &str,
        peer: HostId,
    ) -> oneshot::Receiver<bool> {
        let (reply, result) = oneshot::channel();
        let request = CommandRequest {
            name: name.to_owned(),
            peer,
            reply,
        };

        lock(&self.commands).request(fault, node, request);
        result
    }

    /// Returns the nodes that accept the command `name`.
    pub fn nodes_with_command(&self, name: &str) -> Vec<HostId> {
        lock(&self.commands).nodes_with(name)
    }

    /// Returns the number of times that each command of the system has succeeded.
    pub(crate) fn command_successes(&self) -> BTreeMap<String, u64> {
        lock(&self.commands).successes.clone()
    }
}
