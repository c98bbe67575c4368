//! Faults apply to programs, on both executors.

use crate::simulation::{Run, python};
use schism_disk::crash_model::CrashModel;

/// Returns the run of a function of `faults.py`. The fault, a list of JSON fields, lasts from 1 s to 2 s.
fn run(function: &str, nodes: u16, fault: &str) -> Run {
    let faults = if fault.is_empty() {
        "[]".into()
    } else {
        format!(r#"[{{"at_ms": 1000, "for_ms": 1000, {fault}}}]"#)
    };
    Run {
        nodes,
        faults,
        ..Run::new(&[&python("faults.py")[..], &[function.into()]].concat())
    }
}

#[track_caller]
fn assert_prints(mut run: Run, expected: &str) {
    assert_eq!(run.output(), expected);

    run.has_runtime_per_host = true;
    assert_eq!(run.output(), expected, "with a runtime per host");
}

#[test]
fn loopback_is_private_and_only_simulated_hosts_are_reachable() {
    let expected = "ECONNREFUSED\nECONNREFUSED\nENETUNREACH\nunknown host\n10.0.0.1 ('10.0.0.2', 80)\n";
    assert_prints(run("addresses", 2, ""), expected);
}

#[test]
fn partition_and_pause_delay_a_reply() {
    assert_prints(run("echo", 2, ""), "b'hello' at once None\n");
    assert_prints(
        run("echo", 2, r#""fault": "partition", "groups": [["n1"], ["n2"]]"#),
        "b'hello' late None\n",
    );
    assert_prints(
        run("echo", 2, r#""fault": "pause", "target": "n2""#),
        "b'hello' late None\n",
    );
}

#[test]
fn crash_closes_connections_and_ports() {
    assert_prints(
        run("echo", 2, r#""fault": "crash", "target": "n2""#),
        "b'' at once ECONNREFUSED\n",
    );
}

#[test]
fn clock_offset_moves_only_the_wall_clock() {
    assert_prints(
        run("clocks", 1, r#""fault": "clock", "target": "n1", "offset_ms": 60000"#),
        "60\n0\n",
    );
    assert_prints(
        run("clocks", 1, r#""fault": "clock", "target": "n1", "offset_ms": -60000"#),
        "-60\n0\n",
    );
}

#[test]
fn absolute_wait_follows_a_step_of_the_wall_clock() {
    assert_prints(
        run(
            "absolute_waits",
            1,
            r#""fault": "clock", "target": "n1", "offset_ms": 60000"#,
        ),
        "1 ECANCELED\n",
    );
}

#[test]
fn only_a_reboot_restarts_the_monotonic_clock_and_clears_memory() {
    assert_prints(
        run("uptime", 1, r#""fault": "crash", "target": "n1""#),
        "True True True True\n",
    );
    assert_prints(
        run("uptime", 1, r#""fault": "power_loss", "target": "n1""#),
        "False False False False\n",
    );
}

#[test]
fn reset_ends_connections_but_not_the_listener() {
    let mut run = run("reset", 2, r#""fault": "reset", "target": "n2""#);
    run.faults = run.faults.replace(r#""for_ms": 1000"#, r#""for_ms": 1"#);
    assert_prints(run, "ECONNRESET None\n");
}

#[test]
fn corrupt_file_damages_the_selected_file() {
    let fault = r#""fault": "corrupt_file", "target": "n1", "file": "snap""#;
    assert_prints(run("damage", 1, fault), "(0, True) (1, True)\n");
    assert_prints(
        run("damage", 1, &format!(r#"{fault}, "truncate": true"#)),
        "(0, True) (0, False)\n",
    );
}

#[test]
fn clock_drift_moves_both_clocks() {
    let mut run = run("clocks", 1, r#""fault": "clock", "target": "n1", "drift_ppm": -500000"#);
    // The lines are due at 1.5 s and 4 s on the program's clock, which loses half a second.
    run.on_line = |host, _| assert!([20, 45].contains(&(host.now().as_millis() / 100)));
    assert_prints(run, "0\n0\n");
}

#[test]
fn crash_keeps_all_writes() {
    for has_simulated_disk in [false, true] {
        let run = Run {
            has_simulated_disk,
            ..run("durability", 1, r#""fault": "crash", "target": "n1""#)
        };
        assert_prints(run, "config=new dsync=new fsync=new mmap=new msync=new write=new\n");
    }
}

#[test]
fn power_loss_keeps_only_synced_writes() {
    let run = run("durability", 1, r#""fault": "power_loss", "target": "n1""#);
    assert_prints(run, "config=new dsync=new fsync=new mmap=old msync=new write=old\n");
}

#[test]
fn posix_does_not_keep_the_name_of_a_synced_file() {
    let run = run("new_file", 1, r#""fault": "power_loss", "target": "n1""#);
    assert_prints(run.clone(), "True\n");
    assert_prints(
        Run {
            crash_model: CrashModel::Posix,
            ..run
        },
        "False\n",
    );
}

#[test]
fn wipe_leaves_only_the_files_of_the_command() {
    assert_prints(run("durability", 1, r#""fault": "wipe", "target": "n1""#), "config=\n");
}

#[test]
fn power_loss_at_an_operation_stops_the_program_there() {
    // The tenth byte is the first during the fault, and each byte takes a write and a sync.
    for (operation, size) in [(1, 9), (2, 9), (3, 10)] {
        let synced: String = (1..=size).map(|size| format!("synced {size}\n")).collect();
        let fault = format!(r#""fault": "power_loss", "target": "n1", "at_operation": {operation}"#);
        assert_prints(run("log", 1, &fault), &format!("start 0\n{synced}start {size}\n"));
    }
}

#[test]
fn disk_faults_delay_or_fail_a_sync() {
    let slow_disk = r#""fault": "slow_disk", "target": "n1", "extra_ms": 500"#;
    assert_prints(run("sync", 1, slow_disk), "9999 0.5\n9999 0.0\n");
    assert_prints(run("synchronous_write", 1, slow_disk), "1 0.5\n");
    assert_prints(
        run("sync", 1, r#""fault": "disk_errors", "target": "n1""#),
        "EIO 0.0\n9999 0.0\n",
    );
    assert_prints(
        run("sync", 1, r#""fault": "full_disk", "target": "n1""#),
        "ENOSPC 0.0\n9999 0.0\n",
    );
}

/// Returns the output for one way of syncing under `fault`, which a power loss follows.
fn overlapping_sync(way: &str, fault: &str, crash_model: CrashModel) -> String {
    let mut run = run(
        &format!("overlapping_sync {way}"),
        1,
        &format!(r#"{fault}, "target": "n1""#),
    );
    run.faults = run.faults.replace(
        ']',
        r#", {"at_ms": 2100, "for_ms": 1, "fault": "power_loss", "target": "n1"}]"#,
    );
    Run { crash_model, ..run }.output()
}

#[test]
fn every_way_of_syncing_covers_only_earlier_changes_and_is_subject_to_faults() {
    // The program prints the result of its sync, the seconds that it took, and what survived a later power loss.
    // `a` is the change that preceded the sync.
    const SLOW_BUT_DURABLE: &str = "ok 0.5\na\n";
    const SILENTLY_LOST: &str = "ok 0.0\nnone\n";
    const FAILED: &str = "EIO 0.0\nnone\n";

    let slow_disk = r#""fault": "slow_disk", "extra_ms": 500"#;
    for way in ["fsync", "fdatasync", "directory", "msync", "dsync", "sync", "syncfs"] {
        let output = |fault| overlapping_sync(way, fault, CrashModel::Ext4);
        assert_eq!(output(slow_disk), SLOW_BUT_DURABLE, "{way}");
        assert_eq!(output(r#""fault": "lost_sync""#), SILENTLY_LOST, "{way}");

        // sync(2) cannot report an error.
        let failure = if way == "sync" { SILENTLY_LOST } else { FAILED };
        assert_eq!(output(r#""fault": "disk_errors""#), failure, "{way}");
    }

    assert_eq!(
        overlapping_sync("directory", slow_disk, CrashModel::Posix),
        SLOW_BUT_DURABLE
    );
}
