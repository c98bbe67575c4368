//! The settings of a host's TCP stack.

use super::capture::PacketCapture;
use schism_trace::HostId;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The kernel's TCP settings. Each field corresponds to a Linux setting and has the same default.
#[derive(Debug, Clone)]
pub(crate) struct TcpSettings {
    /// The maximum number of SYN retransmissions (`tcp_syn_retries`).
    pub syn_retries: u32,
    /// The maximum number of SYN-ACK retransmissions (`tcp_synack_retries`).
    pub syn_ack_retries: u32,
    /// The maximum number of retransmissions of any other segment (`tcp_retries2`).
    pub retries: u32,
    /// The duration of TIME-WAIT (`TCP_TIMEWAIT_LEN`).
    pub time_wait: Duration,
    /// The maximum number of half-open connections per port (`tcp_max_syn_backlog`). Further SYNs are dropped.
    pub syn_backlog: usize,
    /// The maximum number of connections waiting to be accepted on each port (`somaxconn`, or the backlog argument of
    /// `listen`).
    pub accept_backlog: usize,
    /// The ephemeral port range (`ip_local_port_range`).
    pub ports: RangeInclusive<u16>,
    /// The keep-alive probes, if they are enabled (`SO_KEEPALIVE`).
    pub keep_alive: Option<KeepAlive>,
    /// Whether Nagle's algorithm is disabled (`TCP_NODELAY`).
    pub no_delay: bool,
    /// The size of the receive buffer and of the send buffer, in bytes (`SO_RCVBUF`, `SO_SNDBUF`).
    pub buffer_bytes: usize,
    /// Whether events are recorded in the stack's log.
    pub is_logged: bool,
    /// The router to which all packets are sent, unless they go directly to their destination.
    pub gateway: Option<HostId>,
    /// The capture to which the host adds the packets that it sends and receives.
    pub capture: Option<PacketCapture>,
}

impl Default for TcpSettings {
    fn default() -> TcpSettings {
        TcpSettings {
            syn_retries: 6,
            syn_ack_retries: 5,
            retries: 15,
            time_wait: Duration::from_secs(60),
            syn_backlog: 1024,
            accept_backlog: 4096,
            ports: 32_768..=60_999,
            keep_alive: None,
            no_delay: false,
            buffer_bytes: 65_535,
            is_logged: false,
            gateway: None,
            capture: None,
        }
    }
}

/// The settings of keep-alive probes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct KeepAlive {
    /// The interval between probes.
    pub interval: Duration,
    /// The number of unanswered probes after which the connection is aborted (`tcp_keepalive_probes`).
    pub probes: u32,
}
