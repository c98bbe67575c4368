//! The tables of sockets in `/proc/net`. See proc_net(5).

use super::descriptor::{Descriptor, Object, OpenFile};
use super::machine::Machine;
use super::tcp::{CLOSED, ESTABLISHED, LISTENING};
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

const IPV4_HEADER: &str = "  sl  local_address rem_address  ";
const IPV6_HEADER: &str = "  sl  local_address                         remote_address                       ";
const HEADER_END: &str = "st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode";
/// The columns between the state and the inode: queues, timers and the user.
const ZEROS: &str = "00000000:00000000 00:00000000 00000000     0        0";
/// The columns after the inode: the number of references and the hidden address in the kernel.
const ROW_END: &str = "1 0000000000000000";

/// Returns the contents of the file at `path` in `/proc`, if it is a table of TCP or UDP sockets.
pub(super) fn contents(path: &str, machine: &Machine) -> Option<String> {
    // The directory of each process has the same tables.
    let (_, table) = path.split_once("net/")?;
    let header = match table {
        "tcp" | "udp" => IPV4_HEADER,
        "tcp6" | "udp6" => IPV6_HEADER,
        _ => return None,
    };

    // Processes can share a socket.
    let mut rows = BTreeSet::new();
    for process in machine.processes.borrow().iter() {
        for descriptor in process.descriptors.borrow().values() {
            if let Descriptor::Simulated(file) = descriptor {
                rows.extend(socket_row(table, file));
            }
        }
    }

    let rows: String = rows
        .iter()
        .enumerate()
        .map(|(slot, row)| format!("{slot:4}: {row}\n"))
        .collect();
    Some(format!("{header} {HEADER_END}\n{rows}"))
}

/// Returns the row of a socket without its number, if `table` lists it.
fn socket_row(table: &str, file: &OpenFile) -> Option<String> {
    let local = file.local_address().ok()?;
    let is_bound = local.port() != 0;
    if !is_bound || local.is_ipv6() != table.ends_with('6') {
        return None;
    }

    let peer = file.peer_address().ok();
    let state = match (table.trim_end_matches('6'), &file.object) {
        ("tcp", Object::Tcp(_)) | ("udp", Object::Udp(_)) if peer.is_some() => ESTABLISHED,
        ("tcp", Object::Tcp(socket)) if socket.is_listening() => LISTENING,
        ("udp", Object::Udp(_)) => CLOSED,
        _ => return None,
    };

    let no_peer = match local {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    let local = format_address(local);
    let peer = format_address(peer.unwrap_or(no_peer));
    Some(format!("{local} {peer} {state:02X} {ZEROS} {} {ROW_END}", file.inode))
}

fn format_address(address: SocketAddr) -> String {
    let words = match address.ip() {
        IpAddr::V4(ip) => vec![u32::from_ne_bytes(ip.octets())],
        IpAddr::V6(ip) => bytemuck::cast::<_, [u32; 4]>(ip.octets()).to_vec(),
    };
    let ip: String = words.iter().map(|word| format!("{word:08X}")).collect();
    format!("{ip}:{:04X}", address.port())
}
