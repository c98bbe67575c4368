//! The tables of sockets in `/proc/net`. See proc_net(5).

use super::descriptor::{Descriptor, Object};
use super::incoming::UNBOUND;
use super::machine::Machine;
use std::collections::BTreeSet;
use std::net::SocketAddr;

const HEADER: &str =
    "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n";
/// The columns that follow the state: queues, timers, the user and the inode.
const ZEROS: &str = "00000000:00000000 00:00000000 00000000     0        0 0";
const ESTABLISHED: u8 = 1;
const CLOSED: u8 = 7;
const LISTENING: u8 = 10;

/// Returns the contents of the file at `path` in `/proc`, if it is the table of TCP or UDP sockets.
pub(super) fn contents(path: &str, machine: &Machine) -> Option<String> {
    let protocol = path.strip_prefix("self/").unwrap_or(path).strip_prefix("net/")?;
    let describe = |descriptor: &Descriptor| {
        let Descriptor::Simulated(file) = descriptor else {
            return None;
        };
        let (local, peer, state) = match (protocol, &file.object) {
            ("tcp", Object::Tcp(socket)) => (
                socket.local_address(),
                socket.peer_address(),
                socket.is_listening().then_some(LISTENING),
            ),
            ("udp", Object::Udp(socket)) => (
                socket.borrow().local_address(),
                socket.borrow().peer_address(),
                Some(CLOSED),
            ),
            _ => return None,
        };
        let (peer, state) = peer
            .map(|peer| (peer, ESTABLISHED))
            .ok()
            .or(state.map(|state| (UNBOUND, state)))?;
        (local.port() != 0).then(|| format!("{} {} {state:02X}", format_address(local), format_address(peer)))
    };
    // Processes can share a socket.
    let mut rows = BTreeSet::new();
    machine
        .processes
        .borrow()
        .iter()
        .for_each(|process| rows.extend(process.descriptors.borrow().values().filter_map(describe)));
    let rows: String = rows
        .iter()
        .enumerate()
        .map(|(slot, row)| format!("{slot:4}: {row} {ZEROS}\n"))
        .collect();
    ["tcp", "udp"].contains(&protocol).then(|| format!("{HEADER}{rows}"))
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
