//! The museum: what a label must say, and the exhibits on the releases of this crate, where they are green.

use schism::run::{Options, System, run};
use schism::scenario::Scenario;
use schism_experiments::museum::{Cure, Exhibit, exhibits};

/// The checks that fail when an exhibit is replayed as this system.
fn failed(exhibit: &Exhibit, system: &str) -> Vec<String> {
    let system = system.parse().unwrap();
    run(&exhibit.scenario, system, exhibit.recorded().seed, &Options::default()).unwrap().outcome.failed_checks()
}

#[test]
fn exhibits_are_green_here_unless_the_newest_release_has_the_bug() {
    schism_experiments::systems::register();
    for exhibit in exhibits() {
        let recorded = exhibit.recorded();
        match &exhibit.label.cure {
            Cure::Release(_) => assert!(failed(&exhibit, &recorded.system).is_empty(), "{}", exhibit.name()),
            Cure::System(cure) => {
                // Others may fail too: a newer version checks more.
                let failed_now = failed(&exhibit, &recorded.system);
                let is_there = recorded.verdict.checks.iter().all(|check| failed_now.contains(check));
                assert!(is_there && !failed_now.is_empty(), "{}: {failed_now:?}", exhibit.name());
                assert!(failed(&exhibit, cure).is_empty(), "{}", exhibit.name());
            }
        }
    }
}

/// An exhibit as a file has it, about a run of the dual primary that loses a write.
fn text() -> String {
    let label = r#"
[exhibit]
engine = "openraft"
bad = "0.9.24"
cure = { release = "0.9.25" }
reports = [{ name = "openraft #1", address = "https://github.com/databendlabs/openraft/issues/1" }]
certificate = "n1 took index 2 for committed."
steps = [{ what = "The leader counts a voter twice.", at = "src/progress/mod.rs:309" }, { what = "It crashes." }]
"#;
    format!("{}{label}", include_str!("../../../sims/regressions/two-sites-cut-dual-primary-1.toml"))
}

#[test]
fn an_exhibit_is_a_recorded_run_with_a_label() {
    let exhibit = Exhibit::parse("e.toml", &text()).unwrap();
    assert_eq!(exhibit.label.cure, Cure::Release("0.9.25".into()));
    assert_eq!(exhibit.label.steps.len(), 2);
    // The label is no part of the run.
    assert_eq!(Scenario::parse("e.toml", &text()).unwrap(), exhibit.scenario);
}

#[test]
fn a_label_that_makes_no_sense_is_refused_with_line_and_cure() {
    let refused = |from: &str, to: &str, problem: &str, help: &str| {
        let changed = text().replacen(from, to, 1);
        assert_ne!(changed, text(), "`{from}` is there");
        let error = Exhibit::parse("e.toml", &changed).unwrap_err();
        assert!(error.problem.contains(problem), "{error:?}");
        assert!(error.help.as_ref().unwrap().contains(help), "{error:?}");
        assert!(error.line > 1, "{error:?}");
    };
    refused("\"0.9.24\"", "\"0.9\"", "`0.9` is no release", "0.9.24");
    refused("https://", "http://", "where upstream knows it", "https://");
    refused("mod.rs:309", "mod.rs", "no place in a source", "file and line");
    refused(", at = \"src/progress/mod.rs:309\"", "", "no step names the source", "at fault");
    refused("{ release = \"0.9.25\" }", "{ system = \"dual-primary\" }", "cures nothing", "other than the recorded");
    refused("bad =", "worse =", "unknown field `worse`", "bad");
}

#[test]
fn a_file_without_label_or_run_is_refused() {
    let whole = text();
    let unlabelled = whole.split("\n[exhibit]").next().unwrap();
    assert!(Exhibit::parse("e.toml", unlabelled).unwrap_err().problem.contains("`exhibit` is missing"));
    let unrecorded = format!(
        "{}\n[exhibit]{}",
        include_str!("../../../sims/every-fault.toml"),
        whole.split("[exhibit]").nth(1).unwrap()
    );
    assert!(Exhibit::parse("e.toml", &unrecorded).unwrap_err().problem.contains("recorded run"));
}

#[test]
fn each_exhibit_has_the_name_of_its_file_and_says_what_it_does() {
    let on_disk = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/museum")).unwrap().count();
    assert_eq!(exhibits().len(), on_disk, "each file of museum/ is in the list");
    schism_experiments::systems::register();
    for exhibit in exhibits() {
        let name = exhibit.name();
        if let Cure::System(cure) = &exhibit.label.cure {
            assert!(cure.parse::<System>().is_ok(), "{name}: its cure is a system that there is");
        }
        assert!(exhibit.scenario.story.split_whitespace().count() > 30, "{name} has a story");
        assert!(exhibit.scenario.title.len() < 80, "{name} has a title of one line");
        assert!(exhibit.recorded().system.parse::<System>().is_ok(), "{name} is of a system that there is");
        assert!(!exhibit.label.certificate.is_empty(), "{name} has a certificate");
    }
}
