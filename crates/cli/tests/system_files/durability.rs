//! What survives a power loss, of the files that a server and its set-up write before the scenario.

use crate::minimal_store::{RUN, project};
use crate::{assert_prints, edit, exit};

/// Runs a store that creates the file `id` by `first_start` or by the set-up `step`, and needs it at a restart.
#[track_caller]
fn assert_restart(first_start: &str, step: &str, code: i32) {
    let dir = project();
    let start = format!(
        "if not os.path.exists('log'):\n    {first_start}\nelif open('id').read() != '1':\n    sys.exit('no ID')\nlog = "
    );
    edit(&dir, "store.py", "log = ", &start);
    edit(
        &dir,
        "system.toml",
        "single_node",
        &format!("setup = [{{ {step} }}]\nsingle_node"),
    );

    let expected = if code == exit::OK { "pass" } else { "no ID" };
    assert_prints(&dir, RUN, code, expected);
}

#[test]
fn writes_of_a_step_are_durable() {
    let step = "command = ['sh', '-c', 'printf 1 > new; mv new id']";
    assert_restart("pass", step, exit::OK);
    assert_restart("pass", &format!("{step}, before_start = true"), exit::OK);
}

#[test]
fn step_makes_the_writes_of_a_server_durable_only_by_a_sync() {
    let unsynced = "open('id', 'w').write('1')";
    assert_restart(
        unsynced,
        "command = ['sh', '-c', 'test -s id && echo > other']",
        exit::VIOLATION,
    );
    assert_restart(unsynced, "command = ['sh', '-c', 'test -s id && sync -f .']", exit::OK);
}
