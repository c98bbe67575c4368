//! A node without a network or a clock: its caller passes in messages and ticks, and sends its outgoing messages.

use crate::kv::{Command, KvRequest, KvResponse, KvStore};
use crate::storage::SharedStorage;
use omnipaxos::messages::Message;
use omnipaxos::util::LogEntry;
use omnipaxos::{ClusterConfig, OmniPaxos, OmniPaxosConfig, ServerConfig};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use tokio::sync::oneshot;

/// The number of ticks between heartbeat rounds.
const HEARTBEAT_TICKS: u64 = 10;
/// The number of ticks after which a message is resent.
const RESEND_TICKS: u64 = 20;

/// The way in which a node serves reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadMode {
    /// Reads go through the log, like writes.
    ThroughLog,
    /// Reads use the node's local state, which may be stale.
    Local,
}

/// A node's reply to a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The result of the request.
    Ok(KvResponse),
    /// The node knows of no leader, and the request had no effect.
    NoLeader,
}

/// An omnipaxos replica with its state machine.
pub struct PaxosNode {
    paxos: OmniPaxos<Command, SharedStorage>,
    store: KvStore,
    /// The number of log entries applied to the store.
    applied: usize,
    read_mode: ReadMode,
    waiting: BTreeMap<(u64, u64), oneshot::Sender<Reply>>,
}

impl PaxosNode {
    /// Creates node `pid` of a cluster numbered from 1 to `nodes`, recovering its state from `disk`.
    ///
    /// # Panics
    /// Panics if `pid` and `nodes` do not form a valid cluster configuration.
    pub fn new(pid: u64, nodes: u64, disk: SharedStorage, read_mode: ReadMode) -> PaxosNode {
        let config = OmniPaxosConfig {
            cluster_config: ClusterConfig {
                configuration_id: 1,
                nodes: (1..=nodes).collect(),
                ..ClusterConfig::default()
            },
            server_config: ServerConfig {
                pid,
                election_tick_timeout: HEARTBEAT_TICKS,
                resend_message_tick_timeout: RESEND_TICKS,
                ..ServerConfig::default()
            },
        };
        let paxos = config.build(disk).expect("the cluster configuration should be valid");
        PaxosNode { paxos, store: KvStore::default(), applied: 0, read_mode, waiting: BTreeMap::new() }
    }

    /// Submits a client's request. The result is sent through `reply`.
    pub fn submit(&mut self, command: Command, reply: oneshot::Sender<Reply>) {
        let immediate = match command.operation {
            KvRequest::Get { key } if self.read_mode == ReadMode::Local => {
                Some(Reply::Ok(KvResponse::Value(self.store.get(key))))
            }
            _ if self.paxos.get_current_leader().is_none() => Some(Reply::NoLeader),
            _ => None,
        };
        if let Some(response) = immediate {
            // The client may have stopped waiting, so ignore send errors here and below.
            let _ = reply.send(response);
            return;
        }
        let request = command.request_id;
        // omnipaxos forwards the command to the leader. It rejects commands only during reconfiguration, which is not
        // used here.
        if self.paxos.append(command).is_ok() {
            self.waiting.insert(request, reply);
        }
    }

    /// Handles a message from another node.
    pub fn handle(&mut self, message: Message<Command>) {
        self.paxos.handle_incoming(message);
        self.apply();
    }

    /// Notifies the node that the connection to `pid` was reopened, so messages may have been lost.
    pub fn on_reconnected(&mut self, pid: u64) {
        self.paxos.reconnected(pid);
    }

    /// Advances the node's clock by one tick.
    pub fn tick(&mut self) {
        self.paxos.tick();
        self.apply();
    }

    /// Removes and returns the messages to send.
    pub fn take_outgoing(&mut self) -> Vec<Message<Command>> {
        let mut messages = Vec::new();
        self.paxos.take_outgoing_messages(&mut messages);
        messages
    }

    fn apply(&mut self) {
        for entry in self.paxos.read_decided_suffix(self.applied).unwrap_or_default() {
            let LogEntry::Decided(command) = entry else { continue };
            self.applied += 1;
            let response = self.store.apply(&command);
            if let Some(reply) = self.waiting.remove(&command.request_id) {
                let _ = reply.send(Reply::Ok(response));
            }
        }
    }
}
