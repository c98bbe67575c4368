//! Client request handling. A node serves the keys that it holds and proxies the rest.

use super::messages::Request;
use super::node::Node;
use crate::host::{Event, Host, RpcError};
use crate::kv::{ApplyResult, Command, Op, Reply, Response};

const REFUSED: Reply = Reply::Refused { leader: None };

impl<H: Host> Node<H> {
    /// Executes a client's command, or passes it to the node that holds its key.
    pub async fn execute(&self, command: Command) -> Reply {
        let holder = self.claim(self.layout.shard_for_key(&command.key)).holder;

        // A witness never proxies. If it did, requests would bypass every partition through the witness, making it a hidden
        // single point of failure.
        if holder == self.number() || self.layout.is_witness(self.number()) {
            return self.execute_as_holder(&command).await;
        }

        let indeterminate = indeterminate_reply(&command);
        match self
            .call(holder, &Request::Forward(command), self.layout.takeover_after)
            .await
        {
            Ok(reply) => {
                self.on_response(holder);
                reply
            }
            Err(RpcError::NotSent) => REFUSED,
            Err(RpcError::NoResponse) => indeterminate,
        }
    }

    /// Executes a command if this node serves its key. No majority is asked, so another node may be doing the same.
    pub(super) async fn execute_as_holder(&self, command: &Command) -> Reply {
        let shard = self.layout.shard_for_key(&command.key);
        let Some(term) = self.serving_term(shard) else {
            return REFUSED;
        };
        let Some(response) = self.apply(command) else {
            return Reply::Unknown;
        };

        let upto = self.memory.borrow().peer_table.backlog_end();
        let is_stored =
            self.storage.flushed().await.is_ok() && self.wait_for_local_replication(shard, term, upto).await;
        if !is_stored {
            return indeterminate_reply(command);
        }

        self.host.report(Event::Acknowledged {
            request_id: command.request_id,
            key: &command.key,
            term,
        });
        Reply::Done {
            response,
            node: self.number(),
            term,
        }
    }

    /// Applies a command to the replica. Returns `None` if the command is older than the last command of its session.
    fn apply(&self, command: &Command) -> Option<Response> {
        if command.op == Op::Get {
            return Some(Response::Value(self.storage.read().replica.get(&command.key).cloned()));
        }

        let now = self.host.wall_time();
        let (result, update) = self.storage.read().replica.evaluate(command, now, self.number());
        if !update.is_empty() {
            self.store_update(update.clone());
            self.memory.borrow_mut().peer_table.push(update);
            self.changed.notify_waiters();
        }

        match result {
            ApplyResult::Fresh(response) | ApplyResult::Repeated(response) => Some(response),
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
        let now = self.host.monotonic_time();
        let peer_table = &self.memory.borrow().peer_table;

        self.neighbours()
            .filter(|neighbour| peer_table.is_responsive(*neighbour, now))
            .all(|neighbour| peer_table.has_acknowledged(neighbour, upto))
    }
}

/// Returns the reply for a command that may or may not have been executed. A write is reported as unknown. A read has
/// no side effects, so it is reported as refused.
fn indeterminate_reply(command: &Command) -> Reply {
    match command.op {
        Op::Get => REFUSED,
        Op::Put(..) | Op::Delete(_) => Reply::Unknown,
    }
}
