//! A capture of the segments that cross the links of a run, and the spans that follow from it.
//!
//! Many packets of a connection are in flight at once, but a request has one span at a time. The spans therefore follow
//! the *critical path*: the packet that ended a wait, the packet in response to which that one was sent, and so on.
//!
//! The links must have no jitter, because an arrival is matched with its departure by time.

use super::segment::Segment;
use crate::request_tracing::{self, TraceContext};
use crate::traced_request::Route;
use schism_report::request_spans::SpanKind;
use schism_sim::host::{Host, SimStateAccess};
use schism_sim::network::ip_address::host_at_address;
use schism_trace::HostId;
use schism_trace::time::ScenarioTime;
use std::cell::{Ref, RefCell};
use std::rc::Rc;
use std::sync::Arc;

/// A segment on one link.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Hop {
    pub segment: Segment,
    pub from: HostId,
    pub to: HostId,
    pub sent_at: ScenarioTime,
    /// The time at which the segment arrives unless it is lost.
    pub due_at: ScenarioTime,
    /// The number of hops that had been sent when this one arrived, or `None` if it has not. This orders the events of
    /// one instant.
    hops_before_arrival: Option<usize>,
}

impl Hop {
    pub(crate) fn has_arrived(&self) -> bool {
        self.hops_before_arrival.is_some()
    }

    /// Returns whether the segment should have arrived before `time`, and has not.
    pub(crate) fn is_lost(&self, time: ScenarioTime) -> bool {
        !self.has_arrived() && self.due_at < time
    }

    /// Returns whether the sender is a router, and not the origin of the segment.
    fn is_forwarded(&self) -> bool {
        host_at_address(self.segment.from.address) != self.from
    }
}

/// A cheaply cloneable handle to the hops of a run, in the order in which they were sent. It is not part of the simulated
/// system.
#[derive(Debug, Clone, Default)]
pub(crate) struct PacketCapture {
    hops: Rc<RefCell<Vec<Hop>>>,
}

impl PacketCapture {
    /// Borrows the hops. The guard must not be held across an `await`.
    pub(crate) fn hops(&self) -> Ref<'_, Vec<Hop>> {
        self.hops.borrow()
    }

    /// Records that `host` sends a packet to its neighbour `to`.
    pub(crate) fn record_departure(&self, host: &Host, to: HostId, packet: &[u8]) {
        let sent_at = host.scenario_time();
        self.hops.borrow_mut().push(Hop {
            segment: Segment::parse(packet).expect("the stacks send only TCP"),
            from: host.id(),
            to,
            sent_at,
            due_at: sent_at + host.sim_state().network().one_way_latency(host.id(), to),
            hops_before_arrival: None,
        });
    }

    /// Records that `host` receives a packet.
    ///
    /// # Panics
    /// Panics if the packet's departure was not recorded, or if the link has delayed or duplicated it.
    pub(crate) fn record_arrival(&self, host: &Host, packet: &[u8]) {
        let segment = Segment::parse(packet).expect("the stacks send only TCP");
        let now = host.scenario_time();
        let is_this_packet =
            |hop: &&mut Hop| hop.segment == segment && hop.to == host.id() && hop.due_at == now && !hop.has_arrived();

        let mut hops = self.hops.borrow_mut();
        let count = hops.len();
        let hop = hops.iter_mut().rfind(is_this_packet);
        hop.expect("the packet was captured, and arrives on time")
            .hops_before_arrival = Some(count);
    }

    /// Replaces the current span of the task's request, in which `host` has waited for the connection with `client_port`,
    /// by the critical path that ends now. `label` names a segment.
    pub(crate) fn trace_wait(&self, host: &Host, client_port: u16, label: impl Fn(&Hop) -> &'static str) {
        let Some(context) = request_tracing::current_context() else {
            return;
        };

        let hops = self.hops();
        let search = PathSearch {
            hops: &hops,
            client_port,
            since: context.current_span_start(),
        };
        let path = search.find_path(host);

        let writer = SpanWriter { host, context, label };
        for (position, &index) in path.iter().enumerate() {
            let next = path.get(position + 1).map(|next| &hops[*next]);
            for lost in search.lost_beside(index) {
                writer.write_message(lost);
            }
            writer.write_message(&hops[index]);
            writer.write_wait(&hops[index], next);
        }

        // The next call replaces only what follows.
        request_tracing::begin_span(host, SpanKind::Idle, "waits");
    }
}

/// A search among the hops of one connection that were sent at `since` or later. It identifies hops by their indexes.
struct PathSearch<'a> {
    hops: &'a [Hop],
    client_port: u16,
    since: ScenarioTime,
}

impl PathSearch<'_> {
    /// Returns the critical path that ends at `host` now.
    fn find_path(&self, host: &Host) -> Vec<usize> {
        let last = self.last_event(host.id(), host.scenario_time(), self.hops.len());
        let mut path: Vec<usize> = std::iter::successors(last, |index| self.cause_of(*index)).collect();
        path.reverse();
        path
    }

    /// Returns the hops that precede the one with index `end`.
    fn hops_before(&self, end: usize) -> impl DoubleEndedIterator<Item = (usize, &Hop)> {
        self.hops[..end].iter().enumerate().filter(|(_, hop)| {
            let ports = [hop.segment.from.port, hop.segment.to.port];
            hop.sent_at >= self.since && ports.contains(&self.client_port)
        })
    }

    fn cause_of(&self, index: usize) -> Option<usize> {
        let hop = &self.hops[index];
        if !hop.is_forwarded() {
            return self.last_event(hop.from, hop.sent_at, index);
        }

        let is_incoming = |earlier: &Hop| earlier.segment == hop.segment && earlier.to == hop.from;
        let (incoming, _) = self.hops_before(index).rfind(|(_, earlier)| is_incoming(earlier))?;
        Some(incoming)
    }

    /// Returns the hop to which `host` reacts at `time`, before it sends the hop with index `end`. A host reacts to the
    /// last segment that it has received, or to the timeout of one that it has sent since.
    fn last_event(&self, host: HostId, time: ScenarioTime, end: usize) -> Option<usize> {
        let mut events = Vec::new();
        for (index, hop) in self.hops_before(end) {
            let was_received = hop.to == host && hop.hops_before_arrival.is_some_and(|count| count <= end);
            let was_lost = hop.from == host && hop.is_lost(time);

            if was_received {
                events.push((hop.due_at, index));
            } else if was_lost && hop.segment.must_be_acknowledged() {
                events.push((hop.sent_at, index));
            }
        }

        let (_, index) = events.into_iter().max()?;
        Some(index)
    }

    /// Returns the lost hops that were sent together with a hop, and ahead of it.
    fn lost_beside(&self, index: usize) -> impl Iterator<Item = &Hop> {
        let hop = &self.hops[index];
        let earlier_hops = self.hops_before(index).map(|(_, earlier)| earlier);
        earlier_hops.filter(|earlier| {
            let was_sent_together = earlier.from == hop.from && earlier.sent_at == hop.sent_at;
            was_sent_together && !earlier.has_arrived() && earlier.segment.must_be_acknowledged()
        })
    }
}

/// Adds the spans of hops to a request.
struct SpanWriter<'a, L> {
    host: &'a Host,
    context: TraceContext,
    label: L,
}

impl<L: Fn(&Hop) -> &'static str> SpanWriter<'_, L> {
    fn place(&self, host: HostId) -> Arc<str> {
        self.host.sim_state().host_name(host).into()
    }

    fn write_message(&self, hop: &Hop) {
        let route = Route::OneWay(self.place(hop.from), self.place(hop.to));
        let kind = if hop.has_arrived() {
            SpanKind::Distance
        } else {
            SpanKind::Lost
        };
        self.context.annotate_on(route, hop.sent_at, kind, (self.label)(hop));
    }

    /// Adds the wait between `hop` and the `next` one on the path. It is empty if that is sent at once.
    fn write_wait(&self, hop: &Hop, next: Option<&Hop>) {
        // The sender's timer runs from the departure, so the wait takes the place of a lost segment's travel.
        if !hop.has_arrived() {
            let route = Route::At(self.place(hop.from));
            self.context
                .begin_span_on(route, hop.sent_at, SpanKind::Lost, "no answer");
            return;
        }

        let (kind, label) = if next.is_some_and(Hop::is_forwarded) {
            (SpanKind::Queueing, "queued")
        } else {
            (SpanKind::Idle, "waits")
        };
        let route = Route::At(self.place(hop.to));
        self.context.begin_span_on(route, hop.due_at, kind, label);
    }
}
