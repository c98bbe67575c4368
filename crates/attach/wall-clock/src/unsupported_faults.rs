//! Detects faults that cannot be applied to real processes.

use schism_faults::definition::FaultFamily;
use schism_faults::schedule::{Fault, FaultKind, FaultSubject, IneffectiveFault};
use schism_sim::sim::SimulationSpec;
use schism_trace::MessageKind;

/// Returns a reason for each scheduled fault that cannot be applied to real processes.
pub(crate) fn find_unsupported_faults(sim_spec: &SimulationSpec) -> Vec<IneffectiveFault> {
    let mut reasons = Vec::new();
    for (index, fault) in (0..).zip(&sim_spec.schedule.faults) {
        if let Some(reason) = explain_unsupported(fault) {
            reasons.push(IneffectiveFault {
                reason: format!("{} cannot take effect: {reason}", fault.kind.name()),
                subject: FaultSubject::Scheduled(index),
            });
        }
    }
    reasons
}

/// Returns the reason why `fault` cannot be applied, or `None` if it can.
fn explain_unsupported(fault: &Fault) -> Option<&'static str> {
    if fault.when.is_some() {
        return Some("faults with a `when` trigger are only supported in simulated runs");
    }
    if matches!(fault.kind, FaultKind::ElectionTimeout(_)) {
        return Some("timers can only be expired in simulated runs");
    }

    let reason = match fault.kind.descriptor().family {
        FaultFamily::Process if !matches!(fault.kind, FaultKind::Crash(_) | FaultKind::Pause(_)) => {
            "it is only supported in simulated runs"
        }
        FaultFamily::Disk => unreachable!("a run with a disk fault is refused before it starts"),
        FaultFamily::Clock => "real processes share the machine's clock",
        FaultFamily::Members => "an operator's commands run only in simulated runs",
        FaultFamily::Messages if !targets_packets(&fault.kind) => {
            "only packets are visible outside the simulator, so a message fault must target `segment` or \
             `other` messages"
        }
        FaultFamily::Partition | FaultFamily::Delay | FaultFamily::Messages | FaultFamily::Process => return None,
    };
    Some(reason)
}

fn targets_packets(kind: &FaultKind) -> bool {
    let FaultKind::Messages(messages) = kind else {
        return true;
    };
    let is_packet = |kind: &MessageKind| matches!(kind, MessageKind::Segment | MessageKind::Other);
    messages.kinds.is_empty() || messages.kinds.iter().any(is_packet)
}
