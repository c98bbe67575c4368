//! Checks that the known bugs can be reproduced on the openraft release that this crate's lock file pins.

use schism::run::{RunOptions, run};
use schism_engines::upstream::{BugReproduction, reproductions};

/// Returns the version of a crate in this crate's lock file.
fn locked_version(engine: &str) -> &'static str {
    let package = format!("name = \"{engine}\"\nversion = \"");
    let (_, rest) = include_str!("../Cargo.lock").split_once(&package).expect("the lock file has the crate");
    rest.split('"').next().expect("the version is terminated by a quote")
}

#[test]
fn reproductions_fail_on_the_last_release_with_the_bug() {
    schism_engines::systems::register_systems();
    let is_for_locked_release = |reproduction: &BugReproduction| {
        reproduction.bug.engine == "openraft" && reproduction.bug.affected == locked_version("openraft")
    };
    let applicable: Vec<BugReproduction> = reproductions().into_iter().filter(is_for_locked_release).collect();
    assert!(applicable.len() >= 2, "expected reproductions for the release in the lock file");
    for reproduction in applicable {
        let recorded = reproduction.recording();
        let system = recorded.system.parse().expect("the recorded system exists");
        let outcome =
            run(&reproduction.scenario, system, recorded.seed, &RunOptions::default()).expect("the run failed").outcome;
        assert_eq!(outcome.failed_checks(), recorded.verdict.checks, "{}", reproduction.name());
        let has_certificate = outcome
            .violations
            .iter()
            .any(|violation| violation.certificate.explanation == reproduction.bug.certificate.trim());
        assert!(has_certificate, "{}: the recorded certificate differs from this run's", reproduction.name());
    }
}
