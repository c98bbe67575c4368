//! The clients, the load balancer and the servers of the `load-balancer` lesson, and their measurements.

use super::{DEEP_CHECKS, ERROR_RATE, FAILING_SERVER, LoadBalancer, ROUND_ROBIN, SERVED_WHILE_SLOW, SLOW_SERVER};
use crate::components::{
    self, BalancingPolicy, HealthCheck, ServerPicker, balancer_name, run_scheduled_job, server_name,
};
use crate::evidence_tables::EvidenceTable;
use crate::http::{HttpResponse, get, get_ok, parse_numbers, serve};
use crate::predictions::Measurement;
use crate::request_tracing;
use crate::simulation_helpers::{span_from_secs, time_from_secs};
use hyper::StatusCode;
use schism_report::request_spans::SpanKind;
use schism_sim::host::Host;
use schism_trace::time::ScenarioTime;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

/// A shallow health check tests that the process is running, and a deep one that it can serve requests.
const SHALLOW_CHECK_PATH: &str = "/health";
const DEEP_CHECK_PATH: &str = "/health/database";

/// The lesson's simulation state. The detail of a request is the server that the load balancer picked for it.
pub(super) type Sim = components::LessonSim<LoadBalancer, (), Option<usize>>;

/// A guard that counts a request as in flight at a server until it completes or is abandoned.
struct InFlight<'a> {
    picker: &'a ServerPicker,
    server: usize,
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.picker.finish_request(self.server);
    }
}

impl Sim {
    /// Runs a server with a fixed number of workers behind one queue.
    pub(super) async fn server(self: Rc<Self>, host: Host, index: usize) {
        let workers_free_at = vec![Cell::new(ScenarioTime::ZERO); self.params.workers as usize];
        serve(host, async move |host, path| {
            let params = &self.params;
            if path == SHALLOW_CHECK_PATH {
                return HttpResponse::ok();
            }

            if index == FAILING_SERVER && host.scenario_time() >= time_from_secs(params.fails_at_s()) {
                request_tracing::begin_span(host, SpanKind::Processing, "error");
                host.sleep(Duration::from_secs_f64(params.fails_in_s)).await;
                return HttpResponse::from_status(StatusCode::INTERNAL_SERVER_ERROR);
            }

            if path == DEEP_CHECK_PATH {
                return HttpResponse::ok();
            }

            let free_at = workers_free_at.iter().min().expect("a server has a worker");
            let start = free_at.get().max(host.scenario_time());
            let is_slow = index == SLOW_SERVER && params.slowdown().contains(start);
            let work_s = if is_slow { params.slow_work_s() } else { params.work_s };

            let end = start + span_from_secs(work_s);
            free_at.set(end);
            run_scheduled_job(host, start..end).await;
            HttpResponse::ok()
        })
        .await;
    }

    /// Runs the load balancer, which relays each request to a server that passes its health checks. The path of a
    /// request is its number.
    pub(super) async fn balancer(self: Rc<Self>, host: Host) {
        let policy = match self.variant {
            ROUND_ROBIN => BalancingPolicy::RoundRobin,
            _ => BalancingPolicy::LeastConnections,
        };
        let first_server = 0;
        let picker = Rc::new(ServerPicker::new(policy, self.params.servers as usize, first_server));

        let check = HealthCheck {
            path: match self.variant {
                DEEP_CHECKS => DEEP_CHECK_PATH,
                _ => SHALLOW_CHECK_PATH,
            },
            interval: Duration::from_secs_f64(self.params.check_interval_s),
            failures: self.params.failed_checks,
        };
        picker.start_checks(&host, check);

        serve(host, async move |host, path| {
            let server = picker.pick(&picker.available(host));
            let _in_flight = InFlight {
                picker: &picker,
                server,
            };
            let [number] = parse_numbers(&path);
            *self.detail(number as usize) = Some(server);

            let response = get(host, &server_name(server), &path).await;
            response.unwrap_or_else(|_| HttpResponse::from_status(StatusCode::BAD_GATEWAY))
        })
        .await;
    }

    pub(super) async fn clients(self: Rc<Self>, host: Host) {
        self.offer(host, async |sim, host, number| {
            let timeout = Duration::from_secs_f64(sim.params.timeout_s);
            let response = get_ok(host, &balancer_name(0), &format!("/{number}"), timeout).await;
            response.is_some()
        })
        .await;
    }

    pub(super) fn measure(&self) -> Vec<Measurement> {
        let requests = self.requests();
        let while_slow = requests.offered_in(self.params.slow_window());
        let while_failing = requests.offered_in(self.params.failing_window());

        vec![
            Measurement::new(SERVED_WHILE_SLOW, while_slow.percent_served()),
            Measurement::new(ERROR_RATE, while_failing.percent(|request| !request.ok)),
        ]
    }

    /// Builds a per-server table from the load balancer's log while one server is slow.
    pub(super) fn evidence(&self) -> Vec<EvidenceTable> {
        let window = self.params.slow_window();
        let title = format!(
            "load balancer log with round-robin, seconds {:.0} to {:.0}",
            window.from_s, window.until_s
        );
        let mut table = EvidenceTable::new(title, &["server", "requests", "served", "timed out", "median ms"]);

        let requests = self.requests().offered_in(window);
        for index in 0..self.params.servers as usize {
            let sent = requests.filter(|request| request.detail == Some(index));
            table.push_cells(&[
                &server_name(index),
                &sent.count(),
                &sent.served().count(),
                &sent.unserved().count(),
                &sent.latency_ms(0.5),
            ]);
        }
        vec![table]
    }
}
