//! The Redis client with a sentinel that is out of date.

use crate::minimal_store::{RUN, project};
use crate::{assert_prints, edit, exit};

/// Makes the store its own sentinel. For a while, it is a replica without data, and still names itself as the primary.
const SENTINEL: &str = r#"
    is_demoted = 1 < time.monotonic() - started < 1.3
    if command == b"SENTINEL" and args[0] == b"MASTER":
        return b"*0\r\n"
    if command == b"SENTINEL":
        return b"*2\r\n+10.0.0.1\r\n+6379\r\n"
    if command == b"ROLE":
        return b"*1\r\n+slave\r\n" if is_demoted and bug != "hides-role" else b"*1\r\n+master\r\n"
    if is_demoted:
        return b"$-1\r\n" if command == b"GET" else b"-READONLY replica\r\n"
    if command == b"GET":"#;

#[test]
fn client_rejects_a_node_that_is_no_longer_the_primary() {
    let dir = project();
    edit(&dir, "store.py", "\n    if command == b\"GET\":", SENTINEL);
    edit(
        &dir,
        "store.py",
        "import sys",
        "import sys, time\nstarted = time.monotonic()",
    );
    edit(&dir, "system.toml", "port = 6379", "port = 6379, sentinel = 6379");
    edit(&dir, "outage.toml", "keys = 6", "keys = 1");
    edit(&dir, "outage.toml", "faults =", "# faults =");

    assert_prints(&dir, RUN, exit::OK, "pass");
    assert_prints(
        &dir,
        &format!("{RUN}:bug=hides-role"),
        exit::VIOLATION,
        "linearizability",
    );
}
