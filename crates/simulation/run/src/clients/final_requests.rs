//! The requests that a client makes outside its script: the warm-up, and the checks after the last fault.
//!
//! After the faults, one client of each site reads every key through each node. Only then does every client check
//! liveness with a write, which could hide a lost write or a difference between replicas. If the system exposes its
//! state, the replicas are compared directly, and the reads come last.

use super::client::Client;
use super::node_recovery::EarlierWrite;
use super::shared_state::IDS_PER_CLIENT;
use crate::progress::Activity;
use schism_checks::history::{Operation, Progress};
use schism_checks::workload::FinalReads;
use schism_scenario::ScriptedOp;
use schism_sim::host::SimStateAccess;
use schism_trace::HostId;
use schism_trace::kv::{Key, Op, Value};
use schism_trace::time::ScenarioTime;
use std::time::Duration;
use tokio::time::Instant;

/// The shortest delay between two attempts of an unscripted operation.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The total time for which the warm-up waits for nodes that have never responded.
const LATE_START_TIMEOUT: Duration = Duration::from_secs(5);
/// The first value of unscripted writes. It is larger than any scripted value.
const FIRST_VALUE: Value = 1 << 40;

/// The kinds of write, apart from puts, that a script uses. A system need not support the others.
#[derive(Clone, Copy)]
pub(super) struct UsedWrites {
    delete: bool,
    cas: bool,
}

impl UsedWrites {
    pub(super) fn from_script(script: &[ScriptedOp]) -> UsedWrites {
        UsedWrites {
            delete: script.iter().any(|scripted| matches!(scripted.op, Op::Delete { .. })),
            cas: script.iter().any(|scripted| matches!(scripted.op, Op::Cas { .. })),
        }
    }
}

impl Client {
    /// Waits until every node is ready, and a read and a write have succeeded.
    pub(super) async fn warm_up(&mut self, activity: &Activity) {
        while let Some(problem) = self.describe_unready_node() {
            activity.set_step(format!("waiting for {problem}"));
            self.host.sleep(RETRY_DELAY).await;
        }

        let key = self.probe_key();
        activity.set_step("waiting for a read to succeed on any node");
        // The read comes first, because a write with an unknown outcome would weaken the checks of the whole run.
        self.read(key, None, ScenarioTime::NEVER).await;

        activity.set_step("waiting for a write to succeed on any node");
        loop {
            let value = self.next_warm_up_value();
            let write = self.probe(Op::Put { key, value }, None).await;
            if write.outcome().is_some() {
                return;
            }
        }
    }

    /// Names the first node that is not ready, with its problem.
    pub(super) fn describe_unready_node(&self) -> Option<String> {
        self.nodes.iter().find_map(|node| {
            let problem = self.shared.cluster.describe_unready(&node.to_string())?;
            Some(format!("{node}: {problem}"))
        })
    }

    /// Sends a get and each kind of write to each node, one at a time. A get follows each write.
    pub(super) async fn try_operations(&mut self, used: UsedWrites, activity: &Activity) {
        let key = self.probe_key();
        let deadline = Instant::now() + LATE_START_TIMEOUT;

        for node in self.nodes.clone() {
            activity.set_step(format!("trying each kind of operation on {node}"));
            let mut is_serving = self.try_first_get(node, key, deadline).await;
            for write in self.next_warm_up_writes(key, used) {
                // A node that does not respond would take a timeout for each operation.
                if !is_serving {
                    break;
                }
                self.try_on(node, write).await;
                // In a lock workload, this releases the lock.
                is_serving = self.try_on(node, Op::Get { key }).await;
            }
        }
    }

    /// Returns whether `node` serves a get. Retries until `deadline` while the node has never responded, because a
    /// majority may serve before the last node listens.
    async fn try_first_get(&mut self, node: HostId, key: Key, deadline: Instant) -> bool {
        loop {
            let is_serving = self.try_on(node, Op::Get { key }).await;
            let may_start_later = Instant::now() < deadline && self.has_never_responded(node);
            if !may_start_later {
                return is_serving;
            }
            self.host.sleep(RETRY_DELAY).await;
        }
    }

    /// Returns one write of each kind that is `used`, in an order in which all of them succeed.
    fn next_warm_up_writes(&mut self, key: Key, used: UsedWrites) -> Vec<Op> {
        let value = self.next_warm_up_value();
        let new = self.next_warm_up_value();

        let mut writes = Vec::new();
        if used.delete {
            writes.push(Op::Delete { key });
        }
        writes.push(Op::Put { key, value });
        if used.cas {
            let expected = Some(value);
            writes.push(Op::Cas { key, expected, new });
        }
        writes
    }

    /// Performs `op` once, starting at `node`. Returns whether it had a result.
    async fn try_on(&mut self, node: HostId, op: Op) -> bool {
        self.prefer(node);
        self.probe(op, None).await.outcome().is_some()
    }

    fn has_never_responded(&self, node: HostId) -> bool {
        let traffic = self.host.sim_state().network().client_traffic(node);
        traffic.contacts > 0 && traffic.responses == 0
    }

    /// Returns a value that no client writes at any other time.
    fn next_warm_up_value(&mut self) -> Value {
        self.next_value() - u64::from(IDS_PER_CLIENT)
    }

    /// Makes the requests that follow the script and the faults.
    pub(super) async fn finish(&mut self) {
        self.sleep_until(self.shared.final_reads_from).await;
        if self.shared.properties.exposes_state {
            self.probe_liveness_then_read().await;
        } else {
            self.read_then_probe_liveness().await;
        }
    }

    /// Makes the final requests to a system whose replicas are compared directly.
    async fn probe_liveness_then_read(&mut self) {
        self.probe_liveness(ScenarioTime::NEVER).await;
        self.shared.mark_ready();
        if self.final_read_nodes.is_empty() {
            return;
        }

        self.wait_until_all_ready().await;
        // Recorded runs depend on this timer, which orders the reads after other tasks of the same instant.
        self.host.sleep(Duration::ZERO).await;
        for node in self.final_read_nodes.clone() {
            self.read_every_key(node, ScenarioTime::NEVER).await;
        }
    }

    /// Makes the final requests to a system whose state only reads can show. No client writes until all have read.
    async fn read_then_probe_liveness(&mut self) {
        let shared = self.shared.clone();
        shared.recovery.begin(&self.host, &shared.history());
        for node in self.final_read_nodes.clone() {
            self.read_replica(node).await;
        }
        shared.mark_ready();
        self.wait_until_all_ready().await;

        let deadline = self.start_recovery_period();
        self.probe_liveness(deadline).await;
        // This read verifies the write. In a lock workload, it releases the lock for the next client.
        self.read(self.probe_key(), None, deadline).await;

        // Only if no fault remains, and the probe finished in time, must each node do all that it did before.
        if shared.all_faults_end && self.host.scenario_time() < deadline {
            self.repeat_earlier_writes().await;
            for node in self.final_read_nodes.clone() {
                self.wait_for_role(node).await;
            }
        }
    }

    /// Keeps the run going for another recovery time from now, and returns the end of that time.
    fn start_recovery_period(&self) -> ScenarioTime {
        let now = self.host.scenario_time();
        self.shared.record_progress(now);
        now + self.shared.recovery_limit.get()
    }

    /// Checks that each kind of write that succeeded before the faults succeeds again, through each node.
    async fn repeat_earlier_writes(&mut self) {
        let shared = self.shared.clone();
        for node in self.final_read_nodes.clone() {
            for earlier in shared.recovery.earlier_writes() {
                let failed_write = self.retry_earlier_write(*earlier, node).await;
                if let Some(write) = failed_write {
                    self.record_failing_request(node, write.kind());
                    return;
                }
            }
        }
    }

    /// Sends `node` writes like `earlier` until one succeeds as before. Returns the last one if none does so in time.
    async fn retry_earlier_write(&mut self, earlier: EarlierWrite, node: HostId) -> Option<Operation> {
        let deadline = self.start_recovery_period();
        loop {
            let is_last_attempt = self.host.scenario_time() >= deadline;
            let write = self.repeat_write(earlier.example, node, deadline).await;

            let is_rejected = write.progress() == Some(Progress::Contended);
            let is_acknowledged = write
                .acknowledger()
                .is_some_and(|by| by.node == node || !earlier.do_all_nodes_acknowledge);
            if is_acknowledged && !is_rejected {
                return None;
            }
            if is_last_attempt {
                return Some(write);
            }
            self.back_off().await;
        }
    }

    fn record_failing_request(&self, node: HostId, request: &str) {
        let problem = format!("no {request} that is sent to it succeeds");
        self.shared.recovery.record_failure(node, problem);
    }

    /// Sends `node` a write of the same kind as `example`, and returns it.
    async fn repeat_write(&mut self, example: Op, node: HostId, deadline: ScenarioTime) -> Operation {
        let key = self.probe_key();
        let value = self.next_value();
        let op = match example {
            Op::Delete { .. } => Op::Delete { key },
            Op::Cas { .. } => Op::Cas {
                key,
                expected: self.last_seen(key),
                new: value,
            },
            _ => Op::Put { key, value },
        };

        self.prefer(node);
        let write = self.probe(op, None).await;

        // This verifies the write, finds the value that a cas must expect, or releases the lock.
        self.read(key, None, deadline).await;
        write
    }

    /// Waits until `node` has a role again, as a reader or writer, and records a failure if that takes too long. A role
    /// only shows in responses, so the node is sent each kind of request. Does nothing if the nodes had no roles.
    async fn wait_for_role(&mut self, node: HostId) {
        let shared = self.shared.clone();
        let recovery = &shared.recovery;
        if recovery.failed_nodes().contains(node) {
            return;
        }

        let deadline = self.host.scenario_time() + shared.recovery_limit.get();
        loop {
            let Some(problem) = recovery.describe_lost_role(node, &shared.history(), &shared.attempts) else {
                return;
            };
            if self.host.scenario_time() >= deadline {
                recovery.record_failure(node, problem);
                return;
            }
            self.back_off().await;

            // The node may serve only some of the keys.
            for &key in &shared.object_keys {
                shared.record_progress(self.host.scenario_time());
                self.try_on(node, Op::Get { key }).await;
            }
            for write in recovery.earlier_writes() {
                shared.record_progress(self.host.scenario_time());
                self.repeat_write(write.example, node, deadline).await;
            }
        }
    }

    /// Returns a value that no client has written.
    fn next_value(&mut self) -> Value {
        self.unscripted_writes += 1;
        FIRST_VALUE + u64::from(self.id) * u64::from(IDS_PER_CLIENT) + self.unscripted_writes
    }

    async fn wait_until_all_ready(&self) {
        while !self.shared.all_ready() {
            self.host.sleep(RETRY_DELAY).await;
        }
    }

    /// Returns the key of the client's liveness probes. In a sale, it is an extra key so that no seat is overwritten.
    fn probe_key(&self) -> Key {
        Key(if self.shared.sale.is_some() {
            self.shared.keys
        } else {
            self.id % self.shared.keys.max(1)
        })
    }

    /// Repeats a get and then a put until each has succeeded, or until `deadline`.
    async fn probe_liveness(&mut self, deadline: ScenarioTime) {
        let key = self.probe_key();
        self.read(key, None, deadline).await;

        loop {
            let value = self.next_value();
            let write = self.probe(Op::Put { key, value }, None).await;
            if write.is_served() || self.host.scenario_time() >= deadline {
                return;
            }

            // A put that has a response but wrote nothing found a lock held. It is enough that any client gets the
            // lock.
            let is_lock_held = write.outcome().is_some();
            if is_lock_held {
                if self.has_any_write_succeeded_after_faults() {
                    return;
                }
                self.back_off().await;
            }
        }
    }

    fn has_any_write_succeeded_after_faults(&self) -> bool {
        let history = self.shared.history();
        let mut latest_first = history.operations.iter().rev();
        let is_served_write = |operation: &Operation| operation.op.is_write() && operation.is_served();
        latest_first.any(|operation| operation.start >= self.shared.quiet_from && is_served_write(operation))
    }

    /// Reads every key through `node`, again and again until that node serves requests or its time to recover has
    /// passed. That time starts again when a membership change completes.
    async fn read_replica(&mut self, node: HostId) {
        let shared = self.shared.clone();
        loop {
            let recovery_start = shared.final_reads_from.max(shared.reconfigured_at.get());
            let deadline = recovery_start + shared.recovery_limit.get();
            // Keep the run going until the deadline.
            shared.record_progress(deadline);
            let is_last_pass = self.host.scenario_time() >= deadline;

            let failed_read = self.read_every_key(node, deadline).await;
            let problem = shared
                .recovery
                .describe_unserving(node, &self.host, &*shared.cluster, &shared.attempts);
            // Under a fault that never ends, the node need not recover.
            if !shared.all_faults_end {
                return;
            }

            match problem {
                None => {
                    // The node counts as serving, so a read may have failed only because earlier keys used up the time.
                    if failed_read.is_some() && shared.recovery.has_served(&shared.attempts) {
                        self.read_with_more_time(node).await;
                    }
                    return;
                }
                Some(problem) if is_last_pass => {
                    shared.recovery.record_failure(node, problem);
                    return;
                }
                Some(_) => self.back_off().await,
            }
        }
    }

    /// Reads every key through `node` once more, because the earlier keys may have used up the time for a later one.
    async fn read_with_more_time(&mut self, node: HostId) {
        let deadline = self.start_recovery_period();
        let failed_read = self.read_every_key(node, deadline).await;

        if let Some(read) = failed_read {
            let request = match &read.call {
                Some(call) => call.text.clone(),
                None => format!("read of {}", read.op.key()),
            };
            self.record_failing_request(node, &request);
        }
        self.shared.record_progress(self.host.scenario_time());
    }

    /// Reads every key through `node`, and drains it if reads consume values. Returns the read that failed, if any.
    async fn read_every_key(&mut self, node: HostId, deadline: ScenarioTime) -> Option<Operation> {
        let all_nodes = self.nodes.clone();
        // Eventually consistent replicas can differ, so a retry at another node is no substitute.
        let is_compared = self.shared.compares_final_reads && self.shared.topology.serving_nodes().contains(node);
        let replica = is_compared.then_some(node);
        if replica.is_some() {
            self.nodes = vec![node];
        }

        let mut failed_read = None;
        for key in self.shared.object_keys.clone() {
            self.prefer(node);
            failed_read = self.read_or_drain(key, replica, deadline).await;
            if failed_read.is_some() {
                break;
            }
        }

        self.nodes = all_nodes;
        failed_read
    }

    /// Reads `key` once or, if reads consume values, until it is empty. Returns the read that failed, if any.
    async fn read_or_drain(&mut self, key: Key, replica: Option<HostId>, deadline: ScenarioTime) -> Option<Operation> {
        // A queue that returns more items than were ever written is broken, and may never become empty.
        let max_reads = match self.shared.cluster.workload().final_reads() {
            FinalReads::Once => 1,
            FinalReads::UntilEmpty => self.shared.max_writes + 1,
        };

        for _ in 0..max_reads {
            let read = self.read(key, replica, deadline).await;
            let Some(progress) = read.progress() else {
                return Some(read);
            };

            self.shared.record_progress(self.host.scenario_time());
            if progress != Progress::Made {
                break;
            }
        }
        None
    }

    /// Repeats a get until it is acknowledged, or until `deadline`. Returns the last one.
    async fn read(&mut self, key: Key, replica: Option<HostId>, deadline: ScenarioTime) -> Operation {
        loop {
            let read = self.probe(Op::Get { key }, replica).await;
            if read.outcome().is_some() || self.host.scenario_time() >= deadline {
                return read;
            }
        }
    }

    /// Performs an unscripted operation once. `replica` is the node whose converged state it reads, if any.
    async fn probe(&mut self, op: Op, replica: Option<HostId>) -> Operation {
        let id = self.shared.allocate_id(self.id);
        if let Some(node) = replica {
            self.shared.final_reads.borrow_mut().insert(id, node);
        }

        let operation = self.perform(id, self.host.scenario_time(), op).await;
        if operation.outcome().is_none() {
            self.back_off().await;
        }
        operation
    }

    async fn back_off(&self) {
        let waited = self.host.scenario_time() - self.shared.final_reads_from;
        self.host.sleep(self.shared.back_off(RETRY_DELAY, waited)).await;
    }
}
