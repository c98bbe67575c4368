//! Clients of other people's stores: what they speak, over real TCP connections.
//!
//! A [`Store`] is one protocol. The clients of the testbed ([`schism::clients`]) follow their scripts and write the
//! history; a store sends one operation at a time, and says what it knows of the outcome.

mod adapter;
mod etcd;
mod locks;
mod redis;

use super::namespace::Networks;
use super::subject::Protocol;
use crate::error::RealError;
use locks::{Lease, Locks};
use schism::fault::fold::Topology;
use schism::host::Host;
use schism::host::fabric::Fabric;
use schism::kv::{Op, Response};
use schism::systems::protocol::Reply;
use schism::systems::{Answering, Attempt, Attempted, Cluster, Process};
use schism::trace::{HostId, Role};
use std::cell::Cell;
use std::future::Future;
use std::io;
use std::path::Path;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A future of the thread on which all clients live.
pub(crate) type Local<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// An operation to be sent.
pub(crate) struct Asking {
    /// The client, numbered across sites.
    pub by: u32,
    /// The host on which it lives.
    pub client: HostId,
    /// The node that it prefers.
    pub node: HostId,
    /// What it asks for.
    pub op: Op,
    /// How long the client waits.
    pub timeout: Duration,
    /// Whether the operation may have reached a node: set before the first byte of it is written.
    pub is_sent: Cell<bool>,
}

/// An operation that took effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Done {
    /// What it returned.
    pub outcome: Response,
    /// The node that answered.
    pub by: HostId,
    /// The term that the node named; 0 if it named none.
    pub term: u64,
}

/// Why there is no answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trouble {
    /// The operation has not taken effect and will not.
    Refused,
    /// It may have.
    Unknown,
}

/// What a node says of itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct View {
    /// Its role.
    pub role: Role,
    /// The term or epoch in which it has it; 0 if it names none.
    pub term: u64,
    /// Whether it knows all the others, so that the run may begin.
    pub is_ready: bool,
}

/// A protocol between clients and the nodes of a store.
pub(crate) trait Store {
    /// Sends one operation and waits for the answer. The caller sets the deadline, by dropping the future.
    fn perform<'a>(&'a self, asking: &'a Asking) -> Local<'a, Result<Done, Trouble>>;

    /// Asks a node, from its own host, what it is.
    fn look<'a>(&'a self, node: HostId) -> Local<'a, io::Result<View>>;

    /// Opens a lock session of this length from a client host to a node, and also returns until when it is valid.
    fn open(&self, _from: HostId, _to: HostId, _length: Duration) -> Local<'_, io::Result<(Box<dyn Lease>, Instant)>> {
        Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
    }

    /// Returns an error if the client itself has failed. The run then has no verdict.
    fn check(&self) -> Result<(), RealError> {
        Ok(())
    }

    /// Verifies at the end of a run that the client itself still works.
    fn finish(&self) -> Local<'_, Result<(), RealError>> {
        Box::pin(async { Ok(()) })
    }
}

/// Starts the client of a protocol. Adapters get the `directory` for their files, and the clients' attempt timeout.
pub(crate) async fn start(
    protocol: &Protocol,
    topology: &Topology,
    networks: &Arc<Networks>,
    directory: &Path,
    timeout_ms: u64,
) -> Result<Rc<dyn Store>, RealError> {
    Ok(match *protocol {
        Protocol::Etcd { port, local_reads, .. } => Rc::new(etcd::Etcd::new(networks.clone(), port, local_reads)),
        Protocol::Redis { port, sentinel } => {
            Rc::new(redis::Redis::new(networks.clone(), port, sentinel, topology.nodes))
        }
        Protocol::Adapter(ref config) => {
            Rc::new(adapter::Adapters::start(config, topology, networks, directory, timeout_ms).await?)
        }
    })
}

/// A store whose nodes are other people's processes, as its clients see it.
pub(crate) struct Foreign {
    store: Rc<dyn Store>,
    locks: Option<Locks>,
}

impl Foreign {
    /// With a `lock_session`, clients contend for a lock instead of reading and writing keys.
    pub(crate) fn new(store: Rc<dyn Store>, fabric: &Arc<Fabric>, lock_session: Option<Duration>) -> Foreign {
        let locks = lock_session.map(|session| Locks::new(store.clone(), fabric.clone(), session));
        Foreign { store, locks }
    }
}

impl Cluster for Foreign {
    fn process(&self, _host: Host) -> Process {
        unreachable!("its nodes are processes of the operating system")
    }

    fn attempt<'a>(&'a self, attempt: Attempt<'a>) -> Answering<'a> {
        Box::pin(async move {
            let Attempt { client, node, command, by, timeout, .. } = attempt;
            let asking = Asking { by, client: client.id(), node, op: command.op, timeout, is_sent: Cell::new(false) };
            let performed = match &self.locks {
                Some(locks) => Box::pin(locks.perform(&asking)),
                None => self.store.perform(&asking),
            };
            let reply = match tokio::time::timeout(timeout, performed).await {
                Ok(Ok(Done { outcome, by, term })) => Reply::Ok { outcome, acknowledged_by: by, term },
                Ok(Err(Trouble::Unknown)) => Reply::Unknown,
                Ok(Err(Trouble::Refused)) => Reply::Refused { hint: None },
                Err(_) if asking.is_sent.get() => Reply::Unknown,
                Err(_) => Reply::Refused { hint: None },
            };
            Attempted::from(reply)
        })
    }

    /// A store that knows no command twice would execute it twice.
    fn may_repeat(&self, _operation: u32) -> bool {
        false
    }
}
