//! The reference: one more state machine of the application, which applies the committed entries one at a time. It runs on
//! a client's host, so it has no faults, restarts or snapshots.

use crate::application::Application;
use crate::observations::ReferenceResponse;
use crate::responders::Responders;
use crate::run_state::RunState;
use crate::storage::{OpenStorage, Storage};
use futures_util::stream;
use openraft::storage::{IOFlushed, RaftLogStorage, RaftStateMachine};
use schism_sim::executor::panic_capture::{CaughtPanic, catch_future_panic, catch_panic};
use schism_sim::host::Host;
use std::io;
use std::rc::Rc;
use std::time::Duration;

/// The simulated time after which a response counts as missing.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, thiserror::Error)]
enum ReferenceError {
    #[error("the invariant does not hold at index {index}: {panic}\nentry: {entry}\nstate: {state:.300}")]
    Invariant {
        index: usize,
        panic: CaughtPanic,
        entry: String,
        state: String,
    },
    #[error(
        "the entry at index {index} does not survive serde in JSON, MessagePack or postcard; if your network has \
         another format, override `round_trip`\n{difference}"
    )]
    Serialization { index: usize, difference: String },
    #[error("the reference state machine, which has no faults, has failed: {0}")]
    Storage(#[from] io::Error),
    #[error("the reference state machine, which has no faults, panicked at {0}")]
    Panic(CaughtPanic),
}

/// Runs the reference on `host` until it fails.
pub(crate) async fn run<A: Application>(run: Rc<RunState<A>>, storage: impl Storage<A>, host: Host) {
    let error = match catch_future_panic(follow_log(&run, storage, &host)).await {
        Ok(Err(error)) => error,
        Err(panic) => ReferenceError::Panic(panic),
    };

    run.fail(host.scenario_time(), error.to_string());
}

async fn follow_log<A: Application>(
    run: &Rc<RunState<A>>,
    storage: impl Storage<A>,
    host: &Host,
) -> Result<!, ReferenceError> {
    let mut responders = Responders::<A::Config>::start(run.members.first().clone()).await;

    let OpenStorage {
        mut log, mut machine, ..
    } = storage.open(run.application, host, Some("reference")).await?;
    let initial_state = machine.state(run.application).await?;
    run.observations.borrow_mut().reference_states.push(initial_state);

    let mut index = 0;
    loop {
        let entry = run.committed.entry(index).await;
        if let Some(check) = run.check_entry {
            check(&entry).map_err(|difference| ReferenceError::Serialization { index, difference })?;
        }

        // A state machine may keep its values in the log.
        log.append([entry.clone()], IOFlushed::noop()).await?;

        let (responder, response) = responders.next().await;
        machine
            .apply(stream::iter([Ok((entry.clone(), Some(responder)))]))
            .await?;

        let state = machine.state(run.application).await?;
        catch_panic(|| run.application.invariant(&state)).map_err(|panic| ReferenceError::Invariant {
            index,
            panic,
            entry: entry.to_string(),
            state: format!("{state:?}"),
        })?;
        run.observations.borrow_mut().reference_states.push(state);

        // A state machine may respond after `apply` has returned.
        let run = run.clone();
        let time = host.scenario_time();
        host.spawn(async move {
            let response = match tokio::time::timeout(RESPONSE_TIMEOUT, response).await {
                Ok(Some(response)) => ReferenceResponse::Sent(format!("{response:?}")),
                Ok(None) | Err(_) => ReferenceResponse::Missing {
                    entry: entry.to_string(),
                    time,
                },
            };
            run.observations
                .borrow_mut()
                .reference_responses
                .insert(index, response);
        });
        index += 1;
    }
}
