//! DNS over simulated datagrams. Messages are encoded by hickory. Servers, retries and caches are implemented here,
//! because hickory's cache uses the real clock, on which a simulated TTL never expires.

use crate::request_tracing::{self, CallGuard, CallKey};
use hickory_proto::op::{Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::rdata::{A, NS};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use rand::RngExt;
use schism_sim::host::{Host, SimStateAccess};
use schism_sim::network::ip_address::host_at_address;
use schism_trace::HostId;
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::time::Duration;

/// The port of every server.
const PORT: u16 = 53;
/// The maximum number of delegations followed for one name.
const MAX_DELEGATIONS: usize = 4;

/// A name server's response to a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DnsResponse {
    /// The name's address and its TTL in seconds.
    Address(Ipv4Addr, u32),
    /// A referral to the server at this address, and its TTL in seconds.
    Delegation(Ipv4Addr, u32),
    /// A server failure (`SERVFAIL`).
    Failure,
}

fn encode(message: &Message) -> Vec<u8> {
    message.to_vec().expect("a message with one question always encodes")
}

fn encode_query(id: u16, name: &str) -> Vec<u8> {
    let mut message = Message::new(id, MessageType::Query, OpCode::Query);
    message.add_query(Query::query(
        Name::from_ascii(name).expect("names are ASCII"),
        RecordType::A,
    ));
    encode(&message)
}

fn encode_response(request: &Message, name: &Name, response: DnsResponse) -> Vec<u8> {
    let mut message = Message::response(request.metadata.id, OpCode::Query);
    message.add_queries(request.queries.iter().cloned());

    match response {
        DnsResponse::Address(address, ttl_s) => {
            message.add_answer(Record::from_rdata(name.clone(), ttl_s, RData::A(A(address))));
        }
        DnsResponse::Delegation(server, ttl_s) => {
            // A referral names the zone's server and adds that server's address, which is called a glue record.
            let zone = name.base_name();
            let glue = Name::from_ascii("ns.")
                .and_then(|ns| ns.append_domain(&zone))
                .unwrap_or_else(|_| zone.clone());
            message.add_authority(Record::from_rdata(zone, ttl_s, RData::NS(NS(glue.clone()))));
            message.add_additional(Record::from_rdata(glue, ttl_s, RData::A(A(server))));
        }
        DnsResponse::Failure => message.metadata.response_code = ResponseCode::ServFail,
    }

    encode(&message)
}

fn decode_response(message: &Message) -> DnsResponse {
    let first_address = |records: &[Record]| {
        records.iter().find_map(|record| match &record.data {
            RData::A(A(address)) => Some((*address, record.ttl)),
            _ => None,
        })
    };

    if message.metadata.response_code != ResponseCode::NoError {
        return DnsResponse::Failure;
    }
    match (first_address(&message.answers), first_address(&message.additionals)) {
        (Some((address, ttl_s)), _) => DnsResponse::Address(address, ttl_s),
        (None, Some((server, ttl_s))) => DnsResponse::Delegation(server, ttl_s),
        (None, None) => DnsResponse::Failure,
    }
}

/// Sends one query from a new socket. Returns `None` on timeout.
pub(crate) async fn query(host: &Host, server: HostId, name: &str, timeout: Duration) -> Option<DnsResponse> {
    let socket = host.bind_datagram_socket(None).ok()?;
    let id = host.with_rng(|rng| rng.random());

    let server_name = host.sim_state().host_name(server);
    let label = format!("DNS query to {server_name}");
    let one_way = host.sim_state().network().one_way_latency(host.id(), server);
    let call_key = CallKey::Port(host.id(), socket.port());
    let call = CallGuard::request(host, server_name, call_key, &label, one_way);

    socket.send(&encode_query(id, name), (server, PORT));
    let matching_response = async {
        loop {
            let datagram = socket.receive().await;
            let Ok(message) = Message::from_vec(&datagram.bytes) else {
                continue;
            };
            if message.metadata.id == id && datagram.from == (server, PORT) {
                return decode_response(&message);
            }
        }
    };

    let response = tokio::time::timeout(timeout, matching_response).await.ok()?;
    call.complete();
    Some(response)
}

/// Serves queries forever, each in its own task.
pub(crate) async fn serve(host: Host, handler: impl AsyncFn(&Host, String) -> DnsResponse + 'static) {
    let handler = Rc::new(handler);
    let socket = Rc::new(host.bind_datagram_socket(Some(PORT)).expect("the DNS port is free"));

    loop {
        let datagram = socket.receive().await;
        let Ok(request) = Message::from_vec(&datagram.bytes) else {
            continue;
        };
        let Some(name) = request.queries.first().map(|query| query.name().clone()) else {
            continue;
        };

        // The sender's port identifies the traced request to which the handler's work belongs.
        let (sender, sender_port) = datagram.from;
        let call_key = CallKey::Port(sender, sender_port);
        let handler = handler.clone();
        let server = host.clone();
        let ascii_name = name.to_ascii();
        let handle = || async move { handler(&server, ascii_name).await };
        let pending_response = request_tracing::handle_in_context(&host, &call_key, handle);

        let socket = socket.clone();
        host.spawn(async move {
            let response = pending_response.await;
            socket.send(&encode_response(&request, &name, response), datagram.from);
        });
    }
}

/// An iterative resolver that starts at the root and remembers the authoritative server.
#[derive(Debug, Clone, Copy)]
pub(crate) struct IterativeResolver {
    /// The server to query first.
    server: HostId,
}

impl IterativeResolver {
    /// Creates a resolver that knows only the root server.
    pub(crate) fn from_root(root: HostId) -> IterativeResolver {
        IterativeResolver { server: root }
    }

    /// Follows delegations and returns the name's address and its TTL in seconds, or `None` on timeout or failure.
    pub(crate) async fn resolve(&mut self, host: &Host, name: &str, timeout: Duration) -> Option<(Ipv4Addr, u32)> {
        for _ in 0..=MAX_DELEGATIONS {
            match query(host, self.server, name, timeout).await? {
                DnsResponse::Address(address, ttl_s) => return Some((address, ttl_s)),
                DnsResponse::Delegation(server, _) => self.server = host_at_address(server),
                DnsResponse::Failure => return None,
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_sim::network::ip_address::host_address;

    #[test]
    fn responses_round_trip() {
        let name = Name::from_ascii("www.shop.example.").unwrap();
        let request = Message::from_vec(&encode_query(7, "www.shop.example.")).unwrap();
        assert_eq!(request.metadata.id, 7);
        assert_eq!(request.queries[0].name(), &name);

        let server = host_address(HostId(300));
        for response in [
            DnsResponse::Address(server, 60),
            DnsResponse::Delegation(server, 86_400),
            DnsResponse::Failure,
        ] {
            let message = Message::from_vec(&encode_response(&request, &name, response)).unwrap();
            assert_eq!(message.metadata.id, 7);
            assert_eq!(decode_response(&message), response);
        }
        assert_eq!(host_at_address(server), HostId(300));
    }
}
