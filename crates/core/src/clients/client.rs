//! A client, which executes its part of the script one operation at a time and records the history.
//!
//! A client prefers the nodes of its own site, retries with the same request ID, and follows leader hints. After an
//! unknown outcome, it continues as a new process with a new session. A command that may have been executed is retried
//! only if the system deduplicates requests.
//!
//! Once the script and the faults have ended, each client checks liveness with a get and a put. The get comes first,
//! because the put could hide a lost write. Finally, every key is read through every node. If the system is only
//! eventually consistent, these reads come first.

use super::shared_state::SharedClientState;
use crate::history::{Acknowledger, Operation, OperationStatus};
use crate::host::Host;
use crate::kv::{Command, Key, Op, RequestId, Response, Value};
use crate::scenario::ScriptedOp;
use crate::systems::client_protocol::ClientReply;
use crate::systems::{AttemptResult, OperationAttempt};
use crate::trace::{EventKind, HostId};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::mpsc;

/// The delay before retrying after a refusal without a leader hint.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// The delay between attempts of a final get or put.
const PROBE_RETRY_DELAY: Duration = Duration::from_millis(100);
/// The first value used for probe writes. It is larger than any scripted value.
const FIRST_PROBE_VALUE: Value = 1 << 40;
/// The number of operation IDs reserved for each client's probes.
const IDS_PER_CLIENT: u32 = 10_000;

pub(crate) struct Client {
    id: u32,
    host: Host,
    shared: Rc<SharedClientState>,
    script: OperationSource,
    /// The nodes in order of preference, starting with those of the client's own site.
    nodes: Vec<HostId>,
    /// The index in `nodes` of the node that receives the next request.
    preferred: usize,
    /// The nodes through which this client reads every key at the end.
    final_read_nodes: Vec<HostId>,
    /// The current session and its next sequence number.
    request_id: RequestId,
    /// The last value observed for each key, which the next CAS uses as its expected value.
    seen: BTreeMap<Key, Option<Value>>,
    next_id: u32,
}

/// The source of a client's operations.
pub(crate) enum OperationSource {
    /// All operations are known in advance.
    Planned(VecDeque<ScriptedOp>),
    /// Each operation is received when it is due.
    Sale(mpsc::UnboundedReceiver<ScriptedOp>),
}

/// The result of an operation, before it is recorded in the history.
struct OperationResult {
    status: OperationStatus,
    /// The hash of the response.
    hash: u64,
    attempts: u32,
}

impl Client {
    /// Creates a client that tries `nodes` in order. At the end of the run, the client reads every key through each
    /// node in `final_read_nodes`.
    pub(crate) fn new(
        id: u32,
        host: Host,
        shared: Rc<SharedClientState>,
        script: OperationSource,
        nodes: Vec<HostId>,
        final_read_nodes: Vec<HostId>,
    ) -> Client {
        let request_id = RequestId { session: u64::from(id) + 1, sequence: 1 };
        let next_id = shared.first_free_id + id * IDS_PER_CLIENT;
        Client {
            id,
            host,
            shared,
            script,
            nodes,
            preferred: 0,
            final_read_nodes,
            request_id,
            seen: BTreeMap::new(),
            next_id,
        }
    }

    /// Runs the script, the liveness probes, and the final reads.
    pub(crate) async fn run(mut self) {
        while let Some(scripted) = self.next_operation().await {
            // If the client is behind schedule when the faults end, drop its remaining operations. The liveness check
            // measures new operations, and a backlog would only delay them.
            if self.host.now_ns() >= self.shared.quiet_from_ns {
                break;
            }
            let op = match scripted.op {
                Op::Cas { key, new, .. } if !scripted.fixed_expectation => {
                    Op::Cas { key, expected: self.seen.get(&key).copied().flatten(), new }
                }
                op => op,
            };
            self.perform(scripted.id, scripted.at_us * 1000, op).await;
        }
        if let Some(converged_from_ns) = self.shared.converged_from_ns {
            self.sleep_until(converged_from_ns).await;
            self.read_each_replica().await;
            self.shared.mark_ready();
            self.wait_until_all_ready().await;
            self.probe_liveness().await;
        } else {
            self.sleep_until(self.shared.quiet_from_ns).await;
            self.probe_liveness().await;
            self.shared.mark_ready();
            if !self.final_read_nodes.is_empty() {
                self.wait_until_all_ready().await;
                // Recorded runs depend on this timer, which orders the reads after other tasks of the same instant.
                self.host.sleep(Duration::ZERO).await;
                self.read_every_key().await;
            }
        }
        self.shared.mark_finished();
    }

    async fn wait_until_all_ready(&self) {
        while !self.shared.all_ready() {
            self.host.sleep(PROBE_RETRY_DELAY).await;
        }
    }

    /// Returns the key of the client's liveness probes. In a sale, it is an extra key so that no seat is overwritten.
    fn probe_key(&self) -> Key {
        Key(if self.shared.sale.is_some() { self.shared.keys } else { self.id % self.shared.keys.max(1) })
    }

    /// Repeats a get and then a put until each is acknowledged.
    async fn probe_liveness(&mut self) {
        let key = self.probe_key();
        while !self.probe(Op::Get { key }).await {}
        let mut value = FIRST_PROBE_VALUE + u64::from(self.id) * u64::from(IDS_PER_CLIENT);
        loop {
            value += 1;
            if self.probe(Op::Put { key, value }).await {
                break;
            }
        }
    }

    /// Reads every key through each of the client's final read nodes.
    async fn read_every_key(&mut self) {
        for node in std::mem::take(&mut self.final_read_nodes) {
            for key in (0..self.shared.keys).map(Key) {
                self.preferred = self.nodes.iter().position(|known| *known == node).unwrap_or(0);
                while !self.probe(Op::Get { key }).await {}
            }
        }
    }

    /// Reads every key at each node in `final_read_nodes` until that node responds. Eventually consistent replicas can
    /// differ, so a retry at another node is no substitute.
    async fn read_each_replica(&mut self) {
        let nodes = std::mem::take(&mut self.nodes);
        for node in self.final_read_nodes.clone() {
            (self.nodes, self.preferred) = (vec![node], 0);
            for key in (0..self.shared.keys).map(Key) {
                loop {
                    self.shared.cluster.record_final_read(self.next_id, node);
                    if self.probe(Op::Get { key }).await {
                        break;
                    }
                }
            }
        }
        self.nodes = nodes;
    }

    /// Waits until the next operation is due and returns it.
    async fn next_operation(&mut self) -> Option<ScriptedOp> {
        match &mut self.script {
            OperationSource::Planned(script) => {
                let scripted = script.pop_front()?;
                self.sleep_until(scripted.at_us * 1000).await;
                Some(scripted)
            }
            OperationSource::Sale(receiver) => receiver.recv().await,
        }
    }

    async fn sleep_until(&self, t_ns: u64) {
        let now_ns = self.host.now_ns();
        if t_ns > now_ns {
            self.host.sleep(Duration::from_nanos(t_ns - now_ns)).await;
        }
    }

    /// Performs an unscripted operation once. Returns `true` if it was acknowledged.
    async fn probe(&mut self, op: Op) -> bool {
        let id = self.next_id;
        self.next_id += 1;
        let now_ns = self.host.now_ns();
        let acknowledged = matches!(self.perform(id, now_ns, op).await, OperationStatus::Ok { .. });
        if !acknowledged {
            self.host.sleep(PROBE_RETRY_DELAY).await;
        }
        acknowledged
    }

    /// Runs an operation to completion and records it in the history.
    async fn perform(&mut self, id: u32, planned_ns: u64, op: Op) -> OperationStatus {
        let op = self.shared.cluster.adapt_operation(op);
        let (request_id, start_ns) = (self.request_id, self.host.now_ns());
        let (end_ns, status, attempts) = (u64::MAX, OperationStatus::Info, 0);
        let invoked = Operation { id, client: self.id, request_id, op, planned_ns, start_ns, end_ns, status, attempts };
        let entry = self.shared.record_invocation(invoked);
        self.host.record(EventKind::Invoke { operation: id, client: self.id, request_id });
        let OperationResult { status, hash, attempts } = self.send_with_retries(id, Command { request_id, op }).await;
        self.shared.record_completion(entry, Operation { status, attempts, end_ns: self.host.now_ns(), ..invoked });
        match status {
            OperationStatus::Ok { outcome, .. } => {
                self.update_seen(&op, outcome);
                self.host.record(EventKind::Ok { operation: id, outcome: hash });
                self.request_id.sequence += 1;
            }
            OperationStatus::Fail => {
                self.host.record(EventKind::Fail { operation: id });
                self.request_id.sequence += 1;
            }
            OperationStatus::Info => {
                self.host.record(EventKind::Info { operation: id });
                self.request_id =
                    RequestId { session: request_id.session + u64::from(self.shared.clients), sequence: 1 };
            }
        }
        status
    }

    fn update_seen(&mut self, op: &Op, outcome: Response) {
        let value = match (*op, outcome) {
            (_, Response::Value(found) | Response::Mismatch { found }) => found,
            (op, Response::Done | Response::Swapped) => op.written_value(),
            (_, Response::Unmatched) => return,
        };
        self.seen.insert(op.key(), value);
    }

    /// Retries a command until it is acknowledged or times out.
    async fn send_with_retries(&mut self, id: u32, command: Command) -> OperationResult {
        let end_ns = self.host.now_ns() + self.shared.operation_timeout.as_nanos() as u64;
        let mut is_definite = true;
        let mut attempts = 0;
        let mut hinted: Option<HostId> = None;
        loop {
            let remaining = Duration::from_nanos(end_ns.saturating_sub(self.host.now_ns()));
            if remaining.is_zero() {
                let status = if is_definite { OperationStatus::Fail } else { OperationStatus::Info };
                return OperationResult { status, hash: 0, attempts };
            }
            let timeout = remaining.min(self.shared.attempt_timeout);
            let node = self.nodes[self.preferred];
            let client = &self.host;
            let attempt = OperationAttempt {
                client,
                node,
                command,
                client_id: self.id,
                operation: id,
                number: attempts,
                timeout,
            };
            attempts += 1;
            let AttemptResult { reply, hash } = self.shared.attempts.attempt(&*self.shared.cluster, attempt).await;
            let hint = match reply {
                ClientReply::Ok { outcome, acknowledged_by, term } => {
                    if command.op.is_write() && self.shared.properties.capabilities.leader {
                        self.host.sim_state().recorder().record_write_ack(acknowledged_by);
                    }
                    let by = Some(Acknowledger { node: acknowledged_by, term });
                    return OperationResult { status: OperationStatus::Ok { outcome, by }, hash, attempts };
                }
                ClientReply::Refused { hint } => hint,
                ClientReply::Failed if is_definite => {
                    return OperationResult { status: OperationStatus::Fail, hash: 0, attempts };
                }
                // An earlier attempt may still have taken effect.
                ClientReply::Failed => return OperationResult { status: OperationStatus::Info, hash: 0, attempts },
                ClientReply::Unknown
                    if !self.shared.properties.deduplicates_requests && !self.shared.cluster.is_idempotent(id) =>
                {
                    // A retry could execute the command twice. Send the next operation to another node.
                    self.preferred = (self.preferred + 1) % self.nodes.len();
                    return OperationResult { status: OperationStatus::Info, hash: 0, attempts };
                }
                ClientReply::Unknown => {
                    is_definite = false;
                    None
                }
            };
            // Follow each hint only once. A cycle of hints means that an election is in progress.
            let followed = hint.filter(|hint| Some(*hint) != hinted && *hint != node);
            hinted = followed.or(hinted);
            match followed.and_then(|hint| self.nodes.iter().position(|known| *known == hint)) {
                Some(index) => self.preferred = index,
                None => {
                    self.preferred = (self.preferred + 1) % self.nodes.len();
                    hinted = None;
                    self.host.sleep(RETRY_DELAY.min(remaining)).await;
                }
            }
        }
    }
}
