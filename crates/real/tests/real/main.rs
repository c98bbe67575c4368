//! Runs on real processes: short ones. Those that need privileges run with `--include-ignored`.

#![cfg(target_os = "linux")]

mod adapter;

use serde_json::Value;
use std::collections::BTreeMap;
use std::process::{Child, Command, Output, Stdio};
use std::time::Duration;
use tempfile::TempDir;

/// Two data centres, cut for two seconds.
const CUT: &str = r#"
version = 1
name = "cut"
title = "A cut of two seconds"

[[sites]]
name = "east"
nodes = 2
clients = 2

[[sites]]
name = "west"
nodes = 1
clients = 2

[timing]
duration_ms = 4500
heartbeat_ms = 50
election_min_ms = 200
election_max_ms = 400
attempt_timeout_ms = 300
operation_timeout_ms = 900

[workload]
operations = 200
start_ms = 1000
keys = 2

[[faults]]
at_ms = 2000
for_ms = 2000
fault = "partition"
groups = [["east"], ["west"]]
"#;

/// A folder with the scenario above in `cut.toml`.
fn folder() -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("cut.toml"), CUT).unwrap();
    folder
}

/// The command, in a folder.
fn command(folder: &TempDir, arguments: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_schism-real"));
    command.current_dir(folder.path()).args(arguments.split_whitespace());
    command.env_remove("SCHISM_SEED").env_remove("SCHISM_LOG");
    command
}

/// What was said to people, on one line, without the frame that errors are printed in.
fn said(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).replace('\u{2502}', " ").split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
#[ignore = "needs user namespaces and /dev/net/tun"]
fn a_cut_on_a_real_kernel_divides_two_primaries() {
    let folder = folder();
    let arguments = "real cut.toml --subject dual-primary --seed 1 --html page.html --format json";
    let ran = command(&folder, arguments).output().unwrap();
    let outcome: Value = serde_json::from_slice(&ran.stdout).unwrap_or_else(|error| panic!("{error}: {}", said(&ran)));
    assert_eq!((ran.status.code(), outcome["verdict"].as_str()), (Some(1), Some("violation")), "{}", said(&ran));
    let split = outcome["violations"].as_array().unwrap().iter().find(|found| found["check"] == "split_brain");
    assert_eq!(split.unwrap()["certificate"]["operations"].as_array().unwrap().len(), 2);
    assert!(outcome["counters"]["messages_dropped"].as_u64().unwrap() > 0, "the cut swallowed packets");
    let page = std::fs::read_to_string(folder.path().join("page.html")).unwrap();
    assert!(said(&ran).contains("routed: ") && page.contains("dual-primary"));
}

#[test]
fn a_table_needs_a_scenario_with_faults() {
    let folder = folder();
    let calm = CUT.split_once("[[faults]]").unwrap().0;
    std::fs::write(folder.path().join("calm.toml"), calm).unwrap();
    let refused = command(&folder, "real compare calm.toml --subjects raft --seeds 1").output().unwrap();
    assert!(
        refused.status.code() == Some(64) && said(&refused).contains("name one with [[faults]]"),
        "{}",
        said(&refused)
    );
}

#[test]
#[ignore = "needs user namespaces and /dev/net/tun"]
fn a_table_says_what_each_fault_costs() {
    let folder = folder();
    let ran =
        command(&folder, "real compare cut.toml --subjects dual-primary --seeds 1 --format json").output().unwrap();
    let row: Value = serde_json::from_slice(&ran.stdout).unwrap_or_else(|error| panic!("{error}: {}", said(&ran)));
    assert_eq!((&row["kind"], &row["runs"], &row["subject"]), (&"outages".into(), &1.into(), &"dual-primary".into()));
    assert!(row["two_leaders_ms"][0].as_u64().unwrap() > 0, "each site has a primary: {row}");
}

#[test]
#[ignore = "needs user namespaces, /dev/net/tun and /dev/fuse"]
fn a_power_failure_takes_what_a_node_had_only_in_its_kernel() {
    let folder = folder();
    let (before, _) = CUT.split_once("[[faults]]").unwrap();
    let fault = "[[faults]]\nat_ms = 2500\nfor_ms = 500\nfault = \"power_loss\"\ntarget = ";
    let all = format!("{before}{fault}\"east.nodes\"\n{fault}\"west.nodes\"\n");
    std::fs::write(folder.path().join("power.toml"), all).unwrap();
    let run = |subject: &str| {
        let arguments = format!("real power.toml --subject {subject} --seed 1 --format json");
        let ran = command(&folder, &arguments).output().unwrap();
        let lines: Vec<Value> =
            String::from_utf8_lossy(&ran.stdout).lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
        assert_eq!(lines.len(), 2, "{}", said(&ran));
        assert_eq!((&lines[1]["loss"], &lines[1]["power_losses"]), (&"ext4".into(), &3.into()), "{}", lines[1]);
        let lost = lines[0]["lost_acked_writes"].as_u64().unwrap();
        (lines[0]["verdict"].as_str().unwrap().to_owned(), lost > 0)
    };
    assert_eq!(run("raft"), ("pass".to_owned(), false));
    assert_eq!(run("raft-memory"), ("violation".to_owned(), true), "it keeps nothing on its disk");
}

/// Processes by parent, and what distinguishes each from a later one of the same number.
fn processes() -> BTreeMap<u32, (u32, String)> {
    let mut all = BTreeMap::new();
    for entry in std::fs::read_dir("/proc").unwrap().filter_map(Result::ok) {
        let Some(id) = entry.file_name().to_str().and_then(|name| name.parse::<u32>().ok()) else { continue };
        let Ok(text) = std::fs::read_to_string(entry.path().join("stat")) else { continue };
        let fields: Vec<&str> = text.rsplit(')').next().unwrap().split_whitespace().collect();
        // A process that has ended and was not waited for is no process any more.
        if fields[0] != "Z" {
            all.insert(id, (fields[1].parse().unwrap(), fields[19].to_owned()));
        }
    }
    all
}

/// A process and all that it started, with what distinguishes each.
fn family(of: u32) -> Vec<(u32, String)> {
    let all = processes();
    let mut found = vec![of];
    let mut at = 0;
    while at < found.len() {
        let own = found[at];
        found.extend(all.iter().filter(|(_, (parent, _))| *parent == own).map(|(id, _)| *id));
        at += 1;
    }
    found.iter().filter_map(|id| Some((*id, all.get(id)?.1.clone()))).collect()
}

/// Waits until a run's nodes are there.
fn grown(child: &Child) -> Vec<(u32, String)> {
    for _ in 0..600 {
        let family = family(child.id());
        // The command, `unshare`, the conductor and three nodes.
        if family.len() >= 6 {
            return family;
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    panic!("the run did not come up: {:?}", family(child.id()));
}

#[test]
#[ignore = "needs user namespaces and /dev/net/tun"]
fn whichever_process_is_killed_all_others_end() {
    let folder = folder();
    for victim in 0..6 {
        let mut command = command(&folder, "real cut.toml --subject dual-primary");
        let mut child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        let family = grown(&child);
        let id = family[victim].0.to_string();
        assert!(Command::new("kill").args(["-9", &id]).status().unwrap().success());
        let is_left = || {
            let now = processes();
            family.iter().any(|(id, since)| now.get(id).is_some_and(|(_, started)| started == since))
        };
        let ended = (0..400).any(|_| {
            // Waits for the command, so that it is not counted as left.
            let _ = child.try_wait();
            std::thread::sleep(Duration::from_millis(50));
            !is_left()
        });
        assert!(ended, "after the death of process {victim} of {family:?} some are left");
    }
}

/// Asserts that a run of `subject` ends with this exit code and message. `text` is the content of `mine.toml`.
fn assert_refused(subject: &str, text: &str, code: i32, why: &str) {
    let folder = folder();
    std::fs::write(folder.path().join("mine.toml"), text).unwrap();
    let ran = command(&folder, &format!("real cut.toml --subject {subject}")).output().unwrap();
    assert!(ran.status.code() == Some(code) && said(&ran).contains(why), "{}", said(&ran));
}

#[test]
fn a_subject_that_cannot_be_used_is_refused_before_anything_runs() {
    assert_refused("etdc", "", 65, "subjects: etcd, etcd-local-reads, ");
    let typo = "version = 1\nname = \"mine\"\ntitel = \"\"\n";
    assert_refused("mine.toml", typo, 65, "mine.toml: TOML parse error at line 3");
}

#[test]
#[ignore = "needs user namespaces and /dev/net/tun"]
fn a_missing_program_is_reported_with_its_install_line() {
    let subject = "version = 1\nname = \"mine\"\ntitle = \"\"\ninstall = \"make it\"\n\
                   protocol = { speaks = \"redis\", port = 1 }\n[[process]]\ncommand = [\"no-such-program\"]\n";
    assert_refused("mine.toml", subject, 70, "there is no program `no-such-program`, which mine needs: make it");
}
