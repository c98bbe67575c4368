//! The named timers of a lockstep process.

use schism_trace::time::LocalTime;
use std::collections::BTreeMap;
use std::time::Duration;

/// With clock drift, a shorter sleep can round to zero and never advance time.
const MIN_SLEEP: Duration = Duration::from_micros(100);

/// The time at which a timer fires.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct TimerDeadline {
    due: LocalTime,
    /// Breaks ties in the order in which the timers were set.
    sequence: u64,
}

/// The pending timers of one process.
#[derive(Clone, Default)]
pub(super) struct NodeTimers {
    pending: BTreeMap<String, TimerDeadline>,
    timers_set: u64,
}

impl NodeTimers {
    /// Sets a timer, or cancels it if `after` is `None`.
    pub(super) fn set(&mut self, name: String, after: Option<Duration>, now: LocalTime) {
        let Some(after) = after else {
            self.pending.remove(&name);
            return;
        };

        // A 0 ms timer fires in the next step. Otherwise, a node that keeps resetting such a timer would keep simulated
        // time from advancing.
        let delay = after.max(Duration::from_nanos(1));
        self.timers_set += 1;
        let deadline = TimerDeadline {
            due: now + delay,
            sequence: self.timers_set,
        };
        self.pending.insert(name, deadline);
    }

    /// Removes the expired timer with the earliest deadline, and returns its name.
    pub(super) fn pop_expired(&mut self, now: LocalTime) -> Option<String> {
        let (name, earliest) = self.pending.iter().min_by_key(|(_, deadline)| **deadline)?;
        if earliest.due > now {
            return None;
        }

        let name = name.clone();
        self.pending.remove(&name);
        Some(name)
    }

    /// Returns how long to sleep until a timer may be due, or `None` if there is no timer.
    pub(super) fn next_sleep(&self, now: LocalTime) -> Option<Duration> {
        let earliest = self.pending.values().min()?;
        Some((earliest.due - now).max(MIN_SLEEP))
    }

    pub(super) fn is_pending(&self, name: &str) -> bool {
        self.pending.contains_key(name)
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.pending.keys().cloned().collect()
    }

    /// Returns how often any timer has been set.
    pub(super) fn set_count(&self) -> u64 {
        self.timers_set
    }
}
