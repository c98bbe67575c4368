//! End-to-end tests of the adapter protocol, using the store and adapter in `fake_store.py`.

use super::{command, stderr_text};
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

const SYSTEM_FILE: &str = r#"
version = 1
name = "fake"
title = "A store in memory"
install = "install python3"
single_node = true
process = [{ command = ["python3", "STORE_DIR/fake_store.py", "server", "BUG"] }]

[protocol]
kind = "adapter"
command = ["python3", "fake_store.py"]
install = "pip install fake-client==1.0"
settings = { bug = "BUG" }
"#;

/// Runs the fake store with the given bug, from outside the system file's directory. `prelude` is prepended to its
/// source.
fn run(bug: &str, prelude: &str) -> Output {
    let dir = tempfile::tempdir().unwrap();
    let store = dir.path().join("store");
    std::fs::create_dir(&store).unwrap();
    let system = SYSTEM_FILE.replace("BUG", bug).replace("STORE_DIR", store.to_str().unwrap());
    std::fs::write(store.join("fake.toml"), system).unwrap();
    std::fs::write(store.join("fake_store.py"), format!("{prelude}\n{}", include_str!("fake_store.py"))).unwrap();
    std::fs::write(dir.path().join("calm.toml"), SCENARIO).unwrap();
    command(&dir, "real calm.toml --system store/fake.toml --seed 1 --format json").output().unwrap()
}

fn outcome(bug: &str) -> Value {
    let output = run(bug, "");
    serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{error}: {}", stderr_text(&output)))
}

#[test]
#[ignore = "needs python3, user namespaces and /dev/net/tun"]
fn correct_store_passes_and_lossy_store_fails() {
    assert_eq!(outcome("none")["verdict"], "pass");
    let broken = outcome("loses-writes");
    assert!(broken["verdict"] == "violation" && broken["lost_acked_writes"] != 0, "{broken}");
}

#[test]
#[ignore = "needs python3, user namespaces and /dev/net/tun"]
fn late_responses_are_indeterminate_and_not_violations() {
    let late = outcome("responds-late");
    assert_eq!(late["verdict"], "pass", "{late}");
    assert!(late["unknown"].as_u64().unwrap() > 0, "{late}");
}

#[test]
#[ignore = "needs python3, user namespaces and /dev/net/tun"]
fn failed_adapter_ends_the_run_without_a_verdict() {
    let cases = [
        ("exits", "", "ValueError: a bug in the adapter"),
        ("hangs", "", "did not respond to \"ping\""),
        ("prints-garbage", "", "printed `garbage`"),
        ("returns-text", "", "without a valid `value`"),
        ("none", "import fake_client", "'fake_client' Install its dependencies with: pip install fake-client==1.0"),
    ];
    for (bug, prelude, message) in cases {
        let output = run(bug, prelude);
        assert!(
            output.status.code() == Some(70) && stderr_text(&output).contains(message),
            "{bug}: {}",
            stderr_text(&output)
        );
        assert!(!String::from_utf8_lossy(&output.stdout).contains("verdict"), "{bug}");
    }
}
