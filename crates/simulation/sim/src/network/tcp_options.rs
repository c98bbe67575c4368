//! The socket options of a TCP connection or listener.

use std::time::Duration;

/// The options of a socket. The defaults are those of Linux; see socket(7) and tcp(7).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct TcpOptions {
    /// Whether a small write is sent even if an earlier one is unacknowledged (`TCP_NODELAY`).
    pub is_nodelay: bool,
    /// Whether a small write waits for more data, for up to 200 ms (`TCP_CORK`).
    pub is_corked: bool,
    /// The number of unsent and unacknowledged bytes at which writes block (`SO_SNDBUF`).
    pub send_buffer_bytes: usize,
    /// The number of unread bytes at which the peer stops sending (`SO_RCVBUF`). Zero counts as one.
    pub receive_buffer_bytes: usize,
    /// Whether an idle connection is probed (`SO_KEEPALIVE`).
    pub keeps_alive: bool,
    /// The idle time before the first probe (`TCP_KEEPIDLE`).
    pub keep_alive_idle: Duration,
    /// The time between unanswered probes (`TCP_KEEPINTVL`).
    pub keep_alive_interval: Duration,
    /// The number of unanswered probes after which the connection times out (`TCP_KEEPCNT`).
    pub keep_alive_probes: u32,
    /// The time for which data may remain unacknowledged or unsent (`TCP_USER_TIMEOUT`).
    pub user_timeout: Option<Duration>,
    /// Whether closing the socket resets the connection (`SO_LINGER` with a time of zero).
    pub resets_on_close: bool,
    /// Whether a port can be bound while connections of an earlier listener remain (`SO_REUSEADDR`).
    pub reuses_address: bool,
    /// Whether several listeners may share an address (`SO_REUSEPORT`).
    pub reuses_port: bool,
}

impl Default for TcpOptions {
    fn default() -> TcpOptions {
        TcpOptions {
            is_nodelay: false,
            is_corked: false,
            send_buffer_bytes: 87_040,
            receive_buffer_bytes: 131_072,
            keeps_alive: false,
            keep_alive_idle: Duration::from_secs(7200),
            keep_alive_interval: Duration::from_secs(75),
            keep_alive_probes: 9,
            user_timeout: None,
            resets_on_close: false,
            reuses_address: false,
            reuses_port: false,
        }
    }
}
