//! A log: records are appended to it, and a read answers them in order, from an index on.
//!
//! Where each record is appended once, answers tell the index of what they show, and so the order: the append at index 4 comes
//! after all reads that saw four records, and before all that saw five. An order exists unless two answers differ about an
//! index, time has two operations the other way round, or nobody can have appended what lies at an index. That takes time in
//! proportion to what was read.
//!
//! An append answers `[record index]`, or only what was appended, which may be the client's choice. One of unknown outcome
//! happened if its record was seen. If not, it may fill an index that nobody has seen.

use super::events::{NamedModel, Object};
use super::timeline::{Timeline, Values};
use crate::history::columns::Ending;
use crate::history::formats::{Edn, FormatError, RawOperation};
use crate::linearizability::Budget;
use crate::linearizability::model::{Evidence, Finding, Invocation, Model};
use crate::sort::ColdSort;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A log to which records are appended, each once. A service whose clients may repeat an append must know it by its tag, or a
/// record is in the log twice.
#[derive(Debug, Clone, Copy, Default)]
pub struct Log;

/// What a [`Log`] is asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LogOp {
    /// Append a record. The check is fastest if each is appended once.
    Append(u64),
    /// Tell all records from this index on, counted from 0.
    Read {
        /// The first record to tell.
        from: u64,
    },
}

/// What a [`Log`] answers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LogAnswer {
    /// The record is in the log, and so many records are before it. `None` if the service does not say that, or has indices with
    /// gaps.
    Appended(Option<u64>),
    /// All records from the index on that was asked for.
    Records(Vec<u64>),
}

impl Model for Log {
    type State = Vec<u64>;
    type Op = LogOp;
    type Ret = LogAnswer;

    fn initial(&self) -> Vec<u64> {
        Vec::new()
    }

    fn step(&self, log: &Vec<u64>, op: &LogOp, ret: Option<&LogAnswer>) -> Option<Vec<u64>> {
        let mut after = log.clone();
        let fits = match (op, ret) {
            (LogOp::Append(record), None | Some(LogAnswer::Appended(_))) => {
                after.push(*record);
                !matches!(ret, Some(LogAnswer::Appended(Some(index))) if *index != log.len() as u64)
            }
            (LogOp::Read { .. }, None) => true,
            (LogOp::Read { from }, Some(LogAnswer::Records(seen))) => {
                log.get(*from as usize..).unwrap_or(&[]) == &seen[..]
            }
            _ => false,
        };
        fits.then_some(after)
    }

    fn is_too_late(&self, log: &Vec<u64>, op: &LogOp, ret: &LogAnswer) -> bool {
        match (op, ret) {
            (LogOp::Append(_), LogAnswer::Appended(index)) => index.is_some_and(|index| index < log.len() as u64),
            (LogOp::Read { from }, LogAnswer::Records(seen)) => {
                log.get(*from as usize..).is_some_and(|held| !seen.starts_with(held))
            }
            _ => true,
        }
    }

    fn is_read(&self, op: &LogOp) -> bool {
        matches!(op, LogOp::Read { .. })
    }

    fn fast_check(&self, history: &[Invocation<&LogOp, &LogAnswer>], _: Budget) -> Option<Finding> {
        let timeline = Timeline::new(history);
        let mut log = Observed::new(&timeline);
        // Larger indices could overflow; the search copes with them.
        let small = |index: u64| isize::try_from(index).ok().map(|index| index as usize);
        for (at, call) in history.iter().enumerate() {
            match (call.op, call.ret) {
                (LogOp::Append(record), None | Some(LogAnswer::Appended(None))) => {
                    log.appends.push(Append { at, record: log.values.typed(*record), index: None });
                }
                (LogOp::Append(record), Some(LogAnswer::Appended(Some(index)))) => {
                    log.appends.push(Append { at, record: log.values.typed(*record), index: Some(small(*index)?) });
                }
                (LogOp::Read { from }, Some(LogAnswer::Records(seen))) => {
                    let records = seen.iter().map(|record| log.values.typed(*record)).collect();
                    log.reads.push(Read { at, from: small(*from)?, records });
                }
                (LogOp::Read { .. }, None) => {}
                _ => return None,
            }
        }
        Some(log.decide())
    }
}

pub(super) const MODEL: NamedModel = NamedModel {
    name: "log",
    object: "a log",
    promise: "linearizable",
    operations: &["append", "read"],
    is_sure: |operations: &[RawOperation]| {
        // Text is appended to a register, too, but no read of one answers a list.
        let mut reads = operations.iter().filter(|operation| &*operation.f == "read" && operation.ending == Ending::Ok);
        let is_index = |operation: &RawOperation| {
            matches!(operation.told, Edn::Integer(_)) && operation.told != *operation.given()
        };
        let mut appends = operations.iter().filter(|operation| &*operation.f == "append").peekable();
        appends.peek().is_some()
            && !appends.any(is_index)
            && reads.clone().next().is_some()
            && reads.all(|read| matches!(read.told, Edn::Vector(_)))
    },
    judge,
};

/// An append that did not fail.
struct Append {
    at: usize,
    record: u32,
    /// Its index, as the answer or a read told.
    index: Option<usize>,
}

/// A read that was answered.
struct Read {
    at: usize,
    from: usize,
    records: Vec<u32>,
}

/// What is known of an index: the record, and the operation that showed it.
type Place = Option<(u32, usize)>;

struct Observed<'a> {
    timeline: &'a Timeline<'a>,
    values: Values,
    appends: Vec<Append>,
    refused: BTreeMap<u32, usize>,
    reads: Vec<Read>,
}

fn judge(object: &Object, _: Budget) -> Result<Finding, FormatError> {
    Ok(Observed::read(object)?.decide())
}

impl<'a> Observed<'a> {
    fn new(timeline: &'a Timeline<'a>) -> Observed<'a> {
        let (appends, refused, reads) = (Vec::new(), BTreeMap::new(), Vec::new());
        Observed { timeline, values: Values::default(), appends, refused, reads }
    }

    fn decide(mut self) -> Finding {
        if self.reads.is_empty() && self.appends.iter().all(|append| append.index.is_none()) {
            return Finding::Undecided("no answer shows what the log holds".to_owned());
        }
        let by_record: BTreeMap<u32, usize> = self.appends.iter().map(|append| (append.record, append.at)).collect();
        if by_record.len() < self.appends.len() {
            return Finding::Undecided("a record is appended twice, so that reads do not tell whose it is".to_owned());
        }
        let places = match self.stranger(&by_record).map_or_else(|| self.places(), Err) {
            Ok(places) => places,
            Err(evidence) => return Finding::Broken(vec![evidence]),
        };
        match self.disorder().or_else(|| self.unmade(&places)) {
            Some(evidence) => Finding::Broken(vec![evidence]),
            None if self.is_open(&places) => {
                Finding::Undecided("answers leave open which record is at which index".to_owned())
            }
            None => Finding::Holds,
        }
    }

    fn read(object: &'a Object<'a>) -> Result<Observed<'a>, FormatError> {
        let mut log = Observed::new(object);
        let index = |at: usize, value: &Edn| match value {
            Edn::Nil => Ok(None),
            Edn::Integer(index @ 0..) => Ok(Some(*index as usize)),
            other => object.refuse(at, format!("an index of a log is a whole number from 0, not {}", other.spelt())),
        };
        for (at, operation) in object.operations.iter().enumerate() {
            match (&*operation.f, operation.ending, &operation.told) {
                ("append", Ending::Fail, _) => drop(log.refused.insert(log.values.number(&operation.asked), at)),
                ("append", ending, told) => {
                    let asked = &operation.asked;
                    let (record, index) = match told {
                        Edn::Integer(_) if ending == Ending::Ok && told != asked && *asked != Edn::Nil => {
                            let (asked, told) = (asked.spelt(), told.spelt());
                            let form = format!(
                                "an append of {asked} answers [{asked} index], or {asked} alone, and not {told}"
                            );
                            return object.refuse(at, form);
                        }
                        Edn::Vector(pair)
                            if pair.len() == 2 && told != asked && [&pair[0], &Edn::Nil].contains(&asked) =>
                        {
                            (&pair[0], if ending == Ending::Ok { index(at, &pair[1])? } else { None })
                        }
                        _ => (operation.given(), None),
                    };
                    log.appends.push(Append { at, record: log.values.number(record), index });
                }
                (_, Ending::Ok, Edn::Vector(told)) => {
                    let from = index(at, &operation.asked)?.unwrap_or(0);
                    let records = told.iter().map(|record| log.values.number(record)).collect();
                    log.reads.push(Read { at, from, records });
                }
                (_, Ending::Ok, other) => {
                    return object
                        .refuse(at, format!("a read of a log answers a list of records, not {}", other.spelt()));
                }
                (_, Ending::Fail | Ending::Info, _) => {}
            }
        }
        Ok(log)
    }

    fn name(&self, record: u32) -> &str {
        self.values.name(record)
    }

    /// A record that was read and that nobody can have appended.
    fn stranger(&self, appended: &BTreeMap<u32, usize>) -> Option<Evidence> {
        self.reads.iter().find_map(|read| {
            let record = read.records.iter().find(|record| !appended.contains_key(record))?;
            let (who, name) = (self.timeline.who(read.at), self.name(*record));
            Some(match self.refused.get(record) {
                Some(at) => {
                    let refused = self.timeline.who(*at);
                    evidence(
                        format!("{who} read {name}, but {refused}, who was to append it, was told that this failed"),
                        &[*at, read.at],
                    )
                }
                None => evidence(format!("{who} read {name}, which nobody ever appended"), &[read.at]),
            })
        })
    }

    /// What lies at each index, as far as answers show it; appends learn theirs. The error is two answers that differ.
    fn places(&mut self) -> Result<Vec<Place>, Evidence> {
        let shown = self.appends.iter().filter_map(|append| Some((append.index?, append.record, append.at)));
        let read = self.reads.iter().flat_map(|read| {
            read.records.iter().enumerate().map(|(offset, record)| (read.from + offset, *record, read.at))
        });
        let mut places: Vec<Place> = Vec::new();
        let mut indices: Vec<Option<(usize, usize)>> = vec![None; self.values.names.len()];
        // An index that was made up must not take all memory.
        let most = self.reads.iter().map(|read| read.from + read.records.len()).max().unwrap_or(0);
        let most = most.max(self.appends.len());
        for (index, record, at) in shown.chain(read) {
            let name = self.name(record);
            let who = |at: usize| self.timeline.who(at);
            if index >= most {
                let sentence = format!("{} appended {name} at index {index}, but there are no {index} others", who(at));
                return Err(evidence(sentence, &[at]));
            }
            if places.len() <= index {
                places.resize(index + 1, None);
            }
            let (other, by) = *places[index].get_or_insert((record, at));
            if other != record {
                return Err(self.replaced((other, by), (record, at), index));
            }
            let (elsewhere, by) = *indices[record as usize].get_or_insert((index, at));
            if elsewhere != index {
                let sentence = match by == at {
                    true => format!("{} read {name} twice, at index {elsewhere} and at {index}", who(at)),
                    false => format!("{name} is at index {elsewhere} for {} and at {index} for {}", who(by), who(at)),
                };
                return Err(evidence(sentence, &[by, at]));
            }
        }
        for append in &mut self.appends {
            append.index = indices[append.record as usize].map(|(index, _)| index);
        }
        Ok(places)
    }

    /// Two operations that show different records at one index.
    fn replaced(&self, one: (u32, usize), other: (u32, usize), index: usize) -> Evidence {
        let timeline = self.timeline;
        let [(old, first), (new, second)] =
            if timeline.begin(one.1) <= timeline.begin(other.1) { [one, other] } else { [other, one] };
        let did = |at: usize| if self.find_read(at).is_some() { "read" } else { "appended" };
        let (old, new) = (self.name(old), self.name(new));
        let lost =
            if timeline.end(first) < timeline.begin(second) { format!("{old} is lost: ") } else { String::new() };
        let sentence = format!(
            "{lost}{} {} {old} at index {index}, and {} {} {new} there",
            timeline.who(first),
            did(first),
            timeline.who(second),
            did(second)
        );
        evidence(sentence, &[first, second])
    }

    /// Reads and appends by their place in the order. An acknowledged append that nobody saw comes last.
    fn order(&self) -> Vec<(usize, usize)> {
        let append = |append: &Append| match append.index {
            Some(index) => Some((2 * index + 1, append.at)),
            None if self.timeline.end(append.at) < u64::MAX => Some((usize::MAX, append.at)),
            None => None,
        };
        let reads = self.reads.iter().map(|read| (2 * (read.from + read.records.len()), read.at));
        let mut order: Vec<(usize, usize)> = self.appends.iter().filter_map(append).chain(reads).collect();
        order.cold_sort();
        order
    }

    /// Whether a read only shows that the log was no longer than this.
    fn is_past_the_end(&self, at: usize) -> bool {
        self.find_read(at).is_some_and(|read| read.from > 0 && read.records.is_empty())
    }

    fn find_read(&self, at: usize) -> Option<&Read> {
        self.reads.binary_search_by_key(&at, |read| read.at).ok().map(|place| &self.reads[place])
    }

    /// Two operations that the answers put in one order, and time in the other.
    fn disorder(&self) -> Option<Evidence> {
        let timeline = self.timeline;
        // Of all operations in earlier places, the one that began last.
        let mut last: Option<usize> = None;
        for places in self.order().chunk_by(|one, other| one.0 == other.0) {
            for &(_, at) in places {
                let reversed = last.filter(|before| timeline.end(at) < timeline.begin(*before));
                if let Some(before) = reversed.filter(|_| !self.is_past_the_end(at)) {
                    return Some(self.reversed(before, at));
                }
            }
            let newest = places.iter().map(|(_, at)| *at).max_by_key(|at| timeline.begin(*at));
            last = last.into_iter().chain(newest).max_by_key(|at| timeline.begin(*at));
        }
        None
    }

    /// The answers put `before` first, but it began only after `after` had ended.
    fn reversed(&self, before: usize, after: usize) -> Evidence {
        let who = |at: usize| self.timeline.who(at);
        let append = |at: usize| self.appends.iter().find(|append| append.at == at).expect("what is no read appends");
        let index = |append: &Append| append.index.map_or(String::new(), |index| format!(" at index {index}"));
        let sentence = match (self.find_read(before), self.find_read(after)) {
            (Some(_), None) => {
                let lost = append(after);
                let name = self.name(lost.record);
                let is_back = self.reads.iter().any(|read| {
                    self.timeline.begin(read.at) > self.timeline.end(before) && read.records.contains(&lost.record)
                });
                let fate = if is_back { "was missing" } else { "is lost" };
                format!(
                    "{name} {fate}: {} had appended it{}, and then {} read without it",
                    who(after),
                    index(lost),
                    who(before)
                )
            }
            (Some(stale), Some(fresh)) => format!(
                "{} read {} records, and then {} read only {}",
                who(after),
                fresh.from + fresh.records.len(),
                who(before),
                stale.from + stale.records.len()
            ),
            (None, Some(_)) => {
                let early = append(before);
                format!("{} had read {} before {} began to append it", who(after), self.name(early.record), who(before))
            }
            (None, None) => {
                let (old, new) = (append(after), append(before));
                let (one, other) = (self.name(old.record), self.name(new.record));
                let (at, later) = (index(old), index(new));
                format!("{} had appended {one}{at} before {} appended {other}{later}", who(after), who(before))
            }
        };
        evidence(sentence, &[after, before])
    }

    /// Indices below the end of the log of which nobody has seen the record.
    fn holes<'b>(&self, places: &'b [Place]) -> impl Iterator<Item = usize> + use<'b> {
        places.iter().enumerate().filter(|(_, place)| place.is_none()).map(|(index, _)| index)
    }

    /// Whether an acknowledged append may lie in a hole, or after the end.
    fn is_open(&self, places: &[Place]) -> bool {
        let is_somewhere = |append: &Append| append.index.is_none() && self.timeline.end(append.at) < u64::MAX;
        self.holes(places).next().is_some() && self.appends.iter().any(is_somewhere)
    }

    /// A hole for which no append is left that began in time.
    fn unmade(&self, places: &[Place]) -> Option<Evidence> {
        let timeline = self.timeline;
        let mut left: Vec<u64> = self
            .appends
            .iter()
            .filter(|append| append.index.is_none())
            .map(|append| timeline.begin(append.at))
            .collect();
        left.sort_unstable();
        let order = self.order();
        // By place in the order, the operation from there on that ended first.
        let mut ends: Vec<(usize, usize)> = Vec::with_capacity(order.len());
        for &(place, at) in order.iter().rev().filter(|(_, at)| !self.is_past_the_end(*at)) {
            let first =
                ends.last().map_or(at, |(_, known)| if timeline.end(*known) <= timeline.end(at) { *known } else { at });
            ends.push((place, first));
        }
        ends.reverse();
        self.holes(places).enumerate().find_map(|(count, index)| {
            let (_, first) = ends[ends.partition_point(|(place, _)| *place <= 2 * index + 1)..].first()?;
            let is_made = left.get(count).is_some_and(|begin| *begin <= timeline.end(*first));
            let sentence = || {
                format!(
                    "{} shows more than {index} records, but nobody can have appended the one at index {index}",
                    timeline.who(*first)
                )
            };
            (!is_made).then(|| evidence(sentence(), &[*first]))
        })
    }
}

fn evidence(sentence: String, operations: &[usize]) -> Evidence {
    let mut operations = operations.to_vec();
    operations.dedup();
    Evidence { sentence, operations, explained_by: None }
}
