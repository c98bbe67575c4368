//! Random single-key histories that are small enough for brute force, usually up to eight operations.

use super::*;

/// The only key of a [`small_history`].
pub(super) const SMALL_HISTORY_KEY: u32 = 3;

/// The parameters of a small random history.
#[derive(Debug, Clone, Copy)]
struct SmallHistoryConfig {
    operations: usize,
    /// Whether values may repeat.
    repeats: bool,
    deletes: bool,
    cas: bool,
    /// Whether a cas may expect absence.
    creates: bool,
    /// Whether to include deletes that report if the key existed, and failed cas operations that do not report the
    /// value found.
    unusual_results: bool,
    unknown: bool,
    /// Whether responses come from a simulated store, with one occasionally corrupted.
    plausible: bool,
}

/// The kind of a small history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HistoryKind {
    Any,
    /// A history for the presence sweep. It has unique values, deletes, and cas operations that expect absence.
    Creates,
}

impl HistoryKind {
    /// Returns `Creates` for one in every `period` seeds.
    pub(super) fn creates_every(period: u64, seed: u64) -> HistoryKind {
        if seed.is_multiple_of(period) {
            HistoryKind::Creates
        } else {
            HistoryKind::Any
        }
    }
}

/// Generates a small single-key history with many tied times.
pub(super) fn small_history(seed: u64) -> ColumnarHistory {
    small_history_with(seed, HistoryKind::Any)
}

/// Like [`small_history`], but generates a history of the given kind.
pub(super) fn small_history_with(seed: u64, kind: HistoryKind) -> ColumnarHistory {
    let mut random = rng::stream(seed, "linearizability/small");
    let config = random_config(&mut random, kind);
    let time_span = random.random_range(2..=3 * config.operations as u64);

    let mut rows: Vec<OperationRow> = Vec::new();
    let mut effect_times: Vec<(u64, usize)> = Vec::new();
    for index in 0..config.operations {
        let start = random.random_range(0..time_span);
        let end = start + random.random_range(0..=time_span / 2 + 1);
        let unknown = config.unknown && random.random_bool(0.25);
        let call = random_call(config, &mut random, index);
        let effect_time = random.random_range(start..=end);
        effect_times.push((effect_time, index));

        let id = index as u32;
        let end = if unknown { NO_RESPONSE } else { end };
        rows.push(OperationRow {
            key: SMALL_HISTORY_KEY,
            ..row(id, id, call, start, end)
        });
    }

    // So far, the responses are arbitrary.
    if config.plausible {
        simulate_responses(config, &mut random, &mut rows, effect_times);
    }
    rows.into_iter().collect()
}

fn random_config(random: &mut impl RngExt, kind: HistoryKind) -> SmallHistoryConfig {
    let mut flag = |chance| random.random_bool(chance);
    let config = SmallHistoryConfig {
        repeats: flag(0.25),
        deletes: flag(0.5),
        cas: flag(0.6),
        creates: flag(0.4),
        unusual_results: flag(0.1),
        unknown: flag(0.5),
        plausible: flag(0.7),
        operations: random.random_range(1..=8),
    };

    match kind {
        HistoryKind::Any => config,
        HistoryKind::Creates => SmallHistoryConfig {
            repeats: false,
            deletes: true,
            cas: true,
            creates: true,
            unusual_results: false,
            ..config
        },
    }
}

/// Draws the call at `index`, with an arbitrary response.
fn random_call(config: SmallHistoryConfig, random: &mut impl RngExt, index: usize) -> RegisterCall {
    let written = if config.repeats {
        random.random_range(0..3)
    } else {
        index as u64 + 1
    };

    // The value that the call reads or expects, which may never be written.
    let any = random.random_range(0..=config.operations as u64 + 1);
    let compared = if config.repeats { any % 3 } else { any };
    let seen = if random.random_bool(0.2) { None } else { Some(compared) };
    let expected = if config.creates { seen } else { Some(compared) };

    // A put takes the place of any kind of call that `config` disables.
    match random.random_range(0..12) {
        0..4 => RegisterCall::Get(seen),
        4..7 => RegisterCall::Put(written),
        7..9 if config.deletes => RegisterCall::Delete,
        9 if config.unusual_results => RegisterCall::DeleteWithResult {
            found: random.random_bool(0.5),
        },
        9..12 if config.cas => random_cas(config, random, expected, written, seen),
        _ => RegisterCall::Put(written),
    }
}

/// Draws a cas that succeeds, fails and reports `seen`, or fails without reporting a value.
fn random_cas(
    config: SmallHistoryConfig,
    random: &mut impl RngExt,
    expected: Option<u64>,
    new: u64,
    seen: Option<u64>,
) -> RegisterCall {
    let mismatch = |found| RegisterCall::CasMismatch { expected, new, found };
    match random.random_range(0..4) {
        0 => mismatch(Some(seen)),
        1 if config.unusual_results => mismatch(None),
        _ => RegisterCall::Cas { expected, new },
    }
}

/// The likely reason that a [`contradictory_history`] is not linearizable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Contradiction {
    /// The history reads values that are written more than once.
    RepeatedValues,
    /// The history has more reads that find the key absent than deletes.
    FewDeletes,
}

/// Generates a history that is often not linearizable.
pub(super) fn contradictory_history(seed: u64, contradiction: Contradiction) -> ColumnarHistory {
    let repeats = contradiction == Contradiction::RepeatedValues;
    let mut random = rng::stream(seed, "linearizability/contradictory");

    let mut columns = ColumnarHistory::default();
    for id in 0..7u32 {
        let start = 2 * u64::from(id) + random.random_range(0..3);
        let end = if random.random_bool(0.1) {
            NO_RESPONSE
        } else {
            start + random.random_range(0..6)
        };

        let written = u64::from(if repeats { id % 3 } else { id });
        let call = match random.random_range(0..8) {
            0..3 => RegisterCall::Put(written),
            3..5 => RegisterCall::Delete,
            5 => RegisterCall::Cas {
                expected: Some(random.random_range(0..7)),
                new: written,
            },
            _ if repeats => RegisterCall::Get(Some(random.random_range(0..3))),
            _ => RegisterCall::Get(None),
        };
        columns.push(row(id, id, call, start, end));
    }
    columns
}

/// Fills in responses from a simulated store that applies each operation at its time in `effect_times`. One response
/// may be left corrupted.
fn simulate_responses(
    config: SmallHistoryConfig,
    random: &mut impl RngExt,
    rows: &mut [OperationRow],
    mut effect_times: Vec<(u64, usize)>,
) {
    effect_times.sort_unstable();

    // This operation keeps its arbitrary response. In half of the histories, the index is out of range.
    let corrupted_index = random.random_range(0..2 * config.operations);

    let mut current = None;
    for (_, index) in effect_times {
        let lost = rows[index].completion == CompletionType::Info && random.random_bool(0.3);
        if index == corrupted_index || lost {
            continue;
        }

        let call = simulate_response(config, random, &rows[index], current);
        rows[index].call = call;
        match call {
            RegisterCall::Put(value) => current = Some(value),
            RegisterCall::Cas { expected, new } if current == expected => current = Some(new),
            RegisterCall::Delete | RegisterCall::DeleteWithResult { .. } => current = None,
            _ => {}
        }
    }
}

/// Returns the call of `row` with the response of a store that holds `current`.
fn simulate_response(
    config: SmallHistoryConfig,
    random: &mut impl RngExt,
    row: &OperationRow,
    current: Option<u64>,
) -> RegisterCall {
    match row.call {
        RegisterCall::Get(_) => RegisterCall::Get(current),
        RegisterCall::Cas { new, expected } => {
            // Usually expect the current value, or few cas operations would succeed.
            let expects_current = random.random_bool(0.7) && (config.creates || current.is_some());
            let expected = if expects_current { current } else { expected };

            // Without a response, the client never learns of a mismatch.
            if current == expected || row.completion == CompletionType::Info {
                RegisterCall::Cas { expected, new }
            } else {
                RegisterCall::CasMismatch {
                    expected,
                    new,
                    found: Some(current),
                }
            }
        }
        RegisterCall::CasMismatch { expected, new, found } if current != expected => RegisterCall::CasMismatch {
            expected,
            new,
            // A response that reported no value still reports none.
            found: found.map(|_| current),
        },
        RegisterCall::DeleteWithResult { .. } => RegisterCall::DeleteWithResult {
            found: current.is_some(),
        },
        call => call,
    }
}
