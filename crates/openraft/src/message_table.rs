//! Passes messages between nodes without serializing them.
//!
//! An application's commands need not implement serde's traits, or may need a particular format, and its snapshots can be
//! any handle. The messages therefore stay in a table, and turmoil carries their numbers.

use crate::application::{Application, SnapshotData};
use crate::disk::Disk;
use crate::run_state::RunState;
use openraft::type_config::alias::{NodeIdOf, NodeOf};
use schism_openraft_node::network::{NetworkAdapter, Request, RequestOf, Response};
use schism_sim::host::current_host;
use schism_trace::postcard_encoding::{decode, encode};
use schism_trace::{HostId, MessageKind};
use send_wrapper::SendWrapper;
use std::cell::RefCell;
use std::rc::Rc;

/// The messages of a run.
pub(crate) struct MessageTable<A: Application>(SendWrapper<Rc<Messages<A>>>);

struct Messages<A: Application> {
    run: Rc<RunState<A>>,
    /// A snapshot is removed when it is received.
    requests: RefCell<Vec<Option<AddressedRequest<A>>>>,
    responses: RefCell<Vec<Response<A::Config>>>,
    ids: RefCell<Vec<NodeIdOf<A::Config>>>,
}

type AddressedRequest<A> = (NodeIdOf<<A as Application>::Config>, RequestOf<MessageTable<A>>);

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
            ids: RefCell::default(),
        };
        MessageTable(SendWrapper::new(Rc::new(messages)))
    }

    /// Returns a copy of a request, because the network may deliver it again. A snapshot cannot be copied.
    fn receive(&self, number: usize) -> Option<AddressedRequest<A>> {
        let mut requests = self.0.requests.borrow_mut();
        let (recipient, request) = requests[number].as_ref()?;

        let copy = match request {
            Request::Append(request) => Request::Append(request.clone()),
            Request::Vote(request) => Request::Vote(request.clone()),
            Request::PreVote(request) => Request::PreVote(request.clone()),
            Request::Transfer(request) => Request::Transfer(request.clone()),
            Request::Snapshot(..) => return requests[number].take(),
        };
        Some((recipient.clone(), copy))
    }
}

impl<A: Application> NetworkAdapter for MessageTable<A> {
    type Config = A::Config;
    type SnapshotData = SnapshotData<A>;

    fn host(&self, id: &NodeIdOf<A::Config>) -> HostId {
        self.0.run.members.host(id)
    }

    fn node(&self, id: &NodeIdOf<A::Config>) -> NodeOf<A::Config> {
        self.0.run.members.node(id)
    }

    fn encode_request(&self, recipient: &NodeIdOf<A::Config>, request: RequestOf<Self>) -> Vec<u8> {
        insert(&self.0.requests, Some((recipient.clone(), request)))
    }

    async fn decode_request(&self, _kind: MessageKind, payload: &[u8]) -> Option<AddressedRequest<A>> {
        let (recipient, request) = self.receive(decode(payload)?)?;
        let Request::Snapshot(vote, mut snapshot) = request else {
            return Some((recipient, request));
        };

        let disk = Disk::new(&current_host());
        let received = self.0.run.application.receive_snapshot(&disk, snapshot.snapshot).await;
        snapshot.snapshot = received
            .inspect_err(|error| tracing::warn!("`receive_snapshot` has failed: {error}"))
            .ok()?;
        Some((recipient, Request::Snapshot(vote, snapshot)))
    }

    fn encode_response(&self, response: Response<A::Config>) -> Vec<u8> {
        insert(&self.0.responses, response)
    }

    fn decode_response(&self, _kind: MessageKind, payload: &[u8]) -> Option<Response<A::Config>> {
        look_up(&self.0.responses, payload)
    }

    fn encode_id(&self, id: &NodeIdOf<A::Config>) -> Vec<u8> {
        insert(&self.0.ids, id.clone())
    }

    fn decode_id(&self, payload: &[u8]) -> Option<NodeIdOf<A::Config>> {
        look_up(&self.0.ids, payload)
    }
}

/// Adds `message` to `table`, and returns its encoded number.
fn insert<T>(table: &RefCell<Vec<T>>, message: T) -> Vec<u8> {
    let mut table = table.borrow_mut();
    let number = table.len();
    table.push(message);
    encode(&number)
}

fn look_up<T: Clone>(table: &RefCell<Vec<T>>, payload: &[u8]) -> Option<T> {
    let number: usize = decode(payload)?;
    table.borrow().get(number).cloned()
}
