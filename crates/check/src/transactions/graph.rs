//! Which transaction comes before which, and the cycles in that.
//!
//! Transactions are the first nodes of the graph. That one ended before another began is no edge between the two, of which
//! there would be a square: behind the transactions are as many *instants*, one for the beginning of each, in their order,
//! and each leads to the next and to its transaction. An edge from a transaction leads to the first instant after its end.
//! Writes that all come after something, in an order that nobody knows, have a chain of nodes for the same reason ([`Rest`]).

use super::{Anomaly, Fate, Finding, Transaction};
use crate::history::transaction::Consistency;
use crate::seconds;
use crate::sort::ColdSort;
use petgraph::algo::kosaraju_scc;
use petgraph::graph::{DiGraph, EdgeIndex, EdgeReference, NodeIndex};
use petgraph::visit::{EdgeFiltered, EdgeRef};
use schism_trace::kv::{Key, Value};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// How many edges are tried as the beginning of a shorter cycle, once there is one.
const TRIED: usize = 256;

/// Why one transaction comes before another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Why {
    /// It wrote the value before the other's: ww.
    Write { key: Key, before: Value, value: Value },
    /// The other read what it wrote: wr.
    Read { key: Key, value: Value },
    /// It read the key without what the other wrote: rw, an anti-dependency. If it is a writer of the key too, then no snapshot
    /// isolation lets the other one be first.
    Miss { key: Key, value: Value, is_writer: bool },
    /// From a node of a [`Rest`] to the next, or to the transaction that wrote the value.
    Among { value: Value },
    /// It had ended when the other began: to an instant.
    Ended,
    /// From an instant to the next, or to its transaction.
    Later,
}

impl Why {
    /// Whether it is so only because one transaction ended before another began.
    fn is_by_clock(self) -> bool {
        matches!(self, Why::Ended | Why::Later)
    }

    /// Whether the one may have read before the other wrote, and yet have written after it.
    fn is_miss(self) -> bool {
        matches!(self, Why::Miss { is_writer: false, .. })
    }

    /// Whether it leads from one transaction on its way to another.
    fn is_step(self) -> bool {
        !matches!(self, Why::Later | Why::Among { .. })
    }
}

/// Writes to a key that all come after something, and of whose own order nothing is known.
#[derive(Debug, Clone, Default)]
pub(super) struct Rest {
    /// One of each transaction.
    pub writes: Vec<(usize, Value)>,
    /// Who comes before all of them but its own, and why. The value is that of the write in question.
    pub after: Vec<(usize, Why)>,
}

/// What is known of transactions.
pub(super) struct Order<'a> {
    /// All of them. In what follows they are known by their places.
    pub transactions: &'a [Transaction],
    /// Those that were acknowledged, or whose writes somebody read.
    pub took_effect: BTreeSet<usize>,
    /// Which comes before which.
    pub dependencies: Vec<(usize, Why, usize)>,
    /// The same for many writes at once.
    pub rests: Vec<Rest>,
}

/// The transactions and instants.
struct Graph<'a> {
    order: &'a Order<'a>,
    edges: DiGraph<(), Why, usize>,
}

/// A cycle that is looked for.
#[derive(Debug, Clone, Copy)]
struct Class {
    anomaly: Anomaly,
    /// Whether transactions that ended come before those that began later.
    by_clock: bool,
}

/// The worst cycle that breaks the promise: one of appends before one of reads, one of what was read before one of what was
/// not, and all of these before what only the clock contradicts.
pub(super) fn worst_cycle(order: &Order, promised: Consistency) -> Option<Finding> {
    let graph = Graph::of(order);
    let anomalies = [Anomaly::G0, Anomaly::G1c, Anomaly::GSingle, Anomaly::GNonadjacent, Anomaly::G2];
    let clocks = if promised == Consistency::StrictSerializable { &[false, true][..] } else { &[false] };
    let classes = clocks.iter().flat_map(|by_clock| anomalies.map(|anomaly| Class { anomaly, by_clock: *by_clock }));
    classes
        .filter(|class| class.anomaly.against() <= promised)
        .find_map(|class| Some(graph.finding(class, &graph.cycle(class)?)))
}

impl Class {
    fn allows(self, why: &Why) -> bool {
        let is_dependency = match why {
            Why::Write { .. } | Why::Among { .. } | Why::Ended | Why::Later => true,
            Why::Read { .. } => self.anomaly != Anomaly::G0,
            Why::Miss { .. } => !matches!(self.anomaly, Anomaly::G0 | Anomaly::G1c),
        };
        is_dependency && (self.by_clock || !why.is_by_clock())
    }

    /// Whether such a cycle has this kind of edge: the search begins with it.
    fn needs(self, why: &Why) -> bool {
        match self.anomaly {
            Anomaly::G0 => matches!(why, Why::Write { .. }),
            Anomaly::G1c => matches!(why, Why::Read { .. }),
            _ => matches!(why, Why::Miss { .. }),
        }
    }

    /// Whether the cycle may go on over this edge, if the edge before was an anti-dependency or not.
    fn goes_on(self, after_miss: bool, why: &Why) -> bool {
        match self.anomaly {
            Anomaly::GSingle if why.is_miss() => false,
            Anomaly::GNonadjacent if after_miss && why.is_miss() => false,
            _ => self.allows(why),
        }
    }
}

impl<'a> Graph<'a> {
    fn of(order: &'a Order<'a>) -> Graph<'a> {
        let count = order.transactions.len();
        let mut edges = DiGraph::with_capacity(2 * count, 6 * count);
        for _ in 0..2 * count {
            edges.add_node(());
        }
        for (from, why, to) in order.dependencies.iter().filter(|(from, _, to)| from != to) {
            edges.add_edge(NodeIndex::new(*from), NodeIndex::new(*to), *why);
        }
        let mut graph = Graph { order, edges };
        graph.add_clock();
        order.rests.iter().for_each(|rest| graph.add_rest(rest));
        graph
    }

    fn add(&mut self, from: usize, to: usize, why: Why) {
        self.edges.add_edge(NodeIndex::new(from), NodeIndex::new(to), why);
    }

    /// The instants at which transactions began, and who had ended before them.
    fn add_clock(&mut self) {
        let transactions = self.order.transactions;
        let count = transactions.len();
        let mut begun: Vec<usize> = self.order.took_effect.iter().copied().collect();
        begun.cold_sort_by_key(|at| (transactions[*at].start_ns, *at));
        for (instant, &at) in begun.iter().enumerate() {
            self.add(count + instant, at, Why::Later);
            if instant + 1 < begun.len() {
                self.add(count + instant, count + instant + 1, Why::Later);
            }
        }
        let ended = |at: &usize| transactions[*at].fate == Fate::Committed;
        for at in begun.clone().into_iter().filter(ended) {
            let end_ns = transactions[at].end_ns;
            let next = begun.partition_point(|begun| transactions[*begun].start_ns <= end_ns);
            if next < begun.len() {
                self.add(at, count + next, Why::Ended);
            }
        }
    }

    /// Two chains through the writes, one forward and one back, so that who wrote one itself reaches the others alone.
    fn add_rest(&mut self, Rest { writes, after }: &Rest) {
        let first = self.edges.node_count();
        let (forward, back) = (|at: usize| first + 2 * at, |at: usize| first + 2 * at + 1);
        for _ in 0..2 * writes.len() {
            self.edges.add_node(());
        }
        for (at, &(writer, value)) in writes.iter().enumerate() {
            self.add(forward(at), writer, Why::Among { value });
            self.add(back(at), writer, Why::Among { value });
            if at > 0 {
                self.add(forward(at - 1), forward(at), Why::Among { value });
                self.add(back(at), back(at - 1), Why::Among { value });
            }
        }
        let own: BTreeMap<usize, usize> = writes.iter().enumerate().map(|(at, (writer, _))| (*writer, at)).collect();
        for &(from, why) in after {
            let own = own.get(&from).copied();
            if let Some(before) = own.and_then(|own| own.checked_sub(1)) {
                self.add(from, back(before), why);
            }
            let next = own.map_or(0, |own| own + 1);
            if next < writes.len() {
                self.add(from, forward(next), why);
            }
        }
    }

    /// A short cycle of this class.
    fn cycle(&self, class: Class) -> Option<Vec<EdgeIndex<usize>>> {
        let allowed = |edge: EdgeReference<'_, Why, usize>| class.allows(edge.weight());
        let components = kosaraju_scc(&EdgeFiltered::from_fn(&self.edges, allowed));
        let mut component_of = vec![0; self.edges.node_count()];
        for (number, nodes) in components.iter().enumerate() {
            nodes.iter().for_each(|node| component_of[node.index()] = number);
        }
        let begins = self.edges.edge_references().filter(|edge| {
            class.needs(edge.weight()) && component_of[edge.source().index()] == component_of[edge.target().index()]
        });
        let mut shortest: Option<Vec<EdgeIndex<usize>>> = None;
        for (tried, edge) in begins.enumerate() {
            if shortest.is_some() && tried >= TRIED {
                break;
            }
            if let Some(path) = self.path(class, edge, &component_of) {
                let cycle: Vec<_> = std::iter::once(edge.id()).chain(path).collect();
                if shortest.as_ref().is_none_or(|known| self.steps(&cycle) < self.steps(known)) {
                    shortest = Some(cycle);
                }
            }
        }
        shortest
    }

    /// How many transactions are on a cycle.
    fn steps(&self, cycle: &[EdgeIndex<usize>]) -> usize {
        cycle.iter().filter(|edge| self.edges[**edge].is_step()).count()
    }

    /// The shortest way from the end of an edge back to its beginning. Steps between nodes that are no transactions cost nothing.
    fn path(
        &self,
        class: Class,
        begin: EdgeReference<'_, Why, usize>,
        component_of: &[usize],
    ) -> Option<Vec<EdgeIndex<usize>>> {
        let is_miss = |why: &Why| class.anomaly == Anomaly::GNonadjacent && why.is_miss();
        let (goal, component) = ((begin.source(), false), component_of[begin.source().index()]);
        let start = (begin.target(), is_miss(begin.weight()));
        let place = |(node, after_miss): (NodeIndex<usize>, bool)| 2 * node.index() + usize::from(after_miss);
        let mut cost = vec![usize::MAX; 2 * self.edges.node_count()];
        let mut came = vec![None; cost.len()];
        let mut queue = VecDeque::from([start]);
        cost[place(start)] = 0;
        while let Some(state) = queue.pop_front() {
            if state == goal {
                break;
            }
            for edge in self.edges.edges(state.0) {
                let why = edge.weight();
                let is_inside = component_of[edge.target().index()] == component;
                if !is_inside || !class.goes_on(state.1, why) {
                    continue;
                }
                let is_on_way = matches!(why, Why::Among { .. });
                let next = (edge.target(), if is_on_way { state.1 } else { is_miss(why) });
                let step = usize::from(why.is_step());
                if cost[place(state)] + step < cost[place(next)] {
                    cost[place(next)] = cost[place(state)] + step;
                    came[place(next)] = Some((state, edge.id()));
                    if step == 0 { queue.push_front(next) } else { queue.push_back(next) }
                }
            }
        }
        let (mut path, mut state) = (Vec::new(), goal);
        while state != start {
            let (before, edge) = came[place(state)]?;
            path.push(edge);
            state = before;
        }
        path.reverse();
        Some(path)
    }

    /// The cycle in words. Each step says why a transaction comes before the next.
    fn finding(&self, class: Class, cycle: &[EdgeIndex<usize>]) -> Finding {
        let mut steps: Vec<(usize, Why, usize)> = Vec::new();
        for edge in cycle {
            let (from, to) = self.edges.edge_endpoints(*edge).expect("the edge is in the graph");
            match (self.edges[*edge], steps.last_mut()) {
                (Why::Later, Some(step)) => step.2 = to.index(),
                (Why::Among { value: of }, Some(step)) => {
                    step.2 = to.index();
                    if let Why::Write { value, .. } | Why::Miss { value, .. } = &mut step.1 {
                        *value = of;
                    }
                }
                (why, _) => steps.push((from.index(), why, to.index())),
            }
        }
        let told: Vec<String> = steps.iter().map(|(from, why, to)| self.told(*from, why, *to)).collect();
        Finding {
            anomaly: class.anomaly,
            is_real_time: class.by_clock,
            sentence: format!("{}; so each of them would have to come before itself", told.join("; ")),
            transactions: steps.iter().map(|(from, ..)| *from).collect(),
        }
    }

    fn told(&self, from: usize, why: &Why, to: usize) -> String {
        let transactions = self.order.transactions;
        let name = |at: usize| transactions[at].name();
        match why {
            Why::Write { key, before, value } => {
                format!("{} appended {before} to {key} before {} appended {value}", name(from), name(to))
            }
            Why::Read { key, value } => format!("{} appended {value} to {key}, and {} read it", name(from), name(to)),
            Why::Miss { key, value, .. } => {
                format!("{} read {key} without {value}, which {} appended", name(from), name(to))
            }
            Why::Ended | Why::Later | Why::Among { .. } => format!(
                "{} had ended at {} when {} began at {}",
                name(from),
                seconds(transactions[from].end_ns),
                name(to),
                seconds(transactions[to].start_ns)
            ),
        }
    }
}
