//! A lock workload. Clients acquire, hold and release a lock, and assume that they hold it while their session is
//! valid.
//!
//! Each client is a contender with its own session. A scripted write acquires the lock, and a read releases it. The store's
//! responses do not show who holds the lock, because it is also released when a session expires. Clients therefore record
//! for how long they believe that they hold it, and `lease_exclusivity` compares those events.

use super::{ClientHosts, LocalBoxFuture, StoreClient, StoreError, StoreInvocation, StoreOutcome, StoreResponse};
use schism_checks::CheckName;
use schism_checks::history::{Access, Call, Progress, Reply};
use schism_checks::linearizability::verify::CertificateError;
use schism_checks::workload::{HistoryInput, HistoryReport, ScriptedOperation, Workload};
use schism_models::workloads::JsonWorkload;
use schism_sim::host::sim_state::SimState;
use schism_sim::host::{Host, SimStateAccess};
use schism_trace::{EventKind, HostId};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

/// The number of times that an idle session is renewed within its timeout.
const RENEWALS_PER_TIMEOUT: u32 = 3;

/// A request within a lock session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum LockRequest {
    /// Keeps the session alive.
    Renew,
    /// Acquires the lock.
    Acquire,
    /// Releases the lock.
    Release,
}

/// The response to a lock request.
pub struct LockResponse {
    /// Whether the request succeeded. `false` if another contender holds the lock.
    pub is_granted: bool,
    /// The new expiry time of the session, if it changed.
    pub valid_until: Option<Instant>,
}

/// A session with a store, within which the lock can be held.
pub trait LockSession {
    /// Sends a request. The session is lost after any error.
    fn request(&mut self, request: LockRequest) -> LocalBoxFuture<'_, io::Result<LockResponse>>;
}

/// A lock request and the channel for its result.
type QueuedRequest = (LockRequest, oneshot::Sender<bool>);

const ACQUIRE: &str = "acquire";
const RELEASE: &str = "release";

/// The workload of a lock with sessions. Its results say whether a request was granted.
pub(crate) struct SessionLockWorkload;

fn lock_call(kind: &str) -> Call {
    Call::new(kind, Access::ReadAndUpdate, None)
}

impl Workload for SessionLockWorkload {
    fn property(&self) -> CheckName {
        CheckName::LeaseExclusivity
    }

    fn request(&self, operation: ScriptedOperation<'_>) -> Option<Call> {
        Some(lock_call(if operation.op.is_write() { ACQUIRE } else { RELEASE }))
    }

    /// Any results are possible, so the check of the trace decides.
    fn check(&self, _: &HistoryInput<'_>) -> Result<HistoryReport, CertificateError> {
        Ok(HistoryReport::from_violations(Vec::new()))
    }
}

impl JsonWorkload for SessionLockWorkload {
    fn examples(&self) -> Vec<Call> {
        vec![lock_call(ACQUIRE), lock_call(RELEASE)]
    }

    fn decode(&self, call: &Call, result: &str) -> Result<Reply, serde_json::Error> {
        let is_granted: bool = serde_json::from_str(result)?;
        let progress = match (is_granted, call.kind.as_str()) {
            // The session of the holder expires, so some client must get the lock after the faults.
            (false, _) => Progress::Contended,
            (true, ACQUIRE) => Progress::Made,
            // A client also releases a lock that it does not hold, without contacting the store.
            (true, _) => Progress::None,
        };
        Ok(Reply {
            progress,
            ..Reply::new(Some(is_granted.to_string()))
        })
    }
}

/// The contenders for one lock.
pub(crate) struct LockContenders {
    store: Rc<dyn StoreClient>,
    hosts: Rc<dyn ClientHosts>,
    session_timeout: Duration,
    /// The session of each contender.
    sessions: RefCell<BTreeMap<u32, SessionHandle>>,
}

#[derive(Clone)]
struct SessionHandle {
    node: HostId,
    requests: mpsc::UnboundedSender<QueuedRequest>,
    holds_lock: Rc<Cell<bool>>,
}

struct OpenSession {
    connection: Box<dyn LockSession>,
    expires_at: Instant,
    renew_at: Instant,
}

struct SessionContext {
    client: u32,
    holds_lock: Rc<Cell<bool>>,
    store: Rc<dyn StoreClient>,
    sim_state: Arc<SimState>,
    session_timeout: Duration,
}

impl LockContenders {
    /// Creates contenders whose sessions have the given timeout.
    pub(crate) fn new(
        store: Rc<dyn StoreClient>,
        hosts: Rc<dyn ClientHosts>,
        session_timeout: Duration,
    ) -> LockContenders {
        LockContenders {
            store,
            hosts,
            session_timeout,
            sessions: RefCell::default(),
        }
    }

    /// Returns the session of a client, if it can serve `invocation`. A contender that does not hold the lock follows
    /// its client to another node, so that every node is tested.
    fn usable_session(&self, invocation: &StoreInvocation<'_>) -> Option<SessionHandle> {
        let sessions = self.sessions.borrow();
        let session = sessions.get(&invocation.client_index)?;

        let must_move = session.node != invocation.node && !session.holds_lock.get();
        if must_move || session.requests.is_closed() {
            return None;
        }
        Some(session.clone())
    }

    /// Starts the task of a new session, which replaces the client's previous one.
    fn start_session(&self, client: &Host, invocation: &StoreInvocation<'_>) -> SessionHandle {
        let (sender, requests) = mpsc::unbounded_channel();
        let session = SessionHandle {
            node: invocation.node,
            requests: sender,
            holds_lock: Rc::default(),
        };

        let context = SessionContext {
            client: invocation.client_index,
            holds_lock: session.holds_lock.clone(),
            store: self.store.clone(),
            sim_state: client.sim_state().clone(),
            session_timeout: self.session_timeout,
        };
        let task = context.run_session(invocation.client_host, invocation.node, requests);
        self.hosts.spawn(Box::pin(task));

        self.sessions
            .borrow_mut()
            .insert(invocation.client_index, session.clone());
        session
    }

    /// Performs a request of the [`SessionLockWorkload`].
    pub(crate) async fn perform(
        &self,
        client: &Host,
        invocation: &StoreInvocation<'_>,
    ) -> Result<StoreResponse, StoreError> {
        let request = if invocation.request.kind() == ACQUIRE {
            LockRequest::Acquire
        } else {
            LockRequest::Release
        };
        let session = match self.usable_session(invocation) {
            Some(session) => session,
            None => self.start_session(client, invocation),
        };

        let (result_tx, result_rx) = oneshot::channel();
        session
            .requests
            .send((request, result_tx))
            .map_err(|_| StoreError::Refused)?;

        // If the lock is acquired after the caller has timed out, the contender still holds it, and its next acquire
        // succeeds.
        let is_granted = result_rx.await.map_err(|_| StoreError::Refused)?;
        Ok(StoreResponse {
            outcome: StoreOutcome::Json(is_granted.into()),
            responder: session.node,
            term: 0,
        })
    }
}

impl SessionContext {
    /// Runs one session of a contender against a node until the session is lost.
    async fn run_session(self, host: HostId, node: HostId, mut requests: mpsc::UnboundedReceiver<QueuedRequest>) {
        let opened = self.store.open_session(host, node, self.session_timeout);
        let Ok(Ok((connection, expires_at))) = tokio::time::timeout(self.session_timeout, opened).await else {
            return;
        };
        let mut session = OpenSession {
            connection,
            expires_at,
            renew_at: self.next_renewal(),
        };

        loop {
            let received = tokio::time::timeout_at(session.renew_at, requests.recv()).await;
            match received {
                Ok(Some((request, result_tx))) => {
                    let Some(is_granted) = self.serve(host, &mut session, request).await else {
                        break;
                    };
                    // The caller may have timed out.
                    let _ = result_tx.send(is_granted);
                }
                // The session's handle has been dropped.
                Ok(None) => break,
                Err(_renewal_is_due) => {
                    let renewal = self.serve(host, &mut session, LockRequest::Renew).await;
                    if renewal.is_none() {
                        break;
                    }
                }
            }
        }

        if self.holds_lock.get() {
            self.record_end_of_hold(host);
        }
    }

    /// Records that the contender no longer relies on the lock.
    fn record_end_of_hold(&self, host: HostId) {
        self.record_hold(host, Duration::ZERO);
    }

    /// Performs a request and returns whether it was granted, or `None` if the session is lost.
    async fn serve(&self, host: HostId, session: &mut OpenSession, request: LockRequest) -> Option<bool> {
        match request {
            // The contender is already in the requested state, so do not contact the store.
            LockRequest::Acquire if self.holds_lock.get() => return Some(true),
            LockRequest::Release if !self.holds_lock.get() => return Some(true),
            // Another contender can get the lock as soon as the request has been sent.
            LockRequest::Release => {
                self.holds_lock.set(false);
                self.record_end_of_hold(host);
            }
            LockRequest::Acquire | LockRequest::Renew => {}
        }

        let pending = session.connection.request(request);
        let Ok(Ok(response)) = tokio::time::timeout_at(session.expires_at, pending).await else {
            return None;
        };
        if let Some(valid_until) = response.valid_until {
            session.expires_at = valid_until;
            session.renew_at = self.next_renewal();
        }

        if request == LockRequest::Acquire && response.is_granted {
            self.holds_lock.set(true);
        }
        if self.holds_lock.get() {
            let remaining = session.expires_at.saturating_duration_since(Instant::now());
            self.record_hold(host, remaining);
        }
        Some(response.is_granted)
    }

    fn next_renewal(&self) -> Instant {
        Instant::now() + self.session_timeout / RENEWALS_PER_TIMEOUT
    }

    fn record_hold(&self, host: HostId, remaining: Duration) {
        self.sim_state.recorder().record(
            host,
            EventKind::Lock {
                client: self.client,
                remaining,
            },
        );
    }
}
