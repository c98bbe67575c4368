//! `schism replay` of several files: a line for each.

use super::exit::{Exit, Failure};
use super::recordings::{self, recorded, trace_beside};
use super::terminal::Terminal;
use super::{load, recorded_system};
use crate::report::replay::{ReplayEntry, ReplayResult, ReplayTotals, headline};
use schism::run::{Options, Run, run};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

/// Replays files and what is in folders. What has diverged is written anew if that is asked for.
///
/// The exit code is 0 if all end as recorded, 1 if any ends in another way, 65 if any cannot be read.
pub(crate) fn replay(
    paths: &[PathBuf],
    options: &Options,
    refresh: bool,
    terminal: &mut Terminal,
) -> Result<Exit, Failure> {
    let mut totals = ReplayTotals::default();
    for path in paths {
        for file in files(path)? {
            // A recorded run may be one that panicked, or does now: that must not hide the others.
            let replayed = catch_unwind(AssertUnwindSafe(|| attempt(&file, options)));
            let panicked = |_| Err(Failure::Harness("it panics now; the message is above".into()));
            let entry = match replayed.unwrap_or_else(panicked) {
                Ok((entry, run)) if refresh && entry.result == ReplayResult::Diverged => {
                    recordings::write(&run, &file)?;
                    ReplayEntry { refreshed: true, ..entry }
                }
                Ok((entry, _)) => entry,
                Err(failure) => {
                    let (file, why) = (file.display().to_string(), Some(failure.into_text()));
                    ReplayEntry { file, why, result: ReplayResult::Unreadable, ..ReplayEntry::default() }
                }
            };
            totals.add(&entry);
            terminal.report(&entry)?;
        }
    }
    terminal.report(&totals)?;
    Ok(match (totals.changed, totals.unreadable) {
        (1.., _) => Exit::Violation,
        (_, 1..) => Exit::Input,
        _ => Exit::Expected,
    })
}

/// A file, or those of a folder, in the order of their names. A folder without any is no folder of recorded runs.
fn files(path: &Path) -> Result<Vec<PathBuf>, Failure> {
    if path.is_file() {
        return Ok(vec![path.to_path_buf()]);
    }
    let refused = |why: &dyn std::fmt::Display| {
        let path = path.display();
        Failure::input(format!("{path}: {why}; name a folder of recorded runs, such as `run --save` writes"))
    };
    let entries = std::fs::read_dir(path).map_err(|error| refused(&error))?;
    let mut files: Vec<PathBuf> = entries.map(|entry| Ok(entry?.path())).collect::<Result<_, std::io::Error>>()?;
    files.retain(|path| path.extension().is_some_and(|extension| extension == "toml"));
    files.sort();
    if files.is_empty() { Err(refused(&"no recorded run is in it")) } else { Ok(files) }
}

fn attempt(file: &Path, options: &Options) -> Result<(ReplayEntry, Run), Failure> {
    let name = file.display().to_string();
    let scenario = load(&name)?;
    let explicit = recorded(&scenario, "it")?;
    let now = run(&scenario, recorded_system(&explicit.system)?, explicit.seed, options)?;
    // An error in a trace, which only serves to explain, must not hide the verdict.
    let (trace, error) = match trace_beside(file) {
        Ok(trace) => (trace, None),
        Err(failure) => (None, Some(failure.into_text())),
    };
    let mut entry = ReplayEntry::new(&name, &explicit.verdict, &now, trace);
    let (was, is) = (headline(&explicit.verdict), headline(&now.recording().explicit.expect("it is recorded").verdict));
    entry.why = match entry.result {
        ReplayResult::Identical => return Ok((entry, now)),
        ReplayResult::Diverged => Some(format!("{was} as recorded, after other events")),
        _ => Some(format!("recorded was {was}, now it is {is}")),
    };
    entry.first_diverging_event = entry.first_diverging_event.or(error);
    Ok((entry, now))
}
