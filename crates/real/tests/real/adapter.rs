//! The adapter protocol from end to end, with the store and adapter of `fake_store.py`.

use super::{command, said};
use serde_json::Value;
use std::process::Output;

const SCENARIO: &str = r#"
version = 1
name = "calm"
title = "One server without faults"
sites = [{ name = "here", nodes = 1, clients = 3 }]
timing = { duration_ms = 3000, attempt_timeout_ms = 500 }
workload = { operations = 120, start_ms = 100, keys = 2, get = 4, put = 3, delete = 1, cas = 2 }
"#;

const SUBJECT: &str = r#"
version = 1
name = "fake"
title = "A store in memory"
install = "install python3"
alone = true
process = [{ command = ["python3", "FOLDER/fake_store.py", "server", "BUG"] }]

[protocol]
speaks = "adapter"
command = ["python3", "fake_store.py"]
install = "pip install fake-client==1.0"
settings = { bug = "BUG" }
"#;

/// Runs the fake store with a bug, from outside the subject's directory. `prelude` precedes its source.
fn run(bug: &str, prelude: &str) -> Output {
    let folder = tempfile::tempdir().unwrap();
    let store = folder.path().join("store");
    std::fs::create_dir(&store).unwrap();
    let subject = SUBJECT.replace("BUG", bug).replace("FOLDER", store.to_str().unwrap());
    std::fs::write(store.join("fake.toml"), subject).unwrap();
    std::fs::write(store.join("fake_store.py"), format!("{prelude}\n{}", include_str!("fake_store.py"))).unwrap();
    std::fs::write(folder.path().join("calm.toml"), SCENARIO).unwrap();
    command(&folder, "real calm.toml --subject store/fake.toml --seed 1 --format json").output().unwrap()
}

fn outcome(bug: &str) -> Value {
    let ran = run(bug, "");
    serde_json::from_slice(&ran.stdout).unwrap_or_else(|error| panic!("{error}: {}", said(&ran)))
}

#[test]
#[ignore = "needs python3, user namespaces and /dev/net/tun"]
fn a_correct_store_passes_and_one_that_loses_writes_fails() {
    assert_eq!(outcome("none")["verdict"], "pass");
    let broken = outcome("loses-writes");
    assert!(broken["verdict"] == "violation" && broken["lost_acked_writes"] != 0, "{broken}");
}

#[test]
#[ignore = "needs python3, user namespaces and /dev/net/tun"]
fn late_responses_are_unknown_outcomes_and_no_violation() {
    let late = outcome("answers-late");
    assert_eq!(late["verdict"], "pass", "{late}");
    assert!(late["unknown"].as_u64().unwrap() > 0, "{late}");
}

#[test]
#[ignore = "needs python3, user namespaces and /dev/net/tun"]
fn a_failed_adapter_ends_the_run_without_a_verdict() {
    let cases = [
        ("exits", "", "ValueError: a bug in the adapter"),
        ("hangs", "", "did not answer \"ping\""),
        ("prints-garbage", "", "printed `garbage`"),
        ("returns-text", "", "without a valid `value`"),
        ("none", "import fake_client", "'fake_client' Install what it needs with: pip install fake-client==1.0"),
    ];
    for (bug, prelude, message) in cases {
        let ran = run(bug, prelude);
        assert!(ran.status.code() == Some(70) && said(&ran).contains(message), "{bug}: {}", said(&ran));
        assert!(!String::from_utf8_lossy(&ran.stdout).contains("verdict"), "{bug}");
    }
}
