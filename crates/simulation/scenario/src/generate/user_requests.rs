//! What the user has asked a scenario's generators to test.

use crate::{Scenario, find_built_in};
use schism_faults::kinds::FaultKindId;
use schism_faults::pattern::FaultPattern;
use serde::{Deserialize, Serialize};

/// The fields of a scenario that prevent a pass if they are not tested.
///
/// A built-in scenario sets them for all systems, so its values do not count. They stay its values in a copy that keeps its
/// name, and under a test's overrides of other fields.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct UserRequests {
    /// The kinds in `nemesis.kinds` that are not excluded.
    pub kinds: Vec<FaultKindId>,
    pub patterns: Vec<FaultPattern>,
    pub reads_at_leaders: bool,
}

impl UserRequests {
    pub(super) fn new(scenario: &Scenario) -> UserRequests {
        // An enumeration replaces the nemesis.
        let nemesis = scenario.nemesis.as_ref().filter(|_| scenario.enumerate.is_none());
        let mut requests = UserRequests {
            kinds: nemesis.map_or(Vec::new(), |nemesis| nemesis.kinds.clone()),
            patterns: nemesis.map_or(Vec::new(), |nemesis| nemesis.patterns.clone()),
            reads_at_leaders: scenario.workload.reads_at_leaders,
        };
        if requests == UserRequests::default() {
            return requests;
        }

        if let Some(built_in) = find_built_in(&scenario.settings.name) {
            let original = built_in.nemesis.unwrap_or_default();
            remove_prefix(&mut requests.kinds, &original.kinds);
            remove_prefix(&mut requests.patterns, &original.patterns);
            requests.reads_at_leaders &= !built_in.workload.reads_at_leaders;
        }
        if let Some(nemesis) = nemesis {
            requests.kinds.retain(|kind| !nemesis.excluded_kinds.contains(kind));
        }
        requests
    }
}

/// Leaves only what was appended to `original`, unless `items` is another list altogether.
fn remove_prefix<T: PartialEq>(items: &mut Vec<T>, original: &[T]) {
    if items.starts_with(original) {
        items.drain(..original.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changes_to_a_built_in_scenario_are_requests() {
        let mut scenario = find_built_in("service").unwrap();
        assert_eq!(UserRequests::new(&scenario), UserRequests::default());

        let nemesis = scenario.nemesis.as_mut().unwrap();
        nemesis.patterns.push(FaultPattern::RandomSequence);
        nemesis.kinds = vec![FaultKindId::Crash, FaultKindId::Pause];
        nemesis.excluded_kinds = vec![FaultKindId::Pause];
        scenario.workload.reads_at_leaders = true;

        let expected = UserRequests {
            kinds: vec![FaultKindId::Crash],
            patterns: vec![FaultPattern::RandomSequence],
            reads_at_leaders: true,
        };
        assert_eq!(UserRequests::new(&scenario), expected);
    }
}
