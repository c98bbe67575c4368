//! Validation of a schedule against a topology. Each error names the fault, the field and the allowed values.

pub use super::field_validation::validate_message_chaos;

use super::field_validation::{FieldValidationError, TargetValidator, field_error};
use super::schedule::{Fault, FaultKind};
use super::topology::Topology;
use super::trigger::{Trigger, TriggerEvent};

/// The error for an invalid fault in a schedule.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("fault {fault} (`{kind}` at {at_ms} ms), `{field}`: {problem}; {help}")]
pub struct ScheduleError {
    /// The index of the fault in the schedule.
    pub fault: usize,
    /// The name of the fault kind.
    pub kind: &'static str,
    /// The start time of the fault, in milliseconds.
    pub at_ms: u64,
    /// The name of the invalid field.
    pub field: &'static str,
    /// A description of the problem.
    pub problem: String,
    /// A hint on the allowed values.
    pub help: String,
}

/// Validates every fault against the topology and the duration of the run.
///
/// # Errors
/// Returns an error for the first invalid fault.
pub fn validate_schedule(faults: &[Fault], topology: &Topology, duration_ms: u64) -> Result<(), ScheduleError> {
    let validator = TargetValidator {
        topology,
        kinds_with_roles: &FaultKind::kinds_with_roles(),
    };

    for (index, fault) in faults.iter().enumerate() {
        validate_trigger(fault, duration_ms)
            .and_then(|()| validate_timing(fault, duration_ms))
            .and_then(|()| fault.kind.validate(&validator))
            .map_err(|FieldValidationError { field, problem, help }| ScheduleError {
                fault: index,
                kind: fault.kind.name(),
                at_ms: fault.at_ms,
                field,
                problem,
                help,
            })?;
    }

    Ok(())
}

fn validate_trigger(fault: &Fault, duration_ms: u64) -> Result<(), FieldValidationError> {
    if fault.when.is_none() && fault.kind.targets_trigger_node() {
        let help = "add `when = { event = \"...\" }`, or target a node or another role";
        return field_error("when", "`@there` is only valid in a triggered fault", help);
    }

    if let Some(Trigger { event, delay_ms }) = fault.when {
        if delay_ms > duration_ms {
            let help = format!("allowed: `delay_ms` of 0 to {duration_ms}");
            return field_error("when", format!("a delay of {delay_ms} ms is longer than the run"), help);
        }
        if event == TriggerEvent::LeaderSilence && delay_ms == 0 {
            let help = "set `delay_ms` to how long the leader must receive no messages (at least 1 ms)";
            return field_error("when", "the `leader_silence` trigger requires a nonzero duration", help);
        }
    }

    Ok(())
}

fn validate_timing(fault: &Fault, duration_ms: u64) -> Result<(), FieldValidationError> {
    if fault.at_ms >= duration_ms {
        return field_error(
            "at_ms",
            "the fault starts after the end of the run",
            format!("allowed: 0 to {}", duration_ms.max(1) - 1),
        );
    }

    if fault.for_ms == Some(0) {
        return field_error(
            "for_ms",
            "the duration is zero",
            "allowed: 1 or more; omit the field for a fault that lasts until the end of the run",
        );
    }

    if let Some(end) = fault.end_ms()
        && end > duration_ms
    {
        return field_error(
            "for_ms",
            format!("the fault ends at {end} ms, after the run ends at {duration_ms} ms"),
            format!(
                "allowed: up to {}; omit the field for a fault that lasts until the end of the run",
                duration_ms - fault.at_ms
            ),
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds::Crash;
    use crate::topology::Target;
    use crate::topology::tests::two_sites;

    #[test]
    fn fault_times_are_validated() {
        let crash: FaultKind = Crash {
            target: Target("n1".into()),
        }
        .into();
        let fault = |at_ms, for_ms| Fault::new(at_ms, for_ms, crash.clone());
        let error = |at_ms, for_ms| {
            validate_schedule(&[fault(at_ms, for_ms)], &two_sites(), 10_000)
                .unwrap_err()
                .to_string()
        };

        assert!(error(10_000, None).contains("allowed: 0 to 9999"));
        assert!(error(9_000, Some(0)).contains("duration is zero"));
        assert!(error(9_000, Some(1_001)).contains("allowed: up to 1000;"));
        assert!(error(9_000, Some(u64::MAX)).contains("after the run ends at 10000 ms"));
        assert_eq!(validate_schedule(&[fault(9_999, None)], &two_sites(), 10_000), Ok(()));
    }
}
