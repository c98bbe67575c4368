//! Tests that a lock has at most one holder under network and process faults.

#[path = "../../failing/mod.rs"]
mod failing;

use lock::InjectedBug;
use lock::acceptor::Acceptor;
use lock::messages::{LockStatus, Request};
use lock::proposer::Proposer;
use lock::service::routes;
use lock::wire::locks::locks_client::LocksClient;
use schism::host::Host;
use schism::kv::{self, Response};
use schism::model::{Model, WorkloadModel};
use schism::net::{StreamListener, grpc};
use schism::{CallRequest, CallResult, Service, SystemUnderTest};
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tonic::Code;
use tonic::codegen::http::{self, header::DATE};
use tonic::service::{InterceptorLayer, Routes};
use tonic::transport::Endpoint;
use tower::util::MapResponseLayer;

const PORT: u16 = 50051;

/// The model of a lock. Every response contains the holder and the token.
struct LockModel;

#[derive(Debug, Clone)]
enum LockOp {
    Acquire { lock: u64, holder: u64 },
    Release { lock: u64, holder: u64 },
    Inspect { lock: u64 },
}

/// A [`LockStatus`] that can be serialized and hashed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Default, Serialize)]
struct ModelState {
    holder: Option<u64>,
    token: u64,
}

impl Model for LockModel {
    type State = ModelState;
    type Op = LockOp;
    type Ret = ModelState;

    fn initial(&self) -> ModelState {
        ModelState::default()
    }

    fn step(&self, before: &ModelState, op: &LockOp, response: Option<&ModelState>) -> Option<ModelState> {
        let after = match *op {
            LockOp::Acquire { holder, .. } if before.holder.is_none() => ModelState {
                holder: Some(holder),
                token: before.token + 1,
            },
            LockOp::Release { holder, .. } if before.holder == Some(holder) => ModelState {
                holder: None,
                ..*before
            },
            _ => *before,
        };

        let is_legal = response.is_none_or(|response| *response == after);
        is_legal.then_some(after)
    }

    fn key(&self, op: &LockOp) -> u64 {
        match *op {
            LockOp::Acquire { lock, .. } | LockOp::Release { lock, .. } | LockOp::Inspect { lock } => lock,
        }
    }

    fn is_read(&self, op: &LockOp) -> bool {
        matches!(op, LockOp::Inspect { .. })
    }
}

impl WorkloadModel for LockModel {
    /// Maps a put to an acquire with a unique holder ID. Maps a compare-and-set to a release by the expected value,
    /// which is the holder that the client last saw.
    fn map_operation(&self, op: &kv::Op) -> LockOp {
        let lock = u64::from(op.key().0);
        match *op {
            kv::Op::Put { value, .. } => LockOp::Acquire { lock, holder: value },
            kv::Op::Cas {
                expected: Some(holder), ..
            } => LockOp::Release { lock, holder },
            _ => LockOp::Inspect { lock },
        }
    }

    fn to_kv_response(&self, state: &ModelState) -> Response {
        Response::Value(state.holder)
    }
}

/// A three-node lock service and its durable state.
struct LockService {
    disks: Mutex<BTreeMap<u64, Acceptor>>,
    bug: Option<InjectedBug>,
    server: Server,
}

/// The gRPC server implementation that a node uses.
#[derive(Clone, Copy)]
enum Server {
    /// [`grpc::serve`].
    Simulated,
    /// tonic's own server.
    Tonic,
}

impl LockService {
    fn new(bug: Option<InjectedBug>) -> LockService {
        LockService {
            disks: Mutex::default(),
            bug,
            server: Server::Simulated,
        }
    }
}

/// Wraps `routes` in a check that every request identifies its peer.
fn with_peer_check(routes: Routes) -> Routes {
    let check_peer = |request: tonic::Request<()>| {
        let peer = request
            .extensions()
            .get::<grpc::PeerInfo>()
            .expect("every request identifies its peer");
        assert!(!peer.name.is_empty());
        Ok(request)
    };
    Routes::from(routes.into_axum_router().layer(InterceptorLayer::new(check_peer)))
}

/// Runs tonic's own server with a constant `Date` header, because the real date would differ between runs.
async fn serve_with_builder(listener: StreamListener, routes: Routes) {
    let constant_date = MapResponseLayer::new(|mut response: http::Response<tonic::body::Body>| {
        let date = http::HeaderValue::from_static("Thu, 01 Jan 1970 00:00:00 GMT");
        response.headers_mut().insert(DATE, date);
        response
    });

    tonic::transport::Server::builder()
        .layer(constant_date)
        .add_routes(routes)
        .serve_with_incoming(grpc::IncomingConnections::from(listener))
        .await
        .expect("the listener accepts until it is dropped");
}

fn endpoint(node: &str) -> Endpoint {
    Endpoint::from_shared(format!("http://{node}:{PORT}"))
        .expect("a host name is a valid URI authority")
        .connect_timeout(Duration::from_millis(300))
}

impl Service for LockService {
    type Model = LockModel;

    fn model(&self) -> LockModel {
        LockModel
    }

    async fn run_node(self: Arc<Self>, host: Host) {
        let number = u64::from(host.id().0);
        let acceptor = match self.bug {
            Some(InjectedBug::VolatileAcceptor) => Acceptor::default(),
            _ => self.disks.lock().unwrap().entry(number).or_default().clone(),
        };
        let others = host.nodes().into_iter().filter(|name| name != host.name());
        let peers = others.map(|name| grpc::channel(&host, endpoint(&name))).collect();
        let proposer = Proposer {
            node: number,
            acceptor,
            peers,
            bug: self.bug,
        };

        let listener = host.listen(PORT).expect("nothing else listens on this port");
        let routes = with_peer_check(routes(proposer));
        match self.server {
            Server::Simulated => grpc::serve(&host, listener, routes).await,
            Server::Tonic => serve_with_builder(listener, routes).await,
        }
    }

    async fn call(&self, client: &Host, call: CallRequest<'_, LockOp>) -> CallResult<ModelState> {
        let Ok(channel) = grpc::connect(client, endpoint(call.node)).await else {
            // No request has been sent yet, so the operation had no effect.
            return CallResult::refused();
        };
        let mut locks = LocksClient::new(channel);

        let request = |lock: u64, holder| Request {
            lock: lock.to_string(),
            holder,
            session: call.request_id.session,
            sequence: call.request_id.sequence,
        };
        let response = match *call.op {
            LockOp::Acquire { lock, holder } => locks.acquire(request(lock, holder)).await,
            LockOp::Release { lock, holder } => locks.release(request(lock, holder)).await,
            // An inspection ignores the holder.
            LockOp::Inspect { lock } => locks.inspect(request(lock, 0)).await,
        };

        match response.map(tonic::Response::into_inner) {
            Ok(LockStatus { holder, token }) => CallResult::Ok(ModelState { holder, token }),
            Err(status) if status.code() == Code::Aborted => CallResult::refused(),
            // The outcome is unknown even for `Unavailable`, because tonic also returns that status if the connection
            // breaks while the request is in flight.
            Err(_) => CallResult::Unknown,
        }
    }

    /// Nodes deduplicate requests by session and sequence number.
    fn is_idempotent(&self, _: &LockOp) -> bool {
        true
    }
}

impl SystemUnderTest for LockService {}

#[schism::test(scenario = "sims/locks.toml", seeds = 5, isolation = "thread")]
fn lock_has_one_holder() -> LockService {
    LockService::new(None)
}

/// Runs the lock service on tonic's own server. Pause faults do not affect that server's tasks, and each run needs its
/// own process.
#[schism::test(scenario = "sims/partition.toml", seeds = 2)]
fn lock_has_one_holder_with_tonic_server() -> LockService {
    LockService {
        server: Server::Tonic,
        ..LockService::new(None)
    }
}

#[schism::test(scenario = "sims/locks.toml", seeds = 20, isolation = "thread")]
#[ignore = "expected to fail"]
fn grants_without_quorum() -> LockService {
    LockService::new(Some(InjectedBug::GrantsWithoutQuorum))
}

#[schism::test(scenario = "sims/locks.toml", seeds = 20, isolation = "thread")]
#[ignore = "expected to fail"]
fn volatile_acceptor() -> LockService {
    LockService::new(Some(InjectedBug::VolatileAcceptor))
}

#[schism::test(scenario = "sims/locks.toml", seeds = 20, isolation = "thread")]
#[ignore = "expected to fail"]
fn release_ignores_holder() -> LockService {
    LockService::new(Some(InjectedBug::ReleaseIgnoresHolder))
}

#[test]
fn every_injected_bug_is_found() {
    for test in ["grants_without_quorum", "volatile_acceptor", "release_ignores_holder"] {
        let report = failing::failure(test);
        assert!(report.contains("linearizability"), "{report}");
    }
}
