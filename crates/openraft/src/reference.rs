//! The reference: one more state machine of the application, which applies the committed entries one at a time. It runs on
//! a client's host, so it has no faults, restarts or snapshots.

use crate::application::Application;
use crate::disk::Disk;
use crate::message_table::MessageTable;
use crate::observations::ReferenceResponse;
use crate::responders::Responders;
use crate::run_state::RunState;
use futures_util::stream;
use openraft::storage::{IOFlushed, RaftLogStorage, RaftStateMachine};
use schism_raft_network::network::Network;
use schism_sim::executor::panic_capture::{CaughtPanic, catch_future_panic, catch_panic};
use schism_sim::executor::process_table::{NodePanic, PanicOrigin};
use schism_sim::host::Host;
use schism_trace::HostId;
use std::io;
use std::rc::Rc;

#[derive(Debug, thiserror::Error)]
enum ReferenceError {
    #[error("the invariant does not hold at index {index}: {panic}\nentry: {entry}\nstate: {state:.300}")]
    Invariant {
        index: usize,
        panic: CaughtPanic,
        entry: String,
        state: String,
    },
    #[error("the reference state machine, which has no faults, returned an error: {0}")]
    Storage(#[from] io::Error),
    #[error("the reference state machine, which has no faults, panicked at {0}")]
    Panic(CaughtPanic),
}

/// Runs the reference on `host` until it fails.
pub(crate) async fn run<A: Application>(run: Rc<RunState<A>>, messages: MessageTable<A>, host: Host) {
    let error = match catch_future_panic(follow_log(&run, messages, &host)).await {
        Ok(Err(error)) => error,
        Err(panic) => ReferenceError::Panic(panic),
    };

    run.reference_failure.get_or_init(|| NodePanic {
        host: HostId::WORLD,
        time: host.scenario_time(),
        message: error.to_string(),
        origin: PanicOrigin::Unknown,
    });
}

async fn follow_log<A: Application>(
    run: &Rc<RunState<A>>,
    messages: MessageTable<A>,
    host: &Host,
) -> Result<!, ReferenceError> {
    let network = Network::new(messages.transport(host.clone()));
    let mut responders = Responders::start(run.members.first().clone(), network).await;

    let (mut log, mut machine) = run.application.open(&Disk::new(host)).await?;
    let initial_state = run.application.state(&machine).await;
    run.observations.borrow_mut().reference_states.push(initial_state);

    let mut index = 0;
    loop {
        let entry = run.committed.entry(index).await;
        // A state machine may keep its values in the log.
        log.append([entry.clone()], IOFlushed::noop()).await?;

        let (responder, response) = responders.next().await;
        machine
            .apply(stream::iter([Ok((entry.clone(), Some(responder)))]))
            .await?;

        let state = run.application.state(&machine).await;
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
            let response = match response.await {
                Some(response) => ReferenceResponse::Sent(format!("{response:?}")),
                None => ReferenceResponse::Missing {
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
