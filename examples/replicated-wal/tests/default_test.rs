//! Runs schism's default test against the correct store and against each bug.
//!
//! Four bugs need a narrow race, which only 6 to 18 % of the seeds have. The default of 20 seeds would miss the rarest of
//! them about one time in four, so their tests have 100. A test ends at its first failure.

#[path = "../../failing/mod.rs"]
mod failing;

use replicated_wal::{Bug, Store};

#[schism::test]
fn correct_store_passes() -> Store {
    Store::default()
}

/// The check that fails first depends on the seed: a lost write may, for example, also make a node panic.
#[test]
fn each_bug_is_found() {
    for test in [
        "never_syncs",
        "acknowledges_before_sync",
        "forgets_vote",
        "reads_locally",
        "compares_log_length_only",
        "counts_stale_votes",
    ] {
        failing::failure(test);
    }

    for (test, evidence) in [
        ("rejects_torn_tail", "corrupt"),
        ("deduplicates_on_arrival_only", "took effect twice, which explains"),
    ] {
        let report = failing::failure(test);
        let words: Vec<&str> = report.split_whitespace().collect();
        assert!(words.join(" ").contains(evidence), "{report}");
    }
}

#[schism::test]
#[ignore = "fails by design"]
fn never_syncs() -> Store {
    Store::with_bug(Bug::NeverSyncs)
}

#[schism::test]
#[ignore = "fails by design"]
fn acknowledges_before_sync() -> Store {
    Store::with_bug(Bug::AcknowledgesBeforeSync)
}

#[schism::test(seeds = 100)]
#[ignore = "fails by design"]
fn forgets_vote() -> Store {
    Store::with_bug(Bug::ForgetsVote)
}

#[schism::test]
#[ignore = "fails by design"]
fn rejects_torn_tail() -> Store {
    Store::with_bug(Bug::RejectsTornTail)
}

#[schism::test]
#[ignore = "fails by design"]
fn reads_locally() -> Store {
    Store::with_bug(Bug::ReadsLocally)
}

#[schism::test(seeds = 100)]
#[ignore = "fails by design"]
fn compares_log_length_only() -> Store {
    Store::with_bug(Bug::ComparesLogLengthOnly)
}

#[schism::test(seeds = 100)]
#[ignore = "fails by design"]
fn counts_stale_votes() -> Store {
    Store::with_bug(Bug::CountsStaleVotes)
}

#[schism::test(seeds = 100)]
#[ignore = "fails by design"]
fn deduplicates_on_arrival_only() -> Store {
    Store::with_bug(Bug::DeduplicatesOnArrivalOnly)
}
