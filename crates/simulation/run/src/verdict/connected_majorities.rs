//! Finds the majorities that stayed connected despite faults. For each majority, this module also determines how long
//! it lasted and which clients could reach it.
//!
//! Connectivity is derived from the active faults. The trace is used only to identify leaders, because clients that
//! cannot reach the leader cannot be served. In a connected majority, all nodes are running with healthy disks and
//! clocks, and every pair communicates in both directions with normal latency and loss. Effects too small to trigger a
//! timeout, such as slight latency, are ignored, and so is the clock drift that the system declares as tolerated.
//!
//! Only members count towards a majority. If clients send their requests to other nodes, such as gateways, one of those
//! must be connected to it in the same way.

use super::membership_history::MembershipPeriod;
use crate::metrics::fault_spans::{fault_spans, role_holders};
use litemap::LiteMap;
use schism_checks::leader_tenures::{LeaderTenure, tenures};
use schism_checks::majority_availability::ConnectedMajority;
use schism_faults::active_faults::{ActiveFaults, DiskState, LinkState, LinkStatus, ProcessState};
use schism_faults::effect::TargetResolver;
use schism_faults::message_chaos::MessageChaos;
use schism_faults::schedule::Fault;
use schism_faults::topology::TargetRole;
use schism_sim::sim::SimulationSpec;
use schism_trace::time::ScenarioTime;
use schism_trace::{HostId, HostSet, MessageKind, Trace};
use std::time::Duration;
use tiny_sort::stable::sort_by_key;

/// The maximum number of node sets examined per search. A seven-node cluster needs only a few. A cluster with dozens of
/// nodes and random partitions may exceed the limit, in which case the run is inconclusive.
const MAX_SETS_EXAMINED: u32 = 1_000;

/// A delay is negligible if it is less than the shortest timeout divided by this value.
pub(crate) const NEGLIGIBLE_DELAY_DIVISOR: u32 = 20;
/// The largest negligible clock drift, message loss or duplication rate, in parts per million.
const NEGLIGIBLE_PPM: u32 = 1_000;

/// The error of a search that reached [`MAX_SETS_EXAMINED`].
#[derive(Debug)]
pub(crate) struct SearchLimitReached;

/// The healthy nodes and links during an interval in which the active faults do not change.
#[derive(Debug, Clone)]
pub(super) struct Connectivity {
    from: ScenarioTime,
    /// For each healthy node, the healthy nodes that it is connected to, including itself. Indexed by [`HostId`].
    links: Vec<HostSet>,
    /// The nodes that each client host can reach. The set is empty if the host cannot reach a leader.
    clients: Vec<(HostId, HostSet)>,
    /// See [`MembershipPeriod::voter_sets`].
    voters: Vec<HostSet>,
    /// See [`MembershipPeriod::replaced`].
    replaced: HostSet,
    /// The nodes through which clients can be served.
    entry_points: HostSet,
}

/// A majority whose nodes are all connected to each other.
struct Majority {
    nodes: HostSet,
    /// The client hosts that can reach all of them.
    clients: HostSet,
}

/// The run in which majorities are sought.
pub(super) struct MajoritySearch<'a> {
    pub spec: &'a SimulationSpec,
    pub trace: &'a Trace,
    pub membership: &'a [MembershipPeriod],
    /// The longest delay that is negligible.
    pub slack: Duration,
    /// The largest drift of a clock that the system declares as tolerated.
    pub max_drift_ppm: u64,
}

impl MajoritySearch<'_> {
    /// Returns the majorities that stayed connected for longer than `min_duration`. The search covers the period from the
    /// start of the first fault to the end of the last fault or of the workload.
    ///
    /// If several majorities are connected at the same time, only one is returned.
    pub(super) fn find_majorities(&self, min_duration: Duration) -> Result<Vec<ConnectedMajority>, SearchLimitReached> {
        let search_end = self.spec.fault_period_end();
        let first_start = self.spec.timeline().first_start();
        let is_long_enough = first_start.is_some_and(|start| start + min_duration < search_end);
        if !is_long_enough {
            return Ok(Vec::new());
        }

        let mut majorities = successive_majorities(&self.intervals_from(ScenarioTime::ZERO))?;
        for majority in &mut majorities {
            majority.until = majority.until.min(search_end);
        }
        majorities.retain(|majority| majority.until > majority.from + min_duration);
        Ok(majorities)
    }

    /// Returns the connectivity that lasts throughout the quiet period, or `None` if the run has no faults.
    pub(super) fn final_connectivity(&self) -> Option<Connectivity> {
        let intervals = self.intervals_from(self.spec.quiet_period_start());
        intervals.into_iter().reduce(|common, next| common.intersect(&next))
    }

    /// Returns the connectivity of each interval that ends after `since`, starting at the first fault. An interval ends when
    /// the active faults or the voters change, or when the last slow write of a node completes.
    fn intervals_from(&self, since: ScenarioTime) -> Vec<Connectivity> {
        let Ok(mut active) = self.spec.initial_fault_state() else {
            return Vec::new();
        };
        let spans = fault_spans(self.trace);
        let tenures = tenures(self.trace);
        let timeline = self.spec.timeline();

        let mut slow_writes = SlowWrites::default();
        let mut transitions = timeline.transitions.iter().peekable();
        let mut intervals = Vec::new();

        let mut next_interval_start = transitions.peek().map(|transition| transition.time);
        while let Some(now) = next_interval_start {
            while let Some(transition) = transitions.next_if(|transition| transition.time == now) {
                active.apply(transition, role_holders(&spans, transition.fault as usize));
            }
            slow_writes.update(&active, now);

            let started_periods = self.membership.partition_point(|period| period.from <= now);
            let next_period = self.membership.get(started_periods).map(|period| period.from);
            let next_transition = transitions.peek().map(|transition| transition.time);
            let changes = [next_transition, next_period, slow_writes.next_end(now)];
            next_interval_start = changes.into_iter().flatten().min();
            if next_interval_start.is_some_and(|end| end <= since) {
                continue;
            }

            let health = Health {
                search: self,
                active: &active,
                writes: &slow_writes,
                membership: &self.membership[started_periods - 1],
                now,
            };
            // Leaders count if they lead at any time before the faults change again.
            let faults_change_at = next_transition.unwrap_or(ScenarioTime::NEVER);
            let leaders = leaders_during(&tenures, now.max(since), faults_change_at);
            intervals.push(Connectivity::new(&health, leaders));
        }
        intervals
    }
}

/// Returns the majorities of `intervals` in order, each for as long as it stays connected. Their periods may overlap.
fn successive_majorities(intervals: &[Connectivity]) -> Result<Vec<ConnectedMajority>, SearchLimitReached> {
    let mut majorities = Vec::new();
    let mut first_index = 0;
    while first_index < intervals.len() {
        // The majority is connected throughout `intervals[first_index..end_index]`.
        let (majority, end_index) = longest_lasting_majority(intervals, first_index)?;
        let next_interval = intervals.get(end_index);
        if let Some(Majority { nodes, clients }) = majority {
            majorities.push(ConnectedMajority {
                nodes,
                clients,
                from: intervals[first_index].from,
                until: next_interval.map_or(ScenarioTime::NEVER, |next| next.from),
            });
        }

        if next_interval.is_none() {
            break;
        }
        // The next majority may already have been connected before this one ended.
        first_index = earliest_start(intervals, end_index)?;
    }
    Ok(majorities)
}

/// Returns the majority that stays connected for longest from the interval `first` on, and the index of the interval
/// after its last one. If `first` has no majority, that index is `first + 1`.
fn longest_lasting_majority(
    intervals: &[Connectivity],
    first: usize,
) -> Result<(Option<Majority>, usize), SearchLimitReached> {
    let mut common = intervals[first].clone();
    let mut end = first + 1;
    let Some(mut majority) = common.find_majority()? else {
        return Ok((None, end));
    };

    while let Some(next) = intervals.get(end) {
        common = common.intersect(next);
        let Some(lasting) = common.find_majority()? else { break };
        majority = lasting;
        end += 1;
    }
    Ok((Some(majority), end))
}

/// Returns the earliest interval from which one majority stays connected up to the interval `last`, or else `last`.
fn earliest_start(intervals: &[Connectivity], last: usize) -> Result<usize, SearchLimitReached> {
    let mut common = intervals[last].clone();
    let mut first = last;
    for index in (0..=last).rev() {
        common = common.intersect(&intervals[index]);
        if common.find_majority()?.is_none() {
            break;
        }
        first = index;
    }
    Ok(first)
}

fn leaders_during(tenures: &[LeaderTenure], from: ScenarioTime, until: ScenarioTime) -> HostSet {
    let during = tenures
        .iter()
        .filter(|tenure| tenure.from < until && tenure.until >= from);
    during.map(|tenure| tenure.node).collect()
}

/// Returns a description of the node, if any, that had a disk fault and was leader throughout `from..until`.
pub(crate) fn describe_faulty_leader(
    spec: &SimulationSpec,
    trace: &Trace,
    from: ScenarioTime,
    until: ScenarioTime,
) -> Option<String> {
    let leader = tenures(trace)
        .into_iter()
        .find(|tenure| tenure.from <= from && tenure.until >= until)?
        .node;

    let topology = &spec.topology;
    let spans = fault_spans(trace);
    let affects_leader_disk = |(index, fault): &(usize, &Fault)| {
        let resolver = TargetResolver {
            topology,
            role_holders: role_holders(&spans, *index),
        };
        let lasts_throughout = fault.start() <= from && fault.end().is_none_or(|end| end >= until);
        fault.kind.is_disk_fault() && lasts_throughout && fault.kind.effect(&resolver).nodes().contains(leader)
    };
    let (_, fault) = spec.schedule.faults.iter().enumerate().find(affects_leader_disk)?;

    // In the description of the fault, replace a role such as `@leader` with the node's name.
    let name = topology.host_name(leader);
    let mut kind = fault.kind.clone();
    for role in TargetRole::ALL.iter() {
        kind = kind.with_role(*role, name);
    }
    Some(format!("{name} was the leader throughout, despite a fault: {kind}"))
}

/// Tracks writes started on a slow disk, which remain slow after the fault ends.
#[derive(Default)]
struct SlowWrites {
    /// The extra latency of a write started now, by node.
    extra: LiteMap<HostId, Duration>,
    /// For each node, the time by which all writes that started before its disk became faster will have completed.
    end: LiteMap<HostId, ScenarioTime>,
}

impl SlowWrites {
    fn update(&mut self, active: &ActiveFaults, now: ScenarioTime) {
        for node in active.topology().node_ids() {
            let extra = active.disk_state(node).extra;
            let previous_extra = self.extra.insert(node, extra).unwrap_or_default();
            if active.process_state(node).is_down() {
                self.end.remove(&node);
            } else if previous_extra > extra {
                let end = self.end.entry(node).or_default();
                *end = (now + previous_extra).max(*end);
            }
        }
    }

    fn next_end(&self, after: ScenarioTime) -> Option<ScenarioTime> {
        self.end.values().copied().filter(|end| *end > after).min()
    }

    /// Returns `true` if a slow write on `node` may complete more than `slack` after `now`.
    fn is_delayed(&self, node: HostId, now: ScenarioTime, slack: Duration) -> bool {
        self.end.get(&node).is_some_and(|end| *end > now + slack)
    }
}

/// Returns the hosts in `among` that can communicate with `host` in both directions, including `host` itself.
fn reachable_hosts(host: HostId, among: HostSet, is_connected: impl Fn(HostId, HostId) -> bool) -> HostSet {
    among
        .iter()
        .filter(|other| *other == host || (is_connected(host, *other) && is_connected(*other, host)))
        .collect()
}

/// Returns `true` if `nodes` contains a majority of every voter set.
fn is_majority(nodes: HostSet, voters: &[HostSet]) -> bool {
    voters.iter().all(|voters| nodes.is_majority_of(*voters))
}

/// Returns `true` if `chaos` is at most negligibly worse than `baseline`.
fn is_negligibly_worse(chaos: MessageChaos, baseline: MessageChaos, slack: Duration) -> bool {
    let delay_ms = |chaos: MessageChaos| chaos.jitter_ms + if chaos.reorder_ppm > 0 { chaos.reorder_ms } else { 0 };
    let is_rare = |ppm: u32, baseline_ppm: u32| ppm <= baseline_ppm + NEGLIGIBLE_PPM;
    let is_short = |ms: u64, baseline_ms: u64| Duration::from_millis(ms.saturating_sub(baseline_ms)) <= slack;

    is_rare(chaos.loss_ppm, baseline.loss_ppm)
        && is_rare(chaos.duplicate_ppm, baseline.duplicate_ppm)
        && (is_rare(chaos.reorder_ppm, baseline.reorder_ppm) || is_short(delay_ms(chaos), delay_ms(baseline)))
        && is_short(chaos.jitter_ms, baseline.jitter_ms)
}

/// The condition of the nodes and links at one instant.
struct Health<'a> {
    search: &'a MajoritySearch<'a>,
    active: &'a ActiveFaults,
    writes: &'a SlowWrites,
    membership: &'a MembershipPeriod,
    now: ScenarioTime,
}

impl Health<'_> {
    /// Returns the nodes that have a process, even if it is paused.
    fn alive_nodes(&self) -> HostSet {
        let nodes = self.active.topology().node_ids();
        nodes
            .filter(|node| !self.active.process_state(*node).is_down())
            .collect()
    }

    fn is_node_healthy(&self, node: HostId) -> bool {
        let slack = self.search.slack;
        let is_running = self.active.process_state(node) == ProcessState::Running
            && self.active.named_process_states(node).is_empty();

        let disk = self.active.disk_state(node);
        let is_disk_fast = disk.extra <= slack && !self.writes.is_delayed(node, self.now, slack);
        let disk_without_delay = DiskState {
            extra: Duration::ZERO,
            ..disk
        };
        let is_disk_intact = disk_without_delay == DiskState::default() && !self.membership.damaged.contains(node);

        let clock = self.active.clock_state(node);
        let clock_error = Duration::from_nanos(clock.offset_ns.unsigned_abs());
        let max_drift_ppm = self.search.max_drift_ppm.max(NEGLIGIBLE_PPM.into());
        let is_clock_right = clock_error <= slack && clock.drift_ppm.unsigned_abs() <= max_drift_ppm;

        is_running && is_disk_fast && is_disk_intact && is_clock_right
    }

    fn is_link_healthy(&self, from: HostId, to: HostId) -> bool {
        let active = self.active;
        let slack = self.search.slack;
        let is_baseline = |kind: &MessageKind| {
            is_negligibly_worse(active.message_chaos(from, to, *kind), active.baseline_chaos(), slack)
        };

        let link = active.link_state(from, to);
        let link_without_delay = LinkState {
            extra: Duration::ZERO,
            ..link
        };
        link.extra <= slack && link_without_delay == LinkState::default() && MessageKind::ALL.iter().all(is_baseline)
    }

    fn is_link_open(&self, from: HostId, to: HostId) -> bool {
        matches!(self.active.link_state(from, to).status(), LinkStatus::Open { .. })
    }

    /// Returns those `candidates` that are alive and have open links, even if slow or lossy, to a majority of `voters`.
    fn nodes_that_reach_majority(&self, candidates: HostSet, voters: &[HostSet]) -> HostSet {
        let alive = self.alive_nodes();
        let is_open = |from, to| self.is_link_open(from, to);
        let reaches_majority = |node: &HostId| is_majority(reachable_hosts(*node, alive, is_open), voters);
        candidates.intersection(alive).iter().filter(reaches_majority).collect()
    }
}

impl Connectivity {
    /// Computes the connectivity of the interval that starts with `health`. `leaders_in_interval` holds the nodes that were
    /// leader at some point before the next change to the faults.
    fn new(health: &Health<'_>, leaders_in_interval: HostSet) -> Connectivity {
        let voters = &health.membership.voter_sets;
        let topology = health.active.topology();
        let is_link_healthy = |from, to| health.is_link_healthy(from, to);
        let alive_nodes = health.alive_nodes();
        let healthy_nodes: HostSet = alive_nodes
            .iter()
            .filter(|node| health.is_node_healthy(*node))
            .collect();

        let mut links = vec![HostSet::EMPTY; topology.host_count()];
        for node in healthy_nodes.iter() {
            links[node.index()] = reachable_hosts(node, healthy_nodes, is_link_healthy);
        }

        // A leader that can reach a majority may legitimately remain leader. The system is therefore not required to
        // serve clients that cannot reach such a leader.
        let leaders = health.nodes_that_reach_majority(leaders_in_interval, voters);
        let mut clients = Vec::new();
        for client in topology.all_clients().iter() {
            let nodes = reachable_hosts(client, alive_nodes, is_link_healthy);
            let reaches_leaders = leaders.difference(nodes).is_empty();
            clients.push((client, if reaches_leaders { nodes } else { HostSet::EMPTY }));
        }

        // The same holds for a gateway, which is a client of the members.
        let mut entry_points = topology.serving_nodes();
        for gateway in topology.stateless_nodes.iter() {
            if reachable_hosts(gateway, leaders, is_link_healthy) != leaders {
                entry_points.remove(gateway);
            }
        }

        Connectivity {
            from: health.now,
            links,
            clients,
            voters: voters.clone(),
            replaced: health.membership.replaced,
            entry_points,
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

        let mut voters = self.voters.clone();
        voters.extend(other.voters.iter().filter(|set| !self.voters.contains(set)));

        Connectivity {
            from: self.from.max(other.from),
            links,
            clients,
            voters,
            replaced: self.replaced.union(other.replaced),
            entry_points: self.entry_points.intersection(other.entry_points),
        }
    }

    /// Returns the client hosts that can reach a connected majority, or `None` if there is no such majority.
    pub(super) fn majority_clients(&self) -> Result<Option<HostSet>, SearchLimitReached> {
        Ok(self.find_majority()?.map(|majority| majority.clients))
    }

    /// Returns the healthy nodes that `node` is connected to, including itself. There are none if it is not healthy.
    pub(super) fn peers(&self, node: HostId) -> HostSet {
        self.links[node.index()]
    }

    /// Returns a fully connected majority that at least one client host can reach, together with all client hosts that
    /// can reach it.
    fn find_majority(&self) -> Result<Option<Majority>, SearchLimitReached> {
        // Only a healthy node has links, since they include the one to itself.
        let hosts = (0..self.links.len() as u16).map(HostId);
        let healthy: HostSet = hosts.filter(|host| !self.links[host.index()].is_empty()).collect();

        let mut reachable_sets: Vec<HostSet> = self
            .clients
            .iter()
            .map(|(_, nodes)| nodes.intersection(healthy).difference(self.replaced))
            .collect();
        // Try the clients that reach the most nodes first.
        sort_by_key(&mut reachable_sets, |nodes| std::cmp::Reverse(nodes.len()));

        // The searches share one budget. If it runs out, a majority may exist although none was found.
        let mut sets_left = MAX_SETS_EXAMINED;
        for reachable in reachable_sets {
            if let Some(nodes) = self.find_majority_in(reachable, &mut sets_left) {
                let clients = self.clients_that_reach(nodes);
                return Ok(Some(Majority { nodes, clients }));
            }
        }
        if sets_left == 0 {
            Err(SearchLimitReached)
        } else {
            Ok(None)
        }
    }

    /// Returns the client hosts that can reach all of `nodes`, and every leader.
    pub(super) fn clients_that_reach(&self, nodes: HostSet) -> HostSet {
        let clients = self
            .clients
            .iter()
            .filter(|(_, reached)| nodes.difference(*reached).is_empty());
        clients.map(|(client, _)| *client).collect()
    }

    /// Searches `nodes` for a fully connected majority.
    ///
    /// If `nodes` is not fully connected, the search first recurses without the least connected node. If that fails, it
    /// keeps that node and recurses without the nodes that it cannot reach.
    fn find_majority_in(&self, nodes: HostSet, sets_left: &mut u32) -> Option<HostSet> {
        *sets_left = sets_left.checked_sub(1)?;
        if !is_majority(nodes, &self.voters) || nodes.intersection(self.entry_points).is_empty() {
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
    use crate::RunPlan;
    use crate::verdict::membership_history::MembershipHistory;
    use schism_scenario::Scenario;
    use schism_trace::{Event, EventKind, KeyScope, Role};
    use std::ops::Range;

    /// A summary of a connected majority.
    #[derive(Debug, PartialEq)]
    struct Found {
        span_ms: Range<u64>,
        nodes: String,
        client_hosts: usize,
    }

    /// Returns the connected majorities of a cluster that has one site with three nodes and one with two.
    fn majorities(faults: &str, min_ms: u64) -> Vec<Found> {
        majorities_after(None, faults, min_ms)
    }

    /// Like `majorities`, with the given node as leader.
    fn majorities_with_leader(leader: Option<u16>, faults: &str, min_ms: u64) -> Vec<Found> {
        let role = EventKind::Role {
            role: Role::Leader,
            scope: KeyScope::All,
            term: 1,
        };
        majorities_after(leader.map(|node| (node, role)), faults, min_ms)
    }

    /// Like `majorities`, with an event on a node at the start of the run.
    fn majorities_after(event: Option<(u16, EventKind)>, faults: &str, min_ms: u64) -> Vec<Found> {
        let text = format!(
            r#"
version = 1
name = "faults"
title = "Faults"
sites = [{{ name = "east", nodes = 3, clients = 3 }}, {{ name = "west", nodes = 2, clients = 3 }}]
faults = [{faults}]"#
        );
        let spec = simulation_spec(&text);

        let all = search(&spec, &trace_with(event), Duration::from_millis(min_ms)).unwrap();
        all.iter()
            .map(|majority| Found {
                span_ms: majority.from.as_millis()..majority.until.as_millis(),
                nodes: majority.nodes.to_string(),
                client_hosts: majority.clients.len(),
            })
            .collect()
    }

    /// Searches a run without membership requests, in which 25 ms are negligible and clocks may drift by 10 %.
    fn search(
        spec: &SimulationSpec,
        trace: &Trace,
        min_duration: Duration,
    ) -> Result<Vec<ConnectedMajority>, SearchLimitReached> {
        let search = MajoritySearch {
            spec,
            trace,
            membership: &MembershipHistory::new(spec, trace, &[]).periods(),
            slack: Duration::from_millis(25),
            max_drift_ppm: 100_000,
        };
        search.find_majorities(min_duration)
    }

    fn simulation_spec(scenario: &str) -> SimulationSpec {
        let run_spec = Scenario::parse("test", scenario).unwrap().generate(1).unwrap();
        RunPlan::new(&run_spec).spec
    }

    /// Returns a trace of 30 s that starts with an event on a node, if one is given.
    fn trace_with(event: Option<(u16, EventKind)>) -> Trace {
        let first = event.map(|(node, kind)| Event {
            time: ScenarioTime::ZERO,
            host: HostId(node),
            seq: 0,
            kind,
        });
        let end = Event {
            time: ScenarioTime::from_secs(30),
            host: HostId::WORLD,
            seq: 0,
            kind: EventKind::FaultEnd { fault: 0 },
        };

        Trace {
            events: first.into_iter().chain([end]).collect(),
            ..Trace::default()
        }
    }

    const PARTITION: &str = r#"{ at_ms = 2000, for_ms = 9000, fault = "partition", groups = [["east"], ["west"]] }"#;
    const PARTITION_START_MS: u64 = 2000;
    const PARTITION_END_MS: u64 = 11_000;

    fn east(from_ms: u64, until_ms: u64) -> [Found; 1] {
        [Found {
            span_ms: from_ms..until_ms,
            nodes: "n1, n2, n3".to_owned(),
            client_hosts: 1,
        }]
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

    /// The end of the additional fault of [`majorities_with_extra_fault`].
    const EXTRA_FAULT_END_MS: u64 = 5000;

    /// Returns the majorities of more than 4 s if `fault` is also active for one second of [`PARTITION`].
    fn majorities_with_extra_fault(fault: &str) -> Vec<Found> {
        majorities(
            &format!("{PARTITION}, {{ at_ms = 4000, for_ms = 1000, {fault} }}"),
            4000,
        )
    }

    #[test]
    fn fault_outside_the_majority_does_not_end_it() {
        // The partition leaves n1, n2 and n3, in the east, as the majority.
        let throughout = east(PARTITION_START_MS, PARTITION_END_MS);
        assert_eq!(
            majorities_with_extra_fault(r#"fault = "crash", target = "n5""#),
            throughout
        );
    }

    #[test]
    fn fault_within_the_majority_ends_it() {
        // Up to 25 ms and 1000 ppm would be negligible. The period before the extra fault is too short to be listed.
        let within = [
            r#"fault = "pause", target = "n2""#,
            r#"fault = "crash_process", target = "n2", process = "agent""#,
            r#"fault = "clock", target = "n2", drift_ppm = -100001"#,
            r#"fault = "clock", target = "n2", offset_ms = -26"#,
            r#"fault = "one_way", from = ["n1"], to = ["n2"]"#,
            r#"fault = "latency", a = ["n1"], b = ["n2"], extra_ms = 26"#,
            r#"fault = "messages", from = ["n1"], to = ["n2"], loss_ppm = 1001"#,
            r#"fault = "messages", from = ["n1"], to = ["n2"], jitter_ms = 26"#,
            r#"fault = "partition", groups = [["n2"], ["east.clients"]]"#,
        ];
        for fault in within {
            assert_eq!(
                majorities_with_extra_fault(fault),
                east(EXTRA_FAULT_END_MS, PARTITION_END_MS),
                "{fault}"
            );
        }
    }

    #[test]
    fn majority_resumes_only_when_the_writes_on_a_slow_disk_have_finished() {
        assert_eq!(
            majorities_with_extra_fault(r#"fault = "slow_disk", target = "n2", extra_ms = 900"#),
            east(EXTRA_FAULT_END_MS + 900, PARTITION_END_MS)
        );
    }

    #[test]
    fn negligible_faults_do_not_end_a_majority() {
        let negligible = [
            r#"fault = "slow_disk", target = "n2", extra_ms = 25"#,
            r#"fault = "clock", target = "n2", drift_ppm = -100000, offset_ms = 5"#,
            r#"fault = "latency", a = ["n1"], b = ["n2"], extra_ms = 25"#,
            r#"fault = "messages", from = ["n1"], to = ["n2"], loss_ppm = 5, duplicate_ppm = 5, jitter_ms = 1"#,
        ];
        for fault in negligible {
            assert_eq!(
                majorities_with_extra_fault(fault),
                east(PARTITION_START_MS, PARTITION_END_MS),
                "{fault}"
            );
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

        assert_eq!(both.len(), 2);
        assert_eq!(both[0].span_ms, 1000..11_000);
        assert_eq!(both[0].nodes, "n3, n4, n5");
        assert_eq!(both[1].span_ms, 7000..17_000);
        assert_eq!(both[1].nodes, "n1, n4, n5");
    }

    #[test]
    fn clients_must_reach_the_whole_majority_and_the_leader() {
        const N1: u16 = 1;
        const N2: u16 = 2;
        const MIN_DURATION_MS: u64 = 5000;

        // No client can reach n1, but the five nodes remain connected to each other.
        let groups = r#"[["n1"], ["east.clients", "west.clients"]]"#;
        let hide_n1 = format!(r#"{{ at_ms = 2000, for_ms = 9000, fault = "partition", groups = {groups} }}"#);
        let other_nodes = [Found {
            span_ms: 2000..11_000,
            nodes: "n2, n3, n4, n5".to_owned(),
            client_hosts: 2,
        }];

        assert_eq!(majorities(&hide_n1, MIN_DURATION_MS), other_nodes);
        assert_eq!(majorities_with_leader(Some(N2), &hide_n1, MIN_DURATION_MS), other_nodes);

        assert_eq!(
            majorities_with_leader(Some(N1), &hide_n1, MIN_DURATION_MS),
            [],
            "clients are redirected to the unreachable leader"
        );
        assert_eq!(
            majorities(&format!("{PARTITION}, {hide_n1}"), MIN_DURATION_MS),
            [],
            "with n4 and n5 partitioned off, n1 is required for a majority"
        );
    }

    /// In Jepsen's majorities ring, each node reaches a majority, but no majority is fully connected.
    #[test]
    fn majorities_ring_has_no_connected_majority() {
        let ring =
            r#"{ at_ms = 2000, for_ms = 9000, fault = "majorities_ring", order = ["n1", "n2", "n3", "n4", "n5"] }"#;
        assert_eq!(majorities(ring, 5000), []);
    }

    /// Returns a run in which the nodes of each consecutive group of three cannot reach each other.
    fn spec_with_cut_triples(nodes: usize) -> SimulationSpec {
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
        simulation_spec(&text)
    }

    /// There is no majority, but in a large cluster the search cannot prove that in time.
    #[test]
    fn search_reports_reaching_its_limit() {
        let min_duration = Duration::from_secs(1);
        let search = |nodes| search(&spec_with_cut_triples(nodes), &Trace::default(), min_duration);

        assert!(search(9).is_ok());
        assert!(search(45).is_err());
    }
}
