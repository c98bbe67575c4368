//! The engine-independent node: the task that drives the engine, and its request handlers.

use super::peer_mailbox::{Mailbox, NetworkInput, ResponseBatch};
use super::pending_requests::{PendingRequest, ResponseSender};
use schism_core::fault::effect::ElectionFault;
use schism_core::host::Host;
use schism_core::network::rpc_transport::RpcRequest;
use schism_core::systems::client_protocol::ClientRequest;
use schism_core::systems::wire_codec::{decode, encode};
use schism_core::systems::{MembershipChange, ReconfigureResult};
use schism_core::trace::MessageKind;
use schism_kv::storage::node_supervisor;
use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::{Notify, oneshot};

/// A consensus engine driven by a node's event loop.
pub(crate) trait EngineDriver: 'static {
    /// Whether the engine implements [`EngineDriver::apply_election_fault`].
    const HAS_ELECTION_FAULTS: bool = false;

    /// Starts an election or a leadership transfer.
    fn apply_election_fault(&mut self, _fault: ElectionFault) {}

    /// Handles a message from a peer or the completion of a call.
    fn handle_input(&mut self, input: NetworkInput);

    /// Advances the engine's clock by one tick.
    fn tick(&mut self);

    /// Handles a client request.
    fn handle_request(&mut self, request: PendingRequest);

    /// Handles a request to change the members. The default implementation rejects it.
    fn change_members(&mut self, _change: MembershipChange, reply_to: ResponseSender) {
        // The administrator may have stopped waiting.
        let _ = reply_to.send(encode(&ReconfigureResult::Refused { hint: None }));
    }

    /// Persists, sends and applies everything that results from the inputs so far.
    ///
    /// # Errors
    /// Returns an error if a disk operation fails. The process must then exit.
    fn process_ready(
        &mut self,
        mailbox: &Rc<Mailbox>,
        batch: &mut ResponseBatch,
    ) -> impl Future<Output = io::Result<()>>;

    /// Responds to the clients whose requests have completed.
    fn respond_to_clients(&mut self);
}

enum EngineRequest {
    Command(PendingRequest),
    Members(MembershipChange, ResponseSender),
    Election(ElectionFault),
}

/// One process of a node. It queues input for the engine and drives the engine from a single task.
pub(crate) struct EngineNode<E> {
    host: Host,
    tick: Duration,
    mailbox: Rc<Mailbox>,
    requests: RefCell<Vec<EngineRequest>>,
    is_tick_due: Cell<bool>,
    failure: Notify,
    /// The engine, until the driver task takes it.
    engine: RefCell<Option<E>>,
}

impl<E: EngineDriver> EngineNode<E> {
    /// Creates a node that drives `engine`. `call_timeout` is the timeout for outgoing calls.
    pub(crate) fn new(host: &Host, tick: Duration, call_timeout: Duration, engine: E) -> Rc<EngineNode<E>> {
        Rc::new(EngineNode {
            host: host.clone(),
            tick,
            mailbox: Mailbox::new(host.clone(), call_timeout),
            requests: RefCell::default(),
            is_tick_due: Cell::new(false),
            failure: Notify::new(),
            engine: RefCell::new(Some(engine)),
        })
    }

    /// Generates ticks. While the node waits for its disk, one tick stays pending and the rest are dropped.
    async fn run_ticker(self: Rc<Self>) {
        while !self.mailbox.is_closed() {
            self.host.sleep(self.tick).await;
            self.is_tick_due.set(true);
            self.mailbox.wake();
        }
    }

    /// Drives the engine until the disk fails.
    async fn drive(self: Rc<Self>) {
        let mut engine = self.engine.take().expect("only one task should drive the engine");
        loop {
            self.mailbox.wait_for_work().await;
            if let Err(error) = self.process_batch(&mut engine).await {
                tracing::error!("{:?} is stopping: {error}", self.host);
                self.mailbox.close();
                self.failure.notify_one();
                return;
            }
        }
    }

    /// Feeds all queued input to the engine and processes its output.
    async fn process_batch(&self, engine: &mut E) -> io::Result<()> {
        let (inputs, mut batch) = self.mailbox.take_batch();
        for input in inputs {
            engine.handle_input(input);
        }
        if self.is_tick_due.take() {
            engine.tick();
        }
        for queued in self.requests.take() {
            match queued {
                EngineRequest::Command(request) => engine.handle_request(request),
                EngineRequest::Members(change, reply_to) => engine.change_members(change, reply_to),
                EngineRequest::Election(fault) => engine.apply_election_fault(fault),
            }
        }

        engine.process_ready(&self.mailbox, &mut batch).await?;
        batch.reply(&self.host);
        engine.respond_to_clients();
        Ok(())
    }
}

impl<E: EngineDriver> node_supervisor::SupervisedNode for EngineNode<E> {
    const HAS_ELECTION_FAULTS: bool = E::HAS_ELECTION_FAULTS;

    async fn apply_election_fault(&self, fault: ElectionFault) {
        self.requests.borrow_mut().push(EngineRequest::Election(fault));
        self.mailbox.wake();
    }

    fn spawn_tasks(self: &Rc<Self>) {
        self.host.spawn(self.clone().run_ticker());
        self.host.spawn(self.clone().drive());
    }

    async fn handle(self: Rc<Self>, incoming: RpcRequest) -> Option<Vec<u8>> {
        let (reply_to, response) = oneshot::channel();
        let request = match incoming.kind {
            MessageKind::Request => {
                let ClientRequest { command } = decode(&incoming.payload)?;
                EngineRequest::Command(PendingRequest { command, reply_to })
            }
            MessageKind::Members => EngineRequest::Members(decode(&incoming.payload)?, reply_to),
            _ => return self.mailbox.receive(incoming).await,
        };
        if self.mailbox.is_closed() {
            return None;
        }

        self.requests.borrow_mut().push(request);
        self.mailbox.wake();
        response.await.ok()
    }

    async fn wait_for_storage_failure(&self) {
        self.failure.notified().await;
    }
}
