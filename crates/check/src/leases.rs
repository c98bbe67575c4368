//! Leases: while one node holds a lease that a node has granted, that node grants none to another.
//!
//! Gray and Cheriton, "Leases" (SOSP 1989). Both instants are by the grantor's own clock, so this holds however wrong clocks
//! are, and across restarts: a promise is not over because the process that gave it is. A node may obey another primary
//! before: that one has the leases of a majority, and needs no more. A node that becomes primary grants itself a lease like
//! any other. Only the holder can give a lease up. A process that starts says until when it will grant none, so that a promise which it
//! has forgotten shows even if nobody asks for a lease at that moment.
//!
//! The holder's share: it may not count on a lease for longer than the grantor keeps it. One that counts from the answer does, by the
//! time that the answer takes, and it harms somebody only if it is cut off just then. This compares two clocks, and so only as long as
//! none was wrong. Whatever the clocks do, a holder that counts by a steady one never has more before it than the whole lease: one that
//! goes by the time of day has, once that was set back.
//!
//! What it is all for: never are there two holders that both believe. A holder believes from when it acts as one (`Role`) for as long as
//! it counts on what it was granted. This alone needs nothing from the grantors, so that it judges the clients of other people's locks
//! as it does the primaries here.
//!
//! A node has the lease once the grantor's answer is on its way. If the grantor's process ends before, nobody has it, and the one
//! that was granted before counts.

use super::primaries::{Tenure, tenures};
use super::{Certificate, CheckName, Violation, seconds};
use crate::sort::ColdSort;
use schism_trace::{HostId, LEASE_STEPS, Trace, What};
use std::collections::BTreeMap;

/// To whom a node granted a lease, in which term, and until when by its own clock, in nanoseconds.
type Granted = (HostId, u64, u64);

/// The first lease that was granted too early, or that its holder counts on for too long. From `clocks_ns` on a clock may be wrong, in
/// simulated nanoseconds.
pub fn check(trace: &Trace, clocks_ns: u64) -> Option<Violation> {
    granted_early(trace).or_else(|| counted_on_late(trace, clocks_ns)).or_else(|| held_by_two(trace, clocks_ns))
}

/// The first time at which two hold one lease and both believe in it.
fn held_by_two(trace: &Trace, clocks_ns: u64) -> Option<Violation> {
    // From when to when each was sure of what it had been granted, whoever the grantors are; by the simulator's clock.
    let mut claims: BTreeMap<HostId, Vec<(u64, u64)>> = BTreeMap::new();
    for event in &trace.events {
        if let What::Leased { local_ns, until_ns, .. } = event.what {
            let over_ns = event.t_ns.saturating_add(until_ns.saturating_sub(local_ns));
            claims.entry(event.host).or_default().push((event.t_ns, over_ns));
        }
    }
    let believed = |tenure: Tenure| {
        let mut sure_ns = 0;
        for (at_ns, over_ns) in claims.get(&tenure.node)? {
            if *at_ns > sure_ns.max(tenure.from_ns) {
                break;
            }
            sure_ns = sure_ns.max(*over_ns);
        }
        Some(Tenure { until_ns: tenure.until_ns.min(sure_ns).min(clocks_ns), ..tenure })
    };
    let mut beliefs: Vec<Tenure> = tenures(trace).into_iter().filter_map(believed).collect();
    beliefs.cold_sort_by_key(|belief| belief.from_ns);
    let (one, other) = beliefs.iter().enumerate().find_map(|(at, other)| {
        let is_rival = |one: &&Tenure| one.scope == other.scope && one.node != other.node;
        let rival =
            beliefs[..at].iter().filter(is_rival).find(|one| one.until_ns.min(other.until_ns) > other.from_ns)?;
        Some((rival, other))
    })?;
    let until_ns = one.until_ns.min(other.until_ns);
    let sentence = format!(
        "{} and {} both held the lease and believed in it, from {} to {}",
        trace.name(one.node),
        trace.name(other.node),
        seconds(other.from_ns),
        seconds(until_ns)
    );
    let certificate = Certificate {
        sentence,
        nodes: vec![one.node, other.node],
        terms: vec![one.term, other.term],
        since_ns: Some(other.from_ns),
        at_ns: Some(until_ns),
        ..Certificate::default()
    };
    Some(Violation { check: CheckName::LeaseExclusivity, certificate })
}

fn counted_on_late(trace: &Trace, clocks_ns: u64) -> Option<Violation> {
    // By grantor: the holder, how long the lease is, and until when it lasts at the latest, by the simulator's clock.
    let mut kept: BTreeMap<HostId, (HostId, u64, u64)> = BTreeMap::new();
    for event in &trace.events {
        match event.what {
            What::Lease { to, local_ns, until_ns, .. } => {
                let length_ns = until_ns.saturating_sub(local_ns);
                // That it was prolonged is recorded in steps.
                let length_ns = length_ns.saturating_add(length_ns / LEASE_STEPS);
                kept.insert(event.host, (to, length_ns, event.t_ns.saturating_add(length_ns)));
            }
            // One that is over already, since the node stood still, is no claim.
            What::Leased { by, local_ns, until_ns } if local_ns < until_ns => {
                let Some((holder, length_ns, over_ns)) = kept.get(&by).filter(|(holder, ..)| *holder == event.host)
                else {
                    continue;
                };
                let left_ns = until_ns - local_ns;
                let kept_ns = if event.t_ns < clocks_ns { over_ns.saturating_sub(event.t_ns) } else { *length_ns };
                if left_ns <= kept_ns {
                    continue;
                }
                let sentence = format!(
                    "{holder} counted at {} on the lease that {by} had granted it for {} longer than {by} keeps it",
                    seconds(event.t_ns),
                    seconds(left_ns - kept_ns)
                );
                return Some(Violation::at(CheckName::LeaseExclusivity, event, &[*holder, by], &[], sentence));
            }
            _ => {}
        }
    }
    None
}

fn granted_early(trace: &Trace) -> Option<Violation> {
    let mut granted: BTreeMap<HostId, Granted> = BTreeMap::new();
    // For nodes that have not told the holder of their last lease: the lease before.
    let mut before: BTreeMap<HostId, Option<Granted>> = BTreeMap::new();
    for event in &trace.events {
        let host = event.host;
        let (to, term, requested, local_ns, until_ns) = match event.what {
            What::Lease { to, term, requested, local_ns, until_ns } => (to, term, requested, local_ns, until_ns),
            What::Send { to, class, .. } => {
                if class == class.reply() && granted.get(&host).is_some_and(|(holder, ..)| *holder == to) {
                    before.remove(&host);
                }
                continue;
            }
            What::Start => {
                if let Some(last) = before.remove(&host) {
                    granted.remove(&host);
                    granted.extend(last.map(|last| (host, last)));
                }
                continue;
            }
            _ => continue,
        };
        if to == HostId::WORLD {
            let free_ns = until_ns.max(local_ns);
            if let Some((holder, its_term, over_ns)) = granted.get(&host).filter(|(.., over_ns)| free_ns < *over_ns) {
                let sentence = format!(
                    "{host} started at {} and would grant any node a lease {} before the one that it had granted {holder} is \
                     over",
                    seconds(event.t_ns),
                    seconds(over_ns - free_ns)
                );
                return Some(Violation::at(
                    CheckName::LeaseExclusivity,
                    event,
                    &[host, *holder],
                    &[*its_term],
                    sentence,
                ));
            }
            continue;
        }
        let gives_up = !requested && until_ns <= local_ns;
        if gives_up && granted.get(&host).is_some_and(|(holder, ..)| *holder != to) {
            continue;
        }
        let last = granted.insert(host, (to, term, until_ns));
        if last.is_none_or(|(holder, ..)| holder != to) {
            before.entry(host).or_insert(last);
        }
        let is_early = |(holder, _, over_ns): &Granted| requested && *holder != to && local_ns < *over_ns;
        let Some((holder, its_term, over_ns)) = last.filter(is_early) else { continue };
        let sentence = format!(
            "{host} granted {to} a lease at {}, when the one that it had granted {holder} had {} to go by its own clock",
            seconds(event.t_ns),
            seconds(over_ns - local_ns)
        );
        return Some(Violation::at(
            CheckName::LeaseExclusivity,
            event,
            &[host, holder, to],
            &[its_term, term],
            sentence,
        ));
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use schism_trace::{Event, MessageId, MessageKind, Role, Scope};

    /// What n3 is blamed for, if it grants these leases: to whom, whether on request, when, and until when.
    fn blame(grants: &[(u16, bool, u64, u64)]) -> Option<Certificate> {
        let events = grants.iter().enumerate().map(|(at, (to, requested, local_ns, until_ns))| {
            let (to, term, requested, local_ns, until_ns) = (HostId(*to), at as u64, *requested, *local_ns, *until_ns);
            let what = What::Lease { to, term, requested, local_ns, until_ns };
            Event { t_ns: at as u64, host: HostId(3), seq: at as u32, what }
        });
        check(&Trace { events: events.collect(), ..Trace::default() }, u64::MAX).map(|violation| violation.certificate)
    }

    #[test]
    fn a_lease_ends_before_the_next_one_begins() {
        let overlaps = |grants: &[_]| blame(grants).is_some();
        let first = [(1, true, 0, 10), (1, false, 5, 15)];
        let after = |next| overlaps(&[&first[..], &[next]].concat());
        assert!(!after((2, true, 15, 25)), "over");
        assert!(after((2, true, 14, 24)));
        assert!(!after((2, false, 14, 24)), "a primary with the leases of others is obeyed");
        assert!(!overlaps(&[(1, true, 0, 10), (1, false, 5, 5), (2, true, 6, 16)]), "given up");
        assert!(overlaps(&[(1, true, 0, 10), (2, false, 5, 0), (2, true, 6, 16)]), "given up by another node");
        assert!(overlaps(&[(1, true, 0, 10), (3, true, 6, 16)]), "n3 grants itself one");
    }

    /// n3 grants n1 a lease until 10, and n2 one at 12; its process ends, and n1 asks again at 13.
    #[test]
    fn a_lease_of_which_its_holder_was_not_told_is_none() {
        let lease = |to, requested, local_ns| What::Lease {
            to: HostId(to),
            term: local_ns,
            requested,
            local_ns,
            until_ns: local_ns + 10,
        };
        let told = |to| {
            let message = MessageId { host: HostId(3), number: 1 };
            What::Send { to: HostId(to), message, class: MessageKind::VoteReply, cause: None, payload: 0 }
        };
        let overlaps = |steps: &[What]| {
            let event =
                |(at, what): (usize, &What)| Event { t_ns: at as u64, host: HostId(3), seq: at as u32, what: *what };
            check(&Trace { events: steps.iter().enumerate().map(event).collect(), ..Trace::default() }, u64::MAX)
                .is_some()
        };
        let (first, again) = (lease(1, true, 0), lease(1, true, 13));
        for asked in [true, false] {
            let second = lease(2, asked, 12);
            assert!(!overlaps(&[first, told(1), second, What::Start, again]), "n2 never heard of it");
            assert!(!overlaps(&[first, told(1), second, told(1), What::Start, again]), "nor by a word to another node");
            assert!(overlaps(&[first, told(1), second, told(2), What::Start, again]));
        }
        assert!(
            overlaps(&[first, told(1), lease(2, true, 12), What::Start, lease(4, true, 5)]),
            "the one before counts"
        );
    }

    /// n3 grants n1 a lease until 10, and starts again at 4.
    #[test]
    fn a_process_that_starts_remembers_what_it_has_promised_or_waits_long_enough() {
        let starts = |free_ns| blame(&[(1, true, 0, 10), (0, false, 4, free_ns)]);
        assert!(starts(10).is_none() && starts(14).is_none());
        assert!(starts(9).is_some(), "though nobody has asked for one yet");
        assert!(starts(0).is_some());
        assert!(blame(&[(0, false, 4, 0)]).is_none(), "it had granted none");
        assert!(blame(&[(1, true, 0, 10), (0, false, 11, 0)]).is_none(), "it is over");
        assert!(blame(&[(1, true, 0, 10), (0, false, 4, 14), (2, true, 9, 19)]).is_some(), "and keeps to it");
    }

    /// n3 grants n1 a lease of 800 ms at 1 s, and n1 counts on it until `until_ms`, by a clock that is 7 s ahead.
    #[test]
    fn a_holder_counts_on_no_lease_for_longer_than_it_is_kept() {
        const MS: u64 = 1_000_000;
        let is_late = |until_ms: u64, clocks_ms: u64| {
            let grant =
                What::Lease { to: HostId(1), term: 1, requested: true, local_ns: 1000 * MS, until_ns: 1800 * MS };
            let leased = What::Leased { by: HostId(3), local_ns: 8100 * MS, until_ns: (7000 + until_ms) * MS };
            let event = |t_ms, host, what| Event { t_ns: t_ms * MS, host: HostId(host), seq: 0, what };
            let events = vec![event(1000, 3, grant), event(1100, 1, leased)];
            check(&Trace { events, ..Trace::default() }, clocks_ms * MS).is_some()
        };
        assert!(!is_late(1790, 2000));
        assert!(!is_late(1900, 2000), "n3 may have prolonged it since");
        assert!(is_late(1901, 2000));
        assert!(!is_late(1901, 1050), "by a clock that is wrong");
        assert!(!is_late(2000, 1050) && is_late(2001, 1050), "no clock makes a lease longer than it is");
    }

    /// n1 holds the lease from 10 on, and counts on it until 50; n2 holds it from `from_ns` on, and counts on it for another 40.
    #[test]
    fn never_do_two_holders_believe_at_once() {
        let lead = |role| What::Role { role, scope: Scope::All, term: 1 };
        let counts = |local_ns, until_ns| What::Leased { by: HostId(3), local_ns, until_ns };
        let found = |from_ns: u64, between: &[(u64, u16, What)], clocks_ns| {
            let mut events = vec![(10, 1, lead(Role::Primary)), (10, 1, counts(1010, 1050))];
            events.extend(between);
            events.extend([
                (from_ns, 2, counts(from_ns, from_ns + 40)),
                (from_ns, 2, lead(Role::Primary)),
                (99, 3, What::Start),
            ]);
            let event = |(t_ns, host, what)| Event { t_ns, host: HostId(host), seq: 0, what };
            let events = events.into_iter().map(event).collect();
            let names = ["world", "n1", "n2", "n3"].map(str::to_owned).to_vec();
            held_by_two(&Trace { names, events, ..Trace::default() }, clocks_ns).map(|found| found.certificate)
        };
        let certificate = found(49, &[], u64::MAX).unwrap();
        assert_eq!((certificate.since_ns, certificate.at_ns), (Some(49), Some(50)));
        assert_eq!(certificate.nodes, [HostId(1), HostId(2)]);
        assert_eq!(found(50, &[], u64::MAX), None, "n1 has stopped believing, though nobody has told it anything");
        assert_eq!(found(49, &[(49, 1, lead(Role::Backup))], u64::MAX), None, "released");
        assert_eq!(found(49, &[(48, 1, What::Crash)], u64::MAX), None);
        assert!(found(60, &[(45, 1, counts(1045, 1085))], u64::MAX).is_some(), "prolonged");
        assert_eq!(found(49, &[], 49), None, "by a clock that is wrong");
    }

    #[test]
    fn the_certificate_says_how_early_it_was() {
        let certificate = blame(&[(1, true, 0, 9_000_000_000), (2, true, 2_500_000_000, 11_500_000_000)]).unwrap();
        assert_eq!(
            certificate.sentence,
            "n3 granted n2 a lease at 0.000 s, when the one that it had granted n1 had 6.500 s to go by its own clock"
        );
        assert_eq!(certificate.nodes, [3, 1, 2].map(HostId));
        assert_eq!((certificate.terms, certificate.at_ns), (vec![0, 1], Some(1)));
    }
}
