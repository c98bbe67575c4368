//! A real machine, as the stores see it.

use crate::peers::client::Peers;
use schism_kv::host::{CommitStep, Event, Host, NodeNumber, RpcError, RpcKind};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::time::Instant;

/// The host of the node that this process runs.
#[derive(Clone)]
pub(crate) struct Machine {
    peers: Arc<Peers>,
    started: Instant,
}

impl Machine {
    pub(crate) fn new(peers: Arc<Peers>) -> Machine {
        Machine {
            peers,
            started: Instant::now(),
        }
    }
}

impl Host for Machine {
    type Runtime = openraft_rt_tokio::TokioRuntime;

    fn number(&self) -> NodeNumber {
        self.peers.identity().node
    }

    fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        tokio::task::spawn_local(task);
    }

    fn monotonic_time(&self) -> Duration {
        self.started.elapsed()
    }

    fn wall_time(&self) -> Duration {
        SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
    }

    async fn sleep(&self, duration: Duration) {
        tokio::time::sleep(duration).await;
    }

    fn random(&self) -> u64 {
        rand::random()
    }

    async fn call(
        &self,
        to: NodeNumber,
        kind: RpcKind,
        request: Vec<u8>,
        timeout: Duration,
    ) -> Result<Vec<u8>, RpcError> {
        let response = self.peers.call(to, request, timeout).await;
        if let Err(error) = &response {
            tracing::debug!("{kind:?} to {to} has failed: {error}");
        }
        response
    }

    async fn run_on_disk<T: Send + 'static>(&self, _: CommitStep, work: impl FnOnce() -> T + Send + 'static) -> T {
        match tokio::task::spawn_blocking(work).await {
            Ok(result) => result,
            // The process is ending.
            Err(_) => std::future::pending().await,
        }
    }

    fn report(&self, event: Event<'_>) {
        match event {
            Event::RoleChanged { term, is_primary, .. } => {
                let role = if is_primary { "the primary" } else { "a backup" };
                tracing::info!("{} is {role} in term {term}", self.number());
            }
            _ => tracing::debug!("{event:?}"),
        }
    }
}
