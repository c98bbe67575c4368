//! Tests of keys with appends.

use super::*;
use crate::history::columnar::InternedValue;
use crate::linearizability::history_generator::{GeneratorConfig, OperationMix, generate_history};
use schism_trace::time::ScenarioTime;
use verify::ReferenceRegister;

/// Sets of strings to write: distinct, repeated, ambiguous to split, and empty or equal to the text of a number.
const ALPHABETS: [&[&str]; 5] = [
    &["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l", "m", "n"],
    &["a", "b"],
    &["a", "b", "ab", "ba", "aa", "aba"],
    &["a", "", "b", "é"],
    &["1", "", "11", "2"],
];

/// The indices in [`ALPHABETS`] of the distinct strings and of the texts of numbers.
const DISTINCT: usize = 0;
const NUMERIC: usize = 4;

/// The values from which a call is built.
struct Operands {
    /// The value of the key.
    current: Option<u64>,
    /// A value that the key has held at some time.
    earlier: Option<u64>,
    /// The value that a response reports: usually `current`, but sometimes an earlier or reversed one.
    seen: Option<u64>,
    /// The string to write or append.
    new: u64,
    /// The result of appending `new` to `current`.
    appended: u64,
}

/// Draws the operands of a call that writes `piece`, on a key that has held `states`.
fn random_operands(
    random: &mut impl RngExt,
    columns: &mut ColumnarHistory,
    states: &[Option<u64>],
    piece: &str,
) -> Operands {
    let current = states[states.len() - 1];
    let earlier = states[random.random_range(0..states.len())];

    let text = current.map_or(String::new(), |value| columns.interned.raw_text(value).into_owned());
    let mut intern = |text: String| columns.interned.intern_value(InternedValue::Text(text));
    let new = intern(piece.to_owned());
    let appended = intern(text.clone() + piece);
    let seen = match random.random_range(0..10) {
        0 | 1 => earlier,
        2 => Some(intern(text.chars().rev().collect())),
        _ => current,
    };
    Operands {
        current,
        earlier,
        seen,
        new,
        appended,
    }
}

/// Returns the call that the random `roll` selects, and the value of the key after it. Rolls below 8 select only gets
/// and appends.
fn select_call(roll: i32, alphabet: usize, operands: &Operands) -> (RegisterCall, Option<u64>) {
    let Operands {
        current,
        earlier,
        seen,
        new,
        appended,
    } = *operands;
    let mismatch = |expected, found| RegisterCall::CasMismatch { expected, new, found };

    match roll {
        0..3 => (RegisterCall::Get(seen), current),
        3..8 => (RegisterCall::Append(new), Some(appended)),
        8 | 9 => (RegisterCall::Put(new), Some(new)),
        // The number 1, which differs from the string "1".
        10 if alphabet == NUMERIC => (RegisterCall::Put(1), Some(1)),
        10 | 11 => (RegisterCall::Delete, None),
        12 => (RegisterCall::Cas { expected: seen, new }, Some(new)),
        13 => (mismatch(Some(appended), Some(seen)), current),
        14 => (mismatch(earlier, None), current),
        15 => (RegisterCall::DeleteWithResult { found: seen.is_some() }, None),
        _ => unreachable!("a roll is below 16"),
    }
}

/// Draws the string that the operation at `index` writes. With the distinct alphabet, each operation has its own.
fn random_piece(random: &mut impl RngExt, alphabet: usize, index: usize) -> &'static str {
    let pieces = ALPHABETS[alphabet];
    match alphabet {
        DISTINCT => pieces[index],
        _ => pieces[random.random_range(0..pieces.len())],
    }
}

/// Generates the history of a simulated store with one key. Some responses may report an earlier or a reordered value.
fn random_history(seed: u64, max_operations: usize) -> ColumnarHistory {
    let mut random = rng::stream(seed, "linearizability/appends");
    let count = random.random_range(2..=max_operations);
    let alphabet = seed as usize % ALPHABETS.len();
    // The higher this number, the more kinds of call occur in addition to gets and appends.
    let call_kinds = random.random_range(8..=16);
    let spread = random.random_range(1..8);

    let mut columns = ColumnarHistory::default();
    let mut states: Vec<Option<u64>> = vec![None];
    for index in 0..count {
        let piece = random_piece(&mut random, alphabet, index);
        let operands = random_operands(&mut random, &mut columns, &states, piece);
        let roll = random.random_range(0..call_kinds);
        let (call, state_after) = select_call(roll, alphabet, &operands);

        let is_write = !matches!(call, RegisterCall::Get(_) | RegisterCall::CasMismatch { .. });
        let is_unknown = is_write && random.random_bool(0.2);
        let is_lost = is_unknown && random.random_bool(0.5);
        states.push(if is_lost { operands.current } else { state_after });

        // Calls take effect in order, each within `spread` of its invocation and of its response.
        let effect = spread + index as u64;
        let start = effect - random.random_range(0..spread);
        let response = effect + random.random_range(0..spread);
        let end = if is_unknown { NO_RESPONSE } else { response };
        columns.push(row(index as u32, index as u32, call, start, end));
    }
    columns
}

/// Tries every order of `remaining`, without the memoization and pruning of the verifier's search.
fn has_linearization(register: &ReferenceRegister, remaining: &[OperationRow]) -> bool {
    let first_end = remaining.iter().map(|row| row.end).min().unwrap_or(ScenarioTime::NEVER);
    let may_be_next = |at: usize| {
        if remaining[at].start > first_end {
            return false;
        }

        let mut after = register.clone();
        let is_legal = after.apply(remaining[at].call);
        is_legal && has_linearization(&after, &[&remaining[..at], &remaining[at + 1..]].concat())
    };
    first_end == ScenarioTime::NEVER || (0..remaining.len()).any(may_be_next)
}

#[test]
fn appends_match_brute_force_with_valid_certificates() {
    // Up to this size, a search without memoization or pruning provides a second reference.
    const SMALL: usize = 7;

    // The number of keys with appends, by verdict and by whether they needed the search.
    let mut decided = std::collections::BTreeMap::new();
    for seed in seeds(10_000) {
        let max_operations = if seed % 8 == 0 { 2 * SMALL } else { SMALL };
        let columns = random_history(seed, max_operations);
        let report = assert_matches_brute_force(seed, &columns);
        let is_linearizable = report.is_linearizable() == Some(true);

        if columns.len() <= SMALL {
            let rows: Vec<OperationRow> = columns.rows().collect();
            let expected = has_linearization(&ReferenceRegister::new(&columns.interned), &rows);
            assert_eq!(is_linearizable, expected, "seed {seed}:\n{}", format_history(&columns));
        }

        for key in report
            .keys
            .iter()
            .filter(|key| key.algorithm == CheckAlgorithm::Appends)
        {
            let needed_search = key.steps > 0;
            *decided.entry((is_linearizable, needed_search)).or_insert(0) += 1;
        }
    }

    // All four combinations must be common.
    if !is_single_seed() {
        assert_eq!(decided.len(), 4, "{decided:?}");
        assert!(decided.values().all(|count| *count > 100), "{decided:?}");
    }
}

/// The verifier accepts a witness with a write removed only if that write cannot have been observed.
#[test]
fn no_witness_is_accepted_for_a_linearizable_history() {
    let max_operations = 7;
    for seed in 0..2_000 {
        let columns = random_history(seed, max_operations);
        if !brute_force(&columns) {
            continue;
        }

        for omitted in &columns.ids {
            let operations: Vec<u32> = columns.ids.iter().copied().filter(|id| id != omitted).collect();
            let reason = WitnessReason::NoLinearization {
                operations: operations.clone(),
                since: None,
                breaking_operation: None,
                until: ScenarioTime::NEVER,
            };
            let witness = Witness {
                key: KEY,
                operations,
                reason,
                explanation: String::new(),
                at: ScenarioTime::ZERO,
            };

            assert!(
                verify::verify_witness(&columns, &witness).is_err(),
                "seed {seed} without {omitted}"
            );
        }
    }
}

#[test]
fn unique_appends_need_no_search_at_high_concurrency() {
    for (seed, stale) in (0..4).zip([false, true].into_iter().cycle()) {
        let mix = OperationMix::Appends;
        let config = GeneratorConfig {
            operations: 1_000,
            clients: 50,
            keys: 1,
            unknown_ppm: 50_000,
            mix,
            values: None,
            stale,
        };
        let columns = generate_history(config, seed);

        let report = check_columns(&columns, CheckOptions::default());
        assert_eq!(report.is_linearizable(), Some(!stale), "seed {seed}");

        // Minimizing a violation turns a read into a second write of its value.
        let max_steps = if stale { 1_000 } else { 0 };
        assert!(
            report.keys[0].steps <= max_steps,
            "seed {seed}: {}",
            report.keys[0].steps
        );
        assert_eq!(verify::verify_report(&columns, &report), Ok(()), "seed {seed}");
    }
}

/// Creates a history in which all `pieces` are appended concurrently, followed by a read of `read`.
fn concurrent_appends(pieces: &[String], read: String) -> ColumnarHistory {
    let mut columns = ColumnarHistory::default();
    for (id, piece) in (0..).zip(pieces) {
        let piece = columns.interned.intern_value(InternedValue::Text(piece.clone()));
        columns.push(row(id, id, RegisterCall::Append(piece), 0, 10));
    }

    let read = columns.interned.intern_value(InternedValue::Text(read));
    columns.push(row(pieces.len() as u32, 0, RegisterCall::Get(Some(read)), 20, 30));
    columns
}

#[test]
fn lost_append_is_found_among_many_concurrent_ones() {
    let distinct: Vec<String> = (0..100).rev().map(|number| format!("<{number}>")).collect();
    for pieces in [distinct, vec!["a".to_owned(); 100]] {
        for lost in [0, 1] {
            let columns = concurrent_appends(&pieces, pieces[lost..].concat());
            let report = check_columns(&columns, CheckOptions::default());
            assert_eq!(report.is_linearizable(), Some(lost == 0), "{}", pieces[0]);
            // The verifier does not exploit that equal appends are interchangeable.
            if pieces[0] != pieces[1] {
                assert_eq!(verify::verify_report(&columns, &report), Ok(()));
            }
        }
    }
}
