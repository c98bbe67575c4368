//! Detects faults that cannot be applied to real processes and therefore make a run inconclusive.

use schism::scenario::Scenario;
use schism::trace::MessageKind;
use schism_core::fault::definition::FaultFamily;
use schism_core::fault::schedule::{FaultKind, IneffectiveFault};
use schism_core::sim::SimulationSpec;

/// Returns a reason for each scheduled fault that cannot be applied to real processes.
pub(crate) fn find_unsupported_faults(sim_spec: &SimulationSpec) -> Vec<IneffectiveFault> {
    let mut reasons = Vec::new();
    if !sim_spec.patterns.is_empty() {
        let reason = "fault patterns are only supported in simulated runs".to_owned();
        reasons.push(IneffectiveFault { reason, kind: "pattern".to_owned() });
    }
    for fault in &sim_spec.schedule.faults {
        let name = fault.kind.name();
        let reason = match fault.kind.descriptor().family {
            _ if fault.when.is_some() => "faults with a `when` trigger are only supported in simulated runs",
            _ if matches!(fault.kind, FaultKind::ElectionTimeout(_)) => "timers can only be expired in simulated runs",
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
            FaultFamily::Partition | FaultFamily::Delay | FaultFamily::Messages | FaultFamily::Process => continue,
        };
        reasons
            .push(IneffectiveFault { reason: format!("{name} cannot take effect: {reason}"), kind: name.to_owned() });
    }
    reasons
}

/// Splits the results of [`find_unsupported_faults`] into the faults that make the run inconclusive and the faults that
/// are tolerated.
///
/// The nemesis generates faults without regard to whether real processes support them. An unsupported fault from the
/// nemesis is therefore tolerated, provided that the run has at least one supported fault. Faults that the scenario
/// lists explicitly are never tolerated.
pub(crate) fn classify_unsupported(
    scenario: &Scenario,
    sim_spec: &SimulationSpec,
) -> (Vec<IneffectiveFault>, Vec<IneffectiveFault>) {
    let reasons = find_unsupported_faults(sim_spec);
    let is_any_supported = reasons.len() < sim_spec.schedule.faults.len();
    let is_named = |reason: &IneffectiveFault| scenario.faults.iter().any(|fault| fault.kind.name() == reason.kind);
    reasons.into_iter().partition(|reason| !is_any_supported || is_named(reason))
}

fn targets_packets(kind: &FaultKind) -> bool {
    let FaultKind::Messages(messages) = kind else { return true };
    let is_packet = |kind: &MessageKind| matches!(kind, MessageKind::Segment | MessageKind::Other);
    messages.kinds.is_empty() || messages.kinds.iter().any(is_packet)
}
