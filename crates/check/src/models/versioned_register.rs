//! The versioned register model from Jepsen's etcd test. Values are `[version value]`, and every update increments the
//! version.
//!
//! Version 0 has no value. Each response reports the version that an update created or that a read observed. This
//! determines the order of operations: updates are ordered by version, and each update precedes the reads of its
//! version.
//!
//! If every version is known to come from a particular update, a linearization exists unless two responses disagree
//! about a version or the version order contradicts real time. If some version can only have come from an indeterminate
//! update, the history is left to the search. The search tries indeterminate updates only for such versions.

use super::ConsistencyModel;
use super::check_by_model_name::{KeyEvents, NamedModel};
use super::fallback_search::{self, IndexedCall};
use super::operation_intervals::ValueInterner;
use crate::history::columnar::CompletionType;
use crate::history::formats::{Edn, FormatError, RawOperation};
use crate::linearizability::SearchBudget;
use crate::linearizability::sequential_model::{Model, ModelVerdict, ViolationEvidence};
use std::collections::BTreeMap;

pub(super) const MODEL: NamedModel = NamedModel {
    name: "versioned-register",
    description: "a versioned register",
    consistency_models: ConsistencyModel::LINEARIZABLE,
    operations: &["read", "write", "cas"],
    is_unambiguous: |operations: &[RawOperation]| {
        // An update's version is nil in its invocation and known in its response.
        let mut updates = operations
            .iter()
            .filter(|operation| &*operation.f != "read" && operation.completion == CompletionType::Ok);
        let is_versioned = |update: &RawOperation| match (&update.argument, &update.result) {
            (Edn::Vector(asked), Edn::Vector(told)) => {
                matches!((&asked[..], &told[..]), ([Edn::Nil, asked], [Edn::Integer(_), told]) if asked == told)
            }
            _ => false,
        };
        updates.clone().next().is_some() && updates.all(is_versioned)
    },
    check_events,
};

/// An operation's version, if known, and the value that it wrote or read. A value of `None` means that the register was
/// empty.
#[derive(Debug, Clone, Copy)]
struct VersionedOp {
    at: usize,
    version: Option<u64>,
    value: Option<u32>,
    /// The expected value of a cas.
    expected: Option<u32>,
    is_cas: bool,
}

struct VersionedHistory<'a> {
    events: &'a KeyEvents<'a>,
    values: ValueInterner,
    /// The updates that did not fail.
    updates: Vec<VersionedOp>,
    /// The acknowledged reads.
    reads: Vec<VersionedOp>,
}

fn check_events(events: &KeyEvents, budget: SearchBudget) -> Result<ModelVerdict, FormatError> {
    let register = VersionedHistory::from_events(events)?;
    let is_observation = |update: &VersionedOp| events.is_ok(update.at) && (update.version.is_some() || update.is_cas);
    if register.reads.is_empty() && !register.updates.iter().any(is_observation) {
        return Ok(ModelVerdict::Inconclusive(
            "no response reveals the contents of the register".to_owned(),
        ));
    }
    // The update that created each version, as far as responses report it.
    let mut creators: BTreeMap<u64, VersionedOp> = BTreeMap::new();
    for update in register.updates.iter().filter(|update| update.version.is_some()) {
        let version = update.version.expect("only updates with a version should remain");
        if let Some(other) = creators.insert(version, *update) {
            let message = format!(
                "{} and {} both created version {version}",
                events.describe(other.at),
                events.describe(update.at)
            );
            return Ok(ModelVerdict::Invalid(vec![ViolationEvidence::new(
                message,
                &[other.at, update.at],
            )]));
        }
    }
    if let Some(evidence) = register
        .find_contradiction(&creators)
        .or_else(|| register.order_violation())
        .or_else(|| register.find_missing_version(&creators))
    {
        return Ok(ModelVerdict::Invalid(vec![evidence]));
    }
    let unplaced =
        |seen: &VersionedOp| seen.version.is_none() && events.operations[seen.at].completion == CompletionType::Ok;
    let newest = register.operations().filter_map(|seen| seen.version).max().unwrap_or(0);
    let is_placed = !register.operations().any(unplaced);
    Ok(match creators.len() as u64 == newest && is_placed {
        true => ModelVerdict::Valid,
        false => register.search(creators, budget),
    })
}

impl<'a> VersionedHistory<'a> {
    fn from_events(events: &'a KeyEvents<'a>) -> Result<VersionedHistory<'a>, FormatError> {
        let mut register = VersionedHistory {
            events,
            values: ValueInterner::default(),
            updates: Vec::new(),
            reads: Vec::new(),
        };
        for (at, operation) in events.operations.iter().enumerate() {
            let (f, completion) = (&*operation.f, operation.completion);
            if completion == CompletionType::Fail || f == "read" && completion == CompletionType::Info {
                continue;
            }
            let pair_value = if completion == CompletionType::Ok && operation.result != Edn::Nil {
                &operation.result
            } else {
                &operation.argument
            };
            let expected_form = "[version value], with nil for an unknown version";
            let (version, value) = match pair_value {
                Edn::Vector(pair) if pair.len() == 2 => (&pair[0], &pair[1]),
                Edn::Nil if f == "read" => (&Edn::Nil, &Edn::Nil),
                other => {
                    return events.reject(
                        at,
                        format!(
                            "expected a versioned register's value to be {expected_form}, found {}",
                            other.to_edn_string()
                        ),
                    );
                }
            };
            let version = match version {
                // A register that was never written has no version.
                Edn::Nil if f == "read" && *value == Edn::Nil => Some(0),
                Edn::Nil => None,
                Edn::Integer(version @ 0..) => Some(*version as u64),
                other => {
                    return events.reject(
                        at,
                        format!(
                            "expected an integer or nil as the version, found {}",
                            other.to_edn_string()
                        ),
                    );
                }
            };
            let mut number = |value: &Edn| (*value != Edn::Nil).then(|| register.values.intern_edn(value));
            let (expected, value) = match (f, value) {
                ("cas", Edn::Vector(pair)) if pair.len() == 2 => (number(&pair[0]), number(&pair[1])),
                ("cas", other) => {
                    return events.reject(
                        at,
                        format!(
                            "expected the value of a cas to be [version [old new]], found {}",
                            other.to_edn_string()
                        ),
                    );
                }
                (_, value) => (None, number(value)),
            };
            let seen = VersionedOp {
                at,
                version,
                value,
                expected,
                is_cas: f == "cas",
            };
            if f == "read" {
                register.reads.push(seen)
            } else {
                register.updates.push(seen)
            }
        }
        Ok(register)
    }

    fn operations(&self) -> impl Iterator<Item = &VersionedOp> {
        self.updates.iter().chain(&self.reads)
    }

    fn name(&self, value: Option<u32>) -> &str {
        value.map_or("nothing", |value| self.values.name(value))
    }

    /// Finds a version that must exist but that no update can have created. A version must exist if it, or any later
    /// version, was observed.
    fn find_missing_version(&self, creators: &BTreeMap<u64, VersionedOp>) -> Option<ViolationEvidence> {
        let newest = self
            .operations()
            .filter(|seen| seen.version.is_some())
            .max_by_key(|seen| seen.version)?;
        let missing = (1..=newest.version?).find(|version| !creators.contains_key(version))?;
        let has_unversioned_update = self.updates.iter().any(|update| update.version.is_none());
        let version = newest.version.filter(|_| !has_unversioned_update)?;
        let message = format!(
            "{} saw version {version}, but no update created version {missing}",
            self.events.describe(newest.at)
        );
        Some(ViolationEvidence::new(message, &[newest.at]))
    }

    /// Finds two responses that disagree about the value of a version.
    fn find_contradiction(&self, creators: &BTreeMap<u64, VersionedOp>) -> Option<ViolationEvidence> {
        let client = |seen: &VersionedOp| self.events.describe(seen.at);
        // The first operation to report each version's value. A read that reports only the version is ignored.
        let mut held: BTreeMap<u64, VersionedOp> = creators.clone();
        for read in self.reads.iter().filter(|read| read.value.is_some()) {
            let Some(version) = read.version else { continue };
            let known = *held.entry(version).or_insert(*read);
            let (observed, in_version) = (self.name(read.value), format!("in version {version}"));
            if version == 0 {
                let message = format!("{} read {observed} {in_version}, before the first update", client(read));
                return Some(ViolationEvidence::new(message, &[read.at]));
            }
            if known.value != read.value {
                let verb = if creators.contains_key(&version) {
                    "wrote"
                } else {
                    "read"
                };
                let (known_by, other) = (client(&known), self.name(known.value));
                let message = format!(
                    "{} read {observed} {in_version}, but {known_by} {verb} {other} there",
                    client(read)
                );
                return Some(ViolationEvidence::new(message, &[known.at, read.at]));
            }
        }
        creators
            .iter()
            .filter(|(_, seen)| seen.is_cas)
            .find_map(|(version, cas)| {
                let below = version.checked_sub(1)?;
                let before = held.get(&below);
                let value = if below == 0 { None } else { before?.value };
                let message = format!(
                    "{} swapped {} for {} to create version {version}, but the swap should have failed: version \
                 {below} held {}",
                    client(cas),
                    self.name(cas.expected),
                    self.name(cas.value),
                    self.name(value)
                );
                let operations: Vec<usize> = before.map(|seen| seen.at).into_iter().chain([cas.at]).collect();
                (value != cas.expected).then(|| ViolationEvidence::new(message, &operations))
            })
    }

    /// Finds two operations whose version order contradicts their real-time order.
    fn order_violation(&self) -> Option<ViolationEvidence> {
        let position = |seen: &VersionedOp, is_read: bool| seen.version.map(|version| (version, is_read, seen.at));
        let updates = self.updates.iter().filter_map(|update| position(update, false));
        let mut order: Vec<(u64, bool, usize)> = updates
            .chain(self.reads.iter().filter_map(|read| position(read, true)))
            .collect();
        order.sort();
        let events = self.events;
        // The last-invoked operation among all earlier positions.
        let mut last: Option<(u64, usize)> = None;
        for group in order.chunk_by(|left, right| (left.0, left.1) == (right.0, right.1)) {
            for &(version, is_read, at) in group {
                if let Some((older, before)) = last.filter(|(_, before)| events.end(at) < events.start(*before)) {
                    let verb = if is_read { "read" } else { "created" };
                    let message = format!(
                        "{} had {verb} version {version}, but afterwards {} saw version {older}",
                        events.describe(at),
                        events.describe(before)
                    );
                    return Some(ViolationEvidence::new(message, &[at, before]));
                }
            }
            let newest = group
                .iter()
                .map(|(version, _, at)| (*version, *at))
                .max_by_key(|(_, at)| events.start(*at));
            last = last.into_iter().chain(newest).max_by_key(|(_, at)| events.start(*at));
        }
        None
    }

    fn search(&self, creators: BTreeMap<u64, VersionedOp>, budget: SearchBudget) -> ModelVerdict {
        fallback_search::check_calls(&VersionedRegisterModel { creators }, self.events, &self.calls(), budget)
    }

    fn calls(&self) -> Vec<IndexedCall<(VersionedOp, bool), ()>> {
        let ret = |seen: &VersionedOp| (self.events.operations[seen.at].completion == CompletionType::Ok).then_some(());
        let call = |seen: &VersionedOp, is_read| IndexedCall {
            at: seen.at,
            op: (*seen, is_read),
            ret: ret(seen),
        };
        let updates = self.updates.iter().map(|update| call(update, false));
        updates.chain(self.reads.iter().map(|read| call(read, true))).collect()
    }
}

/// The search model, which knows the creator of each acknowledged version.
struct VersionedRegisterModel {
    creators: BTreeMap<u64, VersionedOp>,
}

impl Model for VersionedRegisterModel {
    /// The version and the value.
    type State = (u64, Option<u32>);
    /// The operation, and whether it is a read.
    type Op = (VersionedOp, bool);
    type Ret = ();

    fn initial(&self) -> Self::State {
        (0, None)
    }

    fn step(&self, &(version, value): &Self::State, (seen, is_read): &Self::Op, _: Option<&()>) -> Option<Self::State> {
        let next = if *is_read { version } else { version + 1 };
        let is_other = |creator: &VersionedOp| creator.at != seen.at;
        let is_legal = seen.version.is_none_or(|version| version == next)
            && (!is_read || seen.value.is_none() || seen.value == value)
            && (!seen.is_cas || seen.expected == value)
            && (*is_read || !self.creators.get(&next).is_some_and(is_other));
        is_legal.then_some((next, if *is_read { value } else { seen.value }))
    }

    fn is_read(&self, (_, is_read): &Self::Op) -> bool {
        *is_read
    }
}

/// Checks the events using only the search.
#[cfg(test)]
pub(super) fn check_by_search(events: &KeyEvents, budget: SearchBudget) -> Result<ModelVerdict, FormatError> {
    Ok(VersionedHistory::from_events(events)?.search(BTreeMap::new(), budget))
}
