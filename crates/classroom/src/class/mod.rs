//! A classroom game in which each student's phone is a customer of a simulated store that sells theatre seats.
//!
//! A round is one run, paced in real time while students buy seats and the teacher injects faults. The round is then
//! replayed under Raft with the same purchases and faults. A played round is an ordinary scenario.
//!
//! * [`players`]: the players and their rate limits.
//! * [`round`]: the state of one sale.
//! * [`ledger`]: the outcome of each purchase and the final owner of each seat.
//! * [`runner`]: runs and replays a round.
//! * [`state`]: the state shared by the HTTP servers and the run.
//! * [`teacher`]: the projected page, served only to the local machine.
//! * [`phones`]: the endpoints exposed to the room's network.

pub(crate) mod ledger;
pub(crate) mod phones;
pub(crate) mod players;
pub(crate) mod round;
pub(crate) mod runner;
pub(crate) mod state;
pub(crate) mod teacher;
#[cfg(test)]
mod tests;

pub(crate) use phones::CONNECTION_LIMITS;

use axum::Router;
use rand::random_range;
use std::net::SocketAddr;

/// The letters used in join codes, excluding those that are easily confused.
const JOIN_CODE_ALPHABET: &[u8] = b"abcdefghjkmnpqrstuvwxyz";
const JOIN_CODE_LEN: usize = 5;

/// The join URL and HTTP routers of a class.
pub(crate) struct ClassSession {
    /// The URL for phones, including the join code.
    pub join_url: String,
    /// The teacher's routes. Must be served only to the local machine.
    pub teacher: Router,
    /// The routes served to the room's network.
    pub phones: Router,
}

/// Creates a class that phones join at `join_url`, with sales that last `length_ms`.
pub(crate) fn open(join_url: SocketAddr, length_ms: u64) -> ClassSession {
    let code: String =
        (0..JOIN_CODE_LEN).map(|_| char::from(JOIN_CODE_ALPHABET[random_range(0..JOIN_CODE_ALPHABET.len())])).collect();
    let join_url = format!("http://{join_url}/{code}");
    let shared = state::SharedClass::new(length_ms);
    let teacher = teacher::router(shared.clone(), &join_url);
    ClassSession { join_url, teacher, phones: phones::router(shared, &code) }
}
