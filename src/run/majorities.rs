//! Which majorities the faults of a run left connected, for how long, and which clients reached them.
//!
//! This follows from the fold of faults; nodes are asked only who led, since clients that miss a leader cannot be served. The
//! nodes of such a majority run, with sound disks and clocks, and each reaches each other one both ways, as fast and as surely as
//! without faults. What no time-out can notice counts as nothing: a little latency more, a clock that drifts as real ones do.

use super::fault_spans::fault_spans;
use crate::check::connected_majority::Majority;
use crate::check::primaries::tenures;
use crate::fault::chaos::Chaos;
use crate::fault::effect::Scene;
use crate::fault::fold::{Active, ClockState, DiskState, LinkState, Passage, ProcessState};
use crate::fault::model::Fault;
use crate::fault::topology::TargetRole;
use crate::sim::World;
use crate::trace::{HostId, HostSet, MessageKind, Trace};
use std::collections::BTreeMap;

/// How many sets of nodes are looked at in search of a connected majority. Clusters of seven nodes need a few. One of dozens, with
/// links cut at random, may need more than there is time for, and is not judged then.
const MOST_SETS: u32 = 1_000;

/// A delay of less than the shortest time-out divided by this is not noticed.
pub(crate) const UNNOTICED: u64 = 20;
/// Clocks that drift by less than this are sound, and one message of so many may be lost or come twice, in parts per million.
const SELDOM_PPM: u32 = 1_000;

/// What the faults leave whole, from one change to the next.
#[derive(Debug, Clone)]
struct Whole {
    from_ns: u64,
    /// For each node that can serve, those with which it can do so, itself included. By [`HostId`].
    links: Vec<HostSet>,
    /// For each client host the nodes that it reaches; none if it misses one that led.
    clients: Vec<(HostId, HostSet)>,
    /// Each set of voters that was asked for until then. A change takes time and may never be carried out, so any may be in force.
    voters: Vec<HostSet>,
}

/// The majorities that stayed connected for longer than `least_ns` between the beginning of the first fault and the end of the
/// last, or of the load. Of several at one time, one.
/// Delays of up to `slack_ns` are not noticed.
pub(crate) fn connected(world: &World, trace: &Trace, least_ns: u64, slack_ns: u64) -> Vec<Majority> {
    let (timeline, load_ns) = (world.timeline(), world.duration_ms * 1_000_000);
    let last_ns = timeline.last_end_ns().filter(|_| world.schedule.all_end()).unwrap_or(load_ns);
    if timeline.first_begin_ns().is_none_or(|first_ns| first_ns + least_ns >= last_ns) {
        return Vec::new();
    }
    let stretches = stretches(world, trace, slack_ns);
    let mut found = Vec::new();
    let mut first = 0;
    while let Some(begun) = stretches.get(first) {
        let (mut common, mut connected, mut end) = (begun.clone(), begun.majority(), first + 1);
        while let Some(next) = stretches.get(end).filter(|_| connected.is_some()) {
            common = common.and(next);
            let Some(still) = common.majority() else { break };
            (connected, end) = (Some(still), end + 1);
        }
        let until_ns = stretches.get(end).map_or(last_ns, |next| next.from_ns.min(last_ns));
        if let Some((nodes, clients)) = connected.filter(|_| until_ns > begun.from_ns + least_ns) {
            found.push(Majority { nodes, clients, from_ns: begun.from_ns, until_ns });
        }
        // The next one outlasts what ended this one. It may have begun before.
        first = end;
        let Some(mut common) = stretches.get(end).cloned() else { break };
        while common.majority().is_some() {
            common = common.and(&stretches[first - 1]);
            first -= 1;
        }
        first = if first < end { first + 1 } else { end };
    }
    found
}

/// What the faults left whole, from change to change. The first one begins with the first fault.
fn stretches(world: &World, trace: &Trace, slack_ns: u64) -> Vec<Whole> {
    let Ok(mut active) = world.active() else { return Vec::new() };
    let spans = fault_spans(trace);
    let tenures = tenures(trace);
    let led = |from_ns: u64, until_ns: u64| -> HostSet {
        let during = tenures.iter().filter(|tenure| tenure.from_ns < until_ns && tenure.until_ns >= from_ns);
        during.map(|tenure| tenure.node).collect()
    };
    let mut voters = vec![active.voters()];
    let mut stretches: Vec<Whole> = Vec::new();
    let mut writes = Writes::default();
    let timeline = world.timeline();
    let mut edges = timeline.edges.iter().peekable();
    let mut now_ns = 0;
    while let Some(next_ns) = edges.peek().map(|edge| edge.t_ns).into_iter().chain(writes.next_end_ns(now_ns)).min() {
        now_ns = next_ns;
        while let Some(edge) = edges.next_if(|edge| edge.t_ns == now_ns) {
            active.apply(edge, spans.get(&(edge.fault as usize)).and_then(|span| span.resolved));
        }
        if !voters.contains(&active.voters()) {
            voters.push(active.voters());
        }
        writes.follow(&active, now_ns);
        let until_ns = edges.peek().map_or(u64::MAX, |edge| edge.t_ns);
        stretches.push(Whole::of(&active, now_ns, &voters, &writes, slack_ns, led(now_ns, until_ns)));
    }
    stretches
}

/// Who led from one instant to another without a break, though a fault was on its disk all the time; with this fault.
pub(crate) fn ill_leader(world: &World, trace: &Trace, from_ns: u64, until_ns: u64) -> Option<String> {
    let leader =
        tenures(trace).into_iter().find(|tenure| tenure.from_ns <= from_ns && tenure.until_ns >= until_ns)?.node;
    let (topology, spans) = (&world.topology, fault_spans(trace));
    let is_its_disk = |(at, fault): &(usize, &Fault)| {
        let scene = Scene { topology, resolved: spans.get(at).and_then(|span| span.resolved) };
        fault.kind.is_disk()
            && fault.at_ms * 1_000_000 <= from_ns
            && fault.ends_ms().is_none_or(|ends_ms| ends_ms * 1_000_000 >= until_ns)
            && fault.kind.effect(&scene).nodes().contains(leader)
    };
    let (_, fault) = world.schedule.faults.iter().enumerate().find(is_its_disk)?;
    let name = topology.name(leader);
    let kind = TargetRole::ALL.iter().fold(fault.kind.clone(), |kind, role| kind.with_role(*role, name));
    Some(format!("{name} led all the time, with the {kind}"))
}

/// What was begun on a slow disk is as slow when that fault is over.
#[derive(Default)]
struct Writes {
    /// How much longer each write takes that a node begins now.
    extra_ns: BTreeMap<HostId, u64>,
    /// When the last one ends that was begun on a slower disk.
    end_ns: BTreeMap<HostId, u64>,
}

impl Writes {
    fn follow(&mut self, active: &Active, now_ns: u64) {
        for node in active.topology().node_ids() {
            let extra_ns = active.disk(node).extra_ns;
            let before_ns = self.extra_ns.insert(node, extra_ns).unwrap_or(0);
            if active.process(node).is_dead() {
                self.end_ns.remove(&node);
            } else if before_ns > extra_ns {
                let end_ns = self.end_ns.entry(node).or_default();
                *end_ns = (now_ns + before_ns).max(*end_ns);
            }
        }
    }

    fn next_end_ns(&self, after_ns: u64) -> Option<u64> {
        self.end_ns.values().copied().filter(|end_ns| *end_ns > after_ns).min()
    }

    /// Whether a node may still wait for one for longer than is not noticed.
    fn are_late(&self, node: HostId, now_ns: u64, slack_ns: u64) -> bool {
        self.end_ns.get(&node).is_some_and(|end_ns| *end_ns > now_ns + slack_ns)
    }
}

/// Those of these hosts that `host` reaches and is reached by, itself included.
fn reached(host: HostId, among: HostSet, passes: impl Fn(HostId, HostId) -> bool) -> HostSet {
    among.iter().filter(|other| *other == host || passes(host, *other) && passes(*other, host)).collect()
}

/// Whether a set has more than half of each of these sets of voters.
fn is_majority(nodes: HostSet, voters: &[HostSet]) -> bool {
    voters.iter().all(|voters| nodes.intersection(*voters).len() * 2 > voters.len())
}

/// Whether messages fare as usual, but for what is not noticed.
fn is_hardly_worse(chaos: Chaos, usual: Chaos, slack_ns: u64) -> bool {
    let delay_ms = |chaos: Chaos| chaos.jitter_ms + if chaos.reorder_ppm > 0 { chaos.reorder_ms } else { 0 };
    chaos.loss_ppm <= usual.loss_ppm + SELDOM_PPM
        && chaos.duplicate_ppm <= usual.duplicate_ppm + SELDOM_PPM
        && (chaos.reorder_ppm <= usual.reorder_ppm + SELDOM_PPM
            || delay_ms(chaos) * 1_000_000 <= delay_ms(usual) * 1_000_000 + slack_ns)
        && chaos.jitter_ms * 1_000_000 <= usual.jitter_ms * 1_000_000 + slack_ns
}

impl Whole {
    /// `led` are the nodes that led until the next change.
    fn of(active: &Active, from_ns: u64, voters: &[HostSet], writes: &Writes, slack_ns: u64, led: HostSet) -> Whole {
        let topology = active.topology();
        let is_usual = |from: HostId, to: HostId| {
            let is_baseline =
                |kind: &MessageKind| is_hardly_worse(active.chaos(from, to, *kind), active.baseline(), slack_ns);
            let link = active.link(from, to);
            link.extra_ns <= slack_ns
                && LinkState { extra_ns: 0, ..link } == LinkState::default()
                && MessageKind::ALL.iter().all(is_baseline)
        };
        let is_open = |from: HostId, to: HostId| matches!(active.link(from, to).passage(), Passage::Open { .. });
        let is_able = |node: &HostId| {
            let (disk, ClockState { offset_ns, drift_ppm }) = (active.disk(*node), active.clock(*node));
            active.process(*node) == ProcessState::Running
                && disk.extra_ns <= slack_ns
                && !writes.are_late(*node, from_ns, slack_ns)
                && DiskState { extra_ns: 0, ..disk } == DiskState::default()
                && offset_ns.unsigned_abs() <= slack_ns
                && drift_ppm.unsigned_abs() <= u64::from(SELDOM_PPM)
        };
        let alive: HostSet = topology.node_ids().filter(|node| !active.process(*node).is_dead()).collect();
        let able: HostSet = alive.iter().filter(is_able).collect();
        let mut links = vec![HostSet::EMPTY; topology.hosts()];
        for node in able.iter() {
            links[node.index()] = reached(node, able, is_usual);
        }
        // The others may follow any node that reaches a majority. Clients that miss it are not their fault.
        let followed = |node: &HostId| is_majority(reached(*node, alive, is_open), voters);
        let leaders: HostSet = led.intersection(alive).iter().filter(followed).collect();
        let clients = topology.all_clients().iter().map(|client| {
            let nodes = reached(client, alive, is_usual);
            (client, if leaders.minus(nodes).is_empty() { nodes } else { HostSet::EMPTY })
        });
        Whole { from_ns, links, clients: clients.collect(), voters: voters.to_vec() }
    }

    /// What is whole here and there.
    fn and(&self, other: &Whole) -> Whole {
        let links = self.links.iter().zip(&other.links).map(|(one, other)| one.intersection(*other)).collect();
        let both = self.clients.iter().zip(&other.clients);
        let clients = both.map(|((client, one), (_, other))| (*client, one.intersection(*other))).collect();
        let later = if self.from_ns > other.from_ns { self } else { other };
        Whole { from_ns: later.from_ns, links, clients, voters: later.voters.clone() }
    }

    /// A majority of the voters that all reach each other, and the client hosts that reach all of them, if any does.
    fn majority(&self) -> Option<(HostSet, HostSet)> {
        let able = (0u16..).map(HostId).zip(&self.links).filter(|(_, links)| !links.is_empty()).map(|(node, _)| node);
        let able: HostSet = able.collect();
        let mut sets = MOST_SETS;
        let mut reaches: Vec<HostSet> = self.clients.iter().map(|(_, nodes)| nodes.intersection(able)).collect();
        // Those who reach most come first.
        reaches.sort_by_key(|nodes| std::cmp::Reverse(nodes.len()));
        let nodes = reaches.into_iter().find_map(|nodes| self.majority_of(nodes, &mut sets))?;
        let clients = self.clients.iter().filter(|(_, reached)| nodes.minus(*reached).is_empty());
        Some((nodes, clients.map(|(client, _)| *client).collect()))
    }

    /// The same among these nodes. Of two that do not reach each other, one must go.
    fn majority_of(&self, nodes: HostSet, sets: &mut u32) -> Option<HostSet> {
        *sets = sets.checked_sub(1)?;
        if !is_majority(nodes, &self.voters) {
            return None;
        }
        let missed = |node: HostId| nodes.minus(self.links[node.index()]);
        let loneliest = nodes.iter().max_by_key(|node| missed(*node).len())?;
        if missed(loneliest).is_empty() {
            return Some(nodes);
        }
        let without = self.majority_of(nodes.minus(HostSet::one(loneliest)), sets);
        without.or_else(|| self.majority_of(nodes.minus(missed(loneliest)), sets))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::{Options, System, plan, run};
    use crate::scenario::Scenario;
    use crate::trace::{Event, Role, Scope, What};

    /// From when to when which nodes were connected, and how many client hosts reached them. There are two sites, of three nodes
    /// and of two.
    fn found(faults: &str, least_ms: u64) -> Vec<(u64, u64, String, usize)> {
        found_under(None, faults, least_ms)
    }

    /// The same while this node leads.
    fn found_under(leader: Option<u16>, faults: &str, least_ms: u64) -> Vec<(u64, u64, String, usize)> {
        let text = format!(
            r#"
version = 1
name = "faults"
title = "Faults"
sites = [{{ name = "east", nodes = 3, clients = 3 }}, {{ name = "west", nodes = 2, clients = 3 }}]
faults = [{faults}]"#
        );
        let world = plan(&Scenario::parse("faults", &text).unwrap(), 1).world;
        let leads = What::Role { role: Role::Primary, scope: Scope::All, term: 1 };
        let leads = leader.map(|node| Event { t_ns: 0, host: HostId(node), seq: 0, what: leads });
        let end = Event { t_ns: 30_000_000_000, host: HostId::WORLD, seq: 0, what: What::FaultEnd { fault: 0 } };
        let trace = Trace { events: leads.into_iter().chain([end]).collect(), ..Trace::default() };
        let all = connected(&world, &trace, least_ms * 1_000_000, 25_000_000);
        let ms = |ns: u64| ns / 1_000_000;
        all.iter().map(|one| (ms(one.from_ns), ms(one.until_ns), one.nodes.to_string(), one.clients.len())).collect()
    }

    const CUT: &str = r#"{ at_ms = 2000, for_ms = 9000, fault = "partition", groups = [["east"], ["west"]] }"#;

    fn east(from_ms: u64, until_ms: u64) -> [(u64, u64, String, usize); 1] {
        [(from_ms, until_ms, "n1, n2, n3".to_owned(), 1)]
    }

    #[test]
    fn the_greater_side_of_a_cut_is_connected_and_its_own_clients_reach_it() {
        assert_eq!(found(CUT, 5000), east(2000, 11_000));
        assert_eq!(found(CUT, 9000), [], "not longer than that");
        assert_eq!(found("", 0), [], "nothing was broken");
    }

    #[test]
    fn faults_beside_it_do_not_end_it_and_faults_within_do() {
        let with = |fault: &str| found(&format!("{CUT}, {{ at_ms = 4000, for_ms = 1000, {fault} }}"), 4000);
        assert_eq!(with(r#"fault = "kill", target = "n5""#), east(2000, 11_000));
        let within = [
            r#"fault = "pause", target = "n2""#,
            r#"fault = "clock", target = "n2", drift_ppm = -1001"#,
            r#"fault = "clock", target = "n2", offset_ms = -26"#,
            r#"fault = "one_way", from = ["n1"], to = ["n2"]"#,
            r#"fault = "latency", a = ["n1"], b = ["n2"], extra_ms = 26"#,
            r#"fault = "messages", from = ["n1"], to = ["n2"], loss_ppm = 1001"#,
            r#"fault = "messages", from = ["n1"], to = ["n2"], jitter_ms = 26"#,
            r#"fault = "partition", groups = [["n2"], ["east.clients"]]"#,
        ];
        for fault in within {
            assert_eq!(with(fault), east(5000, 11_000), "{fault}");
        }
        // What was begun on the slow disk is late.
        assert_eq!(with(r#"fault = "slow_disk", target = "n2", extra_ms = 900"#), east(5900, 11_000));
        let unnoticed = [
            r#"fault = "slow_disk", target = "n2", extra_ms = 25"#,
            r#"fault = "clock", target = "n2", drift_ppm = 10, offset_ms = 5"#,
            r#"fault = "latency", a = ["n1"], b = ["n2"], extra_ms = 25"#,
            r#"fault = "messages", from = ["n1"], to = ["n2"], loss_ppm = 5, duplicate_ppm = 5, jitter_ms = 1"#,
        ];
        for fault in unnoticed {
            assert_eq!(with(fault), east(2000, 11_000), "{fault}");
        }
    }

    #[test]
    fn two_that_overlap_are_both_found() {
        let away = |node: &str, at_ms: u64| {
            format!(
                r#"{{ at_ms = {at_ms}, for_ms = 6000, fault = "isolate", target = "{node}", from_clients = true }}"#
            )
        };
        let both = found(&[away("n1", 1000), away("n2", 6000), away("n3", 11_000)].join(", "), 8000);
        let nodes = |at: usize| (both[at].0, both[at].1, both[at].2.as_str());
        assert_eq!((nodes(0), nodes(1), both.len()), ((1000, 11_000, "n3, n4, n5"), (7000, 17_000, "n1, n4, n5"), 2));
    }

    #[test]
    fn it_is_a_majority_of_all_voters_that_were_ever_asked_for() {
        let with = |voters: &str| {
            let members = format!(r#"{{ at_ms = 1000, for_ms = 500, fault = "membership", voters = [{voters}] }}"#);
            found(&format!("{members}, {CUT}"), 5000).len()
        };
        assert_eq!((with(r#""n1", "n2", "n4""#), with(r#""n3", "n4", "n5""#)), (1, 0));
    }

    #[test]
    fn clients_that_miss_a_node_of_the_majority_or_its_leader_do_not_count() {
        let hide = |node: &str| {
            let groups = format!(r#"[["{node}"], ["east.clients", "west.clients"]]"#);
            format!(r#"{{ at_ms = 2000, for_ms = 9000, fault = "partition", groups = {groups} }}"#)
        };
        let rest = [(2000, 11_000, "n2, n3, n4, n5".to_owned(), 2)];
        assert_eq!(found(&hide("n1"), 5000), rest);
        assert_eq!(found_under(Some(2), &hide("n1"), 5000), rest);
        assert_eq!(found_under(Some(1), &hide("n1"), 5000), [], "they are sent to it");
        assert_eq!(found(&format!("{CUT}, {}", hide("n1")), 5000), [], "it is needed");
    }

    /// Jepsen's ring of majorities: each node reaches a majority, and in none of them do all reach each other.
    #[test]
    fn a_ring_of_majorities_has_none() {
        let ring =
            r#"{ at_ms = 2000, for_ms = 9000, fault = "majorities_ring", order = ["n1", "n2", "n3", "n4", "n5"] }"#;
        assert_eq!(found(ring, 5000), []);
    }

    /// Its heartbeats need no disk, so nobody stands for election.
    #[test]
    fn a_leader_that_is_heard_and_too_slow_is_named_and_no_other_fault_excuses_it() {
        let found = |more: &str| {
            let text = format!(
                r#"
version = 1
name = "slow"
title = "Slow"
sites = [{{ name = "east", nodes = 3, clients = 5 }}, {{ name = "west", nodes = 2, clients = 5 }}]
workload = {{ operations = 800, start_ms = 1000 }}
timing = {{ duration_ms = 22000, heartbeat_ms = 100, election_min_ms = 500, election_max_ms = 1000, attempt_timeout_ms = 400 }}
faults = [{{ at_ms = 5000, for_ms = 15000, fault = "slow_disk", target = "@leader", extra_ms = 300 }}{more}]"#
            );
            let scenario = Scenario::parse("slow", &text).unwrap();
            let run = run(&scenario, System::RAFT, 0, &Options::default()).expect("it runs");
            let sentences = run.outcome.violations.into_iter().map(|found| found.certificate.sentence);
            sentences.collect::<Vec<_>>().join("; ")
        };
        let during = |fault: &str| format!(", {{ at_ms = 5000, for_ms = 15000, {fault} }}");
        let named = "; n1 led all the time, with the disk of n1 slower by 300 ms";
        let (alone, hidden) =
            (found(""), found(&during(r#"fault = "partition", groups = [["n5"], ["east.clients", "west.clients"]]"#)));
        assert!(alone.starts_with("n2, n3, n4 and n5 reached each other") && alone.ends_with(named), "{alone}");
        assert!(hidden.starts_with("n2, n3 and n4 reached each other") && hidden.ends_with(named), "{hidden}");
        let dead = ["n4", "n5"].map(|node| during(&format!(r#"fault = "kill", target = "{node}""#)));
        assert_eq!(found(&dead.concat()), "", "without the slow node there is no majority");
    }
}
