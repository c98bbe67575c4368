//! The IPv4 address of each host, for protocols whose messages carry one.

use schism_faults::topology::Topology;
use schism_trace::HostId;
use std::net::{IpAddr, Ipv4Addr};

/// Returns the IPv4 address of `host`.
pub fn host_address(host: HostId) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, (host.0 >> 8) as u8, host.0 as u8)
}

/// Returns the host whose IPv4 address is `address`. This is the inverse of [`host_address`].
pub fn host_at_address(address: Ipv4Addr) -> HostId {
    let [_, _, high, low] = address.octets();
    HostId(u16::from(high) << 8 | u16::from(low))
}

/// Returns the contents of `/etc/hosts`, which lists all hosts of a run.
pub fn hosts_file(topology: &Topology) -> String {
    let mut text = "127.0.0.1 localhost\n".to_owned();
    for host in topology.all_hosts().iter() {
        // A reverse lookup returns the first name.
        let mut names = vec![topology.dns_name(host), topology.host_name(host)];
        names.dedup();
        text += &format!("{} {}\n", host_address(host), names.join(" "));
    }
    text
}

/// Returns the address of `host` on the loopback interface or on the network.
pub(crate) fn interface_address(host: HostId, is_loopback: bool) -> IpAddr {
    if is_loopback {
        Ipv4Addr::LOCALHOST.into()
    } else {
        host_address(host).into()
    }
}

/// Returns whether a socket that is bound to `bound` receives traffic from the loopback interface, or from the network.
pub(crate) fn listens_on_interface(bound: IpAddr, is_loopback: bool) -> bool {
    bound.is_unspecified() || bound.is_loopback() == is_loopback
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_round_trips_to_host() {
        for id in [1, 255, 256, 300, u16::MAX] {
            assert_eq!(host_at_address(host_address(HostId(id))), HostId(id));
        }
    }
}
