//! A register whose every update makes the next version, as in Jepsen's test of etcd: values are `[version value]`.
//!
//! Versions begin at 0, where there is no value. An answer tells the version that an update made or that a read saw, so it
//! fixes the place of its operation: versions in order, the update before its reads. If somebody is known to have made each
//! version, an order exists unless two answers differ about one, or time has two operations the other way round. Versions that
//! only an update of unknown outcome can have made are left to the search, which tries such an update nowhere else.

use super::events::{NamedModel, Object};
use super::order::{self, Call};
use super::timeline::Values;
use crate::history::columns::Ending;
use crate::history::formats::{Edn, FormatError, RawOperation};
use crate::linearizability::Budget;
use crate::linearizability::model::{Evidence, Finding, Model};
use crate::sort::ColdSort;
use std::collections::BTreeMap;

pub(super) const MODEL: NamedModel = NamedModel {
    name: "versioned-register",
    object: "a register with versions",
    promise: "linearizable",
    operations: &["read", "write", "cas"],
    is_sure: |operations: &[RawOperation]| {
        // The version is unknown when an update is asked for, and known when it is answered.
        let mut updates =
            operations.iter().filter(|operation| &*operation.f != "read" && operation.ending == Ending::Ok);
        let is_versioned = |update: &RawOperation| match (&update.asked, &update.told) {
            (Edn::Vector(asked), Edn::Vector(told)) => {
                matches!((&asked[..], &told[..]), ([Edn::Nil, asked], [Edn::Integer(_), told]) if asked == told)
            }
            _ => false,
        };
        updates.clone().next().is_some() && updates.all(is_versioned)
    },
    judge,
};

/// A version, where it is known, and a value: the one that was written or read; `None` is absence.
#[derive(Debug, Clone, Copy)]
struct Seen {
    at: usize,
    version: Option<u64>,
    value: Option<u32>,
    /// The value that a cas had to find.
    expected: Option<u32>,
    is_cas: bool,
}

struct Register<'a> {
    object: &'a Object<'a>,
    values: Values,
    /// Without those that failed.
    updates: Vec<Seen>,
    /// Without those that nobody answered.
    reads: Vec<Seen>,
}

fn judge(object: &Object, budget: Budget) -> Result<Finding, FormatError> {
    let register = Register::read(object)?;
    if !object.operations.iter().any(|operation| operation.ending == Ending::Ok) {
        return Ok(Finding::Undecided("no operation was answered".to_owned()));
    }
    // Who made each version, as far as that was answered.
    let mut made: BTreeMap<u64, Seen> = BTreeMap::new();
    for update in register.updates.iter().filter(|update| update.version.is_some()) {
        let version = update.version.expect("it has one");
        if let Some(other) = made.insert(version, *update) {
            let sentence =
                format!("{} and {} both made version {version}", object.who(other.at), object.who(update.at));
            return Ok(Finding::Broken(vec![Evidence::new(sentence, &[other.at, update.at])]));
        }
    }
    if let Some(evidence) =
        register.contradiction(&made).or_else(|| register.turned_back()).or_else(|| register.unmade(&made))
    {
        return Ok(Finding::Broken(vec![evidence]));
    }
    let unplaced = |seen: &Seen| seen.version.is_none() && object.operations[seen.at].ending == Ending::Ok;
    let newest = register.seen().filter_map(|seen| seen.version).max().unwrap_or(0);
    let is_placed = !register.seen().any(unplaced);
    Ok(match made.len() as u64 == newest && is_placed {
        true => Finding::Holds,
        false => register.search(made, budget),
    })
}

impl<'a> Register<'a> {
    fn read(object: &'a Object<'a>) -> Result<Register<'a>, FormatError> {
        let mut register = Register { object, values: Values::default(), updates: Vec::new(), reads: Vec::new() };
        for (at, operation) in object.operations.iter().enumerate() {
            let (f, ending) = (&*operation.f, operation.ending);
            if ending == Ending::Fail || f == "read" && ending == Ending::Info {
                continue;
            }
            let said =
                if ending == Ending::Ok && operation.told != Edn::Nil { &operation.told } else { &operation.asked };
            let form = "[version value], with nil for a version that is not known";
            let (version, value) = match said {
                Edn::Vector(pair) if pair.len() == 2 => (&pair[0], &pair[1]),
                Edn::Nil if f == "read" => (&Edn::Nil, &Edn::Nil),
                other => {
                    return object
                        .refuse(at, format!("the value of a register with versions is {form}, not {}", other.spelt()));
                }
            };
            let version = match version {
                // What was never written has no version.
                Edn::Nil if f == "read" && *value == Edn::Nil => Some(0),
                Edn::Nil => None,
                Edn::Integer(version @ 0..) => Some(*version as u64),
                other => {
                    return object.refuse(at, format!("a version is a whole number or nil, not {}", other.spelt()));
                }
            };
            let mut number = |value: &Edn| (*value != Edn::Nil).then(|| register.values.number(value));
            let (expected, value) = match (f, value) {
                ("cas", Edn::Vector(pair)) if pair.len() == 2 => (number(&pair[0]), number(&pair[1])),
                ("cas", other) => {
                    return object.refuse(at, format!("a cas has [version [old new]], not {}", other.spelt()));
                }
                (_, value) => (None, number(value)),
            };
            let seen = Seen { at, version, value, expected, is_cas: f == "cas" };
            if f == "read" { register.reads.push(seen) } else { register.updates.push(seen) }
        }
        Ok(register)
    }

    fn seen(&self) -> impl Iterator<Item = &Seen> {
        self.updates.iter().chain(&self.reads)
    }

    fn name(&self, value: Option<u32>) -> &str {
        value.map_or("nothing", |value| self.values.name(value))
    }

    /// A version that was seen, or must have been before a later one, and that nobody can have made.
    fn unmade(&self, made: &BTreeMap<u64, Seen>) -> Option<Evidence> {
        let newest = self.seen().filter(|seen| seen.version.is_some()).max_by_key(|seen| seen.version)?;
        let missing = (1..=newest.version?).find(|version| !made.contains_key(version))?;
        let is_open = self.updates.iter().any(|update| update.version.is_none());
        let version = newest.version.filter(|_| !is_open)?;
        let sentence =
            format!("{} saw version {version}, but nobody made version {missing}", self.object.who(newest.at));
        Some(Evidence::new(sentence, &[newest.at]))
    }

    /// Two answers that differ about what a version held.
    fn contradiction(&self, made: &BTreeMap<u64, Seen>) -> Option<Evidence> {
        let who = |seen: &Seen| self.object.who(seen.at);
        // By the first who said so. A read that only tells the version says nothing.
        let mut held: BTreeMap<u64, Seen> = made.clone();
        for read in self.reads.iter().filter(|read| read.value.is_some()) {
            let Some(version) = read.version else { continue };
            let known = *held.entry(version).or_insert(*read);
            let (saw, in_version) = (self.name(read.value), format!("in version {version}"));
            if version == 0 {
                let sentence = format!("{} read {saw} {in_version}, before the first update", who(read));
                return Some(Evidence::new(sentence, &[read.at]));
            }
            if known.value != read.value {
                let did = if made.contains_key(&version) { "wrote" } else { "read" };
                let (known_by, other) = (who(&known), self.name(known.value));
                let sentence = format!("{} read {saw} {in_version}, but {known_by} {did} {other} there", who(read));
                return Some(Evidence::new(sentence, &[known.at, read.at]));
            }
        }
        made.iter().filter(|(_, seen)| seen.is_cas).find_map(|(version, cas)| {
            let below = version.checked_sub(1)?;
            let before = held.get(&below);
            let value = if below == 0 { None } else { before?.value };
            let sentence = format!(
                "{} swapped {} for {} and made version {version}, but version {below} held {}",
                who(cas),
                self.name(cas.expected),
                self.name(cas.value),
                self.name(value)
            );
            let operations: Vec<usize> = before.map(|seen| seen.at).into_iter().chain([cas.at]).collect();
            (value != cas.expected).then(|| Evidence::new(sentence, &operations))
        })
    }

    /// Two operations that time puts the other way round than their versions.
    fn turned_back(&self) -> Option<Evidence> {
        let place = |seen: &Seen, is_read: bool| seen.version.map(|version| (version, is_read, seen.at));
        let updates = self.updates.iter().filter_map(|update| place(update, false));
        let mut order: Vec<(u64, bool, usize)> =
            updates.chain(self.reads.iter().filter_map(|read| place(read, true))).collect();
        order.cold_sort();
        let object = self.object;
        // Of all in earlier places, the one that began last.
        let mut last: Option<(u64, usize)> = None;
        for places in order.chunk_by(|one, other| (one.0, one.1) == (other.0, other.1)) {
            for &(version, is_read, at) in places {
                if let Some((older, before)) = last.filter(|(_, before)| object.end(at) < object.begin(*before)) {
                    let did = if is_read { "read" } else { "made" };
                    let sentence = format!(
                        "{} had {did} version {version} when {} began, which saw version {older}",
                        object.who(at),
                        object.who(before)
                    );
                    return Some(Evidence::new(sentence, &[at, before]));
                }
            }
            let newest = places.iter().map(|(version, _, at)| (*version, *at)).max_by_key(|(_, at)| object.begin(*at));
            last = last.into_iter().chain(newest).max_by_key(|(_, at)| object.begin(*at));
        }
        None
    }

    fn search(&self, made: BTreeMap<u64, Seen>, budget: Budget) -> Finding {
        order::judge(&Versioned { made }, self.object, &self.calls(), budget)
    }

    fn calls(&self) -> Vec<Call<(Seen, bool), ()>> {
        let ret = |seen: &Seen| (self.object.operations[seen.at].ending == Ending::Ok).then_some(());
        let call = |seen: &Seen, is_read| Call { at: seen.at, op: (*seen, is_read), ret: ret(seen) };
        let updates = self.updates.iter().map(|update| call(update, false));
        updates.chain(self.reads.iter().map(|read| call(read, true))).collect()
    }
}

/// The register for the search, which knows by whom which versions were made.
struct Versioned {
    made: BTreeMap<u64, Seen>,
}

impl Model for Versioned {
    /// Version and value.
    type State = (u64, Option<u32>);
    /// What was asked and answered, and whether it was a read.
    type Op = (Seen, bool);
    type Ret = ();

    fn initial(&self) -> Self::State {
        (0, None)
    }

    fn step(&self, &(version, value): &Self::State, (seen, is_read): &Self::Op, _: Option<&()>) -> Option<Self::State> {
        let next = if *is_read { version } else { version + 1 };
        let is_other = |made: &Seen| made.at != seen.at;
        let fits = seen.version.is_none_or(|version| version == next)
            && (!is_read || seen.value.is_none() || seen.value == value)
            && (!seen.is_cas || seen.expected == value)
            && (*is_read || !self.made.get(&next).is_some_and(is_other));
        fits.then_some((next, if *is_read { value } else { seen.value }))
    }

    fn is_read(&self, (_, is_read): &Self::Op) -> bool {
        *is_read
    }
}

/// The same by search alone.
#[cfg(test)]
pub(super) fn searched(object: &Object, budget: Budget) -> Result<Finding, FormatError> {
    Ok(Register::read(object)?.search(BTreeMap::new(), budget))
}
