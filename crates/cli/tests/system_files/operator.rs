//! The set-up, the operator's commands and faults of one process, with the store in `operator.py`.

use super::{assert_prints, edit, write_files};
use crate::exit;
use tempfile::TempDir;

const SCENARIO: &str = r#"
version = 1
name = "operated"
title = "Three servers and a node without one"
sites = [{ name = "here", nodes = 4, clients = 3 }]
timing = { duration_ms = 3500, heartbeat_ms = 50, election_min_ms = 200, election_max_ms = 300 }
workload = { operations = 60, start_ms = 100, keys = 1, cas = 0, clients = { pinned = 3 } }
"#;
const RUN: &str = "run faults.toml --system store.toml";
const REMOVE_N3: &str = "{ fault = 'membership', voters = ['n1', 'n2', 'n4'], at_ms = 500, for_ms = 500 }";

fn write_store(faults: &str) -> TempDir {
    let system = include_str!("operator.toml");
    let server = include_str!("operator.py");
    let scenario = format!("{SCENARIO}faults = [{faults}]");
    write_files(&[
        ("store.toml", system),
        ("operator.py", server),
        ("faults.toml", &scenario),
    ])
}

fn command(name: &str, target: &str, peer: &str) -> String {
    format!("{{ fault = 'command', name = '{name}', target = '{target}', peer = '{peer}', at_ms = 500 }}")
}

#[test]
fn setup_runs_once_and_processes_run_only_on_their_nodes() {
    let dir = write_store("{ fault = 'power_loss', target = 'n2', at_ms = 500, for_ms = 100 }");
    let log = assert_prints(
        &dir,
        &format!("{RUN} --log"),
        exit::OK,
        "founds 10.0.0.1 --member n1 --member n2 --member n3",
    );
    assert_eq!(log.matches("| founds").count(), 4, "{log}");
    assert_eq!(log.matches("/init returned 200").count(), 1, "{log}");

    edit(&dir, "store.toml", r#""mkdir", "#, r#""rmdir", "#);
    assert_prints(
        &dir,
        RUN,
        exit::HARNESS,
        "step 1 of its set-up fails: `rmdir` ended with exit status: 1",
    );
}

#[test]
fn command_is_logged_replayed_and_kept_by_shrinking_only_if_it_matters() {
    // A harmless probe at 300 ms precedes the move from n1 to n2 at 500 ms. Only the move exposes the bug.
    let probe = command("probe", "n2", "n1").replace("500", "300");
    let move_data = command("move", "n1", "n2");
    let dir = write_store(&format!("{probe}, {move_data}"));

    let log = assert_prints(&dir, &format!("{RUN} --log"), exit::OK, "command `move` succeeded");
    assert!(log.contains("POST http://10.0.0.1/get/k0 returned 200 OK"), "{log}");

    let broken = "--system store.toml:bug=copy-first";
    assert_prints(
        &dir,
        &format!("run faults.toml {broken} --out run.toml"),
        exit::VIOLATION,
        "linearizability",
    );
    assert_prints(&dir, &format!("replay run.toml {broken}"), exit::VIOLATION, "identical");

    let shrunk = assert_prints(
        &dir,
        &format!("shrink run.toml {broken} --budget 8 --jobs 1"),
        exit::OK,
        "command `move`",
    );
    assert!(!shrunk.contains("command `probe`"), "{shrunk}");
}

#[test]
fn command_follows_up_to_three_redirects() {
    let with_redirects = |count| {
        let dir = write_store(&command("probe", "n2", "n1"));
        let url = format!("{}{{peer_address}}/get", "{address}/redirect/".repeat(count));
        edit(&dir, "store.toml", "{peer_address}/get", &url);
        dir
    };

    let log = assert_prints(
        &with_redirects(3),
        &format!("{RUN} --log"),
        exit::OK,
        "command `probe` succeeded",
    );
    assert!(log.contains("POST http://10.0.0.1/get/k0 returned 200 OK"), "{log}");

    assert_prints(&with_redirects(4), RUN, exit::INCONCLUSIVE, "returned 307");
}

#[test]
fn command_that_never_succeeds_is_not_tested() {
    for (fault, reason) in [
        // n1 probes n2, which does not hold the data.
        (command("probe", "n1", "n2"), "not the owner"),
        (command("stuck", "n1", "n2"), "it did not end within 100ms"),
        (
            command("mvoe", "n1", "n2"),
            "n1 accepts only: add_member, move, probe, remove_member, stuck",
        ),
    ] {
        let output = assert_prints(
            &write_store(&fault),
            RUN,
            exit::INCONCLUSIVE,
            "was not tested, because it never succeeded",
        );
        assert!(output.contains(reason), "{output}");
    }

    assert_prints(
        &write_store(&command("move", "n1", "n2")),
        "run faults.toml --system raft",
        exit::INCONCLUSIVE,
        "accepts no commands",
    );
}

#[test]
fn search_draws_commands_and_lists_those_that_never_succeed() {
    let dir = write_store("");
    let search = "fuzz --determinism-samples 0 --seeds 2..6 --system store.toml";

    // Extend `excluded_faults`, so that only commands remain.
    edit(
        &dir,
        "store.toml",
        r#""membership","#,
        r#""membership", "crash_process", "pause_process","#,
    );

    let output = assert_prints(
        &dir,
        search,
        exit::INCONCLUSIVE,
        "(commands that never succeeded) add_member, remove_member, stuck",
    );
    assert!(output.contains("(successes) move"), "{output}");

    assert_prints(
        &dir,
        &format!("{search}:bug=copy-first --until-failure"),
        exit::VIOLATION,
        "linearizability",
    );

    // This seed draws no command, and every other fault is excluded.
    assert_prints(
        &dir,
        &search.replace("2..6", "2..3"),
        exit::INCONCLUSIVE,
        "no seed tested a fault",
    );
}

#[test]
fn removed_node_joins_again_with_an_empty_disk() {
    let dir = write_store(REMOVE_N3);
    // Make `add_member` take 6 s. A node that starts after it serves only after the usual deadline for recovery.
    edit(
        &dir,
        "store.toml",
        r#"["{add}", "{peer_node}"]"#,
        r#"["sleep", "6"], env.A = "{add}""#,
    );

    let joins_after_command = || {
        let log = assert_prints(&dir, &format!("{RUN} --log"), exit::OK, "n3 loses all data on its disk");
        let position = |text| log.find(text).unwrap_or_else(|| panic!("{text}: {log}"));
        // The test harness shows this if an assertion fails.
        println!("{log}");
        position("| joins") > position("command `add_member` succeeded")
    };
    assert!(!joins_after_command());

    edit(
        &dir,
        "store.toml",
        "add_member = { ",
        "add_member = { before_start = true, ",
    );
    assert!(joins_after_command());
}

#[test]
fn membership_change_that_never_completes_is_inconclusive() {
    // The parameters `remove` and `add` name the programs that the two commands run. The program `false` always fails.
    let dir = write_store(REMOVE_N3);
    assert_prints(
        &dir,
        &format!("{RUN} --set remove=false"),
        exit::INCONCLUSIVE,
        "the command `remove_member` was not tested",
    );
    assert_prints(
        &dir,
        &format!("{RUN} --set add=false"),
        exit::INCONCLUSIVE,
        "n3 was not added to the cluster again",
    );
    assert_prints(
        &dir,
        &format!("{RUN} --set add=absent"),
        exit::HARNESS,
        "program `absent` not found",
    );
}

#[test]
fn fault_of_one_process_leaves_the_others_running() {
    for (kind, fault_summary) in [("crash_process", "1 crash"), ("pause_process", "1 pause")] {
        let dir = write_store(&format!(
            "{{ fault = '{kind}', target = 'n1', process = 'agent', at_ms = 500, for_ms = 2000 }}"
        ));
        let refusals = |options| {
            let log = assert_prints(&dir, &format!("{RUN} --log {options}"), exit::OK, fault_summary);
            log.matches("<- n1: refused: 200 OK").count()
        };
        assert!(refusals("") > 10, "{kind}");
        assert_eq!(refusals("--set bug=ignore-lease"), 0, "{kind}");

        edit(&dir, "faults.toml", "'agent'", "'agnet'");
        assert_prints(
            &dir,
            RUN,
            exit::INCONCLUSIVE,
            "n1 has no process `agnet`; it has: agent",
        );
    }
}

#[test]
fn wrong_description_is_shown_with_the_responses() {
    let dir = write_store("");
    assert_prints(&dir, RUN, exit::OK, "pass");

    edit(&dir, "store.toml", "equals = 7", "equals = 8");
    let output = assert_prints(
        &dir,
        RUN,
        exit::VIOLATION,
        "the description of the system may be at fault",
    );
    assert!(
        output.contains(r#"/get/k0 returned 200 OK with the body `{"error": {"code": 7"#),
        "{output}"
    );
    assert!(output.contains("not checked lost_write, split_brain"), "{output}");
}

#[test]
fn program_that_cannot_start_gets_the_refused_calls() {
    let dir = write_store("");

    // Make the program exit at startup with the result of an unimplemented system call.
    edit(
        &dir,
        "operator.py",
        "program, *arguments",
        "import ctypes; sys.exit(-ctypes.CDLL(None).semget(0, 0, 0))\n_",
    );
    assert_prints(
        &dir,
        RUN,
        exit::HARNESS,
        "the simulator refused semget: it is not simulated",
    );

    // Make it set an unimplemented socket option first.
    edit(
        &dir,
        "operator.py",
        "import ctypes",
        "socket.socket().setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, 9)",
    );
    assert_prints(&dir, RUN, exit::HARNESS, "setsockopt(SOL_SOCKET, SO_RCVLOWAT)");
}
