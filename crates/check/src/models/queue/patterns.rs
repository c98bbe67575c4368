//! The fast checker of queues: what is enqueued comes out once, in order, and nothing else does.
//!
//! Where each value is enqueued once, an order exists unless one of these shows that there is none, and that takes
//! O(n log n) to find out:
//!
//! * a value comes out that nobody enqueued, or twice, or before its enqueue begins;
//! * `a` was in the queue before the enqueue of `b` began, and `b` came out before anybody began to dequeue `a`;
//! * somebody found the queue empty, and at each moment until the answer some value was certainly in it.
//!
//! Sources: Henzinger, Sezgin & Vafeiadis, "Aspect-Oriented Linearizability Proofs", CONCUR 2013, section 3, for the patterns;
//! Lee & Mathur, "Efficient Decrease-and-Conquer Linearizability Monitoring", arXiv 2410.04581, and Abdulla et al.,
//! "Efficient Linearizability Monitoring", arXiv 2509.17795, for queues in O(n log n). Why pairs suffice: an enqueue's interval
//! never contradicts another's and neither does a dequeue's, so a circle of both has a circle of two in it.
//!
//! A `drain` dequeues until it finds the queue empty. A dequeue of unknown outcome may have taken any one value: it is given
//! to those that must be out soonest. Repeated values are left to the search. Jepsen's `total-queue` asks for no order.

use crate::linearizability::Budget;
use crate::linearizability::model::{Evidence, Finding, Model};
use crate::models::order::{self, Call};
use crate::models::timeline::{Timeline, Values};
use crate::sort::ColdSort;
use std::collections::{BTreeMap, VecDeque};

/// Of the values that were in the queue one after another, while somebody found it empty, so many are told.
const TOLD: usize = 3;

/// What operations have said, by number of value.
#[derive(Default)]
pub(super) struct Said {
    pub values: Values,
    /// Operation and value. Those that failed are in `refused`.
    pub enqueues: Vec<(usize, u32)>,
    pub refused: BTreeMap<u32, usize>,
    /// Operation, its how manieth dequeue it was, and the value.
    pub dequeues: Vec<(usize, u32, u32)>,
    /// Operations that found the queue empty, after so many dequeues of their own.
    pub empty: Vec<(usize, u32)>,
    /// Drains that were acknowledged.
    pub drained: Vec<usize>,
    /// Dequeues of unknown outcome.
    pub takers: Vec<usize>,
    /// Drains of unknown outcome, each of which may have taken everything.
    pub drains: Vec<usize>,
}

/// Why values do not become items.
enum Unfit {
    Wrong(Evidence),
    /// A value was enqueued twice.
    Repeated,
}

/// A value that was in the queue, or may have been.
#[derive(Debug, Clone, Copy)]
struct Item {
    value: u32,
    enqueue: usize,
    /// The operation that took it out, and its how manieth dequeue this was.
    dequeue: Option<(usize, u32)>,
    /// It got in between these two instants.
    in_from: u64,
    in_by: u64,
    /// And out between these.
    out_from: u64,
    out_by: u64,
}

pub(super) struct Observed<'a> {
    pub timeline: &'a Timeline<'a>,
    pub said: &'a Said,
}

impl Observed<'_> {
    pub(crate) fn check(&self, budget: Budget) -> Finding {
        if self.said.dequeues.is_empty() && self.said.empty.is_empty() {
            return Finding::Undecided("no dequeue was answered, so nothing shows what the queue did".to_owned());
        }
        let mut finding = match self.items().map(|items| self.decide(items)) {
            Ok(Some(Ok(()))) => Finding::Holds,
            Ok(Some(Err(evidence))) | Err(Unfit::Wrong(evidence)) => Finding::Broken(vec![evidence]),
            Ok(None) | Err(Unfit::Repeated) => self.search(budget),
        };
        if let Finding::Broken(evidence) = &mut finding {
            evidence.iter_mut().for_each(|shown| shown.explained_by = self.without_order());
        }
        finding
    }

    fn items(&self) -> Result<Vec<Item>, Unfit> {
        let (timeline, said) = (self.timeline, self.said);
        let mut enqueues: Vec<Vec<usize>> = vec![Vec::new(); said.values.names.len()];
        said.enqueues.iter().for_each(|(at, value)| enqueues[*value as usize].push(*at));
        let mut dequeues: Vec<Vec<(usize, u32)>> = vec![Vec::new(); said.values.names.len()];
        said.dequeues.iter().for_each(|(at, turn, value)| dequeues[*value as usize].push((*at, *turn)));
        for (value, (enqueues, dequeues)) in (0..).zip(enqueues.iter().zip(&dequeues)) {
            if dequeues.len() > enqueues.len() {
                return Err(Unfit::Wrong(self.too_often(value, enqueues, dequeues)));
            }
        }
        if enqueues.iter().any(|enqueues| enqueues.len() > 1) {
            return Err(Unfit::Repeated);
        }
        let mut items = Vec::new();
        for (value, (enqueues, dequeues)) in (0..).zip(enqueues.iter().zip(&dequeues)) {
            let Some(&enqueue) = enqueues.first() else { continue };
            let dequeue = dequeues.first().copied();
            // What nobody saw and nobody acknowledged need not have happened.
            if dequeue.is_none() && timeline.end(enqueue) == u64::MAX {
                continue;
            }
            let (out_from, out_by) =
                dequeue.map_or((u64::MAX, u64::MAX), |(at, _)| (timeline.begin(at), timeline.end(at)));
            let in_from = timeline.begin(enqueue);
            if out_by < in_from {
                return Err(Unfit::Wrong(self.too_early(value, enqueue, dequeue.expect("it has an end").0)));
            }
            let in_by = timeline.end(enqueue).min(out_by);
            items.push(Item { value, enqueue, dequeue, in_from, in_by, out_from: out_from.max(in_from), out_by });
        }
        Ok(items)
    }

    /// Whether there is an order; `None` if that is not decided here.
    fn decide(&self, mut items: Vec<Item>) -> Option<Result<(), Evidence>> {
        let (timeline, said) = (self.timeline, self.said);
        let Some(evidence) = self.contradiction(&items) else { return Some(Ok(())) };
        let takers: Vec<u64> = said.takers.iter().map(|at| timeline.begin(*at)).collect();
        let drained_from = said.drains.iter().map(|at| timeline.begin(*at)).min();
        let Some(earliest) = takers.iter().copied().chain(drained_from).min() else { return Some(Err(evidence)) };
        // More than this no dequeue of unknown outcome can help.
        let helped: Vec<Item> = items.iter().map(|item| item.taken_from(earliest)).collect();
        if let Some(evidence) = self.contradiction(&helped) {
            return Some(Err(evidence));
        }
        let deadlines = self.deadlines(&items);
        let mut due: Vec<usize> = (0..items.len())
            .filter(|item| items[*item].dequeue.is_none() && deadlines[*item] < u64::MAX)
            .filter(|item| drained_from.is_none_or(|from| from > deadlines[*item]))
            .collect();
        due.cold_sort_by_key(|item| deadlines[*item]);
        for (place, item) in due.iter().enumerate() {
            match takers.get(place).filter(|from| **from <= deadlines[*item]) {
                Some(from) => items[*item] = items[*item].taken_from(*from),
                None => return Some(Err(self.too_few_takers(evidence, place + 1, place))),
            }
        }
        if let Some(from) = drained_from {
            let rest = |item: &Item| if item.out_from == u64::MAX { item.taken_from(from) } else { *item };
            items = items.iter().map(rest).collect();
        }
        // Who takes what may be chosen better.
        self.contradiction(&items).is_none().then_some(Ok(()))
    }

    /// By when each item must be out, as far as single pairs show it.
    fn deadlines(&self, items: &[Item]) -> Vec<u64> {
        // What came out, or was not there, when: by the instant after which it tells of everything that was in before.
        let emptied = self.said.empty.iter().map(|(at, _)| (self.timeline.begin(*at), self.timeline.end(*at)));
        let mut limits: Vec<(u64, u64)> = items.iter().map(|item| (item.in_from, item.out_by)).chain(emptied).collect();
        limits.cold_sort();
        for at in (1..limits.len()).rev() {
            limits[at - 1].1 = limits[at - 1].1.min(limits[at].1);
        }
        let after = |instant: u64| limits.partition_point(|(from, _)| *from <= instant);
        items.iter().map(|item| limits.get(after(item.in_by)).map_or(u64::MAX, |limit| limit.1)).collect()
    }

    /// The first contradiction, if nothing else was enqueued or dequeued.
    fn contradiction(&self, items: &[Item]) -> Option<Evidence> {
        self.overtaken(items).or_else(|| self.drained_in_disorder(items)).or_else(|| self.never_empty(items))
    }

    /// An item that was in before another one's enqueue began, and was still in when that one was out.
    fn overtaken(&self, items: &[Item]) -> Option<Evidence> {
        let (mut by_end, mut by_begin): (Vec<&Item>, Vec<&Item>) = (items.iter().collect(), items.iter().collect());
        by_end.cold_sort_by_key(|item| item.in_by);
        by_begin.cold_sort_by_key(|item| item.in_from);
        let mut before = by_end.into_iter().peekable();
        let mut stays: Option<&Item> = None;
        for later in by_begin {
            while let Some(item) = before.next_if(|item| item.in_by < later.in_from) {
                stays = stays.filter(|known| known.out_from >= item.out_from).or(Some(item));
            }
            if let Some(first) = stays.filter(|first| first.out_from > later.out_by) {
                return Some(self.overtaking(first, later));
            }
        }
        None
    }

    /// The same within one drain.
    fn drained_in_disorder(&self, items: &[Item]) -> Option<Evidence> {
        let mut drained: Vec<(usize, u32, &Item)> =
            items.iter().filter_map(|item| item.dequeue.map(|(at, turn)| (at, turn, item))).collect();
        drained.cold_sort_by_key(|(at, turn, _)| (*at, *turn));
        drained.chunk_by(|one, other| one.0 == other.0).find_map(|chunk| {
            let mut earliest: Option<&Item> = None;
            chunk.iter().rev().find_map(|(_, _, item)| {
                if let Some(first) = earliest.filter(|first| first.in_by < item.in_from) {
                    return Some(self.overtaking(first, item));
                }
                earliest = earliest.filter(|known| known.in_by <= item.in_by).or(Some(item));
                None
            })
        })
    }

    /// A moment at which the queue was found empty, though something was in it all the while.
    fn never_empty(&self, items: &[Item]) -> Option<Evidence> {
        let mut present: Vec<&Item> = items.iter().filter(|item| item.in_by < item.out_from).collect();
        present.cold_sort_by_key(|item| item.in_by);
        // Stretches without a gap: the first item's place, where it begins and where it ends.
        let mut stretches: Vec<(usize, u64, u64)> = Vec::new();
        for (place, item) in present.iter().enumerate() {
            match stretches.last_mut().filter(|stretch| item.in_by < stretch.2) {
                Some(stretch) => stretch.2 = stretch.2.max(item.out_from),
                None => stretches.push((place, item.in_by, item.out_from)),
            }
        }
        self.said.empty.iter().find_map(|&(at, _)| {
            let (begin, end) = (self.timeline.begin(at), self.timeline.end(at));
            let stretch = stretches.partition_point(|stretch| stretch.1 < begin).checked_sub(1)?;
            let (first, _, until) = stretches[stretch];
            (end < until).then(|| self.not_empty(at, &present[first..]))
        })
    }

    /// A queue that promises less, if it would do. What comes out was enqueued, and what was acknowledged comes out before the
    /// queue is found empty, as Jepsen's `total-queue` has it.
    fn without_order(&self) -> Option<String> {
        let (said, timeline) = (self.said, self.timeline);
        let (mut enqueued, mut dequeued) = (vec![0; said.values.names.len()], vec![0; said.values.names.len()]);
        said.enqueues.iter().for_each(|(_, value)| enqueued[*value as usize] += 1);
        said.dequeues.iter().for_each(|(_, _, value)| dequeued[*value as usize] += 1);
        let came_out = || enqueued.iter().zip(&dequeued).filter(|(_, out)| **out > 0);
        let emptied = said.empty.iter().map(|(at, _)| timeline.begin(*at)).max().unwrap_or(0);
        let is_missing = |(at, value): &&(usize, u32)| dequeued[*value as usize] == 0 && timeline.end(*at) < emptied;
        let is_lost = said.drains.is_empty() && said.enqueues.iter().filter(is_missing).count() > said.takers.len();
        if is_lost || came_out().any(|(within, _)| *within == 0) {
            return None;
        }
        let promise = match came_out().any(|(within, out)| out > within) {
            true => "may hand out a value again: nothing is lost",
            false => "promises no order: nothing is lost or comes out twice",
        };
        Some(format!("a queue that {promise} (Jepsen's total-queue)"))
    }

    pub(crate) fn search(&self, budget: Budget) -> Finding {
        if !self.said.drains.is_empty() {
            return Finding::Undecided("a drain of unknown outcome may have taken anything".to_owned());
        }
        let calls = self.calls();
        order::judge(&Fifo, self.timeline, &calls, budget)
    }

    fn calls(&self) -> Vec<Call<Op, Option<u32>>> {
        let said = self.said;
        let acknowledged = |at: usize| self.timeline.is_ok(at).then_some(None);
        let enqueues =
            said.enqueues.iter().map(|&(at, value)| Call { at, op: Op::Enqueue(value), ret: acknowledged(at) });
        let dequeues = said.dequeues.iter().map(|&(at, turn, value)| (at, turn, Some(Some(value))));
        let empty = said.empty.iter().map(|&(at, turn)| (at, turn, Some(None)));
        let takers = said.takers.iter().map(|&at| (at, 0, None));
        let dequeues = dequeues.chain(empty).chain(takers);
        let is_drain = |at: usize| self.said.drained.binary_search(&at).is_ok();
        let op = |at, turn| Op::Dequeue(is_drain(at).then_some((at, turn)));
        enqueues.chain(dequeues.map(|(at, turn, ret)| Call { at, op: op(at, turn), ret })).collect()
    }
}

impl Item {
    /// The same, taken out at some time from `instant` on if nobody is known to have dequeued it.
    fn taken_from(&self, instant: u64) -> Item {
        let is_left = self.dequeue.is_none();
        Item { out_from: if is_left { instant.max(self.in_from) } else { self.out_from }, ..*self }
    }
}

/// The sentences.
impl Observed<'_> {
    fn name(&self, value: u32) -> &str {
        self.said.values.name(value)
    }

    fn too_often(&self, value: u32, enqueues: &[usize], dequeues: &[(usize, u32)]) -> Evidence {
        let name = self.name(value);
        let who = |at: usize| self.timeline.who(at);
        let (last, _) = dequeues[dequeues.len() - 1];
        let mut operations = enqueues.to_vec();
        operations.extend(dequeues.iter().map(|(at, _)| *at));
        let sentence = match (enqueues.len(), self.said.refused.get(&value)) {
            (0, Some(refused)) => {
                operations.push(*refused);
                format!(
                    "{} dequeued {name}, but {}, who was to enqueue it, was told that this failed",
                    who(last),
                    who(*refused)
                )
            }
            (0, None) => format!("{} dequeued {name}, which nobody ever enqueued", who(last)),
            (1, _) => format!(
                "{name} came out twice: {} enqueued it once, and both {} and {} dequeued it",
                who(enqueues[0]),
                who(dequeues[0].0),
                who(last)
            ),
            (times, _) => format!("{name} was enqueued {times} times and came out {} times", dequeues.len()),
        };
        Evidence::new(sentence, &operations)
    }

    fn too_early(&self, value: u32, enqueue: usize, dequeue: usize) -> Evidence {
        let (name, timeline) = (self.name(value), self.timeline);
        let sentence = format!(
            "{} had dequeued {name} before {} began to enqueue it",
            timeline.who(dequeue),
            timeline.who(enqueue)
        );
        Evidence::new(sentence, &[dequeue, enqueue])
    }

    fn overtaking(&self, first: &Item, later: &Item) -> Evidence {
        let who = |at: usize| self.timeline.who(at);
        let (one, other) = (self.name(first.value), self.name(later.value));
        let (taker, _) = later.dequeue.expect("it came out");
        let mut operations = vec![first.enqueue, later.enqueue, taker];
        let fate = match first.dequeue {
            Some((at, _)) if at == taker => format!("{} got {other} first and {one} after it", who(at)),
            Some((at, _)) => {
                operations.push(at);
                format!("{} had dequeued {other} before {} began to dequeue {one}", who(taker), who(at))
            }
            None if self.said.takers.is_empty() => format!("{} dequeued {other}, and {one} never came out", who(taker)),
            None => format!(
                "{} dequeued {other}, and {one} never came out, nor can a dequeue of unknown outcome have taken it before",
                who(taker)
            ),
        };
        let sentence = format!(
            "{one} was overtaken by {other}: {} had enqueued {one} before {} began to enqueue {other}, but {fate}",
            who(first.enqueue),
            who(later.enqueue)
        );
        Evidence::new(sentence, &operations)
    }

    /// `present` begins with the first item of the stretch.
    fn not_empty(&self, at: usize, present: &[&Item]) -> Evidence {
        let (begin, end) = (self.timeline.begin(at), self.timeline.end(at));
        let who = |at: usize| self.timeline.who(at);
        // As few as possible: of those that were in at an instant, the one that stayed longest.
        let (mut instant, mut chain) = (begin, Vec::new());
        while instant <= end && chain.len() < TOLD {
            let there = present.iter().take_while(|item| item.in_by < instant);
            let longest = there.max_by_key(|item| item.out_from).expect("the stretch has no gap");
            chain.push(*longest);
            instant = longest.out_from;
        }
        let found = if self.said.drained.binary_search(&at).is_ok() {
            "drained the queue until it was empty"
        } else {
            "found the queue empty"
        };
        let mut operations = vec![at];
        let stays: Vec<String> = chain
            .iter()
            .map(|item| {
                operations.push(item.enqueue);
                let name = self.name(item.value);
                let fate = match item.dequeue {
                    Some((taker, _)) => {
                        operations.push(taker);
                        format!("until {} began to dequeue it", who(taker))
                    }
                    None if item.out_from == u64::MAX => "and never came out".to_owned(),
                    None => "and can only have been taken later, by a dequeue of unknown outcome".to_owned(),
                };
                format!("{name}, which {} had enqueued, was in it {fate}", who(item.enqueue))
            })
            .collect();
        let more = if instant <= end { "; and so on, without a gap" } else { "" };
        let sentence = format!("{} {found}, but {}{more}", who(at), stays.join("; and "));
        Evidence::new(sentence, &operations)
    }

    /// What must have been taken by dequeues of unknown outcome is more than these can have taken.
    fn too_few_takers(&self, evidence: Evidence, missing: usize, takers: usize) -> Evidence {
        let dequeues = if takers == 1 { "dequeue" } else { "dequeues" };
        let sentence = format!(
            "{}; {missing} values are missing like this, and only {takers} {dequeues} of unknown outcome can have taken them in \
             time",
            evidence.sentence
        );
        Evidence { sentence, ..evidence }
    }
}

/// What the search orders.
#[derive(Debug, Clone, Copy)]
enum Op {
    Enqueue(u32),
    /// Of a drain, its place and how many others of it came before.
    Dequeue(Option<(usize, u32)>),
}

/// A queue with drains, which [`Queue`](super::Queue) does not have.
struct Fifo;

impl Model for Fifo {
    /// The queue, and how many of its dequeues each drain has made.
    type State = (VecDeque<u32>, BTreeMap<usize, u32>);
    type Op = Op;
    /// The value that came out; `None` if the queue was empty, and of an enqueue.
    type Ret = Option<u32>;

    fn initial(&self) -> Self::State {
        Self::State::default()
    }

    fn step(&self, (queue, turns): &Self::State, op: &Op, ret: Option<&Option<u32>>) -> Option<Self::State> {
        let (mut queue, mut turns) = (queue.clone(), turns.clone());
        match *op {
            Op::Enqueue(value) => queue.push_back(value),
            Op::Dequeue(turn) => {
                if turn.is_some_and(|(drain, turn)| turns.get(&drain).copied().unwrap_or(0) != turn) {
                    return None;
                }
                let out = queue.pop_front();
                // If nobody knows the answer, it only matters what was taken.
                if ret.map_or(out.is_none(), |ret| *ret != out) {
                    return None;
                }
                match (turn, out) {
                    (Some((drain, turn)), Some(_)) => drop(turns.insert(drain, turn + 1)),
                    (Some((drain, _)), None) => drop(turns.remove(&drain)),
                    (None, _) => {}
                }
            }
        }
        Some((queue, turns))
    }
}
