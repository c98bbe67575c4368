//! A classroom game in which each student's phone is a customer of a simulated store that sells theatre seats.
//!
//! A round is one run, paced in real time while students buy seats and the teacher injects faults. The round is then
//! replayed under Raft with the same purchases and faults. A played round is an ordinary scenario.
//!
//! * [`players`]: the players and their rate limits.
//! * [`sale_round`]: the state of one sale.
//! * [`purchase_ledger`]: the outcome of each purchase and the final owner of each seat.
//! * [`round_runner`]: runs and replays a round.
//! * [`shared_state`]: the state shared by the HTTP servers and the run.
//! * [`teacher_api`]: the projected page, served only to the local machine.
//! * [`phone_api`]: the endpoints exposed to the room's network.

#![allow(clippy::disallowed_methods, reason = "the game runs in real time")]

pub(crate) mod phone_api;
pub(crate) mod players;
pub(crate) mod purchase_ledger;
pub(crate) mod round_runner;
pub(crate) mod sale_round;
pub(crate) mod shared_state;
pub(crate) mod teacher_api;
#[cfg(test)]
mod tests;

pub(crate) use phone_api::CONNECTION_LIMITS;

use crate::http_server::{Backend, student_router};
use axum::Router;
use rand::random_range;
use std::net::SocketAddr;
use std::time::Duration;

/// The letters used in join codes, excluding those that are easily confused.
const JOIN_CODE_ALPHABET: &[u8] = b"abcdefghjkmnpqrstuvwxyz";
const JOIN_CODE_LEN: usize = 5;

/// The join URL and HTTP routers of a game.
pub(crate) struct GameSession {
    /// The URL for phones, including the join code.
    pub join_url: String,
    /// The URL of the playground to which copied links point.
    pub site_url: String,
    /// The teacher's routes. Must be served only to the local machine.
    pub teacher: Router,
    /// The routes served to the room's network.
    pub phones: Router,
}

fn random_join_code() -> String {
    let mut code = String::new();
    for _ in 0..JOIN_CODE_LEN {
        let index = random_range(0..JOIN_CODE_ALPHABET.len());
        code.push(char::from(JOIN_CODE_ALPHABET[index]));
    }
    code
}

/// Creates a game with a random join code. Each sale lasts for `length`. Phones connect to `address`,
/// where they also find the playground unless it is hosted at `site_url`.
pub(crate) fn create_session(
    backend: Backend,
    address: SocketAddr,
    length: Duration,
    site_url: Option<&str>,
) -> GameSession {
    let code = random_join_code();
    let join_url = format!("http://{address}/{code}");
    let shared = shared_state::SharedGame::new(length);

    let mut phones = phone_api::router(shared.clone(), &code);
    if site_url.is_none() {
        phones = phones.merge(student_router(backend, &format!("/{code}/playground")));
    }

    let site_url = match site_url {
        Some(site_url) => site_url.to_owned(),
        None => format!("{join_url}/playground/"),
    };
    let teacher = teacher_api::router(shared, &join_url, &site_url);
    GameSession {
        join_url,
        site_url,
        teacher,
        phones,
    }
}
