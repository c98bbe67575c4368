//! The browser, and the resolver that it asks for the site's address.

use super::{BALANCER, HTTPS_PORT, RESOLVER, REUSED_CONNECTION, Sim, Stage};
use crate::dns::{self, DnsResponse};
use crate::request_tracing;
use crate::simulation_helpers::host_id;
use crate::tcp::{Hop, TcpHandle};
use crate::tls;
use http_body_util::{BodyExt, Empty};
use hyper::body::Bytes;
use hyper::client::conn::http1::{self, SendRequest};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use schism_sim::host::Host;
use schism_sim::network::ip_address::{host_address, host_at_address};
use std::cell::Cell;
use std::error::Error;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio_rustls::TlsConnector;

/// The default timeout of glibc's resolver. No DNS packet is lost in this lesson.
const DNS_TIMEOUT: Duration = Duration::from_secs(5);
/// The TTL of the site's address.
const TTL_S: u32 = 300;

/// An HTTP/1.1 connection over TLS.
struct Connection {
    requests: SendRequest<Empty<Bytes>>,
    client_port: u16,
}

impl Sim {
    /// Answers every query from its cache.
    pub(super) async fn resolver(self: Rc<Self>, host: Host) {
        let address = host_address(host_id(&host, BALANCER));
        dns::serve(host, async move |_, _| DnsResponse::Address(address, TTL_S)).await;
    }

    pub(super) async fn browser(self: Rc<Self>, host: Host) {
        let tcp = self.start_stack(&host);

        let open_connection = Cell::new(None);
        if self.variant == REUSED_CONNECTION {
            let earlier_request = self.load_page(&host, &tcp, None).await;
            open_connection.set(Some(earlier_request.expect("no packet is lost")));
        }

        self.offer(host, async move |sim, host, _| {
            sim.log().context = request_tracing::current_context();
            sim.load_page(host, &tcp, open_connection.take()).await.is_ok()
        })
        .await;
    }

    /// Requests the page on `connection`, or else on a new one. Returns the connection, which is still open.
    async fn load_page(
        &self,
        host: &Host,
        tcp: &TcpHandle,
        connection: Option<Connection>,
    ) -> Result<Connection, Box<dyn Error>> {
        let mut connection = match connection {
            Some(connection) => connection,
            None => self.connect(host, tcp).await?,
        };

        // The site traces the stages from here to the response.
        Stage::Request.begin();
        let request = Request::get("/").header("host", tls::SERVER_NAME).body(Empty::new())?;
        let response = connection.requests.send_request(request).await?;
        if response.status() != StatusCode::OK {
            return Err("the site reports an error".into());
        }

        response.into_body().collect().await?;
        let capture = self.capture();
        let lost = capture
            .hops()
            .iter()
            .copied()
            .find(|hop| hop.is_lost(host.scenario_time()));
        capture.trace_wait(host, connection.client_port, |hop| response_label(hop, lost));
        Ok(connection)
    }

    async fn connect(&self, host: &Host, tcp: &TcpHandle) -> Result<Connection, Box<dyn Error>> {
        Stage::DnsLookup.begin();
        let answer = dns::query(host, host_id(host, RESOLVER), tls::SERVER_NAME, DNS_TIMEOUT).await;
        let Some(DnsResponse::Address(address, _)) = answer else {
            return Err("the name has no address".into());
        };

        Stage::TcpHandshake.begin();
        let stream = tcp.connect(host_at_address(address), HTTPS_PORT).await?;
        let client_port = stream.client_port();
        self.capture().trace_wait(host, client_port, tcp_handshake_label);

        Stage::TlsHandshake.begin();
        let connector = TlsConnector::from(Arc::new(tls::client_config()));
        let stream = connector.connect(tls::server_name(), stream.into_async_io()).await?;
        self.capture().trace_wait(host, client_port, tls_handshake_label);

        let (requests, driver) = http1::handshake(TokioIo::new(stream)).await?;
        host.spawn(async move {
            // Connection errors are reported through the requests.
            let _ = driver.await;
        });
        Ok(Connection { requests, client_port })
    }
}

fn tcp_handshake_label(hop: &Hop) -> &'static str {
    if hop.segment.is_initial_syn() { "SYN" } else { "SYN-ACK" }
}

fn tls_handshake_label(hop: &Hop) -> &'static str {
    if hop.segment.to.port == HTTPS_PORT {
        "hello, key"
    } else {
        "key, certificate"
    }
}

/// `lost` is the packet that the run has lost, if any.
fn response_label(hop: &Hop, lost: Option<Hop>) -> &'static str {
    let lost_data = lost.filter(|lost| lost.segment.bytes > 0);
    if hop.segment.to.port == HTTPS_PORT {
        "duplicate ACKs"
    } else if let Some(lost) = lost_data {
        let is_first = hop.segment.seq == lost.segment.seq;
        if is_first { "first packet" } else { "later packets" }
    } else {
        "response"
    }
}
