//! Forwards IP packets between TUN devices, using the simulator's links and faults.
//!
//! Each packet is treated as a datagram on a [`link`](schism_sim::network::link_model). The router never retransmits, and
//! leaves that to the kernels at both ends. To select packets for per-message faults, the router numbers them
//! separately for each message kind, link and direction.

use super::network_namespaces::MTU;
use rustix::event::epoll::{self, EventData, EventFlags};
use rustix::event::{EventfdFlags, eventfd};
use rustix::time::{
    ClockId, Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, clock_gettime, timerfd_create,
    timerfd_settime,
};
use schism_sim::host::sim_state::SimState;
use schism_sim::network::ip_address::host_at_address;
use schism_sim::network::link_model::{DeliveryPolicy, DirectedLink, LinkEffect, LinkEnd};
use schism_sim::network::sim_network::{MessageMeta, OutgoingMessage, SentMessage};
use schism_trace::time::TrueTime;
use schism_trace::{DropReason, HostId, MessageKind};
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::io;
use std::mem::MaybeUninit;
use std::net::Ipv4Addr;
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tun_rs::SyncDevice;

/// The maximum number of packets read from one device before the others are served.
const MAX_BATCH: usize = 64;
/// The epoll tokens of the timer and the wake-up event. A device's token is its host number.
const TIMER_TOKEN: u64 = u64::MAX;
const WAKE_TOKEN: u64 = u64::MAX - 1;
/// The protocol number of TCP in an IPv4 header.
const PROTOCOL_TCP: u8 = 6;

/// A packet in flight.
#[derive(Clone)]
struct Packet {
    meta: MessageMeta,
    bytes: Arc<[u8]>,
}

/// The time of a link's next event. Entries are ordered by that time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct DueLink {
    at: TrueTime,
    index: usize,
}

struct LinkTable {
    /// The links, indexed by sender and then by receiver.
    links: Vec<DirectedLink<Packet>>,
    /// The next event of each link. An entry is stale if its time differs from the link's time in `scheduled`.
    due: BinaryHeap<Reverse<DueLink>>,
    /// The time of each link's current entry in `due`, or `NEVER` if there is none.
    scheduled: Vec<TrueTime>,
    /// The delivery lag of each packet.
    lags: Vec<Duration>,
}

/// Routes the packets of a run.
pub(crate) struct PacketRouter {
    hosts: usize,
    sim_state: Arc<SimState>,
    /// The TUN devices, starting with host 1.
    devices: Vec<SyncDevice>,
    table: Mutex<LinkTable>,
    timer: OwnedFd,
    wake_fd: OwnedFd,
    is_stopped: AtomicBool,
}

/// Statistics on how late the router delivered packets.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) struct DeliveryLag {
    /// The number of delivered packets.
    pub packets: u64,
    /// The median lag.
    pub median: Duration,
    /// The 99th percentile of the lag.
    pub p99: Duration,
}

impl PacketRouter {
    /// Creates a router between `devices`. `latency` is the latency matrix, with one row per sender.
    ///
    /// # Errors
    /// Returns an error if the timer or the event descriptor cannot be created.
    pub(crate) fn new(
        sim_state: Arc<SimState>,
        devices: Vec<SyncDevice>,
        latency: &[Duration],
    ) -> io::Result<Arc<PacketRouter>> {
        let links: Vec<DirectedLink<Packet>> = latency.iter().map(|latency| DirectedLink::new(*latency)).collect();
        let scheduled = vec![TrueTime::NEVER; links.len()];
        let table = LinkTable {
            links,
            due: BinaryHeap::new(),
            scheduled,
            lags: Vec::new(),
        };

        Ok(Arc::new(PacketRouter {
            // `HostId::WORLD` has no device.
            hosts: devices.len() + 1,
            sim_state,
            devices,
            table: Mutex::new(table),
            timer: timerfd_create(
                TimerfdClockId::Monotonic,
                TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC,
            )?,
            wake_fd: eventfd(0, EventfdFlags::NONBLOCK | EventfdFlags::CLOEXEC)?,
            is_stopped: AtomicBool::new(false),
        }))
    }

    /// Forwards packets until [`PacketRouter::stop`] is called.
    ///
    /// # Errors
    /// Returns an error if a device, the timer or epoll fails.
    pub(crate) fn run(&self) -> io::Result<()> {
        let poller = epoll::create(epoll::CreateFlags::CLOEXEC)?;
        // The token of a device is the ID of its host.
        for (device, host) in self.devices.iter().zip(1..) {
            epoll::add(&poller, device, EventData::new_u64(host), EventFlags::IN)?;
        }
        epoll::add(&poller, &self.timer, EventData::new_u64(TIMER_TOKEN), EventFlags::IN)?;
        epoll::add(&poller, &self.wake_fd, EventData::new_u64(WAKE_TOKEN), EventFlags::IN)?;

        let mut events = [MaybeUninit::<epoll::Event>::uninit(); 64];
        let mut alarm = None;
        while !self.is_stopped.load(Ordering::Acquire) {
            let (ready, _) = match epoll::wait(&poller, &mut events, None) {
                Err(rustix::io::Errno::INTR) => continue,
                result => result?,
            };
            for event in &*ready {
                match event.data.u64() {
                    // Only the wake-up matters, not the counter value.
                    TIMER_TOKEN => _ = rustix::io::read(&self.timer, &mut [0; 8][..]),
                    WAKE_TOKEN => _ = rustix::io::read(&self.wake_fd, &mut [0; 8][..]),
                    host => self.read_packets(HostId(host as u16))?,
                }
            }

            let next = self.deliver_due();
            if next != alarm {
                self.set_alarm(next)?;
                alarm = next;
            }
        }
        Ok(())
    }

    /// Sets the timer to a time of [`monotonic_now`], or disarms it.
    fn set_alarm(&self, at: Option<TrueTime>) -> io::Result<()> {
        // A value of zero disarms the timer.
        let value = at.map_or(Duration::ZERO, TrueTime::since_start);
        let once = Itimerspec {
            it_interval: Timespec { tv_sec: 0, tv_nsec: 0 },
            it_value: Timespec {
                tv_sec: value.as_secs() as i64,
                tv_nsec: value.subsec_nanos() as _,
            },
        };
        timerfd_settime(&self.timer, TimerfdTimerFlags::ABSTIME, &once)?;
        Ok(())
    }

    /// Updates the links after the active faults have changed.
    pub(crate) fn update_links(&self) {
        let hosts = || (0..self.hosts as u16).map(HostId);
        for from in hosts() {
            for to in hosts() {
                let state = self.sim_state.with_active_faults(|active| active.link_state(from, to));
                self.with_link(from, to, |link, now| link.set_state(now, state));
            }
        }

        // Wake the routing thread, because released packets may be due before its timer.
        let _ = rustix::io::write(&self.wake_fd, &1u64.to_ne_bytes());
    }

    /// Stops [`PacketRouter::run`] and returns the delivery lag.
    pub(crate) fn stop(&self) -> DeliveryLag {
        self.is_stopped.store(true, Ordering::Release);
        let _ = rustix::io::write(&self.wake_fd, &1u64.to_ne_bytes());

        let mut lags = std::mem::take(&mut self.table().lags);
        lags.sort_unstable();
        let percentile = |percent: usize| lags.get(lags.len() * percent / 100).copied().unwrap_or_default();
        DeliveryLag {
            packets: lags.len() as u64,
            median: percentile(50),
            p99: percentile(99),
        }
    }

    fn table(&self) -> MutexGuard<'_, LinkTable> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads and routes a batch of packets from `host`.
    fn read_packets(&self, host: HostId) -> io::Result<()> {
        let mut bytes = [0; MTU as usize];
        for _ in 0..MAX_BATCH {
            match self.devices[host.index() - 1].recv(&mut bytes) {
                Ok(length) => self.route(host, &bytes[..length]),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Puts a packet on its link. Drops packets that are not addressed from `from` to another host of the run.
    fn route(&self, from: HostId, bytes: &[u8]) {
        let Some(PacketHeader {
            source,
            target: to,
            kind,
        }) = parse_header(bytes)
        else {
            return;
        };
        let is_host_of_run = (1..self.hosts).contains(&to.index());
        if source != from || to == from || !is_host_of_run {
            return;
        }

        let outgoing = OutgoingMessage {
            from,
            to,
            class: kind,
            cause: None,
            payload: bytes,
            attempt_number: None,
        };
        let SentMessage { meta, decision, jitter } = self.sim_state.network().record_send(outgoing);

        let packet = Packet {
            meta,
            bytes: bytes.into(),
        };
        self.with_link(from, to, |link, now| {
            link.send(now, packet, DeliveryPolicy::Datagram, &decision, jitter)
        });
    }

    /// Modifies a link, records the effects and schedules the link's next event.
    fn with_link(
        &self,
        from: HostId,
        to: HostId,
        change: impl FnOnce(&mut DirectedLink<Packet>, TrueTime) -> Vec<LinkEffect<Packet>>,
    ) {
        let index = from.index() * self.hosts + to.index();
        let effects = {
            let mut table = self.table();
            let effects = change(&mut table.links[index], monotonic_now());
            table.schedule(index);
            effects
        };
        self.record_effects(&effects);
    }

    fn record_effects(&self, effects: &[LinkEffect<Packet>]) {
        for effect in effects {
            let meta = effect.message().meta;
            self.sim_state.recorder().record(meta.from, meta.effect_event(effect));
        }
    }

    /// Delivers the packets that are due. Returns the time of the next event, if any.
    fn deliver_due(&self) -> Option<TrueTime> {
        loop {
            let mut table = self.table();
            let now = monotonic_now();
            let Reverse(DueLink { at, index }) = *table.due.peek()?;
            if at > now {
                return Some(at);
            }

            // Rescheduling a link leaves its old entry in the heap. `scheduled` has the time of the valid one.
            table.due.pop();
            let is_stale = table.scheduled[index] != at;
            if is_stale {
                continue;
            }

            // Take at most one packet, and schedule the link again for whatever is due next.
            table.scheduled[index] = TrueTime::NEVER;
            let effects = table.links[index].depart(now);
            let arrived = table.take_arrived(index, now);
            table.schedule(index);
            drop(table);

            self.record_effects(&effects);
            if let Some(packet) = arrived {
                self.write_packet(&packet);
            }
        }
    }

    fn write_packet(&self, packet: &Packet) {
        let meta = &packet.meta;
        let written = self.devices[meta.to.index() - 1].send(&packet.bytes);
        let (host, event) = match written {
            Ok(_) => (meta.to, meta.deliver_event()),
            // The receiver's queue is full, so the packet is lost as on a real interface.
            Err(_) => (meta.from, meta.drop_event(DropReason::Loss)),
        };
        self.sim_state.recorder().record(host, event);
    }
}

impl LinkTable {
    /// Takes the next packet that has arrived on a link, if any, and records how late it is.
    fn take_arrived(&mut self, index: usize, now: TrueTime) -> Option<Packet> {
        let link = &mut self.links[index];
        let arrives = link.next_arrival(LinkEnd::Receiver);
        let packet = link.take_arrived(now, LinkEnd::Receiver)?;

        self.lags.push(now - arrives.unwrap_or(now));
        Some(packet)
    }

    /// Schedules the next event of a link.
    fn schedule(&mut self, index: usize) {
        let link = &mut self.links[index];
        let departure = link.next_departure().unwrap_or(TrueTime::NEVER);
        let arrival = link.next_arrival(LinkEnd::Receiver).unwrap_or(TrueTime::NEVER);

        let at = departure.min(arrival);
        if at < self.scheduled[index] {
            self.scheduled[index] = at;
            self.due.push(Reverse(DueLink { at, index }));
        }
    }
}

/// Returns the kernel's monotonic clock, which the links use as their true time. Its epoch is arbitrary, so its
/// instants must not leave the router.
fn monotonic_now() -> TrueTime {
    let now = clock_gettime(ClockId::Monotonic);
    TrueTime::ZERO + Duration::new(now.tv_sec as u64, now.tv_nsec as u32)
}

/// The fields of an IPv4 header by which a packet is routed.
#[derive(Debug, PartialEq, Eq)]
struct PacketHeader {
    source: HostId,
    target: HostId,
    kind: MessageKind,
}

/// Parses the header (RFC 791) of an IPv4 packet between two hosts. Returns `None` for any other packet.
fn parse_header(bytes: &[u8]) -> Option<PacketHeader> {
    let header: &[u8; 20] = bytes.first_chunk()?;
    let version = header[0] >> 4;
    let protocol = header[9];
    let source = Ipv4Addr::new(header[12], header[13], header[14], header[15]);
    let target = Ipv4Addr::new(header[16], header[17], header[18], header[19]);

    let is_host = |address: Ipv4Addr| address.octets()[..2] == [10, 0];
    if version != 4 || !is_host(source) || !is_host(target) {
        return None;
    }

    let kind = if protocol == PROTOCOL_TCP {
        MessageKind::Segment
    } else {
        MessageKind::Other
    };
    Some(PacketHeader {
        source: host_at_address(source),
        target: host_at_address(target),
        kind,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_sim::network::ip_address::host_address;

    fn packet(from: Ipv4Addr, to: Ipv4Addr, protocol: u8) -> Vec<u8> {
        let mut bytes = vec![0; 28];
        bytes[0] = 0x45;
        bytes[9] = protocol;
        bytes[12..16].copy_from_slice(&from.octets());
        bytes[16..20].copy_from_slice(&to.octets());
        bytes
    }

    #[test]
    fn header_identifies_both_hosts() {
        const PROTOCOL_UDP: u8 = 17;
        let source = HostId(3);
        let target = HostId(300);

        for (protocol, kind) in [(PROTOCOL_TCP, MessageKind::Segment), (PROTOCOL_UDP, MessageKind::Other)] {
            let bytes = packet(host_address(source), host_address(target), protocol);
            assert_eq!(parse_header(&bytes), Some(PacketHeader { source, target, kind }));
        }
    }

    #[test]
    fn packets_not_between_hosts_are_rejected() {
        let a = host_address(HostId(1));
        let outside = Ipv4Addr::new(224, 0, 0, 1);
        assert_eq!(parse_header(&packet(a, outside, 2)), None);
        assert_eq!(parse_header(&packet(outside, a, 2)), None);
        assert_eq!(parse_header(&packet(a, a, PROTOCOL_TCP)[..19]), None);
        assert_eq!(parse_header(&[]), None);

        let mut ipv6 = packet(a, a, PROTOCOL_TCP);
        ipv6[0] = 0x60;
        assert_eq!(parse_header(&ipv6), None);
    }
}
