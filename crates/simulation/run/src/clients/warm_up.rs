//! The warm-up, in which one client waits until the cluster serves requests, and then tries each kind on each node.

use super::client::Client;
use super::final_requests::UsedWrites;
use crate::progress::{Activity, describe_run};
use schism_sim::host::SimStateAccess;
use schism_trace::{Event, EventKind};
use std::fmt;
use std::future::poll_fn;
use std::pin::pin;
use std::time::Duration;
use tokio::time::Instant;
use tokio::time::error::Elapsed;

/// The error of a cluster that did not serve requests in time, although there were no faults.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub struct WarmUpTimeout {
    timeout: Duration,
    attempt_timeout: Duration,
    /// The first node that is not ready, with its problem.
    unready_node: Option<String>,
    /// The system's own explanation.
    diagnosis: Option<String>,
}

impl fmt::Display for WarmUpTimeout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.timeout.as_secs();
        let problem = self.unready_node.as_deref().unwrap_or("no write and read succeeded");
        writeln!(f, "the cluster did not become ready within {seconds} s: {problem}")?;

        if let Some(diagnosis) = &self.diagnosis {
            writeln!(f, "{diagnosis}")?;
        }

        let timeout_ms = self.attempt_timeout.as_millis();
        write!(
            f,
            "if it is only slow, raise `attempt_timeout_ms` from {timeout_ms} in the scenario, or `election_ms` in the \
             system file"
        )
    }
}

/// Waits until the cluster is ready, and then tries each kind of operation, each step within `timeout`. Returns the
/// duration of the steps that completed. Only a timeout of the first step is an error.
pub(super) async fn run(client: &mut Client, used: UsedWrites, timeout: Duration) -> Result<Duration, WarmUpTimeout> {
    let started = Instant::now();
    let activity = Activity::begin(format!(
        "the warm-up of {}",
        describe_run(client.host.sim_state().seed())
    ));

    let readiness = run_step(&activity, timeout, client.warm_up(&activity)).await;
    if readiness.is_err() {
        // The run must go on to report the violation.
        if has_violation(client) {
            return Ok(Duration::ZERO);
        }
        return Err(WarmUpTimeout {
            timeout,
            attempt_timeout: client.shared.attempt_timeout,
            unready_node: client.describe_unready_node(),
            diagnosis: client.shared.cluster.describe_unserved(),
        });
    }
    let ready_after = started.elapsed();

    // The cluster is ready, so a node that is slow to respond must not delay the scenario for long.
    let trial = run_step(&activity, timeout, client.try_operations(used, &activity)).await;
    Ok(if trial.is_ok() { started.elapsed() } else { ready_after })
}

/// Runs `step` for at most `timeout`. Its time is reported whenever it wakes, because a timer would change the run.
async fn run_step(activity: &Activity, timeout: Duration, step: impl Future<Output = ()>) -> Result<(), Elapsed> {
    let started = Instant::now();
    let mut step = pin!(tokio::time::timeout(timeout, step));
    poll_fn(|context| {
        activity.set_position(started.elapsed(), timeout);
        step.as_mut().poll(context)
    })
    .await
}

/// Returns `true` if a node has given an invalid response or has panicked.
fn has_violation(client: &Client) -> bool {
    let has_panic = |events: &[Event]| events.iter().any(|event| event.kind == EventKind::Panic);
    let recorder = client.host.sim_state().recorder();
    client.shared.cluster.invalid_response().is_some() || recorder.with_events_since(0, has_panic)
}
