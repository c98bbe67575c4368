//! The members of the cluster over time, from the administrator's point of view.
//!
//! A cluster must serve if it has a healthy majority of the last configuration that was confirmed to the administrator,
//! and of each later one that a node has stored. If a system does not report what its nodes store, each configuration that
//! was requested since then counts as stored.

use super::data_loss::damaged_by;
use super::findings::UnrequestedMembers;
use crate::clients::{Confirmation, MembershipAttempt};
use schism_checks::{Certificate, CheckName, Seconds, Violation};
use schism_faults::effect::Members;
use schism_sim::sim::SimulationSpec;
use schism_trace::time::ScenarioTime;
use schism_trace::{EventKind, HostId, HostSet, LogPosition, Trace};
use tiny_sort::stable::sort;

/// A period in which the same nodes are needed for a majority. It lasts until the next one starts.
#[derive(Debug, Clone)]
pub(super) struct MembershipPeriod {
    pub from: ScenarioTime,
    /// The sets of voters that may be in effect. A majority needs more than half of each.
    pub voter_sets: Vec<HostSet>,
    /// The nodes that have a new disk, and whose return has not been confirmed. They may not vote yet.
    pub replaced: HostSet,
    /// The nodes that have a damaged file. They may refuse to run.
    pub damaged: HostSet,
}

/// A configuration in the log of at least one node.
struct LoggedConfiguration {
    position: LogPosition,
    /// More than one during joint consensus.
    voter_sets: Vec<HostSet>,
    learners: HostSet,
    recorded_at: ScenarioTime,
    /// The time at which the first node applied it, if it was committed.
    applied_at: Option<ScenarioTime>,
}

impl LoggedConfiguration {
    fn voters(&self) -> HostSet {
        self.voter_sets.iter().copied().fold(HostSet::EMPTY, HostSet::union)
    }

    /// Returns whether each node that is not `pending` has the role that `members` gives it.
    fn has_roles(&self, members: Members, pending: HostSet) -> bool {
        let agree = |a: HostSet, b: HostSet| a.difference(pending) == b.difference(pending);
        self.voter_sets.iter().all(|voters| agree(*voters, members.voters)) && agree(self.learners, members.learners)
    }
}

/// The membership requests of a run, and the configurations and disks of its nodes.
pub(super) struct MembershipHistory<'a> {
    founders: HostSet,
    attempts: &'a [MembershipAttempt],
    configurations: Vec<LoggedConfiguration>,
    /// Whether the nodes report each configuration as soon as they store it.
    reports_stored: bool,
    /// Whether an operator's commands make the changes, one node at a time.
    uses_commands: bool,
    wipes: Vec<(ScenarioTime, HostId)>,
    damage: Vec<(ScenarioTime, HostId)>,
}

impl<'a> MembershipHistory<'a> {
    pub(super) fn new(spec: &SimulationSpec, trace: &Trace, attempts: &'a [MembershipAttempt]) -> Self {
        let mut history = MembershipHistory {
            founders: spec.topology.member_nodes(),
            attempts,
            configurations: Vec::new(),
            reports_stored: false,
            uses_commands: false,
            wipes: Vec::new(),
            damage: Vec::new(),
        };

        for event in &trace.events {
            match event.kind {
                EventKind::Members {
                    at,
                    voters,
                    joint,
                    learners,
                } => history.add_configuration(event.time, at, [voters, joint], learners),
                // Only a node that acts on the last configuration in its log has this event.
                EventKind::EffectiveMembers { .. } => history.reports_stored = true,
                EventKind::CommandStart => history.uses_commands = true,
                EventKind::Wipe => history.wipes.push((event.time, event.host)),
                EventKind::FaultStart { .. } => {
                    let nodes = damaged_by(spec, event).iter();
                    history.damage.extend(nodes.map(|node| (event.time, node)));
                }
                _ => {}
            }
        }

        // Some libraries report a configuration only after they have applied it, so this takes a second pass.
        for event in &trace.events {
            if let EventKind::ApplyEntry { at, .. } = event.kind
                && let Ok(index) = history.find_configuration(at)
            {
                history.configurations[index].applied_at.get_or_insert(event.time);
            }
        }
        history
    }

    fn find_configuration(&self, position: LogPosition) -> Result<usize, usize> {
        self.configurations
            .binary_search_by_key(&position, |known| known.position)
    }

    fn add_configuration(&mut self, now: ScenarioTime, position: LogPosition, sets: [HostSet; 2], learners: HostSet) {
        let index = self.find_configuration(position).unwrap_or_else(|index| {
            let configuration = LoggedConfiguration {
                position,
                voter_sets: Vec::new(),
                learners,
                recorded_at: now,
                applied_at: None,
            };
            self.configurations.insert(index, configuration);
            index
        });

        for voters in sets {
            add_set(&mut self.configurations[index].voter_sets, voters);
        }
    }

    /// Returns the members that the administrator requested last.
    pub(super) fn requested_members(&self) -> Members {
        let last = self.attempts.last();
        last.map_or(Members::from_voters(self.founders), |attempt| attempt.members)
    }

    /// Returns the voters and learners of the last committed configuration, or `None` if the nodes report none.
    pub(super) fn final_nodes(&self) -> Option<HostSet> {
        let last = self.last_committed(ScenarioTime::NEVER)?;
        Some(last.voters().union(last.learners))
    }

    fn last_committed(&self, now: ScenarioTime) -> Option<&LoggedConfiguration> {
        let is_committed = |known: &&LoggedConfiguration| known.applied_at.is_some_and(|time| time <= now);
        self.configurations.iter().rfind(is_committed)
    }

    /// Returns the confirmed attempts in order, each with its index.
    fn confirmations(&self) -> impl DoubleEndedIterator<Item = (usize, Confirmation)> {
        let attempts = self.attempts.iter().enumerate();
        attempts.filter_map(|(index, attempt)| Some((index, attempt.confirmation?)))
    }

    /// Returns the periods of the run in order. The first starts at time 0.
    pub(super) fn periods(&self) -> Vec<MembershipPeriod> {
        let mut times = vec![ScenarioTime::ZERO];
        times.extend(self.attempts.iter().map(|attempt| attempt.sent_at));
        times.extend(self.confirmations().map(|(_, confirmation)| confirmation.at));
        times.extend(self.configurations.iter().map(|known| known.recorded_at));
        times.extend(self.wipes.iter().chain(&self.damage).map(|(time, _)| *time));
        sort(&mut times);

        let mut periods: Vec<MembershipPeriod> = times.into_iter().map(|time| self.period_at(time)).collect();
        periods.dedup_by(|a, b| a.voter_sets == b.voter_sets && a.replaced == b.replaced && a.damaged == b.damaged);
        periods
    }

    fn period_at(&self, now: ScenarioTime) -> MembershipPeriod {
        let last_confirmation = self.confirmations().rfind(|(_, confirmation)| confirmation.at <= now);
        let voter_sets = if self.reports_stored {
            self.stored_voter_sets(last_confirmation.map(|(_, confirmation)| confirmation.at), now)
        } else {
            self.requested_voter_sets(last_confirmation.map(|(index, _)| index), now)
        };

        MembershipPeriod {
            from: now,
            voter_sets,
            replaced: self.replaced_nodes(now),
            damaged: self.damaged_nodes(now),
        }
    }

    /// Returns the voters of the configuration that was confirmed at `confirmed_at`, and of those stored after it.
    fn stored_voter_sets(&self, confirmed_at: Option<ScenarioTime>, now: ScenarioTime) -> Vec<HostSet> {
        let confirmed = confirmed_at.and_then(|time| self.last_committed(time));
        let mut sets = Vec::new();
        if confirmed.is_none() {
            sets.push(self.founders);
        }

        for known in &self.configurations {
            let is_superseded = confirmed.is_some_and(|confirmed| known.position < confirmed.position);
            if known.recorded_at <= now && !is_superseded {
                for voters in &known.voter_sets {
                    add_set(&mut sets, *voters);
                }
            }
        }
        sets
    }

    /// Returns the voters of the attempt with the index `confirmed`, and those that later ones may have put into effect.
    fn requested_voter_sets(&self, confirmed: Option<usize>, now: ScenarioTime) -> Vec<HostSet> {
        let mut previous = confirmed.map_or(self.founders, |index| self.attempts[index].members.voters);
        let mut sets = vec![previous];

        let later_attempts = self.attempts.iter().skip(confirmed.map_or(0, |index| index + 1));
        for attempt in later_attempts.take_while(|attempt| attempt.sent_at <= now) {
            let voters = attempt.members.voters;
            if self.uses_commands {
                let changed = voters.difference(previous).union(previous.difference(voters));
                add_intermediate_sets(&mut sets, changed);
            }
            add_set(&mut sets, voters);
            previous = voters;
        }
        sets
    }

    fn replaced_nodes(&self, now: ScenarioTime) -> HostSet {
        // In a system without configurations, a node with a new disk keeps its place.
        if self.configurations.is_empty() {
            return HostSet::EMPTY;
        }

        let has_returned = |wiped_at: ScenarioTime, node: HostId| {
            self.confirmations().any(|(index, Confirmation { at, pending })| {
                self.attempts[index].sent_at >= wiped_at && at <= now && !pending.contains(node)
            })
        };
        let wipes = self.wipes.iter().copied();
        let open_wipes = wipes.filter(|&(wiped_at, node)| wiped_at <= now && !has_returned(wiped_at, node));
        open_wipes.map(|(_, node)| node).collect()
    }

    fn damaged_nodes(&self, now: ScenarioTime) -> HostSet {
        let has_new_disk = |damaged_at: ScenarioTime, node: HostId| {
            let mut wipes = self.wipes.iter();
            wipes.any(|&(wiped_at, wiped)| wiped == node && damaged_at < wiped_at && wiped_at <= now)
        };
        let damage = self.damage.iter().copied();
        let remaining = damage.filter(|&(damaged_at, node)| damaged_at <= now && !has_new_disk(damaged_at, node));
        remaining.map(|(_, node)| node).collect()
    }

    /// Checks that the confirmed members are in effect from each confirmation until the administrator's next request.
    pub(super) fn check_confirmations(&self) -> Option<Violation> {
        self.confirmations().find_map(|(index, confirmation)| {
            let confirmed = self.attempts[index].members;
            let next_request = self.attempts.get(index + 1);
            let until = next_request.map_or(ScenarioTime::NEVER, |next| next.sent_at);

            let first = self.last_committed(confirmation.at)?.position;
            let (applied_at, wrong) = self.configurations.iter().find_map(|known| {
                let applied_at = known.applied_at.filter(|time| *time <= until)?;
                let is_wrong = known.position >= first && !known.has_roles(confirmed, confirmation.pending);
                is_wrong.then_some((applied_at, known))
            })?;

            let time = applied_at.max(confirmation.at);
            let finding = UnrequestedMembers {
                confirmed,
                confirmed_at: Seconds(confirmation.at),
                committed: Members {
                    voters: wrong.voters(),
                    learners: wrong.learners,
                },
                time: Seconds(time),
            };
            let certificate = Certificate {
                finding: finding.into(),
                nodes: vec![wrong.position.leader],
                at: Some(time),
                ..Certificate::default()
            };
            Some(Violation {
                check: CheckName::Membership,
                certificate,
            })
        })
    }
}

fn add_set(sets: &mut Vec<HostSet>, set: HostSet) {
    if !set.is_empty() && !sets.contains(&set) {
        sets.push(set);
    }
}

/// Adds each set that results from adding or removing some of the `changed` nodes in one of `sets`.
fn add_intermediate_sets(sets: &mut Vec<HostSet>, changed: HostSet) {
    for node in changed.iter().map(HostSet::singleton) {
        for set in sets.clone() {
            add_set(sets, set.union(node));
            add_set(sets, set.difference(node));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::RunPlan;

    fn nodes(numbers: &[u16]) -> HostSet {
        numbers.iter().copied().map(HostId).collect()
    }

    fn attempt(voters: &[u16], sent_ms: u64, confirmed_ms: Option<u64>) -> MembershipAttempt {
        let confirmation = confirmed_ms.map(|at_ms| Confirmation {
            at: ScenarioTime::from_millis(at_ms),
            pending: HostSet::EMPTY,
        });
        MembershipAttempt {
            members: Members::from_voters(nodes(voters)),
            sent_at: ScenarioTime::from_millis(sent_ms),
            confirmation,
        }
    }

    /// Returns the history of five founders. n1 commits each of `configurations` at the given millisecond.
    fn history<'a>(configurations: &[(u64, &[u16])], attempts: &'a [MembershipAttempt]) -> MembershipHistory<'a> {
        let spec = schism_scenario::load("partial-partition").unwrap().generate(0).unwrap();
        let mut history = MembershipHistory::new(&RunPlan::new(&spec).spec, &Trace::default(), attempts);
        history.reports_stored = !configurations.is_empty();

        for (index, &(at_ms, voters)) in configurations.iter().enumerate() {
            let time = ScenarioTime::from_millis(at_ms);
            let position = LogPosition {
                term: 1,
                leader: HostId(1),
                index: index as u64,
            };
            history.add_configuration(time, position, [nodes(voters), HostSet::EMPTY], HostSet::EMPTY);
            history.configurations[index].applied_at = Some(time);
        }
        history
    }

    fn voter_sets(history: &MembershipHistory<'_>, at_ms: u64) -> Vec<HostSet> {
        history.period_at(ScenarioTime::from_millis(at_ms)).voter_sets
    }

    const FOUNDERS: &[u16] = &[1, 2, 3, 4, 5];

    #[test]
    fn majority_is_needed_of_the_confirmed_voters_and_of_those_stored_later() {
        let attempts = [attempt(&[1], 10, Some(30)), attempt(&[2, 3], 40, None)];
        let history = history(&[(20, &[1]), (60, &[2, 3])], &attempts);

        assert_eq!(voter_sets(&history, 15), [nodes(FOUNDERS)]);
        assert_eq!(voter_sets(&history, 25), [nodes(FOUNDERS), nodes(&[1])]);
        assert_eq!(voter_sets(&history, 50), [nodes(&[1])]);
        assert_eq!(voter_sets(&history, 60), [nodes(&[1]), nodes(&[2, 3])]);
    }

    #[test]
    fn request_counts_as_stored_if_the_nodes_report_nothing() {
        let attempts = [attempt(&[1], 10, None), attempt(&[2, 3], 40, Some(50))];
        let history = history(&[], &attempts);

        assert_eq!(voter_sets(&history, 45), [nodes(FOUNDERS), nodes(&[1]), nodes(&[2, 3])]);
        assert_eq!(voter_sets(&history, 50), [nodes(&[2, 3])]);
    }

    #[test]
    fn confirmed_members_must_be_in_effect_until_the_next_request() {
        let confirmed = attempt(&[1, 2], 10, Some(30));
        let undone: &[(u64, &[u16])] = &[(20, &[1, 2]), (60, &[1])];
        let is_violated = |configurations: &[(u64, &[u16])], attempts: &[MembershipAttempt]| {
            history(configurations, attempts).check_confirmations().is_some()
        };

        assert!(!is_violated(&undone[..1], &[confirmed]));
        assert!(is_violated(undone, &[confirmed]));
        assert!(is_violated(&[(20, &[1])], &[confirmed]), "it was never in effect");

        let later = [confirmed, attempt(&[1], 40, None)];
        assert!(!is_violated(undone, &later));
    }
}
