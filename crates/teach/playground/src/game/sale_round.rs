//! The state of a round: one sale, its customers, and the teacher's faults.

use super::Store;
use super::players::{EAST, Player, PlayerInput, Players, WEST};
use super::purchase_ledger::{PurchaseLedger, PurchaseOutcome, PurchaseOutcomes, SeatRequest};
use super::server_states::Server;
use schism_checks::history::Operation;
use schism_scenario::{Scenario, find_built_in};
use schism_trace::kv::Key;
use schism_trace::rng;
use schism_trace::time::{DurationExt, ScenarioTime};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The minimum and maximum time for which a seat is on sale, in milliseconds.
const MIN_SEAT_SALE_MS: u64 = 1000;
const MAX_SEAT_SALE_MS: u64 = 4000;
/// The target number of seats per round.
const TARGET_SEATS: u64 = 15;
const SEATS_PER_ROW: u64 = 6;
const FIRST_ROW: u64 = 14;
/// The maximum number of times per round that the teacher can toggle a fault.
const MAX_TOGGLES: u32 = 100;
/// More entries than a sale appends. The picture cannot show the sales that a server receives in a snapshot.
const SNAPSHOT_ENTRIES: u64 = 100_000;

/// The reason why a round cannot start, as shown to the teacher.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The previous round has not been discarded.
    #[error("A round is already in progress.")]
    InProgress,
    /// A site has no customers.
    #[error("There are no players in the {site} yet. Wait for players to join, or add bots.")]
    NoPlayers {
        /// The name of the site.
        site: String,
    },
}

/// A component that the teacher can break.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum BreakableComponent {
    /// The link between the data centres.
    Cable,
    /// The server with this name.
    Server(String),
}

/// The severity of the faults in a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) enum FaultSeverity {
    /// No faults.
    None,
    /// Servers crashed, but a majority stayed connected.
    Crashed,
    /// The sites were partitioned, and one side had a majority.
    Partitioned,
    /// No connected majority existed.
    NoMajority,
}

/// A sale, in progress or finished.
pub struct Round {
    /// The store of the live sale.
    pub(crate) store: Store,
    /// The scenario being run.
    pub(crate) scenario: Scenario,
    /// The number of the round within the game, also used as the seed.
    pub(crate) number: u64,
    /// The players, indexed by client.
    pub customers: Vec<Player>,
    /// The current status of each server.
    pub servers: Vec<Server>,
    /// The components that the teacher has currently broken.
    pub(crate) broken: BTreeSet<BreakableComponent>,
    /// The highest severity reached so far.
    pub(crate) max_severity: FaultSeverity,
    /// The outcome of each purchase.
    pub(crate) outcomes: PurchaseOutcomes,
    /// The ledgers of the finished runs: the live sale, and then its replay.
    pub(crate) ledgers: Vec<PurchaseLedger>,
    /// Whether the sale has ended.
    pub(crate) is_closed: bool,
    /// The current simulated time.
    now: ScenarioTime,
    toggles: u32,
    /// The purchases that have been passed to the run, by their operation ID.
    pub(crate) orders: BTreeMap<u64, SeatRequest>,
    /// The purchases that have not been passed to the run yet.
    pending_orders: Vec<SeatRequest>,
}

/// Returns a name such as `14C`.
fn format_seat(seat: u64) -> String {
    let row = FIRST_ROW + seat / SEATS_PER_ROW;
    let letter = char::from(b'A' + (seat % SEATS_PER_ROW) as u8);
    format!("{row}{letter}")
}

/// Returns the scenario of a sale without faults. `customers` must be ordered by side.
fn sale_scenario(customers: &[Player], number: u64, length: Duration) -> Result<Scenario, StartError> {
    let mut scenario = find_built_in("seat-14c")
        .expect("the scenario is embedded")
        .prefer_fast();

    for (side, site) in scenario.settings.sites.iter_mut().enumerate() {
        site.clients = customers.iter().filter(|player| player.side == side).count() as u16;
        if site.clients == 0 {
            return Err(StartError::NoPlayers {
                site: site.name.clone(),
            });
        }
    }
    scenario.settings.names.clients = customers.iter().map(|player| player.name.clone()).collect();

    // Seats go on sale one after another, each for `seat_ms`.
    let start_ms = scenario.workload.start_ms;
    let length_ms = length.whole_millis();
    let seat_ms = (length_ms / TARGET_SEATS).clamp(MIN_SEAT_SALE_MS, MAX_SEAT_SALE_MS);
    let seats = ((length_ms - start_ms) / seat_ms).max(1);
    scenario.settings.timing.duration_ms = start_ms + seats * seat_ms;
    scenario.workload.keys = seats as u32;
    scenario.settings.names.keys = (0..seats).map(format_seat).collect();

    // The scenario's latencies are exaggerated for animation. A phone should get its response within 100 ms.
    scenario.settings.latency.local_ms = 3;
    scenario.settings.latency.wan_ms = 15;

    // A player who gets no response should be able to request the next seat.
    scenario.settings.timing.attempt_timeout_ms = 400;
    scenario.settings.timing.operation_timeout_ms = 2500;

    scenario.settings.snapshot_entries = Some(SNAPSHOT_ENTRIES);

    scenario.settings.name = format!("class-{number}");
    scenario.settings.title = format!("A class buys {seats} seats");
    scenario.settings.description.clear();
    scenario.workload.script.clear();
    scenario.faults.clear();
    scenario.settings.expect.clear();
    Ok(scenario)
}

impl Round {
    /// Creates a sale of `length` for `players`.
    ///
    /// # Errors
    /// Returns an error if a site has no players.
    pub(crate) fn new(players: &Players, store: Store, number: u64, length: Duration) -> Result<Round, StartError> {
        let mut customers: Vec<Player> = players.iter().cloned().collect();
        customers.sort_by_key(|player| player.side);
        let scenario = sale_scenario(&customers, number, length)?;

        let topology = scenario.settings.topology();
        let server = |node| {
            let side = topology.site_index(node).expect("every node belongs to a site");
            Server::new(node, topology.host_name(node), side)
        };

        Ok(Round {
            servers: topology.node_ids().map(server).collect(),
            store,
            scenario,
            number,
            customers,
            broken: BTreeSet::new(),
            max_severity: FaultSeverity::None,
            outcomes: PurchaseOutcomes::new(),
            ledgers: Vec::new(),
            is_closed: false,
            now: ScenarioTime::ZERO,
            toggles: 0,
            orders: BTreeMap::new(),
            pending_orders: Vec::new(),
        })
    }

    /// Returns the index of the seat that is on sale, if any.
    pub(crate) fn seat_on_sale(&self) -> Option<u32> {
        let start = self.scenario.workload.start();
        if self.is_closed || self.now < start {
            return None;
        }

        let elapsed = self.now - start;
        Some((elapsed.as_millis() / self.time_per_seat().as_millis()) as u32)
    }

    /// Returns the remaining time of the sale, in seconds.
    pub(crate) fn remaining_s(&self) -> u64 {
        if self.is_closed {
            0
        } else {
            let remaining = self.scenario.settings.timing.end() - self.now;
            remaining.whole_millis().div_ceil(1000)
        }
    }

    /// Returns the name of a seat.
    pub(crate) fn seat_name(&self, seat: u32) -> &str {
        &self.scenario.settings.names.keys[seat as usize]
    }

    pub(crate) fn customer_name(&self, client: u32) -> &str {
        &self.customers[client as usize].name
    }

    /// Returns the outcome of a client's request for a seat, if there was one.
    pub(crate) fn outcome(&self, seat: u32, client: u32) -> Option<PurchaseOutcome> {
        self.outcomes.get(&SeatRequest { seat, client }).copied()
    }

    /// Returns the seat for which `client` is waiting for a response.
    pub(crate) fn pending_seat(&self, client: u32) -> Option<u32> {
        self.outcomes
            .iter()
            .find(|(request, outcome)| request.client == client && **outcome == PurchaseOutcome::Pending)
            .map(|(request, _)| request.seat)
    }

    /// Returns the client index of a player.
    pub(crate) fn client_index(&self, player: u32) -> Option<u32> {
        self.customers
            .iter()
            .position(|customer| customer.id == player)
            .map(|client| client as u32)
    }

    /// Requests the seat named `seat` for `player`. Does nothing if that seat is no longer on sale.
    pub(crate) fn buy_named_seat(&mut self, player: u32, seat: &str) {
        if self
            .seat_on_sale()
            .is_some_and(|on_sale| self.seat_name(on_sale) == seat)
        {
            self.buy_current_seat(player);
        }
    }

    /// Requests the seat on sale for `player`. A player can have one pending request, and can request each seat once.
    pub fn buy_current_seat(&mut self, player: u32) {
        let Some(seat) = self.seat_on_sale() else { return };
        let Some(client) = self.client_index(player) else {
            return;
        };
        if self.pending_seat(client).is_some() || self.outcome(seat, client).is_some() {
            return;
        }

        let request = SeatRequest { seat, client };
        self.outcomes.insert(request, PurchaseOutcome::Pending);
        self.pending_orders.push(request);
    }

    /// Breaks `component`, or repairs it if it is broken.
    pub fn toggle(&mut self, component: BreakableComponent) {
        let exists = match &component {
            BreakableComponent::Cable => true,
            BreakableComponent::Server(name) => self.servers.iter().any(|server| server.name == *name),
        };
        if !exists || self.is_closed || self.toggles >= MAX_TOGGLES {
            return;
        }

        self.toggles += 1;
        let was_broken = self.broken.remove(&component);
        if !was_broken {
            self.broken.insert(component);
        }
        self.max_severity = self.max_severity.max(self.current_severity());
    }

    pub(crate) fn is_partitioned(&self) -> bool {
        self.broken.contains(&BreakableComponent::Cable)
    }

    /// Returns the number of running servers that the customers of `side` can reach.
    pub(crate) fn reachable_servers(&self, side: usize) -> usize {
        self.servers
            .iter()
            .filter(|server| server.side == side || !self.is_partitioned())
            .filter(|server| !self.broken.contains(&BreakableComponent::Server(server.name.clone())))
            .count()
    }

    pub(crate) fn reaches_majority(&self, side: usize) -> bool {
        self.reachable_servers(side) * 2 > self.servers.len()
    }

    fn current_severity(&self) -> FaultSeverity {
        if self.broken.is_empty() {
            return FaultSeverity::None;
        }

        if !self.reaches_majority(WEST) && !self.reaches_majority(EAST) {
            FaultSeverity::NoMajority
        } else if self.is_partitioned() {
            FaultSeverity::Partitioned
        } else {
            FaultSeverity::Crashed
        }
    }

    /// Ends the sale and repairs all components.
    pub(crate) fn close(&mut self) {
        self.is_closed = true;
        self.broken.clear();
    }

    /// Advances the round to `now` and returns the client and seat of each new purchase.
    pub(crate) fn step(&mut self, now: ScenarioTime) -> Vec<(u32, Key)> {
        self.now = now;
        if now >= self.scenario.settings.timing.end() {
            self.close();
        }
        if self.is_closed {
            return Vec::new();
        }

        self.place_bot_orders();
        let orders = std::mem::take(&mut self.pending_orders);
        let first_id = self.orders.len() as u64 + 1;
        self.orders.extend((first_id..).zip(orders.iter().copied()));
        orders.iter().map(|order| (order.client, Key(order.seat))).collect()
    }

    /// Records the outcome of a completed purchase.
    pub fn record_outcome(&mut self, operation: &Operation) {
        let buyer = |purchase: u64| self.orders.get(&purchase).map(|order| order.client);
        let outcome = PurchaseOutcome::from_operation(operation, buyer);
        self.outcomes.insert(SeatRequest::from_operation(operation), outcome);
    }

    /// Replaces the name of a removed player with a placeholder.
    pub(crate) fn anonymize(&mut self, player: u32) {
        if let Some(client) = self.client_index(player) {
            let name = format!("customer {}", client + 1);
            self.scenario.settings.names.clients[client as usize].clone_from(&name);
            self.customers[client as usize].name = name;
        }
    }

    fn time_per_seat(&self) -> Duration {
        let sale_length = self.scenario.settings.timing.end() - self.scenario.workload.start();
        sale_length / self.scenario.workload.keys
    }

    /// Places the bots' orders. Each bot requests a seat with probability 2/3, after a random delay.
    fn place_bot_orders(&mut self) {
        let Some(seat) = self.seat_on_sale() else { return };
        let on_sale_since = self.scenario.workload.start() + self.time_per_seat() * seat;
        let seat_ms = self.time_per_seat().whole_millis();

        for client in 0..self.customers.len() {
            let player = &self.customers[client];
            if !matches!(player.input, PlayerInput::Bot) {
                continue;
            }

            // The delay is between 10 % and 70 % of the time for which the seat is on sale.
            let sample = rng::hash(self.number, &[u64::from(seat), client as u64]);
            let delay = Duration::from_millis(seat_ms / 10 + rng::scale_below(sample, seat_ms * 6 / 10));
            let wants_seat = !sample.is_multiple_of(3);
            if wants_seat && self.now == on_sale_since + delay {
                self.buy_current_seat(player.id);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::game::GameState;

    /// The explanation shown after a round depends on the worst fault, even if it was repaired.
    #[test]
    fn round_tracks_highest_fault_severity() {
        let mut game = GameState::new(Duration::from_secs(6));
        game.players.toggle_bots();
        let severity = |components: &[&str]| {
            let mut round = Round::new(&game.players, Store::Raft, 1, game.length).unwrap();
            for component in components {
                match *component {
                    "cable" => round.toggle(BreakableComponent::Cable),
                    server => round.toggle(BreakableComponent::Server(server.to_owned())),
                }
            }
            round.max_severity
        };

        // The cable connects n1 and n2 to the other three servers. A component that is listed twice is broken and then
        // repaired.
        assert_eq!(severity(&[]), FaultSeverity::None);
        assert_eq!(severity(&["n1", "n2"]), FaultSeverity::Crashed);
        assert_eq!(severity(&["cable", "cable", "n3"]), FaultSeverity::Partitioned);
        assert_eq!(severity(&["n1", "n2", "n3", "n3"]), FaultSeverity::NoMajority);
        assert_eq!(
            severity(&["cable", "n3"]),
            FaultSeverity::NoMajority,
            "two on each side"
        );
    }
}
