//! The state machine of one connection: a smoltcp socket with its own interface, driven by time and packets.
//!
//! smoltcp retransmits indefinitely, so this module counts transmissions to enforce the kernel's retry limits.

use super::segment::{Segment, TcpEndpoint};
use super::settings::TcpSettings;
use schism_trace::time::TrueTime;
use smoltcp::iface::{Config, Interface, PollResult, SocketHandle, SocketSet};
use smoltcp::phy::{Device, DeviceCapabilities, Medium, RxToken, TxToken};
use smoltcp::socket::tcp;
use smoltcp::time::{Duration as Span, Instant};
use smoltcp::wire::{HardwareAddress, IpCidr, TcpSeqNumber};
use std::net::Ipv4Addr;
use std::time::Duration;

pub(crate) use smoltcp::socket::tcp::State;

/// The Ethernet MTU in bytes.
pub(crate) const MTU: usize = 1500;
/// The subnet prefix length. All hosts are on one subnet.
const PREFIX_LEN: u8 = 8;

/// An in-memory device that holds an interface's incoming and outgoing packets.
#[derive(Default)]
struct PacketBuffers {
    incoming: Option<Vec<u8>>,
    outgoing: Vec<Vec<u8>>,
}

struct Incoming(Vec<u8>);

impl RxToken for Incoming {
    fn consume<R, F: FnOnce(&[u8]) -> R>(self, f: F) -> R {
        f(&self.0)
    }
}

struct Outgoing<'a>(&'a mut Vec<Vec<u8>>);

impl TxToken for Outgoing<'_> {
    fn consume<R, F: FnOnce(&mut [u8]) -> R>(self, length: usize, f: F) -> R {
        let mut packet = vec![0; length];
        let result = f(&mut packet);
        self.0.push(packet);
        result
    }
}

impl Device for PacketBuffers {
    type RxToken<'a> = Incoming;
    type TxToken<'a> = Outgoing<'a>;

    fn receive(&mut self, _: Instant) -> Option<(Incoming, Outgoing<'_>)> {
        let packet = self.incoming.take()?;
        Some((Incoming(packet), Outgoing(&mut self.outgoing)))
    }

    fn transmit(&mut self, _: Instant) -> Option<Outgoing<'_>> {
        Some(Outgoing(&mut self.outgoing))
    }

    fn capabilities(&self) -> DeviceCapabilities {
        let mut capabilities = DeviceCapabilities::default();
        capabilities.medium = Medium::Ip;
        capabilities.max_transmission_unit = MTU;
        capabilities
    }
}

/// A smoltcp interface with at most one socket.
pub(super) struct TcpStateMachine {
    interface: Interface,
    sockets: SocketSet<'static>,
    device: PacketBuffers,
    socket: Option<SocketHandle>,
    /// The oldest unacknowledged sequence number.
    unacknowledged: Option<TcpSeqNumber>,
    /// The number of times that this sequence number has been sent.
    transmissions: u32,
    /// The number of keep-alive probes sent since the last received segment.
    probes: u32,
}

fn instant(now: TrueTime) -> Instant {
    Instant::from_micros(now.as_micros() as i64)
}

impl TcpStateMachine {
    /// Creates an interface without a socket, which responds to segments with a reset.
    pub(crate) fn without_socket(address: Ipv4Addr, seed: u64) -> TcpStateMachine {
        let mut device = PacketBuffers::default();
        let mut config = Config::new(HardwareAddress::Ip);
        config.random_seed = seed;

        let mut interface = Interface::new(config, &mut device, Instant::ZERO);
        let address = IpCidr::new(address.into(), PREFIX_LEN);
        interface.update_ip_addrs(|addresses| addresses.push(address).expect("the interface has room for one address"));

        let sockets = SocketSet::new(Vec::new());
        TcpStateMachine {
            interface,
            sockets,
            device,
            socket: None,
            unacknowledged: None,
            transmissions: 0,
            probes: 0,
        }
    }

    fn with_socket(address: Ipv4Addr, seed: u64, settings: &TcpSettings) -> TcpStateMachine {
        let buffer = || tcp::SocketBuffer::new(vec![0; settings.buffer_bytes]);
        let mut socket = tcp::Socket::new(buffer(), buffer());
        socket.set_nagle_enabled(!settings.no_delay);
        if let Some(keep_alive) = settings.keep_alive {
            let interval = Span::from_micros(keep_alive.interval.as_micros() as u64);
            socket.set_keep_alive(Some(interval));
        }

        let mut machine = TcpStateMachine::without_socket(address, seed);
        machine.socket = Some(machine.sockets.add(socket));
        machine
    }

    /// Creates a passively opened connection, which waits for a SYN.
    pub(crate) fn listening(address: Ipv4Addr, port: u16, seed: u64, settings: &TcpSettings) -> TcpStateMachine {
        let mut machine = TcpStateMachine::with_socket(address, seed, settings);
        machine.socket().listen(port).expect("a new socket can listen");
        machine
    }

    /// Creates an actively opened connection.
    pub(crate) fn connecting(
        local: TcpEndpoint,
        remote: TcpEndpoint,
        seed: u64,
        settings: &TcpSettings,
    ) -> TcpStateMachine {
        let mut machine = TcpStateMachine::with_socket(local.address, seed, settings);
        let handle = machine.socket.expect("the socket was just created");
        let socket = machine.sockets.get_mut::<tcp::Socket>(handle);
        socket
            .connect(
                machine.interface.context(),
                (remote.address, remote.port),
                (local.address, local.port),
            )
            .expect("a new socket can connect");
        machine
    }

    /// Returns the socket.
    ///
    /// # Panics
    /// Panics if the state machine was created without a socket.
    pub(crate) fn socket(&mut self) -> &mut tcp::Socket<'static> {
        self.sockets
            .get_mut(self.socket.expect("the state machine has a socket"))
    }

    pub(crate) fn state(&self) -> State {
        self.socket
            .map_or(State::Closed, |handle| self.sockets.get::<tcp::Socket>(handle).state())
    }

    /// Processes a packet and returns the packets to send in response.
    pub(crate) fn receive(&mut self, now: TrueTime, segment: &Segment, packet: &[u8]) -> Vec<Vec<u8>> {
        // Any packet shows that the peer is alive.
        self.probes = 0;

        // An acknowledgement of new data restarts the count of retransmissions.
        if let Some(ack) = segment.ack
            && let Some(oldest) = self.unacknowledged
            && ack > oldest
        {
            self.unacknowledged = Some(ack);
            self.transmissions = 0;
        }

        self.device.incoming = Some(packet.to_vec());
        if self.state() == State::TimeWait {
            // Skip smoltcp's timers, because the stack controls the duration of TIME-WAIT.
            self.interface
                .poll_ingress_single(instant(now), &mut self.device, &mut self.sockets);
        } else {
            self.interface.poll(instant(now), &mut self.device, &mut self.sockets);
        }

        std::mem::take(&mut self.device.outgoing)
    }

    /// Returns the packets that are due to be sent.
    pub(crate) fn poll(&mut self, now: TrueTime) -> Vec<Vec<u8>> {
        if self.state() != State::TimeWait {
            let now = instant(now);
            loop {
                let progress = self.interface.poll_egress(now, &mut self.device, &mut self.sockets);
                if progress == PollResult::None {
                    break;
                }
            }
        }
        std::mem::take(&mut self.device.outgoing)
    }

    /// Returns the time at which the next timer fires. That time is always after `now`, because the socket has just
    /// been polled.
    pub(crate) fn next_timer(&mut self, now: TrueTime) -> Option<TrueTime> {
        let poll_at = self.interface.poll_at(instant(now), &self.sockets)?;
        let at = TrueTime::from_micros(poll_at.total_micros().max(0) as u64);
        Some(at.max(now + Duration::from_nanos(1)))
    }

    /// Records that `segment`, which must be acknowledged, is about to be sent.
    pub(crate) fn count_transmission(&mut self, segment: &Segment) {
        let first = *self.unacknowledged.get_or_insert(segment.seq);
        if segment.seq == first {
            self.transmissions += 1;
        } else if segment.seq < first {
            // A segment that repeats an acknowledged byte is a keep-alive probe.
            self.probes += 1;
        }
    }

    /// Returns whether more retransmissions or keep-alive probes were counted than the settings allow in `state`.
    pub(crate) fn exceeds_retry_limit(&self, state: State, settings: &TcpSettings) -> bool {
        let retries = match state {
            State::SynSent => settings.syn_retries,
            State::SynReceived => settings.syn_ack_retries,
            _ => settings.retries,
        };
        let exceeds_retries = self.transmissions > retries + 1;
        let exceeds_probes = settings
            .keep_alive
            .is_some_and(|keep_alive| self.probes > keep_alive.probes);
        exceeds_retries || exceeds_probes
    }
}
