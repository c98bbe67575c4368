//! A supervisor for a node that keeps its data on disk. It starts the node from the on-disk state and restarts it after
//! a storage failure.

use crate::storage::journal::OpenError;
use schism_faults::effect::ElectionFault;
use schism_sim::executor::host_task::RESTART_DELAY;
use schism_sim::host::Host;
use schism_sim::network::rpc_transport::RpcRequest;
use schism_trace::EventKind;
use std::cell::RefCell;
use std::error::Error;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;

/// A node that runs under [`supervise`].
pub trait SupervisedNode: 'static {
    /// Whether the node implements [`SupervisedNode::apply_election_fault`].
    const HAS_ELECTION_FAULTS: bool = false;

    /// Starts an election or a leadership transfer.
    fn apply_election_fault(&self, _fault: ElectionFault) -> impl Future<Output = ()> {
        std::future::ready(())
    }

    /// Spawns the node's background tasks.
    fn spawn_tasks(self: &Rc<Self>) {}

    /// Handles a message and returns the response, or `None` to send no response.
    fn handle(self: Rc<Self>, incoming: RpcRequest) -> impl Future<Output = Option<Vec<u8>>>;

    /// Completes when the node must stop because its storage has failed. The node is responsible for stopping its own
    /// tasks.
    fn wait_for_storage_failure(&self) -> impl Future<Output = ()>;

    /// Waits for the node's tasks to exit. Called after the node has stopped receiving messages. The default
    /// implementation returns immediately.
    fn shutdown(&self) -> impl Future<Output = ()> {
        std::future::ready(())
    }
}

/// Runs a node until its process crashes, restarting it after each storage failure.
///
/// # Panics
/// The server task panics if the node's port is already in use.
pub async fn supervise<N, E>(host: Host, start: impl AsyncFn(&Host) -> Result<Rc<N>, E>)
where
    N: SupervisedNode,
    E: Into<Box<dyn Error>>,
{
    let current: Rc<RefCell<Option<Rc<N>>>> = Rc::default();
    spawn_server(&host, current.clone());

    loop {
        match start(&host).await {
            Ok(node) => {
                *current.borrow_mut() = Some(node.clone());
                node.spawn_tasks();

                tokio::select! {
                    biased;
                    () = node.wait_for_storage_failure() => {}
                    never = forward_election_faults(&host, &*node), if N::HAS_ELECTION_FAULTS => never,
                }

                *current.borrow_mut() = None;
                node.shutdown().await;
            }
            Err(error) => {
                let error: Box<dyn Error> = error.into();
                tracing::error!("{host:?} failed to start: {error}");
                if let Some(OpenError::Corrupt { .. }) = error.downcast_ref() {
                    host.report_corrupt_data();
                }
                host.record_exit(error);
            }
        }

        host.record(EventKind::Crash);
        // Leftover tasks still hold a disk handle and must no longer write through it.
        host.detach_disk();

        // As for any other restart, the delay is true time.
        tokio::time::sleep(RESTART_DELAY).await;
        host.record(EventKind::Start);
    }
}

/// Passes each request to the `current` node. While there is none, requests get no response.
fn spawn_server<N: SupervisedNode>(host: &Host, current: Rc<RefCell<Option<Rc<N>>>>) {
    let handler = Rc::new(move |incoming: RpcRequest| {
        let node = current.borrow().clone();
        let response: Pin<Box<dyn Future<Output = Option<Vec<u8>>>>> =
            Box::pin(async move { node?.handle(incoming).await });
        response
    });

    let server_host = host.clone();
    host.spawn(async move {
        server_host
            .serve(handler)
            .await
            .expect("the node's port should be free")
    });
}

/// Passes each election fault to `node`.
async fn forward_election_faults(host: &Host, node: &impl SupervisedNode) -> ! {
    let mut faults = host.election_faults();
    while let Some(fault) = faults.recv().await {
        node.apply_election_fault(fault).await;
    }
    std::future::pending().await
}
