//! The executor of fault patterns. The patterns of a run are one future, which is polled between steps.

use super::pattern_context::{PatternContext, RESOLUTION};
use super::simulation_spec::SimulationSpec;
use super::{pattern_steps, phase_steps, step_list};
use crate::host::sim_state::SimState;
use schism_faults::pattern::FaultPattern;
use schism_faults::sampler::FaultParameterSampler;
use schism_faults::timeline::FaultTransition;
use schism_trace::HostId;
use schism_trace::time::ScenarioTime;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

/// The range of the time between the recovery from one pattern and the start of the next, in milliseconds. Clients use
/// it to read what the pattern may have damaged.
const GAP_MS: [u64; 2] = [150, 350];

/// The executor of the patterns of one run.
pub(super) struct PatternRunner {
    context: Rc<PatternContext>,
    /// The patterns, or `None` once they are over.
    future: Option<Pin<Box<dyn Future<Output = ()>>>>,
}

impl PatternRunner {
    pub(super) fn new(spec: &SimulationSpec, sim_state: Arc<SimState>) -> PatternRunner {
        let context = Rc::new(PatternContext::new(
            spec.patterns.clone(),
            spec.topology.clone(),
            sim_state,
        ));
        if spec.patterns.is_empty() {
            return PatternRunner { context, future: None };
        }

        PatternRunner {
            future: Some(Box::pin(run_patterns(context.clone()))),
            context,
        }
    }

    /// Returns whether [`PatternRunner::poll`] must be called at every instant.
    pub(super) fn is_active(&self) -> bool {
        self.future.is_some()
    }

    /// Advances the current pattern, and returns the starts and ends of faults that it causes.
    pub(super) fn poll(&mut self, now: ScenarioTime) -> Vec<FaultTransition> {
        let Some(future) = &mut self.future else {
            return Vec::new();
        };

        let now = now.round_down(RESOLUTION).min(self.context.schedule.until());
        self.context.now.set(now);

        let progress = if self.context.is_over() {
            Poll::Ready(())
        } else {
            future.as_mut().poll(&mut Context::from_waker(Waker::noop()))
        };
        if progress.is_ready() {
            // Dropping the future ends its faults.
            self.future = None;
        }

        self.context.transitions.take()
    }

    /// Ends the faults of the current pattern just after `now`, so that the schedule of a run that ends early is finite.
    /// Returns the patterns that have started a fault.
    pub(super) fn stop(&mut self, now: ScenarioTime) -> Vec<FaultPattern> {
        self.context.now.set(now.round_down(RESOLUTION) + RESOLUTION);
        self.future = None;
        self.context.started_patterns.take()
    }
}

/// Runs the patterns in repeated shuffles, so that all occur about equally often. A schedule without patterns runs its
/// steps or its phases instead.
async fn run_patterns(context: Rc<PatternContext>) {
    let ranges = &context.schedule.ranges;
    let seed = context.sim_state.seed();
    let mut sampler = FaultParameterSampler::with_stream_name("patterns", &context.topology, ranges, seed);
    let mut patterns = context.schedule.patterns.clone();

    context.sleep(context.schedule.start().since_start()).await;
    if !context.schedule.steps.is_empty() {
        return Box::pin(step_list::run(&context)).await;
    }
    if patterns.is_empty() {
        return phase_steps::run(&context).await;
    }

    loop {
        sampler.shuffle(&mut patterns);
        for pattern in &patterns {
            // Let the cluster recover until any node acknowledges a write.
            context.wait_for_write_ack(None).await;
            let gap_ms = sampler.uniform_in(GAP_MS) * context.schedule.time_scale;
            context.sleep(Duration::from_millis(gap_ms)).await;

            let leader = choose_leader(&context, &mut sampler);
            context.pattern.set(Some(*pattern));
            pattern_steps::run(*pattern, &context, leader, &mut sampler).await;
        }
    }
}

/// Returns the node that the next pattern treats as the leader.
fn choose_leader(context: &PatternContext, sampler: &mut FaultParameterSampler) -> HostId {
    let members: Vec<HostId> = context.topology.member_nodes().iter().collect();
    let any_member = sampler.choose(&members);
    let Some(leader) = context.sim_state.recorder().leader() else {
        return any_member;
    };
    if context.has_roles() {
        return leader;
    }

    // A system that reports no roles may have no leader, so the other nodes are targets too.
    if sampler.one_in(4) { any_member } else { leader }
}
