//! Tests that the largest integers in options and sweep logs never cause a panic. `tests/maximal_integers.rs` in the
//! root package covers scenarios and recordings.

use super::test_dir::TestDir;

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
        ("run small.toml --seed MAX --check-steps MAX --check-determinism", 0),
        ("run small.toml --seed MAX0", 64),
        (
            "sweep small.toml --seeds 1 --max-failures MAX --determinism-samples MAX --memory MAX --time-limit MAXs",
            0,
        ),
        (
            "sweep small.toml --system dual-primary --seeds MAX --until-failure --jobs 1 --out all.jsonl",
            1,
        ),
        ("sweep merge all.jsonl", 1),
        ("sweep small.toml --seeds MAX+1", 64),
        ("sweep small.toml --seeds 0..=MAX", 64),
        ("sweep small.toml --time-limit MAXh", 64),
        ("sweep small.toml --seed-timeout MAX", 64),
        ("sweep small.toml --seeds MAX --shard MAX/MAX", 64),
        ("sweep small.toml --shard job/8", 64),
        ("sweep small.toml --jobs 65535", 64),
        ("shrink small.toml --system dual-primary --budget MAX", 64),
        (
            "check h.edn --model register --check-steps MAX --check-memory 4294967295 --input-limit 4294967295 \
             --initial MAX",
            0,
        ),
        ("check h.edn --check-memory MAX", 64),
        ("check h.edn --input-limit MAX", 64),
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
    dir.run_expecting(0, "sweep small.toml --seeds 4 --shard 1/2 --out log.jsonl");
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
