//! Server selection and health checks.

use super::super::http::get_ok;
use super::super::simulation_helpers::{random_delay, sleep_until};
use schism_sim::host::Host;
use schism_trace::time::ScenarioTime;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

/// A load-balancing policy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BalancingPolicy {
    /// Each server in turn.
    RoundRobin,
    /// The server with the fewest requests in flight. Ties are broken round-robin.
    LeastConnections,
}

/// Returns the host name of the server with the given index.
pub(crate) fn server_name(index: usize) -> String {
    format!("server-{}", index + 1)
}

/// Returns the host name of the load balancer with the given index.
pub(crate) fn balancer_name(index: usize) -> String {
    format!("balancer-{}", index + 1)
}

/// Configuration for the periodic probe that excludes unhealthy servers.
#[derive(Clone, Copy)]
pub(crate) struct HealthCheck {
    pub path: &'static str,
    /// The time between two checks, which is also their timeout.
    pub interval: Duration,
    /// The number of consecutive failures after which the server is excluded.
    pub failures: u32,
}

/// The server selection state of a load balancer or a client.
pub(crate) struct ServerPicker {
    policy: BalancingPolicy,
    /// The next server in round-robin order.
    next: Cell<usize>,
    in_flight: Vec<Cell<u32>>,
    excluded_until: Vec<Cell<ScenarioTime>>,
}

impl ServerPicker {
    /// Creates a picker whose round-robin order starts at `first`.
    pub(crate) fn new(policy: BalancingPolicy, servers: usize, first: usize) -> ServerPicker {
        ServerPicker {
            policy,
            next: Cell::new(first),
            in_flight: vec![Cell::new(0); servers],
            excluded_until: vec![Cell::new(ScenarioTime::ZERO); servers],
        }
    }

    /// Returns the servers that are not currently excluded.
    pub(crate) fn available(&self, host: &Host) -> Vec<usize> {
        (0..self.in_flight.len())
            .filter(|server| self.excluded_until[*server].get() <= host.scenario_time())
            .collect()
    }

    pub(crate) fn exclude(&self, server: usize, until: ScenarioTime) {
        self.excluded_until[server].set(until);
    }

    /// Picks one of `candidates`, or the next server in round-robin order if there are none. The request counts as in
    /// flight until [`ServerPicker::finish_request`].
    pub(crate) fn pick(&self, candidates: &[usize]) -> usize {
        let picked = match self.policy {
            BalancingPolicy::RoundRobin => self.round_robin_order(candidates).next(),
            BalancingPolicy::LeastConnections => self
                .round_robin_order(candidates)
                .min_by_key(|server| self.in_flight[*server].get()),
        };
        self.start(picked.unwrap_or(self.next.get()))
    }

    /// Picks the next server in round-robin order, regardless of policy and exclusions.
    pub(crate) fn next(&self) -> usize {
        self.start(self.next.get())
    }

    fn round_robin_order(&self, candidates: &[usize]) -> impl Iterator<Item = usize> {
        let next = self.next.get();
        let count = self.in_flight.len();
        (0..count)
            .map(move |turn| (next + turn) % count)
            .filter(|server| candidates.contains(server))
    }

    fn start(&self, server: usize) -> usize {
        self.next.set((server + 1) % self.in_flight.len());
        self.in_flight[server].update(|requests| requests + 1);
        server
    }

    /// Records that a request to `server` has completed or was abandoned.
    pub(crate) fn finish_request(&self, server: usize) {
        self.in_flight[server].update(|requests| requests - 1);
    }

    /// Runs health checks on every server until the run ends. Each server's first check occurs at a random time within
    /// the first interval.
    pub(crate) fn start_checks(self: &Rc<Self>, host: &Host, check: HealthCheck) {
        for server in 0..self.in_flight.len() {
            host.spawn(self.clone().check(host.clone(), server, check));
        }
    }

    async fn check(self: Rc<Self>, host: Host, server: usize, check: HealthCheck) {
        let mut next_check = ScenarioTime::ZERO + random_delay(&host, check.interval);
        let mut failures = 0;

        loop {
            sleep_until(&host, next_check).await;
            next_check += check.interval;

            let reply = get_ok(&host, &server_name(server), check.path, check.interval).await;
            failures = if reply.is_some() { 0 } else { failures + 1 };
            let excluded_until = if failures >= check.failures {
                ScenarioTime::NEVER
            } else {
                ScenarioTime::ZERO
            };
            self.exclude(server, excluded_until);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: [usize; 4] = [0, 1, 2, 3];

    #[test]
    fn round_robin_cycles_and_skips_unavailable_servers() {
        let picker = ServerPicker::new(BalancingPolicy::RoundRobin, 4, 0);
        let picked: Vec<_> = (0..5).map(|_| picker.pick(&ALL)).collect();
        assert_eq!(picked, [0, 1, 2, 3, 0]);
        assert_eq!([0, 1, 2].map(|_| picker.pick(&[0, 2])), [2, 0, 2]);
    }

    #[test]
    fn least_connections_picks_fewest_in_flight() {
        let picker = ServerPicker::new(BalancingPolicy::LeastConnections, 4, 0);
        let picked: Vec<_> = (0..8).map(|_| picker.pick(&ALL)).collect();
        assert_eq!(picked, [ALL, ALL].concat());

        picker.finish_request(2);
        picker.finish_request(2);
        assert_eq!([8, 9].map(|_| picker.pick(&ALL)), [2, 2]);
    }
}
