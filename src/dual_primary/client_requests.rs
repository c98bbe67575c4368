//! Client request handling. A node serves the keys that it holds and proxies the rest.

use super::node::Node;
use crate::kv::ApplyResult;
use schism_run::systems::client_protocol::{ClientReply, ClientRequest};
use schism_sim::host::lock;
use schism_sim::network::rpc_transport::RpcError;
use schism_trace::kv::{Command, Op, Response};
use schism_trace::postcard_encoding::decode;
use schism_trace::{HostId, MessageKind};
use std::rc::Rc;

impl Node {
    /// Handles a request from a client, or one that another node has proxied.
    pub(crate) async fn serve(self: &Rc<Self>, from: HostId, request: ClientRequest, payload: Vec<u8>) -> ClientReply {
        let command = request.command;
        let shard = self.layout.shard_for_key(command.op.key());
        let holder = self.claim(shard).holder;
        if holder == self.id() {
            return self.execute(shard, &command).await;
        }

        // Proxy a request at most once, so that two nodes that disagree about the holder do not forward it in a loop. A
        // witness never proxies. If it did, requests would bypass every partition through the witness, making it a
        // hidden single point of failure.
        let is_proxied = self.memory.borrow().peer_table.is_peer(from);
        if is_proxied || self.layout.is_witness(self.id()) {
            return ClientReply::Refused { hint: None };
        }

        let timeout = self.layout.takeover_after;
        match self.call(holder, MessageKind::Request, payload, timeout).await {
            Ok(bytes) => {
                self.on_response(holder);
                decode(&bytes).unwrap_or(ClientReply::Unknown)
            }
            Err(RpcError::NotSent) => ClientReply::Refused { hint: None },
            Err(RpcError::Deadline | RpcError::Broken) => indeterminate_reply(&command),
        }
    }

    async fn execute(self: &Rc<Self>, shard: u16, command: &Command) -> ClientReply {
        let Some(term) = self.serving_term(shard) else {
            return ClientReply::Refused { hint: None };
        };
        let Some(outcome) = self.apply(command) else {
            return ClientReply::Unknown;
        };

        let upto = self.memory.borrow().peer_table.journal_end();
        if !self.wait_for_local_replication(shard, term, upto).await {
            return indeterminate_reply(command);
        }

        self.host.record_acknowledge(command.request_id, command.op.key(), term);
        ClientReply::Ok {
            outcome,
            acknowledged_by: self.id(),
            term,
        }
    }

    /// Applies a command to the replica. Returns `None` if the command is older than the last command of its session.
    fn apply(&self, command: &Command) -> Option<Response> {
        let key = command.op.key();
        let mut disk = lock(&self.disk);
        if let Op::Get { .. } = command.op {
            return Some(Response::Value(disk.replica.get(key)));
        }

        let (applied, update) = disk.replica.apply(command, self.host.wall_time(), self.id());
        if let Some(update) = update {
            if update.write.is_some() {
                self.host.record_apply(command.request_id, key);
            }
            self.memory.borrow_mut().peer_table.push(update);
            self.changed.notify_waiters();
        }

        match applied {
            ApplyResult::Fresh(outcome) | ApplyResult::Repeated(outcome) => Some(outcome),
            ApplyResult::Stale | ApplyResult::SessionExpired { .. } => None,
        }
    }

    /// Waits until every responsive same-site peer has all updates before `upto`. Returns `false` if this node stops
    /// serving the shard in `term` while waiting.
    ///
    /// Reads also wait, because a value that has been read must survive a crash of this node.
    async fn wait_for_local_replication(&self, shard: u16, term: u64, upto: u64) -> bool {
        loop {
            let changed = self.changed.notified();
            if self.serving_term(shard) != Some(term) {
                return false;
            }
            if self.is_replicated_locally(upto) {
                return true;
            }
            changed.await;
        }
    }

    fn is_replicated_locally(&self, upto: u64) -> bool {
        let now = self.host.local_time();
        let peer_table = &self.memory.borrow().peer_table;

        self.neighbours()
            .filter(|neighbour| peer_table.is_responsive(*neighbour, now))
            .all(|neighbour| peer_table.has_acknowledged(neighbour, upto))
    }
}

/// Returns the reply for a command that may or may not have been executed. A write is reported as unknown. A read has
/// no side effects, so it is reported as refused.
fn indeterminate_reply(command: &Command) -> ClientReply {
    if command.op.is_write() {
        ClientReply::Unknown
    } else {
        ClientReply::Refused { hint: None }
    }
}
