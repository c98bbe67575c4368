//! Tests that every recording in `sims/regressions/` still ends with its recorded verdict.

use schism::run::{RunOptions, run};
use schism::scenario::load;
use std::path::Path;

fn replay(name: &str) -> Result<(), String> {
    let scenario = load(name).map_err(|error| error.to_plain_text())?;
    let explicit = scenario.explicit.as_ref().ok_or_else(|| format!("{name} is not in explicit form"))?;
    let system = explicit.system.parse().map_err(|error| format!("{name}: {error}"))?;
    let outcome =
        run(&scenario, system, explicit.seed, &RunOptions::default()).map_err(|error| error.to_string())?.outcome;
    let actual = (outcome.verdict.name(), outcome.failed_checks());
    let recorded = (explicit.verdict.verdict.as_str(), explicit.verdict.checks.clone());
    if actual == recorded {
        return Ok(());
    }
    Err(format!("{name}: expected {recorded:?}, found {actual:?}; run `schism replay {name}` to see where it diverges"))
}

#[test]
fn recordings_end_with_recorded_verdict() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("sims/regressions");
    let mut files: Vec<_> = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.retain(|path| path.extension().is_some_and(|extension| extension == "toml"));
    files.sort();
    assert!(!files.is_empty(), "expected at least one recording");
    let changed: Vec<String> = files.iter().filter_map(|file| replay(&file.display().to_string()).err()).collect();
    assert!(changed.is_empty(), "{}", changed.join("\n"));
}
