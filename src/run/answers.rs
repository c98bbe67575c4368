//! The situations that show in what clients were answered and by whom, whatever the system is.

use crate::history::History;
use crate::rng;
use crate::scenario::Situation;
use crate::trace::{Event, HostId, MessageId, Role, What};
use std::collections::{BTreeMap, BTreeSet};

/// A node that has acknowledged no write for so long while others did was replaced. Where each node acknowledges writes, none
/// is silent for that long.
const REPLACED_NS: u64 = 250_000_000;

/// What is known of the nodes as clients see them, up to some event.
pub(crate) struct Answers {
    nodes: usize,
    /// The acknowledged writes that are still to come, the first one last: when, and by which node.
    writes: Vec<(u64, HostId)>,
    /// The last acknowledged write; where nodes say that they lead, who said so last.
    last: Option<(u64, HostId)>,
    says_who_leads: bool,
    /// The nodes that were replaced and have heard from no other node since.
    unaware: BTreeSet<HostId>,
    /// By node and client host: requests without an answer.
    asked: BTreeSet<(HostId, HostId)>,
    /// Answers under way, and when they left: to whom by whom.
    under_way: BTreeMap<MessageId, (u64, HostId, HostId)>,
    /// Requests at nodes that were replaced and did not know it, each once, however many pieces it came in.
    in_vain: BTreeSet<(u64, HostId, HostId)>,
    counts: BTreeMap<Situation, u64>,
}

impl Answers {
    /// Before the first event.
    pub(crate) fn new(nodes: usize, history: &History) -> Answers {
        let writes = history.operations.iter().filter(|operation| operation.is_acknowledged_write());
        let writes = writes.filter_map(|write| Some((write.end_ns, write.acknowledger()?.node)));
        let mut writes: Vec<(u64, HostId)> = writes.collect();
        writes.sort_unstable_by(|one, other| other.cmp(one));
        let (unaware, asked, under_way, in_vain, counts) = Default::default();
        let (last, says_who_leads) = (None, false);
        Answers { nodes, writes, last, says_who_leads, unaware, asked, under_way, in_vain, counts }
    }

    /// The node that leads, as far as nodes say it or their answers show it, if it runs.
    pub(crate) fn writer(&self) -> Option<HostId> {
        self.last.map(|(_, node)| node)
    }

    /// How often each situation occurred. To be asked after the last event: only then it is known which answers nobody has read.
    pub(crate) fn counts(mut self) -> BTreeMap<Situation, u64> {
        // An answer in several pieces is one.
        let unread: BTreeSet<(u64, HostId, HostId)> = self.under_way.values().copied().collect();
        self.counts.insert(Situation::AnswerTooLate, unread.len() as u64);
        self.counts.insert(Situation::ReplacedLeaderAsked, self.in_vain.len() as u64);
        self.counts
    }

    fn met(&mut self, situation: Situation) {
        *self.counts.entry(situation).or_default() += 1;
    }

    fn is_node(&self, host: HostId) -> bool {
        (1..=self.nodes).contains(&host.index())
    }

    /// The next event.
    pub(crate) fn see(&mut self, event: &Event) {
        while let Some(write) = self.writes.pop_if(|(end_ns, _)| *end_ns <= event.t_ns) {
            if !self.says_who_leads {
                self.leads(write, REPLACED_NS);
            }
        }
        let host = event.host;
        match event.what {
            What::Role { role: Role::Primary, .. } => {
                self.says_who_leads = true;
                self.leads((event.t_ns, host), 0);
            }
            What::Deliver { from, .. } if self.is_node(host) && self.is_node(from) => {
                self.unaware.remove(&host);
            }
            What::Deliver { from, .. } if self.is_node(host) => {
                self.asked.insert((host, from));
                if self.unaware.contains(&host) {
                    self.in_vain.insert((event.t_ns, host, from));
                }
            }
            What::Send { to, message, payload, .. } if self.is_node(host) && !self.is_node(to) => {
                self.asked.remove(&(host, to));
                // The end of a stream is no answer.
                if payload != rng::hash_bytes(0, &[]) {
                    self.under_way.insert(message, (event.t_ns, to, host));
                }
            }
            What::Deliver { message, .. } | What::Drop { message, .. } => {
                self.under_way.remove(&message);
            }
            What::Crash => {
                if self.asked.iter().any(|(node, _)| *node == host) {
                    self.met(Situation::KilledWhileAsked);
                }
                self.asked.retain(|(node, _)| *node != host);
                self.unaware.remove(&host);
                self.last.take_if(|(_, node)| *node == host);
            }
            _ => {}
        }
    }

    /// A node leads. Another one that did was replaced, if nothing was heard of it for so long.
    fn leads(&mut self, (at_ns, node): (u64, HostId), silent_ns: u64) {
        self.unaware.remove(&node);
        let before = self.last.replace((at_ns, node));
        let replaced = before.filter(|(last_ns, other)| *other != node && last_ns + silent_ns <= at_ns);
        if let Some((_, replaced)) = replaced {
            self.unaware.insert(replaced);
            self.met(Situation::LeaderReplaced);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Acknowledger, Operation, Status};
    use crate::kv::{Key, Op, Response, Tag};
    use crate::trace::{MessageKind, Scope};

    const CLIENT: HostId = HostId(3);

    fn write(end_ms: u64, node: u16) -> Operation {
        let by = Some(Acknowledger { node: HostId(node), term: 0 });
        Operation {
            id: end_ms as u32,
            client: 0,
            tag: Tag { session: 1, sequence: 1 },
            op: Op::Put { key: Key(0), value: end_ms },
            planned_ns: 0,
            start_ns: 0,
            end_ns: end_ms * 1_000_000,
            status: Status::Ok { outcome: Response::Done, by },
            attempts: 1,
        }
    }

    fn counts(writes: &[(u64, u16)], events: &[(u64, HostId, What)]) -> Vec<u64> {
        let operations = writes.iter().map(|(end_ms, node)| write(*end_ms, *node)).collect();
        let mut answers = Answers::new(2, &History { operations });
        for (seq, (ms, host, what)) in (0..).zip(events) {
            answers.see(&Event { t_ns: ms * 1_000_000, host: *host, seq, what: *what });
        }
        let counts = answers.counts();
        let count = |situation| counts.get(&situation).copied().unwrap_or(0);
        use Situation::{AnswerTooLate, KilledWhileAsked, LeaderReplaced, ReplacedLeaderAsked};
        [LeaderReplaced, ReplacedLeaderAsked, KilledWhileAsked, AnswerTooLate].map(count).to_vec()
    }

    fn message(host: HostId, number: u32) -> MessageId {
        MessageId { host, number }
    }

    fn hears(from: HostId) -> What {
        What::Deliver { from, message: message(from, 1), class: MessageKind::Segment }
    }

    fn says(to: HostId, from: HostId) -> What {
        What::Send { to, message: message(from, 1), class: MessageKind::Segment, cause: None, payload: 5 }
    }

    #[test]
    fn a_node_that_was_replaced_learns_it_from_another_node() {
        let [one, two] = [HostId(1), HostId(2)];
        let asked = [(600, one, hears(CLIENT)), (700, one, hears(two)), (800, one, hears(CLIENT))];
        assert_eq!(counts(&[(100, 1), (500, 2)], &asked), [1, 1, 0, 0]);
        assert_eq!(counts(&[(100, 1), (200, 2), (300, 1), (500, 2)], &asked), [0, 0, 0, 0], "each of them writes");
    }

    #[test]
    fn who_says_that_it_leads_is_believed() {
        let says = |ms, node| (ms, HostId(node), What::Role { role: Role::Primary, scope: Scope::All, term: ms });
        let passed_on = [(100, 1), (500, 2), (900, 1), (1300, 2)];
        assert_eq!(counts(&passed_on, &[says(1, 1), says(1400, 1)]), [0, 0, 0, 0], "a backup passes answers on");
        assert_eq!(counts(&passed_on, &[says(1, 1), says(2, 2)]), [1, 0, 0, 0]);
    }

    #[test]
    fn a_request_is_in_hand_until_it_is_answered_and_an_answer_under_way_until_it_is_read() {
        let one = HostId(1);
        let (asks, answers, reads) = ((1, one, hears(CLIENT)), (2, one, says(CLIENT, one)), (3, CLIENT, hears(one)));
        assert_eq!(counts(&[], &[asks, (2, one, What::Crash)]), [0, 0, 1, 0]);
        assert_eq!(counts(&[], &[asks, answers, reads, (4, one, What::Crash)]), [0, 0, 0, 0]);
        assert_eq!(counts(&[], &[asks, answers]), [0, 0, 0, 1]);
    }
}
