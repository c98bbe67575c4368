//! Host name resolution.

use crate::host::{Host, SimStateAccess, current_host};
use crate::network::ip_address::{host_address, host_at_address};
use schism_trace::HostId;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};

/// A value that resolves to a host and port, as in `tokio::net`: a socket address, `"n2:80"` or `("n2", 80)`.
pub trait ToSocketAddrs {
    /// Resolves the value to a socket address.
    ///
    /// # Errors
    /// Returns `InvalidInput` if the value is not a host and port, and `NotFound` if the host name is unknown.
    #[doc(hidden)]
    fn to_socket_addr(&self) -> io::Result<SocketAddr>;
}

impl<T: ToSocketAddrs + ?Sized> ToSocketAddrs for &T {
    fn to_socket_addr(&self) -> io::Result<SocketAddr> {
        (**self).to_socket_addr()
    }
}

impl ToSocketAddrs for SocketAddr {
    fn to_socket_addr(&self) -> io::Result<SocketAddr> {
        Ok(*self)
    }
}

impl ToSocketAddrs for SocketAddrV4 {
    fn to_socket_addr(&self) -> io::Result<SocketAddr> {
        Ok((*self).into())
    }
}

impl ToSocketAddrs for (IpAddr, u16) {
    fn to_socket_addr(&self) -> io::Result<SocketAddr> {
        Ok((*self).into())
    }
}

impl ToSocketAddrs for (Ipv4Addr, u16) {
    fn to_socket_addr(&self) -> io::Result<SocketAddr> {
        Ok((*self).into())
    }
}

impl ToSocketAddrs for (&str, u16) {
    fn to_socket_addr(&self) -> io::Result<SocketAddr> {
        let (name, port) = *self;
        if let Ok(address) = name.parse::<IpAddr>() {
            return Ok((address, port).into());
        }
        if name == "localhost" {
            return Ok((Ipv4Addr::LOCALHOST, port).into());
        }

        let host = current_host().sim_state().host_by_name(name);
        let host = host.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, format!("unknown host `{name}`")))?;
        Ok((host_address(host), port).into())
    }
}

impl ToSocketAddrs for (String, u16) {
    fn to_socket_addr(&self) -> io::Result<SocketAddr> {
        (self.0.as_str(), self.1).to_socket_addr()
    }
}

impl ToSocketAddrs for str {
    fn to_socket_addr(&self) -> io::Result<SocketAddr> {
        if let Ok(address) = self.parse() {
            return Ok(address);
        }
        if let Some((name, port)) = self.rsplit_once(':')
            && let Ok(port) = port.parse::<u16>()
        {
            return (name, port).to_socket_addr();
        }

        let message = format!("expected `HOST:PORT`, found `{self}`");
        Err(io::Error::new(io::ErrorKind::InvalidInput, message))
    }
}

impl ToSocketAddrs for String {
    fn to_socket_addr(&self) -> io::Result<SocketAddr> {
        self.as_str().to_socket_addr()
    }
}

/// Resolves a host name. The iterator yields exactly one address.
///
/// # Errors
/// Returns the same errors as [`ToSocketAddrs::to_socket_addr`].
pub async fn lookup_host(host: impl ToSocketAddrs) -> io::Result<impl Iterator<Item = SocketAddr>> {
    host.to_socket_addr().map(std::iter::once)
}

/// Resolves the address to which a socket of `host` is to be bound.
pub(super) fn resolve_local(host: &Host, addr: impl ToSocketAddrs) -> io::Result<SocketAddr> {
    let addr = addr.to_socket_addr()?;
    if resolve_ip(host, addr.ip()).ok() != Some(host.id()) {
        let message = format!("{addr} is not an address of {}", host.name());
        return Err(io::Error::new(io::ErrorKind::AddrNotAvailable, message));
    }
    Ok(addr)
}

/// Returns whether traffic to `ip` uses the loopback interface, as it does for 127.0.0.1 and 0.0.0.0.
pub(super) fn uses_loopback(ip: IpAddr) -> bool {
    ip.is_loopback() || ip.is_unspecified()
}

/// Resolves an IP address to a host, as seen from the host `from`.
pub(super) fn resolve_ip(from: &Host, ip: IpAddr) -> io::Result<HostId> {
    if uses_loopback(ip) {
        return Ok(from.id());
    }

    if let IpAddr::V4(ip) = ip {
        let host = host_at_address(ip);
        let exists = host != HostId::WORLD && from.sim_state().has_host(host);
        if exists && host_address(host) == ip {
            return Ok(host);
        }
    }

    let message = format!("no host has the address {ip}");
    Err(io::Error::new(io::ErrorKind::HostUnreachable, message))
}
