//! Finding and explaining failures of the server in `debugging.py`: listed operations, triggers, assertions, the log,
//! breakpoints, the search and shrinking.

use super::{assert_prints, edit, write_files};
use crate::exit;
use std::os::unix::fs::PermissionsExt;
use tempfile::TempDir;

const SYSTEM: &str = r#"
version = 1
single_node = true
parameters = { bug = "" }
assumptions = { excluded_faults = ["disk_errors", "full_disk"] }
process = [{ command = ["python3", "-I", "-S", "server.py"], env = { BUG = "{bug}" } }]
protocol = { kind = "http", get = { url = "http://{node}/{key}" }, put = { url = "http://{node}/{key}" } }
"#;

const SCENARIO: &str = r#"
version = 1
name = "listed"
title = "A few listed operations"
sites = [{ name = "here", nodes = 1, clients = 2 }]
timing = { duration_ms = 3000 }
faults = []

[workload]
keys = 2
script = [
  { at_ms = 500, op = "put k1=7" },
  { at_ms = 550, client = 1, op = "get k1", node = "n1" },
  { at_ms = 1500, op = "put k1=8" },
  { at_ms = 2500, client = 1, op = "get k1" },
]
"#;

pub(super) fn write_store(faults: &str) -> TempDir {
    let scenario = SCENARIO.replace("faults = []", &format!("faults = [{faults}]"));
    write_files(&[
        ("listed.toml", &scenario),
        ("store.toml", SYSTEM),
        ("server.py", include_str!("debugging.py")),
    ])
}

#[test]
fn log_has_output_faults_and_attempts_with_their_errors_in_order() {
    let dir = write_store(r#"{ fault = "crash", target = "n1", at_ms = 1400, for_ms = 200 }"#);
    let log = assert_prints(
        &dir,
        "run listed.toml --system store.toml --log --node n1",
        exit::OK,
        "pass",
    );

    // The scenario puts 7 at 0.5 s. Its put of 8 at 1.5 s cannot connect until n1 has restarted.
    let expected = [
        "the time stays at 0 until the warm-up has ended",
        "<- n1: done 0.000 s warm-up",
        "0.500 s client 0 #1 put k1=7 -> n1",
        "n1 | stored /k1 7",
        "1.400 s fault starts: crash of n1",
        "#3 put k1=8 <- n1: failed without a response: connection refused",
        "n1 | stored /k1 8",
    ];
    let positions = expected.map(|text| log.find(text).unwrap_or_else(|| panic!("no `{text}` in {log}")));
    assert!(positions.is_sorted(), "{log}");

    assert_prints(
        &dir,
        "run listed.toml --system store.toml --node n2",
        exit::USAGE,
        "unknown node `n2`",
    );
}

#[test]
fn warm_up_makes_nothing_durable() {
    let dir = write_store(r#"{ fault = "power_loss", target = "n1", at_ms = 1400, for_ms = 200 }"#);
    let run = "run listed.toml --system store.toml --set bug=unsynced-installation --log";
    let log = assert_prints(&dir, run, exit::VIOLATION, "the installation is intact");
    assert!(
        log.contains("1.400 s n1 power loss: `id` lost bytes 0..2 (length 0 instead of 2)"),
        "{log}"
    );
}

#[test]
fn crash_of_a_leader_that_reports_no_role_is_covered() {
    let dir = write_store(r#"{ fault = "crash", target = "n1", at_ms = 1400, for_ms = 200 }"#);
    assert_prints(
        &dir,
        "run listed.toml --system store.toml --format json",
        exit::OK,
        r#""leader_crashed":1"#,
    );
}

#[test]
fn invalid_listed_operations_and_assumptions_are_located() {
    for (file, from, to, expected) in [
        ("listed.toml", "put k1=8", "put k1", "listed.toml:14:24: invalid `op`"),
        ("listed.toml", "put k1=8", "put k1=7", "the value 7 is written twice"),
        ("listed.toml", "put k1=8", "put k2=8", "unknown key k2"),
        ("listed.toml", "\"n1\"", "\"n2\"", "unknown node `n2`"),
        ("store.toml", "full_disk", "ful_disk", "did you mean `full_disk`?"),
    ] {
        let dir = write_store("");
        edit(&dir, file, from, to);
        assert_prints(&dir, "run listed.toml --system store.toml", exit::BAD_INPUT, expected);
    }
}

#[test]
fn triggers_fire_on_what_a_program_shows() {
    for event in [
        "command_acknowledged",
        "file_synced",
        "file_renamed",
        "connection_accepted",
    ] {
        let when = format!("when = {{ event = '{event}', delay_ms = 100 }}");
        let dir = write_store(&format!(
            "{{ fault = 'crash', target = '@there', at_ms = 1000, for_ms = 100, {when} }}"
        ));
        let log = assert_prints(
            &dir,
            "run listed.toml --system store.toml --log",
            exit::INCONCLUSIVE,
            "fault starts: crash of n1",
        );

        // The first event after 1 s is caused by the put at 1.5 s, and the fault follows 100 ms later.
        let (before_fault, _) = log.split_once(" s fault starts").unwrap();
        let fault_time = before_fault.rsplit(' ').next().unwrap();
        assert!(fault_time.starts_with("1.6"), "{log}");
    }
}

#[test]
fn log_line_trigger_fires_only_on_an_unfamiliar_line() {
    // The server prints the same kind of line for every put.
    let dir =
        write_store("{ fault = 'crash', target = 'n1', at_ms = 1, for_ms = 100, when = { event = 'new_log_line' } }");
    assert_prints(
        &dir,
        "run listed.toml --system store.toml",
        exit::INCONCLUSIVE,
        "never triggered",
    );

    // Now it prints a different line for the put of 7 at 0.5 s.
    edit(
        &dir,
        "server.py",
        "print(\"stored\"",
        "print(\"lucky\" if data[self.path] == \"7\" else \"stored\"",
    );
    assert_prints(
        &dir,
        "run listed.toml --system store.toml",
        exit::OK,
        "during crash at 0.5",
    );
}

#[test]
fn sdk_assertions_are_violations_and_coverage() {
    let dir = write_store("");
    assert_prints(
        &dir,
        "run listed.toml --system store.toml",
        exit::OK,
        "covered a key is present; the value is not 7 not covered there are many",
    );
    assert_prints(
        &dir,
        "run listed.toml --system store.toml:bug=assertion",
        exit::VIOLATION,
        "`the value is not 7` is false on n1",
    );

    edit(&dir, "server.py", "json.dumps({\"anti", "str({\"anti");
    assert_prints(
        &dir,
        "run listed.toml --system store.toml",
        exit::HARNESS,
        "that is not valid",
    );
}

#[test]
fn replay_stops_to_copy_data_and_to_inspect_a_process() {
    // A disk fault moves the data directory from memory to the simulated disk.
    for faults in [
        "",
        "{ fault = 'slow_disk', target = 'n1', at_ms = 0, for_ms = 3000, extra_ms = 1 }",
    ] {
        let dir = write_store(faults);
        assert_prints(
            &dir,
            "run listed.toml --system store.toml --out run.toml",
            exit::OK,
            "pass",
        );
        let replay = |options: &str, code, expected| {
            assert_prints(
                &dir,
                &format!("replay run.toml --system store.toml {options}"),
                code,
                expected,
            )
        };

        // The scenario puts k1=7 at 0.5 s, and overwrites it only at 1.5 s.
        replay(
            "--at 1s --copy-data copy",
            exit::OK,
            "stopped at 1.000 s n1 runs python",
        );
        let data = std::fs::read_to_string(dir.path().join("copy/n1/data")).unwrap();
        assert!(data.contains(r#""/k1": "7""#));
        replay("--at 1s --copy-data copy", exit::USAGE, "copy exists");

        // The server responds to this signal with a stack trace.
        replay("--at 1s --node n1 --signal USR1", exit::OK, "in serve_forever");

        // In place of a debugger, this script waits until the process is stopped, but not by a tracer.
        let script = dir.path().join("state");
        let text = "until grep 'T (stopped)' /proc/$1/status; do sleep 0.1; done";
        std::fs::write(&script, text).unwrap();
        std::fs::set_permissions(script, PermissionsExt::from_mode(0o755)).unwrap();
        replay("--at 1s --node n1 --debug=./state", exit::OK, "T (stopped)");

        replay("--at 1h", exit::USAGE, "the run ends at");
    }
}

#[test]
fn search_needs_no_scenario_and_its_failure_shrinks() {
    let dir = write_store("");
    let broken = "store.toml:bug=no-directory-sync";
    assert_prints(&dir, "fuzz --system store.toml --seeds 1..3", exit::OK, "1 node");

    let found = assert_prints(
        &dir,
        &format!("fuzz --system {broken} --until-failure --seeds 1..21"),
        exit::VIOLATION,
        "linearizability",
    );

    let file = found
        .split(' ')
        .find(|word| word.starts_with("target/schism/"))
        .unwrap();
    let shrunk = assert_prints(
        &dir,
        &format!("shrink {file} --system {broken} --format json"),
        exit::OK,
        "power loss of n1",
    );

    let count = |field: &str| {
        let (_, rest) = shrunk.split_once(&format!("\"{field}\":"))?;
        rest.split(',').next()?.parse::<u32>().ok()
    };
    assert_eq!(count("faults_after"), Some(1), "{shrunk}");
    assert!(count("operations_after").unwrap() <= 20, "{shrunk}");
}

#[test]
fn search_detects_a_program_that_depends_on_the_machine() {
    let dir = write_store("");
    let command = "fuzz listed.toml --system store.toml --seeds 4";

    // The delay of each response depends on the size of a file on the real machine.
    let input = dir.path().join("input");
    let delay = format!(
        "__import__('time').sleep(os.path.getsize('{}') % 97 / 1000); self.end_headers()",
        input.display()
    );
    edit(&dir, "server.py", "self.end_headers()", &delay);
    let mut file = std::fs::File::create(input).unwrap();
    assert_prints(&dir, command, exit::OK, "gave the same digest");

    // Repeat the search while that file keeps growing.
    std::thread::scope(|scope| {
        let search = scope.spawn(|| {
            assert_prints(&dir, command, exit::HARNESS, "1 seed not deterministic");
            assert_prints(
                &dir,
                "run listed.toml --system store.toml --check-determinism",
                exit::HARNESS,
                "two runs differ",
            );
        });
        while !search.is_finished() {
            std::io::Write::write_all(&mut file, b".").unwrap();
            std::thread::sleep(std::time::Duration::from_millis(1));
        }
    });
}
