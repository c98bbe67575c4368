//! Generates seeded histories for testing checkers: either linearizable, or with a single stale read.
//!
//! Each client runs one operation at a time, and each operation takes effect at one instant between its invocation and
//! its response, so the history is linearizable by construction. A stale read is injected by making a read return a
//! value that was overwritten before the read was invoked.

use crate::history::ColumnarHistory;
use crate::history::columnar::{CompletionType, InternTable, InternedValue, OperationRow, RegisterCall};
use rand::RngExt;
use schism_trace::rng::{self, RngStream};
use schism_trace::time::{DurationExt, ScenarioTime};
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

/// The parameters of a generated history.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct GeneratorConfig {
    /// The number of operations.
    pub operations: usize,
    /// The number of clients. Almost all are busy at any time.
    pub clients: usize,
    /// The number of keys. Each operation chooses one uniformly at random.
    pub keys: usize,
    /// The fraction of indeterminate operations, in parts per million.
    pub unknown_ppm: u32,
    /// The mix of operation kinds.
    pub mix: OperationMix,
    /// The number of distinct values to write, or `None` to make every value unique.
    pub values: Option<u64>,
    /// Whether to inject one stale read. This guarantees a violation only if values are unique.
    pub stale: bool,
}

/// The mix of operation kinds in a generated history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OperationMix {
    /// 50% gets and 50% puts.
    ReadWrite,
    /// 45% gets, 30% puts and 25% cas.
    Cas,
    /// 45% gets, 30% puts, 10% cas operations and 15% blind deletes. No cas expects the key to be absent.
    Deletes,
    /// Like [`OperationMix::Deletes`], but a cas on an absent key expects absence.
    Creates,
    /// 50% gets, 45% appends and 5% puts, all on strings.
    Appends,
}

/// Generates a history. The same arguments produce the same history on every platform.
pub fn generate_history(config: GeneratorConfig, seed: u64) -> ColumnarHistory {
    let mut generator = Generator::new(config, seed);
    let mut now = ScenarioTime::ZERO;
    while generator.rows.len() < config.operations {
        now += Duration::from_nanos(1);
        generator.advance_to(now);
        if !generator.idle.is_empty() {
            generator.invoke(now);
        }
    }
    generator.advance_to(ScenarioTime::NEVER);

    if config.stale {
        inject_stale_read(&mut generator.rows);
    }

    let mut columns: ColumnarHistory = generator.rows.into_iter().collect();
    columns.interned = generator.store.interned;
    columns
}

/// Simulated clients, their store, and the operations that they have invoked so far.
struct Generator {
    config: GeneratorConfig,
    random: RngStream,
    store: Store,
    rows: Vec<OperationRow>,
    /// The clients without an operation.
    idle: Vec<u32>,
    /// The other clients, as `(end of the operation, client)`.
    busy: BinaryHeap<Reverse<(ScenarioTime, u32)>>,
    /// The next unique value to write.
    next_value: u64,
}

impl Generator {
    fn new(config: GeneratorConfig, seed: u64) -> Generator {
        Generator {
            config,
            random: rng::stream(seed, "linearizability/generate"),
            store: Store {
                values: vec![None; config.keys],
                in_flight: BinaryHeap::new(),
                interned: InternTable::default(),
            },
            rows: Vec::with_capacity(config.operations),
            idle: (0..config.clients as u32).collect(),
            busy: BinaryHeap::new(),
            next_value: 1,
        }
    }

    /// Ends the operations and applies the effects that precede `now`.
    fn advance_to(&mut self, now: ScenarioTime) {
        while let Some(Reverse((end, client))) = self.busy.peek().copied()
            && end < now
        {
            self.busy.pop();
            self.idle.push(client);
        }
        self.store.advance_to(now, &mut self.rows);
    }

    /// Makes an idle client invoke a random operation, and schedules its effect.
    fn invoke(&mut self, now: ScenarioTime) {
        let config = self.config;
        let chosen = self.random.random_range(0..self.idle.len());
        let client = self.idle.swap_remove(chosen);
        let duration = Duration::from_nanos(self.random.random_range(2..=2 * config.clients as u64 + 2));
        self.busy.push(Reverse((now + duration, client)));

        let key = self.random.random_range(0..config.keys);
        let is_indeterminate = self.random.random_range(0..1_000_000) < config.unknown_ppm;
        let call = random_call(config, &mut self.random, &mut self.next_value, self.store.values[key]);
        // Appends operate on strings, so each written value needs a text.
        if config.mix == OperationMix::Appends
            && let RegisterCall::Put(value) | RegisterCall::Append(value) = call
        {
            let text = InternedValue::Text(format!("<{value}>"));
            self.store.interned.values.insert(value, text);
        }

        let id = self.rows.len() as u32;
        self.rows.push(OperationRow {
            id,
            client,
            key: key as u32,
            call,
            start: now,
            end: if is_indeterminate {
                ScenarioTime::NEVER
            } else {
                now + duration
            },
            completion: if is_indeterminate {
                CompletionType::Info
            } else {
                CompletionType::Ok
            },
        });

        // Half of the indeterminate operations never take effect.
        let takes_effect = !is_indeterminate || self.random.random_bool(0.5);
        if takes_effect {
            let effect_time = now + Duration::from_nanos(self.random.random_range(0..=duration.whole_nanos()));
            self.store.in_flight.push(Reverse((effect_time, id)));
        }
    }
}

/// A simulated store: the value of each key, and the in-flight operations as `(effect time, row)`.
struct Store {
    values: Vec<Option<u64>>,
    in_flight: BinaryHeap<Reverse<(ScenarioTime, u32)>>,
    interned: InternTable,
}

impl Store {
    /// Applies every operation that takes effect before `now`.
    fn advance_to(&mut self, now: ScenarioTime, rows: &mut [OperationRow]) {
        while let Some(Reverse((effect_time, at))) = self.in_flight.peek().copied()
            && effect_time < now
        {
            self.in_flight.pop();
            let row = &mut rows[at as usize];
            let current = &mut self.values[row.key as usize];
            let (call, value) = apply_call(row.call, *current, &mut self.interned);
            *current = value;

            // The result of an indeterminate operation never reaches the client.
            if row.completion == CompletionType::Ok {
                row.call = call;
            }
        }
    }
}

/// Injects a stale read into the second half of the history. The read returns a value that an acknowledged put had
/// already overwritten when the read was invoked.
fn inject_stale_read(rows: &mut [OperationRow]) {
    let put = |row: &OperationRow| matches!(row.call, RegisterCall::Put(_)) && row.completion == CompletionType::Ok;
    for at in rows.len() / 2..rows.len() {
        let read = rows[at];
        if !matches!(read.call, RegisterCall::Get(_)) || read.completion != CompletionType::Ok {
            continue;
        }

        let puts = || rows[..at].iter().rev().filter(|row| row.key == read.key && put(row));
        if let Some(newer) = puts().find(|row| row.end < read.start)
            && let Some(older) = puts().find(|row| row.end < newer.start)
            && let RegisterCall::Put(value) = older.call
        {
            rows[at].call = RegisterCall::Get(Some(value));
            return;
        }
    }
}

/// Draws a call from the mix of `config`, for a key that holds `current`.
fn random_call(
    config: GeneratorConfig,
    random: &mut RngStream,
    next_value: &mut u64,
    current: Option<u64>,
) -> RegisterCall {
    let percentile = random.random_range(0..100);
    let mut draw_value = || match config.values {
        Some(values) => random.random_range(0..values),
        None => {
            let unique = *next_value;
            *next_value += 1;
            unique
        }
    };
    let cas_to = |new| RegisterCall::Cas { expected: current, new };

    match config.mix {
        OperationMix::ReadWrite => match percentile {
            0..50 => RegisterCall::Get(None),
            _ => RegisterCall::Put(draw_value()),
        },
        OperationMix::Appends => match percentile {
            0..50 => RegisterCall::Get(None),
            50..55 => RegisterCall::Put(draw_value()),
            _ => RegisterCall::Append(draw_value()),
        },
        OperationMix::Cas => match percentile {
            0..45 => RegisterCall::Get(None),
            45..75 => RegisterCall::Put(draw_value()),
            _ => cas_to(draw_value()),
        },
        OperationMix::Deletes | OperationMix::Creates => {
            // Of these two mixes, only `Creates` lets a cas expect absence.
            let allows_cas = current.is_some() || config.mix == OperationMix::Creates;
            match percentile {
                0..45 => RegisterCall::Get(None),
                45..75 => RegisterCall::Put(draw_value()),
                75..85 if allows_cas => cas_to(draw_value()),
                75..85 => RegisterCall::Put(draw_value()),
                _ => RegisterCall::Delete,
            }
        }
    }
}

/// Applies `call` and returns it with its result, together with the key's new value.
fn apply_call(call: RegisterCall, current: Option<u64>, interned: &mut InternTable) -> (RegisterCall, Option<u64>) {
    match call {
        RegisterCall::Get(_) => (RegisterCall::Get(current), current),
        RegisterCall::Put(value) => (call, Some(value)),
        RegisterCall::Cas { expected, new } if expected == current => (call, Some(new)),
        RegisterCall::Cas { expected, new } => (
            RegisterCall::CasMismatch {
                expected,
                new,
                found: Some(current),
            },
            current,
        ),
        RegisterCall::Append(piece) => {
            let prefix = current.map(|value| interned.raw_text(value)).unwrap_or_default();
            let text = [prefix, interned.raw_text(piece)].concat();
            let appended = interned.intern_value(InternedValue::Text(text));
            (call, Some(appended))
        }
        // The only other call that is generated is a delete.
        _ => (call, None),
    }
}
