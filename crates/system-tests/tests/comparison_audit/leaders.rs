//! Who led which keys in a run, and which writes reached them. Times are in milliseconds.

use crate::scenarios::Draft;
use schism_checks::history::{Operation, OperationStatus};
use schism_run::CompletedRun;
use schism_run::systems::client_protocol::ClientReply;
use schism_trace::kv::{Op, Response};
use schism_trace::{EventKind, KeyScope, Role};
use std::collections::BTreeMap;
use std::ops::Range;

/// A period in which a running node considered itself the leader of some keys.
#[derive(Debug, Clone)]
pub(crate) struct Leader {
    pub node: u16,
    pub scope: KeyScope,
    pub period: Range<u64>,
}

/// Two leaders of the same keys, and the period that they share.
pub(crate) struct LeaderPair<'a> {
    pub leaders: [&'a Leader; 2],
    pub period: Range<u64>,
}

/// A write that a leader has acknowledged to its client.
pub(crate) struct Ack<'a> {
    pub write: &'a Operation,
    pub time: u64,
    /// The position in the trace.
    event: usize,
}

pub(crate) struct Leadership<'a> {
    draft: &'a Draft,
    run: &'a CompletedRun,
    pub leaders: Vec<Leader>,
}

/// Returns whether `operation` changed its key, and its client knows that.
pub(crate) fn is_confirmed_write(operation: &Operation) -> bool {
    matches!(
        operation.status,
        OperationStatus::Ok {
            outcome: Response::Done | Response::Swapped,
            ..
        }
    )
}

pub(crate) fn responder(operation: &Operation) -> Option<u16> {
    match operation.status {
        OperationStatus::Ok { by, .. } => by.map(|by| by.node.0),
        _ => None,
    }
}

impl<'a> Leadership<'a> {
    pub(crate) fn new(draft: &'a Draft, run: &'a CompletedRun) -> Leadership<'a> {
        let end = run.trace.events.last().unwrap().time.as_millis();
        let mut leaders: Vec<Leader> = Vec::new();
        // For each node and scope that it believes to lead, the index of the latest period in `leaders`.
        let mut beliefs: BTreeMap<(u16, KeyScope), usize> = BTreeMap::new();

        for event in &run.trace.events {
            let node = event.host.0;
            let now = event.time.as_millis();
            let believed = || beliefs.keys().filter(|key| key.0 == node).map(|key| key.1).collect();
            let scopes: Vec<KeyScope> = match event.kind {
                EventKind::Role { scope, .. } => vec![scope],
                EventKind::Crash | EventKind::Pause | EventKind::Resume => believed(),
                _ => continue,
            };

            for scope in scopes {
                if let Some(&index) = beliefs.get(&(node, scope)) {
                    leaders[index].period.end = leaders[index].period.end.min(now);
                }
                match event.kind {
                    EventKind::Role { role: Role::Leader, .. } | EventKind::Resume => {
                        beliefs.insert((node, scope), leaders.len());
                        let period = now..end;
                        leaders.push(Leader { node, scope, period });
                    }
                    EventKind::Pause => {}
                    _ => drop(beliefs.remove(&(node, scope))),
                }
            }
        }
        Leadership { draft, run, leaders }
    }

    pub(crate) fn pairs(&self) -> Vec<LeaderPair<'_>> {
        let mut pairs = Vec::new();
        for (index, first) in self.leaders.iter().enumerate() {
            for second in &self.leaders[index + 1..] {
                let period = first.period.start.max(second.period.start)..first.period.end.min(second.period.end);
                if first.node != second.node && first.scope == second.scope && !period.is_empty() {
                    let leaders = [first, second];
                    pairs.push(LeaderPair { leaders, period });
                }
            }
        }
        pairs
    }

    /// Returns whether `operation` may change a key of `leader`.
    fn is_write_for(&self, leader: &Leader, operation: &Operation) -> bool {
        let shard = KeyScope::Shard(self.draft.shard_of(operation.op.key().0));
        !matches!(operation.op, Op::Get { .. }) && [KeyScope::All, shard].contains(&leader.scope)
    }

    /// Returns the writes that `leader` acknowledged in `period`, including its last instant.
    pub(crate) fn acks(&self, leader: &Leader, period: &Range<u64>) -> Vec<Ack<'a>> {
        let mut writes = BTreeMap::new();
        for operation in &self.run.history.operations {
            let is_own = responder(operation) == Some(leader.node) && self.is_write_for(leader, operation);
            if is_own && is_confirmed_write(operation) {
                writes.insert(operation.request_id, operation);
            }
        }

        let mut acks = Vec::new();
        for (index, event) in self.run.trace.events.iter().enumerate() {
            let time = event.time.as_millis();
            if let EventKind::Acknowledge { request_id, .. } = event.kind
                && event.host.0 == leader.node
                && (period.start..=period.end).contains(&time)
                && let Some(write) = writes.get(&request_id)
            {
                acks.push(Ack {
                    write,
                    time,
                    event: index,
                });
            }
        }
        acks
    }

    /// Returns whether neither node had applied the other's write when it acknowledged its own.
    pub(crate) fn are_unaware(&self, left: &Ack, right: &Ack) -> bool {
        let events = &self.run.trace.events;
        let knew = |own: &Ack, other: &Ack| {
            events[..own.event].iter().any(|event| {
                matches!(event.kind, EventKind::Apply { request_id, .. } if request_id == other.write.request_id)
                    && event.host == events[own.event].host
            })
        };
        !knew(left, right) && !knew(right, left)
    }

    /// Returns the replies to the writes that reached `leader` as such, and that were sent or unanswered in `period`. Each comes
    /// with the time at which it was sent.
    pub(crate) fn replies_to_writes(&self, leader: &Leader, period: &Range<u64>) -> Vec<(u64, ClientReply)> {
        let mut replies = Vec::new();
        for attempt in self.run.attempts.iter().filter(|attempt| attempt.node.0 == leader.node) {
            let mut operations = self.run.history.operations.iter();
            let operation = operations.find(|operation| operation.id == attempt.operation).unwrap();
            let (reply, end) = attempt.reply.unwrap_or((ClientReply::Unknown, attempt.deadline));
            let sent = attempt.start.as_millis();

            if self.is_write_for(leader, operation)
                && self.draft.is_linked(operation.client, leader.node, sent)
                && (leader.period.start..period.end).contains(&sent)
                && end.as_millis() > period.start
            {
                replies.push((sent, reply));
            }
        }
        replies
    }

    /// Returns for how much of `period` some client could reach `leader` and was not waiting for a read. Only the clients
    /// count that began a write to its keys in that period.
    pub(crate) fn time_within_reach(&self, leader: &Leader, period: &Range<u64>) -> u64 {
        const STEP_MS: u64 = 20;

        let operations = self.run.history.operations.iter();
        let writers: Vec<u32> = operations
            .filter(|operation| self.is_write_for(leader, operation) && period.contains(&operation.start.as_millis()))
            .map(|operation| operation.client)
            .collect();
        let is_reading = |client: u32, time: u64| {
            let mut own = self.run.history.operations.iter().filter(|read| read.client == client);
            own.any(|read| !read.op.is_write() && (read.start.as_millis()..read.end.as_millis()).contains(&time))
        };
        let is_reachable = |time: &u64| {
            let mut clients = writers.iter();
            clients.any(|client| self.draft.is_linked(*client, leader.node, *time) && !is_reading(*client, *time))
        };
        period.clone().step_by(STEP_MS as usize).filter(is_reachable).count() as u64 * STEP_MS
    }
}
