//! Tells from the messages of a run whether a node handled a request by itself.
//!
//! The node that responds to a client may only have passed the request on. Messages cannot tell that from waiting for
//! replicas, but they can show that a node did neither.

use crate::history::Operation;
use schism_trace::{EventKind, HostId, Trace};

/// Returns `true` if `operation` was acknowledged by a node that cannot have waited for another node or for a service.
/// `trace` must be sorted.
pub(crate) fn is_handled_alone(operation: &Operation, trace: &Trace) -> bool {
    let Some(by) = operation.acknowledger() else {
        return false;
    };
    let is_client = |host: HostId| host.index() > trace.nodes;
    let first = trace.events.partition_point(|event| event.time < operation.start);
    let end = trace.events.partition_point(|event| event.time <= operation.end);

    // Any message to a client may be the response, so none may follow a round trip.
    let mut has_asked = false;
    let mut has_answer = false;
    for event in trace.events[first..end].iter().filter(|event| event.host == by.node) {
        match event.kind {
            EventKind::Send { to, .. } if !is_client(to) => has_asked = true,
            EventKind::Deliver { from, .. } if !is_client(from) => has_answer |= has_asked,
            EventKind::Send { .. } if has_answer => return false,
            _ => {}
        }
    }
    true
}
