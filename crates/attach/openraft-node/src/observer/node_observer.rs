//! Creates the wrappers of a node, and records what it acts on, as opposed to what it stores: its role and its effective
//! configuration.

use super::call_delays::CallDelays;
use super::observed_log::ObservedLog;
use super::observed_state_machine::ObservedStateMachine;
use super::storage_contract::ContractChecker;
use super::trace_ids::TraceIds;
use openraft::metrics::{RaftDataMetrics, RaftServerMetrics};
use openraft::rt::WatchReceiver;
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use openraft::type_config::alias::{LogIdOf, StoredMembershipOf};
use openraft::{Raft, ServerState};
use schism_raft_network::SupportedTypeConfig;
use schism_sim::host::{Host, SimStateAccess};
use schism_trace::kv::RequestId;
use schism_trace::{EventKind, HostId, KeyScope, LogPosition, Role};
use std::sync::Arc;
use std::time::Duration;

/// Records one openraft node for the checks. At each start, wrap its log and its state machine, and then
/// [watch](Observer::watch) it. The storage must run on the node's thread.
#[derive(Clone)]
pub struct Observer<C: SupportedTypeConfig> {
    host: Host,
    ids: TraceIds<C>,
    delays: CallDelays,
}

impl<C: SupportedTypeConfig> Observer<C> {
    /// Creates the observer of the node on `host`. `host_of` returns the host of any member, such as `HostId(1)` for `n1`.
    /// The IDs of different hosts must have the same order as those hosts.
    pub fn new(host: Host, host_of: impl Fn(&C::NodeId) -> HostId + Send + Sync + 'static) -> Observer<C> {
        Observer {
            ids: TraceIds::new(&host, Arc::new(host_of)),
            delays: CallDelays::new(host.clone(), Duration::ZERO),
            host,
        }
    }

    /// Sets the function that extracts the client's request ID from a log entry.
    pub fn with_request_ids(mut self, request_id_of: fn(&C::Entry) -> Option<RequestId>) -> Self {
        self.ids.request_id_of = request_id_of;
        self
    }

    /// Sets the function by which entries are compared. The default hashes their `Debug` text.
    pub fn with_entry_hash(mut self, hash_entry: fn(&C::Entry) -> u64) -> Self {
        self.ids.hash_entry = hash_entry;
        self
    }

    /// Delays storage calls by random times up to `max`, and the building of snapshots for far longer, so that calls overlap.
    pub fn with_storage_delay(mut self, max: Duration) -> Self {
        self.delays = CallDelays::new(self.host.clone(), max);
        self
    }

    /// Wraps the log of a new process.
    ///
    /// Every write is subject to the host's disk faults: it is delayed if the disk is slow, and fails if the disk is
    /// full or faulty. For `append`, only the flush callback is delayed.
    pub fn wrap_log<L: RaftLogStorage<C>>(&self, log: L) -> ObservedLog<C, L> {
        ObservedLog::new(log, &self.host, self.ids.clone(), self.delays.clone())
    }

    /// Wraps the state machine of a new process.
    pub fn wrap_state_machine<M: RaftStateMachine<C>>(
        &self,
        machine: M,
    ) -> ObservedStateMachine<C, M, M::SnapshotData> {
        ObservedStateMachine::new(machine, &self.host, self.ids.clone(), self.delays.clone())
    }

    /// Converts a log ID to a position in the trace.
    #[doc(hidden)]
    pub fn position(&self, log_id: &LogIdOf<C>) -> LogPosition {
        self.ids.position(log_id)
    }

    /// Returns a future that records the role and the effective configuration of `raft`. It completes when the node has
    /// stopped.
    ///
    /// The `membership` check and the trigger `voters_changed` use these events. Without them, a leader that is removed
    /// would seem to go on leading, because it steps down without writing anything.
    pub fn watch<M: RaftStateMachine<C>>(&self, raft: &Raft<C, M>) -> impl Future<Output = ()> + use<C, M> {
        let mut server_metrics = raft.server_metrics();
        let data_metrics = raft.data_metrics();
        let mut recorder = MetricsRecorder {
            host: self.host.clone(),
            ids: self.ids.clone(),
            contract: ContractChecker::new(&self.host),
            recorded: None,
        };

        async move {
            loop {
                // openraft publishes both kinds of metrics in one step, so they describe the same state.
                recorder.record_configuration(&server_metrics.borrow_watched(), &data_metrics.borrow_watched());
                recorder.record_role(&server_metrics.borrow_watched());

                if server_metrics.changed().await.is_err() {
                    return;
                }
            }
        }
    }
}

struct MetricsRecorder<C: SupportedTypeConfig> {
    host: Host,
    ids: TraceIds<C>,
    contract: ContractChecker,
    recorded: Option<ConfigurationState<C>>,
}

/// The effective configuration, and the state whose change may require another one.
#[derive(PartialEq)]
struct ConfigurationState<C: SupportedTypeConfig> {
    effective: Arc<StoredMembershipOf<C>>,
    last_log_term: u64,
    snapshot: Option<LogIdOf<C>>,
}

impl<C: SupportedTypeConfig> MetricsRecorder<C> {
    /// Records the effective members if they, the term of the last entry or the snapshot have changed. Also records
    /// `VotersChanged` if the sets of voters differ from those recorded last.
    fn record_configuration(&mut self, server: &RaftServerMetrics<C>, data: &RaftDataMetrics<C>) {
        let Some(last) = data.last_log.as_ref().and_then(|last| self.ids.known_position(last)) else {
            return;
        };
        let effective = &server.membership_config;
        let state = ConfigurationState {
            effective: effective.clone(),
            last_log_term: last.term,
            snapshot: data.snapshot.clone(),
        };
        if self.recorded.as_ref() == Some(&state) {
            return;
        }

        let index = effective.log_id().as_ref().map_or(0, |log_id| log_id.index);
        let voters = self.ids.hosts(effective.voter_ids());
        self.host.record(EventKind::EffectiveMembers { last, index, voters });

        let previous = self.recorded.replace(state);
        if let Some(previous) = previous
            && previous.effective.membership().get_joint_config() != effective.membership().get_joint_config()
        {
            self.host.record(EventKind::VotersChanged);
        }
    }

    /// Records the role if it is not the one that follows from the saved vote.
    fn record_role(&self, server: &RaftServerMetrics<C>) {
        let vote = self.ids.vote(&server.vote);
        let is_outdated = self.contract.votes().saved() != Some(vote);
        if is_outdated {
            return;
        }

        let is_recorded_as_leader = self.host.sim_state().recorder().is_leader(self.host.id());
        let role = match server.state {
            ServerState::Leader if !is_recorded_as_leader => Role::Leader,
            ServerState::Follower | ServerState::Learner if is_recorded_as_leader => Role::Follower,
            _ => return,
        };
        self.host.record_role(role, KeyScope::All, vote.term);
    }
}
