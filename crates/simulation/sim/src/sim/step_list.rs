//! Runs a list of [steps](schism_faults::step).

use super::pattern_context::{FaultGuard, PatternContext};
use schism_faults::step::{End, Occurrence, Start, Step, StepRoles};
use schism_trace::{EventKind, HostId, HostSet, Role};
use std::future::{pending, poll_fn};
use std::pin::Pin;
use std::time::Duration;

type LocalFuture<'a, T> = Pin<Box<dyn Future<Output = T> + 'a>>;

/// Starts each step in turn. This never completes: dropping the future ends the faults that last until the workload ends.
pub(super) async fn run(context: &PatternContext) {
    // Each of these holds the faults of a step, and ends them when it completes.
    let mut earlier_ends: Vec<LocalFuture<()>> = Vec::new();
    let mut previous_end: Option<LocalFuture<()>> = None;
    let mut until_next_step = Vec::new();

    let mut event_node = None;
    let mut previous_targets = None;

    for step in &context.schedule.steps {
        if let Start::AfterPreviousEndMs(_) | Start::AfterPreviousEndAt(_) = step.start
            && let Some(end) = previous_end.take()
        {
            run_beside(&mut earlier_ends, end).await;
        }
        earlier_ends.extend(previous_end.take());

        let start = Box::pin(wait_for_start(context, step.start));
        event_node = run_beside(&mut earlier_ends, start).await.or(event_node);
        until_next_step.clear();

        let (targets, faults) = start_step(context, step, event_node, previous_targets);
        previous_targets = Some(targets);

        match step.end {
            End::AfterMs(duration_ms) => {
                previous_end = Some(hold_until(faults, context.sleep(Duration::from_millis(duration_ms))));
            }
            End::At(occurrence) => previous_end = Some(hold_until(faults, wait_for(context, occurrence))),
            End::WithNextStep => until_next_step = faults,
            End::WithWorkload => earlier_ends.push(hold_until(faults, pending::<()>())),
            End::Never => {
                for fault in faults {
                    fault.never_end();
                }
            }
        }
    }

    earlier_ends.extend(previous_end);
    run_beside(&mut earlier_ends, Box::pin(pending())).await
}

/// Waits for `main`, and meanwhile runs the `others` and removes those that complete.
async fn run_beside<T>(others: &mut Vec<LocalFuture<'_, ()>>, mut main: LocalFuture<'_, T>) -> T {
    poll_fn(|task| {
        others.retain_mut(|other| other.as_mut().poll(task).is_pending());
        main.as_mut().poll(task)
    })
    .await
}

fn hold_until<'a>(faults: Vec<FaultGuard<'a>>, end: impl Future + 'a) -> LocalFuture<'a, ()> {
    Box::pin(async move {
        end.await;
        drop(faults);
    })
}

/// Waits for the rest of `start` once the previous step has ended, and returns the node of its event, if any.
async fn wait_for_start(context: &PatternContext, start: Start) -> Option<HostId> {
    match start {
        Start::At(occurrence) | Start::AfterPreviousEndAt(occurrence) => wait_for(context, occurrence).await,
        Start::AfterMs(delay_ms) | Start::AfterPreviousEndMs(delay_ms) => {
            context.sleep(Duration::from_millis(delay_ms)).await;
            None
        }
    }
}

/// Waits for `occurrence`, and returns its node unless the wait has timed out.
async fn wait_for(context: &PatternContext, occurrence: Occurrence) -> Option<HostId> {
    let limit = Duration::from_millis(occurrence.timeout_ms);
    let node = context
        .wait_for_event(limit, |event| context.firing_node(occurrence.event, event))
        .await;

    context.sleep(Duration::from_millis(occurrence.delay_ms)).await;
    node
}

/// Starts the faults of `step`, and returns them with their targets.
fn start_step<'a>(
    context: &'a PatternContext,
    step: &Step,
    event_node: Option<HostId>,
    previous_targets: Option<HostSet>,
) -> (HostSet, Vec<FaultGuard<'a>>) {
    let (leader, former_leader) = last_two_leaders(context);
    let roles = StepRoles {
        topology: &context.topology,
        members: context.sim_state.with_active_faults(|active| active.members()),
        leader,
        former_leader,
        event_node: event_node.unwrap_or(leader),
        previous_targets: previous_targets.unwrap_or(HostSet::singleton(leader)),
    };

    let targets = roles.resolve(&step.target);
    let faults = roles.faults(&step.action, targets);
    (targets, faults.into_iter().map(|kind| context.inject(kind)).collect())
}

/// Returns the node that became leader last, and the other node that did so before it. Both default to `n1`.
fn last_two_leaders(context: &PatternContext) -> (HostId, HostId) {
    let mut leader = HostId(1);
    let mut former_leader = leader;

    context.sim_state.recorder().with_events_since(0, |events| {
        for event in events {
            if matches!(event.kind, EventKind::Role { role: Role::Leader, .. }) && event.host != leader {
                former_leader = leader;
                leader = event.host;
            }
        }
    });
    (leader, former_leader)
}
