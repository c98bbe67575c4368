//! Conversion of triggered faults into timed faults.
//!
//! Once a trigger has fired, its time and node are known, so [`resolve_triggers`] can build an equivalent schedule
//! without triggers. Run results and recordings store that schedule, so replay and shrinking do not depend on triggers.

use super::kinds::FaultKind;
use super::schedule::{Fault, FaultSchedule, Origin};
use super::topology::{Target, TargetRole, Topology};
use schism_trace::HostId;

/// The start time of a triggered fault and the node on which its trigger fired.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TriggerFiring {
    /// The start time, in milliseconds since the start of the run.
    pub at_ms: u64,
    /// The node on which the trigger event occurred.
    pub node: HostId,
}

/// Converts a triggered fault into a timed fault that starts at the firing time. The target `@there` is replaced by the
/// node on which the trigger fired. The fault ends no later than `duration_ms`, which is when the workload ends.
pub fn to_timed_fault(fault: &Fault, firing: TriggerFiring, topology: &Topology, duration_ms: u64) -> Fault {
    let kind = fault.kind.with_role(TargetRole::There, topology.host_name(firing.node));
    let on_node = Fault { kind, ..fault.clone() };
    starting_at(&on_node, firing.at_ms, duration_ms)
}

/// Returns `fault` without a trigger, starting at `at_ms`. It keeps its duration, but ends no later than `duration_ms`.
pub fn starting_at(fault: &Fault, at_ms: u64, duration_ms: u64) -> Fault {
    let remaining_ms = duration_ms - at_ms;
    let for_ms = match (fault.for_ms, fault.kind.default_duration_ms()) {
        (Some(for_ms), _) => Some(for_ms.min(remaining_ms)),
        (None, Some(default_ms)) if default_ms > remaining_ms => Some(remaining_ms),
        (None, _) => None,
    };
    Fault::new(at_ms, for_ms, fault.kind.clone()).with_origin(fault.origin)
}

/// Returns `true` if `fault` starts only once its roles have holders. A generated fault does not wait, because its
/// generator has chosen the time so that a majority keeps running.
pub fn waits_for_roles(fault: &Fault) -> bool {
    fault.origin == Origin::Listed && fault.kind.role().is_some()
}

/// Returns the schedule as executed, sorted by start time and without the faults whose triggers never fired.
///
/// The second value maps each index in `schedule` to its index in the new schedule.
pub fn resolve_triggers(schedule: &FaultSchedule) -> (FaultSchedule, Vec<Option<u32>>) {
    let mut faults = Vec::new();
    let mut new_indices = vec![None; schedule.faults.len()];

    for old_index in start_order(schedule) {
        let fault = &schedule.faults[old_index];
        if fault.when.is_none() {
            new_indices[old_index] = Some(faults.len() as u32);
            faults.push(fault.clone());
        }
    }

    (FaultSchedule { faults }, new_indices)
}

/// Returns the indices of the faults, stably sorted by start time.
pub fn start_order(schedule: &FaultSchedule) -> Vec<usize> {
    let mut order: Vec<usize> = (0..schedule.faults.len()).collect();
    order.sort_by_key(|fault| schedule.faults[*fault].at_ms);
    order
}

#[doc(hidden)]
impl FaultKind {
    /// Returns a copy of this fault with `role` replaced by `node`.
    ///
    /// # Panics
    /// Panics if the fault does not round-trip through JSON, which would be a bug in its definition.
    #[must_use]
    pub fn with_role(&self, role: TargetRole, node: &str) -> FaultKind {
        if !self.targets_role(role) {
            return self.clone();
        }
        self.with_renamed_targets(&|name| (name == role.name()).then(|| node.to_owned()))
    }

    /// Returns a copy of this fault in which each target for which `rename` returns a name is replaced.
    ///
    /// # Panics
    /// Panics if the fault does not round-trip through JSON, which would be a bug in its definition.
    #[must_use]
    pub fn with_renamed_targets(&self, rename: &dyn Fn(&str) -> Option<String>) -> FaultKind {
        // Each kind keeps its targets in different fields, so rewrite the serialized form.
        let mut value = serde_json::to_value(self).expect("faults are plain data");
        rename_strings(&mut value, rename);
        serde_json::from_value(value).expect("replacing a target name keeps the fault valid")
    }

    /// Returns a copy of this fault that targets the node on which the trigger fires. If the fault does not have
    /// exactly one target, the copy is unchanged.
    #[must_use]
    pub fn with_trigger_node_target(&self) -> FaultKind {
        self.with_target(&Target(TargetRole::There.name().to_owned()))
    }

    /// Returns a copy of this fault with the given target. If the fault does not have exactly one target, the copy is
    /// unchanged.
    ///
    /// # Panics
    /// Panics if the fault has a single target but stores it in a field that is not named `target`.
    #[must_use]
    pub fn with_target(&self, target: &Target) -> FaultKind {
        if self.target().is_none() {
            return self.clone();
        }

        let mut value = serde_json::to_value(self).expect("faults are plain data");
        value["target"] = target.0.as_str().into();
        serde_json::from_value(value).expect("a single target is stored in the `target` field")
    }

    /// Returns whether the fault targets `@there`, the node on which its trigger fires.
    pub fn targets_trigger_node(&self) -> bool {
        self.targets_role(TargetRole::There)
    }

    /// Returns the roles that the fault targets, the leader first.
    pub fn roles(&self) -> impl Iterator<Item = TargetRole> + '_ {
        TargetRole::ALL.iter().copied().filter(|role| self.targets_role(*role))
    }

    /// Returns the first of the roles that the fault targets, if any.
    pub fn role(&self) -> Option<TargetRole> {
        self.roles().next()
    }

    /// Returns whether `role` is one of the fault's targets.
    pub fn targets_role(&self, role: TargetRole) -> bool {
        self.role_targets().iter().any(|target| target.0 == role.name())
    }
}

fn rename_strings(value: &mut serde_json::Value, rename: &dyn Fn(&str) -> Option<String>) {
    use serde_json::Value;

    match value {
        Value::String(text) => {
            if let Some(name) = rename(text) {
                *text = name;
            }
        }
        Value::Array(list) => {
            for item in list {
                rename_strings(item, rename);
            }
        }
        Value::Object(fields) => {
            for field in fields.values_mut() {
                rename_strings(field, rename);
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds::{Crash, OneWay};
    use crate::topology::Target;
    use crate::topology::tests::two_sites;
    use crate::trigger::{Trigger, TriggerEvent};

    fn there() -> Target {
        Target(TargetRole::There.name().into())
    }

    fn triggered_crash() -> Fault {
        let trigger = Trigger {
            event: TriggerEvent::LeaderElected,
            delay_ms: 20,
        };
        Fault {
            when: Some(trigger),
            ..Fault::new(1000, Some(900), Crash { target: there() })
        }
    }

    #[test]
    fn description_includes_the_trigger() {
        assert_eq!(
            triggered_crash().to_string(),
            "crash of @there, for 0.900 s, when a node becomes leader, 20 ms later, not before 1.000 s"
        );
    }

    #[test]
    fn fired_trigger_becomes_timed_fault() {
        let triggered = triggered_crash();
        let firing = TriggerFiring {
            at_ms: 1500,
            node: HostId(2),
        };
        let load_end_ms = 2000;

        let converted = to_timed_fault(&triggered, firing, &two_sites(), load_end_ms);
        let timed = Fault::new(1500, Some(load_end_ms - 1500), Crash { target: "n2".into() });
        assert_eq!(converted, timed, "the fault ends with the load");
    }

    #[test]
    fn unfired_triggers_are_dropped_and_other_faults_are_sorted() {
        let timed = Fault::new(1500, Some(500), Crash { target: "n2".into() });
        let early = Fault {
            at_ms: 100,
            ..timed.clone()
        };

        let (schedule, new_indices) = resolve_triggers(&FaultSchedule {
            faults: vec![triggered_crash(), timed.clone(), early.clone()],
        });
        assert_eq!(schedule.faults, [early, timed]);
        assert_eq!(new_indices, [None, Some(1), Some(0)]);
    }

    #[test]
    fn role_is_replaced_in_any_field() {
        let partition = OneWay {
            from: vec![there()],
            to: vec![Target("n1".into())],
        };
        let kind: FaultKind = partition.into();

        assert!(kind.targets_trigger_node());
        assert_eq!(
            kind.with_role(TargetRole::There, "n3").to_string(),
            "one-way partition n3 -> n1"
        );
        assert!(!kind.with_role(TargetRole::There, "n3").targets_trigger_node());
    }
}
