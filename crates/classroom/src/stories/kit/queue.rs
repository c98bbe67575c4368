//! One queue, first come, first served, for a processor that does one thing at a time.

use super::super::life;
use super::super::world::sleep_until;
use schism::host::Host;
use schism::run::life::Part;
use std::cell::Cell;

/// When the processor has done what it has taken on.
#[derive(Default)]
pub(crate) struct Queue {
    free_ns: Cell<u64>,
    is_line: bool,
}

impl Queue {
    /// A line that bytes go onto, in place of a processor.
    pub(crate) fn line() -> Queue {
        Queue { is_line: true, ..Queue::default() }
    }

    /// Adds work to the end of the queue, and returns when it will be done, in nanoseconds since the start.
    pub(crate) fn book(&self, host: &Host, work_ns: u64) -> u64 {
        self.free_ns.update(|free_ns| free_ns.max(host.now_ns()) + work_ns);
        self.free_ns.get()
    }

    /// Waits for a turn and works; how long both took. The work is booked at once, and done even if nobody waits for it any
    /// more.
    pub(crate) async fn work(&self, host: &Host, work_ns: u64) -> u64 {
        let now_ns = host.now_ns();
        let until_ns = self.book(host, work_ns);
        if let Some(ticket) = life::ticket() {
            let (part, what) = match self.is_line {
                true => (Part::Transfer, "its bytes go onto the wire".to_string()),
                false => (Part::Processing, format!("{} works", host.name())),
            };
            ticket.begin(now_ns, Part::Queueing, &format!("in the queue of {}", host.name()));
            ticket.begin(until_ns - work_ns, part, &what);
        }
        sleep_until(host, until_ns).await;
        host.now_ns() - now_ns
    }
}
