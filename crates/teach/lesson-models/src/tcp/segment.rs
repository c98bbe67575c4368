//! Parses TCP segment headers from IP packets.

use smoltcp::wire::{Ipv4Packet, TcpPacket, TcpSeqNumber};
use std::fmt;
use std::net::Ipv4Addr;

/// An address and a port.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TcpEndpoint {
    pub address: Ipv4Addr,
    pub port: u16,
}

impl TcpEndpoint {
    pub(crate) const fn new(address: Ipv4Addr, port: u16) -> TcpEndpoint {
        TcpEndpoint { address, port }
    }
}

/// The header and payload length of a TCP segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Segment {
    /// The source address and port.
    pub from: TcpEndpoint,
    /// The destination address and port.
    pub to: TcpEndpoint,
    /// The SYN flag, which opens a connection.
    pub syn: bool,
    /// The FIN flag: the sender has no more data.
    pub fin: bool,
    /// The RST flag: the connection does not exist or was aborted.
    pub rst: bool,
    /// The acknowledgement number, if the ACK flag is set.
    pub ack: Option<TcpSeqNumber>,
    /// The sequence number.
    pub seq: TcpSeqNumber,
    /// The payload length in bytes.
    pub bytes: usize,
}

impl Segment {
    /// Parses an IP packet, or returns `None` if it does not carry a TCP segment.
    pub(crate) fn parse(packet: &[u8]) -> Option<Segment> {
        let ip = Ipv4Packet::new_checked(packet).ok()?;
        let tcp = TcpPacket::new_checked(ip.payload()).ok()?;
        Some(Segment {
            from: TcpEndpoint::new(ip.src_addr(), tcp.src_port()),
            to: TcpEndpoint::new(ip.dst_addr(), tcp.dst_port()),
            syn: tcp.syn(),
            fin: tcp.fin(),
            rst: tcp.rst(),
            ack: tcp.ack().then(|| tcp.ack_number()),
            seq: tcp.seq_number(),
            bytes: tcp.payload().len(),
        })
    }

    /// Returns whether this is a SYN without an ACK.
    pub(crate) fn is_initial_syn(&self) -> bool {
        self.syn && self.ack.is_none()
    }

    /// Returns whether the segment is retransmitted until it is acknowledged.
    pub(crate) fn must_be_acknowledged(&self) -> bool {
        self.syn || self.fin || self.bytes > 0
    }
}

impl fmt::Display for Segment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts: Vec<String> = Vec::new();
        if self.syn {
            parts.push("SYN".into());
        }
        if self.fin {
            parts.push("FIN".into());
        }
        if self.rst {
            parts.push("RST".into());
        }

        // Almost every segment has the ACK flag, so it is shown only where it identifies the segment.
        let is_bare = parts.is_empty() && self.bytes == 0;
        if self.ack.is_some() && (self.syn || is_bare) {
            parts.push("ACK".into());
        }

        match self.bytes {
            0 => {}
            1 => parts.push("1 byte".into()),
            bytes => parts.push(format!("{bytes} bytes")),
        }

        f.write_str(&parts.join(" "))
    }
}
