//! A classroom game in which each student's phone is a customer of a simulated store that sells theatre seats.
//!
//! A round is one run, paced in real time while students buy seats and the teacher injects faults. The round can then
//! be replayed with the other store, with the same purchases and faults. A played round is an ordinary scenario.
//!
//! * [`players`]: the students, keyboard players and bots who take part.
//! * [`sale_round`]: the state of one sale.
//! * [`purchase_ledger`]: the outcome of each purchase and the final owner of each seat.
//! * [`round_runner`]: runs and replays a round.
//! * `server_states`: the servers' roles and sales during a round.
//! * `teacher_api`: the projected page, served only to the local machine.
//! * `teacher_view` and `customer_view`: the data that the projector and a phone show.

#![allow(clippy::disallowed_methods, reason = "the game runs in real time")]

pub(crate) mod customer_view;
pub mod players;
pub mod purchase_ledger;
pub mod round_runner;
pub mod sale_round;
pub(crate) mod server_states;
pub(crate) mod teacher_api;
pub(crate) mod teacher_view;

use crate::class::roster::StudentId;
use players::Players;
use sale_round::Round;
use schism_run::{CompletedRun, System};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

/// A system that can sell the seats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[cfg_attr(test, derive(ts_rs::TS))]
pub enum Store {
    /// Two primaries that replicate to each other.
    DualPrimary,
    /// The Raft store.
    Raft,
}

impl Store {
    /// Returns the system that implements this store.
    pub fn system(self) -> System {
        match self {
            Store::DualPrimary => schism_kv::DUAL_PRIMARY,
            Store::Raft => schism_kv::RAFT,
        }
    }

    fn other(self) -> Store {
        match self {
            Store::DualPrimary => Store::Raft,
            Store::Raft => Store::DualPrimary,
        }
    }
}

/// The phase of a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) enum RoundPhase {
    /// Players are joining.
    Joining,
    /// Seats are on sale.
    Selling,
    /// The run is finishing and the final owners are being read.
    Closing,
    /// The results of the live sale are available.
    Closed,
    /// The round is being replayed with the other store.
    Replaying,
    /// The results of both runs are available.
    Compared,
}

/// The state of a classroom game.
pub struct GameState {
    /// The current players.
    pub players: Players,
    /// The phase of the latest round.
    pub(crate) phase: RoundPhase,
    /// The latest round.
    pub round: Option<Round>,
    /// The finished runs of the latest round: the live sale, and then its replay.
    pub(crate) runs: Arc<Vec<CompletedRun>>,
    /// The number of rounds started.
    pub rounds_started: u64,
    /// The duration of a round.
    pub(crate) length: Duration,
}

impl GameState {
    /// Creates a game without players, whose sales last for `length`.
    pub fn new(length: Duration) -> GameState {
        GameState {
            players: Players::default(),
            phase: RoundPhase::Joining,
            round: None,
            runs: Arc::default(),
            rounds_started: 0,
            length,
        }
    }

    /// Requests the seat named `seat`, if it is on sale and `student` plays in this round.
    pub(crate) fn buy(&mut self, student: StudentId, seat: &str) {
        if let Some(player) = self.players.find_student(student)
            && let Some(round) = &mut self.round
        {
            round.buy_named_seat(player.id, seat);
        }
    }
}
