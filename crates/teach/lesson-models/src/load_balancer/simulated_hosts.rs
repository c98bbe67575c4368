//! The clients, load balancers and servers of the `load-balancer` lesson, and their measurements.

use super::super::components::{
    self, BalancingPolicy, FifoQueue, HealthCheck, ServerPicker, balancer_name, server_name,
};
use super::super::evidence_tables::{EvidenceTable, percent, secs_or_nan};
use super::super::http::{HttpConnection, HttpResponse, get, parse_numbers, serve};
use super::super::predictions::Measurement;
use super::super::simulation_helpers::{Period, span_from_secs, time_from_secs, with_timeout};
use super::{
    CLIENTS_AFFECTED, CLIENTS_REMAPPED, DEEP_CHECK_PATH, ERROR_RATE, ERRORS_UNTIL_EJECTED, FAILING_SERVER,
    FIRST_TIMEOUT, LoadBalancer, MAINTENANCE_S, SENT_TO_SLOW, SERVED_BALANCER_DOWN, SERVED_IN_SURGE, SERVED_WHILE_SLOW,
    SHALLOW_CHECK_PATH, SLOW_AT_S, SLOW_SERVER, WINDOW_S, variant_config,
};
use hyper::StatusCode;
use schism_sim::host::Host;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::Semaphore;

pub(super) type Sim = components::LessonSim<LoadBalancer, (), RoutingOutcome>;

/// The routing outcome of a request.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct RoutingOutcome {
    /// The server that the load balancer picked.
    server: Option<usize>,
    /// Whether the server responded with an error.
    is_error: bool,
}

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

fn is_during(host: &Host, from_s: f64, for_s: f64) -> bool {
    Period::starting_at(from_s, for_s).contains(host.scenario_time())
}

impl Sim {
    /// Runs a server with a fixed number of workers behind one queue.
    pub(super) async fn server(self: Rc<Self>, host: Host, index: usize) {
        let workers = Rc::new(Semaphore::new(self.params.workers as usize));
        serve(host, async move |host, path| {
            // A failing server still passes the shallow health check, but not the deep one.
            if path == SHALLOW_CHECK_PATH {
                return HttpResponse::ok();
            }

            if index == FAILING_SERVER && is_during(host, self.params.fails_at_s(), self.params.failing_s) {
                host.sleep(Duration::from_secs_f64(self.params.fails_in_s)).await;
                return HttpResponse::from_status(StatusCode::INTERNAL_SERVER_ERROR);
            }

            if path == DEEP_CHECK_PATH {
                return HttpResponse::ok();
            }

            // Spawn a task, so that the work is done even if the client stops waiting.
            let work = host.spawn(self.clone().work(host.clone(), index, workers.clone()));
            match work.await {
                Ok(()) => HttpResponse::ok(),
                Err(_) => HttpResponse::from_status(StatusCode::INTERNAL_SERVER_ERROR),
            }
        })
        .await;
    }

    async fn work(self: Rc<Self>, host: Host, index: usize, workers: Rc<Semaphore>) {
        let _permit = workers.acquire().await;

        let is_slow = index == SLOW_SERVER && is_during(&host, SLOW_AT_S, self.params.slow_s);
        let factor = if is_slow { self.params.slow_factor } else { 1.0 };
        let tls_s = if variant_config(self.variant).tls_at_servers {
            self.params.tls_s
        } else {
            0.0
        };
        host.sleep(Duration::from_secs_f64(factor * self.params.work_s + tls_s))
            .await;
    }

    /// Returns the servers that pass their health checks and are not in maintenance.
    ///
    /// If no server passes, this returns every server that is not in maintenance. In that case, the fault is more
    /// likely to be in the load balancer's own connectivity than in all of the servers.
    fn candidates(&self, host: &Host, picker: &ServerPicker) -> Vec<usize> {
        let mut present = self.params.servers as usize;
        if is_during(host, self.params.leaves_at_s(), MAINTENANCE_S) {
            present -= 1;
        }

        let passed: Vec<usize> = picker
            .available(host)
            .into_iter()
            .filter(|server| *server < present)
            .collect();
        if passed.is_empty() {
            (0..present).collect()
        } else {
            passed
        }
    }

    /// Runs a load balancer. For each request, it spends CPU time, picks a server, and relays the server's response.
    /// Request paths have the form `/number/client`.
    pub(super) async fn balancer(self: Rc<Self>, host: Host) {
        let config = variant_config(self.variant);
        let queue = FifoQueue::default();
        let first_server = 0;
        let picker = Rc::new(ServerPicker::new(
            config.policy,
            self.params.servers as usize,
            first_server,
        ));

        let check_path = if config.has_deep_checks {
            DEEP_CHECK_PATH
        } else {
            SHALLOW_CHECK_PATH
        };
        picker.start_checks(
            &host,
            HealthCheck {
                path: check_path,
                interval: Duration::from_secs_f64(self.params.check_interval_s),
                failures: self.params.failed_checks,
            },
        );

        serve(host, async move |host, path| {
            let [number, client] = parse_numbers(&path);
            queue
                .work(host, span_from_secs(self.params.balancer_work_s(&config)))
                .await;

            let picked = picker.pick(client as u32, &self.candidates(host, &picker));
            let _in_flight = InFlight {
                picker: &picker,
                server: picked,
            };
            self.detail(number as usize).server = Some(picked);

            let timeout = Duration::from_secs_f64(self.params.timeout_s);
            let response = with_timeout(timeout, get(host, &server_name(picked), "/work")).await;
            match response {
                Some(Ok(response)) => response,
                Some(Err(_)) | None => HttpResponse::from_status(StatusCode::GATEWAY_TIMEOUT),
            }
        })
        .await;
    }

    pub(super) async fn clients(self: Rc<Self>, host: Host) {
        let balancers = ServerPicker::new(BalancingPolicy::RoundRobin, variant_config(self.variant).balancers, 0);
        self.offer(host, async move |sim, host, number| {
            let path = format!("/{number}/{}", sim.load[number].kind);
            let timeout = Duration::from_secs_f64(sim.params.timeout_s);
            let reply = with_timeout(timeout, sim.request(host, &balancers, &path))
                .await
                .flatten();

            let status = reply.map(|reply| reply.status);
            sim.detail(number).is_error = status == Some(StatusCode::INTERNAL_SERVER_ERROR);
            status == Some(StatusCode::OK)
        })
        .await;
    }

    /// Sends a request to the next load balancer. A load balancer that does not accept the connection in time is
    /// excluded for the length of an outage.
    async fn request(&self, host: &Host, balancers: &ServerPicker, path: &str) -> Option<HttpResponse> {
        for _ in 0..variant_config(self.variant).balancers {
            let chosen = balancers.pick(0, &balancers.available(host));
            let name = balancer_name(chosen);
            let timeout = Duration::from_secs_f64(self.params.connect_s);
            match with_timeout(timeout, HttpConnection::open(host, &name)).await {
                Some(Ok(mut connection)) => return connection.get(path).await.ok(),
                _ => balancers.exclude(chosen, host.scenario_time() + span_from_secs(self.params.down_s)),
            }
        }
        None
    }

    /// Measures each incident in its own window: the slow and the failing server, the balancer's crash and the surge.
    pub(super) fn measure(&self) -> Vec<Measurement> {
        let params = &self.params;
        let requests = self.requests();

        let slow = requests.offered_in(params.slow_window());
        let sent_to_slow = slow.percent(|request| request.detail.server == Some(SLOW_SERVER));
        // A request's kind is its client.
        let affected: BTreeSet<u32> = slow.unserved().iter().map(|request| request.kind).collect();

        let failing = requests.offered_in(params.failing_window(&variant_config(self.variant)));
        let incident_ends_s = params.fails_at_s() + params.failing_s + params.timeout_s;
        let incident = requests.offered_in(Period::new(params.fails_at_s(), incident_ends_s));
        let errors = incident.filter(|request| request.detail.is_error).count();

        let balancer_down = requests.offered_in(params.down_window());

        let surge = requests.offered_in(Period::new(params.surge_at_s(), params.surge_ends_s()));
        let first_timeout = surge.unserved().iter().filter_map(|request| request.ended).min();
        let until_timeout = first_timeout.map(|ended| ended - time_from_secs(params.surge_at_s()));
        let end_of_surge = surge.offered_in(Period::ending_at(params.surge_ends_s(), WINDOW_S));

        vec![
            Measurement::new(SENT_TO_SLOW, sent_to_slow),
            Measurement::new(SERVED_WHILE_SLOW, slow.percent_served()),
            Measurement::new(CLIENTS_AFFECTED, percent(affected.len(), params.clients as usize)),
            Measurement::new(ERROR_RATE, failing.percent(|request| request.detail.is_error)),
            Measurement::new(ERRORS_UNTIL_EJECTED, errors as f64),
            Measurement::new(CLIENTS_REMAPPED, self.percent_remapped()),
            Measurement::new(SERVED_BALANCER_DOWN, balancer_down.percent_served()),
            Measurement::new(FIRST_TIMEOUT, secs_or_nan(until_timeout)),
            Measurement::new(SERVED_IN_SURGE, end_of_surge.percent_served()),
        ]
    }

    /// Returns the percentage of clients whose server changes when a server is removed.
    fn percent_remapped(&self) -> f64 {
        let params = &self.params;
        let served = self.requests().served();
        let recovered_s = params.fails_at_s() + params.failing_s + params.health_checks_s();
        let before = served.offered_in(Period::new(recovered_s, params.leaves_at_s()));
        let after = served.offered_in(Period::starting_at(params.leaves_at_s(), MAINTENANCE_S));

        let has_moved = |client| {
            let last = before.iter().rfind(|request| request.kind == client)?;
            let next = after.iter().find(|request| request.kind == client)?;
            Some(last.detail.server != next.detail.server)
        };
        let moves: Vec<bool> = (0..params.clients).filter_map(has_moved).collect();
        percent(moves.iter().filter(|has_moved| **has_moved).count(), moves.len())
    }

    /// Builds a per-server table from the load balancer's log while one server is slow.
    pub(super) fn evidence(&self) -> Vec<EvidenceTable> {
        let window = self.params.slow_window();
        let header = [
            "server",
            "checks",
            "requests",
            "served in time",
            "client timeouts",
            "median ms",
        ];
        let mut table = EvidenceTable::new(
            format!(
                "load balancer log, seconds {:.0} to {:.0}",
                window.from_s, window.until_s
            ),
            &header,
        );

        for index in self.params.all_servers() {
            let sent = self
                .requests()
                .offered_in(window)
                .filter(|request| request.detail.server == Some(index));
            let served = sent.served().count();
            let unserved = sent.unserved().count();
            table.push_cells(&[
                &server_name(index),
                &"passed",
                &sent.count(),
                &served,
                &unserved,
                &sent.latency_ms(0.5),
            ]);
        }
        vec![table]
    }
}
