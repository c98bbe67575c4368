//! Benchmarks of the linearizability checker. Run with `cargo bench --bench check`.

use divan::Bencher;
use divan::counter::{BytesCount, ItemsCount};
use schism_checks::linearizability::history_generator::OperationMix::{Appends, Cas, Creates, Deletes, ReadWrite};
use schism_checks::linearizability::history_generator::{GeneratorConfig, generate_history};
use schism_checks::linearizability::{CheckOptions, check_columns};
use schism_models::history::formats::{parse_register_history, write_json};

const MILLION: GeneratorConfig = GeneratorConfig {
    operations: 1_000_000,
    clients: 50,
    keys: 100,
    unknown_ppm: 0,
    mix: ReadWrite,
    values: None,
    stale: false,
};
const UNKNOWN: GeneratorConfig = GeneratorConfig {
    unknown_ppm: 50_000,
    ..MILLION
};
/// Many clients on one key are the worst case for search-based checkers.
const ONE_KEY: GeneratorConfig = GeneratorConfig {
    operations: 10_000,
    keys: 1,
    ..UNKNOWN
};
/// Few distinct values force the checker to search.
const REPEATED: GeneratorConfig = GeneratorConfig {
    operations: 170,
    clients: 5,
    mix: Cas,
    values: Some(5),
    ..ONE_KEY
};

/// The histories. The time for one with a stale read includes minimizing the violation.
const CASES: [(&str, GeneratorConfig); 16] = [
    ("million", MILLION),
    ("million, unknown outcomes", UNKNOWN),
    (
        "million, unknown outcomes, stale",
        GeneratorConfig { stale: true, ..UNKNOWN },
    ),
    (
        "million, deletes",
        GeneratorConfig {
            clients: 100,
            keys: 1,
            mix: Deletes,
            ..UNKNOWN
        },
    ),
    (
        "million, creates",
        GeneratorConfig {
            keys: 1,
            mix: Creates,
            ..UNKNOWN
        },
    ),
    ("one key", ONE_KEY),
    ("one key, stale", GeneratorConfig { stale: true, ..ONE_KEY }),
    (
        "one key, long",
        GeneratorConfig {
            operations: 100_000,
            clients: 10,
            ..ONE_KEY
        },
    ),
    (
        "one key, long, stale",
        GeneratorConfig {
            operations: 100_000,
            clients: 10,
            stale: true,
            ..ONE_KEY
        },
    ),
    (
        "one key, creates",
        GeneratorConfig {
            mix: Creates,
            ..ONE_KEY
        },
    ),
    (
        "repeated values",
        GeneratorConfig {
            unknown_ppm: 0,
            ..REPEATED
        },
    ),
    (
        "repeated values, unknown outcomes",
        GeneratorConfig {
            unknown_ppm: 200_000,
            ..REPEATED
        },
    ),
    (
        "appends",
        GeneratorConfig {
            mix: Appends,
            ..ONE_KEY
        },
    ),
    (
        "appends, stale",
        GeneratorConfig {
            mix: Appends,
            stale: true,
            ..ONE_KEY
        },
    ),
    (
        "appends, repeated",
        GeneratorConfig {
            clients: 10,
            unknown_ppm: 0,
            mix: Appends,
            values: Some(20),
            ..ONE_KEY
        },
    ),
    (
        "typical run",
        GeneratorConfig {
            operations: 5_000,
            clients: 10,
            keys: 8,
            mix: Cas,
            ..UNKNOWN
        },
    ),
];

fn main() {
    divan::main();
}

/// Checks each history on one thread, with and without recording the linearizations.
#[divan::bench(consts = [false, true], args = CASES.map(|(name, _)| name), sample_count = 10)]
fn check<const RECORDS_LINEARIZATIONS: bool>(bencher: Bencher, name: &str) {
    let (_, config) = CASES
        .into_iter()
        .find(|(case, _)| *case == name)
        .expect("the name is that of a case");
    let columns = generate_history(config, 1);
    let options = CheckOptions {
        record_linearizations: RECORDS_LINEARIZATIONS,
        ..CheckOptions::default()
    };
    assert_eq!(check_columns(&columns, options).is_linearizable(), Some(!config.stale));

    bencher
        .counter(ItemsCount::new(columns.len()))
        .bench(|| check_columns(divan::black_box(&columns), options));
}

/// Parses one million JSON lines.
#[divan::bench(sample_count = 5)]
fn read_json_lines(bencher: Bencher) {
    let text = write_json(&generate_history(MILLION, 1));
    bencher.counter(BytesCount::new(text.len())).bench(|| {
        parse_register_history(divan::black_box(text.as_bytes()), None).expect("generated history should parse")
    });
}
