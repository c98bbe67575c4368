//! All fault schedules within a bound, numbered so that a seed selects one.
//!
//! A schedule is a sequence of *phases*. Each has a fixed connectivity, may start with the restart of a node, and ends
//! after a fixed time or at an event. Twins enumerates partitions in a similar way (Bano et al., "Twins: BFT Systems Made
//! Robust", OPODIS 2021).
//!
//! Nodes are identified by *position*: 0 is the leader at the start of the first phase, and the others follow in the
//! order of their IDs. The schedules thus cover the same cases whichever node is elected first.

use super::trigger::TriggerEvent;
use crate::fault::kinds::FaultKindId;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::iter::once;
use std::ops::RangeInclusive;
use std::str::FromStr;
use strum::VariantNames;

const MAX_NODES: usize = 5;
/// The largest number of schedules. No cluster of machines could run more.
const MAX_SCHEDULES: u64 = 1_000_000_000_000;

/// The connectivities from which each phase has one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::Display, strum::EnumString, strum::VariantNames)]
#[strum(serialize_all = "snake_case")]
pub enum LinkFailures {
    /// Every partition of the nodes into groups.
    Partitions,
    /// Every set of failed links, which includes partial partitions.
    Undirected,
    /// Every set of failed directions of links, which includes one-way partitions.
    Directed,
}

/// A bound on fault schedules, written as in `nodes=3,phases=2,links=directed,restarts,until=leader_elected`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ScheduleBound {
    /// The number of nodes. Each has its own site and client.
    pub nodes: usize,
    /// The number of phases.
    pub phases: usize,
    /// The longest duration of a phase, in failover times.
    pub length: usize,
    links: LinkFailures,
    /// Whether a phase may start with the restart of any one node.
    restarts: bool,
    /// The events at which a phase other than the last may end early.
    until: Vec<TriggerEvent>,
    /// Whether to leave out schedules whose first connectivity is another with the followers renamed. This is sound
    /// only if the system's decisions do not depend on the IDs of its nodes.
    symmetric: bool,
}

/// One phase of a schedule.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Phase {
    /// The links that drop messages throughout the phase.
    pub connectivity: Connectivity,
    /// The position of the node that restarts at the beginning.
    pub restart: Option<usize>,
    /// The event that ends the phase, if it occurs in time.
    pub until: Option<TriggerEvent>,
}

/// The directed links between positions that drop messages, as one bit each.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Connectivity(u32);

impl Connectivity {
    fn bit(from: usize, to: usize) -> u32 {
        1 << (from * MAX_NODES + to)
    }

    /// Returns whether messages from one position to another are dropped.
    pub fn drops(self, from: usize, to: usize) -> bool {
        self.0 & Connectivity::bit(from, to) != 0
    }

    /// Returns the groups of positions if this is a partition, in which no two groups have any contact.
    pub fn groups(self, nodes: usize) -> Option<Vec<Vec<usize>>> {
        let reached =
            Vec::from_iter((0..nodes).map(|from| Vec::from_iter((0..nodes).filter(|to| !self.drops(from, *to)))));
        let is_partition = reached
            .iter()
            .all(|group| group.iter().all(|member| reached[*member] == *group));
        let groups = reached
            .into_iter()
            .enumerate()
            .filter(|(position, group)| group[0] == *position);
        is_partition.then(|| groups.map(|(_, group)| group).collect())
    }

    /// Returns whether no renaming of the followers that starts with `order` gives a smaller connectivity.
    fn is_smallest_renaming(self, order: &[usize], nodes: usize) -> bool {
        if order.len() < nodes {
            let mut unused = (0..nodes).filter(|position| !order.contains(position));
            return unused.all(|next| self.is_smallest_renaming(&[order, &[next]].concat(), nodes));
        }
        let dropped = pairs(nodes).filter(|(from, to)| self.drops(*from, *to));
        self.0
            <= dropped
                .map(|(from, to)| Connectivity::bit(order[from], order[to]))
                .sum()
    }
}

/// Returns all ordered pairs of different positions.
fn pairs(nodes: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..nodes)
        .flat_map(move |from| (0..nodes).map(move |to| (from, to)))
        .filter(|(from, to)| from != to)
}

impl ScheduleBound {
    /// Returns `true` if some schedule has a fault of `kind`.
    pub fn uses(&self, kind: FaultKindId) -> bool {
        match kind {
            FaultKindId::Partition => true,
            FaultKindId::OneWay => self.links != LinkFailures::Partitions,
            FaultKindId::Crash => self.restarts,
            _ => false,
        }
    }

    fn connectivities(&self) -> Vec<Connectivity> {
        let mut all = vec![Connectivity(0)];
        for (from, to) in pairs(self.nodes) {
            let link = match self.links {
                LinkFailures::Directed => Connectivity::bit(from, to),
                _ if from < to => Connectivity::bit(from, to) | Connectivity::bit(to, from),
                _ => continue,
            };
            all.extend(all.clone().into_iter().map(|others| Connectivity(others.0 | link)));
        }
        if self.links == LinkFailures::Partitions {
            all.retain(|connectivity| connectivity.groups(self.nodes).is_some());
            all.sort_by_cached_key(|connectivity| connectivity.groups(self.nodes).map(|groups| (groups.len(), groups)));
        }
        all
    }

    /// Returns the possible ends, restarts and connectivities of the phase with this index.
    fn alternatives(&self, index: usize) -> (Vec<Option<TriggerEvent>>, Vec<Option<usize>>, Vec<Connectivity>) {
        let events = self.until.iter().filter(|_| index + 1 < self.phases).copied().map(Some);
        let restarts = (0..self.nodes).filter(|_| self.restarts).map(Some);
        let mut connectivities = self.connectivities();
        if self.symmetric && index == 0 {
            connectivities.retain(|connectivity| connectivity.is_smallest_renaming(&[0], self.nodes));
        }
        (
            once(None).chain(events).collect(),
            once(None).chain(restarts).collect(),
            connectivities,
        )
    }

    /// Returns the number of schedules.
    pub fn count(&self) -> u64 {
        (0..self.phases)
            .map(|index| self.alternatives(index))
            .fold(1, |count, (ends, restarts, connectivities)| {
                count.saturating_mul((ends.len() * restarts.len() * connectivities.len()) as u64)
            })
    }

    /// Returns the schedule of `seed`. Any [`ScheduleBound::count`] consecutive seeds select every schedule once.
    pub fn schedule(&self, mut seed: u64) -> Vec<Phase> {
        // The seed is a mixed-radix number with one digit for each choice.
        let mut digit = |radix: usize| {
            let digit = seed % radix as u64;
            seed /= radix as u64;
            digit as usize
        };
        let phase = |index| {
            let (ends, restarts, connectivities) = self.alternatives(index);
            let (until, restart) = (ends[digit(ends.len())], restarts[digit(restarts.len())]);
            Phase {
                connectivity: connectivities[digit(connectivities.len())],
                restart,
                until,
            }
        };
        (0..self.phases).map(phase).collect()
    }

    /// Describes the alternatives for each phase, and any assumption that reduces them.
    pub fn describe(&self) -> String {
        let (count, nodes) = (self.connectivities().len(), self.nodes);
        let mut text = match self.links {
            LinkFailures::Partitions => format!("each phase has one of the {count} partitions of {nodes} nodes"),
            links => format!("each phase has one of the {count} {links} connectivities of {nodes} nodes"),
        };
        if self.restarts {
            text += ", and starts with the restart of one node or none";
        }
        if !self.until.is_empty() && self.phases > 1 {
            let events = Vec::from_iter(self.until.iter().map(|event| event.description())).join(" or when ");
            text += &format!("; each but the last ends after a fixed time or when {events}");
        }
        if self.symmetric {
            text += "; followers are assumed to be interchangeable";
        }
        text
    }
}

impl FromStr for ScheduleBound {
    type Err = String;

    fn from_str(text: &str) -> Result<ScheduleBound, String> {
        let (links, until) = (LinkFailures::Directed, Vec::new());
        let mut bound = ScheduleBound {
            nodes: 3,
            phases: 2,
            length: 2,
            links,
            restarts: false,
            until,
            symmetric: false,
        };
        for item in text.split(',').map(str::trim) {
            let (key, value) = item.split_once('=').unwrap_or((item, ""));
            let invalid = |allowed: &str| format!("invalid item `{item}`; allowed: {allowed}");
            let number = |range: RangeInclusive<usize>| {
                let number = value.parse().ok().filter(|number| range.contains(number));
                number.ok_or_else(|| invalid(&format!("{key}={} to {key}={}", range.start(), range.end())))
            };
            match key {
                "nodes" => bound.nodes = number(2..=MAX_NODES)?,
                "phases" => bound.phases = number(1..=12)?,
                "length" => bound.length = number(1..=20)?,
                "links" => bound.links = value.parse().map_err(|_| invalid(&LinkFailures::VARIANTS.join(", ")))?,
                "until" => {
                    let events = || TriggerEvent::ALL.iter().copied().filter(|event| event.is_in_trace());
                    let names = Vec::from_iter(events().map(TriggerEvent::name)).join(", ");
                    bound.until.push(
                        events()
                            .find(|event| event.name() == value)
                            .ok_or_else(|| invalid(&names))?,
                    );
                }
                _ if item == "restarts" => bound.restarts = true,
                _ if item == "symmetric" => bound.symmetric = true,
                _ => {
                    return Err(invalid(
                        "nodes=N, phases=N, length=N, links=KIND, restarts, until=EVENT, symmetric",
                    ));
                }
            }
        }
        bound.until.sort_unstable();
        bound.until.dedup();
        if bound.nodes == MAX_NODES && bound.links == LinkFailures::Directed || bound.count() > MAX_SCHEDULES {
            return Err("too many schedules; use fewer nodes or phases, or `links=partitions`".to_owned());
        }
        Ok(bound)
    }
}

impl fmt::Display for ScheduleBound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "nodes={},phases={},length={},links={}",
            self.nodes, self.phases, self.length, self.links
        )?;
        f.write_str(if self.restarts { ",restarts" } else { "" })?;
        self.until
            .iter()
            .try_for_each(|event| write!(f, ",until={}", event.name()))?;
        f.write_str(if self.symmetric { ",symmetric" } else { "" })
    }
}

impl TryFrom<String> for ScheduleBound {
    type Error = String;

    fn try_from(text: String) -> Result<ScheduleBound, String> {
        text.parse()
    }
}

impl From<ScheduleBound> for String {
    fn from(bound: ScheduleBound) -> String {
        bound.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn consecutive_seeds_select_every_schedule_once() {
        for (text, count) in [
            ("phases=2", 64 * 64),
            ("nodes=4,phases=1,links=undirected", 64),
            // Bell numbers count the partitions of a set.
            ("nodes=5,phases=1,links=partitions", 52),
            (
                "links=partitions,restarts,until=candidacy,until=candidacy",
                (5 * 4 * 2) * (5 * 4),
            ),
            // The numbers of rooted digraphs and of rooted graphs (OEIS A000666).
            ("phases=1,symmetric", 36),
            ("nodes=4,links=undirected,symmetric", 20 * 64),
        ] {
            let bound: ScheduleBound = text.parse().unwrap();
            let schedules = BTreeSet::from_iter((7..7 + count).map(|seed| bound.schedule(seed)));
            assert_eq!((bound.count(), schedules.len() as u64), (count, count), "{text}");
            assert_eq!(bound.to_string().parse(), Ok(bound));
        }
    }

    #[test]
    fn invalid_bounds_name_the_remedy() {
        for (text, remedy) in [
            ("", "allowed: nodes=N"),
            ("restarts=no", "allowed: nodes=N"),
            ("nodes=6", "nodes=2 to nodes=5"),
            ("links=all", "partitions, undirected, directed"),
            ("until=leader_silence", "allowed: leader_elected"),
            ("nodes=5", "use fewer nodes"),
            ("phases=12", "use fewer nodes or phases"),
        ] {
            assert!(text.parse::<ScheduleBound>().unwrap_err().contains(remedy), "{text}");
        }
    }
}
