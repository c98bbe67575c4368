//! A FIFO queue for a resource that serves one job at a time.

use super::super::request_tracing;
use super::super::simulation_helpers::sleep_until;
use schism_report::request_spans::SpanKind;
use schism_sim::host::Host;
use schism_trace::time::ScenarioTime;
use std::cell::Cell;
use std::ops::Range;
use std::time::Duration;

/// A FIFO queue, represented by the time at which its last job completes.
#[derive(Default)]
pub(crate) struct FifoQueue {
    free_at: Cell<ScenarioTime>,
    is_link: bool,
}

impl FifoQueue {
    /// Creates a queue for a network link rather than a CPU.
    pub(crate) fn for_link() -> FifoQueue {
        FifoQueue {
            is_link: true,
            ..FifoQueue::default()
        }
    }

    /// Appends a job that takes `work` to the queue, and returns its completion time.
    pub(crate) fn enqueue(&self, host: &Host, work: Duration) -> ScenarioTime {
        self.free_at.update(|free_at| free_at.max(host.scenario_time()) + work);
        self.free_at.get()
    }

    /// Queues a job, waits for it to complete, and returns the elapsed time. The job is queued immediately and is
    /// executed even if the caller stops waiting.
    pub(crate) async fn work(&self, host: &Host, work: Duration) -> Duration {
        let now = host.scenario_time();
        let until = self.enqueue(host, work);

        if self.is_link {
            wait_for_job(host, until - work..until, SpanKind::Transfer, "response transmission").await;
        } else {
            run_scheduled_job(host, until - work..until).await;
        }
        host.scenario_time() - now
    }
}

/// Waits for a job that is queued now and processed during `period`. The job stays in the trace even if the caller
/// stops waiting.
pub(crate) async fn run_scheduled_job(host: &Host, period: Range<ScenarioTime>) {
    let label = format!("processing on {}", host.name());
    wait_for_job(host, period, SpanKind::Processing, &label).await;
}

async fn wait_for_job(host: &Host, period: Range<ScenarioTime>, kind: SpanKind, label: &str) {
    if let Some(context) = request_tracing::current_context() {
        let queued = host.scenario_time()..period.start;
        context.schedule_work(queued, SpanKind::Queueing, &format!("queued on {}", host.name()));
        context.schedule_work(period.clone(), kind, label);
    }
    sleep_until(host, period.end).await;
}
