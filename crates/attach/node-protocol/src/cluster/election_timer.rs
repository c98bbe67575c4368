//! Infers which of a program's timers is its election timer, so that the HTML report can show it.
//!
//! The inference can be wrong, because a program may have other timers of a similar length. No check depends on it:
//! `timeout_replay` measures when a node times out.

use super::node_timers::NodeTimers;
use schism_run::systems::Deployment;
use schism_trace::EventKind;
use std::ops::RangeInclusive;
use std::time::Duration;

/// What is known about the election timer of one process.
pub(super) struct ElectionTimer {
    heartbeat: Duration,
    election_timeouts: RangeInclusive<Duration>,
    /// The timer whose expiry last made the node a candidate.
    confirmed: Option<String>,
    /// The timer that the trace shows as running.
    shown: Option<String>,
}

impl ElectionTimer {
    pub(super) fn new(deployment: &Deployment) -> ElectionTimer {
        let (min, max) = deployment.election_timeout;
        ElectionTimer {
            heartbeat: deployment.heartbeat,
            election_timeouts: min..=max,
            confirmed: None,
            shown: None,
        }
    }

    /// Notes that the expiry of a timer has made the node a candidate.
    pub(super) fn confirm(&mut self, name: &str) {
        self.confirmed = Some(name.to_owned());
    }

    /// Returns the event for a timer that the node is about to set or cancel, if that is its election timer.
    /// `may_campaign` says whether the node has reported the Raft state of a follower or candidate.
    pub(super) fn observe(
        &mut self,
        name: &str,
        after: Option<Duration>,
        may_campaign: bool,
        timers: &NodeTimers,
    ) -> Option<EventKind> {
        if may_campaign && after.is_some_and(|after| self.is_election_timer(name, after, timers)) {
            self.shown = Some(name.to_owned());
            return Some(EventKind::ElectionTimer { after });
        }

        // The timer is cancelled, or a leader uses it for its heartbeats.
        self.shown.take_if(|shown| shown == name)?;
        Some(EventKind::ElectionTimer { after: None })
    }

    fn is_election_timer(&self, name: &str, after: Duration, timers: &NodeTimers) -> bool {
        // A program may set the same timer again for the remainder of its timeout.
        if self.shown.as_deref() == Some(name) {
            return true;
        }

        match self.confirmed.as_deref() {
            // A periodic tick also starts elections, but does not show when the next one is due.
            Some(confirmed) if confirmed == name => after > self.heartbeat,
            Some(confirmed) if timers.is_pending(confirmed) => false,
            // The node has not been a candidate yet, or gives each timer a new name.
            _ => self.election_timeouts.contains(&after),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_trace::time::LocalTime;

    struct Follower {
        election_timer: ElectionTimer,
        timers: NodeTimers,
    }

    impl Follower {
        fn new() -> Follower {
            let election_timer = ElectionTimer {
                heartbeat: Duration::from_millis(100),
                election_timeouts: Duration::from_millis(300)..=Duration::from_millis(600),
                confirmed: None,
                shown: None,
            };
            Follower {
                election_timer,
                timers: NodeTimers::default(),
            }
        }

        /// Sets or cancels a timer, and returns whether the trace shows that.
        fn shows(&mut self, name: &str, after_ms: Option<u64>) -> bool {
            let after = after_ms.map(Duration::from_millis);
            let event = self.election_timer.observe(name, after, true, &self.timers);
            self.timers.set(name.to_owned(), after, LocalTime::ZERO);
            event == Some(EventKind::ElectionTimer { after })
        }
    }

    #[test]
    fn timer_that_started_an_election_is_shown_instead_of_others() {
        let mut follower = Follower::new();
        assert!(!follower.shows("election", Some(200)));

        follower.election_timer.confirm("election");
        assert!(follower.shows("election", Some(200)));
        assert!(!follower.shows("lease", Some(300)));
        assert!(follower.shows("election", None));
    }

    #[test]
    fn timers_with_new_names_are_recognized_by_their_length() {
        let mut follower = Follower::new();
        assert!(follower.shows("timer-1", Some(400)));
        assert!(follower.shows("timer-2", Some(500)));
        assert!(!follower.shows("timer-1", None));
        assert!(!follower.shows("timer-3", Some(100)));
    }

    #[test]
    fn periodic_tick_is_not_shown() {
        let mut follower = Follower::new();
        follower.election_timer.confirm("tick");
        assert!(!follower.shows("tick", Some(20)));
    }
}
