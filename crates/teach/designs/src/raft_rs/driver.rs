//! Starts raft-rs from the state on disk, passes it the inputs of the node's event loop, and tracks client requests.

use super::datagram_link::DatagramLink;
use super::durable_state::{Disk, Machine, StoredState};
use super::membership_changes::MembershipChanges;
use super::peer_mailbox::{Mailbox, NetworkInput, ResponseBatch};
use super::pending_requests::{PendingProposals, PendingRequest, ResponseSender, acknowledge};
use super::replica::{Completion, Replica};
use super::storage::RaftRsStorage;
use super::{RaftRsNodeConfig, RaftRsVariant, StateMachineSlot, commit_by_counting};
use schism_faults::effect::ElectionFault;
use schism_kv::raft::node_id::Bootstrap;
use schism_kv::simulation::JOURNAL_SLACK_BYTES;
use schism_kv::simulation::sim_host::SimHost;
use schism_run::systems::MembershipChange;
use schism_sim::host::Host;
use schism_trace::kv::{Op, Response};
use schism_trace::postcard_encoding::encode;
use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::rc::Rc;
use std::sync::{Arc, Mutex};

/// Pending reads, grouped into three stages: not yet passed to raft-rs, awaiting confirmation by a majority, and
/// waiting for the read index to be applied.
#[derive(Default)]
struct PendingReads {
    last_id: u64,
    new: Vec<PendingRequest>,
    unconfirmed: BTreeMap<u64, PendingRequest>,
    confirmed: Vec<(u64, PendingRequest)>,
}

impl PendingReads {
    fn take_all(&mut self) -> Vec<PendingRequest> {
        let mut all = std::mem::take(&mut self.new);
        all.extend(std::mem::take(&mut self.unconfirmed).into_values());
        for (_, request) in std::mem::take(&mut self.confirmed) {
            all.push(request);
        }
        all
    }
}

/// The driver for one raft-rs process.
pub(crate) struct RaftRsDriver {
    host: Host,
    variant: RaftRsVariant,
    replica: Replica,
    pending: PendingProposals,
    reads: PendingReads,
    membership_changes: MembershipChanges,
    completed: Vec<Completion>,
}

impl RaftRsDriver {
    /// Starts raft-rs from the state on the node's disk. Without `link`, messages are sent as RPCs.
    ///
    /// # Errors
    /// Returns an error if the storage cannot be read or raft-rs rejects the stored state.
    pub(crate) fn start(
        config: &RaftRsNodeConfig,
        host: &Host,
        slot: &StateMachineSlot,
        link: Option<Rc<DatagramLink>>,
    ) -> Result<RaftRsDriver, Box<dyn Error>> {
        let storage = config.bootstrap[&host.id()].open_storage(|bootstrap| {
            let initial = || StoredState {
                disk: Disk {
                    is_joining: bootstrap == Bootstrap::ExistingCluster,
                    ..Disk::default()
                },
                machine: Machine {
                    membership: config.initial_members.clone(),
                    ..Machine::default()
                },
            };
            SimHost::new(host.clone()).open_probed_storage(JOURNAL_SLACK_BYTES, initial)
        })?;

        let StoredState { disk, machine } = storage.read().clone();
        let state = RaftRsStorage {
            disk: Arc::new(Mutex::new(disk)),
            machine: Arc::new(Mutex::new(machine)),
        };
        *slot.borrow_mut() = Some(state.machine.clone());

        Ok(RaftRsDriver {
            host: host.clone(),
            variant: config.variant,
            replica: Replica::new(host, config, state, storage, link)?,
            pending: PendingProposals::default(),
            reads: PendingReads::default(),
            membership_changes: MembershipChanges::default(),
            completed: Vec::new(),
        })
    }

    /// Starts ReadIndex (Raft dissertation, section 6.4) for new reads. raft-rs drops the request until the leader has
    /// committed an entry in its term, so reads stay queued until then.
    fn confirm_reads(&mut self) {
        if self.reads.new.is_empty() || !self.replica.is_leader() || !self.replica.raw.raft.commit_to_current_term() {
            return;
        }

        for request in std::mem::take(&mut self.reads.new) {
            self.reads.last_id += 1;
            self.replica.raw.read_index(encode(&self.reads.last_id));
            self.reads.unconfirmed.insert(self.reads.last_id, request);
        }
        self.replica.after_step();
    }

    fn serve_reads(&mut self) {
        let applied = self.replica.applied_index();
        for (read_index, request) in std::mem::take(&mut self.reads.confirmed) {
            if read_index <= applied {
                self.respond_to_read(request);
            } else {
                self.reads.confirmed.push((read_index, request));
            }
        }
    }

    fn respond_to_read(&self, request: PendingRequest) {
        let value = self.replica.read_value(&request.command);
        let term = self.replica.raw.raft.term;
        let reply = acknowledge(&self.host, &request.command, Response::Value(value), term);
        request.respond(&reply);
    }

    /// Responds to the requests that only a leader can complete.
    fn abandon_requests(&mut self) {
        // In the paper, a client gets no response until its entry is applied, which can still happen.
        if !self.variant.follows_paper() {
            self.pending.abandon();
        }
        self.membership_changes.abandon();

        let hint = self.replica.leader_hint();
        for request in self.reads.take_all() {
            request.reject(hint);
        }
    }

    /// Starts an election or a leadership transfer.
    pub(crate) fn apply_election_fault(&mut self, fault: ElectionFault) {
        match fault {
            // Unlike its timer, raft-rs's `campaign` does not check that the node is a voter.
            ElectionFault::Timeout if self.replica.is_joining() || !self.replica.raw.raft.promotable() => {}
            // raft-rs ignores the request if the node is leader.
            ElectionFault::Timeout => drop(self.replica.raw.campaign()),
            ElectionFault::Transfer(successor) => self.replica.raw.transfer_leader(successor.0.into()),
        }
        self.replica.after_step();
    }

    /// Handles a message from a peer or the completion of a call.
    pub(crate) fn handle_input(&mut self, input: NetworkInput) {
        match input {
            NetworkInput::Message { bytes } => self.replica.receive(&bytes),
            NetworkInput::CallCompleted {
                peer,
                kind,
                has_response,
            } => self.replica.report_call_result(peer, kind, has_response),
        }
    }

    /// Advances the clock by one tick.
    pub(crate) fn tick(&mut self) {
        self.replica.tick();
    }

    /// Handles a client request.
    pub(crate) fn handle_request(&mut self, request: PendingRequest) {
        if !self.replica.is_leader() {
            return request.reject(self.replica.leader_hint());
        }

        match request.command.op {
            Op::Get { .. } => self.reads.new.push(request),
            _ => match self.replica.propose(&request.command) {
                Ok(()) => self.pending.insert(request),
                // The entry was not appended, so the command cannot take effect.
                Err(_) => request.reject(self.replica.leader_hint()),
            },
        }
    }

    /// Handles a request to change the members.
    pub(crate) fn change_members(&mut self, change: MembershipChange, reply_to: ResponseSender) {
        self.membership_changes.propose(&mut self.replica, change, reply_to);
    }

    /// Persists, sends and applies everything that results from the inputs so far.
    ///
    /// # Errors
    /// Returns an error if a disk operation fails. The process must then exit.
    pub(crate) async fn process_ready(&mut self, mailbox: &Rc<Mailbox>, batch: &mut ResponseBatch) -> io::Result<()> {
        self.confirm_reads();
        self.completed = self.replica.process_ready(mailbox, batch).await?;
        if self.variant == RaftRsVariant::PaperWithFigure8Bug {
            self.completed.extend(commit_by_counting::commit(&mut self.replica));
        }
        Ok(())
    }

    /// Responds to the clients whose requests have completed.
    pub(crate) fn respond_to_clients(&mut self) {
        for completion in std::mem::take(&mut self.completed) {
            match completion {
                Completion::Command { command, result, term } => {
                    self.pending.complete(&self.host, &command, result, term);
                }
                Completion::Read(state) => {
                    if let Some(request) = self.reads.unconfirmed.remove(&Replica::read_id(&state)) {
                        self.reads.confirmed.push((state.index, request));
                    }
                }
                Completion::Members(id) => self.membership_changes.on_applied(&self.replica, id),
            }
        }

        self.serve_reads();
        if !self.replica.is_leader() {
            self.abandon_requests();
        }
    }
}
