//! Names and addresses of hosts.

use crate::host::address::{address, host_at};
use crate::host::{Host, task};
use schism_trace::HostId;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};

/// What names a host and a port, as in `tokio::net`: an address, `"n2:80"`, `("n2", 80)`.
pub trait ToSocketAddrs {
    /// The address.
    ///
    /// # Errors
    /// `InvalidInput` if this is no host and port, `NotFound` if no host is called so.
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
        let host = task::current().fabric().host(name);
        let host =
            host.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, format!("no host is called `{name}`")))?;
        Ok((address(host), port).into())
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
        let parts = self.rsplit_once(':').and_then(|(name, port)| Some((name, port.parse::<u16>().ok()?)));
        let no_port = || io::Error::new(io::ErrorKind::InvalidInput, format!("`{self}` is not `HOST:PORT`"));
        parts.ok_or_else(no_port)?.to_socket_addr()
    }
}

impl ToSocketAddrs for String {
    fn to_socket_addr(&self) -> io::Result<SocketAddr> {
        self.as_str().to_socket_addr()
    }
}

/// The addresses of a host: one.
///
/// # Errors
/// See [`ToSocketAddrs`].
pub async fn lookup_host(host: impl ToSocketAddrs) -> io::Result<impl Iterator<Item = SocketAddr>> {
    host.to_socket_addr().map(std::iter::once)
}

/// Which host `from` reaches at an address: itself at 127.0.0.1 and 0.0.0.0.
pub(super) fn host_of(from: &Host, at: IpAddr) -> io::Result<HostId> {
    if at.is_loopback() || at.is_unspecified() {
        return Ok(from.id());
    }
    let known = match at {
        IpAddr::V4(at) => Some(host_at(at)).filter(|host| address(*host) == at),
        IpAddr::V6(_) => None,
    };
    let exists = |host: &HostId| *host != HostId::WORLD && from.fabric().has(*host);
    known
        .filter(exists)
        .ok_or_else(|| io::Error::new(io::ErrorKind::HostUnreachable, format!("no host has the address {at}")))
}
