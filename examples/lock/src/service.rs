//! The gRPC services of a node.

use crate::InjectedBug;
use crate::acceptor::Acceptor;
use crate::messages::{Accept, Accepted, CachedResponse, LockState, LockStatus, Prepare, Promise, Request};
use crate::proposer::{ChangeError, Proposer};
use crate::wire::acceptors::acceptors_server::{Acceptors, AcceptorsServer};
use crate::wire::locks::locks_server::{Locks, LocksServer};
use tonic::service::Routes;
use tonic::{Response, Status};

/// Returns the routes for all services of a node.
pub fn routes(proposer: Proposer) -> Routes {
    let acceptor = proposer.acceptor.clone();
    Routes::new(LocksServer::new(proposer)).add_service(AcceptorsServer::new(acceptor))
}

#[tonic::async_trait]
impl Acceptors for Acceptor {
    async fn prepare(&self, request: tonic::Request<Prepare>) -> Result<Response<Promise>, Status> {
        Ok(Response::new(Acceptor::prepare(self, request.into_inner())))
    }

    async fn accept(&self, request: tonic::Request<Accept>) -> Result<Response<Accepted>, Status> {
        Ok(Response::new(Acceptor::accept(self, request.into_inner())))
    }
}

impl Proposer {
    /// Executes a request at most once, even if it arrives repeatedly.
    async fn execute_once(
        &self,
        request: Request,
        change: impl Fn(&mut LockStatus),
    ) -> Result<Response<LockStatus>, Status> {
        let change_once = |state: &mut LockState| {
            if let Some(cached) = state.sessions.get(&request.session)
                && cached.sequence >= request.sequence
            {
                return cached.status;
            }

            change(&mut state.status);
            let response = CachedResponse {
                sequence: request.sequence,
                status: state.status,
            };
            state.sessions.insert(request.session, response);
            state.status
        };

        match self.change(&request.lock, change_once).await {
            Ok(status) => Ok(Response::new(status)),
            // gRPC never generates this status itself, so the client knows that the service sent it.
            Err(ChangeError::NotApplied) => Err(Status::aborted(
                "cannot reach a majority; the request did not take effect",
            )),
            Err(ChangeError::Unknown) => Err(Status::unknown(
                "no majority responded in time; the request may have taken effect, or may take effect later",
            )),
        }
    }
}

#[tonic::async_trait]
impl Locks for Proposer {
    async fn acquire(&self, request: tonic::Request<Request>) -> Result<Response<LockStatus>, Status> {
        let request = request.into_inner();
        let holder = request.holder;

        let grant = move |status: &mut LockStatus| {
            if status.holder.is_none() {
                *status = LockStatus {
                    holder: Some(holder),
                    token: status.token + 1,
                };
            }
        };
        self.execute_once(request, grant).await
    }

    async fn release(&self, request: tonic::Request<Request>) -> Result<Response<LockStatus>, Status> {
        let request = request.into_inner();
        let holder = request.holder;
        let ignores_holder = self.bug == Some(InjectedBug::ReleaseIgnoresHolder);

        let free = move |status: &mut LockStatus| {
            if status.holder == Some(holder) || ignores_holder {
                status.holder = None;
            }
        };
        self.execute_once(request, free).await
    }

    async fn inspect(&self, request: tonic::Request<Request>) -> Result<Response<LockStatus>, Status> {
        // A later read must not see an older state, so write the state back to a majority.
        let read = |state: &mut LockState| state.status;
        match self.change(&request.into_inner().lock, read).await {
            Ok(status) => Ok(Response::new(status)),
            Err(ChangeError::NotApplied | ChangeError::Unknown) => {
                Err(Status::aborted("no majority; nothing was read"))
            }
        }
    }
}
