//! The transaction dependency graph and the search for cycles.
//!
//! The first nodes of the graph are the transactions. Linking them directly by real time would need a quadratic number
//! of edges. Instead, the graph has one *instant* node for the start of each transaction, in time order. Each instant
//! has an edge to the next instant and an edge to its transaction. Each transaction has an edge to the first instant
//! after the transaction ends.
//!
//! Chains of auxiliary nodes similarly reduce the number of edges to writes whose relative order is unknown (see
//! [`UnorderedWrites`]).

use super::{Anomaly, DetectedAnomaly, Transaction, TransactionOutcome};
use crate::format_seconds;
use crate::history::list_append::ConsistencyLevel;
use petgraph::algo::kosaraju_scc;
use petgraph::graph::{DiGraph, EdgeIndex, EdgeReference, NodeIndex};
use petgraph::visit::{EdgeFiltered, EdgeRef};
use schism_trace::kv::{Key, Value};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The maximum number of starting edges to try in search of a shorter cycle, once a cycle has been found.
const MAX_START_EDGES: usize = 256;

/// The reason why one transaction precedes another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Dependency {
    /// Write dependency (ww): the target's write directly follows the source's.
    Write { key: Key, before: Value, value: Value },
    /// Read dependency (wr): the target read the source's write.
    Read { key: Key, value: Value },
    /// Anti-dependency (rw): the source read the key without seeing the target's write. If the source also wrote the
    /// key, snapshot isolation does not allow the target to commit first.
    Anti { key: Key, value: Value, is_writer: bool },
    /// An edge from an [`UnorderedWrites`] chain node to the next one, or to the transaction that wrote `value`.
    Chain { value: Value },
    /// A real-time edge from a transaction to the first instant after its end.
    Ended,
    /// A real-time edge from an instant to the next instant or to its transaction.
    Later,
}

impl Dependency {
    fn is_real_time(self) -> bool {
        matches!(self, Dependency::Ended | Dependency::Later)
    }

    /// Returns whether this edge is an anti-dependency that allows the source to commit after the target.
    fn is_anti_dependency(self) -> bool {
        matches!(self, Dependency::Anti { is_writer: false, .. })
    }

    /// Returns whether the edge starts at a transaction rather than at an auxiliary node.
    fn is_step(self) -> bool {
        !matches!(self, Dependency::Later | Dependency::Chain { .. })
    }
}

/// Writes to one key that have common predecessors but no known order among themselves.
#[derive(Debug, Clone, Default)]
pub(super) struct UnorderedWrites {
    /// One write per transaction.
    pub writes: Vec<(usize, Value)>,
    /// The transactions that precede these writes. A transaction that made one of the writes precedes only the others.
    /// The value in each dependency is a placeholder, which stands for the value of whichever write the dependency
    /// leads to.
    pub predecessors: Vec<(usize, Dependency)>,
}

/// The known ordering constraints between transactions.
pub(super) struct PartialOrder<'a> {
    /// All transactions. The other fields refer to them by index.
    pub transactions: &'a [Transaction],
    /// The transactions that were acknowledged or whose writes were read.
    pub took_effect: BTreeSet<usize>,
    /// Direct dependencies, as (source, dependency, target).
    pub dependencies: Vec<(usize, Dependency, usize)>,
    /// Dependencies on groups of unordered writes.
    pub unordered_writes: Vec<UnorderedWrites>,
}

/// The dependency graph over transactions and auxiliary nodes.
struct DependencyGraph<'a> {
    order: &'a PartialOrder<'a>,
    edges: DiGraph<(), Dependency, usize>,
}

/// A class of cycle to search for.
#[derive(Debug, Clone, Copy)]
struct CycleClass {
    anomaly: Anomaly,
    /// Whether real-time edges are allowed.
    is_real_time: bool,
}

/// Returns the most severe cycle that violates the consistency model.
///
/// From most to least severe, the classes are: write cycles, cycles with read dependencies, cycles with
/// anti-dependencies, and cycles that need real-time edges.
pub(super) fn worst_cycle(order: &PartialOrder, consistency: ConsistencyLevel) -> Option<DetectedAnomaly> {
    let graph = DependencyGraph::new(order);
    let anomalies = [Anomaly::G0, Anomaly::G1c, Anomaly::GSingle, Anomaly::GNonadjacent, Anomaly::G2];
    let clocks = if consistency == ConsistencyLevel::StrictSerializable { &[false, true][..] } else { &[false] };
    let classes = clocks
        .iter()
        .flat_map(|is_real_time| anomalies.map(|anomaly| CycleClass { anomaly, is_real_time: *is_real_time }));
    classes
        .filter(|class| class.anomaly.prohibited_by() <= consistency)
        .find_map(|class| Some(graph.describe_cycle(class, &graph.find_cycle(class)?)))
}

impl CycleClass {
    fn allows(self, dependency: &Dependency) -> bool {
        let is_dependency = match dependency {
            Dependency::Write { .. } | Dependency::Chain { .. } | Dependency::Ended | Dependency::Later => true,
            Dependency::Read { .. } => self.anomaly != Anomaly::G0,
            Dependency::Anti { .. } => !matches!(self.anomaly, Anomaly::G0 | Anomaly::G1c),
        };
        is_dependency && (self.is_real_time || !dependency.is_real_time())
    }

    /// Returns whether every cycle of this class must contain an edge of the same kind as `dependency`. The search
    /// starts from such edges.
    fn needs(self, dependency: &Dependency) -> bool {
        match self.anomaly {
            Anomaly::G0 => matches!(dependency, Dependency::Write { .. }),
            Anomaly::G1c => matches!(dependency, Dependency::Read { .. }),
            _ => matches!(dependency, Dependency::Anti { .. }),
        }
    }

    /// Returns whether a cycle may continue along this edge, given whether the previous edge was an anti-dependency.
    fn can_extend(self, after_anti_dependency: bool, dependency: &Dependency) -> bool {
        match self.anomaly {
            Anomaly::GSingle if dependency.is_anti_dependency() => false,
            Anomaly::GNonadjacent if after_anti_dependency && dependency.is_anti_dependency() => false,
            _ => self.allows(dependency),
        }
    }
}

impl<'a> DependencyGraph<'a> {
    fn new(order: &'a PartialOrder<'a>) -> DependencyGraph<'a> {
        let count = order.transactions.len();
        let mut edges = DiGraph::with_capacity(2 * count, 6 * count);
        for _ in 0..2 * count {
            edges.add_node(());
        }
        for (from, dependency, to) in order.dependencies.iter().filter(|(from, _, to)| from != to) {
            edges.add_edge(NodeIndex::new(*from), NodeIndex::new(*to), *dependency);
        }
        let mut graph = DependencyGraph { order, edges };
        graph.add_real_time_edges();
        order.unordered_writes.iter().for_each(|rest| graph.add_unordered_writes(rest));
        graph
    }

    fn add(&mut self, from: usize, to: usize, dependency: Dependency) {
        self.edges.add_edge(NodeIndex::new(from), NodeIndex::new(to), dependency);
    }

    /// Adds the start instants and the real-time edges.
    fn add_real_time_edges(&mut self) {
        let transactions = self.order.transactions;
        let count = transactions.len();
        let mut started: Vec<usize> = self.order.took_effect.iter().copied().collect();
        started.sort_by_key(|at| (transactions[*at].start_ns, *at));
        for (instant, &at) in started.iter().enumerate() {
            self.add(count + instant, at, Dependency::Later);
            if instant + 1 < started.len() {
                self.add(count + instant, count + instant + 1, Dependency::Later);
            }
        }
        let ended = |at: &usize| transactions[*at].outcome == TransactionOutcome::Committed;
        for at in started.clone().into_iter().filter(ended) {
            let end_ns = transactions[at].end_ns;
            let next = started.partition_point(|started| transactions[*started].start_ns <= end_ns);
            if next < started.len() {
                self.add(at, count + next, Dependency::Ended);
            }
        }
    }

    /// Adds a forward and a backward chain through the writes, so that a writer can reach every write except its own.
    fn add_unordered_writes(&mut self, UnorderedWrites { writes, predecessors }: &UnorderedWrites) {
        let first = self.edges.node_count();
        let (forward, back) = (|at: usize| first + 2 * at, |at: usize| first + 2 * at + 1);
        for _ in 0..2 * writes.len() {
            self.edges.add_node(());
        }
        for (at, &(writer, value)) in writes.iter().enumerate() {
            self.add(forward(at), writer, Dependency::Chain { value });
            self.add(back(at), writer, Dependency::Chain { value });
            if at > 0 {
                self.add(forward(at - 1), forward(at), Dependency::Chain { value });
                self.add(back(at), back(at - 1), Dependency::Chain { value });
            }
        }
        let own: BTreeMap<usize, usize> = writes.iter().enumerate().map(|(at, (writer, _))| (*writer, at)).collect();
        for &(from, dependency) in predecessors {
            let own = own.get(&from).copied();
            if let Some(before) = own.and_then(|own| own.checked_sub(1)) {
                self.add(from, back(before), dependency);
            }
            let next = own.map_or(0, |own| own + 1);
            if next < writes.len() {
                self.add(from, forward(next), dependency);
            }
        }
    }

    /// Finds a short cycle of the given class.
    fn find_cycle(&self, class: CycleClass) -> Option<Vec<EdgeIndex<usize>>> {
        let allowed = |edge: EdgeReference<'_, Dependency, usize>| class.allows(edge.weight());
        let components = kosaraju_scc(&EdgeFiltered::from_fn(&self.edges, allowed));
        let mut component_of = vec![0; self.edges.node_count()];
        for (number, nodes) in components.iter().enumerate() {
            nodes.iter().for_each(|node| component_of[node.index()] = number);
        }
        let start_edges = self.edges.edge_references().filter(|edge| {
            class.needs(edge.weight()) && component_of[edge.source().index()] == component_of[edge.target().index()]
        });
        let mut shortest: Option<Vec<EdgeIndex<usize>>> = None;
        for (attempts, edge) in start_edges.enumerate() {
            if shortest.is_some() && attempts >= MAX_START_EDGES {
                break;
            }
            if let Some(path) = self.shortest_path(class, edge, &component_of) {
                let cycle: Vec<_> = std::iter::once(edge.id()).chain(path).collect();
                if shortest.as_ref().is_none_or(|known| self.steps(&cycle) < self.steps(known)) {
                    shortest = Some(cycle);
                }
            }
        }
        shortest
    }

    /// Returns the number of transactions in a cycle.
    fn steps(&self, cycle: &[EdgeIndex<usize>]) -> usize {
        cycle.iter().filter(|edge| self.edges[**edge].is_step()).count()
    }

    /// Returns the shortest path from the target of an edge back to its source. Edges from auxiliary nodes have zero
    /// cost.
    fn shortest_path(
        &self,
        class: CycleClass,
        start_edge: EdgeReference<'_, Dependency, usize>,
        component_of: &[usize],
    ) -> Option<Vec<EdgeIndex<usize>>> {
        let is_tracked_anti_dependency =
            |dependency: &Dependency| class.anomaly == Anomaly::GNonadjacent && dependency.is_anti_dependency();
        let (goal, component) = ((start_edge.source(), false), component_of[start_edge.source().index()]);
        let start = (start_edge.target(), is_tracked_anti_dependency(start_edge.weight()));
        let state_index = |(node, after_anti_dependency): (NodeIndex<usize>, bool)| {
            2 * node.index() + usize::from(after_anti_dependency)
        };
        let mut cost = vec![usize::MAX; 2 * self.edges.node_count()];
        let mut predecessor = vec![None; cost.len()];
        let mut queue = VecDeque::from([start]);
        cost[state_index(start)] = 0;
        while let Some(state) = queue.pop_front() {
            if state == goal {
                break;
            }
            for edge in self.edges.edges(state.0) {
                let dependency = edge.weight();
                let is_inside = component_of[edge.target().index()] == component;
                if !is_inside || !class.can_extend(state.1, dependency) {
                    continue;
                }
                let is_chain_edge = matches!(dependency, Dependency::Chain { .. });
                let next =
                    (edge.target(), if is_chain_edge { state.1 } else { is_tracked_anti_dependency(dependency) });
                let step = usize::from(dependency.is_step());
                if cost[state_index(state)] + step < cost[state_index(next)] {
                    cost[state_index(next)] = cost[state_index(state)] + step;
                    predecessor[state_index(next)] = Some((state, edge.id()));
                    if step == 0 { queue.push_front(next) } else { queue.push_back(next) }
                }
            }
        }
        let (mut path, mut state) = (Vec::new(), goal);
        while state != start {
            let (before, edge) = predecessor[state_index(state)]?;
            path.push(edge);
            state = before;
        }
        path.reverse();
        Some(path)
    }

    /// Describes a cycle, explaining why each transaction precedes the next.
    fn describe_cycle(&self, class: CycleClass, cycle: &[EdgeIndex<usize>]) -> DetectedAnomaly {
        let mut steps: Vec<(usize, Dependency, usize)> = Vec::new();
        for edge in cycle {
            let (from, to) = self.edges.edge_endpoints(*edge).expect("the edge is in the graph");
            match (self.edges[*edge], steps.last_mut()) {
                (Dependency::Later, Some(step)) => step.2 = to.index(),
                (Dependency::Chain { value: chain_value }, Some(step)) => {
                    step.2 = to.index();
                    if let Dependency::Write { value, .. } | Dependency::Anti { value, .. } = &mut step.1 {
                        *value = chain_value;
                    }
                }
                (dependency, _) => steps.push((from.index(), dependency, to.index())),
            }
        }
        let descriptions: Vec<String> =
            steps.iter().map(|(from, dependency, to)| self.describe_edge(*from, dependency, *to)).collect();
        DetectedAnomaly {
            anomaly: class.anomaly,
            is_real_time: class.is_real_time,
            message: format!("{}; these dependencies form a cycle", descriptions.join("; ")),
            transactions: steps.iter().map(|(from, ..)| *from).collect(),
        }
    }

    fn describe_edge(&self, from: usize, dependency: &Dependency, to: usize) -> String {
        let transactions = self.order.transactions;
        let name = |at: usize| transactions[at].name();
        match dependency {
            Dependency::Write { key, before, value } => {
                format!("{} appended {before} to {key} before {} appended {value}", name(from), name(to))
            }
            Dependency::Read { key, value } => {
                format!("{} appended {value} to {key}, and {} read it", name(from), name(to))
            }
            Dependency::Anti { key, value, .. } => {
                format!("{} read {key} without {value}, which {} appended", name(from), name(to))
            }
            Dependency::Ended | Dependency::Later | Dependency::Chain { .. } => format!(
                "{} ended at {} before {} started at {}",
                name(from),
                format_seconds(transactions[from].end_ns),
                name(to),
                format_seconds(transactions[to].start_ns)
            ),
        }
    }
}
