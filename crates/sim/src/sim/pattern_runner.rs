//! The executor of fault patterns. The patterns of a run are one future, which is polled between steps.

use super::pattern_context::PatternContext;
use super::simulation_spec::SimulationSpec;
use super::{pattern_steps, phase_steps};
use crate::fault::sampler::FaultParameterSampler;
use crate::fault::timeline::FaultTransition;
use crate::host::sim_state::SimState;
use schism_trace::HostId;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Waker};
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
        let has_patterns = !spec.patterns.is_empty();
        PatternRunner {
            future: has_patterns.then(|| Box::pin(run_patterns(context.clone())) as _),
            context,
        }
    }

    /// Returns whether [`PatternRunner::poll`] must be called at every instant.
    pub(super) fn is_active(&self) -> bool {
        self.future.is_some()
    }

    /// Advances the current pattern, and returns the starts and ends of faults that it causes.
    pub(super) fn poll(&mut self, now: Duration) -> Vec<FaultTransition> {
        let Some(future) = &mut self.future else {
            return Vec::new();
        };
        self.context
            .now_ms
            .set(self.context.schedule.until_ms.min(now.as_millis() as u64));
        if self.context.is_over() || future.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready() {
            // Dropping the future ends its faults.
            self.future = None;
        }
        self.context.transitions.take()
    }

    /// Ends the faults of the current pattern just after `now`, so that the schedule of a run that ends early is finite.
    pub(super) fn stop(&mut self, now: Duration) {
        self.context.now_ms.set(now.as_millis() as u64 + 1);
        self.future = None;
    }
}

/// Runs the patterns in repeated shuffles, so that all occur about equally often, or else the phases.
async fn run_patterns(context: Rc<PatternContext>) {
    let (ranges, seed) = (&context.schedule.ranges, context.sim_state.seed());
    let mut sampler = FaultParameterSampler::with_stream_name("patterns", &context.topology, ranges, seed);
    let mut patterns = context.schedule.patterns.clone();
    context.sleep(context.schedule.start_ms).await;
    if patterns.is_empty() {
        return phase_steps::run(&context).await;
    }
    loop {
        sampler.shuffle(&mut patterns);
        for pattern in &patterns {
            context.write_ack(None).await;
            context
                .sleep(sampler.uniform_in(GAP_MS) * context.schedule.time_scale)
                .await;
            let any_node = HostId(sampler.uniform_between(1, context.topology.node_count as u64) as u16);
            // A system that reports no roles may have no leader, so the other nodes are targets too.
            let leader = context
                .sim_state
                .recorder()
                .leader()
                .filter(|_| context.has_roles() || !sampler.one_in(4));
            let leader = leader.unwrap_or(any_node);
            pattern_steps::run(*pattern, &context, leader, &mut sampler).await;
        }
    }
}
