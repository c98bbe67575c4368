//! Names for the steps of the traces that tests build.

use schism_trace::{EventKind, HostId};

pub(crate) const N1: HostId = HostId(1);
pub(crate) const N2: HostId = HostId(2);
pub(crate) const N3: HostId = HostId(3);

/// Creates a step for [`crate::test_trace`].
pub(crate) fn at_ns(nanos: u64, host: HostId, kind: EventKind) -> (u64, u16, EventKind) {
    (nanos, host.0, kind)
}
