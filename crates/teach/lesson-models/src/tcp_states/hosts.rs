//! The client, whose applications each run one case, and the servers.

use super::connection_case::{ConnectionCase, Failure, Outcome};
use super::run_log::ConnectionResult;
use super::{DEADLINE, DURATION_S, KEEP_ALIVE, Sim};
use crate::request_tracing;
use crate::simulation_helpers::{host_id, sleep_until, time_from_secs, with_timeout};
use crate::tcp::{Hop, KeepAlive, TcpError, TcpHandle, TcpSettings, TcpStream};
use schism_report::request_spans::SpanKind;
use schism_sim::host::Host;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;
use strum::VariantArray;

const PORT: u16 = 80;
/// A port on which nothing listens.
const CLOSED_PORT: u16 = 81;

/// The time at which each host saves the log of its stack, which is lost when the run ends.
const LOG_SAVED_S: f64 = DURATION_S - 0.1;

const REQUEST: &[u8] = b"question";
/// The request that makes a server abort the connection.
const ABORT_REQUEST: &[u8] = b"leave";
const RESPONSE: &[u8] = b"answer";

/// Answers requests until the connection ends or the client asks for an abort.
async fn serve_connection(stream: TcpStream) {
    while let Ok(request) = stream.read().await {
        if request.is_empty() {
            return;
        }
        if request == ABORT_REQUEST {
            stream.abort();
            return;
        }

        let written = stream.write(RESPONSE).await;
        if written.is_err() {
            return;
        }
    }
}

/// Names a segment of `case` in the sequence diagrams.
fn segment_label(hop: &Hop, case: ConnectionCase) -> &'static str {
    let segment = hop.segment;
    if segment.rst {
        "RST"
    } else if segment.is_initial_syn() {
        "SYN"
    } else if segment.syn {
        "SYN-ACK"
    } else if segment.bytes == 0 {
        "ACK"
    } else if case.is_idle() {
        "probe"
    } else if segment.to.port == PORT {
        "request"
    } else {
        "response"
    }
}

impl Sim {
    /// Starts a host's TCP stack, and saves its log later.
    fn start_stack(self: &Rc<Self>, host: &Host, keep_alive: Option<KeepAlive>) -> TcpHandle {
        let settings = TcpSettings {
            syn_retries: self.params.syn_retries,
            retries: self.params.retries,
            keep_alive,
            is_logged: true,
            capture: Some(self.log().capture.clone()),
            ..TcpSettings::default()
        };
        let tcp = TcpHandle::start(host, settings).expect("each process starts only one TCP stack");

        let task_host = host.clone();
        let sim = self.clone();
        let task_tcp = tcp.clone();
        host.spawn(async move {
            sleep_until(&task_host, time_from_secs(LOG_SAVED_S)).await;
            let entries = task_tcp.with_stack(|stack, _| stack.log().to_vec());
            sim.log().stacks.insert(task_host.name().to_string(), entries);
        });

        tcp
    }

    pub(super) async fn server(self: Rc<Self>, host: Host) {
        let listener = self.start_stack(&host, None).listen(PORT);
        loop {
            let stream = listener.accept().await;
            host.spawn(serve_connection(stream));
        }
    }

    pub(super) async fn client(self: Rc<Self>, host: Host) {
        let keep_alive = KeepAlive {
            interval: Duration::from_secs_f64(self.params.probe_interval_s),
            probes: self.params.probes,
        };
        let tcp = self.start_stack(&host, (self.variant == KEEP_ALIVE).then_some(keep_alive));

        let open = move |host: &Host, case: ConnectionCase| {
            let port = if case == ConnectionCase::Refused {
                CLOSED_PORT
            } else {
                PORT
            };
            let stream = tcp.start_connect(host_id(host, case.server()), port);
            stream.expect("an ephemeral port is free")
        };
        // This application is already connected when its partition begins.
        let connected = Cell::new(Some(open(&host, ConnectionCase::ShortPartition)));

        self.offer(host, async move |sim, host, number| {
            let case = ConnectionCase::VARIANTS[sim.load[number].kind as usize];
            let stream = match case {
                ConnectionCase::ShortPartition => connected.take().expect("each case runs once"),
                _ => open(host, case),
            };
            sim.run_case(host, case, stream).await.is_ok()
        })
        .await;
    }

    /// Runs the application of one case, and logs its outcome.
    async fn run_case(&self, host: &Host, case: ConnectionCase, stream: TcpStream) -> Outcome {
        request_tracing::set_class(case.into());
        self.log().ids.insert(case, stream.id());

        let application = Application {
            sim: self,
            host,
            case,
            stream,
        };
        let mut started = host.scenario_time();
        let mut outcome = application.wait(application.stream.established()).await;

        if outcome.is_ok() {
            // On an open connection, the wait is measured from the time at which it is used.
            started = host.scenario_time();
            outcome = application.use_connection().await;
        }

        if let Err(failure) = outcome {
            request_tracing::annotate(host, SpanKind::Lost, &failure.to_string());
        }
        let result = ConnectionResult {
            started,
            ended: host.scenario_time(),
            outcome,
        };
        self.log().results.insert(case, result);
        outcome
    }
}

/// The application of one case, and its connection.
struct Application<'a> {
    sim: &'a Sim,
    host: &'a Host,
    case: ConnectionCase,
    stream: TcpStream,
}

impl Application<'_> {
    async fn use_connection(&self) -> Outcome {
        request_tracing::begin_stage("open");
        request_tracing::begin_span(self.host, SpanKind::Idle, "waits");

        match self.case {
            ConnectionCase::Reset => self.stream.write(ABORT_REQUEST).await?,
            case if case.is_idle() => {}
            _ => self.stream.write(REQUEST).await?,
        }

        let bytes = self.wait(self.stream.read()).await?;
        if bytes.is_empty() {
            return Err(Failure::EndOfStream);
        }
        Ok(())
    }

    /// Awaits `operation`, subject to the variant's deadline, and traces the segments that it has waited for.
    async fn wait<T>(&self, operation: impl Future<Output = Result<T, TcpError>>) -> Result<T, Failure> {
        let client_port = self.stream.client_port();

        let result = if self.sim.variant == DEADLINE {
            with_timeout(Duration::from_secs_f64(self.sim.params.timeout_s), operation).await
        } else {
            Some(operation.await)
        };

        let capture = self.sim.log().capture.clone();
        capture.trace_wait(self.host, client_port, |hop| segment_label(hop, self.case));
        Ok(result.ok_or(Failure::DeadlineExceeded)??)
    }
}
