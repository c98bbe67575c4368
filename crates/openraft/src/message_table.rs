//! Passes messages between nodes without serializing them.
//!
//! An application's commands need not implement serde's traits, or may need a particular format, and its snapshots can be
//! any value. The messages therefore stay in a table, and turmoil carries their numbers. [`Application::round_trip`] tests
//! the serialization separately.

use crate::application::{Application, SnapshotData};
use crate::checker::Difference;
use crate::run_state::RunState;
use openraft::OptionalSerde;
use openraft::type_config::alias::{NodeIdOf, SnapshotMetaOf};
use schism_openraft_node::debug_hash::debug_hash;
use schism_raft_network::transport::{Assembly, CallError, Request, RequestOf, Response, Rpc, Transport};
use schism_sim::host::Host;
use schism_sim::network::rpc_transport::RpcError;
use schism_trace::postcard_encoding::{decode, encode};
use schism_trace::{HostId, MessageKind};
use send_wrapper::SendWrapper;
use std::cell::RefCell;
use std::fmt::Debug;
use std::rc::Rc;
use std::time::Duration;

/// The messages of a run.
pub(crate) struct MessageTable<A: Application>(SendWrapper<Rc<Messages<A>>>);

struct Messages<A: Application> {
    run: Rc<RunState<A>>,
    requests: RefCell<Vec<RequestOf<TableTransport<A>>>>,
    responses: RefCell<Vec<Response<A::Config>>>,
    /// A snapshot cannot be copied, so it is removed when it is received.
    snapshots: RefCell<Vec<Option<SnapshotData<A>>>>,
}

impl<A: Application> Clone for MessageTable<A> {
    fn clone(&self) -> Self {
        MessageTable(self.0.clone())
    }
}

impl<A: Application> MessageTable<A> {
    pub(crate) fn new(run: Rc<RunState<A>>) -> MessageTable<A> {
        let messages = Messages {
            run,
            requests: RefCell::default(),
            responses: RefCell::default(),
            snapshots: RefCell::default(),
        };
        MessageTable(SendWrapper::new(Rc::new(messages)))
    }

    /// Returns the transport of the node on `host`.
    pub(crate) fn transport(&self, host: Host) -> TableTransport<A> {
        TableTransport {
            messages: self.clone(),
            host,
        }
    }

    /// Returns a copy of the request that `payload` stands for, because the network may deliver it again.
    pub(crate) fn request(&self, payload: &[u8]) -> Option<RequestOf<TableTransport<A>>> {
        look_up(&self.0.requests, payload)
    }

    /// Returns the payload that stands for `response`.
    pub(crate) fn insert_response(&self, response: Response<A::Config>) -> Vec<u8> {
        encode(&insert(&self.0.responses, response))
    }
}

/// The transport of one node.
pub(crate) struct TableTransport<A: Application> {
    messages: MessageTable<A>,
    host: Host,
}

impl<A: Application> Clone for TableTransport<A> {
    fn clone(&self) -> Self {
        self.messages.transport(self.host.clone())
    }
}

impl<A: Application> TableTransport<A> {
    fn round_trip_rpc(&self, rpc: &mut Rpc<A::Config, usize>) {
        match rpc {
            Rpc::Append(request) => self.round_trip(request),
            Rpc::Vote(request) | Rpc::PreVote(request) => self.round_trip(request),
            Rpc::Transfer(request) => self.round_trip(request),
            Rpc::Snapshot(vote, meta, _) => {
                self.round_trip(vote);
                self.round_trip(meta);
            }
        }
    }

    fn round_trip_response(&self, response: &mut Response<A::Config>) {
        match response {
            Response::Vote(response) => self.round_trip(response),
            Response::Snapshot(vote) => self.round_trip(vote),
            Response::Transfer(response) => self.round_trip(response),
            // These have types of the test's own network.
            Response::Append(_) | Response::ChunkReceived | Response::Id(_) | Response::Refused => {}
        }
    }

    /// Replaces `message` with the copy that the application decodes, or fails the run.
    fn round_trip<T: OptionalSerde + Debug + 'static>(&self, message: &mut T) {
        let run = &self.messages.0.run;
        let problem = match run.application.round_trip(message) {
            Ok(None) => return,
            Ok(Some(copy)) if debug_hash(&copy) == debug_hash(message) => {
                *message = copy;
                return;
            }
            Ok(Some(copy)) => format!("changed a message\n{}", Difference::new(&copy, message)),
            Err(error) => format!("failed: {error}\nmessage: {:.300}", format!("{message:?}")),
        };
        run.fail(self.host.scenario_time(), format!("`round_trip` {problem}"));
    }
}

impl<A: Application> Transport for TableTransport<A> {
    type Config = A::Config;
    type Address = HostId;
    type SnapshotData = SnapshotData<A>;
    /// The number of a whole snapshot in the table.
    type Chunk = usize;

    fn local_address(&self) -> HostId {
        self.host.id()
    }

    fn address(&self, id: &NodeIdOf<A::Config>) -> HostId {
        self.messages.0.run.members.host(id)
    }

    async fn call(
        &self,
        to: HostId,
        mut request: RequestOf<Self>,
        timeout: Duration,
    ) -> Result<Response<A::Config>, CallError> {
        let kind = match &request {
            Request::Raft { rpc, .. } => match rpc {
                Rpc::Append(_) => MessageKind::AppendEntries,
                Rpc::Vote(_) | Rpc::PreVote(_) => MessageKind::Vote,
                Rpc::Snapshot(..) => MessageKind::InstallSnapshot,
                Rpc::Transfer(_) => MessageKind::Other,
            },
            Request::Identify | Request::Probe => MessageKind::Other,
        };
        if let Request::Raft { rpc, .. } = &mut request {
            self.round_trip_rpc(rpc);
        }
        let payload = encode(&insert(&self.messages.0.requests, request));

        let payload = match self.host.transport().call(to, kind, payload, timeout, None).await {
            Ok(payload) => payload,
            Err(RpcError::NotSent) => return Err(CallError::NotSent),
            Err(RpcError::Deadline | RpcError::Broken) => return Err(CallError::NoResponse),
        };
        let mut response = look_up(&self.messages.0.responses, &payload).ok_or(CallError::NoResponse)?;
        self.round_trip_response(&mut response);
        Ok(response)
    }

    fn split_snapshot(&self, data: SnapshotData<A>) -> Vec<usize> {
        vec![insert(&self.messages.0.snapshots, Some(data))]
    }

    async fn assemble_snapshot(&self, _: &SnapshotMetaOf<A::Config>, number: usize) -> Assembly<SnapshotData<A>> {
        match self.messages.0.snapshots.borrow_mut()[number].take() {
            Some(data) => Assembly::Complete(data),
            None => Assembly::Failed,
        }
    }
}

/// Adds `message` to `table`, and returns its number.
fn insert<T>(table: &RefCell<Vec<T>>, message: T) -> usize {
    let mut table = table.borrow_mut();
    table.push(message);
    table.len() - 1
}

fn look_up<T: Clone>(table: &RefCell<Vec<T>>, payload: &[u8]) -> Option<T> {
    let number: usize = decode(payload)?;
    table.borrow().get(number).cloned()
}
