//! The load balancer, which terminates TCP and TLS, and the servers behind it.

use super::{HTTPS_PORT, SERVERS, Sim, Stage};
use crate::components::{BalancingPolicy, ServerPicker, server_name};
use crate::http::{self, HttpConnection, HttpResponse};
use crate::request_tracing;
use crate::tcp::TcpStream;
use crate::tls;
use http_body_util::Full;
use hyper::body::Bytes;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Response, StatusCode};
use hyper_util::rt::TokioIo;
use schism_report::request_spans::SpanKind;
use schism_sim::host::Host;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio_rustls::TlsAcceptor;

/// The size of the page. It takes six packets, so the loss of the first causes enough duplicate ACKs.
const PAGE_BYTES: usize = 8000;

/// The balancer's persistent connection to each server.
struct Backends {
    picker: ServerPicker,
    connections: Vec<Mutex<HttpConnection>>,
}

impl Backends {
    async fn connect(host: &Host) -> io::Result<Backends> {
        let mut connections = Vec::new();
        for server in 0..SERVERS {
            connections.push(Mutex::new(HttpConnection::open(host, &server_name(server)).await?));
        }
        Ok(Backends {
            picker: ServerPicker::new(BalancingPolicy::RoundRobin, SERVERS, 0),
            connections,
        })
    }

    async fn get(&self, path: &str) -> io::Result<HttpResponse> {
        let server = self.picker.next();
        let response = self.connections[server].lock().await.get(path).await;
        self.picker.finish_request(server);
        response
    }
}

impl Sim {
    /// Serves the browser's only connection.
    pub(super) async fn balancer(self: Rc<Self>, host: Host) {
        let listener = self.start_stack(&host).listen(HTTPS_PORT);
        let backends = Backends::connect(&host).await.expect("the servers are listening");

        let stream = listener.accept().await;
        // The browser may close its connection without ending the TLS session.
        let _ = self.serve_browser(&host, stream, &backends).await;
        std::future::pending().await
    }

    async fn serve_browser(&self, host: &Host, stream: TcpStream, backends: &Backends) -> io::Result<()> {
        let client_port = stream.client_port();
        let acceptor = TlsAcceptor::from(Arc::new(tls::server_config(None)));
        let stream = acceptor.accept(stream.into_async_io()).await?;

        let service = service_fn(|request: hyper::Request<_>| {
            let context = self.log().context;
            request_tracing::continue_request(host, context, async move {
                self.capture().trace_wait(host, client_port, |_| "request");
                let response = backends.get(request.uri().path()).await?;
                Response::builder()
                    .status(response.status)
                    .body(Full::new(response.body))
                    .map_err(io::Error::other)
            })
        });

        // The `Date` header would expose the real time.
        let connection = http1::Builder::new()
            .auto_date_header(false)
            .serve_connection(TokioIo::new(stream), service);
        connection.await.map_err(io::Error::other)
    }

    /// Runs an application with one worker. tokio's mutex is fair, so the tasks that wait for it are the backlog.
    pub(super) async fn server(self: Rc<Self>, host: Host) {
        let worker = Rc::new(Mutex::new(()));
        let work = Duration::from_millis(self.params.work_ms);
        for _ in 0..self.params.backlog {
            host.spawn(send_other_requests(host.clone(), worker.clone(), work));
        }

        http::serve(host, async move |host, _| {
            Stage::Backlog.begin();
            request_tracing::begin_span(host, SpanKind::Queueing, "backlog");
            let _worker = worker.lock().await;

            Stage::Application.begin();
            request_tracing::begin_span(host, SpanKind::Processing, "builds the page");
            host.sleep(work).await;

            Stage::Response.begin();
            HttpResponse {
                status: StatusCode::OK,
                body: Bytes::from(vec![b' '; PAGE_BYTES]),
            }
        })
        .await;
    }
}

/// Stands for another user, who sends a request as soon as the previous one is answered.
async fn send_other_requests(host: Host, worker: Rc<Mutex<()>>, work: Duration) {
    let _slot = request_tracing::hold_slot(&host, host.name(), "other users");
    loop {
        let _worker = worker.lock().await;
        host.sleep(work).await;
    }
}
