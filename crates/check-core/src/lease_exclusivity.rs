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
use schism_trace::time::{LocalTime, ScenarioTime};
use schism_trace::{Event, EventKind, HostId, RECORDS_PER_LEASE, Trace};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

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
    let mut latest_by_client = BTreeMap::new();
    for event in &trace.events {
        let EventKind::Lock { client, remaining } = event.kind else {
            continue;
        };

        let previous = latest_by_client.insert(client, holds.len());
        if let Some(previous) = previous {
            holds[previous].until = holds[previous].until.min(event.time);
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
    let mut claims: BTreeMap<HostId, Vec<Range<ScenarioTime>>> = BTreeMap::new();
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
        let mut valid_until = ScenarioTime::ZERO;
        for claim in &claims[&tenure.node] {
            let follows_gap = claim.start > valid_until.max(tenure.from);
            if follows_gap {
                break;
            }
            valid_until = valid_until.max(claim.end);
        }
        tenure.until = tenure.until.min(valid_until).min(first_clock_fault);
    }

    leased.sort_by_key(|tenure| tenure.from);
    leased
}

/// Finds the first time at which two nodes both believe that they hold the same lease.
fn check_mutual_exclusion(trace: &Trace, first_clock_fault: ScenarioTime) -> Option<Violation> {
    let beliefs = leased_tenures(trace, first_clock_fault);
    let (first, second) = beliefs.iter().enumerate().find_map(|(at, second)| {
        let is_rival = |first: &&LeaderTenure| first.scope == second.scope && first.node != second.node;
        let rival = beliefs[..at]
            .iter()
            .filter(is_rival)
            .find(|first| first.until.min(second.until) > second.from)?;
        Some((rival, second))
    })?;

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

/// Finds the first holder that relies on a lease for longer than its grantor honours it.
fn check_holders(trace: &Trace, first_clock_fault: ScenarioTime) -> Option<Violation> {
    let mut by_grantor: BTreeMap<HostId, Guarantee> = BTreeMap::new();
    for event in &trace.events {
        match event.kind {
            EventKind::Lease {
                to, local_time, until, ..
            } => {
                let recorded_length = until - local_time;
                // Renewals are recorded only in steps, so allow for one unrecorded step.
                let length = recorded_length + recorded_length / RECORDS_PER_LEASE;
                let guarantee = Guarantee {
                    holder: to,
                    length,
                    expiry: event.time + length,
                };
                by_grantor.insert(event.host, guarantee);
            }
            // Ignore a lease that has already expired, for example because the node was paused.
            EventKind::Leased { by, local_time, until } if local_time < until => {
                let holder = event.host;
                let Some(guarantee) = by_grantor.get(&by).filter(|guarantee| guarantee.holder == holder) else {
                    continue;
                };

                // After a clock fault, only the lease's duration is a valid bound.
                let honoured = if event.time < first_clock_fault {
                    guarantee.expiry - event.time
                } else {
                    guarantee.length
                };
                let remaining = until - local_time;
                if remaining <= honoured {
                    continue;
                }

                let finding = LeaseViolation::Overestimated {
                    time: Seconds(event.time),
                    holder,
                    excess: Seconds(remaining - honoured),
                    grantor: by,
                };
                return Some(violation(event, &[holder, by], &[], finding));
            }
            _ => {}
        }
    }
    None
}

/// Finds the first grantor that grants a lease, or is willing to, while its previous one is valid.
fn check_grantors(trace: &Trace) -> Option<Violation> {
    let mut grantors: BTreeMap<HostId, Grantor> = BTreeMap::new();
    for event in &trace.events {
        match event.kind {
            EventKind::Lease {
                to,
                term,
                requested,
                local_time,
                until,
            } => {
                let grantor = grantors.entry(event.host).or_default();
                let grant = Grant {
                    holder: to,
                    term,
                    requested,
                    start: local_time,
                    expiry: until,
                };

                // With a lease to nobody, a starting process reports when it would first grant one.
                let violation = if to == HostId::WORLD {
                    grantor.check_restart(event, until.max(local_time))
                } else {
                    grantor.record_grant(event, grant)
                };
                if violation.is_some() {
                    return violation;
                }
            }
            EventKind::Send { to, class, .. } if class == class.reply() => {
                if let Some(grantor) = grantors.get_mut(&event.host) {
                    grantor.record_reply(to);
                }
            }
            EventKind::Start => grantors.entry(event.host).or_default().restart(),
            _ => {}
        }
    }
    None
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
        let rival = self.current.filter(|current| current.holder != grant.holder);

        // Only the holder can release a lease.
        let is_release = !grant.requested && grant.expiry <= grant.start;
        if is_release && rival.is_some() {
            return None;
        }

        let is_new_holder = rival.is_some() || self.current.is_none();
        if is_new_holder && self.rollback.is_none() {
            self.rollback = Some(self.current);
        }
        self.current = Some(grant);

        let rival = rival?;
        if !grant.requested || rival.expiry <= grant.start {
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
    use schism_trace::{KeyScope, MessageId, MessageKind, Role};

    fn requested(holder: u16, nanos: Range<u64>) -> Grant {
        Grant {
            holder: HostId(holder),
            term: 0,
            requested: true,
            start: LocalTime::from_nanos(nanos.start),
            expiry: LocalTime::from_nanos(nanos.end),
        }
    }

    fn unrequested(holder: u16, start: u64, expiry: u64) -> Grant {
        Grant {
            requested: false,
            ..requested(holder, start..expiry)
        }
    }

    /// Creates the report of a grantor that starts at `start` and would grant a lease from `free_from`.
    fn restarted(start: u64, free_from: u64) -> Grant {
        unrequested(0, start, free_from)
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
        let overlaps = |grants: &[_]| check_grants(grants).is_some();
        let first = [requested(1, 0..10), unrequested(1, 5, 15)];
        let after = |next| overlaps(&[&first[..], &[next]].concat());

        assert!(!after(requested(2, 15..25)), "the first lease has expired");
        assert!(after(requested(2, 14..24)));
        assert!(
            !after(unrequested(2, 14, 24)),
            "a node may follow a leader that has leases from other nodes"
        );

        assert!(
            !overlaps(&[requested(1, 0..10), unrequested(1, 5, 5), requested(2, 6..16)]),
            "the holder released the lease"
        );
        assert!(
            overlaps(&[requested(1, 0..10), unrequested(2, 5, 0), requested(2, 6..16)]),
            "only the holder can release a lease"
        );
        assert!(
            overlaps(&[requested(1, 0..10), requested(3, 6..16)]),
            "n3 grants itself a lease"
        );
    }

    /// n3 grants n1 a lease until time 10 and n2 a lease at time 12. It then restarts, and n1 requests a lease again at
    /// time 13.
    #[test]
    fn grant_is_void_if_holder_was_never_notified() {
        let lease = |to, requested, start| EventKind::Lease {
            to: HostId(to),
            term: start,
            requested,
            local_time: LocalTime::from_nanos(start),
            until: LocalTime::from_nanos(start + 10),
        };
        let reply_to = |to| {
            let message = MessageId {
                host: HostId(3),
                number: 1,
            };
            EventKind::Send {
                to: HostId(to),
                message,
                class: MessageKind::VoteReply,
                cause: None,
                payload: 0,
            }
        };
        let overlaps = |steps: &[EventKind]| {
            let trace = crate::test_trace(3, (0..).zip(steps).map(|(time, kind)| (time, 3, *kind)));
            check(&trace, ScenarioTime::NEVER).is_some()
        };

        let first = lease(1, true, 0);
        let again = lease(1, true, 13);
        for is_requested in [true, false] {
            let second = lease(2, is_requested, 12);
            assert!(
                !overlaps(&[first, reply_to(1), second, EventKind::Start, again]),
                "n2 was never notified"
            );
            assert!(
                !overlaps(&[first, reply_to(1), second, reply_to(1), EventKind::Start, again]),
                "a reply to another node does not notify n2"
            );
            assert!(overlaps(&[
                first,
                reply_to(1),
                second,
                reply_to(2),
                EventKind::Start,
                again
            ]));
        }

        assert!(
            overlaps(&[
                first,
                reply_to(1),
                lease(2, true, 12),
                EventKind::Start,
                lease(4, true, 5)
            ]),
            "the previous lease still applies"
        );
    }

    /// n3 grants n1 a lease until time 10 and restarts at time 4.
    #[test]
    fn restarted_grantor_must_honour_earlier_lease() {
        let starts = |free_from| check_grants(&[requested(1, 0..10), restarted(4, free_from)]);
        assert!(starts(10).is_none());
        assert!(starts(14).is_none());
        assert!(starts(9).is_some(), "this is a violation even before any request");
        assert!(starts(0).is_some());

        assert!(check_grants(&[restarted(4, 0)]).is_none(), "no lease was granted");
        assert!(
            check_grants(&[requested(1, 0..10), restarted(11, 0)]).is_none(),
            "the lease has expired"
        );
        assert!(
            check_grants(&[requested(1, 0..10), restarted(4, 14), requested(2, 9..19)]).is_some(),
            "the grantor must wait as long as it announced"
        );
    }

    /// n3 grants n1 an 800 ms lease at 1 s. n1, whose clock is 7 s ahead, relies on the lease until `until_ms`.
    #[test]
    fn holder_must_not_outlast_grant() {
        let is_late = |until_ms: u64, clock_fault_ms: u64| {
            let grant = EventKind::Lease {
                to: HostId(1),
                term: 1,
                requested: true,
                local_time: LocalTime::from_millis(1000),
                until: LocalTime::from_millis(1800),
            };
            let leased = EventKind::Leased {
                by: HostId(3),
                local_time: LocalTime::from_millis(8100),
                until: LocalTime::from_millis(7000 + until_ms),
            };
            let trace = crate::test_trace_in(ScenarioTime::from_millis, 3, [(1000, 3, grant), (1100, 1, leased)]);
            check(&trace, ScenarioTime::from_millis(clock_fault_ms)).is_some()
        };

        assert!(!is_late(1790, 2000));
        assert!(!is_late(1900, 2000), "n3 may have renewed the lease since");
        assert!(is_late(1901, 2000));

        assert!(!is_late(1901, 1050), "clocks are not compared after a clock fault");
        assert!(!is_late(2000, 1050));
        assert!(
            is_late(2001, 1050),
            "the remaining time never exceeds the lease duration"
        );
    }

    /// n1 holds the lease from time 10 to 50. n2 holds it for 40 ns starting at `from`.
    #[test]
    fn overlapping_holders_are_reported() {
        let lead = |role| EventKind::Role {
            role,
            scope: KeyScope::All,
            term: 1,
        };
        let leased = |local_time, until| EventKind::Leased {
            by: HostId(3),
            local_time: LocalTime::from_nanos(local_time),
            until: LocalTime::from_nanos(until),
        };
        let violation = |from: u64, between: &[(u64, u16, EventKind)], first_clock_fault| {
            let mut events = vec![(10, 1, lead(Role::Leader)), (10, 1, leased(1010, 1050))];
            events.extend(between);
            events.extend([
                (from, 2, leased(from, from + 40)),
                (from, 2, lead(Role::Leader)),
                (99, 3, EventKind::Start),
            ]);
            let trace = crate::test_trace(3, events);
            check_mutual_exclusion(&trace, first_clock_fault).map(|violation| violation.certificate)
        };

        let certificate = violation(49, &[], ScenarioTime::NEVER).unwrap();
        assert_eq!(certificate.since, Some(ScenarioTime::from_nanos(49)));
        assert_eq!(certificate.at, Some(ScenarioTime::from_nanos(50)));
        assert_eq!(certificate.nodes, [HostId(1), HostId(2)]);

        assert_eq!(
            violation(50, &[], ScenarioTime::NEVER),
            None,
            "n1's lease has expired without any notification"
        );
        assert_eq!(
            violation(49, &[(49, 1, lead(Role::Follower))], ScenarioTime::NEVER),
            None,
            "n1 released the lease"
        );
        assert_eq!(violation(49, &[(48, 1, EventKind::Crash)], ScenarioTime::NEVER), None);
        assert!(
            violation(60, &[(45, 1, leased(1045, 1085))], ScenarioTime::NEVER).is_some(),
            "n1 renewed the lease"
        );
        assert_eq!(
            violation(49, &[], ScenarioTime::from_nanos(49)),
            None,
            "clocks are not compared after a clock fault"
        );
    }

    #[test]
    fn certificate_reports_remaining_lease_time() {
        let certificate = check_grants(&[
            requested(1, 0..9_000_000_000),
            requested(2, 2_500_000_000..11_500_000_000),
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
