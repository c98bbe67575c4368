//! The state of a round: one sale, its customers, and the teacher's faults.

use super::players::{Player, PlayerInput, Players};
use super::purchase_ledger::{PurchaseLedger, PurchaseOutcome, PurchaseOutcomes};
use schism::history::Operation;
use schism::kv::Key;
use schism::rng;
use schism::scenario::{Scenario, find_built_in};
use serde::Serialize;
use std::collections::BTreeSet;

/// The minimum and maximum time for which a seat is on sale, in milliseconds.
const SEAT_SALE_RANGE_MS: (u64, u64) = (1000, 4000);
/// The target number of seats per round.
const TARGET_SEATS: u64 = 15;
const SEATS_PER_ROW: u64 = 6;
const FIRST_ROW: u64 = 14;
/// The maximum number of times per round that the teacher can toggle a fault.
const MAX_TOGGLES: u32 = 100;

/// A component that the teacher can break.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum BreakableComponent {
    /// The link between the data centres.
    Cable,
    /// The server with this name.
    Server(String),
}

/// The severity of the faults in a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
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

/// The current status of a server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct ServerStatus {
    /// The node name.
    pub name: String,
    /// The index of the server's site.
    pub side: usize,
    /// Whether the process is running.
    pub is_up: bool,
    /// Whether the server acts as primary.
    pub leads: bool,
}

/// A sale, in progress or finished.
pub(crate) struct Round {
    /// The scenario being run.
    pub scenario: Scenario,
    /// The number of the round within the game, also used as the seed.
    pub number: u64,
    /// The players, indexed by client.
    pub customers: Vec<Player>,
    /// The current status of each server.
    pub servers: Vec<ServerStatus>,
    /// The components that the teacher has currently broken.
    pub broken: BTreeSet<BreakableComponent>,
    /// The highest severity reached so far.
    pub max_severity: FaultSeverity,
    /// The outcome of each purchase.
    pub outcomes: PurchaseOutcomes,
    /// The ledgers of the finished runs: dual-primary first, then Raft.
    pub ledgers: Vec<PurchaseLedger>,
    /// Whether the sale has ended.
    pub is_closed: bool,
    /// The current simulated time.
    now_ms: u64,
    toggles: u32,
    /// The client of each purchase, in purchase order.
    buyers: Vec<u32>,
    /// The client and seat of each purchase not yet passed to the run.
    pending_orders: Vec<(u32, u32)>,
}

impl Round {
    /// Creates a sale of `length_ms` for `players`.
    ///
    /// # Errors
    /// Returns a message for the teacher if a site has no players.
    pub(crate) fn new(players: &Players, number: u64, length_ms: u64) -> Result<Round, String> {
        let mut scenario = find_built_in("seat-14c")
            .expect("the scenario is embedded")
            .prefer_fast();
        let mut customers: Vec<Player> = players.iter().cloned().collect();
        customers.sort_by_key(|player| player.side);
        for (side, site) in scenario.settings.sites.iter_mut().enumerate() {
            site.clients = customers.iter().filter(|player| player.side == side).count() as u16;
            if site.clients == 0 {
                return Err(format!(
                    "There are no players in the {} yet. Wait for players to join, or add bots.",
                    site.name
                ));
            }
        }
        let start_ms = scenario.workload.start_ms;
        let seat_ms = (length_ms / TARGET_SEATS).clamp(SEAT_SALE_RANGE_MS.0, SEAT_SALE_RANGE_MS.1);
        let seats = ((length_ms - start_ms) / seat_ms).max(1);
        // The scenario's latencies are exaggerated for animation. A phone should get its response within 100 ms.
        (scenario.settings.latency.local_ms, scenario.settings.latency.wan_ms) = (3, 15);
        scenario.settings.name = format!("class-{number}");
        scenario.settings.title = format!("A class buys {seats} seats");
        scenario.settings.description.clear();
        scenario.faults.clear();
        scenario.settings.expect.clear();
        scenario.settings.timing.duration_ms = start_ms + seats * seat_ms;
        scenario.workload.keys = seats as u32;
        scenario.settings.names.clients = customers.iter().map(|player| player.name.clone()).collect();
        let seat_name = |seat| {
            format!(
                "{}{}",
                FIRST_ROW + seat / SEATS_PER_ROW,
                char::from(b'A' + (seat % SEATS_PER_ROW) as u8)
            )
        };
        scenario.settings.names.keys = (0..seats).map(seat_name).collect();
        let topology = scenario.settings.topology();
        let server = |node| ServerStatus {
            name: topology.host_name(node).to_owned(),
            side: topology.site_index(node).expect("every node belongs to a site"),
            is_up: true,
            leads: false,
        };
        Ok(Round {
            servers: topology.node_ids().map(server).collect(),
            scenario,
            number,
            customers,
            broken: BTreeSet::new(),
            max_severity: FaultSeverity::None,
            outcomes: PurchaseOutcomes::new(),
            ledgers: Vec::new(),
            is_closed: false,
            now_ms: 0,
            toggles: 0,
            buyers: Vec::new(),
            pending_orders: Vec::new(),
        })
    }

    /// Returns the index of the seat that is on sale, if any.
    pub(crate) fn seat_on_sale(&self) -> Option<u32> {
        let elapsed_ms = self
            .now_ms
            .checked_sub(self.scenario.workload.start_ms)
            .filter(|_| !self.is_closed)?;
        Some((elapsed_ms / self.seat_ms()) as u32)
    }

    /// Returns the remaining time of the sale, in seconds.
    pub(crate) fn remaining_s(&self) -> u64 {
        if self.is_closed {
            0
        } else {
            (self.scenario.settings.timing.duration_ms - self.now_ms).div_ceil(1000)
        }
    }

    /// Returns the name of a seat.
    pub(crate) fn seat_name(&self, seat: u32) -> &str {
        &self.scenario.settings.names.keys[seat as usize]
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
    pub(crate) fn buy_current_seat(&mut self, player: u32) {
        let Some((on_sale, client)) = self.seat_on_sale().zip(self.client_index(player)) else {
            return;
        };
        let has_pending = self
            .outcomes
            .iter()
            .any(|((_, other), outcome)| *other == client && *outcome == PurchaseOutcome::Pending);
        if !has_pending && !self.outcomes.contains_key(&(on_sale, client)) {
            self.outcomes.insert((on_sale, client), PurchaseOutcome::Pending);
            self.pending_orders.push((client, on_sale));
        }
    }

    /// Breaks `component`, or repairs it if it is broken.
    pub(crate) fn toggle(&mut self, component: BreakableComponent) {
        let exists = match &component {
            BreakableComponent::Cable => true,
            BreakableComponent::Server(name) => self.servers.iter().any(|server| server.name == *name),
        };
        if exists && !self.is_closed && self.toggles < MAX_TOGGLES {
            self.toggles += 1;
            if !self.broken.remove(&component) {
                self.broken.insert(component);
            }
            self.max_severity = self.max_severity.max(self.current_severity());
        }
    }

    fn current_severity(&self) -> FaultSeverity {
        let is_partitioned = self.broken.contains(&BreakableComponent::Cable);
        let alive = self
            .servers
            .iter()
            .filter(|server| !self.broken.contains(&BreakableComponent::Server(server.name.clone())));
        let [east, west] = alive.fold([0, 0], |mut sides, server| {
            sides[server.side] += 1;
            sides
        });
        let largest_group = if is_partitioned { east.max(west) } else { east + west };
        match self.broken.is_empty() {
            true => FaultSeverity::None,
            false if largest_group * 2 <= self.servers.len() => FaultSeverity::NoMajority,
            false if is_partitioned => FaultSeverity::Partitioned,
            false => FaultSeverity::Crashed,
        }
    }

    /// Ends the sale and repairs all components.
    pub(crate) fn close(&mut self) {
        self.is_closed = true;
        self.broken.clear();
    }

    /// Advances the round to `now_ms` and returns the client and seat of each new purchase.
    pub(crate) fn step(&mut self, now_ms: u64) -> Vec<(u32, Key)> {
        self.now_ms = now_ms;
        if now_ms >= self.scenario.settings.timing.duration_ms {
            self.close();
        }
        if self.is_closed {
            return Vec::new();
        }
        self.place_bot_orders();
        let orders = std::mem::take(&mut self.pending_orders);
        self.buyers.extend(orders.iter().map(|(client, _)| client));
        orders.into_iter().map(|(client, seat)| (client, Key(seat))).collect()
    }

    /// Records the outcome of a completed purchase.
    pub(crate) fn record_outcome(&mut self, operation: &Operation) {
        let buyer = |purchase: u64| self.buyers.get((purchase as usize).checked_sub(1)?).copied();
        let outcome = PurchaseOutcome::from_operation(operation, buyer);
        self.outcomes.insert((operation.key().0, operation.client), outcome);
    }

    /// Replaces the name of a removed player with a placeholder.
    pub(crate) fn anonymize(&mut self, player: u32) {
        if let Some(client) = self.client_index(player) {
            let name = format!("customer {}", client + 1);
            self.scenario.settings.names.clients[client as usize].clone_from(&name);
            self.customers[client as usize].name = name;
        }
    }

    fn seat_ms(&self) -> u64 {
        (self.scenario.settings.timing.duration_ms - self.scenario.workload.start_ms)
            / u64::from(self.scenario.workload.keys)
    }

    /// Places the bots' orders. Each bot requests a seat with probability 2/3, after a random delay.
    fn place_bot_orders(&mut self) {
        let Some(seat) = self.seat_on_sale() else { return };
        let (elapsed_ms, seat_ms) = (self.now_ms - self.scenario.workload.start_ms, self.seat_ms());
        let sample = |client: u64| rng::hash(self.number, &[u64::from(seat), client]);
        let is_due =
            |client: u64| elapsed_ms % seat_ms == seat_ms / 10 + rng::scale_below(sample(client), seat_ms * 6 / 10);
        let bots = self
            .customers
            .iter()
            .zip(0..)
            .filter(|(player, _)| matches!(player.input, PlayerInput::Bot));
        let buying = bots
            .filter(|(_, client)| is_due(*client) && sample(*client) % 3 > 0)
            .map(|(player, _)| player.id);
        buying
            .collect::<Vec<u32>>()
            .into_iter()
            .for_each(|player| self.buy_current_seat(player));
    }
}
