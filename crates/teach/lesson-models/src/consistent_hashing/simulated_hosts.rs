//! The users, the load balancer and the servers of the `consistent-hashing` lesson, and their measurements.

use super::server_assignment::{ServerAssignment, address_hash};
use super::{
    AFTER_REMOVAL, BEFORE_REMOVAL, ConsistentHashing, LOGGED_OUT, LOGGED_OUT_NEEDLESSLY, LOGIN, MODULO, REMOVED_SERVER,
    WORK_S,
};
use crate::components::{self, balancer_name, server_name};
use crate::evidence_tables::EvidenceTable;
use crate::http::{HttpResponse, get, parse_numbers, serve};
use crate::predictions::Measurement;
use crate::request_tracing;
use crate::simulation_helpers::{span_from_secs, time_from_secs};
use hyper::StatusCode;
use schism_sim::host::Host;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

/// The lesson's simulation state. The detail of a request is the server on which its user logs in.
pub(super) type Sim = components::LessonSim<ConsistentHashing, (), usize>;

impl Sim {
    /// Returns the variant's assignment of users to `servers`.
    fn assignment(&self, servers: &[usize]) -> ServerAssignment {
        match self.variant {
            MODULO => ServerAssignment::Modulo(servers.to_vec()),
            _ => ServerAssignment::new_ring(self.seed, servers, self.params.points_per_server),
        }
    }

    fn all_servers(&self) -> Vec<usize> {
        (0..self.params.servers as usize).collect()
    }

    /// Runs a server, which serves only the users who have logged in on it. The path of a request is its user and its
    /// round.
    pub(super) async fn server(self: Rc<Self>, host: Host, _index: usize) {
        let sessions = RefCell::new(BTreeSet::new());
        serve(host, async move |host, path| {
            let [user, round] = parse_numbers(&path);
            host.sleep(span_from_secs(WORK_S)).await;

            if round == u64::from(LOGIN) {
                sessions.borrow_mut().insert(user);
            }
            if sessions.borrow().contains(&user) {
                HttpResponse::ok()
            } else {
                HttpResponse::from_status(StatusCode::UNAUTHORIZED)
            }
        })
        .await;
    }

    /// Runs the load balancer, which picks a server from the user's address and remembers nothing about the user.
    pub(super) async fn balancer(self: Rc<Self>, host: Host) {
        let mut servers = self.all_servers();
        let before_removal = self.assignment(&servers);
        servers.remove(REMOVED_SERVER);
        let after_removal = self.assignment(&servers);

        serve(host, async move |host, path| {
            let is_removed = host.scenario_time() >= time_from_secs(self.params.removed_at_s());
            let assignment = if is_removed { &after_removal } else { &before_removal };
            let [user] = parse_numbers(&path);
            let server = assignment.server_for(address_hash(self.seed, user));

            let response = get(host, &server_name(server), &path).await;
            response.unwrap_or_else(|_| HttpResponse::from_status(StatusCode::BAD_GATEWAY))
        })
        .await;
    }

    pub(super) async fn clients(self: Rc<Self>, host: Host) {
        let at_login = self.assignment(&self.all_servers());
        self.offer(host, async move |sim, host, number| {
            let user = number as u64 % u64::from(sim.params.users);
            let round = sim.load[number].kind;

            // Only the pictures and the measurements use this. The request does not name a server.
            let login_server = at_login.server_for(address_hash(sim.seed, user));
            *sim.detail(number) = login_server;
            request_tracing::set_class(&format!("server {}'s users", login_server + 1));

            let response = get(host, &balancer_name(0), &format!("/{user}/{round}")).await;
            response.is_ok_and(|response| response.status == StatusCode::OK)
        })
        .await;
    }

    pub(super) fn measure(&self) -> Vec<Measurement> {
        // Each user sends exactly one of these requests.
        let requests = self.requests().filter(|request| request.kind == AFTER_REMOVAL);
        let needless_percent = requests.percent(|request| !request.ok && request.detail != REMOVED_SERVER);

        vec![
            Measurement::new(LOGGED_OUT, requests.percent(|request| !request.ok)),
            Measurement::new(LOGGED_OUT_NEEDLESSLY, needless_percent),
        ]
    }

    /// Builds a table of each server's users before the removal.
    pub(super) fn evidence(&self) -> Vec<EvidenceTable> {
        let mut table = EvidenceTable::new("users before the removal", &["server", "sessions", "logged out"]);

        let requests = self.requests().filter(|request| request.kind == BEFORE_REMOVAL);
        for server in self.all_servers() {
            let own = requests.filter(|request| request.detail == server);
            table.push_cells(&[&server_name(server), &own.count(), &own.unserved().count()]);
        }
        vec![table]
    }
}
