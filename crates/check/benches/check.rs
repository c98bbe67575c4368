//! Benchmarks of the linearizability checker. Run with `cargo bench --bench check`.
//!
//! Benchmark names have the form `operations/clients/keys/unknown`. Unless its name says otherwise, a benchmark uses
//! one thread and does not record linearizations.

use divan::Bencher;
use schism_check::history::ColumnarHistory;
use schism_check::history::formats::{parse_register_history, write_json};
use schism_check::linearizability::history_generator::{GeneratorConfig, OperationMix, generate_history};
use schism_check::linearizability::{CheckOptions, check_columns};

fn main() {
    divan::main();
}

const BASE: GeneratorConfig = GeneratorConfig {
    operations: 1_000_000,
    clients: 50,
    keys: 100,
    unknown_ppm: 0,
    mix: OperationMix::ReadWrite,
    values: None,
    stale: false,
};

fn bench_check(bencher: Bencher, config: GeneratorConfig, record_linearizations: bool, linearizable: bool) {
    let columns: ColumnarHistory = generate_history(config, 1);
    let options = CheckOptions { record_linearizations, ..CheckOptions::default() };
    assert_eq!(check_columns(&columns, options).is_linearizable(), Some(linearizable));
    bencher
        .counter(divan::counter::ItemsCount::new(columns.len()))
        .bench(|| check_columns(divan::black_box(&columns), options));
}

/// Histories of one million operations.
mod million {
    use super::*;

    #[divan::bench(sample_count = 10)]
    fn read_write_1m_50_100_0(bencher: Bencher) {
        bench_check(bencher, BASE, false, true);
    }

    #[divan::bench(sample_count = 10)]
    fn read_write_1m_50_100_0_with_order(bencher: Bencher) {
        bench_check(bencher, BASE, true, true);
    }

    #[divan::bench(sample_count = 10)]
    fn read_write_1m_50_100_5_stale(bencher: Bencher) {
        bench_check(bencher, GeneratorConfig { unknown_ppm: 50_000, stale: true, ..BASE }, false, false);
    }

    #[divan::bench(sample_count = 10)]
    fn read_write_1m_50_100_5_valid(bencher: Bencher) {
        bench_check(bencher, GeneratorConfig { unknown_ppm: 50_000, ..BASE }, false, true);
    }

    #[divan::bench(sample_count = 10)]
    fn deletes_1m_100_1_5_valid(bencher: Bencher) {
        let config = GeneratorConfig { clients: 100, keys: 1, unknown_ppm: 50_000, mix: OperationMix::Deletes, ..BASE };
        bench_check(bencher, config, false, true);
    }
}

/// Parses one million JSON lines.
#[divan::bench(sample_count = 5)]
fn read_json_lines_1m(bencher: Bencher) {
    let text = write_json(&generate_history(BASE, 1));
    bencher.counter(divan::counter::BytesCount::new(text.len())).bench(|| {
        parse_register_history(divan::black_box(text.as_bytes()), None).expect("generated history should parse")
    });
}

/// One key with many clients: the worst case for search-based checkers.
mod one_key {
    use super::*;

    #[divan::bench(args = [(1_000, 10), (1_000, 50), (10_000, 10), (100_000, 10)])]
    fn read_write_valid(bencher: Bencher, (operations, clients): (usize, usize)) {
        bench_check(bencher, GeneratorConfig { operations, clients, keys: 1, ..BASE }, false, true);
    }

    #[divan::bench(args = [(1_000, 10), (1_000, 50), (10_000, 10), (100_000, 10)])]
    fn read_write_stale(bencher: Bencher, (operations, clients): (usize, usize)) {
        bench_check(bencher, GeneratorConfig { operations, clients, keys: 1, stale: true, ..BASE }, false, false);
    }
}

/// Deletes combined with compare-and-set operations that expect an absent key.
mod presence {
    use super::*;

    #[divan::bench(sample_count = 10)]
    fn creates_1m_50_1_5_valid(bencher: Bencher) {
        let config = GeneratorConfig { keys: 1, unknown_ppm: 50_000, mix: OperationMix::Creates, ..BASE };
        bench_check(bencher, config, false, true);
    }

    #[divan::bench(args = [(1_000, 10), (1_000, 50), (10_000, 50)])]
    fn creates_valid(bencher: Bencher, (operations, clients): (usize, usize)) {
        let config =
            GeneratorConfig { operations, clients, keys: 1, unknown_ppm: 50_000, mix: OperationMix::Creates, ..BASE };
        bench_check(bencher, config, false, true);
    }
}

/// Few distinct values, which forces the checker to search.
mod repeated_values {
    use super::*;

    #[divan::bench]
    fn cas_170_5_1(bencher: Bencher) {
        let config =
            GeneratorConfig { operations: 170, clients: 5, keys: 1, mix: OperationMix::Cas, values: Some(5), ..BASE };
        bench_check(bencher, config, false, true);
    }

    #[divan::bench]
    fn cas_170_5_1_unknown(bencher: Bencher) {
        let unknown_ppm = 200_000;
        let config = GeneratorConfig {
            operations: 170,
            clients: 5,
            keys: 1,
            unknown_ppm,
            mix: OperationMix::Cas,
            values: Some(5),
            ..BASE
        };
        bench_check(bencher, config, false, true);
    }
}

/// Appends to one string, with occasional puts. The time for a stale read includes minimizing the violation.
mod appends {
    use super::*;

    const APPENDS: GeneratorConfig =
        GeneratorConfig { operations: 10_000, keys: 1, unknown_ppm: 50_000, mix: OperationMix::Appends, ..BASE };

    #[divan::bench(args = [false, true], sample_count = 10)]
    fn unique_10k_50_1_5(bencher: Bencher, stale: bool) {
        bench_check(bencher, GeneratorConfig { stale, ..APPENDS }, false, !stale);
    }

    #[divan::bench(sample_count = 10)]
    fn repeated_10k_10_1_0_valid(bencher: Bencher) {
        bench_check(bencher, GeneratorConfig { clients: 10, unknown_ppm: 0, values: Some(20), ..APPENDS }, false, true);
    }
}

/// Checks a history the size of a typical simulated run, recording linearizations.
#[divan::bench]
fn typical_run_5000_operations(bencher: Bencher) {
    let config = GeneratorConfig {
        operations: 5_000,
        clients: 10,
        keys: 8,
        unknown_ppm: 20_000,
        mix: OperationMix::Cas,
        ..BASE
    };
    bench_check(bencher, config, true, true);
}
