//! A node: the task that drives raft-rs, and its request handlers.

use super::RaftRsNodeConfig;
use super::driver::RaftRsDriver;
use super::peer_mailbox::Mailbox;
use super::pending_requests::{PendingRequest, ResponseSender};
use schism_faults::effect::ElectionFault;
use schism_kv::simulation::node_supervisor;
use schism_run::systems::MembershipChange;
use schism_run::systems::client_protocol::ClientRequest;
use schism_sim::host::Host;
use schism_sim::network::rpc_transport::RpcRequest;
use schism_trace::MessageKind;
use schism_trace::postcard_encoding::decode;
use std::cell::{Cell, RefCell};
use std::io;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::{Notify, oneshot};

enum QueuedRequest {
    Command(PendingRequest),
    Members(MembershipChange, ResponseSender),
    Election(ElectionFault),
}

/// One process of a node. It queues input for raft-rs, and processes it in a single task.
pub(crate) struct RaftRsNode {
    host: Host,
    tick: Duration,
    mailbox: Rc<Mailbox>,
    requests: RefCell<Vec<QueuedRequest>>,
    is_tick_due: Cell<bool>,
    failure: Notify,
    /// The driver, until the task that runs it takes it.
    driver: RefCell<Option<RaftRsDriver>>,
}

impl RaftRsNode {
    /// Creates a node that runs `driver`.
    pub(crate) fn new(host: &Host, config: &RaftRsNodeConfig, driver: RaftRsDriver) -> Rc<RaftRsNode> {
        Rc::new(RaftRsNode {
            host: host.clone(),
            tick: config.tick,
            mailbox: Mailbox::new(host.clone(), config.call_timeout),
            requests: RefCell::default(),
            is_tick_due: Cell::new(false),
            failure: Notify::new(),
            driver: RefCell::new(Some(driver)),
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

    /// Drives raft-rs until the disk fails.
    async fn drive(self: Rc<Self>) {
        let mut driver = self.driver.take().expect("only one task should drive raft-rs");
        loop {
            self.mailbox.wait_for_work().await;
            if let Err(error) = self.process_batch(&mut driver).await {
                tracing::error!("{:?} is stopping: {error}", self.host);
                self.mailbox.close();
                self.failure.notify_one();
                return;
            }
        }
    }

    /// Feeds all queued input to raft-rs and processes its output.
    async fn process_batch(&self, driver: &mut RaftRsDriver) -> io::Result<()> {
        let (inputs, mut batch) = self.mailbox.take_batch();
        for input in inputs {
            driver.handle_input(input);
        }
        if self.is_tick_due.take() {
            driver.tick();
        }
        for queued in self.requests.take() {
            match queued {
                QueuedRequest::Command(request) => driver.handle_request(request),
                QueuedRequest::Members(change, reply_to) => driver.change_members(change, reply_to),
                QueuedRequest::Election(fault) => driver.apply_election_fault(fault),
            }
        }

        driver.process_ready(&self.mailbox, &mut batch).await?;
        batch.reply(&self.host);
        driver.respond_to_clients();
        Ok(())
    }
}

impl node_supervisor::SupervisedNode for RaftRsNode {
    const HAS_ELECTION_FAULTS: bool = true;

    async fn apply_election_fault(&self, fault: ElectionFault) {
        self.requests.borrow_mut().push(QueuedRequest::Election(fault));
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
                QueuedRequest::Command(PendingRequest { command, reply_to })
            }
            MessageKind::Members => QueuedRequest::Members(decode(&incoming.payload)?, reply_to),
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
