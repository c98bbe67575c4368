//! The state shared by the two HTTP servers and the run.

use super::players::Players;
use super::sale_round::Round;
use schism_core::rng;
use schism_core::run::CompletedRun;
use serde::Serialize;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// The maximum duration of a long poll.
const LONG_POLL_TIMEOUT: Duration = Duration::from_secs(25);

/// The phase of a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum RoundPhase {
    /// Players are joining.
    Joining,
    /// Seats are on sale.
    Selling,
    /// The run is finishing and the final owners are being read.
    Closing,
    /// The results under dual-primary are available.
    Closed,
    /// The round is being replayed under Raft.
    Replaying,
    /// The results of both runs are available.
    Compared,
}

/// The state of a classroom game.
pub(crate) struct GameState {
    /// The current players.
    pub players: Players,
    /// The phase of the latest round.
    pub phase: RoundPhase,
    /// The latest round.
    pub round: Option<Round>,
    /// The finished runs of the latest round: dual-primary first, then Raft.
    pub runs: Arc<Vec<CompletedRun>>,
    /// The number of rounds started.
    pub rounds_started: u64,
    /// The duration of a round.
    pub length: Duration,
}

/// The game state behind a lock, with change notifications.
pub(crate) struct SharedGame {
    game: Mutex<GameState>,
    changes: watch::Sender<()>,
}

impl SharedGame {
    /// Creates a game with no players.
    pub(crate) fn new(length: Duration) -> Arc<SharedGame> {
        let players = Players::default();
        let game = GameState {
            players,
            phase: RoundPhase::Joining,
            round: None,
            runs: Arc::default(),
            rounds_started: 0,
            length,
        };
        Arc::new(SharedGame {
            game: Mutex::new(game),
            changes: watch::Sender::new(()),
        })
    }

    /// Calls `f` with the state, without notifying the pages.
    pub(crate) fn with<T>(&self, f: impl FnOnce(&mut GameState) -> T) -> T {
        // Ignore poisoning, so that a panic in one request or run does not stop the others.
        f(&mut self.game.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Calls `f` with the state and notifies the pages.
    pub(crate) fn update<T>(&self, f: impl FnOnce(&mut GameState) -> T) -> T {
        let result = self.with(f);
        self.notify();
        result
    }

    /// Calls `f` with the latest round, if there is one, and notifies the pages.
    pub(crate) fn update_round(&self, f: impl FnOnce(&mut Round)) {
        self.update(|game| {
            if let Some(round) = &mut game.round {
                f(round);
            }
        });
    }

    /// Wakes all pending long polls.
    pub(crate) fn notify(&self) {
        self.changes.send_replace(());
    }

    /// Waits until the hash of `view` differs from `known_version` or the poll times out, then returns the hash and the
    /// view as JSON.
    pub(crate) async fn long_poll(&self, known_version: &str, view: impl Fn(&GameState) -> String) -> String {
        let mut changes = self.changes.subscribe();
        let deadline = Instant::now() + LONG_POLL_TIMEOUT;

        loop {
            let view = self.with(|game| view(game));
            let version = format!("{:x}", rng::hash_bytes(0, view.as_bytes()));
            if version == known_version {
                let notification = timeout_at(deadline, changes.changed()).await;
                if matches!(notification, Ok(Ok(()))) {
                    continue;
                }
            }
            return format!("{{\"name\":\"{version}\",\"view\":{view}}}");
        }
    }
}

/// Serializes a view as JSON.
pub(crate) fn to_json(view: &impl Serialize) -> String {
    serde_json::to_string(view).expect("views serialize to JSON")
}
