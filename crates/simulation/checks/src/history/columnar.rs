//! Columnar (struct-of-arrays) histories, the input to the linearizability checker.
//!
//! One million operations take about 50 MB, with no allocation per operation. Keys and values that are not small
//! integers are interned in [`InternTable`].
//!
//! External histories are also read into this form, so a row is more expressive than [`schism_trace::kv::Op`]. A row
//! can also hold an append, a delete that reports whether the key existed, or a failed compare-and-set (cas) that does
//! not report the value it found.

use super::{History, OperationStatus};
use schism_trace::kv::{Op, Response};
use schism_trace::time::ScenarioTime;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// The maximum timestamp in a history (146 years). The limit leaves spare bits for breaking ties between equal
/// timestamps.
pub const MAX_TIME: ScenarioTime = ScenarioTime::from_nanos(1 << 62);

/// The client ID of the synthetic writes that set initial values. See [`ColumnarHistory::add_initial_values`].
pub(crate) const INITIAL_CLIENT: u32 = u32::MAX;

/// A register operation together with its result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum RegisterCall {
    /// A read and its result, with `None` for an absent key. The value is meaningless if the outcome is indeterminate.
    Get(Option<u64>),
    /// A write.
    Put(u64),
    /// A delete that does not report whether the key existed.
    Delete,
    /// A delete that reports whether the key existed.
    DeleteWithResult {
        /// Whether the key held a value.
        found: bool,
    },
    /// A cas that succeeded or whose outcome is indeterminate.
    Cas {
        /// The expected value, or `None` if the key was expected to be absent.
        expected: Option<u64>,
        /// The value written.
        new: u64,
    },
    /// A cas that did not match and wrote nothing.
    CasMismatch {
        /// The expected value, which the key did not hold.
        expected: Option<u64>,
        /// The value that would have been written.
        new: u64,
        /// The actual value, if the store reported it. `Some(None)` means that the key was absent.
        found: Option<Option<u64>>,
    },
    /// An append to a string value. The field is the interned ID of the appended string. An absent key counts as the
    /// empty string.
    Append(u64),
}

/// The completion type of an operation (Jepsen's `:type`), without its result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum CompletionType {
    /// The operation was acknowledged.
    Ok,
    /// The operation definitely did not take effect.
    Fail,
    /// The operation may take effect at any time after its invocation, or never.
    Info,
}

/// One operation of a [`ColumnarHistory`], in unpacked form.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct OperationRow {
    /// The operation ID. Unique within a history.
    pub id: u32,
    /// The client that invoked the operation.
    pub client: u32,
    /// The key that the operation accesses.
    pub key: u32,
    /// The request and its result.
    pub call: RegisterCall,
    /// The invocation time.
    pub start: ScenarioTime,
    /// The completion time, or [`ScenarioTime::NEVER`] if the outcome is indeterminate.
    pub end: ScenarioTime,
    /// The completion type.
    pub completion: CompletionType,
}

/// The discriminant of a [`RegisterCall`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
enum CallKind {
    Get,
    Put,
    Delete,
    DeleteWithResult,
    Cas,
    CasMismatch,
    Append,
}

/// Bit flags that describe an operation's precondition and its effect on the register. The checking algorithms use only
/// these flags.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct EffectFlags(u8);

impl EffectFlags {
    const OBSERVES: u8 = 1;
    const OBSERVES_ABSENT: u8 = 2;
    const NEGATED: u8 = 4;
    const WRITES: u8 = 8;
    const WRITES_ABSENT: u8 = 16;
    const OPTIONAL: u8 = 32;
    const FAILED: u8 = 64;
    const SPECIAL: u8 = 128;

    fn has(self, bit: u8) -> bool {
        self.0 & bit != 0
    }

    /// Returns `true` if the operation observed the key's state, which is either the value in the `observed` column or
    /// the absence of the key.
    pub(crate) fn observes(self) -> bool {
        self.has(Self::OBSERVES)
    }

    /// Returns `true` if the operation found the key absent. If [`EffectFlags::is_negated`] holds, `true` means instead
    /// that the key was not absent.
    pub(crate) fn observes_absent(self) -> bool {
        self.has(Self::OBSERVES_ABSENT)
    }

    /// Returns `true` if the operation only excludes a state.
    pub(crate) fn is_negated(self) -> bool {
        self.has(Self::NEGATED)
    }

    /// Returns `true` if the operation either writes the value in the `written` column or deletes the key.
    pub(crate) fn writes(self) -> bool {
        self.has(Self::WRITES)
    }

    /// Returns `true` if the operation writes absence.
    pub(crate) fn writes_absent(self) -> bool {
        self.has(Self::WRITES_ABSENT)
    }

    /// Returns `true` if the operation may not have taken effect.
    pub(crate) fn is_optional(self) -> bool {
        self.has(Self::OPTIONAL)
    }

    /// Returns the same flags, marked as optional.
    pub(crate) fn as_optional(self) -> EffectFlags {
        EffectFlags(self.0 | Self::OPTIONAL)
    }

    /// Returns the flags of an unconditional write of the state that this operation observed.
    pub(crate) fn as_write_of_observed(self) -> EffectFlags {
        let absent = if self.observes_absent() { Self::WRITES_ABSENT } else { 0 };
        EffectFlags(Self::WRITES | absent | self.0 & Self::OPTIONAL)
    }

    /// Returns the flags of a put that is optional if this operation is.
    pub(crate) fn as_put(self) -> EffectFlags {
        EffectFlags(Self::WRITES | self.0 & Self::OPTIONAL)
    }

    /// Returns the flags of a cas that took effect.
    pub(crate) fn acknowledged_cas(expects_absence: bool) -> EffectFlags {
        let absent = if expects_absence { Self::OBSERVES_ABSENT } else { 0 };
        EffectFlags(Self::OBSERVES | Self::WRITES | absent)
    }

    /// Returns `true` if the operation definitely did not take effect.
    pub(crate) fn is_failed(self) -> bool {
        self.has(Self::FAILED)
    }

    /// Returns `true` if the operation is an append or has an impossible result. A result is impossible if a cas failed
    /// even though it found its expected value.
    pub(crate) fn is_special(self) -> bool {
        self.has(Self::SPECIAL)
    }
}

/// A [`RegisterCall`] as the entries of its columns.
struct EncodedCall {
    kind: CallKind,
    /// The bits of its [`EffectFlags`].
    effect: u8,
    observed: u64,
    written: u64,
}

impl EncodedCall {
    /// Encodes what `call` observed and wrote. A state of `None` is the absence of the key.
    fn new(call: RegisterCall, completion: CompletionType) -> EncodedCall {
        let blank = |kind| EncodedCall {
            kind,
            effect: 0,
            observed: 0,
            written: 0,
        };

        let encoded = match call {
            // An unacknowledged read has no result, regardless of the row's contents.
            RegisterCall::Get(_) if completion != CompletionType::Ok => blank(CallKind::Get).with_observed(None),
            RegisterCall::Get(value) => blank(CallKind::Get).with_observed(value),
            RegisterCall::Put(value) => blank(CallKind::Put).with_written(Some(value)),
            RegisterCall::Delete => blank(CallKind::Delete).with_written(None),
            RegisterCall::DeleteWithResult { found: true } => {
                blank(CallKind::DeleteWithResult).with_excluded(None).with_written(None)
            }
            RegisterCall::DeleteWithResult { found: false } => blank(CallKind::DeleteWithResult).with_observed(None),
            RegisterCall::Cas { expected, new } => blank(CallKind::Cas).with_observed(expected).with_written(Some(new)),
            RegisterCall::CasMismatch { expected, new, found } => {
                // `new` is stored only for decoding. Without `with_written`, it does not count as a write.
                let mismatch = EncodedCall {
                    written: new,
                    ..blank(CallKind::CasMismatch)
                };
                match found {
                    // The store did not report what it found.
                    None => mismatch.with_excluded(expected),
                    // A cas that finds its expected value cannot fail.
                    Some(found) if found == expected => mismatch.with_observed(found).with_flags(EffectFlags::SPECIAL),
                    Some(found) => mismatch.with_observed(found),
                }
            }
            RegisterCall::Append(text) => blank(CallKind::Append)
                .with_written(Some(text))
                .with_flags(EffectFlags::SPECIAL),
        };

        match completion {
            CompletionType::Ok => encoded,
            CompletionType::Fail => encoded.with_flags(EffectFlags::FAILED),
            CompletionType::Info => encoded.with_flags(EffectFlags::OPTIONAL),
        }
    }

    fn with_flags(mut self, flags: u8) -> EncodedCall {
        self.effect |= flags;
        self
    }

    /// Records that the call found the key in `state`, where `None` is absence.
    fn with_observed(mut self, state: Option<u64>) -> EncodedCall {
        match state {
            Some(value) => self.observed = value,
            None => self.effect |= EffectFlags::OBSERVES_ABSENT,
        }
        self.with_flags(EffectFlags::OBSERVES)
    }

    /// Records that the call found the key in any state other than `state`.
    fn with_excluded(self, state: Option<u64>) -> EncodedCall {
        self.with_observed(state).with_flags(EffectFlags::NEGATED)
    }

    /// Records that the call wrote `state`, where `None` is absence.
    fn with_written(mut self, state: Option<u64>) -> EncodedCall {
        match state {
            Some(value) => self.written = value,
            None => self.effect |= EffectFlags::WRITES_ABSENT,
        }
        self.with_flags(EffectFlags::WRITES)
    }
}

/// The expected value of a failed cas, for which there is no column.
#[derive(Debug, Clone, Copy, PartialEq)]
struct Mismatch {
    row: u32,
    expected: Option<u64>,
}

/// A nemesis action, shown on timelines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NemesisEvent {
    /// The start time.
    pub at: ScenarioTime,
    /// The name of the action.
    pub name: String,
    /// Its argument in EDN, if that is a single value.
    pub argument: Option<String>,
}

impl fmt::Display for NemesisEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.argument {
            Some(argument) => write!(f, "{} {argument}", self.name),
            None => f.write_str(&self.name),
        }
    }
}

/// Interning tables for keys, clients and values that are not small integers.
///
/// Strings and numbers are always distinct: `"5"` and `5` are different values.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct InternTable {
    /// Interned values.
    pub values: BTreeMap<u64, InternedValue>,
    /// Interned keys.
    pub keys: BTreeMap<u32, InternedValue>,
    /// Interned client names.
    pub clients: BTreeMap<u32, InternedValue>,
}

/// An interned key, client name or value.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum InternedValue {
    /// A string.
    Text(String),
    /// Any other value in its source form, such as a negative or large number, `true`, a keyword or a list.
    Other(String),
}

impl InternedValue {
    /// Returns the string, or the source form of any other value.
    pub fn as_str(&self) -> &str {
        match self {
            InternedValue::Text(text) | InternedValue::Other(text) => text,
        }
    }
}

impl fmt::Display for InternedValue {
    /// Quotes strings that could be mistaken for another value.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            InternedValue::Text(text) if needs_quotes(text) => write!(f, "{}", serde_json::Value::from(text.as_str())),
            InternedValue::Text(text) | InternedValue::Other(text) => f.write_str(text),
        }
    }
}

fn needs_quotes(text: &str) -> bool {
    let starts_like_word = text.starts_with(|first: char| first.is_alphabetic() || first == '_');
    let is_key_number = text
        .strip_prefix('k')
        .is_some_and(|rest| rest.starts_with(|first: char| first.is_ascii_digit()));
    let is_keyword = matches!(text, "true" | "false" | "nil" | "null" | "absent" | "absence");
    let needs_escapes = text.contains(['"', '\\']) || text.contains(char::is_control);

    !starts_like_word || is_key_number || is_keyword || needs_escapes
}

impl InternTable {
    /// The first ID of an interned value. Smaller numbers represent themselves.
    pub const FIRST_ID: u64 = 1 << 63;

    /// Interns a value and returns its ID. This takes linear time, so parsers use their own lookup table instead.
    pub fn intern_value(&mut self, label: InternedValue) -> u64 {
        if let Some((number, _)) = self.values.iter().find(|(_, known)| **known == label) {
            return *number;
        }
        let number = InternTable::FIRST_ID + self.values.len() as u64;
        self.values.insert(number, label);
        number
    }

    /// Returns the unquoted text of a value.
    pub(crate) fn raw_text(&self, value: u64) -> Cow<'_, str> {
        self.values
            .get(&value)
            .map_or_else(|| value.to_string().into(), |label| label.as_str().into())
    }

    /// Parses `text` if it is the canonical decimal form of a number below [`InternTable::FIRST_ID`].
    pub fn parse_number(text: &str) -> Option<u64> {
        let is_canonical = text == "0" || text.starts_with(|first: char| matches!(first, '1'..='9'));
        let number = text.parse().ok()?;
        (is_canonical && number < InternTable::FIRST_ID).then_some(number)
    }
}

/// A register history stored as parallel arrays, in order of invocation.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ColumnarHistory {
    /// The operation IDs.
    pub ids: Vec<u32>,
    /// The interned clients.
    pub clients: Vec<u32>,
    /// The interned keys.
    pub keys: Vec<u32>,
    kinds: Vec<CallKind>,
    pub(crate) effects: Vec<EffectFlags>,
    /// The observed values. Valid if [`EffectFlags::observes`] and not [`EffectFlags::observes_absent`].
    pub(crate) observed: Vec<u64>,
    /// The written values. Valid only for operations that write a value.
    pub written: Vec<u64>,
    /// The invocation times.
    pub starts: Vec<ScenarioTime>,
    /// The completion times, or [`ScenarioTime::NEVER`] for indeterminate operations.
    pub ends: Vec<ScenarioTime>,
    /// The failed cas operations, sorted by row.
    mismatches: Vec<Mismatch>,
    /// The interned keys, clients and values.
    pub interned: InternTable,
    /// The nemesis actions, in chronological order.
    pub nemesis_events: Vec<NemesisEvent>,
}

impl ColumnarHistory {
    /// Creates an empty history with capacity for the given number of operations.
    pub fn with_capacity(operations: usize) -> Self {
        ColumnarHistory {
            ids: Vec::with_capacity(operations),
            clients: Vec::with_capacity(operations),
            keys: Vec::with_capacity(operations),
            kinds: Vec::with_capacity(operations),
            effects: Vec::with_capacity(operations),
            observed: Vec::with_capacity(operations),
            written: Vec::with_capacity(operations),
            starts: Vec::with_capacity(operations),
            ends: Vec::with_capacity(operations),
            ..ColumnarHistory::default()
        }
    }

    /// Returns the number of operations, including failed ones.
    pub fn len(&self) -> usize {
        self.ids.len()
    }

    /// Returns `true` if the history has no operations.
    pub fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    /// Appends an operation.
    ///
    /// A completion time before the invocation time is clamped to the invocation time. The file parsers reject such
    /// input instead.
    pub fn push(&mut self, row: OperationRow) {
        // No column holds the expected value of a failed cas.
        if let RegisterCall::CasMismatch { expected, .. } = row.call {
            self.mismatches.push(Mismatch {
                row: self.len() as u32,
                expected,
            });
        }

        self.ids.push(row.id);
        self.clients.push(row.client);
        self.keys.push(row.key);

        let call = EncodedCall::new(row.call, row.completion);
        self.kinds.push(call.kind);
        self.effects.push(EffectFlags(call.effect));
        self.observed.push(call.observed);
        self.written.push(call.written);

        let start = row.start.min(MAX_TIME);
        self.starts.push(start);
        self.ends.push(match row.completion {
            CompletionType::Info => ScenarioTime::NEVER,
            CompletionType::Ok | CompletionType::Fail => row.end.clamp(start, MAX_TIME),
        });
    }

    /// Returns the operation at `index`.
    ///
    /// # Panics
    /// Panics if `index` is out of bounds.
    pub fn row(&self, index: usize) -> OperationRow {
        let effect = self.effects[index];
        let observed = (!effect.observes_absent()).then_some(self.observed[index]);
        let written = self.written[index];

        let call = match self.kinds[index] {
            CallKind::Get => RegisterCall::Get(observed),
            CallKind::Put => RegisterCall::Put(written),
            CallKind::Delete => RegisterCall::Delete,
            CallKind::DeleteWithResult => RegisterCall::DeleteWithResult {
                // A delete that found the key is encoded as excluding absence.
                found: effect.is_negated(),
            },
            CallKind::Cas => RegisterCall::Cas {
                expected: observed,
                new: written,
            },
            CallKind::CasMismatch => {
                let position = self
                    .mismatches
                    .binary_search_by_key(&(index as u32), |mismatch| mismatch.row)
                    .expect("`push` should record every mismatch");
                RegisterCall::CasMismatch {
                    expected: self.mismatches[position].expected,
                    new: written,
                    // A cas that did not report what it found is encoded as excluding its expected value.
                    found: (!effect.is_negated()).then_some(observed),
                }
            }
            CallKind::Append => RegisterCall::Append(written),
        };

        let completion = if effect.is_failed() {
            CompletionType::Fail
        } else if effect.is_optional() {
            CompletionType::Info
        } else {
            CompletionType::Ok
        };

        OperationRow {
            id: self.ids[index],
            client: self.clients[index],
            key: self.keys[index],
            call,
            start: self.starts[index],
            end: self.ends[index],
            completion,
        }
    }

    /// Returns an iterator over the operations, in order.
    pub fn rows(&self) -> impl Iterator<Item = OperationRow> + '_ {
        (0..self.len()).map(|index| self.row(index))
    }

    /// Returns the index of the operation with the given ID. Takes linear time unless IDs equal row indices.
    pub fn index_of(&self, id: u32) -> Option<usize> {
        if self.ids.get(id as usize) == Some(&id) {
            return Some(id as usize);
        }
        self.ids.iter().position(|other| *other == id)
    }

    /// Sets the initial values of keys. Each value is added as an acknowledged write by a reserved client that
    /// completes before the first operation starts.
    ///
    /// A history that starts at time 0 is shifted by one nanosecond to make room.
    pub fn add_initial_values(&mut self, initial: &[(u32, u64)]) {
        if !initial.is_empty() && self.starts.contains(&ScenarioTime::ZERO) {
            self.delay_by_one_nanosecond();
        }

        // If IDs equal row indices, the new IDs do too.
        let mut id = self.ids.iter().max().map_or(0, |max| max.saturating_add(1));
        for (key, value) in initial {
            let call = RegisterCall::Put(*value);
            self.push(OperationRow {
                id,
                client: INITIAL_CLIENT,
                key: *key,
                call,
                start: ScenarioTime::ZERO,
                end: ScenarioTime::ZERO,
                completion: CompletionType::Ok,
            });
            id = id.saturating_add(1);
        }
    }

    /// Moves every operation and nemesis event one nanosecond later, up to the maximum time.
    fn delay_by_one_nanosecond(&mut self) {
        let nemesis_times = self.nemesis_events.iter_mut().map(|event| &mut event.at);
        for time in self.starts.iter_mut().chain(&mut self.ends).chain(nemesis_times) {
            if *time != ScenarioTime::NEVER {
                *time = (*time + Duration::from_nanos(1)).min(MAX_TIME);
            }
        }
    }

    /// Formats a value as its interned text or its number. Distinct values have distinct output.
    pub fn format_value(&self, value: u64) -> String {
        self.interned
            .values
            .get(&value)
            .map_or_else(|| value.to_string(), InternedValue::to_string)
    }

    /// Formats a client, for example `client 3` or `client alice`.
    pub fn format_client(&self, client: u32) -> String {
        let name = self.interned.clients.get(&client);
        name.map_or_else(|| format!("client {client}"), |label| format!("client {label}"))
    }

    /// Formats a key as its interned text, or as `k7` for key 7. Distinct keys have distinct output.
    pub fn format_key(&self, key: u32) -> String {
        self.interned
            .keys
            .get(&key)
            .map_or_else(|| format!("k{key}"), InternedValue::to_string)
    }
}

impl From<&History> for ColumnarHistory {
    fn from(history: &History) -> Self {
        let mut columns = ColumnarHistory::with_capacity(history.operations.len());
        for operation in &history.operations {
            columns.push(OperationRow {
                id: operation.id,
                client: operation.client,
                key: operation.key().0,
                call: to_call(operation.op, operation.outcome()),
                start: operation.start,
                end: operation.end,
                completion: match operation.status {
                    OperationStatus::Ok { .. } => CompletionType::Ok,
                    OperationStatus::Fail => CompletionType::Fail,
                    OperationStatus::Info => CompletionType::Info,
                },
            });
        }
        columns
    }
}

impl FromIterator<OperationRow> for ColumnarHistory {
    fn from_iter<I: IntoIterator<Item = OperationRow>>(rows: I) -> Self {
        let mut columns = ColumnarHistory::default();
        for row in rows {
            columns.push(row);
        }
        columns
    }
}

fn to_call(op: Op, outcome: Option<Response>) -> RegisterCall {
    match (op, outcome) {
        (Op::Get { .. }, Some(Response::Value(value))) => RegisterCall::Get(value),
        (Op::Get { .. }, _) | (Op::Cas { expected: None, .. }, Some(Response::Value(None))) => RegisterCall::Get(None),
        (Op::Put { value, .. }, _) => RegisterCall::Put(value),
        (Op::Delete { .. }, _) => RegisterCall::Delete,
        (Op::Cas { expected, new, .. }, Some(Response::Mismatch { found })) => RegisterCall::CasMismatch {
            expected,
            new,
            found: Some(found),
        },
        (Op::Cas { expected, new, .. }, Some(Response::Unmatched)) => RegisterCall::CasMismatch {
            expected,
            new,
            found: None,
        },
        (Op::Cas { expected, new, .. }, _) => RegisterCall::Cas { expected, new },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_round_trip_through_columns() {
        let calls = [
            RegisterCall::Get(None),
            RegisterCall::Get(Some(4)),
            RegisterCall::Put(9),
            RegisterCall::Delete,
            RegisterCall::DeleteWithResult { found: true },
            RegisterCall::DeleteWithResult { found: false },
            RegisterCall::Cas { expected: None, new: 3 },
            RegisterCall::Cas {
                expected: Some(0),
                new: 3,
            },
            RegisterCall::CasMismatch {
                expected: Some(1),
                new: 2,
                found: None,
            },
            RegisterCall::CasMismatch {
                expected: None,
                new: 2,
                found: Some(Some(5)),
            },
            RegisterCall::CasMismatch {
                expected: Some(1),
                new: 2,
                found: Some(None),
            },
            RegisterCall::Append(7),
        ];

        let completions = [
            (CompletionType::Ok, ScenarioTime::from_nanos(9)),
            (CompletionType::Fail, ScenarioTime::from_nanos(9)),
            (CompletionType::Info, ScenarioTime::NEVER),
        ];
        let mut rows = Vec::new();
        for (id, call) in (0..).zip(calls) {
            for (completion, end) in completions {
                rows.push(OperationRow {
                    id,
                    client: 1,
                    key: 2,
                    call,
                    start: ScenarioTime::from_nanos(3),
                    end,
                    completion,
                });
            }
        }

        let columns: ColumnarHistory = rows.iter().copied().collect();

        // An unacknowledged read loses its result.
        let normalized = |row: &OperationRow| match row.call {
            RegisterCall::Get(_) if row.completion != CompletionType::Ok => OperationRow {
                call: RegisterCall::Get(None),
                ..*row
            },
            _ => *row,
        };
        for (index, row) in rows.iter().enumerate() {
            assert_eq!(columns.row(index), normalized(row));
        }
    }
}
