//! The requests that a client makes outside its script: the warm-up, and the checks after the last fault.
//!
//! After the faults, one client of each site reads every key through each node. Only then does every client check
//! liveness with a write, which could hide a lost write or a difference between replicas. If the system exposes its
//! state, the replicas are compared directly, and the reads come last.

use super::client::Client;
use super::node_recovery::EarlierWrite;
use super::shared_state::IDS_PER_CLIENT;
use crate::history::Operation;
use crate::kv::{Key, Op, Response, Value};
use crate::trace::HostId;
use std::time::Duration;
use tokio::time::Instant;

/// The shortest delay between two attempts of an unscripted operation.
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// The total time for which the warm-up waits for nodes that have never responded.
const LATE_START_TIMEOUT: Duration = Duration::from_secs(5);
/// The first value of unscripted writes. It is larger than any scripted value.
const FIRST_VALUE: Value = 1 << 40;

impl Client {
    /// Waits until every node is ready, and a read and a write have succeeded.
    pub(super) async fn warm_up(&mut self) {
        let shared = self.shared.clone();
        while self
            .nodes
            .iter()
            .any(|node| shared.cluster.describe_unready(&node.to_string()).is_some())
        {
            self.host.sleep(RETRY_DELAY).await;
        }
        let key = self.probe_key();
        // The read comes first, because a write with an unknown outcome would weaken the checks of the whole run.
        while self.probe(Op::Get { key }, None).await.outcome().is_none() {}
        loop {
            let value = self.next_warm_up_value();
            if self.probe(Op::Put { key, value }, None).await.outcome().is_some() {
                return;
            }
        }
    }

    /// Sends a get and each kind of write to each node, one at a time. A get follows each write.
    pub(super) async fn try_operations(&mut self, has_delete: bool, has_cas: bool) {
        let (key, deadline) = (self.probe_key(), Instant::now() + LATE_START_TIMEOUT);
        for node in self.nodes.clone() {
            let mut is_serving = self.try_on(node, Op::Get { key }).await;
            // A majority may serve before the last node listens.
            while Instant::now() < deadline && self.has_never_responded(node) {
                self.host.sleep(RETRY_DELAY).await;
                is_serving = self.try_on(node, Op::Get { key }).await;
            }
            let (value, new) = (self.next_warm_up_value(), self.next_warm_up_value());
            let (delete, cas) = (
                Op::Delete { key },
                Op::Cas {
                    key,
                    expected: Some(value),
                    new,
                },
            );
            for write in [
                has_delete.then_some(delete),
                Some(Op::Put { key, value }),
                has_cas.then_some(cas),
            ] {
                // A node that does not respond would take a timeout for each operation.
                if let Some(write) = write.filter(|_| is_serving) {
                    self.try_on(node, write).await;
                    // In a lock workload, this releases the lock.
                    is_serving = self.try_on(node, Op::Get { key }).await;
                }
            }
        }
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
        let shared = self.shared.clone();
        self.sleep_until(shared.final_reads_from_ns).await;
        if shared.properties.exposes_state {
            self.probe_liveness(u64::MAX).await;
            shared.mark_ready();
            if !self.final_read_nodes.is_empty() {
                self.wait_until_all_ready().await;
                // Recorded runs depend on this timer, which orders the reads after other tasks of the same instant.
                self.host.sleep(Duration::ZERO).await;
                for node in self.final_read_nodes.clone() {
                    self.read_every_key(node, u64::MAX).await;
                }
            }
            return;
        }
        shared.recovery.begin(&self.host, &shared.history());
        for node in self.final_read_nodes.clone() {
            self.read_replica(node).await;
        }
        shared.mark_ready();
        self.wait_until_all_ready().await;
        shared.record_progress(self.host.scenario_ns());
        let deadline_ns = self.host.scenario_ns() + shared.recovery_ns.get();
        self.probe_liveness(deadline_ns).await;
        // This read verifies the write. In a lock workload, it releases the lock for the next client.
        self.read(self.probe_key(), None, deadline_ns).await;
        if shared.all_faults_end && self.host.scenario_ns() < deadline_ns {
            self.repeat_earlier_writes().await;
            for node in self.final_read_nodes.clone() {
                self.wait_for_role(node).await;
            }
        }
    }

    /// Checks that each kind of write that succeeded before the faults succeeds again, through each node.
    async fn repeat_earlier_writes(&mut self) {
        let shared = self.shared.clone();
        for node in self.final_read_nodes.clone() {
            for EarlierWrite {
                example,
                do_all_nodes_acknowledge,
            } in shared.recovery.earlier_writes()
            {
                shared.record_progress(self.host.scenario_ns());
                let deadline_ns = self.host.scenario_ns() + shared.recovery_ns.get();
                loop {
                    let is_last_attempt = self.host.scenario_ns() >= deadline_ns;
                    let write = self.repeat_write(*example, node, deadline_ns).await;
                    let is_rejected = matches!(write.outcome(), Some(Response::Mismatch { .. } | Response::Unmatched));
                    let acknowledger = write.acknowledger().filter(|_| !is_rejected);
                    if acknowledger.is_some_and(|by| by.node == node || !do_all_nodes_acknowledge) {
                        break;
                    }
                    if is_last_attempt {
                        let name = shared.cluster.operation_name(&write);
                        return shared
                            .recovery
                            .record_failure(node, format!("no {name} that is sent to it succeeds"));
                    }
                    self.back_off().await;
                }
            }
        }
    }

    /// Sends `node` a write of the same kind as `example`, and returns it.
    async fn repeat_write(&mut self, example: Op, node: HostId, deadline_ns: u64) -> Operation {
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
        self.read(key, None, deadline_ns).await;
        write
    }

    /// If the nodes had different roles, sends `node` each kind of request until it has one again or its time has passed.
    async fn wait_for_role(&mut self, node: HostId) {
        let shared = self.shared.clone();
        let recovery = &shared.recovery;
        if recovery.failed_nodes().contains(node) {
            return;
        }

        let deadline_ns = self.host.scenario_ns() + shared.recovery_ns.get();
        loop {
            let Some(problem) = recovery.describe_lost_role(node, &shared.history(), &shared.attempts) else {
                return;
            };
            if self.host.scenario_ns() >= deadline_ns {
                return recovery.record_failure(node, problem);
            }
            self.back_off().await;

            // The node may serve only some of the keys.
            for key in (0..shared.keys).map(Key) {
                shared.record_progress(self.host.scenario_ns());
                self.try_on(node, Op::Get { key }).await;
            }
            for write in recovery.earlier_writes() {
                shared.record_progress(self.host.scenario_ns());
                self.repeat_write(write.example, node, deadline_ns).await;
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

    /// Repeats a get and then a put until each has succeeded, or until `deadline_ns`.
    async fn probe_liveness(&mut self, deadline_ns: u64) {
        let key = self.probe_key();
        self.read(key, None, deadline_ns).await;
        loop {
            let value = self.next_value();
            let write = self.probe(Op::Put { key, value }, None).await;
            if write.is_acknowledged_write() || self.host.scenario_ns() >= deadline_ns {
                return;
            }
            // Another client holds the lock. It must be granted to some client, but not to each.
            if write.outcome().is_some() {
                let is_grant =
                    |other: &Operation| other.start_ns >= self.shared.quiet_from_ns && other.is_acknowledged_write();
                if self.shared.history().operations.iter().rev().any(is_grant) {
                    return;
                }
                self.back_off().await;
            }
        }
    }

    /// Reads every key through `node`, again and again until that node serves requests or its time to recover has
    /// passed. That time starts again when a membership change completes.
    async fn read_replica(&mut self, node: HostId) {
        let shared = self.shared.clone();
        loop {
            let deadline_ns = shared.final_reads_from_ns.max(shared.reconfigured_ns.get()) + shared.recovery_ns.get();
            shared.record_progress(deadline_ns);
            let is_last_pass = self.host.scenario_ns() >= deadline_ns;
            let unread = self.read_every_key(node, deadline_ns).await;
            let problem = shared
                .recovery
                .describe_unserving(node, &self.host, &*shared.cluster, &shared.attempts);
            // The earlier keys may have used up the time, so a key that was not read gets more.
            if unread.is_some()
                && problem.is_none()
                && shared.all_faults_end
                && shared.recovery.has_served(&shared.attempts)
            {
                shared.record_progress(self.host.scenario_ns());
                let deadline_ns = self.host.scenario_ns() + shared.recovery_ns.get();
                if let Some(Operation { id, op, .. }) = self.read_every_key(node, deadline_ns).await {
                    let text = shared.cluster.describe_operation(id, op, None);
                    let read = text.map_or_else(|| format!("read of {}", op.key()), |text| text.request);
                    shared
                        .recovery
                        .record_failure(node, format!("no {read} that is sent to it succeeds"));
                }
                return shared.record_progress(self.host.scenario_ns());
            }
            match problem.filter(|_| shared.all_faults_end) {
                Some(problem) if is_last_pass => return shared.recovery.record_failure(node, problem),
                Some(_) => self.back_off().await,
                None => return,
            }
        }
    }

    /// Reads every key through `node`, and drains it if reads consume values. Returns the read that failed, if any.
    async fn read_every_key(&mut self, node: HostId, deadline_ns: u64) -> Option<Operation> {
        let (all_nodes, mut unread) = (self.nodes.clone(), None);
        // Eventually consistent replicas can differ, so a retry at another node is no substitute.
        let replica = self.shared.compares_final_reads.then_some(node);
        if replica.is_some() {
            self.nodes = vec![node];
        }
        'keys: for key in (0..self.shared.keys).map(Key) {
            self.prefer(node);
            // A queue that returns more items than were ever written is broken, and may never become empty.
            let max_items = if self.shared.properties.reads_consume {
                self.shared.max_writes
            } else {
                0
            };
            for _ in 0..=max_items {
                let read = self.read(key, replica, deadline_ns).await;
                let Some(response) = read.outcome() else {
                    unread = Some(read);
                    break 'keys;
                };
                self.shared.record_progress(self.host.scenario_ns());
                if !matches!(response, Response::Value(Some(_))) {
                    break;
                }
            }
        }
        self.nodes = all_nodes;
        unread
    }

    /// Repeats a get until it is acknowledged, or until `deadline_ns`. Returns the last one.
    async fn read(&mut self, key: Key, replica: Option<HostId>, deadline_ns: u64) -> Operation {
        loop {
            let read = self.probe(Op::Get { key }, replica).await;
            if read.outcome().is_some() || self.host.scenario_ns() >= deadline_ns {
                return read;
            }
        }
    }

    /// Performs an unscripted operation once. `replica` is the node whose converged state it reads, if any.
    async fn probe(&mut self, op: Op, replica: Option<HostId>) -> Operation {
        let id = self.shared.allocate_id(self.id);
        replica
            .into_iter()
            .for_each(|node| self.shared.cluster.record_final_read(id, node));
        let operation = self.perform(id, self.host.scenario_ns(), op).await;
        if operation.outcome().is_none() {
            self.back_off().await;
        }
        operation
    }

    async fn back_off(&self) {
        let waited_ns = self.host.scenario_ns().saturating_sub(self.shared.final_reads_from_ns);
        self.host.sleep(self.shared.back_off(RETRY_DELAY, waited_ns)).await;
    }
}
