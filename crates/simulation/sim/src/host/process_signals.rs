//! What a process learns of the faults that stop and resume it.

use super::sim_state::SimState;
use super::{Host, SimStateAccess};
use crate::mutex::lock;
use schism_faults::combined_effects::ProcessState;
use schism_faults::kinds::FaultKindId;
use schism_faults::schedule::FaultSubject;
use schism_trace::HostId;
use tokio::sync::watch;

/// The promise of a part of a process to shut down when a `stop` fault asks for that.
pub struct StopHandler {
    host: Host,
    is_requested: watch::Receiver<bool>,
}

impl StopHandler {
    /// Waits until a fault asks the process to shut down.
    pub async fn requested(&mut self) {
        // The run's state keeps the sender.
        let _ = self.is_requested.wait_for(|is_requested| *is_requested).await;
    }

    /// Returns whether a fault has asked the process to shut down.
    pub fn is_requested(&self) -> bool {
        *self.is_requested.borrow()
    }

    /// Reports that this part has shut down. The process ends when all of its handlers have done so.
    pub fn finish(self) {
        let StopHandler { host, is_requested } = self;
        drop(is_requested);
        host.end_step();
        host.sim_state().request_stop(host.id());
    }
}

impl Host {
    /// Makes a `stop` fault wait for [`StopHandler::finish`]. A process without a handler ends at once.
    pub fn handle_stop(&self) -> StopHandler {
        let mut requests = lock(&self.sim_state().processes().stop_requests);
        // The request of an earlier process has no receivers left.
        requests.retain(|_, request| request.receiver_count() > 0);
        StopHandler {
            host: self.clone(),
            is_requested: requests.entry(self.id()).or_default().subscribe(),
        }
    }

    /// Declares that this node has a process called `name`, which `crash_process` and `pause_process` faults can target.
    /// Returns the state that they require of it. The caller must carry them out.
    #[doc(hidden)]
    pub fn watch_named_process(&self, name: &str) -> watch::Receiver<ProcessState> {
        let state = lock(&self.sim_state().named_processes)
            .entry((self.id(), name.to_owned()))
            .or_default()
            .subscribe();
        self.sim_state().update_named_processes();
        state
    }

    /// Returns a future that completes when this process next resumes from a pause.
    #[doc(hidden)]
    pub fn resumption(&self) -> impl Future<Output = ()> + '_ {
        self.sim_state()
            .processes()
            .pause_gate(self.id())
            .resumptions
            .notified()
    }
}

impl SimState {
    /// Returns the nodes and names of all processes that have one.
    pub(crate) fn process_names(&self) -> Vec<(HostId, String)> {
        lock(&self.named_processes).keys().cloned().collect()
    }

    /// Reports a fault of `kind` as ineffective unless `node` has a process called `name`.
    pub(super) fn check_process_name(&self, fault: FaultSubject, kind: FaultKindId, node: HostId, name: &str) {
        let names: Vec<String> = self
            .process_names()
            .into_iter()
            .filter(|(host, _)| *host == node)
            .map(|(_, name)| name)
            .collect();
        if names.iter().any(|known| known == name) {
            return;
        }

        let help = if names.is_empty() {
            "give a program a `name`".to_owned()
        } else {
            format!("it has: {}", names.join(", "))
        };
        let reason = format!("{kind} has no effect: {node} has no process `{name}`; {help}");
        self.report_ineffective_fault(fault, reason);
    }

    /// Tells each named process what the active faults require of it.
    pub(super) fn update_named_processes(&self) {
        for ((node, name), sender) in lock(&self.named_processes).iter() {
            let state =
                self.with_active_faults(|active| active.named_process_states(*node).get(name.as_str()).copied());
            let state = state.unwrap_or_default();

            sender.send_if_modified(|known| {
                let is_changed = *known != state;
                *known = state;
                is_changed
            });
        }
    }

    /// Asks the process of `host` to shut down, and ends it if no handler is left.
    pub(crate) fn request_stop(&self, host: HostId) {
        let has_handler = match lock(&self.processes().stop_requests).get(&host) {
            Some(request) => request.send(true).is_ok(),
            None => false,
        };

        if !has_handler {
            self.processes().request_restart(host);
        }
    }
}
