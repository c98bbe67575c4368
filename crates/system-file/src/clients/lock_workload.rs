//! A lock workload. Clients acquire, hold and release a lock, and assume that they hold it while their session is
//! valid.
//!
//! Each client is a contender with its own session. A write acquires the lock and a read releases it. The store's
//! responses do not show who holds the lock, because it is also released when a session expires. Clients therefore record
//! for how long they believe that they hold it, and `lease_exclusivity` compares those events.

use super::{ClientHosts, LocalBoxFuture, StoreClient, StoreError, StoreInvocation, StoreResponse};
use schism::check::linearizability::verify::CertificateError;
use schism::check::{CheckName, SearchBudget};
use schism::history::History;
use schism::host::Host;
use schism::kv::Response;
use schism::run::{ModelCheckResult, ModelChecker};
use schism::trace::{EventKind, HostId};
use schism_core::host::sim_state::SimState;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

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

/// The checker for the history of a lock, which leaves everything to the check of the trace.
pub(crate) struct LockChecker;

impl ModelChecker for LockChecker {
    fn check(&self, _: &History, _: SearchBudget) -> Result<ModelCheckResult, CertificateError> {
        Ok(ModelCheckResult {
            linearizable: Some(true),
            violations: Vec::new(),
        })
    }

    fn property(&self) -> CheckName {
        CheckName::LeaseExclusivity
    }
}

/// The contenders for one lock.
pub(crate) struct LockWorkload {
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

struct SessionContext {
    client: u32,
    holds_lock: Rc<Cell<bool>>,
    store: Rc<dyn StoreClient>,
    sim_state: Arc<SimState>,
    session_timeout: Duration,
}

impl LockWorkload {
    /// Creates contenders whose sessions have the given timeout.
    pub(crate) fn new(
        store: Rc<dyn StoreClient>,
        hosts: Rc<dyn ClientHosts>,
        session_timeout: Duration,
    ) -> LockWorkload {
        LockWorkload {
            store,
            hosts,
            session_timeout,
            sessions: RefCell::default(),
        }
    }

    /// Acquires the lock for a write, and releases it for a read.
    pub(crate) async fn perform(
        &self,
        client: &Host,
        invocation: &StoreInvocation,
    ) -> Result<StoreResponse, StoreError> {
        let request = if invocation.op.is_write() {
            LockRequest::Acquire
        } else {
            LockRequest::Release
        };
        // A contender that does not hold the lock follows its client to another node, so that every node is tested.
        let is_usable = |session: &&SessionHandle| {
            !session.requests.is_closed() && (session.node == invocation.node || session.holds_lock.get())
        };
        let existing = self
            .sessions
            .borrow()
            .get(&invocation.client_index)
            .filter(is_usable)
            .cloned();
        let session = existing.unwrap_or_else(|| {
            let ((sender, requests), holds_lock) = (mpsc::unbounded_channel(), Rc::<Cell<bool>>::default());
            let session = SessionHandle {
                node: invocation.node,
                requests: sender,
                holds_lock: holds_lock.clone(),
            };
            let (store, sim_state, client) = (self.store.clone(), client.sim_state().clone(), invocation.client_index);
            let context = SessionContext {
                client,
                holds_lock,
                store,
                sim_state,
                session_timeout: self.session_timeout,
            };
            self.hosts.spawn(Box::pin(context.run_session(
                invocation.client_host,
                invocation.node,
                requests,
            )));
            self.sessions.borrow_mut().insert(client, session.clone());
            session
        });
        let (result_tx, result_rx) = oneshot::channel();
        session
            .requests
            .send((request, result_tx))
            .map_err(|_| StoreError::Refused)?;
        // If the lock is acquired after the caller has timed out, the contender still holds it, and its next acquire
        // succeeds.
        let outcome = match result_rx.await {
            Ok(true) if request == LockRequest::Release => Response::Value(None),
            Ok(true) => Response::Swapped,
            // Another contender holds the lock, which is a valid result.
            Ok(false) => Response::Unmatched,
            Err(_) => return Err(StoreError::Refused),
        };
        Ok(StoreResponse {
            outcome,
            responder: session.node,
            term: 0,
        })
    }
}

impl SessionContext {
    /// Runs one session of a contender against a node until the session is lost.
    async fn run_session(self, host: HostId, node: HostId, mut requests: mpsc::UnboundedReceiver<QueuedRequest>) {
        let opened = self.store.open_session(host, node, self.session_timeout);
        let Ok(Ok((mut session, mut expires_at))) = tokio::time::timeout(self.session_timeout, opened).await else {
            return;
        };
        let (holds_lock, mut renew_at) = (&self.holds_lock, Instant::now() + self.session_timeout / 3);
        loop {
            let received = tokio::time::timeout_at(renew_at, requests.recv()).await;
            let (request, result_tx) = match received {
                Ok(Some((request, result_tx))) => (request, Some(result_tx)),
                Ok(None) => break,
                Err(_) => (LockRequest::Renew, None),
            };
            // The contender is already in the requested state, so do not contact the store.
            if (request == LockRequest::Acquire) == holds_lock.get() && request != LockRequest::Renew {
                result_tx.map(|result_tx| result_tx.send(true));
                continue;
            }
            if request == LockRequest::Release {
                holds_lock.set(false);
                self.record_hold(host, Duration::ZERO);
            }
            let Ok(Ok(LockResponse {
                is_granted,
                valid_until: renewed_until,
            })) = tokio::time::timeout_at(expires_at, session.request(request)).await
            else {
                break;
            };
            if let Some(renewed_until) = renewed_until {
                (expires_at, renew_at) = (renewed_until, Instant::now() + self.session_timeout / 3);
            }
            holds_lock.set(holds_lock.get() || request == LockRequest::Acquire && is_granted);
            if holds_lock.get() {
                self.record_hold(host, expires_at.saturating_duration_since(Instant::now()));
            }
            result_tx.map(|result_tx| result_tx.send(is_granted));
        }
        if holds_lock.get() {
            self.record_hold(host, Duration::ZERO);
        }
    }

    fn record_hold(&self, host: HostId, remaining: Duration) {
        let remaining_ns = remaining.as_nanos() as u64;
        self.sim_state.recorder().record(
            host,
            EventKind::Lock {
                client: self.client,
                remaining_ns,
            },
        );
    }
}
