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
use schism_trace::{EventKind, HostId, RECORDS_PER_LEASE, Trace};
use std::collections::BTreeMap;

/// The holder of a lease, its term, and its expiry time in nanoseconds on the grantor's clock.
type Grant = (HostId, u64, u64);

/// Returns a violation for the first lease that was granted too early, relied on for too long, or held by two nodes.
///
/// `first_clock_fault_ns` is the simulated time from which clocks may be wrong.
pub fn check(trace: &Trace, first_clock_fault_ns: u64) -> Option<Violation> {
    check_grantors(trace)
        .or_else(|| check_holders(trace, first_clock_fault_ns))
        .or_else(|| check_mutual_exclusion(trace, first_clock_fault_ns))
        .or_else(|| check_lock_holders(trace))
}

/// Finds the first time at which two clients of a lock service both believe that they hold the lock.
fn check_lock_holders(trace: &Trace) -> Option<Violation> {
    // The intervals between a client's events, during which it holds the lock, and the latest interval of each client.
    let (mut holds, mut latest) = (Vec::<(u32, u64, u64)>::new(), BTreeMap::<u32, usize>::new());
    for event in &trace.events {
        let EventKind::Lock { client, remaining_ns } = event.kind else {
            continue;
        };
        if let Some(previous) = latest.insert(client, holds.len()) {
            holds[previous].2 = holds[previous].2.min(event.t_ns);
        }
        holds.push((client, event.t_ns, event.t_ns.saturating_add(remaining_ns)));
    }
    holds.retain(|(_, from_ns, until_ns)| from_ns < until_ns);
    // The intervals are sorted by their start, so the first overlap is one of neighbours.
    let [(first, _, first_until_ns), (second, from_ns, until_ns)] =
        *holds.windows(2).find(|pair| pair[1].1 < pair[0].2)?
    else {
        return None;
    };
    let until_ns = until_ns.min(first_until_ns);

    let finding = LeaseViolation::TwoLockHolders {
        first,
        second,
        since: Seconds(from_ns),
        until: Seconds(until_ns),
    };
    let certificate = Certificate {
        finding: finding.into(),
        since_ns: Some(from_ns),
        at_ns: Some(until_ns),
        ..Certificate::default()
    };
    Some(Violation {
        check: CheckName::LeaseExclusivity,
        certificate,
    })
}

/// Finds the first time at which two nodes both believe that they hold the same lease.
fn check_mutual_exclusion(trace: &Trace, first_clock_fault_ns: u64) -> Option<Violation> {
    // For each node, the intervals of simulated time during which the node believed that it held a valid lease from any
    // grantor.
    let mut claims: BTreeMap<HostId, Vec<(u64, u64)>> = BTreeMap::new();
    for event in &trace.events {
        if let EventKind::Leased { local_ns, until_ns, .. } = event.kind {
            let expiry_ns = event.t_ns.saturating_add(until_ns.saturating_sub(local_ns));
            claims.entry(event.host).or_default().push((event.t_ns, expiry_ns));
        }
    }
    let believed_tenure = |tenure: LeaderTenure| {
        let mut valid_until_ns = 0;
        for (at_ns, expiry_ns) in claims.get(&tenure.node)? {
            if *at_ns > valid_until_ns.max(tenure.from_ns) {
                break;
            }
            valid_until_ns = valid_until_ns.max(*expiry_ns);
        }
        Some(LeaderTenure {
            until_ns: tenure.until_ns.min(valid_until_ns).min(first_clock_fault_ns),
            ..tenure
        })
    };
    let mut beliefs: Vec<LeaderTenure> = tenures(trace).into_iter().filter_map(believed_tenure).collect();
    beliefs.sort_by_key(|belief| belief.from_ns);
    let (first, second) = beliefs.iter().enumerate().find_map(|(at, second)| {
        let is_rival = |first: &&LeaderTenure| first.scope == second.scope && first.node != second.node;
        let rival = beliefs[..at]
            .iter()
            .filter(is_rival)
            .find(|first| first.until_ns.min(second.until_ns) > second.from_ns)?;
        Some((rival, second))
    })?;
    let until_ns = first.until_ns.min(second.until_ns);
    let finding = LeaseViolation::TwoLeaseHolders {
        first: trace.name(first.node).to_string(),
        second: trace.name(second.node).to_string(),
        since: Seconds(second.from_ns),
        until: Seconds(until_ns),
    };
    let certificate = Certificate {
        finding: finding.into(),
        nodes: vec![first.node, second.node],
        terms: vec![first.term, second.term],
        since_ns: Some(second.from_ns),
        at_ns: Some(until_ns),
        ..Certificate::default()
    };
    Some(Violation {
        check: CheckName::LeaseExclusivity,
        certificate,
    })
}

fn check_holders(trace: &Trace, first_clock_fault_ns: u64) -> Option<Violation> {
    // For each grantor: the holder, the lease duration, and the latest possible expiry in simulated time.
    let mut grants: BTreeMap<HostId, (HostId, u64, u64)> = BTreeMap::new();
    for event in &trace.events {
        match event.kind {
            EventKind::Lease {
                to, local_ns, until_ns, ..
            } => {
                let length_ns = until_ns.saturating_sub(local_ns);
                // Renewals are recorded only in steps, so allow for one unrecorded step.
                let length_ns = length_ns.saturating_add(length_ns / RECORDS_PER_LEASE);
                grants.insert(event.host, (to, length_ns, event.t_ns.saturating_add(length_ns)));
            }
            // Ignore a lease that has already expired, for example because the node was paused.
            EventKind::Leased { by, local_ns, until_ns } if local_ns < until_ns => {
                let Some((holder, length_ns, expiry_ns)) = grants.get(&by).filter(|(holder, ..)| *holder == event.host)
                else {
                    continue;
                };
                let remaining_ns = until_ns - local_ns;
                let honoured_ns = if event.t_ns < first_clock_fault_ns {
                    expiry_ns.saturating_sub(event.t_ns)
                } else {
                    *length_ns
                };
                if remaining_ns <= honoured_ns {
                    continue;
                }
                let finding = LeaseViolation::Overestimated {
                    time: Seconds(event.t_ns),
                    holder: *holder,
                    excess: Seconds(remaining_ns - honoured_ns),
                    grantor: by,
                };
                return Some(Violation::from_event(
                    CheckName::LeaseExclusivity,
                    event,
                    &[*holder, by],
                    &[],
                    finding,
                ));
            }
            _ => {}
        }
    }
    None
}

fn check_grantors(trace: &Trace) -> Option<Violation> {
    let mut granted: BTreeMap<HostId, Grant> = BTreeMap::new();
    // Maps each grantor to its previous lease until the grantor has notified the new holder. If the grantor restarts
    // before then, the previous lease is restored.
    let mut previous: BTreeMap<HostId, Option<Grant>> = BTreeMap::new();
    for event in &trace.events {
        let host = event.host;
        let (to, term, requested, local_ns, until_ns) = match event.kind {
            EventKind::Lease {
                to,
                term,
                requested,
                local_ns,
                until_ns,
            } => (to, term, requested, local_ns, until_ns),
            EventKind::Send { to, class, .. } => {
                if class == class.reply() && granted.get(&host).is_some_and(|(holder, ..)| *holder == to) {
                    previous.remove(&host);
                }
                continue;
            }
            EventKind::Start => {
                if let Some(last) = previous.remove(&host) {
                    granted.remove(&host);
                    if let Some(last) = last {
                        granted.insert(host, last);
                    }
                }
                continue;
            }
            _ => continue,
        };
        if to == HostId::WORLD {
            let free_ns = until_ns.max(local_ns);
            if let Some((holder, holder_term, expiry_ns)) =
                granted.get(&host).filter(|(.., expiry_ns)| free_ns < *expiry_ns)
            {
                let finding = LeaseViolation::ForgottenInRestart {
                    grantor: host,
                    time: Seconds(event.t_ns),
                    remaining: Seconds(expiry_ns - free_ns),
                    holder: *holder,
                };
                return Some(Violation::from_event(
                    CheckName::LeaseExclusivity,
                    event,
                    &[host, *holder],
                    &[*holder_term],
                    finding,
                ));
            }
            continue;
        }
        let is_release = !requested && until_ns <= local_ns;
        if is_release && granted.get(&host).is_some_and(|(holder, ..)| *holder != to) {
            continue;
        }
        let last = granted.insert(host, (to, term, until_ns));
        if last.is_none_or(|(holder, ..)| holder != to) {
            previous.entry(host).or_insert(last);
        }
        let is_early = |(holder, _, expiry_ns): &Grant| requested && *holder != to && local_ns < *expiry_ns;
        let Some((holder, holder_term, expiry_ns)) = last.filter(is_early) else {
            continue;
        };
        let finding = LeaseViolation::GrantedEarly {
            grantor: host,
            to,
            time: Seconds(event.t_ns),
            holder,
            remaining: Seconds(expiry_ns - local_ns),
        };
        return Some(Violation::from_event(
            CheckName::LeaseExclusivity,
            event,
            &[host, holder, to],
            &[holder_term, term],
            finding,
        ));
    }
    None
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
        excess: Seconds,
        grantor: HostId,
    },
    #[error(
        "{grantor} started at {time} and was willing to grant a new lease too early, {remaining} before its lease to \
         {holder} expired"
    )]
    ForgottenInRestart {
        grantor: HostId,
        time: Seconds,
        remaining: Seconds,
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
        remaining: Seconds,
    },
}

impl Finding for LeaseViolation {}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_trace::{Event, KeyScope, MessageId, MessageKind, Role};

    /// Checks a sequence of grants by n3, each given as `(holder, requested, start, expiry)`.
    fn check_grants(grants: &[(u16, bool, u64, u64)]) -> Option<Certificate> {
        let events = grants
            .iter()
            .enumerate()
            .map(|(at, (to, requested, local_ns, until_ns))| {
                let (to, term, requested, local_ns, until_ns) =
                    (HostId(*to), at as u64, *requested, *local_ns, *until_ns);
                let kind = EventKind::Lease {
                    to,
                    term,
                    requested,
                    local_ns,
                    until_ns,
                };
                Event {
                    t_ns: at as u64,
                    host: HostId(3),
                    seq: at as u32,
                    kind,
                }
            });
        check(
            &Trace {
                events: events.collect(),
                ..Trace::default()
            },
            u64::MAX,
        )
        .map(|violation| violation.certificate)
    }

    #[test]
    fn lease_must_expire_before_next_grant() {
        let overlaps = |grants: &[_]| check_grants(grants).is_some();
        let first = [(1, true, 0, 10), (1, false, 5, 15)];
        let after = |next| overlaps(&[&first[..], &[next]].concat());
        assert!(!after((2, true, 15, 25)), "the first lease has expired");
        assert!(after((2, true, 14, 24)));
        assert!(
            !after((2, false, 14, 24)),
            "a node may follow a leader that has leases from other nodes"
        );
        assert!(
            !overlaps(&[(1, true, 0, 10), (1, false, 5, 5), (2, true, 6, 16)]),
            "the holder released the lease"
        );
        assert!(
            overlaps(&[(1, true, 0, 10), (2, false, 5, 0), (2, true, 6, 16)]),
            "only the holder can release a lease"
        );
        assert!(
            overlaps(&[(1, true, 0, 10), (3, true, 6, 16)]),
            "n3 grants itself a lease"
        );
    }

    /// n3 grants n1 a lease until time 10 and n2 a lease at time 12. It then restarts, and n1 requests a lease again at
    /// time 13.
    #[test]
    fn grant_is_void_if_holder_was_never_notified() {
        let lease = |to, requested, local_ns| EventKind::Lease {
            to: HostId(to),
            term: local_ns,
            requested,
            local_ns,
            until_ns: local_ns + 10,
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
            let trace = crate::test_trace(3, (0..).zip(steps).map(|(t_ns, kind)| (t_ns, 3, *kind)));
            check(&trace, u64::MAX).is_some()
        };
        let (first, again) = (lease(1, true, 0), lease(1, true, 13));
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
        let starts = |free_ns| check_grants(&[(1, true, 0, 10), (0, false, 4, free_ns)]);
        assert!(starts(10).is_none() && starts(14).is_none());
        assert!(starts(9).is_some(), "this is a violation even before any request");
        assert!(starts(0).is_some());
        assert!(check_grants(&[(0, false, 4, 0)]).is_none(), "no lease was granted");
        assert!(
            check_grants(&[(1, true, 0, 10), (0, false, 11, 0)]).is_none(),
            "the lease has expired"
        );
        assert!(
            check_grants(&[(1, true, 0, 10), (0, false, 4, 14), (2, true, 9, 19)]).is_some(),
            "the grantor must wait as long as it announced"
        );
    }

    /// n3 grants n1 an 800 ms lease at 1 s. n1, whose clock is 7 s ahead, relies on the lease until `until_ms`.
    #[test]
    fn holder_must_not_outlast_grant() {
        const MS: u64 = 1_000_000;
        let is_late = |until_ms: u64, clocks_ms: u64| {
            let grant = EventKind::Lease {
                to: HostId(1),
                term: 1,
                requested: true,
                local_ns: 1000 * MS,
                until_ns: 1800 * MS,
            };
            let leased = EventKind::Leased {
                by: HostId(3),
                local_ns: 8100 * MS,
                until_ns: (7000 + until_ms) * MS,
            };
            let event = |t_ms, host, kind| Event {
                t_ns: t_ms * MS,
                host: HostId(host),
                seq: 0,
                kind,
            };
            let events = vec![event(1000, 3, grant), event(1100, 1, leased)];
            check(
                &Trace {
                    events,
                    ..Trace::default()
                },
                clocks_ms * MS,
            )
            .is_some()
        };
        assert!(!is_late(1790, 2000));
        assert!(!is_late(1900, 2000), "n3 may have renewed the lease since");
        assert!(is_late(1901, 2000));
        assert!(!is_late(1901, 1050), "clocks are not compared after a clock fault");
        assert!(
            !is_late(2000, 1050) && is_late(2001, 1050),
            "the remaining time never exceeds the lease duration"
        );
    }

    /// n1 holds the lease from time 10 to 50. n2 holds it for 40 ns starting at `from_ns`.
    #[test]
    fn overlapping_holders_are_reported() {
        let lead = |role| EventKind::Role {
            role,
            scope: KeyScope::All,
            term: 1,
        };
        let leased = |local_ns, until_ns| EventKind::Leased {
            by: HostId(3),
            local_ns,
            until_ns,
        };
        let violation = |from_ns: u64, between: &[(u64, u16, EventKind)], first_clock_fault_ns| {
            let mut events = vec![(10, 1, lead(Role::Leader)), (10, 1, leased(1010, 1050))];
            events.extend(between);
            events.extend([
                (from_ns, 2, leased(from_ns, from_ns + 40)),
                (from_ns, 2, lead(Role::Leader)),
                (99, 3, EventKind::Start),
            ]);
            let event = |(t_ns, host, kind)| Event {
                t_ns,
                host: HostId(host),
                seq: 0,
                kind,
            };
            let events = events.into_iter().map(event).collect();
            let names = ["world", "n1", "n2", "n3"].map(str::to_owned).to_vec();
            check_mutual_exclusion(
                &Trace {
                    names,
                    events,
                    ..Trace::default()
                },
                first_clock_fault_ns,
            )
            .map(|violation| violation.certificate)
        };
        let certificate = violation(49, &[], u64::MAX).unwrap();
        assert_eq!((certificate.since_ns, certificate.at_ns), (Some(49), Some(50)));
        assert_eq!(certificate.nodes, [HostId(1), HostId(2)]);
        assert_eq!(
            violation(50, &[], u64::MAX),
            None,
            "n1's lease has expired without any notification"
        );
        assert_eq!(
            violation(49, &[(49, 1, lead(Role::Follower))], u64::MAX),
            None,
            "n1 released the lease"
        );
        assert_eq!(violation(49, &[(48, 1, EventKind::Crash)], u64::MAX), None);
        assert!(
            violation(60, &[(45, 1, leased(1045, 1085))], u64::MAX).is_some(),
            "n1 renewed the lease"
        );
        assert_eq!(
            violation(49, &[], 49),
            None,
            "clocks are not compared after a clock fault"
        );
    }

    #[test]
    fn certificate_reports_remaining_lease_time() {
        let certificate =
            check_grants(&[(1, true, 0, 9_000_000_000), (2, true, 2_500_000_000, 11_500_000_000)]).unwrap();
        assert_eq!(
            certificate.to_string(),
            "n3 granted n2 a lease at 0.000 s while its lease to n1 had 6.500 s remaining on its own clock"
        );
        assert_eq!(certificate.nodes, [3, 1, 2].map(HostId));
        assert_eq!((certificate.terms, certificate.at_ns), (vec![0, 1], Some(1)));
    }
}
