//! `POST /ask`: queues a request, and has the engine or the complete executable answer it.
//!
//! If the request accepts [`JSON_LINES`], a line for each [`RunProgress`] precedes the response.

use super::{BodyError, acquire, json_error_response, read_json_body, text_response};
use crate::complete_executable::{BackgroundBuild, BuildFn, BuildState, forward};
use crate::engine::{Engine, EngineRequest, MAX_REQUEST_BYTES, RequestMonitor, RunProgress, error_response};
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::response::Response;
use futures_util::{StreamExt, stream};
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinError;
use tokio::time::error::Elapsed;
use tokio::time::timeout;

/// The number of requests that may be queued per job.
pub const QUEUED_PER_JOB: usize = 4;
/// The maximum number of large request bodies that are read at a time.
pub const MAX_CONCURRENT_LARGE_READS: usize = 4;
/// The maximum number of concurrent requests that need no simulation.
const MAX_CONCURRENT_CHEAP_REQUESTS: usize = 2;
/// The maximum time spent computing a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(120);

const JSON_LINES: &str = "application/x-ndjson";

/// The engine of this process, and the executable that answers the requests that the engine cannot handle.
#[derive(Clone)]
pub struct Backend {
    engine: Engine,
    complete: Arc<BackgroundBuild>,
}

impl Backend {
    /// Creates a backend that calls `build_complete` when a local client first needs more than `engine` has.
    pub fn new(engine: Engine, build_complete: BuildFn) -> Backend {
        let complete = Arc::new(BackgroundBuild::new(build_complete));
        Backend { engine, complete }
    }
}

/// The clients of an endpoint.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Audience {
    /// Browsers on this machine.
    Local,
    /// Phones on the room's network, which cannot start a build or see its errors.
    Students,
}

/// The state of the endpoint for one audience.
#[derive(Clone)]
pub(super) struct EngineEndpoint {
    pub backend: Backend,
    pub audience: Audience,
    pub queue: Arc<RequestQueue>,
}

/// The reason why no engine has answered a request.
#[derive(Debug, thiserror::Error)]
enum NoAnswer {
    #[error(transparent)]
    Body(#[from] BodyError),
    #[error("the server is busy with {requests} requests; try again shortly")]
    Busy { requests: usize },
    #[error("the lessons and the other systems are being compiled; repeat the request")]
    Compiling,
    #[error("the lessons and the other systems are not ready; ask the teacher to open a lesson, then reload this page")]
    NotBuilt,
    #[error("{0}. Check the server's terminal, then restart the playground. Raft and dual-primary still work.")]
    BuildFailed(String),
    #[error("the complete executable failed ({0}); check the server's terminal, then restart the playground")]
    Worker(#[from] std::io::Error),
    #[error("the engine panicked; see the server's terminal for details")]
    Panicked(#[from] JoinError),
    #[error("the run timed out; make it shorter or smaller")]
    TimedOut(#[from] Elapsed),
}

impl NoAnswer {
    fn status(&self) -> StatusCode {
        match self {
            NoAnswer::Body(error) => error.status(),
            NoAnswer::Busy { .. } => StatusCode::SERVICE_UNAVAILABLE,
            NoAnswer::Compiling => StatusCode::ACCEPTED,
            NoAnswer::NotBuilt => StatusCode::FORBIDDEN,
            NoAnswer::BuildFailed(_) | NoAnswer::Worker(_) | NoAnswer::Panicked(_) => StatusCode::INTERNAL_SERVER_ERROR,
            NoAnswer::TimedOut(_) => StatusCode::GATEWAY_TIMEOUT,
        }
    }
}

/// The semaphores that limit concurrent requests.
pub struct RequestQueue {
    /// Permits for requests that are running.
    pub running: Arc<Semaphore>,
    /// Permits for requests that are running or queued.
    pub admitted: Arc<Semaphore>,
    cheap: Arc<Semaphore>,
    large: Semaphore,
    jobs: usize,
}

impl RequestQueue {
    /// Creates a queue for up to `jobs` concurrent runs.
    pub fn new(jobs: usize) -> Arc<RequestQueue> {
        let permits = |number| Arc::new(Semaphore::new(number));
        let running = permits(jobs);
        let admitted = permits(jobs * (1 + QUEUED_PER_JOB));
        Arc::new(RequestQueue {
            running,
            admitted,
            cheap: permits(MAX_CONCURRENT_CHEAP_REQUESTS),
            large: Semaphore::new(MAX_CONCURRENT_LARGE_READS),
            jobs,
        })
    }

    /// Waits until `request` may be handled, and returns the permits to hold meanwhile.
    async fn admit(&self, request: &EngineRequest) -> Result<Vec<OwnedSemaphorePermit>, NoAnswer> {
        if !request.needs_simulation() {
            return Ok(vec![acquire(&self.cheap).await]);
        }

        let Ok(admitted) = Arc::clone(&self.admitted).try_acquire_owned() else {
            let requests = self.jobs * (1 + QUEUED_PER_JOB);
            return Err(NoAnswer::Busy { requests });
        };
        Ok(vec![acquire(&self.running).await, admitted])
    }
}

/// A guard that clears its flag on drop. hyper drops the handler future when the client disconnects.
struct CancelOnDrop(Arc<AtomicBool>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.store(false, Ordering::Relaxed);
    }
}

/// A part of the answer to a request.
enum Update {
    Progress(RunProgress),
    Finished(Result<String, NoAnswer>),
}

impl Update {
    /// Returns the part as it is written to a body of [`JSON_LINES`]. Only progress ends with a line break.
    fn into_line(self) -> String {
        match self {
            Update::Progress(progress) => progress.to_json_line() + "\n",
            Update::Finished(Ok(json)) => json,
            Update::Finished(Err(error)) => error_response(&error.to_string()),
        }
    }
}

pub(super) async fn handle_post(State(endpoint): State<EngineEndpoint>, request: Request) -> Response {
    let accepted = request.headers().get(header::ACCEPT);
    let wants_progress = accepted.is_some_and(|media_type| media_type == JSON_LINES);

    // The stream of updates owns the work, so a client that disconnects cancels it.
    let (sender, receiver) = unbounded_channel();
    let work = Box::pin(async move { endpoint.answer(request, &sender).await });
    let mut updates = Box::pin(stream::unfold(Some((work, receiver)), move |state| async move {
        let (mut work, mut receiver) = state?;
        tokio::select! {
            biased;
            Some(progress) = receiver.recv(), if wants_progress => {
                Some((Update::Progress(progress), Some((work, receiver))))
            }
            result = &mut work => Some((Update::Finished(result), None)),
        }
    }));

    // The status is sent with the first update. Every error that the page handles by its status precedes the first run.
    match updates.next().await.expect("the last update is the result") {
        Update::Finished(Ok(json)) => text_response("application/json", json),
        Update::Finished(Err(error)) => json_error_response(error.status(), &error.to_string()),
        first @ Update::Progress(_) => {
            let lines = stream::iter([first]).chain(updates).map(Update::into_line);
            text_response(JSON_LINES, Body::from_stream(lines.map(Ok::<_, Infallible>)))
        }
    }
}

/// Passes on `progress`, unless the client has disconnected.
fn report(sender: &UnboundedSender<RunProgress>, progress: RunProgress) {
    let _ = sender.send(progress);
}

impl EngineEndpoint {
    async fn answer(&self, request: Request, progress: &UnboundedSender<RunProgress>) -> Result<String, NoAnswer> {
        let json = read_json_body(request, MAX_REQUEST_BYTES, Some(&self.queue.large)).await?;
        let request = match EngineRequest::parse(json) {
            Ok(request) => request,
            // An invalid request gets a normal error response, not an HTTP error.
            Err(error) => return Ok(error_response(&error.to_string())),
        };

        if self.backend.engine.can_handle(&request) {
            self.answer_on_thread(request, progress.clone()).await
        } else {
            self.answer_in_complete_executable(&request, progress).await
        }
    }

    /// Holds the permits until the thread finishes, even if the request is cancelled first.
    async fn answer_on_thread(
        &self,
        request: EngineRequest,
        sender: UnboundedSender<RunProgress>,
    ) -> Result<String, NoAnswer> {
        let permits = self.queue.admit(&request).await?;

        let guard = CancelOnDrop(Arc::new(AtomicBool::new(true)));
        let should_continue = Arc::clone(&guard.0);
        let engine = self.backend.engine;
        let work = tokio::task::spawn_blocking(move || {
            let _permits = permits;
            let monitor = RequestMonitor {
                should_continue: &|| should_continue.load(Ordering::Relaxed),
                on_progress: &|progress| report(&sender, progress),
            };
            engine.handle_monitored(&request, monitor)
        });

        Ok(timeout(RESPONSE_TIMEOUT, work).await??)
    }

    /// Takes a place in the queue only after the build, so that the runs of the two stores do not wait for that.
    async fn answer_in_complete_executable(
        &self,
        request: &EngineRequest,
        sender: &UnboundedSender<RunProgress>,
    ) -> Result<String, NoAnswer> {
        let is_local = self.audience == Audience::Local;
        if is_local {
            self.backend.complete.start();
        }

        let executable = match self.backend.complete.poll().await {
            BuildState::Built(executable) => executable,
            BuildState::Compiling => return Err(NoAnswer::Compiling),
            BuildState::Failed(message) if is_local => return Err(NoAnswer::BuildFailed(message)),
            BuildState::Failed(_) | BuildState::NotStarted => return Err(NoAnswer::NotBuilt),
        };

        let _permits = self.queue.admit(request).await?;
        let work = forward(&executable, request, |progress| report(sender, progress));
        Ok(timeout(RESPONSE_TIMEOUT, work).await??)
    }
}
