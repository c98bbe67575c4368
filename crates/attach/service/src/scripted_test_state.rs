//! The state shared between a scripted test and its simulation: the clients, the history, and the test's result.

use crate::service_adapter::ServiceCluster;
use crate::service_traits::{ClientError, Service};
use schism_checks::history::{Acknowledger, History, Operation, OperationStatus, Reply};
use schism_checks::linearizability::sequential_model::Model;
use schism_models::workloads::response_of;
use schism_run::RunPlan;
use schism_run::clients::attempt_log::AttemptLog;
use schism_run::systems::client_protocol::ClientReply;
use schism_run::systems::{AttemptResult, Cluster, OperationAttempt};
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::executor::panic_capture;
use schism_sim::executor::process_table::{NodePanic, PanicOrigin};
use schism_sim::host::{Host, SimStateAccess};
use schism_trace::kv::{Command, RequestId};
use schism_trace::time::ScenarioTime;
use schism_trace::{EventKind, HostId, HostSet};
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::future::{Future, pending};
use std::ops::Range;
use std::panic::Location;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// An operation of the service under test.
pub(crate) type Op<S> = <<S as Service>::Model as Model>::Op;
/// The response type of the service under test.
pub(crate) type Ret<S> = <<S as Service>::Model as Model>::Ret;

/// The time without a cluster call after which a test is considered stuck.
const IDLE_TIMEOUT: Duration = Duration::from_secs(120);
/// The delay before retrying after a refusal without a leader hint.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// The clients of a site.
struct ClientSite {
    /// The range of client numbers.
    clients: Range<u32>,
    /// Sends tasks to the client host.
    task_sender: mpsc::UnboundedSender<ProcessFuture>,
    /// The receiving end, which the client host takes when it starts.
    task_receiver: Cell<Option<mpsc::UnboundedReceiver<ProcessFuture>>>,
    /// The client host, once it has started.
    host: OnceCell<Host>,
}

impl ClientSite {
    fn new(clients: Range<u32>) -> ClientSite {
        let (task_sender, task_receiver) = mpsc::unbounded_channel();
        ClientSite {
            clients,
            task_sender,
            task_receiver: Cell::new(Some(task_receiver)),
            host: OnceCell::new(),
        }
    }
}

pub(crate) struct ScriptState<S: Service> {
    pub adapter: Arc<ServiceCluster<S>>,
    pub attempts: AttemptLog,
    sites: BTreeMap<HostId, ClientSite>,
    nodes: Vec<HostId>,
    attempt_timeout: Duration,
    /// The maximum time that the cluster may take to recover.
    pub recovery_timeout: Duration,
    history: RefCell<History>,
    /// The completion time of the most recent operation.
    last_end: Cell<ScenarioTime>,
    /// The clients with a request in flight.
    busy_clients: RefCell<BTreeSet<u32>>,
    /// The source location of the last cluster call.
    last_call: Cell<Option<&'static Location<'static>>>,
    /// The time after which the test is considered stuck.
    idle_deadline: Cell<ScenarioTime>,
    /// The result of the test function, once it has finished.
    result: RefCell<Option<Result<(), NodePanic>>>,
}

/// The result of an operation, with the hash of its response.
struct OperationResult {
    status: OperationStatus,
    hash: u64,
    call_reply: Option<Reply>,
    attempts: u32,
    leader_hint: Option<HostId>,
}

impl OperationResult {
    /// An operation has definitely failed until it makes an attempt that is not refused.
    const BEFORE_FIRST_ATTEMPT: OperationResult = OperationResult {
        status: OperationStatus::Fail,
        hash: 0,
        call_reply: None,
        attempts: 0,
        leader_hint: None,
    };

    /// Updates the result after another attempt. A refusal leaves the status as it is.
    fn add_attempt(&mut self, attempt: AttemptResult) {
        self.attempts += 1;
        self.leader_hint = None;

        match attempt.reply {
            ClientReply::Ok {
                outcome,
                acknowledged_by,
                term,
            } => {
                let by = Some(Acknowledger {
                    node: acknowledged_by,
                    term,
                });
                self.status = OperationStatus::Ok { outcome, by };
                self.hash = attempt.hash;
                self.call_reply = attempt.call_reply;
            }
            ClientReply::Refused { hint } => self.leader_hint = hint,
            ClientReply::Failed | ClientReply::SessionExpired { .. } | ClientReply::Unknown => {
                self.status = OperationStatus::Info;
            }
        }
    }
}

impl<S: Service> ScriptState<S> {
    pub(crate) fn new(adapter: Arc<ServiceCluster<S>>, plan: &RunPlan) -> ScriptState<S> {
        let topology = &plan.spec.topology;
        let load = &plan.load;

        let mut sites = BTreeMap::new();
        let mut next_client = 0;
        for (site, count) in topology.sites.iter().zip(&load.clients) {
            let clients = next_client..next_client + u32::from(*count);
            next_client = clients.end;
            if let Some(host) = site.client_host {
                sites.insert(host, ClientSite::new(clients));
            }
        }

        ScriptState {
            adapter,
            attempts: AttemptLog::default(),
            sites,
            nodes: topology.node_ids().collect(),
            attempt_timeout: load.attempt_timeout,
            recovery_timeout: load.recovery,
            history: RefCell::default(),
            last_end: Cell::new(ScenarioTime::ZERO),
            busy_clients: RefCell::default(),
            last_call: Cell::new(None),
            idle_deadline: Cell::new(ScenarioTime::ZERO + IDLE_TIMEOUT),
            result: RefCell::default(),
        }
    }

    /// Returns the client host that runs the test function.
    pub(crate) fn test_host(&self) -> HostId {
        *self
            .sites
            .keys()
            .next()
            .expect("a test should have at least one client host")
    }

    /// Returns the client host with the given ID.
    pub(crate) fn host(&self, id: HostId) -> Host {
        self.sites[&id]
            .host
            .get()
            .expect("all hosts should start before the test function")
            .clone()
    }

    /// Records a cluster call that may take up to `duration`, and extends the idle deadline.
    pub(crate) fn record_activity(&self, location: &'static Location<'static>, now: ScenarioTime, duration: Duration) {
        self.idle_deadline.set(now + duration + IDLE_TIMEOUT);
        self.last_call.set(Some(location));
    }

    /// Returns `true` if the test has ended. If the idle deadline has passed, this method also marks the test as
    /// failed.
    pub(crate) fn has_ended(&self, now: ScenarioTime) -> bool {
        let is_stuck = now > self.idle_deadline.get() && self.result.borrow().is_none();
        if is_stuck {
            let since = self
                .last_location()
                .map_or(String::new(), |location| format!(" since {location}"));
            let message = format!(
                "the test is stuck: no cluster call for {} simulated seconds{since} (use `cluster.sleep` for \
                 longer waits)",
                IDLE_TIMEOUT.as_secs()
            );
            self.finish(Err(NodePanic {
                host: self.test_host(),
                time: now,
                message,
                origin: PanicOrigin::Unknown,
            }));
        }

        self.result.borrow().is_some()
    }

    /// Returns the source location of the last cluster call.
    pub(crate) fn last_location(&self) -> Option<String> {
        let location = self.last_call.get()?;
        Some(format!("{}:{}", location.file(), location.line()))
    }

    /// Records the result of the test. Only the first result is kept.
    pub(crate) fn finish(&self, result: Result<(), NodePanic>) {
        self.result.borrow_mut().get_or_insert(result);
    }

    /// Returns the test's failure, if any.
    pub(crate) fn failure(&self) -> Option<NodePanic> {
        match &*self.result.borrow() {
            Some(Err(failure)) => Some(failure.clone()),
            Some(Ok(())) | None => None,
        }
    }

    /// Takes the history, sorted by invocation time.
    pub(crate) fn take_history(&self) -> History {
        let mut history = self.history.take();
        history.sort();
        history
    }

    /// Runs `task` on `host` and returns a future for its output. A panic in the task fails the test.
    pub(crate) fn spawn<F: Future<Output: 'static> + 'static>(
        self: &Rc<Self>,
        host: &Host,
        task: F,
    ) -> impl Future<Output = F::Output> + use<S, F> {
        let (sender, receiver) = oneshot::channel();
        let state = self.clone();
        let task_host = host.clone();
        let guarded = async move {
            match panic_capture::catch_future_panic(task).await {
                // The receiver may have been dropped.
                Ok(value) => drop(sender.send(value)),
                Err(panic_capture::CaughtPanic { message, origin }) => state.finish(Err(NodePanic {
                    host: task_host.id(),
                    time: task_host.scenario_time(),
                    message,
                    origin,
                })),
            }
        };
        let _ = self.sites[&host.id()].task_sender.send(Box::pin(guarded));

        async move {
            match receiver.await {
                Ok(value) => value,
                // The task panicked, which ends the run.
                Err(_) => pending().await,
            }
        }
    }

    /// Returns the future that runs on a client host. Until the run ends, this future spawns each task that is sent to
    /// the host.
    pub(crate) fn client_host_process(&self, host: &Host) -> ProcessFuture {
        let site = &self.sites[&host.id()];
        let mut tasks = site.task_receiver.take().expect("a client host should start only once");
        let host = site.host.get_or_init(|| host.clone()).clone();
        Box::pin(async move {
            while let Some(task) = tasks.recv().await {
                host.spawn(task);
            }
        })
    }

    /// Performs an operation from `host`. Makes a single attempt at `target_node` if given, and otherwise tries all
    /// nodes in turn.
    pub(crate) async fn perform(
        &self,
        host: &Host,
        target_node: Option<HostId>,
        op: Op<S>,
    ) -> Result<Ret<S>, ClientError> {
        let mut operation = self.record_invocation(host, op);
        let result = self.send_with_retries(host, target_node, &operation).await;
        self.record_completion(host, &mut operation, &result);

        match result.status {
            OperationStatus::Ok { .. } => {
                let response = response_of::<S::Model>(&operation).cloned();
                Ok(response.expect("an acknowledged operation should have a response"))
            }
            OperationStatus::Fail => Err(ClientError::Refused {
                leader_hint: result
                    .leader_hint
                    .map(|node| host.sim_state().host_name(node).to_owned()),
            }),
            OperationStatus::Info => Err(ClientError::Unknown),
        }
    }

    /// Assigns `op` to a client of `host`, and adds it to the history and the trace with an unknown outcome.
    fn record_invocation(&self, host: &Host, op: Op<S>) -> Operation {
        // The test resumes at the same instant as the previous response. Start 1 ns later so that the two operations
        // are not concurrent.
        let earliest_start = self.last_end.get() + Duration::from_nanos(1);
        let start = host.scenario_time().max(earliest_start);
        let client = self.reserve_client(host.id());
        let id = self.history.borrow().operations.len() as u32;
        // Each operation has a session of its own.
        let request_id = RequestId {
            session: u64::from(id) + 1,
            sequence: 1,
        };
        let (op, call) = self.adapter.to_history_entry(id, op);

        let invoked = Operation {
            id,
            client,
            request_id,
            op,
            call: call.map(Arc::new),
            planned: start,
            start,
            end: ScenarioTime::NEVER,
            status: OperationStatus::Info,
            attempts: 0,
        };
        self.history.borrow_mut().operations.push(invoked.clone());
        host.record(EventKind::Invoke {
            operation: id,
            client,
            request_id,
        });
        invoked
    }

    /// Adds the result of an operation to the history and the trace, and releases its client.
    fn record_completion(&self, host: &Host, operation: &mut Operation, result: &OperationResult) {
        let id = operation.id;
        let end = host.scenario_time().max(operation.start);
        self.last_end.set(end.max(self.last_end.get()));

        operation.attempts = result.attempts;
        operation.complete(end, result.status, result.call_reply.clone());
        self.history.borrow_mut().operations[id as usize] = operation.clone();
        self.busy_clients.borrow_mut().remove(&operation.client);

        host.record(match result.status {
            OperationStatus::Ok { .. } => EventKind::Ok {
                operation: id,
                outcome: result.hash,
            },
            OperationStatus::Fail => EventKind::Fail { operation: id },
            OperationStatus::Info => EventKind::Info { operation: id },
        });
    }

    /// Reserves an idle client on `host`, or the first client if all are busy.
    fn reserve_client(&self, host: HostId) -> u32 {
        let clients = &self.sites[&host].clients;
        let mut busy = self.busy_clients.borrow_mut();
        let client = clients
            .clone()
            .find(|client| !busy.contains(client))
            .unwrap_or(clients.start);
        busy.insert(client);
        client
    }

    /// Makes attempts until one succeeds, a retry is unsafe, or the recovery timeout has passed. With a `target_node`,
    /// makes only one.
    async fn send_with_retries(
        &self,
        host: &Host,
        target_node: Option<HostId>,
        operation: &Operation,
    ) -> OperationResult {
        let deadline = operation.start + self.recovery_timeout;
        let mut node = target_node.unwrap_or(self.nodes[0]);
        let mut tried_since_delay = HostSet::EMPTY;
        let mut result = OperationResult::BEFORE_FIRST_ATTEMPT;

        loop {
            let attempt = self.attempt(host, node, operation, result.attempts).await;
            result.add_attempt(attempt);

            let should_retry = match result.status {
                OperationStatus::Ok { .. } => false,
                OperationStatus::Fail => true,
                OperationStatus::Info => self.tolerates_duplicates(operation),
            };
            if !should_retry || target_node.is_some() || host.scenario_time() >= deadline {
                return result;
            }

            // Follow a hint at once, unless its node has been tried. Such a cycle of hints means that an election is in
            // progress, so wait and then try the next node, as when there is no hint.
            tried_since_delay.insert(node);
            match result.leader_hint {
                Some(hint) if !tried_since_delay.contains(hint) => node = hint,
                _ => {
                    tried_since_delay = HostSet::EMPTY;
                    node = self.node_after(node);
                    host.sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    /// Sends `operation` to `node` once. `number` counts the earlier attempts.
    async fn attempt(&self, host: &Host, node: HostId, operation: &Operation, number: u32) -> AttemptResult {
        let attempt = OperationAttempt {
            client: host,
            node,
            command: Command {
                request_id: operation.request_id,
                op: operation.op,
            },
            call: operation.call.as_deref(),
            client_id: operation.client,
            operation: operation.id,
            number,
            timeout: self.attempt_timeout,
        };
        self.attempts.attempt(&*self.adapter, attempt).await
    }

    fn tolerates_duplicates(&self, operation: &Operation) -> bool {
        self.adapter.properties().deduplicates_requests || self.adapter.is_idempotent(operation)
    }

    /// Returns the next node in cyclic order.
    fn node_after(&self, node: HostId) -> HostId {
        match self.nodes.iter().position(|known| *known == node) {
            Some(index) => self.nodes[(index + 1) % self.nodes.len()],
            None => self.nodes[0],
        }
    }
}
