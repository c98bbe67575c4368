//! A client, which executes its part of the script one operation at a time and records the history.
//!
//! A client prefers the nodes of its own site, retries with the same request ID, and follows leader hints. After an
//! unknown outcome, or when its session has expired, it continues as a new process with a new session. A command that
//! may have been executed is retried only if the system deduplicates requests. A write is not retried after a late
//! refusal.
//!
//! The load balancer may choose another node for the first attempt of a write, which is called a *detour*. The client
//! stays there only if that node serves it and is at its own site. Otherwise, it continues with its previous node.

use super::shared_state::SharedClientState;
use crate::systems::client_protocol::ClientReply;
use crate::systems::{AttemptResult, OperationAttempt};
use litemap::LiteMap;
use schism_checks::history::{Acknowledger, Operation, OperationStatus, Reply};
use schism_scenario::ScriptedOp;
use schism_sim::host::{Host, SimStateAccess};
use schism_trace::kv::{Command, Key, Op, RequestId, Response, Value};
use schism_trace::time::ScenarioTime;
use schism_trace::{EventKind, HostId};
use std::collections::{BTreeMap, VecDeque};
use std::ops::ControlFlow;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::mpsc;

/// The shortest delay before retrying after a refusal without a leader hint.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// The number of unanswered attempts in the quiet period after which a client ignores hints that name the node. Under a
/// partition that never ends, the followers of a deposed leader would otherwise keep it from reaching the majority.
const MAX_UNANSWERED_ATTEMPTS: u32 = 2;
/// The interval at which a client checks whether the warm-up has ended.
const WARM_UP_POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(crate) struct Client {
    pub id: u32,
    pub host: Host,
    pub shared: Rc<SharedClientState>,
    script: OperationSource,
    /// The nodes in order of preference, starting with those of the client's own site.
    pub nodes: Vec<HostId>,
    /// The index in `nodes` of the node that receives the next request.
    pub preferred: usize,
    /// The node that receives the next attempt instead.
    detour: Option<HostId>,
    /// The nodes through which this client reads every key at the end.
    pub final_read_nodes: Vec<HostId>,
    /// The current session and its next sequence number.
    pub request_id: RequestId,
    /// The number of writes that the client has made after its script.
    pub unscripted_writes: u64,
    /// The last value observed for each key, which the next CAS uses as its expected value.
    seen: BTreeMap<Key, Option<Value>>,
    /// The number of attempts in the quiet period that each node has left unanswered since it last served this client.
    unanswered: LiteMap<HostId, u32>,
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
    call_reply: Option<Reply>,
    attempts: u32,
}

/// The result of one attempt.
struct AttemptOutcome {
    reply: ClientReply,
    /// The hash of the response.
    hash: u64,
    call_reply: Option<Reply>,
    /// Whether the command may take effect although it was not acknowledged.
    is_indeterminate: bool,
    /// Whether the node held a write for a long time before refusing it. This does not apply after the faults.
    is_late_refusal: bool,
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
        let request_id = RequestId {
            session: u64::from(id) + 1,
            sequence: 1,
        };
        Client {
            id,
            host,
            shared,
            script,
            nodes,
            preferred: 0,
            detour: None,
            final_read_nodes,
            request_id,
            unscripted_writes: 0,
            seen: BTreeMap::new(),
            unanswered: LiteMap::new(),
        }
    }

    /// Waits for the end of the warm-up, and runs the script.
    pub(super) async fn run_script(&mut self) {
        while self.host.sim_state().recorder().scenario_start().is_none() {
            self.host.sleep(WARM_UP_POLL_INTERVAL).await;
        }

        while let Some(scripted) = self.next_operation().await {
            // If the client is behind schedule when the faults end, drop its remaining operations. The liveness check
            // measures new operations, and a backlog would only delay them.
            if self.host.scenario_time() >= self.shared.quiet_from {
                break;
            }

            // Unless the script fixes it, a CAS expects the value that this client saw last.
            let op = match scripted.op {
                Op::Cas { key, new, .. } if !scripted.fixed_expectation => Op::Cas {
                    key,
                    expected: self.last_seen(key),
                    new,
                },
                op => op,
            };
            self.choose_first_node(scripted.node, op);
            self.perform(scripted.id, scripted.at(), op).await;
        }
    }

    /// Chooses the node for the first attempt of `op`, unless the script has chosen it.
    fn choose_first_node(&mut self, scripted_node: Option<HostId>, op: Op) {
        match (&self.shared.load_balancer, scripted_node) {
            // The recording of a program lists the choices of the load balancer, and must replay in the same way.
            (Some(_), Some(node)) => self.detour = Some(node),
            (Some(balancer), None) if op.is_write() => self.detour = balancer.find_idle_node(&self.host),
            (None, Some(node)) => self.prefer(node),
            (_, None) => {}
        }
    }

    /// Waits until the next operation is due and returns it.
    async fn next_operation(&mut self) -> Option<ScriptedOp> {
        match &mut self.script {
            OperationSource::Planned(script) => {
                let scripted = script.pop_front()?;
                self.sleep_until(scripted.at()).await;
                Some(scripted)
            }
            OperationSource::Sale(receiver) => receiver.recv().await,
        }
    }

    /// Sends the next request to `node`.
    pub(super) fn prefer(&mut self, node: HostId) {
        self.preferred = self.nodes.iter().position(|known| *known == node).unwrap_or(0);
    }

    /// Prefers the node after `node`, unless the request went there as a detour.
    fn leave(&mut self, node: HostId) {
        if self.nodes[self.preferred] == node {
            self.preferred = (self.preferred + 1) % self.nodes.len();
        }
    }

    pub(super) async fn sleep_until(&self, time: ScenarioTime) {
        let now = self.host.scenario_time();
        if time > now {
            self.host.sleep(time - now).await;
        }
    }

    /// Runs an operation to completion and records it in the history.
    pub(super) async fn perform(&mut self, id: u32, planned: ScenarioTime, op: Op) -> Operation {
        let op = self.shared.cluster.adapt_operation(op);
        let request_id = self.request_id;
        self.request_id.sequence += 1;

        let mut operation = Operation {
            id,
            client: self.id,
            request_id,
            op,
            call: None,
            planned,
            start: self.host.scenario_time(),
            end: ScenarioTime::NEVER,
            status: OperationStatus::Info,
            attempts: 0,
        };
        let entry = self.shared.record_invocation(&mut operation);

        self.host.record(EventKind::Invoke {
            operation: id,
            client: self.id,
            request_id,
        });

        let result = self.send_with_retries(&operation).await;
        operation.attempts = result.attempts;
        operation.complete(self.host.scenario_time(), result.status, result.call_reply);
        self.shared.record_completion(entry, &operation);

        self.handle_completion(&operation, result.hash);
        operation
    }

    /// Records the end of `operation` in the trace, and updates what the client knows. `hash` is that of the response.
    fn handle_completion(&mut self, operation: &Operation, hash: u64) {
        let id = operation.id;
        match operation.status {
            OperationStatus::Ok { outcome, .. } => {
                self.update_seen(&operation.op, outcome);
                self.host.record(EventKind::Ok {
                    operation: id,
                    outcome: hash,
                });
            }
            OperationStatus::Fail => self.host.record(EventKind::Fail { operation: id }),
            OperationStatus::Info => {
                self.host.record(EventKind::Info { operation: id });
                self.open_session_after(operation.request_id.session);
            }
        }
    }

    /// Continues with the first of this client's sessions whose ID is higher than `session`.
    fn open_session_after(&mut self, session: u64) {
        while self.request_id.session <= session {
            let next = self.request_id.session + u64::from(self.shared.clients);
            self.request_id = RequestId {
                session: next,
                sequence: 1,
            };
        }
    }

    pub(super) fn last_seen(&self, key: Key) -> Option<Value> {
        self.seen.get(&key).copied().flatten()
    }

    fn update_seen(&mut self, op: &Op, outcome: Response) {
        let value = match (*op, outcome) {
            (_, Response::Value(found) | Response::Mismatch { found }) => found,
            (op, Response::Done | Response::Swapped) => op.written_value(),
            (_, Response::Unmatched) => return,
        };
        self.seen.insert(op.key(), value);
    }

    /// Retries `operation` until it is acknowledged, times out, or must not be sent again.
    async fn send_with_retries(&mut self, operation: &Operation) -> OperationResult {
        let start = self.host.now();
        let deadline = start + self.shared.operation_timeout;
        let mut followed_hint = None;
        // The operation has definitely failed, until an attempt may have taken effect.
        let mut result = OperationResult {
            status: OperationStatus::Fail,
            hash: 0,
            call_reply: None,
            attempts: 0,
        };

        loop {
            let remaining = deadline - self.host.now();
            if remaining.is_zero() {
                return result;
            }

            let timeout = remaining.min(self.shared.attempt_timeout);
            let preferred = self.nodes[self.preferred];
            let node = self.detour.take().unwrap_or(preferred);
            let attempt = self.send_once(node, operation, result.attempts, timeout).await;
            result.attempts += 1;
            if attempt.is_indeterminate {
                result.status = OperationStatus::Info;
            }

            // An acknowledgement is stored in `result`.
            let next_step = self.handle_reply(node, operation, attempt, &mut result);
            let ControlFlow::Continue(hint) = next_step else {
                return result;
            };
            if node != preferred {
                continue;
            }

            // A repeated hint is not followed, because it means that an election is in progress.
            let is_usable = |leader: &HostId| *leader != node && self.can_follow_hint(*leader);
            followed_hint = if hint == followed_hint {
                None
            } else {
                hint.filter(is_usable)
            };

            if let Some(leader) = followed_hint {
                self.prefer(leader);
            } else {
                self.leave(node);
                let delay = self.shared.back_off(RETRY_DELAY, self.host.now() - start);
                self.host.sleep(delay.min(remaining)).await;
            }
        }
    }

    /// Makes the attempt `number` of `operation`.
    async fn send_once(
        &mut self,
        node: HostId,
        operation: &Operation,
        number: u32,
        timeout: Duration,
    ) -> AttemptOutcome {
        let command = Command {
            request_id: operation.request_id,
            op: operation.op,
        };
        let attempt = OperationAttempt {
            client: &self.host,
            node,
            command,
            call: operation.call.as_deref(),
            client_id: self.id,
            operation: operation.id,
            number,
            timeout,
        };
        let sent_at = self.host.scenario_time();
        self.occupy(node, &command, sent_at + timeout);
        let AttemptResult {
            reply,
            hash,
            call_reply,
        } = self.shared.attempts.attempt(&*self.shared.cluster, attempt).await;
        self.occupy(node, &command, self.host.scenario_time());

        // The client stops following hints to a node that remains silent after the faults.
        let is_after_faults = sent_at >= self.shared.quiet_from;
        if is_after_faults && matches!(reply, ClientReply::Unknown) {
            *self.unanswered.entry(node).or_default() += 1;
        }

        let is_indeterminate = match reply {
            ClientReply::Unknown => true,
            // A refusal concerns one copy of a request. The node may accept another, before or afterwards.
            ClientReply::Refused { .. } | ClientReply::SessionExpired { .. } => attempt.is_duplicated_update(),
            ClientReply::Ok { .. } | ClientReply::Failed => false,
        };

        // During the faults, a write that a node holds for long and then refuses is retried only if it may already
        // have taken effect.
        let elapsed = self.host.scenario_time() - sent_at;
        let is_refused_write = operation.is_update() && matches!(reply, ClientReply::Refused { .. });
        let is_late_refusal = is_refused_write && !is_after_faults && elapsed > self.shared.late_refusal;

        AttemptOutcome {
            reply,
            hash,
            call_reply,
            is_indeterminate,
            is_late_refusal,
        }
    }

    /// Tells the load balancer that `command` occupies `node` until `end`, if it is a write.
    fn occupy(&self, node: HostId, command: &Command, end: ScenarioTime) {
        if let Some(balancer) = &self.shared.load_balancer
            && command.op.is_write()
        {
            balancer.record_write(&self.host, node, end);
        }
    }

    /// Acts on the reply of `node`. Breaks if `result` is final, and otherwise continues with the leader hint, if any.
    fn handle_reply(
        &mut self,
        node: HostId,
        operation: &Operation,
        attempt: AttemptOutcome,
        result: &mut OperationResult,
    ) -> ControlFlow<(), Option<HostId>> {
        match attempt.reply {
            ClientReply::Ok {
                outcome,
                acknowledged_by,
                term,
            } => {
                self.record_ack(node, operation, acknowledged_by);

                let by = Some(Acknowledger {
                    node: acknowledged_by,
                    term,
                });
                result.status = OperationStatus::Ok { outcome, by };
                result.hash = attempt.hash;
                result.call_reply = attempt.call_reply;
                ControlFlow::Break(())
            }
            // Report the failure. If the write takes effect nonetheless, a successful retry would hide that.
            ClientReply::Refused { .. } if attempt.is_late_refusal && result.status == OperationStatus::Fail => {
                self.leave(node);
                ControlFlow::Break(())
            }
            ClientReply::Refused { hint } => ControlFlow::Continue(hint),
            ClientReply::Failed => ControlFlow::Break(()),
            ClientReply::SessionExpired { newest_session } => {
                self.open_session_after(newest_session);
                ControlFlow::Break(())
            }
            ClientReply::Unknown if self.is_safe_to_repeat(operation) => ControlFlow::Continue(None),
            ClientReply::Unknown => {
                // A retry could execute the command twice. Send the next operation to another node.
                self.leave(node);
                ControlFlow::Break(())
            }
        }
    }

    fn is_safe_to_repeat(&self, operation: &Operation) -> bool {
        self.shared.properties.deduplicates_requests || self.shared.cluster.is_idempotent(operation)
    }

    /// Records that `node` has served `operation`, which `leader` acknowledged.
    fn record_ack(&mut self, node: HostId, operation: &Operation, leader: HostId) {
        self.unanswered.remove(&node);
        if self.shared.topology.site_index(node) == self.shared.topology.site_index(self.host.id()) {
            self.prefer(node);
        }
        if operation.op.is_write() && self.shared.properties.capabilities.leader {
            self.host.sim_state().recorder().record_write_ack(leader);
        }
    }

    /// Returns whether this client follows hints that name `node`.
    fn can_follow_hint(&self, node: HostId) -> bool {
        let unanswered = self.unanswered.get(&node).copied().unwrap_or(0);
        unanswered < MAX_UNANSWERED_ATTEMPTS && self.nodes.contains(&node)
    }
}
