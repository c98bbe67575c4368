//! The ends of a server and of its children that fail a run, and those that do not.

use crate::minimal_store::{RUN, project};
use crate::{assert_prints, edit, exit};

#[test]
fn uncaught_error_of_a_child_fails_the_run_unless_it_tests_for_a_module() {
    let node = |error: &str| format!(r"{error}\n    at main (main.js:1:1)\n\nNode.js v26.0.0\n");
    let rust = r"thread 'main' (7) panicked at src/main.rs:1:1:\nno log\n".to_owned();

    for (report, code, expected) in [
        (rust, exit::VIOLATION, "no log"),
        (node("TypeError: no log"), exit::VIOLATION, "TypeError: no log"),
        (node("Error: Cannot find module 'fast-log'"), exit::OK, "pass"),
    ] {
        let dir = project();
        let child = format!("if os.fork() == 0:\n    os.write(2, b\"{report}\")\n    os._exit(1)\nmutex = ");
        edit(&dir, "store.py", "mutex = ", &child);
        // A failure at the first start would leave the run without a verdict.
        edit(&dir, "store.py", "if os.fork()", "if values and os.fork()");
        assert_prints(&dir, RUN, code, expected);
    }
}

#[test]
fn disk_error_excuses_an_abort_but_not_an_invalid_memory_access() {
    for (signal, code, expected) in [(6, exit::OK, "pass"), (11, exit::VIOLATION, "SIGSEGV")] {
        let dir = project();
        let stop = format!(
            "try:\n            os.fsync(log.fileno())\n        except OSError:\n            os.kill(os.getpid(), {signal})"
        );
        edit(&dir, "store.py", "os.fsync(log.fileno())", &stop);
        // The store's disk operations alternate between a write and a sync.
        edit(
            &dir,
            "outage.toml",
            r#""power_loss""#,
            r#""disk_errors", at_operation = 2"#,
        );
        edit(
            &dir,
            "outage.toml",
            "at_ms = 1500, for_ms = 200",
            "at_ms = 500, for_ms = 1000",
        );
        assert_prints(&dir, RUN, code, expected);
    }
}
