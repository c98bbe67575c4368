//! Tests that malicious input is rejected quickly, with bounded memory and a clear error.

use super::test_dir::{BRIEF, CommandOutput, SMALL, TestDir, assert_contains, assert_mentions};
use crate::exit;
use flate2::Compression;
use flate2::write::GzEncoder;
use std::io::Write;

/// One stale read, on a key whose name clears the screen.
const STALE: &str = r#"{"client":0,"key":"\u001b[2J","op":"put","val":1,"start":0,"end":1,"status":"ok"}
{"client":0,"key":"\u001b[2J","op":"put","val":2,"start":2,"end":3,"status":"ok"}
{"client":1,"key":"\u001b[2J","op":"get","out":1,"start":4,"end":5,"status":"ok"}
"#;

/// Runs the command with a memory limit of 1 GiB and a timeout of one minute.
fn run_bounded(dir: &TestDir, args: &str) -> CommandOutput {
    dir.run_in_shell("ulimit -v 1048576; exec timeout 60", args)
}

#[cfg(target_os = "linux")]
#[test]
fn endless_input_and_decompression_bombs_are_rejected() {
    const MIB: usize = 1 << 20;

    let dir = TestDir::new();
    let gzip = |name: &str, chunk: &[u8], times: usize| {
        let mut encoder = GzEncoder::new(std::fs::File::create(dir.path(name)).unwrap(), Compression::fast());
        for _ in 0..times {
            encoder.write_all(chunk).unwrap();
        }
        encoder.finish().unwrap();
    };
    gzip("zeros.gz", &[0; MIB], 600);
    gzip("spaces.gz", &[b' '; MIB], 600);
    gzip("lines.gz", STALE.as_bytes(), 10_000);

    dir.write("keys.toml", &BRIEF.replace("keys = 2", "keys = 4294967295"));
    dir.run_expecting(exit::OK, "sweep small.toml --seeds 1 --out log.jsonl");
    let header = dir.read("log.jsonl").lines().next().unwrap().to_owned();
    dir.write("long.jsonl", &(header + "\n" + &" ".repeat(20 * MIB)));

    for (args, expected) in [
        ("check /dev/zero", "unrecognized format"),
        ("check zeros.gz", "unrecognized format"),
        (
            "check --input-format json zeros.gz",
            "larger than 128 MiB; raise --input-limit",
        ),
        (
            "check --input-limit 1 lines.gz",
            "larger than 1 MiB; raise --input-limit",
        ),
        ("run /dev/zero", "size limit for scenarios (16 MiB)"),
        ("run keys.toml", "allowed: 1 to 100000"),
        ("sweep merge /dev/zero", "not a sweep log"),
        ("sweep merge long.jsonl", "line 2 exceeds the maximum length of 16 MiB"),
        ("check --jobs 1 spaces.gz", "the first 4 MiB are blank"),
    ] {
        let output = run_bounded(&dir, args);
        assert_eq!(output.code, exit::BAD_INPUT, "{args}: {}", output.err);

        // Undo the line wrapping and frame of the error.
        let err: String = output
            .err
            .split_whitespace()
            .filter(|word| *word != "\u{2502}")
            .collect::<Vec<_>>()
            .join(" ");
        assert!(err.contains(expected), "{args}: {err}");
    }
}

/// Writes a trace that starts with `plain`, and continues with `mib` MiB of zeros. Only two of those need to be
/// compressed, because the blocks of the second refer to nothing but zeros, and can be repeated.
fn write_huge_trace(dir: &TestDir, plain: &[u8], mib: usize) {
    let mut encoder = flate2::write::ZlibEncoder::new(b"schism-trace 3\n".to_vec(), Compression::fast());
    encoder.write_all(plain).unwrap();
    let mut compress_zeros = || {
        encoder.write_all(&[0; 1 << 20]).unwrap();
        encoder.flush().unwrap();
        std::mem::take(encoder.get_mut())
    };

    let start = compress_zeros();
    let rest = compress_zeros().repeat(mib - 1);
    std::fs::write(dir.path("kept.trace"), [start, rest].concat()).unwrap();
}

/// The trace file next to a recording may also be malicious.
#[cfg(target_os = "linux")]
#[test]
fn endless_or_oversized_trace_is_rejected() {
    let dir = TestDir::new();
    dir.run_expecting(exit::VIOLATION, "run small.toml --system dual-primary --out kept.toml");
    let assert_rejected = |reason: &str| {
        let output = run_bounded(&dir, "replay kept.toml");
        assert_eq!(output.code, exit::BAD_INPUT, "{}{}", output.out, output.err);
        assert_contains(&output.err, "kept.trace");
        assert!(output.err.replace("\n ", "").contains(reason), "{}", output.err);
    };

    // Each string or list starts with its length, as a varint. The zeros that follow are read as its items.
    let build_id: &[u8] = &[1, b'b'];
    let no_hosts: &[u8] = &[0, 0];
    let max_length: &[u8] = &[0xff, 0xff, 0xff, 0xff, 0xf];
    let zeros_mib = 2000;

    let endless_hosts = [build_id, max_length].concat();
    write_huge_trace(&dir, &endless_hosts, zeros_mib);
    assert_rejected("too large");

    let endless_events = [build_id, no_hosts, max_length].concat();
    write_huge_trace(&dir, &endless_events, zeros_mib);
    assert_rejected("too large");

    std::fs::remove_file(dir.path("kept.trace")).unwrap();
    std::os::unix::fs::symlink("/dev/zero", dir.path("kept.trace")).unwrap();
    assert_rejected("not a regular file");
}

#[cfg(target_os = "linux")]
#[test]
fn twenty_thousand_appends_fit_in_bounded_memory() {
    let dir = TestDir::new();
    let append = |index: u64| {
        let start = 2 * index;
        let end = 2 * index + 1;
        format!(
            "{{\"client\":0,\"key\":1,\"op\":\"append\",\"val\":\"piece {index},\",\
             \"start\":{start},\"end\":{end},\"status\":\"ok\"}}\n"
        )
    };

    // The final read returns a value that the appends cannot produce.
    let mut text: String = (0..20_000).map(append).collect();
    text +=
        "{\"client\":1,\"key\":1,\"op\":\"get\",\"out\":\"nothing\",\"start\":50000,\"end\":50001,\"status\":\"ok\"}\n";
    dir.write("appends.jsonl", &text);

    let output = run_bounded(&dir, "check appends.jsonl --jobs 1");
    assert_eq!(output.code, exit::VIOLATION, "{}{}", output.out, output.err);

    // Now it returns all pieces, which is valid. Prefixes of observed values take memory, so 1 MiB is too little.
    let everything: String = (0..20_000).map(|index| format!("piece {index},")).collect();
    dir.write("appends.jsonl", &text.replace("nothing", &everything));
    assert_eq!(run_bounded(&dir, "check appends.jsonl --jobs 1").code, exit::OK);
    let output = run_bounded(&dir, "check appends.jsonl --jobs 1 --check-memory 1");
    assert_eq!(output.code, exit::INCONCLUSIVE, "{}{}", output.out, output.err);
}

#[test]
fn control_characters_in_keys_are_escaped() {
    let dir = TestDir::new();
    dir.write("stale.jsonl", STALE);

    let output = dir.run_expecting(exit::VIOLATION, "check stale.jsonl --svg stale.svg");
    let svg = dir.read("stale.svg");
    for text in [&output.out, &output.err, &svg] {
        assert!(!text.contains('\u{1b}'), "{text:?}");
    }
    assert_mentions(&output.out, "[2J");
}

#[test]
fn control_characters_in_titles_are_escaped() {
    let dir = TestDir::new();
    let title = SMALL.lines().find(|line| line.starts_with("title = ")).unwrap();
    dir.write("titled.toml", &SMALL.replace(title, r#"title = "a\u001b[2Jb\u202Ec""#));

    let output = dir.run_expecting(exit::OK, "compare titled.toml --html page.html");
    for text in [&output.out, &output.err, &dir.read("page.html")] {
        assert!(!text.contains(['\u{1b}', '\u{202e}']));
    }
    assert!(dir.read("page.html").contains(r"a\u001b[2Jb\u202ec"));
}
