//! DNS over simulated datagrams. Messages are encoded by hickory. Servers, retries and caches are implemented here,
//! because hickory's cache uses the real clock, on which a simulated TTL never expires.

use crate::request_tracing::{self, CallGuard, CallKey};
use hickory_proto::op::{Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::rdata::A;
use hickory_proto::rr::{Name, RData, Record, RecordType};
use rand::RngExt;
use schism_sim::host::{Host, SimStateAccess};
use schism_trace::HostId;
use std::net::Ipv4Addr;
use std::rc::Rc;
use std::time::Duration;

/// The port of every server.
const PORT: u16 = 53;

/// A name server's response to a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DnsResponse {
    /// The name's address and its TTL in seconds.
    Address(Ipv4Addr, u32),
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
        DnsResponse::Failure => message.metadata.response_code = ResponseCode::ServFail,
    }

    encode(&message)
}

fn decode_response(message: &Message) -> DnsResponse {
    match message.answers.first().map(|record| (&record.data, record.ttl)) {
        Some((RData::A(A(address)), ttl_s)) => DnsResponse::Address(*address, ttl_s),
        _ => DnsResponse::Failure,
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

#[cfg(test)]
mod tests {
    use super::*;
    use schism_sim::network::ip_address::{host_address, host_at_address};

    #[test]
    fn responses_round_trip() {
        let name = Name::from_ascii("www.shop.example.").unwrap();
        let request = Message::from_vec(&encode_query(7, "www.shop.example.")).unwrap();
        assert_eq!(request.metadata.id, 7);
        assert_eq!(request.queries[0].name(), &name);

        let server = host_address(HostId(300));
        for response in [DnsResponse::Address(server, 60), DnsResponse::Failure] {
            let message = Message::from_vec(&encode_response(&request, &name, response)).unwrap();
            assert_eq!(message.metadata.id, 7);
            assert_eq!(decode_response(&message), response);
        }
        assert_eq!(host_at_address(server), HostId(300));
    }
}
