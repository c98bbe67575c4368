//! Checks that the bugs of the openraft release pinned in this crate's lock file reproduce.

use schism::run::{Options, run};
use schism_experiments::upstream::{Reproduction, exhibits};

/// Returns the version of a crate in this crate's lock file.
fn locked_version(engine: &str) -> &'static str {
    let package = format!("name = \"{engine}\"\nversion = \"");
    let (_, rest) = include_str!("../Cargo.lock").split_once(&package).expect("the lock file has the crate");
    rest.split('"').next().expect("the version is terminated by a quote")
}

#[test]
fn reproductions_fail_on_the_last_release_with_the_bug() {
    schism_experiments::systems::register();
    let is_for_locked_release = |exhibit: &Reproduction| exhibit.label.engine == "openraft" && exhibit.label.affected == locked_version("openraft");
    let applicable: Vec<Reproduction> = exhibits().into_iter().filter(is_for_locked_release).collect();
    assert!(applicable.len() >= 2, "expected reproductions for the release in the lock file");
    for exhibit in applicable {
        let recorded = exhibit.recorded();
        let system = recorded.system.parse().expect("the recorded system exists");
        let outcome = run(&exhibit.scenario, system, recorded.seed, &Options::default()).expect("the run failed").outcome;
        assert_eq!(outcome.failed_checks(), recorded.verdict.checks, "{}", exhibit.name());
        let has_certificate =
            outcome.violations.iter().has_failed(|violation| violation.certificate.sentence == exhibit.label.certificate.trim());
        assert!(has_certificate, "{}: the recorded certificate differs from this run's", exhibit.name());
    }
}
