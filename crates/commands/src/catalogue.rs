//! The subcommands and systems that other crates add to `schism`.
//!
//! With these lists, the [launcher](super::launcher) prints help, lists the systems and reports misspelled names without
//! compiling those crates. They are in the order of `crates/cli/src/main.rs`, and `crates/search/tests/launcher.rs`
//! checks that the two executables agree.

use schism_core::scenario::stores::SYSTEM_FILES;

/// The name and description of each subcommand. Internal subcommands have no description.
pub(crate) const SUBCOMMANDS: &[(&str, Option<&str>)] = &[
    ("check", Some("Check histories from any system for linearizability, and explain violations")),
    ("export", Some("Convert a history to a format that other checkers read")),
    ("table", Some("Compare systems across the scenarios listed in a table file")),
    ("bugs", Some("List the injected bugs, or measure how many seeds are needed to detect each")),
    ("lesson", Some("Run a lesson or a case study")),
    ("playground", Some("Serve the interactive playground on localhost")),
    ("course", Some("Show the course on writing distributed nodes, or grade submissions")),
    ("course-grader", None),
    ("real", Some("Run a scenario against real processes, such as third-party stores, in real time")),
    ("real-supervisor", None),
    ("mount", Some("Run commands on a simulated disk, with a power loss between them")),
];

const ENGINES: &str = "raft-rs raft-rs-fixed-timeout raft-paper raft-paper-figure-8 omnipaxos";

const INJECTED_BUGS: &str = "\
    acknowledged-before-backup acknowledged-before-commit acknowledged-before-sync acknowledged-by-index \
    appended-members-forgotten applied-from-commit applied-index-first batch-compares-before blank-start \
    cas-outside-log cas-under-leaders-lock closed-segment-not-synced commit-past-match early-takeover \
    failed-install-taken failed-retry-succeeds flush-timeout-ignored grant-forgotten header-before-rows \
    history-compared-by-length install-clears-first install-not-synced last-writer-wins late-duplicate-applied \
    lease-by-wall-clock lease-from-answer lease-read log-cache-kept membership-not-saved old-members-dropped \
    old-snapshot-restored old-writes-over-snapshot older-snapshot-kept own-grant-given-away purge-past-snapshot \
    quorum-off-by-one raft-amnesia read-before-noop read-not-awaited \
    read-without-read-index refused-after-append released-by-anyone renewed-from-answer reply-to-wrong-request \
    retry-answered-early retry-applied-again sessions-capped sessions-expire-by-clock sessions-lost-at-restart \
    snapshot-behind-its-label snapshot-merged snapshot-of-newest-members snapshot-without-sessions \
    stale-leader-cache sync-error-ignored term-from-log truncated-frame-accepted truncation-lost unconfirmed-shown \
    unknown-cas-acknowledged value-cache-kept vote-compares-length vote-ignores-log vote-not-synced \
    vote-rewritten-in-place vote-timeout-ignored whole-log-committed written-behind-torn \
    raft-rs-acknowledged-before-sync raft-rs-amnesia raft-rs-blank-start \
    raft-rs-read-without-read-index raft-rs-refused-after-append raft-rs-retry-applied-again \
    raft-rs-snapshot-without-sessions raft-rs-sync-error-ignored";

/// Returns the names of the systems.
pub(crate) fn system_names() -> impl Iterator<Item = &'static str> {
    [ENGINES, INJECTED_BUGS]
        .into_iter()
        .flat_map(str::split_whitespace)
        .chain(SYSTEM_FILES.iter().map(|(name, _)| *name))
}

/// Returns `true` if `system` is the name of an injected bug.
pub(crate) fn is_injected_bug(system: &str) -> bool {
    INJECTED_BUGS.split_whitespace().any(|bug| bug == system)
}
