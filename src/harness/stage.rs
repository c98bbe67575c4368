//! What the code of a test and its run share: the clients with their operations, and how the code ended.

use super::cluster::ServiceCluster;
use super::service::{Service, Unanswered};
use crate::check::linearizability::model::Model;
use crate::history::{Acknowledger, History, Operation, Status};
use crate::host::processes::Panic;
use crate::host::{Host, panics};
use crate::kv::{Command, Tag};
use crate::run::Plan;
use crate::systems::protocol::Reply;
use crate::systems::{Attempt, Attempted, Cluster, Process};
use crate::trace::{HostId, What};
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::future::{Future, pending, poll_fn};
use std::ops::Range;
use std::panic::Location;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// An operation of the service under test.
pub(crate) type Op<S> = <<S as Service>::Object as Model>::Op;
/// Its answer.
pub(crate) type Ret<S> = <<S as Service>::Object as Model>::Ret;

/// How long the code of a test may do nothing with its cluster before it counts as stuck.
const PATIENCE: Duration = Duration::from_secs(120);
/// A client's pause after a refusal that hints at no other node.
const REFUSED_PAUSE: Duration = Duration::from_millis(50);

/// The clients of a site.
struct Desk {
    /// Their numbers.
    clients: Range<u32>,
    /// What is to run on their host.
    work: mpsc::UnboundedSender<Process>,
    /// Where their host takes it from.
    taken: Cell<Option<mpsc::UnboundedReceiver<Process>>>,
    /// Their host, once it runs.
    host: OnceCell<Host>,
}

/// What the code of a test and its run share.
pub(super) struct Stage<S: Service> {
    pub served: Arc<ServiceCluster<S>>,
    desks: BTreeMap<HostId, Desk>,
    nodes: Vec<HostId>,
    attempt_timeout: Duration,
    /// How long a cluster may take to serve again.
    pub recovery: Duration,
    history: RefCell<History>,
    /// When the last answer came.
    last_end_ns: Cell<u64>,
    /// Clients that wait for an answer.
    busy: RefCell<BTreeSet<u32>>,
    /// Where the code was when it last did something, and when it counts as stuck.
    last: Cell<Option<(&'static Location<'static>, u64)>>,
    /// How the code ended, once it has.
    ended: RefCell<Option<Result<(), Panic>>>,
}

/// How an operation ended, and the hash of its answer.
struct Ended {
    status: Status,
    hash: u64,
    attempts: u32,
    instead: Option<HostId>,
}

impl<S: Service> Stage<S> {
    pub(crate) fn new(served: Arc<ServiceCluster<S>>, plan: &Plan) -> Stage<S> {
        let (topology, load) = (&plan.world.topology, &plan.load);
        let mut desks = BTreeMap::new();
        let mut first = 0;
        for (site, count) in topology.sites.iter().zip(&load.clients) {
            let (work, taken) = mpsc::unbounded_channel();
            let clients = first..first + u32::from(*count);
            first = clients.end;
            let (taken, host) = (Cell::new(Some(taken)), OnceCell::new());
            desks.extend(site.clients.map(|id| (id, Desk { clients, work, taken, host })));
        }
        Stage {
            served,
            desks,
            nodes: topology.node_ids().collect(),
            attempt_timeout: Duration::from_millis(load.attempt_timeout_ms),
            recovery: Duration::from_millis(load.recovery_ms),
            history: RefCell::default(),
            last_end_ns: Cell::new(0),
            busy: RefCell::default(),
            last: Cell::new(None),
            ended: RefCell::default(),
        }
    }

    /// The client host on which the test's code runs.
    pub(crate) fn home(&self) -> HostId {
        *self.desks.keys().next().expect("a test has clients")
    }

    /// The host of a site's clients.
    pub(crate) fn host(&self, id: HostId) -> Host {
        self.desks[&id].host.get().expect("all hosts run before the code does").clone()
    }

    /// Notes that the code goes on here, at this instant, and may be busy with that for `span`.
    pub(crate) fn acts(&self, at: &'static Location<'static>, now: Duration, span: Duration) {
        self.last.set(Some((at, (now + span + PATIENCE).as_nanos() as u64)));
    }

    /// Whether the code has ended. It has if it is stuck.
    pub(crate) fn has_ended(&self, now_ns: u64) -> bool {
        let until_ns = self.last.get().map_or(PATIENCE.as_nanos() as u64, |(_, until_ns)| until_ns);
        if now_ns > until_ns && self.ended.borrow().is_none() {
            let since = self.place().map_or(String::new(), |place| format!(", since {place}"));
            let said = format!(
                "the test waits for something that does not come: it has done nothing with its cluster for {} simulated \
                 seconds{since} (a longer rest is `cluster.sleep`)",
                PATIENCE.as_secs()
            );
            self.end(Err(Panic { host: self.home(), t_ns: now_ns, said }));
        }
        self.ended.borrow().is_some()
    }

    /// Where the code last did something with its cluster.
    pub(crate) fn place(&self) -> Option<String> {
        self.last.get().map(|(at, _)| format!("{}:{}", at.file(), at.line()))
    }

    /// The code has ended; what comes after a failure is of no interest.
    pub(crate) fn end(&self, how: Result<(), Panic>) {
        self.ended.borrow_mut().get_or_insert(how);
    }

    /// What failed, if something did.
    pub(crate) fn failure(&self) -> Option<Panic> {
        self.ended.borrow().as_ref().and_then(|ended| ended.as_ref().err().cloned())
    }

    /// All operations, in order of their invocation.
    pub(crate) fn take_history(&self) -> History {
        let mut history = self.history.take();
        history.sort();
        history
    }

    /// Runs a part of the test's code in a task on `host`; a panic in it fails the test. Returns its result.
    pub(crate) fn spawn<F: Future<Output: 'static> + 'static>(
        self: &Rc<Self>,
        host: &Host,
        part: F,
    ) -> impl Future<Output = F::Output> + use<S, F> {
        let (result, received) = oneshot::channel();
        let (stage, at) = (self.clone(), host.clone());
        let guarded = async move {
            let mut part = pin!(part);
            let caught = poll_fn(|context| match panics::catch(|| part.as_mut().poll(context)) {
                Ok(poll) => poll.map(Ok),
                Err(panics::Caught(said)) => Poll::Ready(Err(said)),
            });
            match caught.await {
                // Nobody may wait for it.
                Ok(value) => drop(result.send(value)),
                Err(said) => stage.end(Err(Panic { host: at.id(), t_ns: at.now_ns(), said })),
            }
        };
        let _ = self.desks[&host.id()].work.send(Box::pin(guarded));
        async move {
            match received.await {
                Ok(value) => value,
                // It failed, which ends the run.
                Err(_) => pending().await,
            }
        }
    }

    /// Takes what is to run on a client host, for as long as the run lasts.
    pub(crate) fn attend(&self, host: &Host) -> Process {
        let desk = &self.desks[&host.id()];
        let mut work = desk.taken.take().expect("a client host starts once");
        let host = desk.host.get_or_init(|| host.clone()).clone();
        Box::pin(async move {
            while let Some(part) = work.recv().await {
                host.spawn(part);
            }
        })
    }

    /// One operation of a client on `host`, which asks one node once, or all nodes in turn until one answers.
    pub(crate) async fn perform(&self, host: &Host, only: Option<HostId>, op: Op<S>) -> Result<Ret<S>, Unanswered> {
        // The code goes on at the instant of an answer. What it asks then comes after that answer and is not concurrent with it.
        let start_ns = host.now_ns().max(self.last_end_ns.get() + 1);
        let client = self.sits_down(host.id());
        let id = self.history.borrow().operations.len() as u32;
        let tag = Tag { session: u64::from(id) + 1, sequence: 1 };
        let op = self.served.asks(id, op);
        let (end_ns, status, attempts) = (u64::MAX, Status::Info, 0);
        let invoked = Operation { id, client, tag, op, planned_ns: start_ns, start_ns, end_ns, status, attempts };
        self.history.borrow_mut().operations.push(invoked);
        host.record(What::Invoke { operation: id, client, tag });
        let Ended { status, hash, attempts, instead } = self.attempts(host, only, &invoked).await;
        let end_ns = host.now_ns().max(start_ns);
        self.last_end_ns.set(end_ns.max(self.last_end_ns.get()));
        let ended = Operation { status, attempts, end_ns, ..invoked };
        self.history.borrow_mut().operations[id as usize] = ended;
        self.busy.borrow_mut().remove(&client);
        host.record(match status {
            Status::Ok { .. } => What::Ok { operation: id, outcome: hash },
            Status::Fail => What::Fail { operation: id },
            Status::Info => What::Info { operation: id },
        });
        match status {
            Status::Ok { .. } => Ok(self.served.answer(id).expect("what was acknowledged was answered")),
            Status::Fail => {
                Err(Unanswered::Refused { instead: instead.map(|node| host.fabric().name(node).to_owned()) })
            }
            Status::Info => Err(Unanswered::Unknown),
        }
    }

    /// A client of this host that waits for nothing; if all of them do, the first one.
    fn sits_down(&self, host: HostId) -> u32 {
        let (clients, mut busy) = (self.desks[&host].clients.clone(), self.busy.borrow_mut());
        let client = clients.clone().find(|client| !busy.contains(client)).unwrap_or(clients.start);
        busy.insert(client);
        client
    }

    async fn attempts(&self, host: &Host, only: Option<HostId>, operation: &Operation) -> Ended {
        let Operation { id, client: by, tag, op, start_ns, .. } = *operation;
        let give_up_ns = start_ns + self.recovery.as_nanos() as u64;
        let (mut node, mut followed) = (only.unwrap_or(self.nodes[0]), None);
        let (mut number, mut is_definite) = (0, true);
        loop {
            let (command, timeout) = (Command { tag, op }, self.attempt_timeout);
            let attempt = Attempt { client: host, node, command, by, operation: id, number, timeout };
            number += 1;
            let Attempted { reply, hash } = self.served.attempt(attempt).await;
            let goes_on = only.is_none() && host.now_ns() < give_up_ns;
            let instead = match reply {
                Reply::Ok { outcome, acknowledged_by, term } => {
                    let by = Some(Acknowledger { node: acknowledged_by, term });
                    return Ended { status: Status::Ok { outcome, by }, hash, attempts: number, instead: None };
                }
                Reply::Refused { hint } => hint,
                Reply::Failed | Reply::Unknown => {
                    is_definite = false;
                    None
                }
            };
            if !goes_on || !is_definite && !self.served.may_repeat(id) {
                let status = if is_definite { Status::Fail } else { Status::Info };
                return Ended { status, hash: 0, attempts: number, instead };
            }
            // A hint is followed once: hints that lead in a circle come from an election.
            let hint = instead.filter(|hint| Some(*hint) != followed && *hint != node);
            followed = hint;
            let next = self.nodes.iter().position(|known| *known == node).map_or(0, |at| (at + 1) % self.nodes.len());
            node = hint.unwrap_or(self.nodes[next]);
            if hint.is_none() {
                host.sleep(REFUSED_PAUSE).await;
            }
        }
    }
}
