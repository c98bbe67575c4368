//! Tests that the largest integers in options and sweep logs never cause a panic. `tests/maximal_integers.rs` in the
//! root package covers scenarios and recordings.

use super::test_dir::TestDir;
use crate::exit;

const MAX: &str = "18446744073709551615";

/// An option is either rejected, or accepted as a value or as the absence of a limit.
#[test]
fn every_numeric_option_is_rejected_or_works() {
    let dir = TestDir::new();
    dir.write(
        "h.edn",
        &"{:process 0 :type :invoke :f :read}\n{:process 0 :type :ok :f :read :value MAX}\n".replace("MAX", MAX),
    );

    for (arguments, code) in [
        (
            "run small.toml --seed MAX --check-steps MAX --check-determinism",
            exit::OK,
        ),
        ("run small.toml --seed MAX0", exit::USAGE),
        (
            "sweep small.toml --seeds 1 --max-failures MAX --determinism-samples MAX --memory MAX --time-limit MAXs",
            // Only Linux can limit memory.
            if cfg!(target_os = "linux") {
                exit::OK
            } else {
                exit::USAGE
            },
        ),
        (
            "sweep small.toml --system dual-primary --seeds MAX --until-failure --jobs 1 --out all.jsonl",
            exit::VIOLATION,
        ),
        ("sweep merge all.jsonl", exit::VIOLATION),
        ("sweep small.toml --seeds MAX+1", exit::USAGE),
        ("sweep small.toml --seeds 0..=MAX", exit::USAGE),
        ("sweep small.toml --time-limit MAXh", exit::USAGE),
        ("sweep small.toml --seed-timeout MAX", exit::USAGE),
        ("sweep small.toml --seeds MAX --shard MAX/MAX", exit::USAGE),
        ("sweep small.toml --shard job/8", exit::USAGE),
        ("sweep small.toml --jobs 65535", exit::USAGE),
        ("shrink small.toml --system dual-primary --budget MAX", exit::USAGE),
        (
            "check h.edn --model register --check-steps MAX --check-memory 4294967295 --input-limit 4294967295 \
             --initial MAX",
            exit::OK,
        ),
        ("check h.edn --check-memory MAX", exit::USAGE),
        ("check h.edn --input-limit MAX", exit::USAGE),
    ] {
        let output = dir
            .command(&arguments.replace("MAX", MAX))
            .env("JOB_COMPLETION_INDEX", MAX)
            .output()
            .unwrap();
        assert_eq!(
            output.status.code(),
            Some(code),
            "{arguments}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
}

#[test]
fn no_number_in_a_sweep_log_causes_a_panic() {
    let dir = TestDir::new();
    dir.run_expecting(exit::OK, "sweep small.toml --seeds 4 --shard 1/2 --out log.jsonl");
    let log = dir.read("log.jsonl");

    // The header and the first outcome. The second outcome makes sums overflow.
    let end = log.trim_end().rfind('\n').unwrap();
    for (at, _) in log[..end].match_indices("\":") {
        let (before, value) = log.split_at(at + 2);
        let after = value.trim_start_matches(|next: char| next.is_ascii_digit() || next == '.');
        let is_number = after.len() < value.len();
        if is_number {
            dir.write("changed.jsonl", &[before, MAX, after].concat());
            let output = dir.run("sweep merge changed.jsonl");
            let field = before.rsplit('"').nth(1).unwrap();
            assert!([0, 2, 65].contains(&output.code), "{field}: {}", output.err);
        }
    }
}
