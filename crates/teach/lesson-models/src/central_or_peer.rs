//! The `central-or-peer` lesson: a central load balancer compared with client-side load balancing.
//!
//! A central balancer is a single point of failure and a bottleneck. If the request rate R exceeds the balancer's
//! capacity C, its queue grows by R - C requests per second. With a client timeout T, every forwarded request has
//! already timed out after C T / (R - C) seconds.
//!
//! Client-side balancing avoids both problems, but each client must detect a crashed server through its own timeout,
//! which costs one failed attempt per client. A balancer detects the crash once for all clients. Until its health
//! checks fail, it keeps sending the crashed server an equal fraction of the requests.

use crate::components::{self, BalancingPolicy, FifoQueue, HealthCheck, ServerPicker, balancer_name, server_name};
use crate::evidence_tables::{EvidenceTable, mean_ms};
use crate::http::{HttpResponse, get_ok, serve};
use crate::model_description::describe_model;
use crate::model_trait::{DerivedValue, LessonModel, ParameterBound, RequestArrival, VariantResults, VariantSetup};
use crate::predictions::Tolerance::{self, Absolute, Relative};
use crate::predictions::{Measurement, Predictions};
use crate::simulation_helpers::{
    LoadPhase, Period, blackhole, count_in, paced_arrivals_with_surge, span_from_secs, timed_fault,
};
use hyper::StatusCode;
use schism_faults::schedule::Fault;
use schism_run::RunError;
use schism_sim::host::Host;
use schism_trace::rng;
use schism_trace::time::ScenarioTime;
use serde::{Deserialize, Serialize};
use std::rc::Rc;
use std::time::Duration;

const ONE_BALANCER: &str = "balancer";
const TWO_BALANCERS: &str = "two-balancers";
const ROUND_ROBIN: &str = "round-robin";
const TWO_CHOICES: &str = "two-choices";

const NETWORK_TIME: &str = "network time per request";
const ATTEMPTS_AT_CRASHED_SERVER: &str = "attempts sent to the crashed server";
const SERVED_SERVER_DOWN: &str = "served in time, one server down";
const SERVED_BALANCER_DOWN: &str = "served in time, one balancer down";
const SERVED_IN_SURGE: &str = "served in time, during the surge";

/// The maximum number of attempts per request.
const MAX_ATTEMPTS: u32 = 2;
/// The client ID for [`ServerPicker::pick`], which only hashing policies use.
const ANY_CLIENT: u32 = 0;
/// The fault-free period used as a baseline, in seconds.
const BASELINE_WINDOW: Period = Period::new(2.0, 8.0);
/// The time at which the first server crashes, in seconds.
const SERVER_CRASH_AT_S: f64 = 9.0;
/// The time between a machine's restart and the next disturbance, in seconds. Long enough for every client to notice
/// the restart.
const RECOVERY_S: f64 = 6.0;
/// The length of the measurement window at the end of the surge, in seconds.
const SURGE_WINDOW_S: f64 = 4.0;

/// The tolerance for times and numbers of attempts.
const TOLERANCE: Tolerance = Relative(0.15);
/// The tolerance for the share of requests that are served, in percentage points.
const SERVED_TOLERANCE: Tolerance = Absolute(2.0);

/// The lesson's parameters. `central-or-peer.toml` documents them and their symbols.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CentralOrPeer {
    clients: u32,
    requests_per_s: f64,
    servers: u32,
    served_per_s: f64,
    balanced_per_s: f64,
    check_interval_s: f64,
    failed_checks: u32,
    timeout_s: f64,
    exclude_s: f64,
    down_s: f64,
    surge_per_s: f64,
    surge_s: f64,
    latency_ms: u64,
    tick_ms: u64,
}

impl CentralOrPeer {
    fn round_trip_ms(&self) -> f64 {
        2.0 * self.latency_ms as f64
    }

    fn balancer_crash_at_s(&self) -> f64 {
        SERVER_CRASH_AT_S + self.down_s + RECOVERY_S
    }

    fn surge_at_s(&self) -> f64 {
        self.balancer_crash_at_s() + self.down_s + RECOVERY_S
    }

    fn surge_ends_s(&self) -> f64 {
        self.surge_at_s() + self.surge_s
    }

    /// Returns the maximum duration of a request, including all attempts.
    fn total_timeout_s(&self) -> f64 {
        f64::from(MAX_ATTEMPTS) * self.timeout_s
    }

    /// Returns the measurement window for an outage that starts at `at_s`. The window covers only requests that finish
    /// all their attempts before the machine restarts.
    fn outage_window(&self, at_s: f64) -> Period {
        Period::new(at_s, at_s + self.down_s - self.total_timeout_s())
    }

    /// Returns the mean time until a balancer ejects a crashed server. The crash occurs at a random point in the check
    /// interval, and each failed check takes a full interval.
    fn detection_time_s(&self) -> f64 {
        (f64::from(self.failed_checks) + 0.5) * self.check_interval_s
    }

    /// Returns the time during which retries also reach the crashed server: from the first timeout until its ejection.
    fn retry_window_s(&self) -> f64 {
        (self.detection_time_s() - self.timeout_s).max(0.0)
    }

    /// Returns the predicted percentage of requests that `balancers` serve at the end of the surge, or `None` if the
    /// load is too close to capacity to predict.
    fn served_in_surge(&self, balancers: u32) -> Option<f64> {
        let each_per_s = self.surge_per_s / f64::from(balancers);
        if each_per_s <= 0.9 * self.balanced_per_s {
            return Some(100.0);
        }

        let growing_per_s = each_per_s - self.balanced_per_s;
        // The time until the queueing delay exceeds the timeout, plus a 20% margin.
        let saturated_s = 1.2 * self.balanced_per_s * self.timeout_s / growing_per_s;
        let is_saturated_before_window = growing_per_s > 0.0 && saturated_s + SURGE_WINDOW_S <= self.surge_s;
        is_saturated_before_window.then_some(0.0)
    }

    /// Adds the predictions for a variant whose requests pass through one of `balancers` central load balancers.
    fn predict_central(&self, claims: &mut Predictions, variant: &'static str, balancers: u32) {
        let network_time = (4.0 * self.round_trip_ms(), "ms");
        let explanation = "a handshake and a request, first to the balancer and then to the server";
        claims.add(NETWORK_TIME, variant, network_time, TOLERANCE, explanation);

        self.predict_server_crash_behind_balancer(claims, variant);

        let mut predict_served = |claim, percent: f64, explanation: &str| {
            claims.add(claim, variant, (percent, "%"), SERVED_TOLERANCE, explanation);
        };
        if balancers == 1 {
            predict_served(SERVED_BALANCER_DOWN, 0.0, "all requests pass through the balancer");
        } else {
            predict_served(SERVED_BALANCER_DOWN, 100.0, "the retry goes to the other balancer");
        }

        if let Some(percent) = self.served_in_surge(balancers) {
            let explanation = match percent {
                0.0 => "the surge exceeds the balancer's capacity, so requests time out in its queue",
                _ => "each balancer's load is below its capacity",
            };
            predict_served(SERVED_IN_SURGE, percent, explanation);
        }
    }

    /// Predicts the attempts and the requests that fail before a balancer ejects the crashed server.
    fn predict_server_crash_behind_balancer(&self, claims: &mut Predictions, variant: &'static str) {
        // The crashed server gets one in `servers` of the first attempts. They all fail, and it gets the same share of
        // their retries.
        let servers = f64::from(self.servers);
        let first_attempts_per_s = self.requests_per_s / servers;
        let all_attempts_per_s = first_attempts_per_s * (1.0 + 1.0 / servers);
        let retries_per_s = all_attempts_per_s - first_attempts_per_s;
        let failed_attempts = first_attempts_per_s * self.detection_time_s() + retries_per_s * self.retry_window_s();

        // The phase of the health checks and the round-robin position are unknown.
        let tolerance = Absolute(all_attempts_per_s * self.check_interval_s / 2.0 + 0.1 * failed_attempts);
        let explanation =
            "the crashed server gets an equal fraction of all requests and retries until its health checks fail";
        claims.add(
            ATTEMPTS_AT_CRASHED_SERVER,
            variant,
            (failed_attempts, "attempts"),
            tolerance,
            explanation,
        );

        let measured_s = self.down_s - self.total_timeout_s();
        let lost_fraction = self.retry_window_s() / measured_s / servers.powi(2);
        let served = (100.0 * (1.0 - lost_fraction), "%");
        let explanation = "a request fails if both attempts reach the crashed server before it is ejected";
        claims.add(SERVED_SERVER_DOWN, variant, served, SERVED_TOLERANCE, explanation);
    }

    /// Adds the predictions for a variant in which each client picks a server itself.
    fn predict_client_side(&self, claims: &mut Predictions, variant: &'static str) {
        let network_time = (2.0 * self.round_trip_ms(), "ms");
        let explanation = "a handshake and a request";
        claims.add(NETWORK_TIME, variant, network_time, TOLERANCE, explanation);

        self.predict_server_crash_without_balancer(claims, variant);

        for (claim, explanation) in [
            (SERVED_SERVER_DOWN, "the retry goes to another server"),
            (SERVED_BALANCER_DOWN, "no request passes through a balancer"),
            (SERVED_IN_SURGE, "the surge is below the servers' total capacity"),
        ] {
            claims.add(claim, variant, (100.0, "%"), SERVED_TOLERANCE, explanation);
        }
    }

    /// Predicts the attempts that reach the crashed server if each client has to discover the crash itself.
    fn predict_server_crash_without_balancer(&self, claims: &mut Predictions, variant: &'static str) {
        let mut predict = |attempts: f64, explanation: &str| {
            claims.add(
                ATTEMPTS_AT_CRASHED_SERVER,
                variant,
                (attempts, "attempts"),
                TOLERANCE,
                explanation,
            );
        };

        let clients = f64::from(self.clients);
        if variant == ROUND_ROBIN {
            predict(
                clients,
                "each client tries the crashed server once and then excludes it",
            );
        } else {
            let picks_per_client = self.requests_per_s * self.down_s / f64::from(self.servers) / clients;
            let chance_of_any_pick = 1.0 - (-picks_per_client).exp();
            predict(
                clients * chance_of_any_pick,
                "each client that picks the crashed server during the outage makes one attempt on it",
            );
        }
    }
}

/// The simulation state.
type Sim = components::LessonSim<CentralOrPeer, RunLog, RequestDetail>;

#[derive(Default)]
struct RunLog {
    /// The time of each attempt that was sent to the first server, which is the one that crashes.
    first_server_attempts: Vec<ScenarioTime>,
}

#[derive(Clone, Copy, Default)]
struct RequestDetail {
    queueing_and_service: Duration,
}

describe_model!(CentralOrPeer, "central-or-peer");

impl LessonModel for CentralOrPeer {
    fn bounds(&self) -> Vec<ParameterBound> {
        let total_capacity = f64::from(self.servers) * self.served_per_s;
        let capacity_after_crash = total_capacity - self.served_per_s;
        let max_requests_per_s = (0.8 * self.balanced_per_s).min(0.8 * capacity_after_crash);
        let max_failed_checks = (self.down_s / self.check_interval_s - 2.0).floor();

        // Bound the number of clients. Each client's turn to use the crashed server must come up at least twice during
        // the outage, and its turns must be at least one timeout apart.
        let per_server = self.requests_per_s / f64::from(self.servers);
        let clients = (2.0 * self.timeout_s * per_server).ceil()..=(self.down_s * per_server / 2.0).floor();

        vec![
            ("requests_per_s", 10.0..=max_requests_per_s),
            ("down_s", 3.0 * self.total_timeout_s()..=30.0),
            ("clients", clients),
            ("failed_checks", 1.0..=max_failed_checks),
            ("exclude_s", self.down_s..=self.down_s + 4.0),
            ("surge_per_s", self.requests_per_s..=0.85 * total_capacity),
            ("surge_s", SURGE_WINDOW_S + 2.0..=60.0),
            // A request through a balancer must be able to complete in time.
            ("latency_ms", 1.0..=(1000.0 * self.timeout_s / 20.0).floor()),
            ("tick_ms", 1.0..=self.latency_ms as f64),
        ]
    }

    fn derived_values(&self) -> Vec<DerivedValue> {
        vec![
            ("surge_at_s", self.surge_at_s()),
            ("surge_ends_s", self.surge_ends_s()),
            ("tries", MAX_ATTEMPTS.into()),
            ("server_crash_at_s", SERVER_CRASH_AT_S),
            ("balancer_crash_at_s", self.balancer_crash_at_s()),
            ("window_s", SURGE_WINDOW_S),
        ]
    }

    fn add_predictions(&self, claims: &mut Predictions) {
        self.predict_central(claims, ONE_BALANCER, 1);
        self.predict_central(claims, TWO_BALANCERS, 2);
        self.predict_client_side(claims, ROUND_ROBIN);
        self.predict_client_side(claims, TWO_CHOICES);
    }

    fn generate_load(&self, seed: u64) -> Vec<RequestArrival> {
        let normal = LoadPhase {
            per_s: self.requests_per_s,
            duration_s: self.surge_at_s(),
        };
        let surge = LoadPhase {
            per_s: self.surge_per_s,
            duration_s: self.surge_s,
        };
        paced_arrivals_with_surge(seed, normal, surge, self.clients)
    }

    fn faults(&self) -> Vec<Fault> {
        let crash = |at_s, name: String| timed_fault(at_s, self.down_s, blackhole(name));
        vec![
            crash(SERVER_CRASH_AT_S, server_name(0)),
            crash(self.balancer_crash_at_s(), balancer_name(0)),
        ]
    }

    fn run(&self, setup: &VariantSetup) -> Result<VariantResults, RunError> {
        let duration_s = self.surge_ends_s() + self.total_timeout_s() + 1.0;
        Sim::deploy(self, setup, self.tick_ms, duration_s, self.latency_ms)
            .hosts(self.servers as usize, server_name, |sim, host, _| sim.server(host))
            // Deploy the balancers in every variant, so that the fault schedule is the same.
            .hosts(2, balancer_name, |sim, host, _| sim.balancer(host))
            .host("clients", Sim::clients)
            .run(Sim::measure, Sim::evidence)
    }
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

    /// Makes one attempt. Returns its queueing and service time, or `None` if it failed.
    async fn attempt(&self, host: &Host, name: &str) -> Option<Duration> {
        if name == server_name(0) {
            self.log().first_server_attempts.push(host.scenario_time());
        }

        let timeout = Duration::from_secs_f64(self.params.timeout_s);
        let reply = get_ok(host, name, WORK_PATH, timeout).await?;
        let nanos = String::from_utf8_lossy(&reply.body).parse().ok()?;
        Some(Duration::from_nanos(nanos))
    }

    async fn server(self: Rc<Self>, host: Host) {
        let queue = FifoQueue::default();
        let work = span_from_secs(1.0 / self.params.served_per_s);
        serve(host, async move |host, path| match path.as_str() {
            WORK_PATH => timing_reply(queue.work(host, work).await),
            _ => HttpResponse::ok(),
        })
        .await;
    }

    /// Forwards requests round-robin to the servers that pass their health checks.
    async fn balancer(self: Rc<Self>, host: Host) {
        let servers = self.params.servers as usize;
        let first_server = 0;
        let picker = Rc::new(ServerPicker::new(BalancingPolicy::RoundRobin, servers, first_server));
        let queue = FifoQueue::default();

        // An unused balancer sends no health checks.
        if self.targets().iter().any(|target| target == host.name()) {
            let check = HealthCheck {
                path: "/health",
                interval: Duration::from_secs_f64(self.params.check_interval_s),
                failures: self.params.failed_checks,
            };
            picker.start_checks(&host, check);
        }

        serve(host, async move |host, _| {
            let spent_here = queue.work(host, span_from_secs(1.0 / self.params.balanced_per_s)).await;
            let server = picker.pick(ANY_CLIENT, &picker.available(host));
            match self.attempt(host, &server_name(server)).await {
                Some(spent) => timing_reply(spent_here + spent),
                None => HttpResponse::from_status(StatusCode::GATEWAY_TIMEOUT),
            }
        })
        .await;
    }

    /// Runs all clients, each with its own view of the targets.
    async fn clients(self: Rc<Self>, host: Host) {
        let targets = self.targets();
        let mut pickers = Vec::new();
        for client in 0..self.params.clients {
            let hash = rng::hash(self.seed, &[client.into()]);
            let first_target = rng::scale_below(hash, targets.len() as u64) as usize;
            pickers.push(ServerPicker::new(
                BalancingPolicy::RoundRobin,
                targets.len(),
                first_target,
            ));
        }

        self.offer(host, async move |sim, host, number| {
            sim.request(host, &targets, &pickers, number).await
        })
        .await;
    }

    /// Sends the request with index `number` from its client, with retries. Returns whether it was served.
    async fn request(&self, host: &Host, targets: &[String], pickers: &[ServerPicker], number: usize) -> bool {
        let client = self.load[number].kind as usize;
        let picker = &pickers[client];
        for _ in 0..MAX_ATTEMPTS {
            let available = picker.available(host);
            let target = if self.variant == TWO_CHOICES {
                picker.pick_of_two(host, &available)
            } else {
                picker.pick(ANY_CLIENT, &available)
            };

            let result = self.attempt(host, &targets[target]).await;
            picker.finish_request(target);
            if let Some(spent) = result {
                self.detail(number).queueing_and_service = spent;
                return true;
            }

            // This also sends the retry to another target, if there is one.
            picker.exclude(target, host.scenario_time() + span_from_secs(self.params.exclude_s));
        }
        false
    }

    fn measure(&self) -> Vec<Measurement> {
        let params = &self.params;
        let requests = self.requests();

        let baseline = requests.offered_in(BASELINE_WINDOW).served();
        let network_times = baseline
            .iter()
            .filter_map(|request| Some(request.latency()? - request.detail.queueing_and_service));

        // The first server is the one that crashes.
        let server_outage = Period::starting_at(SERVER_CRASH_AT_S, params.down_s);
        let failed_attempts = count_in(&self.log().first_server_attempts, server_outage);

        let server_down = requests.offered_in(params.outage_window(SERVER_CRASH_AT_S));
        let balancer_down = requests.offered_in(params.outage_window(params.balancer_crash_at_s()));
        let end_of_surge = requests.offered_in(Period::ending_at(params.surge_ends_s(), SURGE_WINDOW_S));

        vec![
            Measurement::new(NETWORK_TIME, mean_ms(network_times)),
            Measurement::new(ATTEMPTS_AT_CRASHED_SERVER, failed_attempts as f64),
            Measurement::new(SERVED_SERVER_DOWN, server_down.percent_served()),
            Measurement::new(SERVED_BALANCER_DOWN, balancer_down.percent_served()),
            Measurement::new(SERVED_IN_SURGE, end_of_surge.percent_served()),
        ]
    }

    /// Returns the clients' per-second metrics around the server crash.
    fn evidence(&self) -> Vec<EvidenceTable> {
        let header = [
            "second",
            "offered",
            "served in time",
            "to crashed server",
            "median ms",
            "p99 ms",
        ];
        let mut table = EvidenceTable::new("client metrics while one server is down", &header);

        for seconds_after_crash in -2..5 {
            let second = SERVER_CRASH_AT_S + f64::from(seconds_after_crash);
            let period = Period::starting_at(second, 1.0);
            let offered = self.requests().offered_in(period);
            let is_down = (SERVER_CRASH_AT_S..SERVER_CRASH_AT_S + self.params.down_s).contains(&second);
            let failed_attempts = if is_down {
                count_in(&self.log().first_server_attempts, period)
            } else {
                0
            };

            let median = offered.latency_ms(0.5);
            let p99 = offered.latency_ms(0.99);
            table.push_cells(&[
                &second,
                &offered.count(),
                &offered.served().count(),
                &failed_attempts,
                &median,
                &p99,
            ]);
        }
        vec![table]
    }
}

/// The path of a request that makes the server do work.
const WORK_PATH: &str = "/price";

/// Returns a response that reports the time spent upstream, in nanoseconds.
fn timing_reply(spent: Duration) -> HttpResponse {
    HttpResponse {
        status: StatusCode::OK,
        body: spent.as_nanos().to_string().into(),
    }
}
