//! The network address of a node.

use hyper::http::uri::Authority;
use std::fmt;
use std::net::Ipv4Addr;
use std::str::FromStr;

/// The port for clients if an address has none.
pub(crate) const DEFAULT_PORT: u16 = 7401;
/// The distance from a node's port for clients to its port for peers.
pub(crate) const PEER_PORT_OFFSET: u16 = 100;

/// A host and its port for clients, written as `HOST` or `HOST:PORT`. An IPv6 address is written in brackets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Address {
    host: String,
    port: u16,
}

impl Address {
    pub(crate) fn loopback(port: u16) -> Result<Address, String> {
        format!("{}:{port}", Ipv4Addr::LOCALHOST).parse()
    }

    /// Returns the name or IP address in the form that the resolver takes.
    pub(crate) fn host(&self) -> &str {
        self.host.trim_start_matches('[').trim_end_matches(']')
    }

    pub(crate) fn client_port(&self) -> u16 {
        self.port
    }

    pub(crate) fn peer_port(&self) -> u16 {
        self.port + PEER_PORT_OFFSET
    }
}

impl FromStr for Address {
    type Err = String;

    fn from_str(text: &str) -> Result<Address, String> {
        const MAX_LENGTH: usize = 260;
        const MAX_PORT: u16 = u16::MAX - PEER_PORT_OFFSET;
        let invalid =
            || format!("expected HOST or HOST:PORT, with a port from 1 to {MAX_PORT}, such as 192.168.1.7:7401");

        let authority: Authority = text.parse().map_err(|_| invalid())?;
        let host = authority.host();
        let port = match text.strip_prefix(host) {
            Some("") => Some(DEFAULT_PORT),
            Some(_) => authority.port_u16(),
            // The text starts with a user name.
            None => None,
        };

        match port {
            Some(port @ 1..=MAX_PORT) if !host.is_empty() && !text.contains('@') && text.len() <= MAX_LENGTH => {
                Ok(Address {
                    host: host.to_owned(),
                    port,
                })
            }
            _ => Err(invalid()),
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_has_a_host_and_room_for_both_ports() {
        let parse = |text: &str| text.parse::<Address>();
        assert_eq!(parse("laptop").unwrap().to_string(), "laptop:7401");
        assert_eq!(parse("10.0.0.1:80").unwrap().peer_port(), 180);
        assert_eq!(parse("[::1]:7402").unwrap().host(), "::1");

        for text in [
            "", ":7401", "a:0", "a:65500", "a:99999", "a:http", "me@a", "http://a", "a/b", "a b",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
