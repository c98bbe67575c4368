//! The clients, load balancers and servers of the `central-or-peer` lesson, and their measurements.

use super::{
    BASELINE_WINDOW, CentralOrPeer, DELAYED, MAX_ATTEMPTS, ONE_BALANCER, RESPONSE_TIME, SERVED_BALANCER_DOWN,
    SERVED_IN_SURGE, SERVED_SERVER_DOWN, SERVER_CRASH_AT_S, SURGE_WINDOW_S, TWO_BALANCERS,
};
use crate::components::{self, BalancingPolicy, FifoQueue, HealthCheck, ServerPicker, balancer_name, server_name};
use crate::evidence_tables::{EvidenceTable, mean_ms};
use crate::http::{HttpResponse, get, get_ok, serve};
use crate::predictions::Measurement;
use crate::request_tracing;
use crate::simulation_helpers::{Period, span_from_secs};
use hyper::StatusCode;
use schism_sim::host::Host;
use std::rc::Rc;
use std::time::Duration;

const WORK_PATH: &str = "/price";
const HEALTH_PATH: &str = "/health";

pub(super) type Sim = components::LessonSim<CentralOrPeer, (), RequestDetail>;

#[derive(Clone, Copy, Default)]
pub(super) struct RequestDetail {
    was_retried: bool,
}

impl Sim {
    /// Returns the hosts from which clients choose.
    fn targets(&self) -> Vec<String> {
        match self.variant {
            ONE_BALANCER => vec![balancer_name(0)],
            TWO_BALANCERS => vec![balancer_name(0), balancer_name(1)],
            _ => (0..self.params.servers as usize).map(server_name).collect(),
        }
    }

    pub(super) async fn server(self: Rc<Self>, host: Host) {
        let queue = FifoQueue::default();
        let work = span_from_secs(1.0 / self.params.served_per_s);
        serve(host, async move |host, path| {
            if path == WORK_PATH {
                queue.work(host, work).await;
            }
            HttpResponse::ok()
        })
        .await;
    }

    /// Forwards requests round-robin to the servers that pass their health checks.
    pub(super) async fn balancer(self: Rc<Self>, host: Host) {
        let servers = self.params.servers as usize;
        let first_server = 0;
        let picker = Rc::new(ServerPicker::new(BalancingPolicy::RoundRobin, servers, first_server));

        // An unused balancer sends no health checks.
        if self.targets().iter().any(|target| target == host.name()) {
            let check = HealthCheck {
                path: HEALTH_PATH,
                interval: Duration::from_secs_f64(self.params.check_interval_s),
                failures: self.params.failed_checks,
            };
            picker.start_checks(&host, check);
        }

        // If a client disconnects, its request still takes its time in the queue, but is not forwarded.
        let queue = FifoQueue::default();
        let work = span_from_secs(1.0 / self.params.balanced_per_s);
        serve(host, async move |host, path| {
            queue.work(host, work).await;

            let server = picker.pick(&picker.available(host));
            let response = get(host, &server_name(server), &path).await;
            response.unwrap_or_else(|_| HttpResponse::from_status(StatusCode::BAD_GATEWAY))
        })
        .await;
    }

    /// Runs all clients, each with its own view of the targets.
    pub(super) async fn clients(self: Rc<Self>, host: Host) {
        let targets = self.targets();
        let pickers: Vec<ServerPicker> = (0..self.params.clients as usize)
            .map(|client| ServerPicker::new(BalancingPolicy::RoundRobin, targets.len(), client % targets.len()))
            .collect();

        self.offer(host, async move |sim, host, number| {
            let client = sim.load[number].kind as usize;
            sim.request(host, &targets, &pickers[client], number).await
        })
        .await;
    }

    /// Sends the request with index `number`, with retries. Returns whether it was served.
    async fn request(&self, host: &Host, targets: &[String], picker: &ServerPicker, number: usize) -> bool {
        let timeout = Duration::from_secs_f64(self.params.timeout_s);
        for attempt in 0..MAX_ATTEMPTS {
            if attempt > 0 {
                request_tracing::begin_retry();
                self.detail(number).was_retried = true;
            }

            let target = picker.pick(&picker.available(host));
            let response = get_ok(host, &targets[target], WORK_PATH, timeout).await;
            picker.finish_request(target);
            if response.is_some() {
                return true;
            }

            // This also sends the retry to another target, if there is one.
            picker.exclude(target, host.scenario_time() + span_from_secs(self.params.down_s));
        }
        false
    }

    pub(super) fn measure(&self) -> Vec<Measurement> {
        let params = &self.params;
        let requests = self.requests();

        let baseline = requests.offered_in(BASELINE_WINDOW);
        // A request that starts just before the crash may be delayed too.
        let around_crash = requests.offered_in(Period::new(0.0, SERVER_CRASH_AT_S + params.down_s));
        let delayed = around_crash.filter(|request| request.detail.was_retried);

        let server_down = requests.offered_in(params.outage_window(SERVER_CRASH_AT_S));
        let balancer_down = requests.offered_in(params.outage_window(params.balancer_crash_at_s()));
        let end_of_surge = requests.offered_in(Period::ending_at(params.surge().until_s, SURGE_WINDOW_S));

        vec![
            Measurement::new(RESPONSE_TIME, mean_ms(baseline.latencies())),
            Measurement::new(DELAYED, delayed.count() as f64),
            Measurement::new(SERVED_SERVER_DOWN, server_down.percent_served()),
            Measurement::new(SERVED_BALANCER_DOWN, balancer_down.percent_served()),
            Measurement::new(SERVED_IN_SURGE, end_of_surge.percent_served()),
        ]
    }

    /// Returns the outcomes of the requests around the server crash, by the second in which they started.
    pub(super) fn evidence(&self) -> Vec<EvidenceTable> {
        let header = ["second", "new requests", "served", "retried", "median ms", "slowest ms"];
        let mut table = EvidenceTable::new("requests around the server's outage, by the second they start", &header);

        let requests = self.requests();
        for seconds_after_crash in -2..3 {
            let second = SERVER_CRASH_AT_S + f64::from(seconds_after_crash);
            let offered = requests.offered_in(Period::starting_at(second, 1.0));
            table.push_cells(&[
                &second,
                &offered.count(),
                &offered.served().count(),
                &offered.filter(|request| request.detail.was_retried).count(),
                &offered.latency_ms(0.5),
                &offered.latency_ms(1.0),
            ]);
        }
        vec![table]
    }
}
