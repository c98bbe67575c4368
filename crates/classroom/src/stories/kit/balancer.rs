//! Server selection and health checks.

use super::super::http::get_ok;
use super::super::world::sleep_until;
use schism::host::Host;
use schism::rng;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

/// Points of each server on the ring of consistent hashing.
const POINTS: u64 = 100;
/// What keeps the hashes of addresses and of the ring's points apart.
const OF_ADDRESS: u64 = 1;
const OF_POINT: u64 = 2;

/// A way to pick a server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Policy {
    /// One after the other.
    RoundRobin,
    /// The one that the balancer waits for fewest answers of; of several, one after the other.
    LeastConnections,
    /// The hash of the client's address, modulo the number of servers.
    IpHash,
    /// The next server on a ring from the hash of the client's address on.
    ConsistentHash,
}

impl Policy {
    /// The server for a client by its address alone; `None` for a policy that does not go by it. `open` must not be
    /// empty.
    pub(crate) fn by_address(self, client: u32, open: &[usize]) -> Option<usize> {
        let address = rng::hash(OF_ADDRESS, &[u64::from(client)]);
        match self {
            Policy::RoundRobin | Policy::LeastConnections => None,
            Policy::IpHash => Some(open[(address % open.len() as u64) as usize]),
            Policy::ConsistentHash => {
                let points = open.iter().flat_map(|server| {
                    (0..POINTS).map(|point| (rng::hash(OF_POINT, &[*server as u64, point]), *server))
                });
                // How far it is from the address to the point, once around if need be.
                points.min_by_key(|(point, _)| point.wrapping_sub(address)).map(|(_, server)| server)
            }
        }
    }
}

/// The host name of the server with this index.
pub(crate) fn server_name(index: usize) -> String {
    format!("server-{}", index + 1)
}

/// The host name of the balancer with this index.
pub(crate) fn balancer_name(index: usize) -> String {
    format!("balancer-{}", index + 1)
}

/// A periodic request that decides whether a server is used.
#[derive(Clone, Copy)]
pub(crate) struct HealthCheck {
    pub path: &'static str,
    /// The time between two checks, which is also their timeout.
    pub interval_s: f64,
    /// The number of consecutive failures after which the server is excluded.
    pub failures: u32,
}

/// A balancer's or a client's view of the servers that it chooses from.
pub(crate) struct Picker {
    policy: Policy,
    /// The server whose turn it is.
    next: Cell<usize>,
    in_flight: Vec<Cell<u32>>,
    excluded_until_ns: Vec<Cell<u64>>,
}

impl Picker {
    /// A picker whose first turn is that of the server `first`.
    pub(crate) fn new(policy: Policy, servers: usize, first: usize) -> Picker {
        let (in_flight, excluded_until_ns) = (vec![Cell::new(0); servers], vec![Cell::new(0); servers]);
        Picker { policy, next: Cell::new(first), in_flight, excluded_until_ns }
    }

    /// The servers that are not excluded now.
    pub(crate) fn available(&self, host: &Host) -> Vec<usize> {
        (0..self.in_flight.len()).filter(|server| self.excluded_until_ns[*server].get() <= host.now_ns()).collect()
    }

    pub(crate) fn exclude(&self, server: usize, until_ns: u64) {
        self.excluded_until_ns[server].set(until_ns);
    }

    /// Picks one of `open` for a client; the request is in flight until [`Picker::done`]. If `open` is empty, a policy
    /// that does not hash picks the server whose turn it is.
    pub(crate) fn pick(&self, client: u32, open: &[usize]) -> usize {
        let load =
            |server: &usize| if self.policy == Policy::LeastConnections { self.in_flight[*server].get() } else { 0 };
        let picked = self.policy.by_address(client, open).or_else(|| self.in_turn(open).min_by_key(load));
        self.start(picked.unwrap_or(self.next.get()))
    }

    /// The server whose turn it is, regardless of policy and exclusions.
    pub(crate) fn next(&self) -> usize {
        self.start(self.next.get())
    }

    /// Draws two of `open`, and picks the one with fewer requests in flight (the power of two choices).
    pub(crate) fn pick_of_two(&self, host: &Host, open: &[usize]) -> usize {
        if open.len() < 2 {
            return self.pick(0, open);
        }
        let open: Vec<usize> = self.in_turn(open).collect();
        let first = host.random_below(open.len() as u64) as usize;
        let second = (first + 1 + host.random_below(open.len() as u64 - 1) as usize) % open.len();
        self.start(std::cmp::min_by_key(open[first], open[second], |server| self.in_flight[*server].get()))
    }

    fn in_turn(&self, open: &[usize]) -> impl Iterator<Item = usize> {
        let (next, count) = (self.next.get(), self.in_flight.len());
        (0..count).map(move |turn| (next + turn) % count).filter(|server| open.contains(server))
    }

    fn start(&self, server: usize) -> usize {
        self.next.set((server + 1) % self.in_flight.len());
        self.in_flight[server].update(|requests| requests + 1);
        server
    }

    /// Records that a request to a server was answered or abandoned.
    pub(crate) fn done(&self, server: usize) {
        self.in_flight[server].update(|requests| requests - 1);
    }

    /// Checks every server until the run ends, each from a random instant of the first interval on.
    pub(crate) fn start_checks(self: &Rc<Self>, host: &Host, check: HealthCheck) {
        for server in 0..self.in_flight.len() {
            host.spawn(self.clone().check(host.clone(), server, check));
        }
    }

    async fn check(self: Rc<Self>, host: Host, server: usize, check: HealthCheck) {
        let interval_ns = Duration::from_secs_f64(check.interval_s).as_nanos() as u64;
        let mut next_ns = host.random_below(interval_ns);
        let mut failures = 0;
        loop {
            sleep_until(&host, next_ns).await;
            next_ns += interval_ns;
            let reply = get_ok(&host, &server_name(server), check.path, check.interval_s).await;
            failures = if reply.is_some() { 0 } else { failures + 1 };
            self.exclude(server, if failures >= check.failures { u64::MAX } else { 0 });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: [usize; 4] = [0, 1, 2, 3];

    #[test]
    fn round_robin_goes_round_and_leaves_out_who_is_not_open() {
        let picker = Picker::new(Policy::RoundRobin, 4, 0);
        let picked: Vec<_> = (0..5).map(|client| picker.pick(client, &ALL)).collect();
        assert_eq!(picked, [0, 1, 2, 3, 0]);
        assert_eq!([0, 1, 2].map(|client| picker.pick(client, &[0, 2])), [2, 0, 2]);
    }

    #[test]
    fn least_connections_goes_where_fewest_answers_are_waited_for() {
        let picker = Picker::new(Policy::LeastConnections, 4, 0);
        let picked: Vec<_> = (0..8).map(|client| picker.pick(client, &ALL)).collect();
        assert_eq!(picked, [ALL, ALL].concat());
        picker.done(2);
        picker.done(2);
        assert_eq!([8, 9].map(|client| picker.pick(client, &ALL)), [2, 2]);
    }

    #[test]
    fn when_a_server_leaves_one_hash_moves_nearly_all_and_the_other_only_its_own() {
        let moved = |policy: Policy| {
            let stays =
                (0..1000).filter(|client| policy.by_address(*client, &ALL) == policy.by_address(*client, &ALL[..3]));
            1000 - stays.count()
        };
        assert!((700..800).contains(&moved(Policy::IpHash)), "{}", moved(Policy::IpHash));
        let own = (0..1000).filter(|client| Policy::ConsistentHash.by_address(*client, &ALL) == Some(3)).count();
        assert_eq!(moved(Policy::ConsistentHash), own);
        assert!((200..300).contains(&own), "{own}");
    }
}
