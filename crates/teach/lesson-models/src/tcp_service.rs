//! A server and its requests over the [`tcp`](crate::tcp) stack, for the lessons about the kernel's limits on new
//! connections. The server handles any number of requests concurrently, so it is never the bottleneck.

use crate::request_tracing::{self, CallGuard, CallKey};
use crate::simulation_helpers::host_id;
use crate::tcp::events::TcpEvent;
use crate::tcp::{State, TcpError, TcpHandle, TcpSettings, TcpStream};
use schism_sim::host::Host;
use schism_trace::time::ScenarioTime;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

/// The name of the host that sends the requests.
pub(crate) const CLIENT: &str = "client";
/// The name of the host that answers them.
pub(crate) const SERVER: &str = "server";
/// The port on which the server listens.
pub(crate) const PORT: u16 = 80;

/// The size of a socket's buffers. Requests and responses are small.
const BUFFER_BYTES: usize = 256;

/// Starts the stack of `host`, with the event log that [`periods_in_state`] needs.
pub(crate) fn start_stack(host: &Host, settings: TcpSettings) -> TcpHandle {
    let settings = TcpSettings {
        buffer_bytes: BUFFER_BYTES,
        is_logged: true,
        ..settings
    };
    TcpHandle::start(host, settings).expect("each process starts only one TCP stack")
}

/// Accepts connections, and answers each request after `service_time`. Never returns.
pub(crate) async fn serve(host: Host, tcp: TcpHandle, service_time: Duration) {
    let listener = tcp.listen(PORT);
    loop {
        let stream = listener.accept().await;
        host.spawn(serve_connection(host.clone(), stream, service_time));
    }
}

/// Answers requests until the client closes the connection.
async fn serve_connection(host: Host, stream: TcpStream, service_time: Duration) -> Result<(), TcpError> {
    let call_key = CallKey::Port(host_id(&host, CLIENT), stream.client_port());

    while !stream.read().await?.is_empty() {
        request_tracing::handle_in_context(&host, &call_key, || tokio::time::sleep(service_time)).await;
        stream.write(b"response").await?;
    }
    Ok(())
}

/// Sends a request and waits for the response. `one_way` is the network's delay.
///
/// # Errors
/// Returns an error if the connection ends first.
pub(crate) async fn send_request(host: &Host, stream: &TcpStream, one_way: Duration) -> Result<(), TcpError> {
    let call_key = CallKey::Port(host.id(), stream.client_port());
    let call = CallGuard::request(host, SERVER, call_key, "request", one_way);

    stream.write(b"request").await?;
    if stream.read().await?.is_empty() {
        return Err(TcpError::Closed);
    }

    call.complete();
    Ok(())
}

/// Returns the periods, up to now, in which a connection of `tcp` was in states that match `is_selected`.
pub(crate) fn periods_in_state(tcp: &TcpHandle, is_selected: fn(State) -> bool) -> Vec<Range<ScenarioTime>> {
    tcp.with_stack(|stack, now| {
        let mut periods = Vec::new();
        let mut entered = BTreeMap::new();

        for entry in stack.log() {
            let TcpEvent::StateChanged(state) = entry.event else {
                continue;
            };
            let at = ScenarioTime::ZERO + entry.at.since_start();

            if is_selected(state) {
                entered.entry(entry.id).or_insert(at);
            } else if let Some(from) = entered.remove(&entry.id) {
                periods.push(from..at);
            }
        }

        let now = ScenarioTime::ZERO + now.since_start();
        periods.extend(entered.into_values().map(|from| from..now));
        periods.sort_by_key(|period| period.start);
        periods
    })
}

/// Counts the periods that include `at`.
pub(crate) fn count_at(periods: &[Range<ScenarioTime>], at: ScenarioTime) -> usize {
    periods.iter().filter(|period| period.contains(&at)).count()
}
