//! Tests that a stale leader must not restart the election timer, however a program implements that timer.

use crate::course::{example_course, grade_records};
use serde_json::Value;
use std::path::Path;
use tempfile::TempDir;

const RULE: &str = "not for a leader of an earlier term";

/// The first leader is isolated, and the others elect a new one. That one restarts just before the first returns.
const RESTART_SCENARIO: &str = r#"
version = 1
name = "restart"
title = "A deposed leader reaches a node that has restarted"
requires_raft_state = true
sites = [{ name = "local", nodes = 3, clients = 2 }]
latency = { local_ms = 5 }
workload = { operations = 40, start_ms = 700 }
timing = { duration_ms = 6000, heartbeat_ms = 100, election_min_ms = 300, election_max_ms = 600 }
faults = [
  { fault = "isolate", target = "@leader", at_ms = 1500, for_ms = 2000 },
  { fault = "crash", target = "@leader", at_ms = 3450, for_ms = 20 },
]
"#;

const RESTART_COURSE: &str = r#"
version = 1
title = "Restarts"

[[steps]]
name = "elections"
title = "Elections"
service = "leader"
build = "Elect a leader."

[[steps.trials]]
name = "late-votes"
scenario = "restart.toml"
faults = "A deposed leader reaches a node that has restarted."
points = 1
practice = "0..2"
held_out = 0
"#;

/// Grades the trial `late-votes` of `course` for `timer_designs.mjs` with these arguments.
fn grade(course: &Path, arguments: &str) -> Value {
    let dir = TempDir::new().unwrap();
    let library = example_course().join("../nodes/javascript/node.mjs");
    std::fs::copy(library, dir.path().join("node.mjs")).unwrap();
    std::fs::write(dir.path().join("main.mjs"), include_str!("timer_designs.mjs")).unwrap();
    let manifest = format!("node = \"node main.mjs {arguments}\"\n");
    std::fs::write(dir.path().join("nodes.toml"), manifest).unwrap();

    let selection = ["--step", "elections", "--trial", "late-votes", "--jobs", "1"];
    grade_records(course, dir.path(), &selection).trials.remove(0)
}

#[track_caller]
fn assert_only_bug_fails(course: &Path, design: &str, bug: &str) {
    let correct = grade(course, design);
    assert_eq!(correct["state"], "passed", "{design}: {correct}");

    let incorrect = grade(course, &format!("{design} {bug}"));
    assert_eq!(incorrect["reason"], "election_safety", "{design}: {incorrect}");
    assert!(incorrect["rule"].to_string().contains(RULE), "{design}: {incorrect}");
}

#[test]
fn names_of_timers_and_messages_do_not_matter() {
    for design in ["name-per-node", "numbered-names", "name-per-node other-names"] {
        assert_only_bug_fails(&example_course(), design, "bug");
    }
}

#[test]
fn periodic_timers_are_judged_by_their_effect() {
    for design in ["tick-and-deadline", "tick-and-counter", "period-and-flag"] {
        assert_only_bug_fails(&example_course(), design, "bug");
    }
}

#[test]
fn stale_message_may_set_a_timer_that_delays_no_election() {
    for design in ["remainder", "second-timer"] {
        assert_only_bug_fails(&example_course(), design, "bug");
    }
}

#[test]
fn timeout_need_not_start_the_campaign_itself() {
    for design in ["message-to-self", "name-per-node pre-vote", "tick-and-counter pre-vote"] {
        assert_only_bug_fails(&example_course(), design, "bug");
    }
}

#[test]
fn bug_is_found_in_a_process_that_has_never_campaigned() {
    let course = TempDir::new().unwrap();
    std::fs::write(course.path().join("course.toml"), RESTART_COURSE).unwrap();
    std::fs::write(course.path().join("restart.toml"), RESTART_SCENARIO).unwrap();

    assert_only_bug_fails(course.path(), "name-per-node", "bug-at-first");
    assert_only_bug_fails(course.path(), "tick-and-deadline", "bug-on-restart");
}
