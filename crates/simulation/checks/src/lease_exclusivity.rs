//! Lease exclusivity check (Gray and Cheriton, "Leases", SOSP 1989).
//!
//! **Grantors.** A grantor must not grant a lease while its previous lease to another node is still valid. The grant
//! time and the expiry time both come from the grantor's own clock, so the rule holds under any clock skew. The rule
//! also holds across restarts. On startup, a process reports the earliest time at which it would grant a lease. The
//! check can therefore detect a forgotten lease even if no node requests a new one.
//!
//! A node may follow a new leader before the lease expires, because that leader already has leases from a majority. A
//! node that becomes leader grants a lease to itself, and the same rule applies to that lease. Only the holder can
//! release a lease.
//!
//! **Holders.** A holder must not rely on a lease for longer than the grantor honours it. For example, a holder that
//! starts its timer only when the response arrives overestimates the lease by the response latency. This causes harm
//! only if the holder is partitioned at that time. The rule compares two clocks, so it applies only until the first
//! clock fault.
//!
//! After a clock fault, the check requires only that the holder's remaining time does not exceed the full lease
//! duration. A holder that uses a monotonic clock always meets this bound. A holder that uses the wall clock can exceed
//! it if the clock is set back.
//!
//! **Mutual exclusion.** No two nodes believe that they hold the lease at the same time. This belief lasts from a
//! node's `Role` event until the lease expires on the node's own clock. The rule applies only until the first clock
//! fault. The clients of a lock service measure their sessions in true time, so for them it always applies.
//!
//! A lease counts as granted once the grantor's response is in flight. If the grantor crashes before sending it, the
//! grant is void and the previous lease still applies.

use super::leader_tenures::{LeaderTenure, tenures};
use super::{Certificate, CheckName, Finding, Seconds, Violation};
use litemap::LiteMap;
use schism_trace::time::{LocalTime, ScenarioTime};
use schism_trace::{Event, EventKind, HostId, RECORDS_PER_LEASE, Trace};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use tiny_sort::stable::sort_by_key;

/// Returns a violation for the first lease that was granted too early, relied on for too long, or held by two nodes.
///
/// `first_clock_fault` is the simulated time from which clocks may be wrong.
pub fn check(trace: &Trace, first_clock_fault: ScenarioTime) -> Option<Violation> {
    check_grantors(trace)
        .or_else(|| check_holders(trace, first_clock_fault))
        .or_else(|| check_mutual_exclusion(trace, first_clock_fault))
        .or_else(|| check_lock_holders(trace))
}

/// An interval between two events of a client, during which it believes that it holds the lock.
#[derive(Clone, Copy)]
struct LockHold {
    client: u32,
    from: ScenarioTime,
    until: ScenarioTime,
}

/// Returns the holds of all clients, sorted by their start. Each event of a client supersedes its previous one.
fn lock_holds(trace: &Trace) -> Vec<LockHold> {
    let mut holds: Vec<LockHold> = Vec::new();
    let mut latest_index_by_client = BTreeMap::new();
    for event in &trace.events {
        let EventKind::Lock { client, remaining } = event.kind else {
            continue;
        };

        let superseded = latest_index_by_client.insert(client, holds.len());
        if let Some(superseded) = superseded {
            holds[superseded].until = holds[superseded].until.min(event.time);
        }
        holds.push(LockHold {
            client,
            from: event.time,
            until: event.time + remaining,
        });
    }

    holds.retain(|hold| hold.from < hold.until);
    holds
}

/// Finds the first time at which two clients of a lock service both believe that they hold the lock.
fn check_lock_holders(trace: &Trace) -> Option<Violation> {
    // The intervals are sorted by their start, so the first overlap is one of neighbours.
    let holds = lock_holds(trace);
    let mut neighbours = holds.iter().zip(holds.iter().skip(1));
    let (first, second) = neighbours.find(|(first, second)| second.from < first.until)?;
    let from = second.from;
    let until = first.until.min(second.until);

    let finding = LeaseViolation::TwoLockHolders {
        first: first.client,
        second: second.client,
        since: Seconds(from),
        until: Seconds(until),
    };
    let certificate = Certificate {
        finding: finding.into(),
        since: Some(from),
        at: Some(until),
        ..Certificate::default()
    };
    Some(Violation {
        check: CheckName::LeaseExclusivity,
        certificate,
    })
}

/// Returns the leader tenures, sorted by their start. Each ends early if the node believes that its lease has expired,
/// or at the first clock fault.
fn leased_tenures(trace: &Trace, first_clock_fault: ScenarioTime) -> Vec<LeaderTenure> {
    // For each node, the intervals of simulated time during which the node believed that it held a valid lease from any
    // grantor.
    let mut claims: LiteMap<HostId, Vec<Range<ScenarioTime>>> = LiteMap::new();
    for event in &trace.events {
        if let EventKind::Leased { local_time, until, .. } = event.kind {
            let remaining = until - local_time;
            let expiry = event.time + remaining;
            claims.entry(event.host).or_default().push(event.time..expiry);
        }
    }

    let mut leased = tenures(trace);
    leased.retain(|tenure| claims.contains_key(&tenure.node));
    for tenure in &mut leased {
        let valid_until = end_of_unbroken_claims(&claims[&tenure.node], tenure.from);
        tenure.until = tenure.until.min(valid_until).min(first_clock_fault);
    }

    sort_by_key(&mut leased, |tenure| tenure.from);
    leased
}

/// Returns the time at which `claims`, sorted by their start, first leave a gap that extends beyond `from`.
fn end_of_unbroken_claims(claims: &[Range<ScenarioTime>], from: ScenarioTime) -> ScenarioTime {
    let mut valid_until = ScenarioTime::ZERO;
    for claim in claims {
        let follows_gap = claim.start > valid_until.max(from);
        if follows_gap {
            break;
        }
        valid_until = valid_until.max(claim.end);
    }
    valid_until
}

/// Returns the first two of `tenures`, sorted by their start, in which different nodes lead one scope at once.
fn first_overlapping_pair(tenures: &[LeaderTenure]) -> Option<(&LeaderTenure, &LeaderTenure)> {
    for (index, second) in tenures.iter().enumerate() {
        for first in &tenures[..index] {
            let are_rivals = first.scope == second.scope && first.node != second.node;
            let overlap_end = first.until.min(second.until);
            if are_rivals && second.from < overlap_end {
                return Some((first, second));
            }
        }
    }
    None
}

/// Finds the first time at which two nodes both believe that they hold the same lease.
fn check_mutual_exclusion(trace: &Trace, first_clock_fault: ScenarioTime) -> Option<Violation> {
    let beliefs = leased_tenures(trace, first_clock_fault);
    let (first, second) = first_overlapping_pair(&beliefs)?;

    let until = first.until.min(second.until);
    let finding = LeaseViolation::TwoLeaseHolders {
        first: trace.name(first.node).to_string(),
        second: trace.name(second.node).to_string(),
        since: Seconds(second.from),
        until: Seconds(until),
    };
    let certificate = Certificate {
        finding: finding.into(),
        nodes: vec![first.node, second.node],
        terms: vec![first.term, second.term],
        since: Some(second.from),
        at: Some(until),
        ..Certificate::default()
    };
    Some(Violation {
        check: CheckName::LeaseExclusivity,
        certificate,
    })
}

/// The most that a grantor guarantees to the holder of its lease.
struct Guarantee {
    holder: HostId,
    length: Duration,
    /// The latest possible expiry, in simulated time.
    expiry: ScenarioTime,
}

impl Guarantee {
    /// Returns the guarantee of a lease that was granted to `holder` at `now`.
    fn new(holder: HostId, now: ScenarioTime, recorded_length: Duration) -> Guarantee {
        // Renewals are recorded only in steps, so allow for one unrecorded step.
        let length = recorded_length + recorded_length / RECORDS_PER_LEASE;
        Guarantee {
            holder,
            length,
            expiry: now + length,
        }
    }

    /// Returns a violation if the holder, at `event`, relies on more `remaining` time than `grantor` honours.
    fn check_reliance(
        &self,
        event: &Event,
        grantor: HostId,
        remaining: Duration,
        first_clock_fault: ScenarioTime,
    ) -> Option<Violation> {
        // After a clock fault, only the lease's duration is a valid bound.
        let honoured = if event.time < first_clock_fault {
            self.expiry - event.time
        } else {
            self.length
        };
        if remaining <= honoured {
            return None;
        }

        let finding = LeaseViolation::Overestimated {
            time: Seconds(event.time),
            holder: self.holder,
            excess: Seconds(remaining - honoured),
            grantor,
        };
        Some(violation(event, &[self.holder, grantor], &[], finding))
    }
}

/// Finds the first holder that relies on a lease for longer than its grantor honours it.
fn check_holders(trace: &Trace, first_clock_fault: ScenarioTime) -> Option<Violation> {
    let mut by_grantor: LiteMap<HostId, Guarantee> = LiteMap::new();
    for event in &trace.events {
        match event.kind {
            // A grantor gives a lease.
            EventKind::Lease {
                to, local_time, until, ..
            } => {
                by_grantor.insert(event.host, Guarantee::new(to, event.time, until - local_time));
            }
            // A holder relies on a lease. Ignore one that has already expired, for example during a pause.
            EventKind::Leased { by, local_time, until } if local_time < until => {
                if let Some(guarantee) = by_grantor.get(&by)
                    && guarantee.holder == event.host
                    && let Some(violation) = guarantee.check_reliance(event, by, until - local_time, first_clock_fault)
                {
                    return Some(violation);
                }
            }
            _ => {}
        }
    }
    None
}

/// Finds the first grantor that grants a lease, or is willing to, while its previous one is valid.
fn check_grantors(trace: &Trace) -> Option<Violation> {
    let mut grantors = LiteMap::new_vec();
    trace
        .events
        .iter()
        .find_map(|event| apply_to_grantor(&mut grantors, event))
}

/// Applies `event` to the grantor on its host, and returns the violation that it reveals, if any.
fn apply_to_grantor(grantors: &mut LiteMap<HostId, Grantor>, event: &Event) -> Option<Violation> {
    match event.kind {
        EventKind::Lease {
            to,
            term,
            requested,
            local_time,
            until,
        } => {
            let grantor = grantors.entry(event.host).or_default();

            // With a lease to no node, a starting process reports when it would first grant one.
            let is_startup_report = to == HostId::WORLD;
            if is_startup_report {
                let first_grant = until.max(local_time);
                return grantor.check_restart(event, first_grant);
            }

            let grant = Grant {
                holder: to,
                term,
                requested,
                start: local_time,
                expiry: until,
            };
            grantor.record_grant(event, grant)
        }
        // A grant becomes binding once the grantor sends a reply to the holder.
        EventKind::Send { to, class, .. } if class.can_be_reply() => {
            if let Some(grantor) = grantors.get_mut(&event.host) {
                grantor.record_reply(to);
            }
            None
        }
        EventKind::Start => {
            grantors.entry(event.host).or_default().restart();
            None
        }
        _ => None,
    }
}

/// A lease, with times on the grantor's clock.
#[derive(Clone, Copy)]
struct Grant {
    holder: HostId,
    term: u64,
    /// Whether the holder requested the lease.
    requested: bool,
    start: LocalTime,
    expiry: LocalTime,
}

/// The leases that one node has granted.
#[derive(Default)]
struct Grantor {
    current: Option<Grant>,
    /// The earlier value of `current`, until the new holder has been notified. A restart before then restores it.
    rollback: Option<Option<Grant>>,
}

impl Grantor {
    fn record_reply(&mut self, to: HostId) {
        if self.current.is_some_and(|grant| grant.holder == to) {
            self.rollback = None;
        }
    }

    fn restart(&mut self) {
        if let Some(earlier) = self.rollback.take() {
            self.current = earlier;
        }
    }

    /// Checks that the current lease expires by `free_from`, from which the restarted grantor would grant another.
    fn check_restart(&self, event: &Event, free_from: LocalTime) -> Option<Violation> {
        let grant = self.current?;
        if grant.expiry <= free_from {
            return None;
        }

        let finding = LeaseViolation::ForgottenInRestart {
            grantor: event.host,
            time: Seconds(event.time),
            remaining: Seconds(grant.expiry - free_from),
            holder: grant.holder,
        };
        Some(violation(event, &[event.host, grant.holder], &[grant.term], finding))
    }

    /// Records `grant`, and returns a violation if it was requested while another node's lease is valid.
    fn record_grant(&mut self, event: &Event, grant: Grant) -> Option<Violation> {
        let Some(rival) = self.current.filter(|current| current.holder != grant.holder) else {
            self.replace_current(grant);
            return None;
        };

        // A node cannot release the lease of another.
        let is_release = !grant.requested && grant.expiry <= grant.start;
        if is_release {
            return None;
        }
        self.replace_current(grant);

        let is_granted_early = grant.requested && grant.start < rival.expiry;
        if !is_granted_early {
            return None;
        }

        let finding = LeaseViolation::GrantedEarly {
            grantor: event.host,
            to: grant.holder,
            time: Seconds(event.time),
            holder: rival.holder,
            remaining: Seconds(rival.expiry - grant.start),
        };
        let nodes = [event.host, rival.holder, grant.holder];
        Some(violation(event, &nodes, &[rival.term, grant.term], finding))
    }

    /// Makes `grant` the current lease. A restart voids a change of holder until the new holder is notified, so this
    /// remembers what to restore.
    fn replace_current(&mut self, grant: Grant) {
        let is_new_holder = self.current.is_none_or(|current| current.holder != grant.holder);
        if is_new_holder && self.rollback.is_none() {
            self.rollback = Some(self.current);
        }
        self.current = Some(grant);
    }
}

fn violation(event: &Event, nodes: &[HostId], terms: &[u64], finding: LeaseViolation) -> Violation {
    Violation::from_event(CheckName::LeaseExclusivity, event, nodes, terms, finding)
}

/// A violation of lease exclusivity.
#[derive(Debug, thiserror::Error)]
enum LeaseViolation {
    #[error("clients {first} and {second} both believed that they held the lock from {since} to {until}")]
    TwoLockHolders {
        first: u32,
        second: u32,
        since: Seconds,
        until: Seconds,
    },
    #[error("{first} and {second} both believed that they held the lease from {since} to {until}")]
    TwoLeaseHolders {
        first: String,
        second: String,
        since: Seconds,
        until: Seconds,
    },
    #[error(
        "at {time}, {holder} assumed that its lease would last {excess} longer than its grantor {grantor} guarantees"
    )]
    Overestimated {
        time: Seconds,
        holder: HostId,
        excess: Seconds<Duration>,
        grantor: HostId,
    },
    #[error(
        "{grantor} started at {time} and was willing to grant a new lease too early, {remaining} before its lease to \
         {holder} expired"
    )]
    ForgottenInRestart {
        grantor: HostId,
        time: Seconds,
        remaining: Seconds<Duration>,
        holder: HostId,
    },
    #[error(
        "{grantor} granted {to} a lease at {time} while its lease to {holder} had {remaining} remaining on its own \
         clock"
    )]
    GrantedEarly {
        grantor: HostId,
        to: HostId,
        time: Seconds,
        holder: HostId,
        remaining: Seconds<Duration>,
    },
}

impl Finding for LeaseViolation {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_steps::{N1, N2, N3, at_ns};
    use schism_trace::{KeyScope, MessageId, MessageKind, Role};

    fn requested(holder: HostId, nanos: Range<u64>) -> Grant {
        Grant {
            holder,
            term: 0,
            requested: true,
            start: LocalTime::from_nanos(nanos.start),
            expiry: LocalTime::from_nanos(nanos.end),
        }
    }

    fn unrequested(holder: HostId, start: u64, expiry: u64) -> Grant {
        Grant {
            requested: false,
            ..requested(holder, start..expiry)
        }
    }

    /// Creates the release of the lease of `holder`: a lease that expires as it starts.
    fn released(holder: HostId, nanos: u64) -> Grant {
        unrequested(holder, nanos, nanos)
    }

    /// Creates the report of a grantor that starts at `start` and would grant a lease from `free_from`.
    fn restarted(start: u64, free_from: u64) -> Grant {
        unrequested(HostId::WORLD, start, free_from)
    }

    /// Checks a sequence of grants by n3. The position of each is its time and its term.
    fn check_grants(grants: &[Grant]) -> Option<Certificate> {
        let steps = (0..).zip(grants).map(|(at, grant)| {
            let kind = EventKind::Lease {
                to: grant.holder,
                term: at,
                requested: grant.requested,
                local_time: grant.start,
                until: grant.expiry,
            };
            (at, 3, kind)
        });
        check(&crate::test_trace(3, steps), ScenarioTime::NEVER).map(|violation| violation.certificate)
    }

    #[test]
    fn lease_must_expire_before_next_grant() {
        // An unrequested grant renews n1's lease until 15.
        let is_early = |next| check_grants(&[requested(N1, 0..10), unrequested(N1, 5, 15), next]).is_some();

        assert!(!is_early(requested(N2, 15..25)), "the first lease has expired");
        assert!(is_early(requested(N2, 14..24)));
        assert!(
            !is_early(unrequested(N2, 14, 24)),
            "a node may follow a leader that has leases from other nodes"
        );
    }

    #[test]
    fn lease_binds_grantor_until_holder_releases_it() {
        let overlaps = |grants: &[_]| check_grants(grants).is_some();

        assert!(
            !overlaps(&[requested(N1, 0..10), released(N1, 5), requested(N2, 6..16)]),
            "the holder released the lease"
        );
        assert!(
            overlaps(&[requested(N1, 0..10), unrequested(N2, 5, 0), requested(N2, 6..16)]),
            "only the holder can release a lease"
        );
        assert!(
            overlaps(&[requested(N1, 0..10), requested(N3, 6..16)]),
            "n3 grants itself a lease"
        );
    }

    /// Creates the event of a lease that lasts from `nanos.start` to `nanos.end`. Its start is also its term.
    fn lease(to: HostId, requested: bool, nanos: Range<u64>) -> EventKind {
        EventKind::Lease {
            to,
            term: nanos.start,
            requested,
            local_time: LocalTime::from_nanos(nanos.start),
            until: LocalTime::from_nanos(nanos.end),
        }
    }

    fn requested_lease(to: HostId, nanos: Range<u64>) -> EventKind {
        lease(to, true, nanos)
    }

    fn reply_to(to: HostId) -> EventKind {
        let message = MessageId { host: N3, number: 1 };
        EventKind::Send {
            to,
            message,
            class: MessageKind::VoteReply,
            cause: None,
            payload: 0,
        }
    }

    /// Returns `true` if these events of the grantor n3 violate lease exclusivity.
    fn is_violation(steps: &[EventKind]) -> bool {
        let trace = crate::test_trace(3, (0..).zip(steps).map(|(time, kind)| (time, 3, *kind)));
        check(&trace, ScenarioTime::NEVER).is_some()
    }

    /// A grantor gives a lease to n1, then to n2, and restarts. It then gives n1 a lease that overlaps that of n2,
    /// which is a violation only if it had replied to n2.
    #[test]
    fn grant_is_void_if_holder_was_never_notified() {
        let restart = EventKind::Start;
        let to_n1 = requested_lease(N1, 0..10);
        let to_n1_again = requested_lease(N1, 13..23);

        for is_requested in [true, false] {
            let to_n2 = lease(N2, is_requested, 12..22);

            let no_reply = [to_n1, reply_to(N1), to_n2, restart, to_n1_again];
            assert!(!is_violation(&no_reply), "n2 was never notified");

            let other_reply = [to_n1, reply_to(N1), to_n2, reply_to(N1), restart, to_n1_again];
            assert!(
                !is_violation(&other_reply),
                "a reply to another node does not notify n2"
            );

            let notified = [to_n1, reply_to(N1), to_n2, reply_to(N2), restart, to_n1_again];
            assert!(is_violation(&notified));
        }
    }

    #[test]
    fn void_grant_restores_previous_lease() {
        let previous = requested_lease(N1, 0..10);
        let void = requested_lease(N2, 12..22);
        let overlapping_previous = requested_lease(HostId(4), 5..15);

        let steps = [previous, reply_to(N1), void, EventKind::Start, overlapping_previous];
        assert!(is_violation(&steps), "the previous lease still applies");
    }

    /// n3 grants n1 a lease until time 10 and restarts at time 4.
    #[test]
    fn restarted_grantor_must_honour_earlier_lease() {
        let starts = |free_from| check_grants(&[requested(N1, 0..10), restarted(4, free_from)]);
        assert!(starts(10).is_none());
        assert!(starts(14).is_none());
        assert!(starts(9).is_some(), "this is a violation even before any request");
        assert!(starts(0).is_some());

        assert!(check_grants(&[restarted(4, 0)]).is_none(), "no lease was granted");
        assert!(
            check_grants(&[requested(N1, 0..10), restarted(11, 0)]).is_none(),
            "the lease has expired"
        );
        assert!(
            check_grants(&[requested(N1, 0..10), restarted(4, 14), requested(N2, 9..19)]).is_some(),
            "the grantor must wait as long as it announced"
        );
    }

    /// At 1000 ms, n3 grants n1 a lease of 800 ms. At 1100 ms, n1 reports that it relies on the lease until `until_ms`.
    /// Returns `true` if that is a violation.
    fn outlasts_grant(until_ms: u64, first_clock_fault: ScenarioTime) -> bool {
        const HOLDER_CLOCK_AHEAD_MS: u64 = 7000;

        let grant = EventKind::Lease {
            to: N1,
            term: 1,
            requested: true,
            local_time: LocalTime::from_millis(1000),
            until: LocalTime::from_millis(1800),
        };
        let leased = EventKind::Leased {
            by: N3,
            local_time: LocalTime::from_millis(HOLDER_CLOCK_AHEAD_MS + 1100),
            until: LocalTime::from_millis(HOLDER_CLOCK_AHEAD_MS + until_ms),
        };
        let trace = crate::test_trace_in(ScenarioTime::from_millis, 3, [(1000, 3, grant), (1100, 1, leased)]);
        check(&trace, first_clock_fault).is_some()
    }

    /// The recorded lease ends at 1800 ms, and an unrecorded renewal may add 100 ms.
    #[test]
    fn holder_must_not_outlast_grant() {
        let late_clock_fault = ScenarioTime::from_millis(2000);
        assert!(!outlasts_grant(1790, late_clock_fault));
        assert!(
            !outlasts_grant(1900, late_clock_fault),
            "n3 may have renewed the lease since"
        );
        assert!(outlasts_grant(1901, late_clock_fault));
    }

    /// The holder reports at 1100 ms on a lease that lasts at most 900 ms.
    #[test]
    fn only_lease_duration_bounds_holder_after_clock_fault() {
        let clock_fault = ScenarioTime::from_millis(1050);
        assert!(
            !outlasts_grant(1901, clock_fault),
            "clocks are not compared after a clock fault"
        );
        assert!(!outlasts_grant(2000, clock_fault));
        assert!(
            outlasts_grant(2001, clock_fault),
            "the remaining time never exceeds the lease duration"
        );
    }

    const NO_CLOCK_FAULT: ScenarioTime = ScenarioTime::NEVER;

    fn becomes(role: Role) -> EventKind {
        EventKind::Role {
            role,
            scope: KeyScope::All,
            term: 1,
        }
    }

    fn leased(local_nanos: Range<u64>) -> EventKind {
        EventKind::Leased {
            by: N3,
            local_time: LocalTime::from_nanos(local_nanos.start),
            until: LocalTime::from_nanos(local_nanos.end),
        }
    }

    /// n1 holds the lease from time 10 to 50. After the events `between`, n2 holds it for 40 ns starting at `from`.
    fn takeover_at(
        from: u64,
        between: &[(u64, u16, EventKind)],
        first_clock_fault: ScenarioTime,
    ) -> Option<Certificate> {
        let mut events = vec![at_ns(10, N1, becomes(Role::Leader)), at_ns(10, N1, leased(1010..1050))];
        events.extend(between);
        events.extend([
            at_ns(from, N2, leased(from..from + 40)),
            at_ns(from, N2, becomes(Role::Leader)),
            at_ns(99, N3, EventKind::Start),
        ]);
        let trace = crate::test_trace(3, events);
        check_mutual_exclusion(&trace, first_clock_fault).map(|violation| violation.certificate)
    }

    /// n1 holds the lease until time 50, and n2 takes over.
    #[test]
    fn overlapping_holders_are_reported() {
        let certificate = takeover_at(49, &[], NO_CLOCK_FAULT).unwrap();
        assert_eq!(certificate.since, Some(ScenarioTime::from_nanos(49)));
        assert_eq!(certificate.at, Some(ScenarioTime::from_nanos(50)));
        assert_eq!(certificate.nodes, [N1, N2]);

        assert_eq!(
            takeover_at(50, &[], NO_CLOCK_FAULT),
            None,
            "n1's lease has expired without any notification"
        );
    }

    /// n1 holds the lease until time 50, unless an event changes that before n2 takes over.
    #[test]
    fn overlap_depends_on_release_crash_renewal_and_clock_fault() {
        assert_eq!(
            takeover_at(49, &[at_ns(49, N1, becomes(Role::Follower))], NO_CLOCK_FAULT),
            None,
            "n1 released the lease"
        );
        assert_eq!(
            takeover_at(49, &[at_ns(48, N1, EventKind::Crash)], NO_CLOCK_FAULT),
            None
        );

        // n1's clock is 1000 ns ahead, so this lasts until time 85.
        let renewal = at_ns(45, N1, leased(1045..1085));
        assert!(
            takeover_at(60, &[renewal], NO_CLOCK_FAULT).is_some(),
            "n1 renewed the lease"
        );

        let clock_fault = ScenarioTime::from_nanos(49);
        assert_eq!(
            takeover_at(49, &[], clock_fault),
            None,
            "clocks are not compared after a clock fault"
        );
    }

    #[test]
    fn certificate_reports_remaining_lease_time() {
        let certificate = check_grants(&[
            requested(N1, 0..9_000_000_000),
            requested(N2, 2_500_000_000..11_500_000_000),
        ])
        .unwrap();

        assert_eq!(
            certificate.to_string(),
            "n3 granted n2 a lease at 0.000 s while its lease to n1 had 6.500 s remaining on its own clock"
        );
        assert_eq!(certificate.nodes, [3, 1, 2].map(HostId));
        assert_eq!(certificate.terms, [0, 1]);
        assert_eq!(certificate.at, Some(ScenarioTime::from_nanos(1)));
    }
}
