//! All fault schedules within a bound, numbered so that a seed selects one.
//!
//! A schedule is a sequence of *phases*. Each has a fixed connectivity, may start with the restart of a node, and ends
//! after a fixed time or at an event. Twins enumerates partitions in a similar way (Bano et al., "Twins: BFT Systems Made
//! Robust", OPODIS 2021).
//!
//! Nodes are identified by *position*: 0 is the leader at the start of the first phase, and the others follow in the
//! order of their IDs. The schedules thus cover the same cases whichever node is elected first.

use super::trigger::TriggerEvent;
use crate::kinds::FaultKindId;
use serde::{Deserialize, Serialize};
use std::fmt;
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
    pub symmetric: bool,
}

/// The error for text that is not a valid [`ScheduleBound`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ScheduleBoundError {
    /// One of the comma-separated items has an unknown key or an invalid value.
    #[error("invalid item `{item}`; allowed: {allowed}")]
    InvalidItem {
        /// The item.
        item: String,
        /// A description of the valid alternatives.
        allowed: String,
    },
    /// The bound contains more schedules than can be enumerated.
    #[error("too many schedules; use fewer nodes or phases, or `links=partitions`")]
    TooManySchedules,
}

/// The values that each field of one [`Phase`] can have.
struct PhaseAlternatives {
    ends: Vec<Option<TriggerEvent>>,
    restarts: Vec<Option<usize>>,
    connectivities: Vec<Connectivity>,
}

impl PhaseAlternatives {
    fn count(&self) -> u64 {
        (self.ends.len() * self.restarts.len() * self.connectivities.len()) as u64
    }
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
        let reached_from = |from| (0..nodes).filter(|to| !self.drops(from, *to)).collect();
        let reached: Vec<Vec<usize>> = (0..nodes).map(reached_from).collect();

        let is_partition = reached
            .iter()
            .all(|group| group.iter().all(|member| reached[*member] == *group));
        if !is_partition {
            return None;
        }

        // Each group occurs once for each member. Keep the copy of its first member.
        let groups = reached
            .into_iter()
            .enumerate()
            .filter(|(position, group)| group[0] == *position);
        Some(groups.map(|(_, group)| group).collect())
    }

    /// Returns whether no renaming of the followers that starts with `order` gives a smaller connectivity.
    fn is_smallest_renaming(self, order: &[usize], nodes: usize) -> bool {
        if order.len() < nodes {
            let mut unused = (0..nodes).filter(|position| !order.contains(position));
            return unused.all(|next| self.is_smallest_renaming(&[order, &[next]].concat(), nodes));
        }

        let renamed: u32 = pairs(nodes)
            .filter(|(from, to)| self.drops(*from, *to))
            .map(|(from, to)| Connectivity::bit(order[from], order[to]))
            .sum();
        self.0 <= renamed
    }
}

/// Returns all ordered pairs of different positions.
fn pairs(nodes: usize) -> impl Iterator<Item = (usize, usize)> {
    (0..nodes)
        .flat_map(move |from| (0..nodes).map(move |to| (from, to)))
        .filter(|(from, to)| from != to)
}

/// Removes the lowest digit from a mixed-radix `number`, and returns the choice that the digit selects.
fn take_choice<T: Copy>(number: &mut u64, choices: &[T]) -> T {
    let radix = choices.len() as u64;
    let digit = *number % radix;
    *number /= radix;
    choices[digit as usize]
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
        // Each link doubles the list: every connectivity so far occurs with and without its failure.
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
    fn alternatives(&self, index: usize) -> PhaseAlternatives {
        let is_first = index == 0;
        let is_last = index + 1 >= self.phases;

        // A phase ends after a fixed time (`None`) or, unless it is the last, at an event.
        let mut ends = vec![None];
        if !is_last {
            ends.extend(self.until.iter().copied().map(Some));
        }

        // It starts with the restart of no node (`None`) or of one.
        let mut restarts = vec![None];
        if self.restarts {
            restarts.extend((0..self.nodes).map(Some));
        }

        // Followers are interchangeable only in the first phase. Of the connectivities that differ only by a renaming
        // of the followers, keep one.
        let mut connectivities = self.connectivities();
        if self.symmetric && is_first {
            let leader_position = 0;
            connectivities.retain(|connectivity| connectivity.is_smallest_renaming(&[leader_position], self.nodes));
        }

        PhaseAlternatives {
            ends,
            restarts,
            connectivities,
        }
    }

    /// Returns the number of schedules.
    pub fn count(&self) -> u64 {
        (0..self.phases)
            .map(|index| self.alternatives(index).count())
            .fold(1, u64::saturating_mul)
    }

    /// Returns the schedule of `seed`. Any [`ScheduleBound::count`] consecutive seeds select every schedule once.
    pub fn schedule(&self, mut seed: u64) -> Vec<Phase> {
        let mut phases = Vec::new();
        for index in 0..self.phases {
            let alternatives = self.alternatives(index);
            let until = take_choice(&mut seed, &alternatives.ends);
            let restart = take_choice(&mut seed, &alternatives.restarts);
            let connectivity = take_choice(&mut seed, &alternatives.connectivities);
            phases.push(Phase {
                connectivity,
                restart,
                until,
            });
        }

        phases
    }

    /// Describes the alternatives for each phase, and any assumption that reduces them.
    pub fn describe(&self) -> String {
        let count = self.connectivities().len();
        let nodes = self.nodes;
        let mut text = match self.links {
            LinkFailures::Partitions => format!("each phase has one of the {count} partitions of {nodes} nodes"),
            links => format!("each phase has one of the {count} {links} connectivities of {nodes} nodes"),
        };

        if self.restarts {
            text += ", and starts with the restart of one node or none";
        }
        if !self.until.is_empty() && self.phases > 1 {
            let events: Vec<&str> = self.until.iter().map(|event| event.description()).collect();
            let events = events.join(" or when ");
            text += &format!("; each but the last ends after a fixed time or when {events}");
        }
        if self.symmetric {
            text += "; followers are assumed to be interchangeable";
        }

        text
    }

    /// Applies one item of the text form, such as `nodes=3` or `restarts`.
    fn apply_item(&mut self, item: &str) -> Result<(), ScheduleBoundError> {
        let (key, value) = item.split_once('=').unwrap_or((item, ""));
        let invalid = |allowed: &str| ScheduleBoundError::InvalidItem {
            item: item.to_owned(),
            allowed: allowed.to_owned(),
        };
        let number_in = |range: RangeInclusive<usize>| match value.parse() {
            Ok(number) if range.contains(&number) => Ok(number),
            _ => Err(invalid(&format!("{key}={} to {key}={}", range.start(), range.end()))),
        };

        match key {
            "nodes" => self.nodes = number_in(2..=MAX_NODES)?,
            "phases" => self.phases = number_in(1..=12)?,
            "length" => self.length = number_in(1..=20)?,
            "links" => self.links = value.parse().map_err(|_| invalid(&LinkFailures::VARIANTS.join(", ")))?,
            "until" => {
                let Some(event) = phase_end_events().find(|event| event.name() == value) else {
                    let names: Vec<&str> = phase_end_events().map(TriggerEvent::name).collect();
                    return Err(invalid(&names.join(", ")));
                };
                self.until.push(event);
            }
            _ if item == "restarts" => self.restarts = true,
            _ if item == "symmetric" => self.symmetric = true,
            _ => {
                return Err(invalid(
                    "nodes=N, phases=N, length=N, links=KIND, restarts, until=EVENT, symmetric",
                ));
            }
        }

        Ok(())
    }
}

/// Returns the events that can end a phase.
fn phase_end_events() -> impl Iterator<Item = TriggerEvent> {
    TriggerEvent::ALL.iter().copied().filter(|event| event.is_in_trace())
}

impl FromStr for ScheduleBound {
    type Err = ScheduleBoundError;

    fn from_str(text: &str) -> Result<ScheduleBound, ScheduleBoundError> {
        let mut bound = ScheduleBound {
            nodes: 3,
            phases: 2,
            length: 2,
            links: LinkFailures::Directed,
            restarts: false,
            until: Vec::new(),
            symmetric: false,
        };

        for item in text.split(',') {
            bound.apply_item(item.trim())?;
        }
        bound.until.sort_unstable();
        bound.until.dedup();

        // Five nodes have 2^20 directed connectivities, which would be listed for every phase of every seed.
        let has_too_many_connectivities = bound.nodes == MAX_NODES && bound.links == LinkFailures::Directed;
        if has_too_many_connectivities || bound.count() > MAX_SCHEDULES {
            return Err(ScheduleBoundError::TooManySchedules);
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

        if self.restarts {
            f.write_str(",restarts")?;
        }
        for event in &self.until {
            write!(f, ",until={}", event.name())?;
        }
        if self.symmetric {
            f.write_str(",symmetric")?;
        }

        Ok(())
    }
}

impl TryFrom<String> for ScheduleBound {
    type Error = ScheduleBoundError;

    fn try_from(text: String) -> Result<ScheduleBound, ScheduleBoundError> {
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
        let first_seed = 7;

        // The count is the product of the alternatives of each phase. By default, there are two phases and three nodes,
        // whose six directed links give 64 connectivities.
        for (text, count) in [
            ("phases=2", 64 * 64),
            ("nodes=4,phases=1,links=undirected", 64),
            // Bell numbers count the partitions of a set.
            ("nodes=5,phases=1,links=partitions", 52),
            // There are 5 partitions and 4 choices of restart. The first phase has 2 ends, as the repeated event counts
            // once.
            (
                "links=partitions,restarts,until=candidacy,until=candidacy",
                (5 * 4 * 2) * (5 * 4),
            ),
            // The numbers of rooted digraphs and of rooted graphs (OEIS A000666).
            ("phases=1,symmetric", 36),
            ("nodes=4,links=undirected,symmetric", 20 * 64),
        ] {
            let bound: ScheduleBound = text.parse().unwrap();
            let schedules: BTreeSet<_> = (first_seed..first_seed + count)
                .map(|seed| bound.schedule(seed))
                .collect();

            assert_eq!(bound.count(), count, "{text}");
            assert_eq!(schedules.len() as u64, count, "{text}");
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
            let error = text.parse::<ScheduleBound>().unwrap_err();
            assert!(error.to_string().contains(remedy), "{text}");
        }
    }
}
