//! Records what a Raft node acts on, as opposed to what it stores: its role and its effective configuration.

use crate::observed_log::convert_vote;
use crate::storage_contract::ContractChecker;
use crate::trace_ids::{SupportedTypeConfig, host_id, log_position};
use openraft::metrics::{RaftDataMetrics, RaftServerMetrics};
use openraft::rt::WatchReceiver;
use openraft::storage::RaftStateMachine;
use openraft::type_config::alias::{LogIdOf, StoredMembershipOf};
use openraft::{Raft, ServerState};
use schism_sim::host::Host;
use schism_trace::{EventKind, KeyScope, Role};
use std::sync::Arc;

/// Returns a future that records the role and the effective configuration of `raft`, which runs on `host`. It completes
/// when the node has stopped.
///
/// The `membership` check and the trigger `voters_changed` use these events. Without them, a leader that is removed
/// would seem to go on leading, because it steps down without writing anything.
pub fn observe_node<C, M>(raft: &Raft<C, M>, host: Host) -> impl Future<Output = ()> + use<C, M>
where
    C: SupportedTypeConfig,
    M: RaftStateMachine<C>,
{
    let mut server_metrics = raft.server_metrics();
    let data_metrics = raft.data_metrics();
    let mut observer = NodeObserver {
        contract: ContractChecker::new(&host),
        host,
        recorded: None,
    };

    async move {
        loop {
            // openraft publishes both kinds of metrics in one step, so they describe the same state.
            observer.record_configuration(&server_metrics.borrow_watched(), &data_metrics.borrow_watched());
            observer.record_role(&server_metrics.borrow_watched());

            if server_metrics.changed().await.is_err() {
                return;
            }
        }
    }
}

struct NodeObserver<C: SupportedTypeConfig> {
    host: Host,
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

impl<C: SupportedTypeConfig> NodeObserver<C> {
    /// Records the effective members if they, the term of the last entry or the snapshot have changed. Also records
    /// `VotersChanged` if the sets of voters differ from those recorded last.
    fn record_configuration(&mut self, server: &RaftServerMetrics<C>, data: &RaftDataMetrics<C>) {
        let Some(last) = data.last_log.as_ref().map(log_position) else {
            return;
        };
        let effective = &server.membership_config;
        let state = ConfigurationState {
            effective: effective.clone(),
            last_log_term: last.term,
            snapshot: data.snapshot,
        };
        if self.recorded.as_ref() == Some(&state) {
            return;
        }

        let index = effective.log_id().map_or(0, |log_id| log_id.index);
        let voters = effective.voter_ids().map(host_id).collect();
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
        let vote = convert_vote::<C>(&server.vote);
        let is_outdated = self.contract.expected().vote() != Some(vote);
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
