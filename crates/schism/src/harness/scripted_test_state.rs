//! The state shared between a scripted test and its simulation: the clients, the history, and the test's result.

use super::service_adapter::ServiceCluster;
use super::service_traits::{ClientError, Service};
use crate::check::linearizability::sequential_model::Model;
use crate::history::{Acknowledger, History, Operation, OperationStatus};
use crate::host::Host;
use crate::kv::{Command, RequestId};
use crate::run::RunPlan;
use crate::systems::client_protocol::ClientReply;
use crate::systems::{AttemptResult, Cluster, OperationAttempt, ProcessFuture};
use crate::trace::{EventKind, HostId};
use schism_core::clients::attempt_log::AttemptLog;
use schism_core::executor::panic_capture;
use schism_core::executor::process_table::{NodePanic, PanicOrigin};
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

pub(super) struct ScriptState<S: Service> {
    pub adapter: Arc<ServiceCluster<S>>,
    pub attempts: AttemptLog,
    sites: BTreeMap<HostId, ClientSite>,
    nodes: Vec<HostId>,
    attempt_timeout: Duration,
    /// The maximum time that the cluster may take to recover.
    pub recovery_timeout: Duration,
    history: RefCell<History>,
    /// The completion time of the most recent operation.
    last_end_ns: Cell<u64>,
    /// The clients with a request in flight.
    busy_clients: RefCell<BTreeSet<u32>>,
    /// The source location of the last cluster call, and the deadline after which the test is considered stuck.
    last_activity: Cell<Option<(&'static Location<'static>, u64)>>,
    /// The result of the test function, once it has finished.
    result: RefCell<Option<Result<(), NodePanic>>>,
}

/// The result of an operation, with the hash of its response.
struct OperationResult {
    status: OperationStatus,
    hash: u64,
    attempts: u32,
    leader_hint: Option<HostId>,
}

impl<S: Service> ScriptState<S> {
    pub(crate) fn new(adapter: Arc<ServiceCluster<S>>, plan: &RunPlan) -> ScriptState<S> {
        let (topology, load) = (&plan.spec.topology, &plan.load);
        let mut sites = BTreeMap::new();
        let mut first = 0;
        for (site, count) in topology.sites.iter().zip(&load.clients) {
            let (task_sender, task_receiver) = mpsc::unbounded_channel();
            let clients = first..first + u32::from(*count);
            first = clients.end;
            let (task_receiver, host) = (Cell::new(Some(task_receiver)), OnceCell::new());
            sites.extend(site.client_host.map(|id| {
                (
                    id,
                    ClientSite {
                        clients,
                        task_sender,
                        task_receiver,
                        host,
                    },
                )
            }));
        }
        ScriptState {
            adapter,
            attempts: AttemptLog::default(),
            sites,
            nodes: topology.node_ids().collect(),
            attempt_timeout: Duration::from_millis(load.attempt_timeout_ms),
            recovery_timeout: Duration::from_millis(load.recovery_ms),
            history: RefCell::default(),
            last_end_ns: Cell::new(0),
            busy_clients: RefCell::default(),
            last_activity: Cell::new(None),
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
    pub(crate) fn record_activity(&self, location: &'static Location<'static>, now: Duration, duration: Duration) {
        self.last_activity
            .set(Some((location, (now + duration + IDLE_TIMEOUT).as_nanos() as u64)));
    }

    /// Returns `true` if the test has ended. If the idle deadline has passed, this method also marks the test as
    /// failed.
    pub(crate) fn has_ended(&self, now_ns: u64) -> bool {
        let until_ns = self
            .last_activity
            .get()
            .map_or(IDLE_TIMEOUT.as_nanos() as u64, |(_, until_ns)| until_ns);
        if now_ns > until_ns && self.result.borrow().is_none() {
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
                t_ns: now_ns,
                message,
                origin: PanicOrigin::Unknown,
            }));
        }
        self.result.borrow().is_some()
    }

    /// Returns the source location of the last cluster call.
    pub(crate) fn last_location(&self) -> Option<String> {
        self.last_activity
            .get()
            .map(|(location, _)| format!("{}:{}", location.file(), location.line()))
    }

    /// Records the result of the test. Only the first result is kept.
    pub(crate) fn finish(&self, result: Result<(), NodePanic>) {
        self.result.borrow_mut().get_or_insert(result);
    }

    /// Returns the test's failure, if any.
    pub(crate) fn failure(&self) -> Option<NodePanic> {
        self.result
            .borrow()
            .as_ref()
            .and_then(|result| result.as_ref().err().cloned())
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
        let (state, task_host) = (self.clone(), host.clone());
        let guarded = async move {
            match panic_capture::catch_future_panic(task).await {
                // The receiver may have been dropped.
                Ok(value) => drop(sender.send(value)),
                Err(panic_capture::CaughtPanic { message, origin }) => state.finish(Err(NodePanic {
                    host: task_host.id(),
                    t_ns: task_host.now_ns(),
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
        // The test resumes at the same instant as the previous response. Start 1 ns later so that the two operations
        // are not concurrent.
        let start_ns = host.now_ns().max(self.last_end_ns.get() + 1);
        let client = self.reserve_client(host.id());
        let id = self.history.borrow().operations.len() as u32;
        let request_id = RequestId {
            session: u64::from(id) + 1,
            sequence: 1,
        };
        let op = self.adapter.register_operation(id, op);
        let (end_ns, status, attempts) = (u64::MAX, OperationStatus::Info, 0);
        let invoked = Operation {
            id,
            client,
            request_id,
            op,
            planned_ns: start_ns,
            start_ns,
            end_ns,
            status,
            attempts,
        };
        self.history.borrow_mut().operations.push(invoked);
        host.record(EventKind::Invoke {
            operation: id,
            client,
            request_id,
        });
        let OperationResult {
            status,
            hash,
            attempts,
            leader_hint,
        } = self.send_with_retries(host, target_node, &invoked).await;
        let end_ns = host.now_ns().max(start_ns);
        self.last_end_ns.set(end_ns.max(self.last_end_ns.get()));
        let completed = Operation {
            status,
            attempts,
            end_ns,
            ..invoked
        };
        self.history.borrow_mut().operations[id as usize] = completed;
        self.busy_clients.borrow_mut().remove(&client);
        host.record(match status {
            OperationStatus::Ok { .. } => EventKind::Ok {
                operation: id,
                outcome: hash,
            },
            OperationStatus::Fail => EventKind::Fail { operation: id },
            OperationStatus::Info => EventKind::Info { operation: id },
        });
        match status {
            OperationStatus::Ok { .. } => Ok(self
                .adapter
                .response(id)
                .expect("an acknowledged operation should have a response")),
            OperationStatus::Fail => Err(ClientError::Refused {
                leader_hint: leader_hint.map(|node| host.sim_state().host_name(node).to_owned()),
            }),
            OperationStatus::Info => Err(ClientError::Unknown),
        }
    }

    /// Reserves an idle client on `host`, or the first client if all are busy.
    fn reserve_client(&self, host: HostId) -> u32 {
        let (clients, mut busy) = (self.sites[&host].clients.clone(), self.busy_clients.borrow_mut());
        let client = clients
            .clone()
            .find(|client| !busy.contains(client))
            .unwrap_or(clients.start);
        busy.insert(client);
        client
    }

    async fn send_with_retries(
        &self,
        host: &Host,
        target_node: Option<HostId>,
        operation: &Operation,
    ) -> OperationResult {
        let Operation {
            id,
            client: client_id,
            request_id,
            op,
            start_ns,
            ..
        } = *operation;
        let deadline_ns = start_ns + self.recovery_timeout.as_nanos() as u64;
        let (mut node, mut followed) = (target_node.unwrap_or(self.nodes[0]), None);
        let (mut number, mut is_definite) = (0, true);
        loop {
            let (command, timeout) = (Command { request_id, op }, self.attempt_timeout);
            let attempt = OperationAttempt {
                client: host,
                node,
                command,
                client_id,
                operation: id,
                number,
                timeout,
            };
            number += 1;
            let AttemptResult { reply, hash } = self.attempts.attempt(&*self.adapter, attempt).await;
            let may_retry = target_node.is_none() && host.now_ns() < deadline_ns;
            let leader_hint = match reply {
                ClientReply::Ok {
                    outcome,
                    acknowledged_by,
                    term,
                } => {
                    let by = Some(Acknowledger {
                        node: acknowledged_by,
                        term,
                    });
                    return OperationResult {
                        status: OperationStatus::Ok { outcome, by },
                        hash,
                        attempts: number,
                        leader_hint: None,
                    };
                }
                ClientReply::Refused { hint } => hint,
                ClientReply::Failed | ClientReply::SessionExpired { .. } | ClientReply::Unknown => {
                    is_definite = false;
                    None
                }
            };
            let is_safe =
                is_definite || self.adapter.properties().deduplicates_requests || self.adapter.is_idempotent(id);
            if !may_retry || !is_safe {
                let status = if is_definite {
                    OperationStatus::Fail
                } else {
                    OperationStatus::Info
                };
                return OperationResult {
                    status,
                    hash: 0,
                    attempts: number,
                    leader_hint,
                };
            }
            // Follow each hint only once. A cycle of hints means that an election is in progress.
            let hint = leader_hint.filter(|hint| Some(*hint) != followed && *hint != node);
            followed = hint;
            let next = self
                .nodes
                .iter()
                .position(|known| *known == node)
                .map_or(0, |index| (index + 1) % self.nodes.len());
            node = hint.unwrap_or(self.nodes[next]);
            if hint.is_none() {
                host.sleep(RETRY_DELAY).await;
            }
        }
    }
}
