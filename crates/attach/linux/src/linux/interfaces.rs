//! The two network interfaces of a host, as rtnetlink(7) and netdevice(7) report them.

use nix::errno::Errno;
use nix::libc::{self, AF_INET, IFF_BROADCAST, IFF_LOOPBACK, IFF_MULTICAST, IFF_RUNNING, IFF_UP};
use schism_sim::network::ip_address::host_address;
use schism_trace::HostId;
use std::net::Ipv4Addr;

/// The port ID of every netlink socket.
pub(super) const NETLINK_PORT: u32 = 1000;
/// The sizes of `struct nlmsghdr` and `struct ifreq`, and of the name that begins the latter.
const HEADER_BYTES: usize = 16;
pub(super) const REQUEST_BYTES: usize = 40;
const NAME_BYTES: usize = 16;

/// The ioctls that [`query`] answers.
pub(super) const QUERIES: [u64; 8] = [
    libc::SIOCGIFNAME,
    libc::SIOCGIFINDEX,
    libc::SIOCGIFFLAGS,
    libc::SIOCGIFMTU,
    libc::SIOCGIFADDR,
    libc::SIOCGIFNETMASK,
    libc::SIOCGIFBRDADDR,
    libc::SIOCGIFHWADDR,
];

struct Interface {
    index: u32,
    name: &'static str,
    hardware_type: u16,
    hardware_address: [u8; 6],
    flags: i32,
    mtu: u32,
    address: Ipv4Addr,
    prefix_bits: u8,
}

/// Returns the index and the address of the interface on which a packet from `sender` arrives.
pub(super) fn receiving_interface(host: HostId, sender: Ipv4Addr) -> (u32, Ipv4Addr) {
    let [loopback, ethernet] = interfaces(host);
    let interface = if sender.is_loopback() { loopback } else { ethernet };
    (interface.index, interface.address)
}

fn interfaces(host: HostId) -> [Interface; 2] {
    let loopback = Interface {
        index: 1,
        name: "lo",
        hardware_type: libc::ARPHRD_LOOPBACK,
        hardware_address: [0; 6],
        flags: IFF_UP | IFF_RUNNING | IFF_LOOPBACK,
        mtu: 65_536,
        address: Ipv4Addr::LOCALHOST,
        prefix_bits: 8,
    };

    let [high, low] = host.0.to_be_bytes();
    let ethernet = Interface {
        index: 2,
        name: "eth0",
        hardware_type: libc::ARPHRD_ETHER,
        hardware_address: [2, 0, 0, 0, high, low],
        flags: IFF_UP | IFF_RUNNING | IFF_BROADCAST | IFF_MULTICAST,
        mtu: 1500,
        address: host_address(host),
        prefix_bits: 16,
    };
    [loopback, ethernet]
}

/// Returns a `struct sockaddr_nl`. Port 0 is the kernel.
pub(super) fn netlink_address(port: u32) -> Vec<u8> {
    [libc::AF_NETLINK as u32, port, 0].map(u32::to_ne_bytes).concat()
}

fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let mut bytes = [&(4 + value.len() as u16).to_ne_bytes()[..], &kind.to_ne_bytes(), value].concat();
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

impl Interface {
    fn netmask(&self) -> Ipv4Addr {
        (u32::MAX << (32 - self.prefix_bits)).into()
    }

    /// Returns a `struct ifinfomsg` with its attributes.
    fn describe_link(&self) -> Vec<u8> {
        let header = [u32::from(self.hardware_type) << 16, self.index, self.flags as u32, 0]
            .map(u32::to_ne_bytes)
            .concat();
        let name = attribute(libc::IFLA_IFNAME, format!("{}\0", self.name).as_bytes());
        let mtu = attribute(libc::IFLA_MTU, &self.mtu.to_ne_bytes());
        [header, name, mtu, attribute(libc::IFLA_ADDRESS, &self.hardware_address)].concat()
    }

    /// Returns a `struct ifaddrmsg` with its attributes.
    fn describe_address(&self) -> Vec<u8> {
        let scope = if self.address.is_loopback() {
            libc::RT_SCOPE_HOST
        } else {
            libc::RT_SCOPE_UNIVERSE
        };
        let header = [
            [AF_INET as u8, self.prefix_bits, libc::IFA_F_PERMANENT as u8, scope],
            self.index.to_ne_bytes(),
        ]
        .concat();

        let address = attribute(libc::IFA_ADDRESS, &self.address.octets());
        let local = attribute(libc::IFA_LOCAL, &self.address.octets());
        let label = attribute(libc::IFA_LABEL, format!("{}\0", self.name).as_bytes());
        [header, address, local, label].concat()
    }

    /// Returns a `struct ifreq` with this name and `value`.
    fn request(&self, value: &[u8]) -> [u8; REQUEST_BYTES] {
        let mut bytes = [0; REQUEST_BYTES];
        bytes[..self.name.len()].copy_from_slice(self.name.as_bytes());
        bytes[NAME_BYTES..][..value.len()].copy_from_slice(value);
        bytes
    }
}

fn socket_address(address: Ipv4Addr) -> Vec<u8> {
    [(AF_INET as u32).to_ne_bytes(), address.octets()].concat()
}

/// Returns one part of the response to the netlink request with the number `sequence`.
fn netlink_message(kind: u16, sequence: u32, body: &[u8]) -> Vec<u8> {
    let kind_and_flags = u32::from(kind) | (libc::NLM_F_MULTI as u32) << 16;
    let header = [
        (HEADER_BYTES + body.len()) as u32,
        kind_and_flags,
        sequence,
        NETLINK_PORT,
    ];
    [bytemuck::cast_slice(&header), body].concat()
}

/// Returns the response to a netlink request, or `None` unless it lists the links or the addresses.
pub(super) fn respond(host: HostId, request: &[u8]) -> Option<Vec<u8>> {
    let header = request.get(..HEADER_BYTES)?;
    let family = i32::from(*request.get(HEADER_BYTES)?);
    let [_, kind_and_flags, sequence, _] = bytemuck::pod_read_unaligned::<[u32; 4]>(header);
    let kind = kind_and_flags as u16;
    let flags = (kind_and_flags >> 16) as i32;
    if flags & libc::NLM_F_DUMP == 0 {
        return None;
    }

    let mut response = Vec::new();
    for interface in interfaces(host) {
        let message = match kind {
            libc::RTM_GETLINK => netlink_message(libc::RTM_NEWLINK, sequence, &interface.describe_link()),
            // The interfaces have no IPv6 addresses.
            libc::RTM_GETADDR if family == libc::AF_INET6 => continue,
            libc::RTM_GETADDR => netlink_message(libc::RTM_NEWADDR, sequence, &interface.describe_address()),
            _ => return None,
        };
        response.extend(message);
    }

    let no_error = [0; 4];
    response.extend(netlink_message(libc::NLMSG_DONE as u16, sequence, &no_error));
    Some(response)
}

/// Returns the result of `SIOCGIFCONF`.
pub(super) fn list(host: HostId) -> [[u8; REQUEST_BYTES]; 2] {
    interfaces(host).map(|interface| interface.request(&socket_address(interface.address)))
}

/// Completes a `struct ifreq` for an ioctl that reads a property of an interface.
pub(super) fn query(host: HostId, ioctl: u64, request: [u8; REQUEST_BYTES]) -> Result<[u8; REQUEST_BYTES], Errno> {
    let is_selected = |interface: &Interface| match ioctl {
        libc::SIOCGIFNAME => request[NAME_BYTES..].starts_with(&interface.index.to_ne_bytes()),
        _ => request.starts_with(format!("{}\0", interface.name).as_bytes()),
    };
    let interface = interfaces(host).into_iter().find(is_selected).ok_or(Errno::ENODEV)?;

    let value = match ioctl {
        libc::SIOCGIFNAME | libc::SIOCGIFINDEX => interface.index.to_ne_bytes().to_vec(),
        libc::SIOCGIFFLAGS => interface.flags.to_ne_bytes().to_vec(),
        libc::SIOCGIFMTU => interface.mtu.to_ne_bytes().to_vec(),
        libc::SIOCGIFADDR => socket_address(interface.address),
        libc::SIOCGIFNETMASK => socket_address(interface.netmask()),
        libc::SIOCGIFBRDADDR => socket_address(interface.address | !interface.netmask()),
        libc::SIOCGIFHWADDR => [&interface.hardware_type.to_ne_bytes()[..], &interface.hardware_address].concat(),
        _ => unreachable!("ioctl {ioctl:#x} is not one of the queries"),
    };
    Ok(interface.request(&value))
}
