//! The clients that wait for an answer of a node: for their commands to be applied, or for their reads to be allowed.

use schism::host::Host;
use schism::kv::{Applied, Command, Response, Tag};
use schism::systems::message::encode;
use schism::systems::protocol::Reply;
use schism::trace::HostId;
use std::collections::BTreeMap;
use tokio::sync::oneshot;

/// The way back to a client.
pub(crate) type ReplyTo = oneshot::Sender<Vec<u8>>;

/// A request that waits for the engine.
pub(crate) struct Asked {
    /// What the client wants.
    pub command: Command,
    /// The way back to it.
    pub reply_to: ReplyTo,
}

impl Asked {
    /// Answers the client, which may have stopped waiting.
    pub(crate) fn answer(self, reply: &Reply) {
        let _ = self.reply_to.send(encode(reply));
    }

    /// Says that the command may have an effect, or not.
    pub(crate) fn leave_open(self) {
        self.answer(&Reply::Unknown);
    }

    /// Refuses the command, which has had no effect and will have none.
    pub(crate) fn refuse(self, hint: Option<HostId>) {
        self.answer(&Reply::Refused { hint });
    }
}

/// The clients whose commands are in the log, or under way into it.
#[derive(Default)]
pub(crate) struct Pending {
    proposed: BTreeMap<Tag, Vec<Asked>>,
}

impl Pending {
    /// A command was handed to the engine.
    pub(crate) fn proposed(&mut self, asked: Asked) {
        self.proposed.entry(asked.command.tag).or_default().push(asked);
    }

    /// A command was applied, in this term.
    pub(crate) fn applied(&mut self, host: &Host, command: &Command, applied: Applied, term: u64) {
        for asked in self.proposed.remove(&command.tag).unwrap_or_default() {
            let reply = match applied {
                Applied::Fresh(outcome) | Applied::Repeated(outcome) => acknowledge(host, command, outcome, term),
                Applied::Stale => Reply::Unknown,
            };
            asked.answer(&reply);
        }
    }

    /// This node leads no more. What becomes of the commands, it will not learn.
    pub(crate) fn abandon(&mut self, tell: fn(Asked)) {
        std::mem::take(&mut self.proposed).into_values().flatten().for_each(tell);
    }
}

/// Acknowledges a command.
pub(crate) fn acknowledge(host: &Host, command: &Command, outcome: Response, term: u64) -> Reply {
    host.record_acknowledge(command.tag, command.op.key(), term);
    Reply::Ok { outcome, acknowledged_by: host.id(), term }
}
