//! The state shared by the two HTTP servers and the game's run.

use super::journal::{Journal, OpenError};
use super::rejection::Rejection;
use super::state::{ClassState, Record};
use crate::game::sale_round::Round;
use crate::http_server::text_response;
use axum::http::Uri;
use axum::response::Response;
use schism_report::slides::Deck;
use schism_trace::rng;
use serde::Serialize;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

/// The maximum duration of a long poll.
const LONG_POLL_TIMEOUT: Duration = Duration::from_secs(25);
/// The delay that batches the projector's updates when many students act at the same time.
const PROJECTOR_BATCH_DELAY: Duration = Duration::from_millis(50);

/// The state of a class behind a lock, with its journal and change notifications.
pub(crate) struct SharedClass {
    /// The secret in the path of all routes for phones.
    pub join_code: String,
    state: Mutex<ClassState>,
    journal: Journal,
    projector_changes: watch::Sender<()>,
    phone_changes: watch::Sender<()>,
}

impl SharedClass {
    /// Continues the class in the file at `path`, or starts one if there is no such file.
    ///
    /// # Errors
    /// Returns an error if the file is inaccessible or in use, or does not hold a class with the questions of `deck`.
    pub(crate) fn open(path: &Path, deck: &Deck, sale_length: Duration) -> Result<Arc<SharedClass>, OpenError> {
        let mut state = ClassState::new(sale_length);
        let (journal, header) = Journal::open(path, deck.questions_digest(), &mut state)?;

        Ok(Arc::new(SharedClass {
            join_code: header.join_code,
            state: Mutex::new(state),
            journal,
            projector_changes: watch::Sender::new(()),
            phone_changes: watch::Sender::new(()),
        }))
    }

    /// Calls `f` with the state, without notifying the pages.
    pub(crate) fn with<T>(&self, f: impl FnOnce(&mut ClassState) -> T) -> T {
        // Ignore poisoning, so that a panic in one request or run does not stop the others.
        f(&mut self.state.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Calls `f` with the state and notifies the pages. The change is not stored.
    pub(crate) fn update<T>(&self, f: impl FnOnce(&mut ClassState) -> T) -> T {
        let result = self.with(f);
        self.notify_all();
        result
    }

    /// Calls `f` with the game's latest round, if there is one, and notifies the pages.
    pub(crate) fn update_round(&self, f: impl FnOnce(&mut Round)) {
        self.update(|class| {
            if let Some(round) = &mut class.game.round {
                f(round);
            }
        });
    }

    /// Writes and applies `record`, and returns once it is on the disk.
    ///
    /// # Errors
    /// Returns an error if the record contradicts earlier ones, or cannot be stored.
    pub(crate) async fn commit(&self, record: Record) -> Result<(), Rejection> {
        self.commit_with(|_| Ok(record)).await
    }

    /// Commits the record that `decide` returns. The state cannot change in between.
    ///
    /// # Errors
    /// Returns the error of `decide`, or one of [`SharedClass::commit`].
    pub(crate) async fn commit_with(
        &self,
        decide: impl FnOnce(&mut ClassState) -> Result<Record, Rejection>,
    ) -> Result<(), Rejection> {
        self.with(|class| {
            let record = decide(class)?;
            self.write_and_apply(class, record)
        })?;
        Ok(self.journal.sync().await?)
    }

    fn write_and_apply(&self, class: &mut ClassState, record: Record) -> Result<(), Rejection> {
        class.check(&record)?;
        self.journal.append(&record)?;

        // A phone refreshes after its own request. Waking the others would make the cost of a question quadratic.
        match record {
            Record::Join(_) | Record::Vote(_) => self.notify_projector(),
            _ => self.notify_all(),
        }
        class.apply(record);
        Ok(())
    }

    /// Wakes the long polls of the teacher's pages.
    pub(crate) fn notify_projector(&self) {
        self.projector_changes.send_replace(());
    }

    /// Wakes all long polls.
    pub(crate) fn notify_all(&self) {
        self.notify_projector();
        self.phone_changes.send_replace(());
    }

    /// Answers a [long poll](SharedClass::long_poll) of a teacher's page.
    pub(crate) async fn poll_as_projector(&self, uri: &Uri, view: impl Fn(&ClassState) -> String) -> Response {
        sleep(PROJECTOR_BATCH_DELAY).await;
        self.long_poll(self.projector_changes.subscribe(), uri, view).await
    }

    /// Answers a [long poll](SharedClass::long_poll) of a phone.
    pub(crate) async fn poll_as_phone(&self, uri: &Uri, view: impl Fn(&ClassState) -> String) -> Response {
        self.long_poll(self.phone_changes.subscribe(), uri, view).await
    }

    /// Waits until the hash of `view` differs from the query of `uri` or the poll times out, then responds with the hash
    /// and the view.
    async fn long_poll(
        &self,
        mut changes: watch::Receiver<()>,
        uri: &Uri,
        view: impl Fn(&ClassState) -> String,
    ) -> Response {
        let known_version = uri.query().unwrap_or_default();
        let deadline = Instant::now() + LONG_POLL_TIMEOUT;

        loop {
            let view = self.with(|class| view(class));
            let version = format!("{:x}", rng::hash_bytes(0, view.as_bytes()));
            if version == known_version {
                let notification = timeout_at(deadline, changes.changed()).await;
                if matches!(notification, Ok(Ok(()))) {
                    continue;
                }
            }
            return text_response(
                "application/json",
                format!(r#"{{"version":"{version}","view":{view}}}"#),
            );
        }
    }
}

/// Serializes a view as JSON.
pub(crate) fn to_json(view: &impl Serialize) -> String {
    serde_json::to_string(view).expect("views serialize to JSON")
}

/// Returns the response to a request that has succeeded.
pub(crate) fn acknowledgement() -> Response {
    text_response("application/json", "{}")
}
