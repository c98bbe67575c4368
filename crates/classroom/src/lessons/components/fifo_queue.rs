//! A FIFO queue for a resource that serves one job at a time.

use super::super::request_tracing;
use super::super::simulation_helpers::sleep_until;
use schism::host::Host;
use schism_core::metrics::request_spans::SpanKind;
use std::cell::Cell;

/// A FIFO queue, represented by the time at which its last job completes.
#[derive(Default)]
pub(crate) struct FifoQueue {
    free_ns: Cell<u64>,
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

    /// Appends a job of `work_ns` to the queue, and returns its completion time in nanoseconds since the start of the
    /// run.
    pub(crate) fn enqueue(&self, host: &Host, work_ns: u64) -> u64 {
        self.free_ns.update(|free_ns| free_ns.max(host.now_ns()) + work_ns);
        self.free_ns.get()
    }

    /// Queues a job, waits for it to complete, and returns the elapsed time. The job is queued immediately and is
    /// executed even if the caller stops waiting.
    pub(crate) async fn work(&self, host: &Host, work_ns: u64) -> u64 {
        let now_ns = host.now_ns();
        let until_ns = self.enqueue(host, work_ns);

        if let Some(context) = request_tracing::current_context() {
            let (kind, label) = if self.is_link {
                (SpanKind::Transfer, "response transmission".to_string())
            } else {
                (SpanKind::Processing, format!("processing on {}", host.name()))
            };
            context.begin_span(now_ns, SpanKind::Queueing, &format!("queued on {}", host.name()));
            context.begin_span(until_ns - work_ns, kind, &label);
        }

        sleep_until(host, until_ns).await;
        host.now_ns() - now_ns
    }
}
