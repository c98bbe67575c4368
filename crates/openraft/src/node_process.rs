//! The process of a node: it opens the application's storage, starts openraft, and serves peers and clients.

use crate::application::Application;
use crate::message_table::{MessageTable, TableTransport};
use crate::node::Node;
use crate::observations::OperationResult;
use crate::recorded_state_machine::RecordedStateMachine;
use crate::run_state::RunState;
use crate::storage::{OpenStorage, Storage};
use futures_util::FutureExt;
use futures_util::future::{LocalBoxFuture, Shared};
use openraft::Raft;
use openraft::errors::{ClientWriteError, Fatal, RaftError};
use openraft::rt::WatchReceiver;
use openraft::vote::RaftTerm;
use schism_faults::effect::ElectionFault;
use schism_openraft_node::administration::{decode_change, encode_result};
use schism_openraft_node::observer::Observer;
use schism_raft_network::founding;
use schism_raft_network::leadership::{responsive_leader, transfer_leadership};
use schism_raft_network::membership::change_members;
use schism_raft_network::network::Network;
use schism_raft_network::transport::{Request, Rpc, Transport};
use schism_run::systems::client_protocol::ClientReply;
use schism_sim::host::{Host, SimStateAccess};
use schism_sim::network::rpc_transport::RpcRequest;
use schism_sim::sim::AbortCause;
use schism_trace::MessageKind;
use schism_trace::kv::{self, Response};
use schism_trace::postcard_encoding::{decode, encode};
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::error::Error;
use std::rc::Rc;

/// A client's request.
#[derive(Serialize, Deserialize)]
pub(crate) struct OperationRequest {
    /// The ID of the operation, which selects the command of a write.
    pub operation: u32,
    /// The operation of the script, which says whether to read or to write.
    pub scripted: kv::Command,
}

/// A node's reply to a client.
#[derive(Serialize, Deserialize)]
pub(crate) struct OperationReply {
    pub reply: ClientReply,
    /// The position of the result in the run's observations, if the operation has succeeded.
    pub result: Option<usize>,
}

impl From<ClientReply> for OperationReply {
    fn from(reply: ClientReply) -> OperationReply {
        OperationReply { reply, result: None }
    }
}

type SharedResponse = Shared<LocalBoxFuture<'static, Option<Vec<u8>>>>;

struct NodeProcess<A: Application> {
    run: Rc<RunState<A>>,
    host: Host,
    messages: MessageTable<A>,
    network: Network<TableTransport<A>>,
    observer: Observer<A::Config>,
    node: Node<A>,
    /// The response to each snapshot, by its number in the table.
    installations: RefCell<BTreeMap<usize, SharedResponse>>,
}

/// Runs the node on `host`. Like a real server, it exits if its storage fails.
pub(crate) async fn run<A: Application>(
    run: Rc<RunState<A>>,
    storage: impl Storage<A>,
    messages: MessageTable<A>,
    host: Host,
) {
    let is_intended = false;
    let process = match NodeProcess::start(run, storage, messages, host.clone()).await {
        Ok(process) => Rc::new(process),
        Err(error) => host.end_process(format!("cannot start: {error}"), is_intended),
    };
    host.spawn(process.clone().serve());
    host.spawn(process.clone().apply_election_faults());

    let raft = &process.node.raft;
    process.observer.watch(raft).await;

    // The simulator itself reports a panic.
    let running_state = raft.metrics().borrow_watched().running_state.clone();
    if let Err(Fatal::StorageError(error)) = running_state {
        host.end_process(error.to_string(), is_intended);
    }
}

impl<A: Application> NodeProcess<A> {
    async fn start(
        run: Rc<RunState<A>>,
        storage: impl Storage<A>,
        messages: MessageTable<A>,
        host: Host,
    ) -> Result<NodeProcess<A>, Box<dyn Error>> {
        let Some(id) = run.members.current_id(&host) else {
            let reason = format!("{} has no further node ID; wipe its disk less often", host.name());
            host.sim_state().abort(AbortCause::SimulatorLimit, reason.clone());
            return Err(reason.into());
        };

        if storage.is_in_process() {
            run.durability.observe_process(host.id());
        }
        let OpenStorage { log, machine, disk_use } = storage.open(run.application, &host, None).await?;

        let network = Network::new(messages.transport(host.clone()));
        let transport = network.transport().clone();
        let observer =
            Observer::new(host.clone(), move |id| transport.address(id)).with_storage_delay(run.storage_delay);
        let machine = RecordedStateMachine::new(machine, host.clone(), observer.clone(), run.clone());
        let mut log = observer.wrap_log(log);
        if disk_use.has_files {
            log = log.without_disk_faults();
        }

        // Without disk faults, the directory of a separate process is in memory, and its syncs are not counted.
        let counts_syncs = storage.is_in_process() || host.sim_state().expects_disk_faults();
        let (first_founder, _) = run.members.first();
        let first_append = founding::write_first_entry(&mut log, &id, run.members.founders());
        let campaigns = if counts_syncs && id == *first_founder {
            run.durability
                .observe_first_append(&host, disk_use, first_append)
                .await?
        } else {
            first_append.await?
        };

        let raft = Raft::new(id, run.config.clone(), network.clone(), log, machine).await?;
        if campaigns {
            raft.trigger().elect(false).await?;
        }
        host.spawn(network.clone().probe_quorum(raft.clone()));

        Ok(NodeProcess {
            node: Node::new(raft, run.application),
            run,
            host,
            messages,
            network,
            observer,
            installations: RefCell::default(),
        })
    }

    async fn apply_election_faults(self: Rc<Self>) {
        let raft = &self.node.raft;
        let mut faults = self.host.election_faults();

        while let Some(fault) = faults.recv().await {
            match fault {
                // Without a pre-vote, openraft would ignore the leader's lease, on which the application's reads may
                // rely. This fails only if openraft has stopped.
                ElectionFault::Timeout => drop(raft.trigger().elect(true).await),
                ElectionFault::Transfer(successor) => {
                    transfer_leadership(self.network.transport(), raft, successor).await
                }
            }
        }
    }

    async fn serve(self: Rc<Self>) {
        let host = self.host.clone();
        let handler = Rc::new(move |incoming| self.clone().handle(incoming).boxed_local());
        host.serve(handler).await.expect("the node's port should be free");
    }

    async fn handle(self: Rc<Self>, incoming: RpcRequest) -> Option<Vec<u8>> {
        // openraft's futures are kilobytes in size. Box them so that moving the enclosing future is cheap.
        match incoming.kind {
            MessageKind::Request => Some(encode(&Box::pin(self.serve_client(decode(&incoming.payload)?)).await)),
            MessageKind::Members => {
                let change = decode_change(&incoming.payload)?;
                let node_of = |id: &_| self.run.members.node(id);
                let result = Box::pin(change_members(&self.network, &self.node.raft, change, &node_of)).await;
                Some(encode_result(result))
            }
            _ => self.serve_peer(&incoming).await,
        }
    }

    async fn serve_peer(&self, incoming: &RpcRequest) -> Option<Vec<u8>> {
        let request = self.messages.request(&incoming.payload)?;
        let snapshot_number = match &request {
            Request::Raft {
                rpc: Rpc::Snapshot(_, meta, number),
                ..
            } => {
                self.run.diagnosis.add_transfer(incoming.from, self.host.id(), meta);
                Some(*number)
            }
            _ => None,
        };

        let from = incoming.from;
        let network = self.network.clone();
        let raft = self.node.raft.clone();
        let messages = self.messages.clone();
        let respond = async move {
            let response = network.handle(&raft, from, request).await?;
            Some(messages.insert_response(response))
        };

        let Some(number) = snapshot_number else {
            return respond.await;
        };

        // Only the first copy of a request gets the snapshot, so the later ones share its response.
        let share = || respond.boxed_local().shared();
        let installation = self
            .installations
            .borrow_mut()
            .entry(number)
            .or_insert_with(share)
            .clone();
        installation.await
    }

    async fn serve_client(&self, request: OperationRequest) -> OperationReply {
        if request.scripted.op.is_write() {
            self.write(request).await
        } else {
            self.read().await
        }
    }

    async fn write(&self, request: OperationRequest) -> OperationReply {
        if self.node.raft.as_leader().is_err() {
            return self.refuse();
        }

        let kv::Command { request_id, op } = request.scripted;
        let command = (self.run.command)(self.host.sim_state().seed(), request.operation);
        let command = self
            .run
            .application
            .add_request_id(command, request_id.session, request_id.sequence);
        let written = match self.node.raft.client_write(command).await {
            Ok(written) => written,
            // Only this error means that the command was not appended.
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_))) => return self.refuse(),
            Err(_) => return ClientReply::Unknown.into(),
        };

        let position = self.observer.position(&written.log_id);
        self.host.record_acknowledge(request_id, op.key(), position.term);

        let result = OperationResult::Write {
            index: position.index as usize,
            response: format!("{:?}", written.data),
        };
        self.acknowledge(result, position.term)
    }

    async fn read(&self) -> OperationReply {
        let state = match self.run.application.read(&self.node).await {
            Ok(state) => state,
            Err(error) => {
                tracing::info!("a read was refused: {error}");
                return self.refuse();
            }
        };

        let latest_version = self.run.committed.len();
        let term = self.node.raft.metrics().borrow_watched().current_term;
        self.acknowledge(
            OperationResult::Read { state, latest_version },
            term.as_u64().unwrap_or_default(),
        )
    }

    fn acknowledge(&self, result: OperationResult<A::State>, term: u64) -> OperationReply {
        // The history has only a placeholder for the result.
        let outcome = match result {
            OperationResult::Write { .. } => Response::Done,
            OperationResult::Read { .. } => Response::Value(None),
        };

        let sent = &mut self.run.observations.borrow_mut().sent;
        sent.push(result);
        OperationReply {
            reply: ClientReply::Ok {
                outcome,
                acknowledged_by: self.host.id(),
                term,
            },
            result: Some(sent.len() - 1),
        }
    }

    fn refuse(&self) -> OperationReply {
        let hint = responsive_leader(&self.node.raft).map(|leader| self.network.transport().address(&leader));
        ClientReply::Refused { hint }.into()
    }
}
