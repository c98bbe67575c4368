//! A lock: it is acquired while it is free, and released while it is held, by whomever (Knossos' `mutex`).
//!
//! That is a register whose value is swapped, so the checker of registers decides it. An acquire that answers `{:fence 4}` gives
//! its holder a number that is greater than all before (Hazelcast's `FencedLock`; Kleppmann, "How to do distributed locking",
//! 2016), and the search has to find an order in which the fences rise.

use super::events::{NamedModel, Object};
use super::order::{self, Call as Tried};
use crate::history::Columns;
use crate::history::columns::{Call, Ending, NEVER_NS, Row};
use crate::history::formats::{Edn, FormatError, RawOperation};
use crate::linearizability::model::{Evidence, Finding, Model};
use crate::linearizability::{Budget, Options, Verdict, check_columns};
use crate::sort::ColdSort;

pub(super) const MODEL: NamedModel = NamedModel {
    name: "mutex",
    object: "a lock that anybody may release",
    promise: "linearizable",
    operations: &["acquire", "release"],
    is_sure: |operations: &[RawOperation]| !operations.is_empty(),
    judge,
};

/// A semaphore has as many places as it takes.
const VARIANTS: &str = "a semaphore, and perhaps for a lock that its holder may acquire again";

const FREE: u64 = 0;
const HELD: u64 = 1;

fn judge(object: &Object, budget: Budget) -> Result<Finding, FormatError> {
    if !object.has_answer("acquire") {
        return Ok(Finding::Undecided("nobody is known to have acquired the lock".to_owned()));
    }
    let fences = fences(object)?;
    Ok(match verdict(object, NEVER_NS, budget) {
        Verdict::Linearizable if fences.is_empty() => Finding::Holds,
        Verdict::Linearizable => fenced(object, &fences, budget),
        Verdict::Unknown => Finding::Undecided("the budget of the search ended first (raise --check-steps)".to_owned()),
        Verdict::Violation { .. } => {
            let evidence = shared(object).unwrap_or_else(|| no_order(object, budget));
            Finding::Broken(vec![Evidence { explained_by: Some(VARIANTS.to_owned()), ..evidence }])
        }
    })
}

/// The verdict on what was known at an instant, when later answers had not been given.
fn verdict(object: &Object, instant_ns: u64, budget: Budget) -> Verdict {
    let begun = (0..).zip(&object.operations).filter(|(_, operation)| operation.start_ns <= instant_ns);
    let row = |(id, operation): (u32, &&RawOperation)| {
        let [expected, new] = if &*operation.f == "acquire" { [FREE, HELD] } else { [HELD, FREE] };
        let RawOperation { process, start_ns, .. } = **operation;
        let is_known = operation.end_ns <= instant_ns;
        let (ending, end_ns) = if is_known { (operation.ending, operation.end_ns) } else { (Ending::Info, NEVER_NS) };
        let call = Call::Cas { expected: Some(expected), new };
        Row { id, client: process, key: 0, call, start_ns, end_ns, ending }
    };
    let mut columns: Columns = begun.map(row).collect();
    columns.begin_with(&[(0, FREE)]);
    check_columns(&columns, Options { budget, orders: false, jobs: 1 }).verdict
}

/// The first answer that cannot be.
fn no_order(object: &Object, budget: Budget) -> Evidence {
    let happened = (0..object.operations.len()).filter(|at| object.operations[*at].ending != Ending::Fail).collect();
    let has_order = |instant_ns| !matches!(verdict(object, instant_ns, budget), Verdict::Violation { .. });
    let (breaks, operations) = order::first_wrong(object, happened, has_order);
    let (did, state) =
        if &*object.operations[breaks].f == "acquire" { ("acquired", "free") } else { ("released", "held") };
    let sentence =
        format!("{} {did} the lock, but in no order of what was answered by then was it {state}", object.who(breaks));
    Evidence::new(sentence, &operations)
}

/// The fences that acquires answered, by operation.
fn fences(object: &Object) -> Result<Vec<(usize, i64)>, FormatError> {
    let mut fences = Vec::new();
    for (at, operation) in object.operations.iter().enumerate() {
        let RawOperation { f, asked, told, ending, .. } = operation;
        match told {
            _ if &**f != "acquire" || *ending != Ending::Ok => {}
            // Hazelcast's fences begin at 1, and 0 is none.
            told => match (told.get("fence"), number_in(told)) {
                (Some(Edn::Integer(fence)), _) => fences.extend((*fence > 0).then_some((at, *fence))),
                (_, Some(number)) if told != asked => {
                    let reason = format!(
                        "this acquire answers {}: if {number} is a fence, write {{:fence 4}} with a whole number below 2^63, and \
                         else leave it out",
                        told.spelt()
                    );
                    return object.refuse(at, reason);
                }
                _ => {}
            },
        }
    }
    Ok(fences)
}

/// A number that an answer has somewhere, also as a text.
fn number_in(answer: &Edn) -> Option<String> {
    match answer {
        Edn::Integer(number) => Some(number.to_string()),
        Edn::Text(text) | Edn::Other(text) => Some(text.clone()).filter(|text| text.parse::<f64>().is_ok()),
        Edn::Vector(values) => values.iter().find_map(number_in),
        Edn::Map(entries) => {
            entries.iter().filter(|(name, _)| is_of_fence(name)).find_map(|(_, value)| number_in(value))
        }
        _ => None,
    }
}

/// Whether a field may be a fence by another name, and not a client's number or how often it tried.
fn is_of_fence(name: &Edn) -> bool {
    let name = name.name().unwrap_or_default();
    ["epoch", "fenc", "number", "rev", "seq", "token", "version", "zxid"].iter().any(|part| name.contains(part))
}

/// Whether the fences of a lock that is sound without them rise.
fn fenced(object: &Object, fences: &[(usize, i64)], budget: Budget) -> Finding {
    let explained_by = Some("a lock without fences".to_owned());
    let (mut by_begin, mut by_end) = (fences.to_vec(), fences.to_vec());
    by_begin.cold_sort_by_key(|(at, _)| object.begin(*at));
    by_end.cold_sort_by_key(|(at, _)| object.end(*at));
    let mut ended = by_end.into_iter().peekable();
    let mut greatest: Option<(usize, i64)> = None;
    for (at, fence) in by_begin {
        while let Some(before) = ended.next_if(|(before, _)| object.end(*before) < object.begin(at)) {
            greatest = greatest.filter(|known| known.1 >= before.1).or(Some(before));
        }
        if let Some((first, other)) = greatest.filter(|(_, other)| *other >= fence) {
            let (one, later) = (object.who(first), object.who(at));
            let sentence =
                format!("{one} acquired the lock with fence {other}, and after that {later} with fence {fence}");
            return Finding::Broken(vec![Evidence { sentence, operations: vec![first, at], explained_by }]);
        }
    }
    let call = |at: usize| {
        let operation = object.operations[at];
        let is_acquire = &*operation.f == "acquire";
        let fence = fences.binary_search_by_key(&at, |(at, _)| *at).ok().map(|place| fences[place].1);
        Tried { at, op: (is_acquire, fence), ret: (operation.ending == Ending::Ok).then_some(()) }
    };
    let happened = (0..object.operations.len()).filter(|at| object.operations[*at].ending != Ending::Fail);
    let mut finding = order::judge(&Fenced, object, &happened.map(call).collect::<Vec<_>>(), budget);
    if let Finding::Broken(evidence) = &mut finding {
        evidence.iter_mut().for_each(|shown| shown.explained_by.clone_from(&explained_by));
    }
    finding
}

/// The lock with its fences, for the search.
struct Fenced;

impl Model for Fenced {
    /// Whether it is held, and the greatest fence so far.
    type State = (bool, i64);
    /// Whether it is an acquire, and the fence that this answered.
    type Op = (bool, Option<i64>);
    type Ret = ();

    fn initial(&self) -> Self::State {
        (false, 0)
    }

    fn step(
        &self,
        &(is_held, last): &Self::State,
        &(is_acquire, fence): &Self::Op,
        _: Option<&()>,
    ) -> Option<Self::State> {
        let next = fence.unwrap_or(last);
        (is_held != is_acquire && (fence.is_none() || next > last)).then_some((is_acquire, next))
    }

    fn is_too_late(&self, (_, last): &Self::State, (_, fence): &Self::Op, _: &()) -> bool {
        fence.is_some_and(|fence| fence <= *last)
    }
}

/// Two who held the lock at once, while nobody else can have released it.
fn shared(object: &Object) -> Option<Evidence> {
    let count = object.operations.len();
    let is = |at: usize, f: &str| &*object.operations[at].f == f && object.operations[at].ending != Ending::Fail;
    let acquired = || (0..count).filter(|at| is(*at, "acquire") && object.operations[*at].ending == Ending::Ok);
    let process = |at: usize| object.operations[at].process;
    // The holder of each moment is the one who acquired it last, and has not begun to release it.
    let mut holder: Option<usize> = None;
    let mut in_order: Vec<usize> = acquired().collect();
    in_order.cold_sort_by_key(|at| object.end(*at));
    for second in in_order {
        if let Some(first) = holder.filter(|first| object.end(*first) < object.begin(second)) {
            let release = (first..count).find(|at| is(*at, "release") && process(*at) == process(first));
            let until = release.map_or(u64::MAX, |at| object.begin(at));
            let by_another = |at: usize| {
                is(at, "release") && object.begin(at) < object.end(second) && object.end(at) > object.begin(first)
            };
            if object.end(second) < until && !(0..count).any(by_another) {
                let fate = release.map_or("never released it".to_owned(), |at| {
                    format!("released it only later ({})", object.place(at))
                });
                let sentence =
                    format!("{} acquired the lock while {} held it, who {fate}", object.who(second), object.who(first));
                let operations: Vec<usize> = [first, second].into_iter().chain(release).collect();
                return Some(Evidence::new(sentence, &operations));
            }
        }
        holder = Some(second);
    }
    None
}
