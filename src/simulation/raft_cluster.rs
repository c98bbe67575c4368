//! The Raft store in the simulator. Each node's log and state machine are wrapped in observers, whose events the checks read.

use super::bootstrap::BootstrapFlag;
use super::durability_probe::{LogOutline, ProbedState};
use super::node_supervisor::{SupervisedNode, supervise};
use super::sim_host::SimHost;
use super::state_fields::{applied_state_fields, describe_state};
use super::{JOURNAL_SLACK_BYTES, LOGS_KEPT_AFTER_SNAPSHOT, LOGS_PER_SNAPSHOT, message_fields, protocol};
use crate::encoding::decode;
use crate::host::{Event, Host as _};
use crate::kv::{Command, DEFAULT_MAX_SESSIONS, Op, Reply};
use crate::raft::log_store::{LogStore, RaftState};
use crate::raft::node::{Config, Node};
use crate::raft::node_id::NodeId;
use crate::raft::state_machine::{AppliedState, StateMachine};
use crate::raft::type_config::{Entry, LogId, Payload, TypeConfig};
use crate::shared::Shared;
use bytes::Bytes;
use openraft::errors::Fatal;
use openraft::{LogIdOptionExt, SnapshotPolicy};
use schism_faults::effect::ElectionFault;
use schism_openraft_node::administration::{decode_change, encode_result};
use schism_openraft_node::observer::{ObservedStateMachine, Observer};
use schism_openraft_node::settings::openraft_config;
use schism_raft_network::config::max_round_trip;
use schism_run::systems::{
    Cluster, Deployment, ExecutorRequirement, Observability, PromisedAvailability, PromisedConsistency,
    ReconfigureFuture, ReconfigureRequest, SystemCapabilities, SystemProperties, SystemUnderTest, client_protocol,
};
use schism_sim::executor::host_task::ProcessFuture;
use schism_sim::host::{Host, current_host};
use schism_sim::network::rpc_transport::RpcRequest;
use schism_trace::kv::{Key, Value};
use schism_trace::{HostId, LogPosition, MessageKind, postcard_encoding};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::error::Error;
use std::num::NonZeroUsize;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The size of a chunk of a snapshot for each entry that a message may carry. A scenario with small messages thus also splits
/// its snapshots.
const CHUNK_BYTES_PER_ENTRY: NonZeroUsize = NonZeroUsize::new(128).unwrap();

type ObservedMachine = ObservedStateMachine<TypeConfig<SimHost>, StateMachine<SimHost>, Bytes>;

/// The method that a node uses to serve reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadMode {
    /// The store's own, which is linearizable.
    ReadIndex,
    /// Any node reads its own copy, which may be stale.
    Local,
}

/// A Raft cluster.
pub(super) struct RaftCluster {
    settings: Rc<Settings>,
    machines: BTreeMap<HostId, Rc<Machine>>,
}

/// What all nodes are started with.
struct Settings {
    node: Config,
    read_mode: ReadMode,
    max_sessions: NonZeroUsize,
    journal_slack_bytes: u64,
    /// The longest random delay of a storage call.
    storage_delay: Duration,
}

/// What outlives the processes of one node, apart from its disk.
struct Machine {
    bootstrap: BootstrapFlag,
    /// The applied state of the latest process.
    state: RefCell<Shared<AppliedState>>,
}

impl RaftCluster {
    /// Creates a cluster in which all nodes of `deployment` are voters.
    pub(super) fn new(deployment: &Deployment, read_mode: ReadMode) -> RaftCluster {
        let defaults = openraft::Config {
            snapshot_policy: SnapshotPolicy::LogsSinceLast(LOGS_PER_SNAPSHOT),
            max_in_snapshot_log_to_keep: LOGS_KEPT_AFTER_SNAPSHOT,
            ..openraft::Config::default()
        };
        let raft = openraft_config(deployment, defaults);
        let entries_per_message = NonZeroUsize::new(raft.max_payload_entries as usize).unwrap_or(NonZeroUsize::MAX);

        let node = Config {
            raft: Arc::new(raft),
            // The simulated network needs no addresses.
            founders: deployment.nodes().map(|node| (node.into(), String::new())).collect(),
            witnesses: deployment.witnesses().iter().map(Into::into).collect(),
            snapshot_chunk_bytes: CHUNK_BYTES_PER_ENTRY.saturating_mul(entries_per_message),
        };
        let settings = Settings {
            node,
            read_mode,
            max_sessions: deployment.max_sessions.unwrap_or(DEFAULT_MAX_SESSIONS),
            journal_slack_bytes: deployment.journal_slack_bytes.map_or(JOURNAL_SLACK_BYTES, u64::from),
            storage_delay: deployment.storage_delay,
        };

        let new_machine = || Machine {
            bootstrap: BootstrapFlag::new(deployment.bootstrap),
            state: RefCell::default(),
        };
        RaftCluster {
            settings: Rc::new(settings),
            machines: deployment.nodes().map(|node| (node, Rc::new(new_machine()))).collect(),
        }
    }
}

impl Cluster for RaftCluster {
    /// openraft orders the candidates of one term by ID.
    fn decides_by_node_id(&self) -> bool {
        true
    }

    fn properties(&self) -> SystemProperties {
        SystemProperties {
            consistency: PromisedConsistency::Linearizable,
            availability: PromisedAvailability::WithMajority,
            needs_warm_up: false,
            exposes_state: true,
            // The checks of Raft's own invariants include election safety.
            has_unique_terms: false,
            must_fail_over: true,
            deduplicates_requests: true,
            capabilities: SystemCapabilities::ALL,
            observability: Observability::AppliedLog,
            executor: ExecutorRequirement::Any,
            // The scenario sets the timeout.
            election_timeout: None,
            max_round_trip: Some(max_round_trip(&self.settings.node.raft)),
        }
    }

    fn node_process(&self, host: Host) -> ProcessFuture {
        let settings = self.settings.clone();
        let machine = self.machines[&host.id()].clone();
        Box::pin(supervise(host, async move |host: &Host| {
            Process::start(host, &settings, &machine).await.map(Rc::new)
        }))
    }

    fn node_state(&self, node: HostId) -> Option<BTreeMap<Key, Value>> {
        let state = self.machines[&node].state.borrow();
        Some(protocol::to_values(state.read().store.values()))
    }
}

impl SystemUnderTest for RaftCluster {
    /// The safety of Raft does not depend on clocks (Raft paper, section 5.6), but its progress does. Without pre-vote, a
    /// node with a much faster clock starts a new term before the others can elect a leader.
    fn assumptions(&self) -> schism_scenario::FaultAssumptions {
        let mut assumptions = schism_scenario::FaultAssumptions::default();
        let has_pre_vote = self.settings.node.raft.enable_pre_vote == Some(true);
        assumptions.max_drift_ppm = if has_pre_vote { 600_000 } else { 200_000 };
        assumptions
    }

    fn reconfigure<'a>(&'a self, request: ReconfigureRequest<'a>) -> Option<ReconfigureFuture<'a>> {
        Some(client_protocol::send_reconfigure(request))
    }
}

/// One process of a node.
struct Process {
    host: Host,
    sim_host: SimHost,
    node: Node<SimHost, ObservedMachine>,
    observer: Observer<TypeConfig<SimHost>>,
    read_mode: ReadMode,
}

impl Process {
    /// Starts a node from the state on its disk.
    async fn start(host: &Host, settings: &Settings, machine: &Machine) -> Result<Process, Box<dyn Error>> {
        let sim_host = SimHost::new(host.clone());
        let storage = machine.bootstrap.open_storage(|bootstrap| {
            let initial = || RaftState::new(bootstrap.choose_id(&sim_host));
            sim_host.open_probed_storage(settings.journal_slack_bytes, initial)
        })?;

        let id = storage.read().id;
        let log = LogStore::new(storage.clone());
        let state_machine = StateMachine::new(sim_host.clone(), storage, settings.max_sessions)?;
        let state = state_machine.state();
        machine.state.replace(state.clone());

        let observer = Observer::new(host.clone(), |id: &NodeId| id.number.into())
            .with_entry_hash(postcard_encoding::hash)
            .with_request_ids(request_id)
            .with_storage_delay(settings.storage_delay);
        let log = observer.wrap_log(log).without_disk_faults();
        let state_machine = observer
            .wrap_state_machine(state_machine)
            .with_snapshot_hash(|data| Some(describe_snapshot(&current_host(), data)));

        let node = Node::start(sim_host.clone(), &settings.node, id, log, state_machine, state).await?;

        // A witness refuses every request of a client, which the store's own read path does.
        let is_witness = settings.node.witnesses.contains(&id.number);
        let read_mode = if is_witness {
            ReadMode::ReadIndex
        } else {
            settings.read_mode
        };
        Ok(Process {
            host: host.clone(),
            sim_host,
            node,
            observer,
            read_mode,
        })
    }

    async fn execute(&self, command: Command) -> Reply {
        let request_id = command.request_id;
        let key = command.key.clone();
        let reply = match (self.read_mode, &command.op) {
            (ReadMode::Local, Op::Get) => self.node.read_applied(&key),
            _ => self.node.execute(command).await,
        };

        if let Reply::Done { term, .. } = reply {
            self.sim_host.report(Event::Acknowledged {
                request_id,
                key: &key,
                term,
            });
        }
        reply
    }
}

impl SupervisedNode for Process {
    const HAS_ELECTION_FAULTS: bool = true;

    async fn apply_election_fault(&self, fault: ElectionFault) {
        match fault {
            // Skip the pre-vote, which openraft does not start if it has recently heard from a leader. This fails only if
            // openraft has stopped.
            ElectionFault::Timeout => drop(self.node.raft().trigger().elect(false).await),
            ElectionFault::Transfer(successor) => self.node.transfer_leadership(successor.into()).await,
        }
    }

    async fn handle(self: Rc<Self>, incoming: RpcRequest) -> Option<Vec<u8>> {
        match incoming.kind {
            MessageKind::Request => {
                protocol::serve_client(&incoming.payload, async |command| self.execute(command).await).await
            }
            MessageKind::Members => {
                let change = decode_change(&incoming.payload)?;
                Some(encode_result(self.node.change_members(change, |_| String::new()).await))
            }
            _ => {
                let response = self.node.handle(incoming.from.into(), &incoming.payload).await?;
                message_fields::describe_response(&self.host, &response);
                Some(response)
            }
        }
    }

    /// Records the node's role and configuration until openraft has stopped.
    async fn wait_for_storage_failure(&self) {
        self.observer.watch(self.node.raft()).await;

        if let Fatal::StorageError(error) = self.node.wait_for_failure().await {
            self.host.record_failure(error);
        }
    }

    async fn shutdown(&self) {
        // openraft has already stopped; wait for its tasks to exit.
        let _ = self.node.raft().shutdown().await;
    }
}

fn request_id(entry: &Entry) -> Option<schism_trace::kv::RequestId> {
    match &entry.payload {
        Payload::Normal(command) => Some(protocol::to_request_id(command.request_id)),
        Payload::Blank | Payload::Membership(_) => None,
    }
}

fn log_position(log_id: LogId) -> LogPosition {
    LogPosition {
        term: log_id.leader_id.term,
        leader: log_id.leader_id.node_id.number.into(),
        index: log_id.index,
    }
}

/// Describes the data of a snapshot for reports, and returns its hash.
fn describe_snapshot(host: &Host, data: &[u8]) -> u64 {
    describe_state(host, data, |data| {
        let state: AppliedState = decode(data)?;
        Some(applied_state_fields(
            &state.store,
            &state.membership,
            state.applied.map(log_position),
        ))
    })
}

impl ProbedState for RaftState {
    fn outline(&self) -> LogOutline {
        let leader = self.vote.map(|vote| vote.leader_id);
        let snapshot = self.snapshot.as_ref().and_then(|snapshot| snapshot.meta.last_log_id);
        LogOutline {
            term: leader.map_or(0, |leader| leader.term),
            candidate: leader.map_or(HostId::WORLD, |leader| leader.node_id.number.into()),
            last: self.last_log_id().map(log_position),
            purged: self.purged.index().unwrap_or(0),
            snapshot: snapshot.index().unwrap_or(0),
        }
    }

    fn recovered_state(&self, host: &Host) -> Option<(u64, u64)> {
        let snapshot = self.snapshot.as_ref()?;
        let index = snapshot.meta.last_log_id.index().filter(|index| *index > 0)?;
        Some((index, describe_snapshot(host, &snapshot.data)))
    }
}
