//! The commands that an operator runs on nodes, and their results.

use super::Host;
use super::sim_state::SimState;
use crate::fault::schedule::{FaultSubject, IneffectiveFault};
use crate::mutex::lock;
use schism_trace::{EventKind, HostId};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use tokio::sync::{mpsc, oneshot};

/// The command with which a `membership` fault adds the peer to the cluster.
pub const ADD_MEMBER: &str = "add_member";
/// The command with which a `membership` fault removes the peer from the cluster.
pub const REMOVE_MEMBER: &str = "remove_member";
/// The command that a `leadership_transfer` fault runs on the leader. The peer is the successor.
pub const TRANSFER_LEADERSHIP: &str = "transfer_leadership";

/// A command on its way to a node: its name, its peer, and the sender of whether it has succeeded.
type CommandRequest = (String, HostId, oneshot::Sender<bool>);

/// The commands of a run.
#[derive(Default)]
pub(super) struct OperatorCommands {
    /// The commands that each node accepts, and the channel to its latest process.
    nodes: BTreeMap<HostId, (BTreeSet<String>, mpsc::UnboundedSender<CommandRequest>)>,
    /// The number of times that each declared command has succeeded.
    successes: BTreeMap<String, u64>,
    /// For each command that was requested, the faults that did so and the reason for its last failure.
    failures: BTreeMap<String, (BTreeSet<FaultSubject>, String)>,
}

impl Host {
    /// Accepts the operator's commands with these `names` until this process ends. `run` gets a name and the peer, which
    /// is a second node that the command concerns, and returns the reason if the command fails.
    ///
    /// A `command` fault runs one of them, and the search of a system draws them. A run is inconclusive if a command of its
    /// scenario never succeeds.
    pub fn serve_commands(
        &self,
        names: BTreeSet<String>,
        run: impl AsyncFn(&str, HostId) -> Result<(), String> + 'static,
    ) {
        let ((sender, mut requests), host, run) = (mpsc::unbounded_channel(), self.clone(), Rc::new(run));
        let mut commands = lock(&self.sim_state().commands);
        names
            .iter()
            .for_each(|name| _ = commands.successes.entry(name.clone()).or_default());
        commands.nodes.insert(self.id(), (names, sender));
        self.spawn(async move {
            while let Some((name, peer, reply)) = requests.recv().await {
                let (host, run) = (host.clone(), run.clone());
                host.clone()
                    .spawn(async move { _ = reply.send(host.run_and_record(&name, peer, run(&name, peer)).await) });
            }
        });
    }

    /// Runs a command and records its result. Returns whether it has succeeded.
    async fn run_and_record(&self, name: &str, peer: HostId, run: impl Future<Output = Result<(), String>>) -> bool {
        let sim_state = self.sim_state();
        let log = |text: &str| sim_state.record_output(self.id(), None, format!("command `{name}` {text}"));
        self.record(EventKind::CommandStart);
        log(&if peer == self.id() {
            "starts".to_owned()
        } else {
            format!("starts for {peer}")
        });
        let result = run.await;
        self.record(EventKind::CommandEnd {
            succeeded: result.is_ok(),
        });
        let reason = result
            .as_ref()
            .err()
            .map(|reason| Vec::from_iter(reason.split_whitespace()).join(" "));
        log(&reason.as_ref().map_or("succeeded".to_owned(), |reason| {
            format!("failed (outcome unknown): {reason}")
        }));
        let mut commands = lock(&sim_state.commands);
        *commands.successes.entry(name.to_owned()).or_default() += u64::from(result.is_ok());
        commands
            .failures
            .get_mut(name)
            .into_iter()
            .zip(reason)
            .for_each(|(failure, reason)| failure.1 = reason);
        result.is_ok()
    }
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
        let (mut commands, (reply, result)) = (lock(&self.commands), oneshot::channel());
        let (names, channel) = commands
            .nodes
            .get(&node)
            .map(|(names, channel)| (names, channel))
            .unzip();
        let reason = match names.filter(|names| !names.is_empty()) {
            Some(names) if names.contains(name) => {
                _ = channel.map(|channel| channel.send((name.to_owned(), peer, reply)));
                format!("{node} was down, or the command did not end")
            }
            Some(names) => format!(
                "{node} accepts only: {}",
                Vec::from_iter(names.iter().cloned()).join(", ")
            ),
            None => format!("{node} accepts no commands; a system file declares them under [commands]"),
        };
        let (faults, _) = commands
            .failures
            .entry(name.to_owned())
            .or_insert((BTreeSet::new(), reason));
        faults.insert(fault);
        result
    }

    /// Returns the nodes that accept the command `name`.
    pub fn nodes_with_command(&self, name: &str) -> Vec<HostId> {
        lock(&self.commands)
            .nodes
            .iter()
            .filter(|(_, (names, _))| names.contains(name))
            .map(|(node, _)| *node)
            .collect()
    }

    /// Returns the number of times that each command of the system has succeeded.
    pub(crate) fn command_successes(&self) -> BTreeMap<String, u64> {
        lock(&self.commands).successes.clone()
    }

    /// Returns a report for each fault whose command has never succeeded.
    pub(super) fn untested_commands(&self) -> Vec<IneffectiveFault> {
        let OperatorCommands {
            successes, failures, ..
        } = &*lock(&self.commands);
        let untested = failures
            .iter()
            .filter(|(name, _)| successes.get(*name).is_none_or(|count| *count == 0));

        let mut reports = Vec::new();
        for (name, (faults, failure)) in untested {
            let reason = format!("the command `{name}` was not tested, because it never succeeded: {failure}");
            reports.extend(faults.iter().map(|subject| IneffectiveFault {
                subject: *subject,
                reason: reason.clone(),
            }));
        }
        reports
    }
}
