//! The socket options that programs can set. See socket(7), ip(7) and tcp(7).

use nix::errno::Errno;
use nix::libc::*;
use schism_sim::net::TcpOptions;
use std::time::Duration;

/// The level and the name of an option.
pub(super) type OptionKey = (i32, i32);

/// The largest buffer size that a program can request (`net.core.wmem_max`), and the smallest that it gets.
const MAX_BUFFER_BYTES: i32 = 212_992;
const MIN_BUFFER_BYTES: i32 = 2304;
/// The limits of Linux on the options for keep-alive probes.
const MAX_KEEP_ALIVE_S: i32 = 32_767;
const MAX_KEEP_ALIVE_PROBES: i32 = 127;
/// The initial time to live of a packet (`net.ipv4.ip_default_ttl`).
const DEFAULT_TTL: i32 = 64;

/// The options that read back as 1 after any value other than 0.
#[rustfmt::skip]
const SWITCHES: &[OptionKey] = &[
    (SOL_SOCKET, SO_KEEPALIVE), (SOL_SOCKET, SO_REUSEADDR), (SOL_SOCKET, SO_REUSEPORT), (SOL_SOCKET, SO_BROADCAST),
    (SOL_SOCKET, SO_OOBINLINE), (SOL_SOCKET, SO_DONTROUTE), (SOL_SOCKET, SO_PASSCRED),
    (SOL_IP, IP_PKTINFO), (SOL_IP, IP_FREEBIND), (SOL_IPV6, IPV6_V6ONLY), (SOL_TCP, TCP_NODELAY), (SOL_TCP, TCP_CORK),
];

/// The options that permit binding to an address that the host lacks.
pub(super) const FREE_BINDING: [OptionKey; 2] = [(SOL_IP, IP_FREEBIND), (SOL_IPV6, IPV6_FREEBIND)];

/// The options that are stored, and that the simulator reads when it needs them. A broadcast is refused when it is sent.
#[rustfmt::skip]
const STORED: &[OptionKey] = &[
    (SOL_SOCKET, SO_RCVTIMEO), (SOL_SOCKET, SO_SNDTIMEO), (SOL_SOCKET, SO_PASSCRED), (SOL_SOCKET, SO_BROADCAST),
    (SOL_IP, IP_PKTINFO), (SOL_IPV6, IPV6_V6ONLY), (SOL_IPV6, IPV6_RECVPKTINFO), (SOL_TCP, TCP_QUICKACK),
];

/// The options that are stored without an effect. Most select how packets are marked, routed or paced.
#[rustfmt::skip]
const IGNORED: &[OptionKey] = &[
    (SOL_SOCKET, SO_PRIORITY), (SOL_SOCKET, SO_OOBINLINE), (SOL_SOCKET, SO_DONTROUTE), (SOL_SOCKET, SO_MAX_PACING_RATE),
    (SOL_IP, IP_TOS), (SOL_IP, IP_TTL), (SOL_IP, IP_MTU_DISCOVER), (SOL_IP, IP_MULTICAST_ALL),
    (SOL_IP, IP_BIND_ADDRESS_NO_PORT), (SOL_IP, IP_RECVERR),
    (SOL_IPV6, IPV6_TCLASS), (SOL_IPV6, IPV6_UNICAST_HOPS), (SOL_IPV6, IPV6_MTU_DISCOVER), (SOL_IPV6, IPV6_RECVERR),
    (SOL_TCP, TCP_CONGESTION), (SOL_TCP, TCP_FASTOPEN), (SOL_TCP, TCP_DEFER_ACCEPT),
];

/// The options that describe a socket, and that a program can only read.
#[rustfmt::skip]
const DESCRIPTIVE: &[OptionKey] = &[
    (SOL_SOCKET, SO_ERROR), (SOL_SOCKET, SO_TYPE), (SOL_SOCKET, SO_DOMAIN), (SOL_SOCKET, SO_PROTOCOL),
    (SOL_SOCKET, SO_ACCEPTCONN), (SOL_SOCKET, SO_PEERCRED), (SOL_TCP, TCP_MAXSEG),
];

/// Returns the size of a buffer for which a program has requested `bytes`.
pub(super) fn buffer_bytes(bytes: i32) -> usize {
    let granted = (bytes as u32).min(MAX_BUFFER_BYTES as u32) as i32;
    // Linux doubles the size to leave room for its bookkeeping.
    (2 * granted).max(MIN_BUFFER_BYTES) as usize
}

/// Returns `true` if the simulated release of Linux has an option with this number.
pub(super) fn exists((level, name): OptionKey) -> bool {
    let last = match level {
        SOL_SOCKET => 70,
        SOL_IP => 50,
        SOL_IPV6 => 78,
        SOL_TCP => 37,
        _ => i32::MAX,
    };
    (0..=last).contains(&name)
}

/// Returns the value of an option that the program has not set. Its length is that of every value.
pub(super) fn default_value(key: OptionKey) -> Vec<u8> {
    let integer = match key {
        (SOL_SOCKET, SO_LINGER) => return vec![0; size_of::<linger>()],
        (SOL_SOCKET, SO_RCVTIMEO | SO_SNDTIMEO) => return vec![0; size_of::<timeval>()],
        (SOL_SOCKET, SO_PEERCRED) => return vec![0; size_of::<ucred>()],
        (SOL_TCP, TCP_CONGESTION) => return format!("{:\0<16}", "cubic").into(),
        (SOL_SOCKET, SO_RCVLOWAT | SO_SNDLOWAT) => 1,
        (SOL_IP, IP_TTL) | (SOL_IPV6, IPV6_UNICAST_HOPS) => DEFAULT_TTL,
        _ => 0,
    };
    integer.to_ne_bytes().to_vec()
}

/// Checks the bytes that a program has passed for an option, and returns the value that it reads back.
pub(super) fn normalize(key: OptionKey, passed: &[u8]) -> Result<Vec<u8>, Errno> {
    let value_bytes = default_value(key).len();
    let integer = match (key, passed) {
        ((SOL_TCP, TCP_CONGESTION), [_, ..]) => return Ok(passed.to_vec()),
        // The options of IPv4 also take a single byte.
        ((SOL_IP, _), []) => 0,
        ((SOL_IP, _), [byte, ..]) if passed.len() < value_bytes => (*byte).into(),
        _ if passed.len() < value_bytes => return Err(Errno::EINVAL),
        _ if value_bytes > size_of::<i32>() => return Ok(passed[..value_bytes].to_vec()),
        _ => leading_integers(passed)[0],
    };

    let stored = match (key, integer) {
        _ if SWITCHES.contains(&key) => (integer != 0).into(),
        ((SOL_SOCKET, SO_TYPE | SO_ERROR | SO_DOMAIN | SO_PROTOCOL | SO_ACCEPTCONN), _) => {
            return Err(Errno::ENOPROTOOPT);
        }
        ((SOL_IP, IP_TTL) | (SOL_IPV6, IPV6_UNICAST_HOPS), -1) => DEFAULT_TTL,
        ((SOL_IPV6, IPV6_TCLASS), -1) => 0,
        ((SOL_IP, IP_TTL), ..=0 | 256..) | ((SOL_IPV6, IPV6_UNICAST_HOPS | IPV6_TCLASS), ..0 | 256..) => {
            return Err(Errno::EINVAL);
        }
        ((SOL_IP, IP_TOS), _) => integer & 0xff,
        _ => integer,
    };
    Ok(stored.to_ne_bytes().to_vec())
}

/// Returns the first two integers in the value of an option. Missing bytes are zero.
pub(super) fn leading_integers(value: &[u8]) -> [i32; 2] {
    let mut bytes = [0u8; 8];
    let length = value.len().min(bytes.len());
    bytes[..length].copy_from_slice(&value[..length]);
    bytemuck::cast(bytes)
}

/// Applies an option, given the first two integers of its value. Returns `false` if the simulator does not implement it.
pub(super) fn set(options: &mut TcpOptions, key: OptionKey, [value, linger_s]: [i32; 2]) -> Result<bool, Errno> {
    let positive = |max: i32| {
        if (1..=max).contains(&value) {
            Ok(value as u32)
        } else {
            Err(Errno::EINVAL)
        }
    };

    match key {
        (SOL_SOCKET, SO_KEEPALIVE) => options.keeps_alive = value != 0,
        (SOL_SOCKET, SO_REUSEADDR) => options.reuses_address = value != 0,
        (SOL_SOCKET, SO_REUSEPORT) => options.reuses_port = value != 0,
        (SOL_SOCKET, SO_LINGER) => options.resets_on_close = value != 0 && linger_s == 0,
        (SOL_SOCKET, SO_SNDBUF | SO_SNDBUFFORCE) => options.send_buffer_bytes = buffer_bytes(value),
        (SOL_SOCKET, SO_RCVBUF | SO_RCVBUFFORCE) => options.receive_buffer_bytes = buffer_bytes(value),
        // Only the default of one byte is implemented.
        (SOL_SOCKET, SO_RCVLOWAT) => return Ok((0..=1).contains(&value)),

        (SOL_TCP, TCP_NODELAY) => options.is_nodelay = value != 0,
        (SOL_TCP, TCP_CORK) => options.is_corked = value != 0,
        (SOL_TCP, TCP_KEEPIDLE) => options.keep_alive_idle = Duration::from_secs(positive(MAX_KEEP_ALIVE_S)?.into()),
        (SOL_TCP, TCP_KEEPINTVL) => {
            options.keep_alive_interval = Duration::from_secs(positive(MAX_KEEP_ALIVE_S)?.into())
        }
        (SOL_TCP, TCP_KEEPCNT) => options.keep_alive_probes = positive(MAX_KEEP_ALIVE_PROBES)?,
        (SOL_TCP, TCP_USER_TIMEOUT) if value == 0 => options.user_timeout = None,
        (SOL_TCP, TCP_USER_TIMEOUT) => options.user_timeout = Some(Duration::from_millis(positive(i32::MAX)?.into())),
        // The value of this option starts with an interface, which may be 0.
        (SOL_IP | SOL_IPV6, MCAST_JOIN_GROUP) => return Ok(false),
        // Accept the options that only need to be stored, and turning off any other feature, which changes nothing.
        _ if STORED.contains(&key) || IGNORED.contains(&key) || FREE_BINDING.contains(&key) => {}
        _ => return Ok(value == 0 && exists(key)),
    }
    Ok(true)
}

/// Returns `true` if setting an option to `value` succeeds, but lacks the effect that it has on Linux.
pub(super) fn is_ignored(key: OptionKey, value: &[u8]) -> bool {
    match key {
        // `close` does not wait for the data to be acknowledged.
        (SOL_SOCKET, SO_LINGER) => {
            bytemuck::try_pod_read_unaligned(value).is_ok_and(|linger: [i32; 2]| !linger.contains(&0))
        }
        _ => IGNORED.contains(&key) && value.iter().any(|byte| *byte != 0),
    }
}

/// Returns `true` if a program that reads an option without having set it gets the value that Linux would return.
pub(super) fn has_real_default(key: OptionKey) -> bool {
    let can_be_enabled = || set(&mut TcpOptions::default(), key, [1, 0]) == Ok(true);
    DESCRIPTIVE.contains(&key) || can_be_enabled()
}

pub(super) fn concerns_multicast(key: OptionKey) -> bool {
    matches!(
        key,
        (SOL_IP, IP_MULTICAST_IF..=MCAST_MSFILTER)
            | (SOL_IPV6, IPV6_MULTICAST_IF..=IPV6_DROP_MEMBERSHIP | MCAST_JOIN_GROUP..=MCAST_MSFILTER)
    )
}

/// Returns an option whose value differs from what was set, or whose default is not zero.
pub(super) fn get(options: &TcpOptions, key: OptionKey) -> Option<i32> {
    Some(match key {
        (SOL_SOCKET, SO_SNDBUF) => options.send_buffer_bytes as i32,
        (SOL_SOCKET, SO_RCVBUF) => options.receive_buffer_bytes as i32,
        (SOL_TCP, TCP_MAXSEG) => 1448,
        (SOL_TCP, TCP_KEEPIDLE) => options.keep_alive_idle.as_secs() as i32,
        (SOL_TCP, TCP_KEEPINTVL) => options.keep_alive_interval.as_secs() as i32,
        (SOL_TCP, TCP_KEEPCNT) => options.keep_alive_probes as i32,
        _ => return None,
    })
}
