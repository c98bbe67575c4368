//! Fault injection for any `RaftNetwork`, for openraft applications that have their own network layer.
//!
//! Each RPC request and response is a message on the simulated network. The message incurs the link's latency, and
//! faults may drop, reorder, duplicate or hold it, or block it with a partition.
//!
//! The wrapped network is called at the time when a request arrives at its target. The wrapped network should therefore
//! pass the RPC directly to the target's `Raft`, as the in-process routers in tests and examples do. A network built on
//! [`crate::host::stream`] is already subject to these faults and needs no wrapper.
//!
//! Once sent, a message is delivered even if its sender has stopped waiting.

use super::type_config::host_id;
use crate::host::sim_state::{OutgoingMessage, SimState};
use crate::host::{Host, lock};
use crate::network::link_model::DeliveryPolicy;
use crate::network::sim_network::{MessageBody, MessageMeta};
use crate::trace::{DropReason, MessageId, MessageKind};
use openraft::error::{InstallSnapshotError, NetworkError, RPCError, RaftError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetwork, RaftNetworkFactory};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse, VoteRequest,
    VoteResponse,
};
use openraft::{OptionalSend, RaftTypeConfig};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// The delay before openraft retries an unreachable node.
const BACKOFF: Duration = Duration::from_millis(200);

/// A `RaftNetworkFactory` wrapper whose networks are subject to simulated faults.
pub struct FaultyNetworkFactory<F> {
    host: Host,
    inner: Arc<tokio::sync::Mutex<F>>,
}

impl<F> FaultyNetworkFactory<F> {
    /// Wraps `inner` so that its RPCs are sent from `host` over the simulated network.
    pub fn new(inner: F, host: Host) -> FaultyNetworkFactory<F> {
        FaultyNetworkFactory { host, inner: Arc::new(tokio::sync::Mutex::new(inner)) }
    }
}

impl<C: RaftTypeConfig<NodeId = u64>, F: RaftNetworkFactory<C>> RaftNetworkFactory<C> for FaultyNetworkFactory<F> {
    type Network = FaultyNetwork<C, F>;

    async fn new_client(&mut self, target: u64, node: &C::Node) -> FaultyNetwork<C, F> {
        let (host, factory) = (self.host.clone(), self.inner.clone());
        FaultyNetwork { host, target, node: node.clone(), factory, idle: Arc::default() }
    }
}

/// An RPC client for one peer, subject to simulated faults.
pub struct FaultyNetwork<C: RaftTypeConfig<NodeId = u64>, F: RaftNetworkFactory<C>> {
    host: Host,
    target: u64,
    node: C::Node,
    factory: Arc<tokio::sync::Mutex<F>>,
    /// A pool of idle wrapped networks. Calls overlap, and each call needs its own network.
    idle: Arc<Mutex<Vec<F::Network>>>,
}

impl<C: RaftTypeConfig<NodeId = u64>, F: RaftNetworkFactory<C>> Clone for FaultyNetwork<C, F> {
    fn clone(&self) -> Self {
        FaultyNetwork {
            host: self.host.clone(),
            target: self.target,
            node: self.node.clone(),
            factory: self.factory.clone(),
            idle: self.idle.clone(),
        }
    }
}

type RpcResult<C, T, E> = Result<T, RPCError<u64, <C as RaftTypeConfig>::Node, E>>;
/// A call on the wrapped network. Returns the network together with the response.
type RpcCall<C, N, Q, T, E> = fn(N, Q, RPCOption) -> Pin<Box<dyn Future<Output = (N, RpcResult<C, T, E>)>>>;

#[derive(Debug, thiserror::Error)]
#[error("no response before the deadline")]
struct TimedOut;

/// The peer's host reported that no process is listening.
#[derive(Debug, thiserror::Error)]
#[error("the peer's process is down")]
struct ConnectionRefused;

/// The outcome for one copy of a message.
enum Arrival {
    Delivered,
    /// The receiver's process is down.
    Refused,
}

/// Notifies the waiting task each time a copy of its message arrives.
struct ArrivalNotifier(mpsc::UnboundedSender<Arrival>);

impl MessageBody for ArrivalNotifier {
    fn on_delivery(self: Arc<Self>, host: &Host, meta: &MessageMeta) {
        let sim_state = host.sim_state();
        let arrival = if sim_state.is_down(meta.to) {
            sim_state.recorder().record(meta.from, meta.drop_event(DropReason::Crash));
            Arrival::Refused
        } else {
            sim_state.recorder().record(meta.to, meta.deliver_event());
            Arrival::Delivered
        };
        // The receiver may have been dropped.
        let _ = self.0.send(arrival);
    }

    fn on_loss(&self, reason: DropReason) {
        if reason == DropReason::Crash {
            let _ = self.0.send(Arrival::Refused);
        }
    }
}

/// Sends a message. Returns the message's ID and a channel. The channel yields each copy of the message that arrives,
/// and closes after the last one.
fn send(
    sim_state: &SimState,
    outgoing: OutgoingMessage<'_>,
    policy: DeliveryPolicy,
) -> (MessageId, mpsc::UnboundedReceiver<Arrival>) {
    let sent = sim_state.record_send(outgoing);
    let message = sent.meta.message;
    let (notifier, arrivals) = mpsc::unbounded_channel();
    sim_state.transmit(sent, policy, Arc::new(ArrivalNotifier(notifier)));
    (message, arrivals)
}

impl<C: RaftTypeConfig<NodeId = u64>, F: RaftNetworkFactory<C>> FaultyNetwork<C, F> {
    async fn send_rpc<Q, T, E>(
        &self,
        kind: MessageKind,
        request: Q,
        option: RPCOption,
        call: RpcCall<C, F::Network, Q, T, E>,
    ) -> RpcResult<C, T, E>
    where
        Q: Serialize + DeserializeOwned + OptionalSend + 'static,
        T: OptionalSend + 'static,
        E: std::error::Error + OptionalSend + 'static,
    {
        let bytes = postcard::to_stdvec(&request).map_err(|error| RPCError::Network(NetworkError::new(&error)))?;
        let (from, to) = (self.host.id(), host_id(self.target));
        let outgoing = OutgoingMessage { from, to, class: kind, cause: None, payload: &bytes, attempt_number: None };
        // The wrapped network is called on the sender's host, so that host must be notified when the request arrives.
        let (message, mut arrivals) = send(self.host.sim_state(), outgoing, DeliveryPolicy::AwaitedDatagram);
        let (response, received) = oneshot::channel();
        // Only the first response counts, as in any network that numbers its requests.
        let response = Arc::new(Mutex::new(Some(response)));
        let (this, ttl) = (self.clone(), option.soft_ttl());
        self.host.spawn(async move {
            while let Some(arrival) = arrivals.recv().await {
                let (this, response) = (this.clone(), response.clone());
                let (bytes, option) = (bytes.clone(), option.clone());
                let host = this.host.clone();
                host.spawn(async move {
                    let result = match arrival {
                        Arrival::Refused => Err(RPCError::Unreachable(Unreachable::new(&ConnectionRefused))),
                        Arrival::Delivered => {
                            let copy = postcard::from_bytes(&bytes).expect("an encoded request should decode");
                            let result = this.call(copy, option, call).await;
                            if !this.send_response(kind.reply(), message).await {
                                return;
                            }
                            result
                        }
                    };
                    if let Some(response) = lock(&response).take() {
                        // The receiver may have been dropped.
                        let _ = response.send(result);
                    }
                });
            }
        });
        // A lost message is observable only as a timeout.
        let received = async {
            match received.await {
                Ok(result) => result,
                Err(_) => std::future::pending().await,
            }
        };
        match tokio::time::timeout(ttl, received).await {
            Ok(result) => result,
            Err(_) => Err(RPCError::Network(NetworkError::new(&TimedOut))),
        }
    }

    /// Sends the peer's response and waits for it. Returns `true` if it was delivered.
    async fn send_response(&self, class: MessageKind, cause: MessageId) -> bool {
        let (from, to) = (host_id(self.target), self.host.id());
        let outgoing = OutgoingMessage { from, to, class, cause: Some(cause), payload: &[], attempt_number: None };
        // The caller accepts only one response, so the first copy is enough.
        let (_, mut arrivals) = send(self.host.sim_state(), outgoing, DeliveryPolicy::Datagram);
        matches!(arrivals.recv().await, Some(Arrival::Delivered))
    }

    async fn call<Q, T, E>(
        &self,
        request: Q,
        option: RPCOption,
        call: RpcCall<C, F::Network, Q, T, E>,
    ) -> RpcResult<C, T, E>
    where
        E: std::error::Error,
    {
        let idle = lock(&self.idle).pop();
        let network = match idle {
            Some(network) => network,
            None => self.factory.lock().await.new_client(self.target, &self.node).await,
        };
        let (network, result) = call(network, request, option).await;
        lock(&self.idle).push(network);
        result
    }
}

impl<C: RaftTypeConfig<NodeId = u64>, F: RaftNetworkFactory<C>> RaftNetwork<C> for FaultyNetwork<C, F> {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<C>,
        option: RPCOption,
    ) -> RpcResult<C, AppendEntriesResponse<u64>, RaftError<u64>> {
        let call: RpcCall<C, F::Network, _, _, _> = |mut network, request, option| {
            Box::pin(async move {
                let response = network.append_entries(request, option).await;
                (network, response)
            })
        };
        self.send_rpc(MessageKind::AppendEntries, request, option, call).await
    }

    async fn install_snapshot(
        &mut self,
        request: InstallSnapshotRequest<C>,
        option: RPCOption,
    ) -> RpcResult<C, InstallSnapshotResponse<u64>, RaftError<u64, InstallSnapshotError>> {
        let call: RpcCall<C, F::Network, _, _, _> = |mut network, request, option| {
            Box::pin(async move {
                let response = network.install_snapshot(request, option).await;
                (network, response)
            })
        };
        self.send_rpc(MessageKind::InstallSnapshot, request, option, call).await
    }

    async fn vote(
        &mut self,
        request: VoteRequest<u64>,
        option: RPCOption,
    ) -> RpcResult<C, VoteResponse<u64>, RaftError<u64>> {
        let call: RpcCall<C, F::Network, _, _, _> = |mut network, request, option| {
            Box::pin(async move {
                let response = network.vote(request, option).await;
                (network, response)
            })
        };
        self.send_rpc(MessageKind::Vote, request, option, call).await
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(std::iter::repeat(BACKOFF))
    }
}
