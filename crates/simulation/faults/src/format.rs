//! Human-readable formatting of targets, durations and message faults.

use super::message_chaos::{MessageChaos, MessageFault, MessageFaultKind};
use super::topology::{Target, Topology};
use schism_trace::AttemptId;

/// Formats targets as in `n1, west`. An empty list denotes all hosts.
pub fn format_targets(targets: &[Target]) -> String {
    if targets.is_empty() {
        return "all hosts".into();
    }
    targets
        .iter()
        .map(|target| target.0.as_str())
        .collect::<Vec<_>>()
        .join(", ")
}

/// Formats groups as in `n1, n2 | west`.
pub fn format_groups(groups: &[Vec<Target>]) -> String {
    groups
        .iter()
        .map(|group| format_targets(group))
        .collect::<Vec<_>>()
        .join(" | ")
}

/// Formats milliseconds as seconds, as in `4.210 s`.
pub fn format_ms_as_seconds(ms: u64) -> String {
    format!("{}.{:03} s", ms / 1000, ms % 1000)
}

/// Formats fault rates as in `1.5 % lost, up to 2 ms late`.
pub(crate) fn format_chaos_rates(chaos: &MessageChaos) -> String {
    let percent = |ppm: u32| f64::from(ppm) / 10_000.0;
    let rates = [
        ("lost", chaos.loss_ppm),
        ("reordered", chaos.reorder_ppm),
        ("duplicated", chaos.duplicate_ppm),
    ];

    let mut parts: Vec<String> = rates
        .into_iter()
        .filter(|(_, ppm)| *ppm > 0)
        .map(|(action, ppm)| format!("{} % {action}", percent(ppm)))
        .collect();
    if chaos.jitter_ms > 0 {
        parts.push(format!("up to {} ms late", chaos.jitter_ms));
    }

    parts.join(", ")
}

/// Formats a message fault, for example `append_entries 17 from n1 to n3 lost`.
///
/// A message between nodes is identified by its kind and its number on the link. A client message is identified by its
/// operation and attempt.
pub fn format_message_fault(message_fault: &MessageFault, topology: &Topology) -> String {
    let key = message_fault.key;
    let message = match AttemptId::from_message_number(key.n) {
        None => format!("{} {}", key.kind, key.n),
        Some(AttemptId { operation, attempt }) => format!("{} of #{operation}, attempt {attempt},", key.kind),
    };

    let ms = message_fault.us as f64 / 1000.0;
    let action = match message_fault.action {
        MessageFaultKind::Lose => "lost".into(),
        MessageFaultKind::Delay => format!("{ms} ms late"),
        MessageFaultKind::Duplicate => format!("duplicated after {ms} ms"),
    };

    format!(
        "{message} from {} to {} {action}",
        topology.host_name(key.from),
        topology.host_name(key.to)
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message_chaos::MessageKey;
    use crate::topology::tests::two_sites;
    use schism_trace::{HostId, MessageKind};

    #[test]
    fn message_fault_description_identifies_the_message() {
        let topology = two_sites();
        let key = MessageKey {
            from: HostId(1),
            to: HostId(3),
            kind: MessageKind::Vote,
            n: 2,
        };
        let describe = |key, action, us| format_message_fault(&MessageFault { key, action, us }, &topology);
        assert_eq!(describe(key, MessageFaultKind::Lose, 0), "vote 2 from n1 to n3 lost");

        // The number of a client's request encodes its operation and its attempt.
        let east_clients = HostId(6);
        let key = MessageKey {
            from: east_clients,
            to: HostId(1),
            kind: MessageKind::Request,
            n: AttemptId {
                operation: 12,
                attempt: 1,
            }
            .to_message_number(),
        };
        assert_eq!(
            describe(key, MessageFaultKind::Delay, 30_500),
            "request of #12, attempt 1, from east.clients to n1 30.5 ms late"
        );
    }
}
