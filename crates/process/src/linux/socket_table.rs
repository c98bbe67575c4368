//! The tables of sockets in `/proc/net`. See proc_net(5).

use super::descriptor::{Descriptor, Object};
use super::incoming::UNBOUND;
use super::machine::Machine;
use super::tcp::{CLOSED, ESTABLISHED, LISTENING};
use std::collections::BTreeSet;
use std::net::SocketAddr;

const HEADER: &str =
    "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n";
/// The columns that follow the state: queues, timers, the user and the inode.
const ZEROS: &str = "00000000:00000000 00:00000000 00000000     0        0 0";

/// Returns the contents of the file at `path` in `/proc`, if it is the table of TCP or UDP sockets.
pub(super) fn contents(path: &str, machine: &Machine) -> Option<String> {
    let protocol = path.strip_prefix("self/").unwrap_or(path).strip_prefix("net/")?;
    if !["tcp", "udp"].contains(&protocol) {
        return None;
    }

    // Processes can share a socket.
    let mut rows = BTreeSet::new();
    for process in machine.processes.borrow().iter() {
        let descriptors = process.descriptors.borrow();
        rows.extend(
            descriptors
                .values()
                .filter_map(|descriptor| socket_row(protocol, descriptor)),
        );
    }

    let rows: String = rows
        .iter()
        .enumerate()
        .map(|(slot, row)| format!("{slot:4}: {row} {ZEROS}\n"))
        .collect();
    Some(format!("{HEADER}{rows}"))
}

/// Returns the addresses and the state of a socket, if the table of `protocol` lists it.
fn socket_row(protocol: &str, descriptor: &Descriptor) -> Option<String> {
    let Descriptor::Simulated(file) = descriptor else {
        return None;
    };

    match (protocol, &file.object) {
        ("tcp", Object::Tcp(socket)) => match socket.peer_address() {
            Ok(peer) => format_row(socket.local_address(), peer, ESTABLISHED),
            Err(_) if socket.is_listening() => format_row(socket.local_address(), UNBOUND, LISTENING),
            Err(_) => None,
        },
        ("udp", Object::Udp(socket)) => {
            let socket = socket.borrow();
            match socket.peer_address() {
                Ok(peer) => format_row(socket.local_address(), peer, ESTABLISHED),
                Err(_) => format_row(socket.local_address(), UNBOUND, CLOSED),
            }
        }
        _ => None,
    }
}

fn format_row(local: SocketAddr, peer: SocketAddr, state: u8) -> Option<String> {
    let is_bound = local.port() != 0;
    is_bound.then(|| format!("{} {} {state:02X}", format_address(local), format_address(peer)))
}

fn format_address(address: SocketAddr) -> String {
    let SocketAddr::V4(address) = address else {
        unreachable!("the simulated network has only IPv4 addresses")
    };
    format!(
        "{:08X}:{:04X}",
        u32::from_ne_bytes(address.ip().octets()),
        address.port()
    )
}
