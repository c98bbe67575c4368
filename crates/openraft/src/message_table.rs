//! Passes messages between nodes without serializing them.
//!
//! An application's commands need not implement serde's traits, or may need a particular format, and its snapshots can be
//! any handle. The messages therefore stay in a table, and turmoil carries their numbers.

use crate::application::{Application, SnapshotData};
use crate::disk::Disk;
use crate::run_state::RunState;
use openraft::type_config::alias::{NodeIdOf, SnapshotMetaOf};
use schism_raft_network::transport::{Assembly, CallError, Request, RequestOf, Response, Rpc, Transport};
use schism_sim::host::Host;
use schism_sim::network::rpc_transport::RpcError;
use schism_trace::postcard_encoding::{decode, encode};
use schism_trace::{HostId, MessageKind};
use send_wrapper::SendWrapper;
use std::cell::RefCell;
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
        request: RequestOf<Self>,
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
        let payload = encode(&insert(&self.messages.0.requests, request));

        match self.host.transport().call(to, kind, payload, timeout, None).await {
            Ok(payload) => look_up(&self.messages.0.responses, &payload).ok_or(CallError::NoResponse),
            Err(RpcError::NotSent) => Err(CallError::NotSent),
            Err(RpcError::Deadline | RpcError::Broken) => Err(CallError::NoResponse),
        }
    }

    fn split_snapshot(&self, data: SnapshotData<A>) -> Vec<usize> {
        vec![insert(&self.messages.0.snapshots, Some(data))]
    }

    async fn assemble_snapshot(&self, _: &SnapshotMetaOf<A::Config>, number: usize) -> Assembly<SnapshotData<A>> {
        let Some(data) = self.messages.0.snapshots.borrow_mut()[number].take() else {
            return Assembly::Failed;
        };

        let application = &self.messages.0.run.application;
        match application.receive_snapshot(&Disk::new(&self.host), data).await {
            Ok(data) => Assembly::Complete(data),
            Err(error) => {
                tracing::warn!("`receive_snapshot` has failed: {error}");
                Assembly::Failed
            }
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
