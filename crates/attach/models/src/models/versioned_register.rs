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
use crate::history::formats::{Edn, FormatError, RawOperation};
use schism_checks::history::columnar::CompletionType;
use schism_checks::linearizability::SearchBudget;
use schism_checks::linearizability::sequential_model::{Model, ModelVerdict, ViolationEvidence};
use std::collections::BTreeMap;
use tiny_sort::stable::sort;

pub(super) const MODEL: NamedModel = NamedModel {
    name: "versioned-register",
    description: "a versioned register",
    consistency_models: ConsistencyModel::LINEARIZABLE,
    operations: &["read", "write", "cas"],
    is_unambiguous,
    check_events,
};

fn is_unambiguous(operations: &[RawOperation]) -> bool {
    // An update's version is nil in its invocation and known in its response.
    let is_versioned = |update: &RawOperation| match (&update.argument, &update.result) {
        (Edn::Vector(request), Edn::Vector(response)) => match (&request[..], &response[..]) {
            ([Edn::Nil, requested], [Edn::Integer(_), written]) => requested == written,
            _ => false,
        },
        _ => false,
    };

    let mut updates = operations
        .iter()
        .filter(|operation| &*operation.f != "read" && operation.completion == CompletionType::Ok);
    updates.clone().next().is_some() && updates.all(is_versioned)
}

/// An operation's version, if known, and the value that it wrote or read. A value of `None` means that the register was
/// empty.
#[derive(Debug, Clone, Copy)]
struct VersionedOp {
    index: usize,
    version: Option<u64>,
    value: Option<u32>,
    kind: OpKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum OpKind {
    Read,
    Write,
    Cas { expected: Option<u32> },
}

/// An operation in the order that the versions imply.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Ordered {
    version: u64,
    /// An update precedes the reads of its version.
    is_read: bool,
    index: usize,
}

struct VersionedHistory<'a> {
    events: &'a KeyEvents<'a>,
    values: ValueInterner,
    /// The updates that did not fail.
    updates: Vec<VersionedOp>,
    /// The acknowledged reads.
    reads: Vec<VersionedOp>,
}

/// Looks for violations that follow from the versions alone, and uses the search only if some versions are unknown.
fn check_events(events: &KeyEvents, budget: SearchBudget) -> Result<ModelVerdict, FormatError> {
    let register = VersionedHistory::from_events(events)?;
    if !register.has_observation() {
        return Ok(ModelVerdict::Inconclusive(
            "no response reveals the contents of the register".to_owned(),
        ));
    }

    // The creator of a version is the update that reported it.
    let creators = match register.creators() {
        Ok(creators) => creators,
        Err(evidence) => return Ok(ModelVerdict::Invalid(vec![evidence])),
    };
    let violation = register
        .find_contradiction(&creators)
        .or_else(|| register.order_violation())
        .or_else(|| register.find_missing_version(&creators));
    if let Some(evidence) = violation {
        return Ok(ModelVerdict::Invalid(vec![evidence]));
    }

    if register.are_all_versions_known(&creators) {
        return Ok(ModelVerdict::Valid);
    }
    Ok(register.search(creators, budget))
}

/// Returns the version and the value of the operation `index`, from its acknowledgement or else from its invocation.
fn split_version<'a>(events: &KeyEvents<'a>, index: usize) -> Result<(Option<u64>, &'a Edn), FormatError> {
    let operation = events.operations[index];
    let is_read = &*operation.f == "read";
    let pair_value = if events.is_ok(index) && operation.result != Edn::Nil {
        &operation.result
    } else {
        &operation.argument
    };

    let (version, value) = match pair_value {
        Edn::Vector(pair) if pair.len() == 2 => (&pair[0], &pair[1]),
        Edn::Nil if is_read => (&Edn::Nil, &Edn::Nil),
        other => {
            let expected = "a versioned register's value to be [version value], with nil for an unknown version";
            return events.reject_value(index, expected, other);
        }
    };

    let version = match version {
        // A register that was never written has no version.
        Edn::Nil if is_read && *value == Edn::Nil => Some(0),
        Edn::Nil => None,
        Edn::Integer(version @ 0..) => Some(*version as u64),
        other => return events.reject_value(index, "an integer or nil as the version", other),
    };
    Ok((version, value))
}

impl<'a> VersionedHistory<'a> {
    fn from_events(events: &'a KeyEvents<'a>) -> Result<VersionedHistory<'a>, FormatError> {
        let mut register = VersionedHistory {
            events,
            values: ValueInterner::default(),
            updates: Vec::new(),
            reads: Vec::new(),
        };

        for index in events.not_failed() {
            let f = &*events.operations[index].f;
            if f == "read" && !events.is_ok(index) {
                continue;
            }

            let operation = register.parse_operation(index)?;
            match operation.kind {
                OpKind::Read => register.reads.push(operation),
                OpKind::Write | OpKind::Cas { .. } => register.updates.push(operation),
            }
        }
        Ok(register)
    }

    /// Converts the operation at `index`, and interns its values.
    fn parse_operation(&mut self, index: usize) -> Result<VersionedOp, FormatError> {
        let events = self.events;
        let (version, payload) = split_version(events, index)?;
        let operation = |kind, value| VersionedOp {
            index,
            version,
            value,
            kind,
        };

        match (&*events.operations[index].f, payload) {
            ("read", _) => Ok(operation(OpKind::Read, self.intern(payload))),
            ("cas", Edn::Vector(pair)) if pair.len() == 2 => {
                let expected = self.intern(&pair[0]);
                let new = self.intern(&pair[1]);
                Ok(operation(OpKind::Cas { expected }, new))
            }
            ("cas", _) => events.reject_value(index, "the value of a cas to be [version [old new]]", payload),
            _ => Ok(operation(OpKind::Write, self.intern(payload))),
        }
    }

    /// Returns `true` if any response reveals a version or a value of the register.
    fn has_observation(&self) -> bool {
        let events = self.events;
        let is_observation = |update: &VersionedOp| {
            events.is_ok(update.index) && (update.version.is_some() || matches!(update.kind, OpKind::Cas { .. }))
        };
        !self.reads.is_empty() || self.updates.iter().any(is_observation)
    }

    /// Returns `true` if every version has a known creator, and every response has a version.
    fn are_all_versions_known(&self, creators: &BTreeMap<u64, VersionedOp>) -> bool {
        let newest = self.operations().filter_map(|seen| seen.version).max().unwrap_or(0);
        let lacks_version = |seen: &VersionedOp| seen.version.is_none() && self.events.is_ok(seen.index);
        let all_creators_known = creators.len() as u64 == newest;
        all_creators_known && !self.operations().any(lacks_version)
    }

    fn intern(&mut self, value: &Edn) -> Option<u32> {
        match value {
            Edn::Nil => None,
            value => Some(self.values.intern_edn(value)),
        }
    }

    /// Returns the update that created each version, as far as responses report it, or evidence that two updates
    /// created the same version.
    fn creators(&self) -> Result<BTreeMap<u64, VersionedOp>, ViolationEvidence> {
        let mut creators = BTreeMap::new();
        for update in &self.updates {
            let Some(version) = update.version else { continue };
            let earlier = creators.insert(version, *update);
            if let Some(other) = earlier {
                let message = format!(
                    "{} and {} both created version {version}",
                    self.events.describe(other.index),
                    self.events.describe(update.index)
                );
                return Err(ViolationEvidence::new(message, &[other.index, update.index]));
            }
        }
        Ok(creators)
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
        if self.updates.iter().any(|update| update.version.is_none()) {
            return None;
        }

        let newest = self.operations().max_by_key(|seen| seen.version)?;
        let version = newest.version?;
        let missing = (1..=version).find(|version| !creators.contains_key(version))?;

        let message = format!(
            "{} saw version {version}, but no update created version {missing}",
            self.events.describe(newest.index)
        );
        Some(ViolationEvidence::new(message, &[newest.index]))
    }

    /// Finds two responses that disagree about the value of a version.
    fn find_contradiction(&self, creators: &BTreeMap<u64, VersionedOp>) -> Option<ViolationEvidence> {
        let client = |seen: &VersionedOp| self.events.describe(seen.index);

        // The first operation to report each version's value. A read that reports only the version is ignored.
        let mut held: BTreeMap<u64, VersionedOp> = creators.clone();
        for read in self.reads.iter().filter(|read| read.value.is_some()) {
            let Some(version) = read.version else { continue };
            let observation = || format!("{} read {} in version {version}", client(read), self.name(read.value));
            if version == 0 {
                let message = format!("{}, before the first update", observation());
                return Some(ViolationEvidence::new(message, &[read.index]));
            }

            let known = *held.entry(version).or_insert(*read);
            if known.value != read.value {
                let verb = if known.kind == OpKind::Read { "read" } else { "wrote" };
                let other = self.name(known.value);
                let message = format!("{}, but {} {verb} {other} there", observation(), client(&known));
                return Some(ViolationEvidence::new(message, &[known.index, read.index]));
            }
        }

        creators.values().find_map(|update| self.check_cas(update, &held))
    }

    /// Returns evidence if `cas` is a cas that did not expect the value of the preceding version. `held` maps each
    /// version to an operation that reported its value. Nothing is checked if the version or that value is unknown.
    fn check_cas(&self, cas: &VersionedOp, held: &BTreeMap<u64, VersionedOp>) -> Option<ViolationEvidence> {
        let OpKind::Cas { expected } = cas.kind else {
            return None;
        };
        let version = cas.version?;
        let previous = version.checked_sub(1)?;
        let witness = held.get(&previous);
        let previous_value = match witness {
            // The register is empty before the first update.
            _ if previous == 0 => None,
            Some(witness) => witness.value,
            None => return None,
        };
        if previous_value == expected {
            return None;
        }

        let message = format!(
            "{} swapped {} for {} to create version {version}, but the swap should have failed: version {previous} \
             held {}",
            self.events.describe(cas.index),
            self.name(expected),
            self.name(cas.value),
            self.name(previous_value)
        );
        let operations = match witness {
            Some(witness) => vec![witness.index, cas.index],
            None => vec![cas.index],
        };
        Some(ViolationEvidence::new(message, &operations))
    }

    /// Returns the operations whose version is known, sorted by version. An update precedes the reads of its version.
    fn in_version_order(&self) -> Vec<Ordered> {
        let mut order = Vec::new();
        for &VersionedOp {
            index, version, kind, ..
        } in self.operations()
        {
            let Some(version) = version else { continue };
            let is_read = kind == OpKind::Read;
            order.push(Ordered {
                version,
                is_read,
                index,
            });
        }
        sort(&mut order);
        order
    }

    /// Finds two operations whose version order contradicts their real-time order.
    fn order_violation(&self) -> Option<ViolationEvidence> {
        let events = self.events;
        let order = self.in_version_order();
        // The reads of one version form a group, because they may occur in any order.
        let groups = order.chunk_by(|left, right| left.version == right.version && left.is_read == right.is_read);

        // The last-invoked operation of all earlier groups.
        let mut last_invoked: Option<&Ordered> = None;
        for group in groups {
            for newer in group {
                if let Some(older) = last_invoked
                    && events.end(newer.index) < events.start(older.index)
                {
                    return Some(self.describe_reversed_order(newer, older));
                }
            }

            let candidates = last_invoked.into_iter().chain(group);
            last_invoked = candidates.max_by_key(|ordered| events.start(ordered.index));
        }
        None
    }

    /// Explains that the operation with the `newer` version completed before the one with the `older` was invoked.
    fn describe_reversed_order(&self, newer: &Ordered, older: &Ordered) -> ViolationEvidence {
        let events = self.events;
        let verb = if newer.is_read { "read" } else { "created" };
        let message = format!(
            "{} had {verb} version {}, but afterwards {} saw version {}",
            events.describe(newer.index),
            newer.version,
            events.describe(older.index),
            older.version
        );
        ViolationEvidence::new(message, &[newer.index, older.index])
    }

    fn search(&self, creators: BTreeMap<u64, VersionedOp>, budget: SearchBudget) -> ModelVerdict {
        fallback_search::check_calls(&VersionedRegisterModel { creators }, self.events, &self.calls(), budget)
    }

    fn calls(&self) -> Vec<IndexedCall<VersionedOp, ()>> {
        let call = |op: &VersionedOp| IndexedCall {
            at: op.index,
            op: *op,
            ret: self.events.is_ok(op.index).then_some(()),
        };
        self.operations().map(call).collect()
    }
}

/// The search model, which knows the creator of each acknowledged version.
struct VersionedRegisterModel {
    creators: BTreeMap<u64, VersionedOp>,
}

#[derive(Clone, Copy, Default, Hash)]
struct VersionedValue {
    version: u64,
    value: Option<u32>,
}

impl Model for VersionedRegisterModel {
    type State = VersionedValue;
    type Op = VersionedOp;
    type Ret = ();

    fn initial(&self) -> VersionedValue {
        VersionedValue::default()
    }

    /// Returns the state after `op`, or `None` if `op` cannot take effect in `state`.
    fn step(&self, state: &VersionedValue, op: &VersionedOp, _: Option<&()>) -> Option<VersionedValue> {
        let after = match op.kind {
            // A read without a value reports only the version.
            OpKind::Read if op.value.is_some() && op.value != state.value => return None,
            OpKind::Read => *state,
            OpKind::Cas { expected } if expected != state.value => return None,
            OpKind::Cas { .. } | OpKind::Write => {
                let version = state.version + 1;
                let is_created_by_other = self
                    .creators
                    .get(&version)
                    .is_some_and(|creator| creator.index != op.index);
                if is_created_by_other {
                    return None;
                }
                VersionedValue {
                    version,
                    value: op.value,
                }
            }
        };

        let reports_other_version = op.version.is_some_and(|version| version != after.version);
        if reports_other_version {
            return None;
        }
        Some(after)
    }

    fn is_read(&self, op: &VersionedOp) -> bool {
        op.kind == OpKind::Read
    }
}

/// Checks the events using only the search.
#[cfg(test)]
pub(super) fn check_by_search(events: &KeyEvents, budget: SearchBudget) -> Result<ModelVerdict, FormatError> {
    Ok(VersionedHistory::from_events(events)?.search(BTreeMap::new(), budget))
}
