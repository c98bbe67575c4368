//! Tests for the upstream bug reproductions: metadata validation, and replay on the engine versions in this build.

use schism::run::{RunOptions, System, run};
use schism::scenario::Scenario;
use schism_engines::upstream::{BugReproduction, UpstreamFix, reproductions};

/// Returns the checks that fail when `reproduction` is replayed with `system`.
fn failed_checks(reproduction: &BugReproduction, system: &str) -> Vec<String> {
    let system = system.parse().unwrap();
    run(&reproduction.scenario, system, reproduction.recording().seed, &RunOptions::default())
        .unwrap()
        .outcome
        .failed_checks()
}

#[test]
fn reproductions_pass_unless_current_release_is_affected() {
    schism_engines::systems::register_systems();
    for reproduction in reproductions() {
        let recorded = reproduction.recording();
        match &reproduction.bug.fix {
            UpstreamFix::Release(_) => {
                assert!(failed_checks(&reproduction, &recorded.system).is_empty(), "{}", reproduction.name())
            }
            UpstreamFix::System(fix) => {
                // Additional checks may fail, because newer versions of schism check more.
                let failed_now = failed_checks(&reproduction, &recorded.system);
                let reproduces = recorded.verdict.checks.iter().all(|check| failed_now.contains(check));
                assert!(reproduces && !failed_now.is_empty(), "{}: {failed_now:?}", reproduction.name());
                assert!(failed_checks(&reproduction, fix).is_empty(), "{}", reproduction.name());
            }
        }
    }
}

/// Returns a reproduction file based on a dual-primary run that loses a write.
fn reproduction_text() -> String {
    let metadata = r#"
[upstream]
engine = "openraft"
affected = "0.9.24"
fix = { release = "0.9.25" }
reports = [{ name = "openraft #1", url = "https://github.com/databendlabs/openraft/issues/1" }]
certificate = "n1 treated index 2 as committed."
steps = [{ description = "The leader counts a voter twice.", source = "src/progress/mod.rs:309" }, { description = "It crashes." }]
"#;
    format!("{}{metadata}", include_str!("../../../sims/regressions/two-sites-cut-dual-primary-1.toml"))
}

#[test]
fn reproduction_is_a_recording_with_metadata() {
    let reproduction = BugReproduction::parse("e.toml", &reproduction_text()).unwrap();
    assert_eq!(reproduction.bug.fix, UpstreamFix::Release("0.9.25".into()));
    assert_eq!(reproduction.bug.steps.len(), 2);
    // The metadata does not affect the scenario.
    assert_eq!(Scenario::parse("e.toml", &reproduction_text()).unwrap(), reproduction.scenario);
}

#[test]
fn invalid_metadata_is_rejected_with_line_and_help() {
    let assert_rejected = |from: &str, to: &str, problem: &str, help: &str| {
        let changed = reproduction_text().replacen(from, to, 1);
        assert_ne!(changed, reproduction_text(), "the text should contain `{from}`");
        let error = BugReproduction::parse("e.toml", &changed).unwrap_err();
        assert!(error.problem.contains(problem), "{error:?}");
        assert!(error.help.as_ref().unwrap().contains(help), "{error:?}");
        assert!(error.line > 1, "{error:?}");
    };
    assert_rejected("\"0.9.24\"", "\"0.9\"", "`0.9` is not a valid version", "0.9.24");
    assert_rejected("https://", "http://", "invalid upstream reports", "https://");
    assert_rejected("mod.rs:309", "mod.rs", "not a source location", "FILE:LINE");
    assert_rejected(", source = \"src/progress/mod.rs:309\"", "", "no step has a source location", "responsible");
    assert_rejected(
        "{ release = \"0.9.25\" }",
        "{ system = \"dual-primary\" }",
        "cannot be both",
        "other than the recorded",
    );
    assert_rejected("affected =", "worse =", "unknown field `worse`", "affected");
}

#[test]
fn file_without_metadata_or_recording_is_rejected() {
    let complete = reproduction_text();
    let without_metadata = complete.split("\n[upstream]").next().unwrap();
    assert!(
        BugReproduction::parse("e.toml", without_metadata).unwrap_err().problem.contains("missing table `upstream`")
    );
    let unrecorded = format!(
        "{}\n[upstream]{}",
        include_str!("../../../sims/every-fault.toml"),
        complete.split("[upstream]").nth(1).unwrap()
    );
    assert!(BugReproduction::parse("e.toml", &unrecorded).unwrap_err().problem.contains("recorded run"));
}

#[test]
fn every_reproduction_is_listed_and_documented() {
    let on_disk = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/upstream")).unwrap().count();
    assert_eq!(reproductions().len(), on_disk, "every reproduction file should be listed");
    schism_engines::systems::register_systems();
    for reproduction in reproductions() {
        let name = reproduction.name();
        if let UpstreamFix::System(fix) = &reproduction.bug.fix {
            assert!(fix.parse::<System>().is_ok(), "{name}: the fix must be a known system");
        }
        assert!(reproduction.scenario.description.split_whitespace().count() > 30, "{name} must have a description");
        assert!(reproduction.scenario.title.len() < 80, "{name} must have a one-line title");
        assert!(reproduction.recording().system.parse::<System>().is_ok(), "{name} must use a known system");
        assert!(!reproduction.bug.certificate.is_empty(), "{name} must have a certificate");
    }
}
