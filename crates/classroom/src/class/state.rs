//! All that the two servers and the run share.

use super::players::Players;
use super::round::Round;
use schism::rng;
use schism::run::Run;
use serde::Serialize;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// How long a page waits for news before it asks again.
const NEWS: Duration = Duration::from_secs(25);

/// How far a round is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Phase {
    /// Players join.
    Joining,
    /// Seats are on sale.
    Selling,
    /// The rest of the run is simulated, and the servers' list is read.
    Closing,
    /// Everybody knows whose receipt is worth nothing.
    Closed,
    /// Raft plays the same round.
    Replaying,
    /// Both can be compared.
    Compared,
}

/// A class that plays.
pub(crate) struct Class {
    /// Who plays.
    pub players: Players,
    /// How far the latest round is.
    pub phase: Phase,
    /// That round.
    pub round: Option<Round>,
    /// Its runs: of the pair, then of Raft.
    pub runs: Arc<Vec<Run>>,
    /// How many rounds there were.
    pub rounds: u64,
    /// How long one takes.
    pub length_ms: u64,
}

/// The class, and who waits for news of it.
pub(crate) struct Shared {
    class: Mutex<Class>,
    changes: watch::Sender<()>,
}

impl Shared {
    /// A class that nobody has joined.
    pub(crate) fn new(length_ms: u64) -> Arc<Shared> {
        let players = Players::default();
        let class = Class { players, phase: Phase::Joining, round: None, runs: Arc::default(), rounds: 0, length_ms };
        Arc::new(Shared { class: Mutex::new(class), changes: watch::Sender::new(()) })
    }

    /// Looks at the class, or changes what no page shows.
    pub(crate) fn with<T>(&self, act: impl FnOnce(&mut Class) -> T) -> T {
        // One request or run that panicked does not stop the others.
        act(&mut self.class.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Changes the class, and tells everybody.
    pub(crate) fn change<T>(&self, act: impl FnOnce(&mut Class) -> T) -> T {
        let changed = self.with(act);
        self.tell();
        changed
    }

    /// Tells everybody that the class has changed.
    pub(crate) fn tell(&self) {
        self.changes.send_replace(());
    }

    /// What `view` shows, in JSON, as soon as that is not what the asker `knows`: with a text that names it.
    pub(crate) async fn news(&self, knows: &str, view: impl Fn(&Class) -> String) -> String {
        let mut changes = self.changes.subscribe();
        let until = Instant::now() + NEWS;
        loop {
            let view = self.with(|class| view(class));
            let name = format!("{:x}", rng::hash_bytes(0, view.as_bytes()));
            if name != knows || !matches!(timeout_at(until, changes.changed()).await, Ok(Ok(()))) {
                return format!("{{\"name\":\"{name}\",\"view\":{view}}}");
            }
        }
    }
}

/// A view in JSON.
pub(crate) fn written(view: &impl Serialize) -> String {
    serde_json::to_string(view).expect("a view is JSON")
}
