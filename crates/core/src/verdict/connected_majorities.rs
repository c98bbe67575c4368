//! Finds the majorities that stayed connected despite faults. For each majority, this module also determines how long
//! it lasted and which clients could reach it.
//!
//! Connectivity is derived from the active faults. The trace is used only to identify leaders, because clients that
//! cannot reach the leader cannot be served. In a connected majority, all nodes are running with healthy disks and
//! clocks, and every pair communicates in both directions with normal latency and loss. Effects too small to trigger a
//! timeout, such as slight latency or realistic clock drift, are ignored.

use super::data_loss::loss_times;
use crate::check::leader_tenures::tenures;
use crate::check::majority_availability::ConnectedMajority;
use crate::fault::active_faults::{ActiveFaults, ClockSkew, DiskState, LinkState, LinkStatus, ProcessState};
use crate::fault::effect::TargetResolver;
use crate::fault::message_chaos::MessageChaos;
use crate::fault::schedule::Fault;
use crate::fault::topology::TargetRole;
use crate::metrics::fault_spans::fault_spans;
use crate::sim::SimulationSpec;
use crate::trace::{EventKind, HostId, HostSet, MessageKind, Trace};
use std::collections::BTreeMap;

/// The maximum number of node sets examined per search. A seven-node cluster needs only a few. A cluster with dozens of
/// nodes and random partitions may exceed the limit, in which case the run is inconclusive.
const MAX_SETS_EXAMINED: u32 = 1_000;

/// A delay is negligible if it is less than the shortest timeout divided by this value.
pub(crate) const NEGLIGIBLE_DELAY_DIVISOR: u64 = 20;
/// The largest negligible clock drift, message loss or duplication rate, in parts per million.
const NEGLIGIBLE_PPM: u32 = 1_000;

/// The error of a search that reached [`MAX_SETS_EXAMINED`].
#[derive(Debug)]
pub(crate) struct SearchLimitReached;

/// The healthy nodes and links during an interval in which the active faults do not change.
#[derive(Debug, Clone)]
struct Connectivity {
    from_ns: u64,
    /// For each healthy node, the healthy nodes that it is connected to, including itself. Indexed by [`HostId`].
    links: Vec<HostSet>,
    /// The nodes that each client host can reach. The set is empty if the host cannot reach a leader.
    clients: Vec<(HostId, HostSet)>,
    /// Every voter set requested so far. A membership change takes time and may never complete, so any of them may be
    /// in effect.
    voters: Vec<HostSet>,
}

/// Returns the majorities that stayed connected for longer than `min_ns`. The search covers the period from the start
/// of the first fault to the end of the last fault or of the workload.
///
/// If several majorities are connected at the same time, only one is returned. Delays of up to `slack_ns` are ignored.
pub(crate) fn find_connected_majorities(
    spec: &SimulationSpec,
    trace: &Trace,
    min_ns: u64,
    slack_ns: u64,
) -> Result<Vec<ConnectedMajority>, SearchLimitReached> {
    let (timeline, load_ns) = (spec.timeline(), spec.duration_ms * 1_000_000);
    let last_ns = timeline
        .last_end_ns()
        .filter(|_| spec.schedule.all_faults_end())
        .unwrap_or(load_ns);
    if timeline
        .first_start_ns()
        .is_none_or(|first_ns| first_ns + min_ns >= last_ns)
    {
        return Ok(Vec::new());
    }
    let intervals = connectivity_intervals(spec, trace, slack_ns);
    let mut majorities = Vec::new();
    let mut first = 0;
    while let Some(start) = intervals.get(first) {
        let (mut common, mut connected, mut end) = (start.clone(), start.find_majority()?, first + 1);
        while let Some(next) = intervals.get(end).filter(|_| connected.is_some()) {
            common = common.intersect(next);
            let Some(majority) = common.find_majority()? else { break };
            (connected, end) = (Some(majority), end + 1);
        }
        let until_ns = intervals.get(end).map_or(last_ns, |next| next.from_ns.min(last_ns));
        if let Some((nodes, clients)) = connected.filter(|_| until_ns > start.from_ns + min_ns) {
            majorities.push(ConnectedMajority {
                nodes,
                clients,
                from_ns: start.from_ns,
                until_ns,
            });
        }
        // The next majority may already have been connected before this one ended, so search backwards for its start.
        first = end;
        let Some(mut common) = intervals.get(end).cloned() else {
            break;
        };
        while common.find_majority()?.is_some() {
            common = common.intersect(&intervals[first - 1]);
            first -= 1;
        }
        first = if first < end { first + 1 } else { end };
    }
    Ok(majorities)
}

/// Returns the client hosts that can reach a connected majority after the last change of the faults, or `None` if there
/// is no such majority.
pub(crate) fn find_final_clients(
    spec: &SimulationSpec,
    trace: &Trace,
    slack_ns: u64,
) -> Result<Option<HostSet>, SearchLimitReached> {
    let majority = connectivity_intervals(spec, trace, slack_ns)
        .last()
        .map(Connectivity::find_majority)
        .transpose()?;
    Ok(majority.flatten().map(|(_, clients)| clients))
}

/// Returns the connectivity of each interval between fault changes, starting at the first fault.
fn connectivity_intervals(spec: &SimulationSpec, trace: &Trace, slack_ns: u64) -> Vec<Connectivity> {
    let Ok(mut active) = spec.initial_fault_state() else {
        return Vec::new();
    };
    let spans = fault_spans(trace);
    let tenures = tenures(trace);
    let leaders_during = |from_ns: u64, until_ns: u64| -> HostSet {
        let during = tenures
            .iter()
            .filter(|tenure| tenure.from_ns < until_ns && tenure.until_ns >= from_ns);
        during.map(|tenure| tenure.node).collect()
    };
    let losses = loss_times(spec, trace);
    let mut previous = active.members().voters;
    let mut voters = vec![previous];
    let uses_commands = trace.events.iter().any(|event| event.kind == EventKind::CommandStart);
    let mut intervals: Vec<Connectivity> = Vec::new();
    let mut writes = SlowWrites::default();
    let timeline = spec.timeline();
    let mut edges = timeline.transitions.iter().peekable();
    let mut now_ns = 0;
    while let Some(next_ns) = edges
        .peek()
        .map(|edge| edge.t_ns)
        .into_iter()
        .chain(writes.next_end_ns(now_ns))
        .min()
    {
        now_ns = next_ns;
        while let Some(edge) = edges.next_if(|edge| edge.t_ns == now_ns) {
            active.apply(
                edge,
                spans
                    .get(&(edge.fault as usize))
                    .map(|span| span.role_holders)
                    .unwrap_or_default(),
            );
        }
        let requested = active.members().voters;
        // Commands change one member at a time, so any set in between may be in effect.
        for node in previous
            .union(requested)
            .difference(previous.intersection(requested))
            .iter()
            .filter(|_| uses_commands)
        {
            let node = HostSet::singleton(node);
            let neighbours = Vec::from_iter(voters.iter().flat_map(|set| [set.union(node), set.difference(node)]));
            neighbours.into_iter().for_each(|set| add_once(&mut voters, set));
        }
        add_once(&mut voters, requested);
        previous = requested;
        writes.update(&active, now_ns);
        let until_ns = edges.peek().map_or(u64::MAX, |edge| edge.t_ns);
        let lost = losses
            .iter()
            .filter(|(lost_ns, _)| *lost_ns < until_ns)
            .map(|(_, node)| *node)
            .collect();
        intervals.push(Connectivity::new(
            &active,
            now_ns,
            &voters,
            &writes,
            slack_ns,
            leaders_during(now_ns, until_ns),
            lost,
        ));
    }
    intervals
}

fn add_once(sets: &mut Vec<HostSet>, set: HostSet) {
    if !sets.contains(&set) {
        sets.push(set);
    }
}

/// Returns a description of the node, if any, that had a disk fault and was leader throughout `from_ns..until_ns`.
pub(crate) fn describe_faulty_leader(
    spec: &SimulationSpec,
    trace: &Trace,
    from_ns: u64,
    until_ns: u64,
) -> Option<String> {
    let leader = tenures(trace)
        .into_iter()
        .find(|tenure| tenure.from_ns <= from_ns && tenure.until_ns >= until_ns)?
        .node;
    let (topology, spans) = (&spec.topology, fault_spans(trace));
    let affects_leader_disk = |(index, fault): &(usize, &Fault)| {
        let resolver = TargetResolver {
            topology,
            role_holders: spans.get(index).map(|span| span.role_holders).unwrap_or_default(),
        };
        fault.kind.is_disk_fault()
            && fault.at_ms * 1_000_000 <= from_ns
            && fault.end_ms().is_none_or(|ends_ms| ends_ms * 1_000_000 >= until_ns)
            && fault.kind.effect(&resolver).nodes().contains(leader)
    };
    let (_, fault) = spec.schedule.faults.iter().enumerate().find(affects_leader_disk)?;
    let name = topology.host_name(leader);
    let kind = TargetRole::ALL
        .iter()
        .fold(fault.kind.clone(), |kind, role| kind.with_role(*role, name));
    Some(format!("{name} was the leader throughout, despite a fault: {kind}"))
}

/// Tracks writes started on a slow disk, which remain slow after the fault ends.
#[derive(Default)]
struct SlowWrites {
    /// The extra latency of a write started now, by node.
    extra_ns: BTreeMap<HostId, u64>,
    /// For each node, the time by which all writes that started before its disk became faster will have completed.
    end_ns: BTreeMap<HostId, u64>,
}

impl SlowWrites {
    fn update(&mut self, active: &ActiveFaults, now_ns: u64) {
        for node in active.topology().node_ids() {
            let extra_ns = active.disk_state(node).extra_ns;
            let before_ns = self.extra_ns.insert(node, extra_ns).unwrap_or(0);
            if active.process_state(node).is_down() {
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

    /// Returns `true` if a slow write on `node` may complete more than `slack_ns` after `now_ns`.
    fn is_delayed(&self, node: HostId, now_ns: u64, slack_ns: u64) -> bool {
        self.end_ns.get(&node).is_some_and(|end_ns| *end_ns > now_ns + slack_ns)
    }
}

/// Returns the hosts in `among` that can communicate with `host` in both directions, including `host` itself.
fn reachable_hosts(host: HostId, among: HostSet, is_connected: impl Fn(HostId, HostId) -> bool) -> HostSet {
    among
        .iter()
        .filter(|other| *other == host || is_connected(host, *other) && is_connected(*other, host))
        .collect()
}

/// Returns `true` if `nodes` contains a majority of every voter set.
fn is_majority(nodes: HostSet, voters: &[HostSet]) -> bool {
    voters.iter().all(|voters| nodes.is_majority_of(*voters))
}

/// Returns `true` if `chaos` is at most negligibly worse than `baseline_chaos`.
fn is_negligibly_worse(chaos: MessageChaos, baseline: MessageChaos, slack_ns: u64) -> bool {
    let delay_ms = |chaos: MessageChaos| chaos.jitter_ms + if chaos.reorder_ppm > 0 { chaos.reorder_ms } else { 0 };
    chaos.loss_ppm <= baseline.loss_ppm + NEGLIGIBLE_PPM
        && chaos.duplicate_ppm <= baseline.duplicate_ppm + NEGLIGIBLE_PPM
        && (chaos.reorder_ppm <= baseline.reorder_ppm + NEGLIGIBLE_PPM
            || delay_ms(chaos) * 1_000_000 <= delay_ms(baseline) * 1_000_000 + slack_ns)
        && chaos.jitter_ms * 1_000_000 <= baseline.jitter_ms * 1_000_000 + slack_ns
}

impl Connectivity {
    /// Computes the connectivity under the `active` faults. `leaders_in_interval` holds the nodes that were leader at
    /// some point between `from_ns` and the next change to the faults. `lost` holds those that have lost data.
    fn new(
        active: &ActiveFaults,
        from_ns: u64,
        voters: &[HostSet],
        writes: &SlowWrites,
        slack_ns: u64,
        leaders_in_interval: HostSet,
        lost: HostSet,
    ) -> Connectivity {
        let topology = active.topology();
        let is_normal = |from: HostId, to: HostId| {
            let is_baseline = |kind: &MessageKind| {
                is_negligibly_worse(active.message_chaos(from, to, *kind), active.baseline_chaos(), slack_ns)
            };
            let link = active.link_state(from, to);
            link.extra_ns <= slack_ns
                && LinkState { extra_ns: 0, ..link } == LinkState::default()
                && MessageKind::ALL.iter().all(is_baseline)
        };
        let is_open =
            |from: HostId, to: HostId| matches!(active.link_state(from, to).status(), LinkStatus::Open { .. });
        let is_healthy = |node: &HostId| {
            let (disk, ClockSkew { offset_ns, drift_ppm }) = (active.disk_state(*node), active.clock_state(*node));
            active.process_state(*node) == ProcessState::Running
                && active.named_process_states(*node).is_empty()
                && disk.extra_ns <= slack_ns
                && !writes.is_delayed(*node, from_ns, slack_ns)
                && DiskState { extra_ns: 0, ..disk } == DiskState::default()
                && offset_ns.unsigned_abs() <= slack_ns
                && drift_ppm.unsigned_abs() <= u64::from(NEGLIGIBLE_PPM)
        };
        let alive: HostSet = topology
            .node_ids()
            .filter(|node| !active.process_state(*node).is_down())
            .collect();
        let healthy: HostSet = alive.difference(lost).iter().filter(is_healthy).collect();
        let mut links = vec![HostSet::EMPTY; topology.host_count()];
        for node in healthy.iter() {
            links[node.index()] = reachable_hosts(node, healthy, is_normal);
        }
        // A leader that can reach a majority may legitimately remain leader. The system is therefore not required to
        // serve clients that cannot reach such a leader.
        let reaches_majority = |node: &HostId| is_majority(reachable_hosts(*node, alive, is_open), voters);
        let leaders: HostSet = leaders_in_interval
            .intersection(alive)
            .iter()
            .filter(reaches_majority)
            .collect();
        let clients = topology.all_clients().iter().map(|client| {
            let nodes = reachable_hosts(client, alive, is_normal);
            (
                client,
                if leaders.difference(nodes).is_empty() {
                    nodes
                } else {
                    HostSet::EMPTY
                },
            )
        });
        Connectivity {
            from_ns,
            links,
            clients: clients.collect(),
            voters: voters.to_vec(),
        }
    }

    /// Returns the connectivity common to both intervals.
    fn intersect(&self, other: &Connectivity) -> Connectivity {
        let links = self
            .links
            .iter()
            .zip(&other.links)
            .map(|(own, other)| own.intersection(*other))
            .collect();
        let both = self.clients.iter().zip(&other.clients);
        let clients = both
            .map(|((client, own), (_, other))| (*client, own.intersection(*other)))
            .collect();
        let later = if self.from_ns > other.from_ns { self } else { other };
        Connectivity {
            from_ns: later.from_ns,
            links,
            clients,
            voters: later.voters.clone(),
        }
    }

    /// Returns a fully connected majority that at least one client host can reach, together with all client hosts that
    /// can reach it.
    fn find_majority(&self) -> Result<Option<(HostSet, HostSet)>, SearchLimitReached> {
        let healthy = (0u16..)
            .map(HostId)
            .zip(&self.links)
            .filter(|(_, links)| !links.is_empty())
            .map(|(node, _)| node);
        let healthy: HostSet = healthy.collect();
        let mut sets = MAX_SETS_EXAMINED;
        let mut reaches: Vec<HostSet> = self
            .clients
            .iter()
            .map(|(_, nodes)| nodes.intersection(healthy))
            .collect();
        // Try the clients that reach the most nodes first.
        reaches.sort_by_key(|nodes| std::cmp::Reverse(nodes.len()));
        let Some(nodes) = reaches
            .into_iter()
            .find_map(|nodes| self.find_majority_in(nodes, &mut sets))
        else {
            return if sets == 0 { Err(SearchLimitReached) } else { Ok(None) };
        };
        let clients = self
            .clients
            .iter()
            .filter(|(_, reached)| nodes.difference(*reached).is_empty());
        Ok(Some((nodes, clients.map(|(client, _)| *client).collect())))
    }

    /// Searches `nodes` for a fully connected majority.
    ///
    /// If `nodes` is not fully connected, the search first recurses without the least connected node. If that fails, it
    /// keeps that node and recurses without the nodes that it cannot reach.
    fn find_majority_in(&self, nodes: HostSet, sets_left: &mut u32) -> Option<HostSet> {
        *sets_left = sets_left.checked_sub(1)?;
        if !is_majority(nodes, &self.voters) {
            return None;
        }
        let unreachable_from = |node: HostId| nodes.difference(self.links[node.index()]);
        let least_connected = nodes.iter().max_by_key(|node| unreachable_from(*node).len())?;
        if unreachable_from(least_connected).is_empty() {
            return Some(nodes);
        }
        let without = self.find_majority_in(nodes.difference(HostSet::singleton(least_connected)), sets_left);
        without.or_else(|| self.find_majority_in(nodes.difference(unreachable_from(least_connected)), sets_left))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::RunPlan;
    use crate::scenario::Scenario;
    use crate::trace::{Event, KeyScope, Role};

    /// Returns the interval, the nodes and the number of client hosts of each connected majority. The cluster has one
    /// site with three nodes and one with two.
    fn majorities(faults: &str, min_ms: u64) -> Vec<(u64, u64, String, usize)> {
        majorities_after(None, faults, min_ms)
    }

    /// Like `majorities`, with the given node as leader.
    fn majorities_with_leader(leader: Option<u16>, faults: &str, min_ms: u64) -> Vec<(u64, u64, String, usize)> {
        let role = EventKind::Role {
            role: Role::Leader,
            scope: KeyScope::All,
            term: 1,
        };
        majorities_after(leader.map(|node| (node, role)), faults, min_ms)
    }

    /// Like `majorities`, with an event on a node at the start of the run.
    fn majorities_after(event: Option<(u16, EventKind)>, faults: &str, min_ms: u64) -> Vec<(u64, u64, String, usize)> {
        let text = format!(
            r#"
version = 1
name = "faults"
title = "Faults"
sites = [{{ name = "east", nodes = 3, clients = 3 }}, {{ name = "west", nodes = 2, clients = 3 }}]
faults = [{faults}]"#
        );
        let run_spec = Scenario::parse("faults", &text).unwrap().generate(1).unwrap();
        let spec = RunPlan::new(&run_spec).spec;
        let first = event.map(|(node, kind)| Event {
            t_ns: 0,
            host: HostId(node),
            seq: 0,
            kind,
        });
        let end = Event {
            t_ns: 30_000_000_000,
            host: HostId::WORLD,
            seq: 0,
            kind: EventKind::FaultEnd { fault: 0 },
        };
        let trace = Trace {
            events: first.into_iter().chain([end]).collect(),
            ..Trace::default()
        };
        let all = find_connected_majorities(&spec, &trace, min_ms * 1_000_000, 25_000_000).unwrap();
        let ms = |ns: u64| ns / 1_000_000;
        all.iter()
            .map(|majority| {
                (
                    ms(majority.from_ns),
                    ms(majority.until_ns),
                    majority.nodes.to_string(),
                    majority.clients.len(),
                )
            })
            .collect()
    }

    const PARTITION: &str = r#"{ at_ms = 2000, for_ms = 9000, fault = "partition", groups = [["east"], ["west"]] }"#;

    fn east(from_ms: u64, until_ms: u64) -> [(u64, u64, String, usize); 1] {
        [(from_ms, until_ms, "n1, n2, n3".to_owned(), 1)]
    }

    #[test]
    fn majority_side_of_partition_is_connected_to_its_clients() {
        assert_eq!(majorities(PARTITION, 5000), east(2000, 11_000));
        assert_eq!(
            majorities(PARTITION, 9000),
            [],
            "the majority must last longer than the minimum"
        );
        assert_eq!(majorities("", 0), [], "there are no faults");
    }

    #[test]
    fn only_faults_within_the_majority_end_it() {
        let with = |fault: &str| {
            majorities(
                &format!("{PARTITION}, {{ at_ms = 4000, for_ms = 1000, {fault} }}"),
                4000,
            )
        };
        assert_eq!(with(r#"fault = "crash", target = "n5""#), east(2000, 11_000));
        let within = [
            r#"fault = "pause", target = "n2""#,
            r#"fault = "crash_process", target = "n2", process = "agent""#,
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
        // Writes started on the slow disk finish after the fault ends.
        assert_eq!(
            with(r#"fault = "slow_disk", target = "n2", extra_ms = 900"#),
            east(5900, 11_000)
        );
        let negligible = [
            r#"fault = "slow_disk", target = "n2", extra_ms = 25"#,
            r#"fault = "clock", target = "n2", drift_ppm = 10, offset_ms = 5"#,
            r#"fault = "latency", a = ["n1"], b = ["n2"], extra_ms = 25"#,
            r#"fault = "messages", from = ["n1"], to = ["n2"], loss_ppm = 5, duplicate_ppm = 5, jitter_ms = 1"#,
        ];
        for fault in negligible {
            assert_eq!(with(fault), east(2000, 11_000), "{fault}");
        }
    }

    #[test]
    fn overlapping_majorities_are_both_found() {
        let isolate = |node: &str, at_ms: u64| {
            format!(
                r#"{{ at_ms = {at_ms}, for_ms = 6000, fault = "isolate", target = "{node}", from_clients = true }}"#
            )
        };
        let both = majorities(
            &[isolate("n1", 1000), isolate("n2", 6000), isolate("n3", 11_000)].join(", "),
            8000,
        );
        let nodes = |index: usize| (both[index].0, both[index].1, both[index].2.as_str());
        assert_eq!(
            (nodes(0), nodes(1), both.len()),
            ((1000, 11_000, "n3, n4, n5"), (7000, 17_000, "n1, n4, n5"), 2)
        );
    }

    #[test]
    fn majority_must_cover_every_requested_voter_set() {
        let with = |voters: &str, event| {
            let members = format!(r#"{{ at_ms = 1000, for_ms = 500, fault = "membership", voters = [{voters}] }}"#);
            majorities_after(event, &format!("{members}, {PARTITION}"), 5000).len()
        };
        assert_eq!(
            (with(r#""n1", "n2", "n4""#, None), with(r#""n3", "n4", "n5""#, None)),
            (1, 0)
        );
        // Commands may have removed n3 but not yet n5.
        let command = Some((1, EventKind::CommandStart));
        assert_eq!(
            (
                with(r#""n1", "n2", "n4""#, command),
                with(r#""n1", "n2", "n3""#, command)
            ),
            (0, 1)
        );
    }

    #[test]
    fn clients_must_reach_the_whole_majority_and_the_leader() {
        let hide = |node: &str| {
            let groups = format!(r#"[["{node}"], ["east.clients", "west.clients"]]"#);
            format!(r#"{{ at_ms = 2000, for_ms = 9000, fault = "partition", groups = {groups} }}"#)
        };
        let rest = [(2000, 11_000, "n2, n3, n4, n5".to_owned(), 2)];
        assert_eq!(majorities(&hide("n1"), 5000), rest);
        assert_eq!(majorities_with_leader(Some(2), &hide("n1"), 5000), rest);
        assert_eq!(
            majorities_with_leader(Some(1), &hide("n1"), 5000),
            [],
            "clients are redirected to the unreachable leader"
        );
        assert_eq!(
            majorities(&format!("{PARTITION}, {}", hide("n1")), 5000),
            [],
            "n1 is required for a majority"
        );
    }

    /// In Jepsen's majorities ring, each node reaches a majority, but no majority is fully connected.
    #[test]
    fn majorities_ring_has_no_connected_majority() {
        let ring =
            r#"{ at_ms = 2000, for_ms = 9000, fault = "majorities_ring", order = ["n1", "n2", "n3", "n4", "n5"] }"#;
        assert_eq!(majorities(ring, 5000), []);
    }

    /// Each group of three nodes is cut apart, so there is no majority, but the search cannot prove that in time.
    #[test]
    fn search_reports_reaching_its_limit() {
        let is_limited = |nodes: usize| {
            let cut = |first: usize| {
                let groups = [0, 1, 2].map(|offset| [format!("n{}", first + offset)]);
                format!(r#"{{ at_ms = 100, for_ms = 1500, fault = "partition", groups = {groups:?} }}"#)
            };
            let faults = (1..nodes).step_by(3).map(cut).collect::<Vec<_>>().join(", ");
            let text = format!(
                r#"
version = 1
name = "cuts"
title = "Cuts"
sites = [{{ name = "east", nodes = {nodes}, clients = 1 }}]
faults = [{faults}]"#
            );
            let run_spec = Scenario::parse("cuts", &text).unwrap().generate(1).unwrap();
            let spec = RunPlan::new(&run_spec).spec;
            find_connected_majorities(&spec, &Trace::default(), 1_000_000_000, 0).is_err()
        };
        assert_eq!((is_limited(9), is_limited(45)), (false, true));
    }
}
