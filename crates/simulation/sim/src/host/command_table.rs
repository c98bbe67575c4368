//! The operator's commands that each node accepts, and their results so far.

use litemap::LiteMap;
use schism_faults::schedule::{FaultSubject, IneffectiveFault};
use schism_trace::HostId;
use std::collections::{BTreeMap, BTreeSet};
use tokio::sync::{mpsc, oneshot};

/// A command on its way to a node.
pub(super) struct CommandRequest {
    pub(super) name: String,
    pub(super) peer: HostId,
    /// Receives whether the command has succeeded.
    pub(super) reply: oneshot::Sender<bool>,
}

/// The commands that a node accepts, and the channel to its latest process.
pub(super) struct CommandServer {
    pub(super) names: BTreeSet<String>,
    pub(super) requests: mpsc::UnboundedSender<CommandRequest>,
}

/// What to report about a requested command if it never succeeds.
struct RequestedCommand {
    faults: Vec<FaultSubject>,
    last_failure: String,
}

/// The commands of a run.
#[derive(Default)]
pub(super) struct CommandTable {
    servers: LiteMap<HostId, CommandServer>,
    /// The number of times that each declared command has succeeded.
    pub(super) successes: BTreeMap<String, u64>,
    requested: LiteMap<String, RequestedCommand>,
}

impl CommandTable {
    /// Declares the commands of a new process of `node`.
    pub(super) fn register(&mut self, node: HostId, server: CommandServer) {
        for name in &server.names {
            self.successes.entry(name.clone()).or_default();
        }
        self.servers.insert(node, server);
    }

    /// Notes that `fault` has requested a command, and sends the request if `node` accepts that command.
    pub(super) fn request(&mut self, fault: FaultSubject, node: HostId, request: CommandRequest) {
        let name = request.name.clone();
        let reason_if_unanswered = match self.servers.get(&node) {
            Some(server) if server.names.contains(&name) => {
                let _ = server.requests.send(request);
                format!("{node} was down, or the command did not end")
            }
            Some(server) if !server.names.is_empty() => {
                let names: Vec<&str> = server.names.iter().map(String::as_str).collect();
                format!("{node} accepts only: {}", names.join(", "))
            }
            _ => format!("{node} accepts no commands; a system file declares them under [commands]"),
        };

        let command = self.requested.entry(name).or_insert(RequestedCommand {
            faults: Vec::new(),
            last_failure: reason_if_unanswered,
        });
        if !command.faults.contains(&fault) {
            command.faults.push(fault);
        }
    }

    pub(super) fn record_success(&mut self, name: &str) {
        *self.successes.entry(name.to_owned()).or_default() += 1;
    }

    pub(super) fn record_failure(&mut self, name: &str, reason: String) {
        if let Some(command) = self.requested.get_mut(name) {
            command.last_failure = reason;
        }
    }

    /// Returns the nodes that accept the command `name`.
    pub(super) fn nodes_with(&self, name: &str) -> Vec<HostId> {
        self.servers
            .iter()
            .filter(|(_, server)| server.names.contains(name))
            .map(|(node, _)| *node)
            .collect()
    }

    /// Returns a report for each fault whose command has never succeeded.
    pub(super) fn untested(&self) -> Vec<IneffectiveFault> {
        let mut reports = Vec::new();
        for (name, RequestedCommand { faults, last_failure }) in &self.requested {
            let has_succeeded = self.successes.get(name).is_some_and(|count| *count > 0);
            if has_succeeded {
                continue;
            }

            let reason = format!("the command `{name}` was not tested, because it never succeeded: {last_failure}");
            reports.extend(faults.iter().map(|subject| IneffectiveFault {
                subject: *subject,
                reason: reason.clone(),
            }));
        }

        reports
    }
}
