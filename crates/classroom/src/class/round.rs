//! A round: one sale, its customers, and what the teacher breaks.

use super::books::{Books, Ending, Endings};
use super::players::{Hand, Player, Players};
use schism::history::Operation;
use schism::kv::Key;
use schism::rng;
use schism::scenario::{Scenario, find};
use serde::Serialize;
use std::collections::BTreeSet;

/// The shortest and the longest time for which a seat is on sale, in milliseconds.
const SEAT_MS: (u64, u64) = (1000, 4000);
/// What a minute is divided into.
const SEATS: u64 = 15;
/// Seats in a row of the theatre, and the first row.
const ROW: u64 = 6;
const FIRST_ROW: u64 = 14;
/// How often the teacher may break or mend something.
const CLICKS: u32 = 100;

/// What the teacher can break.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    /// Between the data centres.
    Cable,
    /// A server, by its name.
    Server(String),
}

/// The worst that the teacher has done to a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Harm {
    /// Nothing.
    None,
    /// Servers died, and a majority could still reach each other.
    Killed,
    /// The cable was cut, and one side had a majority.
    Cut,
    /// There was no majority whose servers could reach each other.
    NoMajority,
}

/// A server as the run has it now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Server {
    /// Its name.
    pub name: String,
    /// Its site's number.
    pub side: usize,
    /// Whether its process runs.
    pub is_up: bool,
    /// Whether it sells.
    pub leads: bool,
}

/// A sale, while it goes on and afterwards.
pub(crate) struct Round {
    /// What is run.
    pub scenario: Scenario,
    /// Which one it is in this class; also its seed.
    pub number: u64,
    /// By the numbers of their clients.
    pub customers: Vec<Player>,
    /// The servers now.
    pub servers: Vec<Server>,
    /// What is to be broken now.
    pub broken: BTreeSet<Part>,
    /// The worst that has been broken.
    pub harm: Harm,
    /// The seat that was on sale when something was broken for the first time.
    harmed: Option<u32>,
    /// What customers are told.
    pub endings: Endings,
    /// The books of both runs, once there are some: those of the pair, then those of Raft.
    pub books: Vec<Books>,
    /// Whether nobody buys any more.
    pub is_closed: bool,
    /// Simulated time.
    now_ms: u64,
    clicks: u32,
    /// Who bought, by the numbers of the purchases.
    buyers: Vec<u32>,
    /// Purchases that are not in the run yet.
    orders: Vec<(u32, u32)>,
}

impl Round {
    /// A sale of some length to these players.
    ///
    /// # Errors
    /// If a side has none.
    pub(crate) fn new(players: &Players, number: u64, length_ms: u64) -> Result<Round, String> {
        let mut scenario = find("seat-14c").expect("it is embedded").prefer_fast();
        let mut customers: Vec<Player> = players.iter().cloned().collect();
        customers.sort_by_key(|player| player.side);
        for (side, site) in scenario.sites.iter_mut().enumerate() {
            site.clients = customers.iter().filter(|player| player.side == side).count() as u16;
            if site.clients == 0 {
                return Err(format!("Nobody buys in the {} yet. Let somebody join, or add bots.", site.name));
            }
        }
        let start_ms = scenario.workload.start_ms;
        let seat_ms = (length_ms / SEATS).clamp(SEAT_MS.0, SEAT_MS.1);
        let seats = ((length_ms - start_ms) / seat_ms).max(1);
        // The film's are longer, to be seen. A phone is to have its answer within 100 ms.
        (scenario.latency.local_ms, scenario.latency.wan_ms) = (3, 15);
        scenario.name = format!("class-{number}");
        scenario.title = format!("A class buys {seats} seats");
        scenario.story.clear();
        scenario.faults.clear();
        scenario.expect.clear();
        scenario.timing.duration_ms = start_ms + seats * seat_ms;
        scenario.workload.keys = seats as u32;
        scenario.names.clients = customers.iter().map(|player| player.name.clone()).collect();
        let name = |seat| format!("{}{}", FIRST_ROW + seat / ROW, char::from(b'A' + (seat % ROW) as u8));
        scenario.names.keys = (0..seats).map(name).collect();
        let topology = scenario.topology();
        let server = |node| Server {
            name: topology.name(node).to_owned(),
            side: topology.site_of(node).expect("a node has a site"),
            is_up: true,
            leads: false,
        };
        Ok(Round {
            servers: topology.node_ids().map(server).collect(),
            scenario,
            number,
            customers,
            broken: BTreeSet::new(),
            harm: Harm::None,
            harmed: None,
            endings: Endings::new(),
            books: Vec::new(),
            is_closed: false,
            now_ms: 0,
            clicks: 0,
            buyers: Vec::new(),
            orders: Vec::new(),
        })
    }

    /// The seat that is on sale, by its number.
    pub(crate) fn on_sale(&self) -> Option<u32> {
        let since = self.now_ms.checked_sub(self.scenario.workload.start_ms).filter(|_| !self.is_closed)?;
        Some((since / self.seat_ms()) as u32)
    }

    /// How many seconds are left.
    pub(crate) fn left_s(&self) -> u64 {
        if self.is_closed { 0 } else { (self.scenario.timing.duration_ms - self.now_ms).div_ceil(1000) }
    }

    /// What a seat is called.
    pub(crate) fn seat(&self, seat: u32) -> &str {
        &self.scenario.names.keys[seat as usize]
    }

    /// The client of a player.
    pub(crate) fn client(&self, player: u32) -> Option<u32> {
        self.customers.iter().position(|customer| customer.id == player).map(|client| client as u32)
    }

    /// A player wants the seat of this name, and no other that may be on sale by now.
    pub(crate) fn wants(&mut self, player: u32, seat: &str) {
        if self.on_sale().is_some_and(|on_sale| self.seat(on_sale) == seat) {
            self.buys(player);
        }
    }

    /// A player wants what is on sale. Each asks for one seat at a time, and once for each.
    pub(crate) fn buys(&mut self, player: u32) {
        let Some((on_sale, client)) = self.on_sale().zip(self.client(player)) else { return };
        let waits = self.endings.iter().any(|((_, other), ending)| *other == client && *ending == Ending::Asking);
        if !waits && !self.endings.contains_key(&(on_sale, client)) {
            self.endings.insert((on_sale, client), Ending::Asking);
            self.orders.push((client, on_sale));
        }
    }

    /// The teacher breaks what is whole, or mends what is broken.
    pub(crate) fn toggle(&mut self, part: Part) {
        let exists = match &part {
            Part::Cable => true,
            Part::Server(name) => self.servers.iter().any(|server| server.name == *name),
        };
        if exists && !self.is_closed && self.clicks < CLICKS {
            self.clicks += 1;
            if !self.broken.remove(&part) {
                self.broken.insert(part);
            }
            self.harm = self.harm.max(self.harm_now());
            self.harmed = self.harmed.or(Some(self.on_sale().unwrap_or_default()));
        }
    }

    fn harm_now(&self) -> Harm {
        let is_cut = self.broken.contains(&Part::Cable);
        let alive = self.servers.iter().filter(|server| !self.broken.contains(&Part::Server(server.name.clone())));
        let [east, west] = alive.fold([0, 0], |mut sides, server| {
            sides[server.side] += 1;
            sides
        });
        let together = if is_cut { east.max(west) } else { east + west };
        match self.broken.is_empty() {
            true => Harm::None,
            false if together * 2 <= self.servers.len() => Harm::NoMajority,
            false if is_cut => Harm::Cut,
            false => Harm::Killed,
        }
    }

    /// Seats that were sold before anything was broken, and under Raft to somebody else.
    pub(crate) fn changed_hands(&self) -> Vec<&str> {
        let [pair, raft] = &self.books[..] else { return Vec::new() };
        let whole = self.harmed.map_or(pair.list.len(), |seat| seat as usize);
        let owners = pair.list.iter().zip(&raft.list).take(whole).zip(0..);
        owners.filter(|((pair, raft), _)| pair != raft).map(|(_, seat)| self.seat(seat)).collect()
    }

    /// Nobody buys any more, and all is mended.
    pub(crate) fn close(&mut self) {
        self.is_closed = true;
        self.broken.clear();
    }

    /// A step of the run begins: who buys what now.
    pub(crate) fn step(&mut self, now_ms: u64) -> Vec<(u32, Key)> {
        self.now_ms = now_ms;
        if now_ms >= self.scenario.timing.duration_ms {
            self.close();
        }
        if self.is_closed {
            return Vec::new();
        }
        self.bots_buy();
        let orders = std::mem::take(&mut self.orders);
        self.buyers.extend(orders.iter().map(|(client, _)| client));
        orders.into_iter().map(|(client, seat)| (client, Key(seat))).collect()
    }

    /// A purchase has ended.
    pub(crate) fn ended(&mut self, operation: &Operation) {
        let buyer = |purchase: u64| self.buyers.get((purchase as usize).checked_sub(1)?).copied();
        let ending = Ending::of(operation, buyer);
        self.endings.insert((operation.key().0, operation.client), ending);
    }

    /// A player was sent out: their name is shown nowhere any more.
    pub(crate) fn forget(&mut self, player: u32) {
        if let Some(client) = self.client(player) {
            let name = format!("customer {}", client + 1);
            self.scenario.names.clients[client as usize].clone_from(&name);
            self.customers[client as usize].name = name;
        }
    }

    fn seat_ms(&self) -> u64 {
        (self.scenario.timing.duration_ms - self.scenario.workload.start_ms) / u64::from(self.scenario.workload.keys)
    }

    /// Two of three bots want a seat, each after some time.
    fn bots_buy(&mut self) {
        let Some(seat) = self.on_sale() else { return };
        let (since_ms, seat_ms) = (self.now_ms - self.scenario.workload.start_ms, self.seat_ms());
        let draw = |client: u64| rng::hash(self.number, &[u64::from(seat), client]);
        let is_due = |client: u64| since_ms % seat_ms == seat_ms / 10 + rng::below(draw(client), seat_ms * 6 / 10);
        let bots = self.customers.iter().zip(0..).filter(|(player, _)| matches!(player.hand, Hand::Bot));
        let buying = bots.filter(|(_, client)| is_due(*client) && draw(*client) % 3 > 0).map(|(player, _)| player.id);
        buying.collect::<Vec<u32>>().into_iter().for_each(|player| self.buys(player));
    }
}
