//! A simulated machine, as the stores see it.

use super::durability_probe::{DurabilityProbe, ProbedState};
use super::runtime::SimRuntime;
use super::{message_fields, protocol};
use crate::host::{self, CommitStep, EntryId, Event, NodeNumber, RpcError, RpcKind};
use crate::storage::journal::OpenError;
use crate::storage::{Disk, Storage};
use schism_sim::disk::block_device::BlockDevice;
use schism_sim::host::Host;
use schism_sim::network::rpc_transport;
use schism_trace::{EventKind, HostId, KeyScope, LogPosition, MessageKind, Role};
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

impl From<HostId> for NodeNumber {
    fn from(host: HostId) -> NodeNumber {
        NodeNumber(host.0)
    }
}

impl From<NodeNumber> for HostId {
    fn from(number: NodeNumber) -> HostId {
        HostId(number.0)
    }
}

impl From<EntryId> for LogPosition {
    fn from(entry: EntryId) -> LogPosition {
        LogPosition {
            term: entry.term,
            leader: entry.leader.into(),
            index: entry.index,
        }
    }
}

/// The host of one simulated process.
#[derive(Clone)]
pub struct SimHost {
    host: Host,
    /// Whether a sync takes the latency of the host's disk.
    has_disk_latency: bool,
    probe: Arc<OnceLock<DurabilityProbe>>,
}

impl SimHost {
    /// Creates the host of a process that stores its data on [`Host::disk`].
    pub fn new(host: Host) -> SimHost {
        SimHost {
            host,
            has_disk_latency: true,
            probe: Arc::default(),
        }
    }

    /// Creates the host of a process whose disk is a [`MemoryDevice`](schism_sim::disk::block_device::MemoryDevice).
    pub fn without_disk_latency(host: Host) -> SimHost {
        SimHost {
            has_disk_latency: false,
            ..SimHost::new(host)
        }
    }

    /// Opens the storage on this host's disk, and probes the disk at its commits. See [`Storage::open`].
    ///
    /// # Errors
    /// Returns an error if the storage cannot be opened.
    ///
    /// # Panics
    /// Panics if this host already has a storage.
    pub fn open_probed_storage<S: ProbedState>(
        &self,
        slack_bytes: u64,
        initial: impl FnOnce() -> S,
    ) -> Result<Storage<SimHost, S>, OpenError> {
        let storage = Storage::open(self.clone(), SimDisk(self.host.disk()), slack_bytes, initial)?;
        let probe = DurabilityProbe::new(&self.host, storage.state());
        let is_first = self.probe.set(probe).is_ok();
        assert!(is_first, "a process should open one storage");
        Ok(storage)
    }

    /// Lets time pass between a write and its sync, so that the power can fail in between.
    async fn wait_for_disk(&self) {
        let probe = self.probe.get();
        let events = probe.and_then(DurabilityProbe::examine_disk);

        if self.has_disk_latency {
            tokio::time::sleep(self.host.disk_latency()).await;
        }

        if let (Some(probe), Some(events)) = (probe, events) {
            probe.record(events);
        }
    }
}

impl host::Host for SimHost {
    type Runtime = SimRuntime;

    fn number(&self) -> NodeNumber {
        self.host.id().into()
    }

    fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        self.host.spawn(task);
    }

    fn monotonic_time(&self) -> Duration {
        self.host.local_time().since_start()
    }

    fn wall_time(&self) -> Duration {
        Duration::from_nanos(self.host.wall_time().as_nanos())
    }

    async fn sleep(&self, duration: Duration) {
        self.host.sleep(duration).await;
    }

    fn random(&self) -> u64 {
        self.host.random()
    }

    async fn call(
        &self,
        to: NodeNumber,
        kind: RpcKind,
        request: Vec<u8>,
        timeout: Duration,
    ) -> Result<Vec<u8>, RpcError> {
        let kind = match kind {
            RpcKind::Append => MessageKind::AppendEntries,
            RpcKind::Vote => MessageKind::Vote,
            RpcKind::Snapshot => MessageKind::InstallSnapshot,
            RpcKind::Control => MessageKind::Other,
            RpcKind::Heartbeat => MessageKind::Heartbeat,
            RpcKind::Replicate => MessageKind::Replicate,
            RpcKind::AntiEntropy => MessageKind::AntiEntropy,
            RpcKind::Forward => MessageKind::Request,
        };
        message_fields::describe_request(&self.host, kind, &request);

        let transport = self.host.transport();
        let response = transport.call(to.into(), kind, request, timeout, None).await;
        response.map_err(|error| match error {
            rpc_transport::RpcError::NotSent => RpcError::NotSent,
            rpc_transport::RpcError::Deadline | rpc_transport::RpcError::Broken => RpcError::NoResponse,
        })
    }

    async fn run_on_disk<T>(&self, step: CommitStep, work: impl FnOnce() -> T) -> T {
        if step == CommitStep::Sync {
            self.wait_for_disk().await;
        }
        work()
    }

    fn report(&self, event: Event<'_>) {
        let kind = match event {
            Event::Applied { request_id, key, entry } => EventKind::Apply {
                request_id: protocol::to_request_id(request_id),
                key: protocol::to_key(key),
                entry: entry.map(LogPosition::from),
            },
            Event::Acknowledged { request_id, key, term } => EventKind::Acknowledge {
                request_id: protocol::to_request_id(request_id),
                key: protocol::to_key(key),
                term,
            },
            Event::RoleChanged {
                shard,
                term,
                is_primary,
            } => EventKind::Role {
                role: if is_primary { Role::Leader } else { Role::Follower },
                scope: KeyScope::Shard(shard),
                term,
            },
            // Only the compactions of a probed journal are a coverage point that tests look for.
            Event::JournalCompacted if self.probe.get().is_none() => return,
            Event::JournalCompacted => EventKind::JournalCompacted,
        };
        self.host.record(kind);
    }
}

/// A block device of the simulator, as the stores see it.
pub struct SimDisk<D>(pub D);

impl<D: BlockDevice> Disk for SimDisk<D> {
    fn length(&mut self) -> io::Result<u64> {
        self.0.len()
    }

    fn grow(&mut self, length: u64) -> io::Result<()> {
        self.0.set_len(length)
    }

    fn read(&mut self, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
        self.0.read(offset, bytes)
    }

    fn write(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write(offset, bytes)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.0.sync_data()
    }
}
