//! Adapts OmniPaxos to the node's event loop: persists state before sending messages, applies decided entries, and
//! responds to clients.

use super::OmniPaxosNodeConfig;
use super::ordered_channel::{ChannelEvent, OrderedChannels};
use super::storage::{Change, Disk, Effects, Machine, OmniPaxos, PaxosEntry, PaxosStorage, Proposal, log_position};
use crate::systems::engines::cluster_nodes::StateMachineSlot;
use crate::systems::engines::node_event_loop::EngineDriver;
use crate::systems::engines::peer_mailbox::{Mailbox, MessageClass, NetworkInput, OutgoingMessage, ResponseBatch};
use crate::systems::engines::pending_requests::{PendingProposals, PendingRequest};
use omnipaxos::ballot_leader_election::Ballot;
use omnipaxos::messages::Message;
use omnipaxos::messages::ballot_leader_election::HeartbeatMsg;
use omnipaxos::messages::sequence_paxos::PaxosMsg;
use schism_core::host::{Host, lock};
use schism_core::kv::Command;
use schism_core::trace::postcard_encoding::hash;
use schism_core::trace::{EventKind, HostId, KeyScope, MessageKind, Role};
use schism_kv::kv::{ApplyResult, DEFAULT_MAX_SESSIONS};
use schism_kv::storage::disk_layout;
use schism_kv::storage::durability_probe::durability_probe;
use schism_kv::storage::write_queue::WriteQueue;
use std::error::Error;
use std::io;
use std::rc::Rc;
use std::sync::{Arc, Mutex};

/// The driver for one OmniPaxos process.
pub(crate) struct OmniPaxosDriver {
    host: Host,
    paxos: omnipaxos::OmniPaxos<Proposal, PaxosStorage>,
    log: PaxosStorage,
    machine: Arc<Mutex<Machine>>,
    channels: OrderedChannels,
    pending: PendingProposals,
    completed: Vec<(Command, ApplyResult)>,
    promised: Ballot,
    /// The most recently recorded decided index.
    decided: u64,
    role: Option<(Role, u64)>,
}

impl OmniPaxosDriver {
    /// Starts OmniPaxos from the state on the node's disk.
    ///
    /// # Errors
    /// Returns an error if the storage cannot be read or the cluster configuration is invalid.
    pub(crate) fn start(
        node_config: &Rc<OmniPaxosNodeConfig>,
        host: &Host,
        slot: &StateMachineSlot<OmniPaxos>,
    ) -> Result<OmniPaxosDriver, Box<dyn Error>> {
        let database = disk_layout::open_database::<OmniPaxos>(host.disk())?;
        let (disk, machine): (Disk, Machine) = disk_layout::load_node_state(&database)?;
        host.record(EventKind::Restored { upto: machine.applied });
        let promised = disk.vote.unwrap_or_default().promised;

        let queue =
            WriteQueue::new(host.clone(), database, disk_layout::write_changes).with_probe(durability_probe(host));
        let log = PaxosStorage {
            disk: Arc::new(Mutex::new(disk)),
            queue,
            needs_flush: Rc::default(),
        };
        let machine = Arc::new(Mutex::new(machine));
        *slot.borrow_mut() = Some(machine.clone());

        let mut paxos = node_config.library_config(host.id()).build(log.clone())?;

        // Start at a random point of the first round. Otherwise, the rounds of all nodes in all seeds would coincide,
        // and the time of a fault would determine how quickly it is detected.
        let elapsed_ticks = host.random_below(node_config.election_ticks);
        for _ in 0..elapsed_ticks {
            paxos.tick();
        }

        // As on openraft, the first node wins the first election, so that a scenario has the same leader on both. Every
        // node starts with ballot number 1, and each call raises the number by one.
        if promised == Ballot::default() && node_config.nodes.first() == Some(&host.id()) {
            paxos.try_become_leader();
            paxos.try_become_leader();
        }

        Ok(OmniPaxosDriver {
            host: host.clone(),
            paxos,
            log,
            machine,
            channels: OrderedChannels::default(),
            pending: PendingProposals::default(),
            completed: Vec::new(),
            promised,
            decided: 0,
            role: None,
        })
    }

    fn is_leader(&self) -> bool {
        self.role.is_some_and(|(role, _)| role == Role::Leader)
    }

    /// Returns the node to which a rejected client should be redirected.
    fn leader_hint(&self) -> Option<HostId> {
        let leader = self.paxos.get_current_leader().map(|(pid, _)| HostId(pid as u16));
        leader.filter(|leader| *leader != self.host.id())
    }

    /// Records the promised ballot, which is now durable, and the node's role in that ballot.
    fn record_ballot_and_role(&mut self) {
        let ballot = self.paxos.get_promise();
        let term = u64::from(ballot.n);
        let leader = HostId(ballot.pid as u16);
        if ballot != self.promised {
            self.promised = ballot;
            self.host.record(EventKind::Vote {
                term,
                candidate: leader,
                committed: false,
            });
        }

        let is_accepting = self
            .paxos
            .get_current_leader()
            .is_some_and(|(_, is_accepting)| is_accepting);
        let role = if leader != self.host.id() {
            Role::Follower
        } else if is_accepting {
            Role::Leader
        } else {
            Role::Candidate
        };
        if self.role != Some((role, term)) {
            self.role = Some((role, term));
            self.host.record_role(role, KeyScope::All, term);
        }
    }

    /// Applies all newly decided entries.
    fn apply(&mut self) {
        let mut machine = lock(&self.machine);
        let applied = machine.applied.map_or(0, |at| at.index);
        let decided = self.paxos.get_decided_idx() as u64;

        // Record every change, so that a checker can detect a decided index that moves backwards.
        if decided != self.decided {
            self.decided = decided;
            self.host.record(EventKind::Commit {
                upto: log_position(decided),
            });
        }
        if decided <= applied {
            return;
        }

        let entries: Vec<PaxosEntry> = lock(&self.log.disk)
            .log
            .range(applied + 1..=decided)
            .map(|(_, entry)| *entry)
            .collect();
        let mut effects = Effects::default();
        for entry in entries {
            let result = machine.apply(entry, DEFAULT_MAX_SESSIONS, &mut effects);
            self.record_apply(&entry, result);
            if let Some(result) = result {
                self.completed.push((entry.command, result));
            }
        }

        // Do not wait for this write: if it is lost, the entries are reapplied from the log.
        self.log.queue.push(Change::Apply(effects));
    }

    fn record_apply(&self, entry: &PaxosEntry, result: Option<ApplyResult>) {
        let Command { request_id, op } = entry.command;
        let at = log_position(entry.index);
        self.host.record(EventKind::ApplyEntry {
            at,
            payload: hash(entry),
            command: Some(request_id),
        });

        if let Some(ApplyResult::Fresh(_)) = result {
            self.host.record(EventKind::Apply {
                request_id,
                key: op.key(),
                entry: Some(at),
            });
        }
    }

    fn handle_channel_event(&mut self, event: ChannelEvent) {
        match event {
            ChannelEvent::Message(message) => self.paxos.handle_incoming(message),
            ChannelEvent::Lost(peer) => self.paxos.reconnected(peer),
        }
    }
}

fn classify(message: &Message<Proposal>) -> MessageClass {
    match message {
        Message::BLE(message) => match message.msg {
            HeartbeatMsg::Request(_) => MessageClass::Request(MessageKind::Heartbeat),
            HeartbeatMsg::Reply(_) => MessageClass::Response(MessageKind::Heartbeat),
        },
        Message::SequencePaxos(message) => match message.msg {
            PaxosMsg::Prepare(_) => MessageClass::Request(MessageKind::Vote),
            PaxosMsg::Promise(_) => MessageClass::Response(MessageKind::Vote),
            PaxosMsg::AcceptSync(_) | PaxosMsg::AcceptDecide(_) | PaxosMsg::Decide(_) => {
                MessageClass::Request(MessageKind::AppendEntries)
            }
            PaxosMsg::Accepted(_) | PaxosMsg::NotAccepted(_) => MessageClass::Response(MessageKind::AppendEntries),
            _ => MessageClass::Request(MessageKind::Other),
        },
    }
}

impl EngineDriver for OmniPaxosDriver {
    fn handle_input(&mut self, input: NetworkInput) {
        // Ignore call completions: the channel resends unacknowledged messages.
        if let NetworkInput::Message { from, bytes } = input {
            for event in self.channels.receive_frame(from, &bytes) {
                self.handle_channel_event(event);
            }
        }
    }

    fn tick(&mut self) {
        self.paxos.tick();
    }

    fn handle_request(&mut self, request: PendingRequest) {
        // Reject the command instead of letting OmniPaxos forward it, because this node could not tell whether a
        // forwarded command was rejected.
        if !self.is_leader() {
            return request.reject(self.leader_hint());
        }

        match self.paxos.append(Proposal(request.command)) {
            Ok(()) => self.pending.insert(request),
            Err(_) => request.reject(self.leader_hint()),
        }
    }

    async fn process_ready(&mut self, mailbox: &Rc<Mailbox>, batch: &mut ResponseBatch) -> io::Result<()> {
        let mut messages = Vec::new();
        self.paxos.take_outgoing_messages(&mut messages);

        // State must be durable before a message refers to it, and before a leader counts itself towards a decision.
        if self.log.needs_flush.take() {
            self.log.queue.flushed().await?;
        }
        self.record_ballot_and_role();

        let now = self.host.local_time();
        let timeouts = self.channels.poll_timeouts(now);
        for peer in timeouts.reset_peers {
            self.paxos.reconnected(u64::from(peer.0));
        }

        let mut send = |to, class, bytes| {
            let message = OutgoingMessage {
                to,
                class,
                bytes,
                fields: None,
            };
            batch.send(mailbox, message);
        };
        for (to, bytes) in timeouts.overdue_frames {
            send(to, MessageClass::Request(MessageKind::Other), bytes);
        }
        for message in messages {
            let to = HostId(message.get_receiver() as u16);
            let class = classify(&message);
            let bytes = self.channels.encode_frame(to, message, now);
            send(to, class, bytes);
        }

        self.apply();
        Ok(())
    }

    fn respond_to_clients(&mut self) {
        let term = u64::from(self.promised.n);
        for (command, applied) in std::mem::take(&mut self.completed) {
            self.pending.complete(&self.host, &command, applied, term);
        }

        if !self.is_leader() {
            // Another leader may still decide these commands.
            self.pending.abandon(PendingRequest::respond_indeterminate);
        }
    }
}
