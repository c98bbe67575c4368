//! While faults last, a majority of which all nodes reach each other serves the clients that reach it, in bounded time.
//!
//! Whatever the other nodes do: a leader that is heard and cannot commit, or one that comes back every other second with a higher
//! term. Liveness after the last fault says nothing about that. Protocols differ here: Ng, Haridi and Carbone, "Omni-Paxos:
//! Breaking the Barriers of Partial Connectivity", EuroSys 2023.
//!
//! What counts is how long clients waited between two acknowledgements. A time in which nobody asked anything is none in which
//! nobody was served; nor is one in which clients, led astray by the others, asked no node of the majority.

use super::{Certificate, CheckName, Violation, seconds};
use crate::history::{History, Operation};
use schism_trace::{HostId, HostSet, MessageKind, Trace, What};

/// A majority of the voters that faults left connected for a while.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Majority {
    /// Its nodes.
    pub nodes: HostSet,
    /// The client hosts that reached all of them.
    pub clients: HostSet,
    /// Since when, in nanoseconds.
    pub from_ns: u64,
    /// Until when.
    pub until_ns: u64,
}

/// The requirements on the system.
#[derive(Debug, Clone, Copy)]
pub struct Params<'a> {
    /// The majorities that faults left connected.
    pub majorities: &'a [Majority],
    /// For each client the host on which it lives.
    pub homes: &'a [HostId],
    /// How long clients may wait until any of them is served, in nanoseconds.
    pub limit_ns: u64,
}

/// A time in which no client was served.
#[derive(Debug, Clone, Copy, Default)]
struct Silence {
    from_ns: u64,
    until_ns: u64,
    /// For how long any client waited for an answer.
    waited_ns: u64,
    /// How many operations were under way.
    tried: usize,
}

/// The longest time beyond the limit in which a connected majority served nobody. Operations are in order of their start.
pub fn check(history: &History, trace: &Trace, params: &Params) -> Option<Violation> {
    let silences = params.majorities.iter().flat_map(|majority| {
        let own = |operation: &&Operation| {
            let home = params.homes.get(operation.client as usize);
            home.is_some_and(|home| majority.clients.contains(*home))
        };
        let operations: Vec<&Operation> = history.operations.iter().filter(own).collect();
        let silences = silences(&operations, majority, params.limit_ns);
        silences.into_iter().map(move |silence| (majority, silence))
    });
    let found = silences
        .filter(|(_, silence)| silence.waited_ns > params.limit_ns)
        .filter(|(majority, silence)| is_asked(trace, majority, silence.from_ns + params.limit_ns, silence.until_ns));
    let (majority, silence) = found.max_by_key(|(_, silence)| silence.waited_ns)?;
    let nodes: Vec<HostId> = majority.nodes.iter().collect();
    let names: Vec<String> = nodes.iter().map(HostId::to_string).collect();
    let (last, others) = names.split_last()?;
    let names = if others.is_empty() { last.clone() } else { format!("{} and {last}", others.join(", ")) };
    let (from, until) = (seconds(silence.from_ns), seconds(silence.until_ns));
    let sentence = format!(
        "{names} reached each other from {} to {until}, and no client of theirs was served: {} operations were tried",
        from.trim_end_matches(" s"),
        silence.tried
    );
    let (since_ns, at_ns) = (Some(silence.from_ns), Some(silence.until_ns));
    let certificate = Certificate { sentence, nodes, since_ns, at_ns, ..Certificate::default() };
    Some(Violation { check: CheckName::ConnectedMajority, certificate })
}

/// The times of more than `limit_ns` between two acknowledgements while a majority was connected.
fn silences(operations: &[&Operation], majority: &Majority, limit_ns: u64) -> Vec<Silence> {
    let (from_ns, until_ns) = (majority.from_ns, majority.until_ns);
    let acked = operations.iter().filter(|operation| operation.outcome().is_some()).map(|operation| operation.end_ns);
    let mut ends: Vec<u64> = acked.filter(|ns| (from_ns..until_ns).contains(ns)).chain([from_ns, until_ns]).collect();
    ends.sort_unstable();
    let between = |ends: &[u64]| {
        let mut silence = Silence { from_ns: ends[0], until_ns: ends[1], ..Silence::default() };
        let mut counted_ns = silence.from_ns;
        let during = |operation: &&&Operation| operation.start_ns < ends[1] && operation.end_ns > ends[0];
        for operation in operations.iter().filter(during) {
            let until_ns = operation.end_ns.min(ends[1]);
            silence.waited_ns += until_ns.saturating_sub(operation.start_ns.max(counted_ns));
            counted_ns = counted_ns.max(until_ns);
            silence.tried += 1;
        }
        silence
    };
    ends.windows(2).filter(|ends| ends[1] - ends[0] > limit_ns).map(between).collect()
}

/// Whether a client asked a node of the majority in this time.
fn is_asked(trace: &Trace, majority: &Majority, from_ns: u64, until_ns: u64) -> bool {
    let at = |ns: u64| trace.events.partition_point(|event| event.t_ns < ns);
    trace.events[at(from_ns)..at(until_ns)].iter().any(|event| {
        let What::Deliver { from, class, .. } = event.what else { return false };
        class != MessageKind::Members && majority.clients.contains(from) && majority.nodes.contains(event.host)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Status;
    use schism_trace::kv::{Key, Op, Response, Tag};
    use schism_trace::{Event, MessageId};

    const CLIENTS: HostId = HostId(6);
    const ELSEWHERE: HostId = HostId(7);
    const LIMIT_NS: u64 = 7_000_000_000;

    /// An operation of `client` from one second to another.
    fn operation(client: u32, from_s: f64, until_s: f64, is_acked: bool) -> Operation {
        let status = if is_acked { Status::Ok { outcome: Response::Done, by: None } } else { Status::Info };
        let (start_ns, end_ns) = ((from_s * 1e9) as u64, (until_s * 1e9) as u64);
        let (tag, op) = (Tag { session: 0, sequence: 0 }, Op::Get { key: Key(1) });
        Operation { id: 0, client, tag, op, planned_ns: start_ns, start_ns, end_ns, status, attempts: 1 }
    }

    /// Operations of client 0 that last two seconds each, all in vain.
    fn in_vain(from_s: u32, until_s: u32) -> Vec<Operation> {
        (from_s..until_s).step_by(2).map(|s| operation(0, s.into(), f64::from(s) + 2.0, false)).collect()
    }

    /// What the check says of n2, n3 and n4, connected from 8 to 28 s, if clients ask `asked` every second. Client 0 reaches them,
    /// client 1 does not.
    fn judge(operations: &[Operation], asked: HostId) -> Option<Certificate> {
        let request = |s: u64| {
            let message = MessageId { host: CLIENTS, number: s as u32 };
            let what = What::Deliver { from: CLIENTS, message, class: MessageKind::Request };
            Event { t_ns: s * 1_000_000_000, host: asked, seq: 0, what }
        };
        let trace = Trace { nodes: 5, events: (0..40).map(request).collect(), ..Trace::default() };
        let nodes = [2, 3, 4].map(HostId).into_iter().collect();
        let (clients, from_ns, until_ns) = (HostSet::one(CLIENTS), 8_000_000_000, 28_000_000_000);
        let majorities = &[Majority { nodes, clients, from_ns, until_ns }];
        let mut history = History { operations: operations.to_vec() };
        history.sort();
        let params = Params { majorities, homes: &[CLIENTS, ELSEWHERE], limit_ns: LIMIT_NS };
        check(&history, &trace, &params).map(|found| found.certificate)
    }

    #[test]
    fn a_majority_that_serves_nobody_is_named_with_the_time() {
        let found = judge(&in_vain(8, 28), HostId(3)).unwrap();
        assert_eq!(
            found.sentence,
            "n2, n3 and n4 reached each other from 8.000 to 28.000 s, and no client of theirs was served: 10 operations were tried"
        );
        assert_eq!(found.nodes, [2, 3, 4].map(HostId));
        assert_eq!((found.since_ns, found.at_ns), (Some(8_000_000_000), Some(28_000_000_000)));
    }

    #[test]
    fn one_answer_is_enough_as_long_as_the_next_comes_in_time() {
        let and = |operation| judge(&[in_vain(8, 28), vec![operation]].concat(), HostId(3)).map(|found| found.since_ns);
        assert_eq!(and(operation(0, 14.5, 14.6, true)), Some(Some(14_600_000_000)), "13.4 s without another");
        let served = [operation(0, 14.5, 14.6, true), operation(0, 21.4, 21.5, true)];
        assert_eq!(judge(&[in_vain(8, 28), served.to_vec()].concat(), HostId(3)), None);
        assert_eq!(
            and(operation(1, 14.5, 14.6, true)),
            Some(Some(8_000_000_000)),
            "of a client elsewhere it says nothing"
        );
    }

    #[test]
    fn who_does_not_ask_is_not_unserved() {
        assert_eq!(judge(&in_vain(8, 14), HostId(3)), None, "six seconds of waiting in twenty");
        assert!(judge(&[in_vain(8, 12), in_vain(20, 24)].concat(), HostId(3)).is_some(), "eight");
        assert_eq!(judge(&in_vain(8, 28), HostId(5)), None, "clients asked another node only");
        assert_eq!(judge(&in_vain(28, 40), HostId(3)), None, "it was over by then");
    }
}
