//! `schism replay` of several files: a line for each.

use super::compared::{Compared, Line, Went, recorded, said};
use super::exit::{Exit, Failure};
use super::named::load;
use super::recorded_system;
use super::recordings::{self, trace_beside};
use super::terminal::Terminal;
use schism::report::json;
use schism::run::{Options, Run, run};
use schism_viewer::style::{Tone, WIDTH, count, hang, wrap};
use serde::Serialize;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

/// How many files went in which way.
#[derive(Default, Serialize)]
struct Summary {
    files: u64,
    identical: u64,
    diverged: u64,
    changed: u64,
    unreadable: u64,
    refreshed: u64,
}

/// Replays files and what is in folders. What has diverged is written anew if that is asked for.
///
/// The exit code is 0 if all end as recorded, 1 if any ends in another way, 65 if any cannot be read.
pub fn replay(paths: &[PathBuf], options: &Options, refresh: bool, terminal: &mut Terminal) -> Result<Exit, Failure> {
    let mut summary = Summary::default();
    for path in paths {
        for file in files(path)? {
            let (mut line, run) = judge(&file, options);
            let word = match line.result {
                Went::Identical => "identical",
                Went::Diverged => "diverged",
                Went::Unreadable => "unreadable",
                _ => "changed",
            };
            if refresh
                && line.result == Went::Diverged
                && let Some(run) = run
            {
                recordings::write(&run, &file)?;
                line.refreshed = true;
            }
            summary.count(word, line.refreshed);
            print(word, &line, terminal)?;
        }
    }
    let Summary { files, identical, diverged, changed, unreadable, refreshed } = summary;
    if terminal.json {
        terminal.line(&json::line("replays", summary))?;
    } else {
        let refreshed = if refresh { format!(", {refreshed} refreshed") } else { String::new() };
        let counts = format!("{identical} identical, {diverged} diverged, {changed} changed, {unreadable} unreadable");
        terminal.line(&wrap(&format!("{}: {counts}{refreshed}", count(files, "file")), WIDTH, 2))?;
    }
    Ok(match (changed, unreadable) {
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

/// How a file goes now, and its run if that can be written anew.
fn judge(file: &Path, options: &Options) -> (Line, Option<Run>) {
    let name = file.display().to_string();
    // A recorded run may be one that panicked, or does now: that must not hide the others.
    let judged = catch_unwind(AssertUnwindSafe(|| attempt(file, &name, options)));
    let judged = judged.unwrap_or_else(|_| Err(Failure::Harness("it panics now; the message is above".into())));
    let line = |result, why| Line {
        file: name.clone(),
        result,
        why,
        first_diverging_event: None,
        same_build: None,
        refreshed: false,
    };
    match judged {
        Ok((compared, why, run)) => {
            let Compared { result, first_diverging_event, same_build } = compared;
            let why = (result != Went::Identical).then_some(why);
            (Line { first_diverging_event, same_build, ..line(result, why) }, run)
        }
        Err(failure) => (line(Went::Unreadable, Some(failure.into_text())), None),
    }
}

fn attempt(file: &Path, name: &str, options: &Options) -> Result<(Compared, String, Option<Run>), Failure> {
    let scenario = load(name)?;
    let explicit = recorded(&scenario, "it")?;
    let now = run(&scenario, recorded_system(&explicit.system)?, explicit.seed, options)?;
    // An error in a trace, which only serves to explain, must not hide the verdict.
    let (trace, error) = match trace_beside(file) {
        Ok(trace) => (trace, None),
        Err(failure) => (None, Some(failure.into_text())),
    };
    let mut compared = Compared::of(&explicit.verdict, &now, trace);
    if compared.result != Went::Identical {
        compared.first_diverging_event = compared.first_diverging_event.or(error);
    }
    let (was, is) = (said(&explicit.verdict), said(&now.recording().explicit.expect("it is recorded").verdict));
    let why = if compared.result == Went::Diverged {
        format!("{was} as recorded, after other events")
    } else {
        format!("recorded was {was}, now it is {is}")
    };
    Ok((compared, why, Some(now)))
}

fn print(word: &str, line: &Line, terminal: &mut Terminal) -> Result<(), Failure> {
    if terminal.json {
        return terminal.line(&json::line("replay", line));
    }
    let tone = match word {
        "identical" => Tone::Good,
        "diverged" => Tone::Warn,
        _ => Tone::Bad,
    };
    let refreshed = if line.refreshed { " (refreshed)" } else { "" };
    terminal.line(&format!("{} {}{refreshed}", terminal.style.paint(tone, &format!("{word:<10}")), line.file))?;
    for remark in line.why.iter().chain(&line.first_diverging_event) {
        terminal.line(&hang("           ", remark, 11))?;
    }
    Ok(())
}

impl Summary {
    fn count(&mut self, word: &str, refreshed: bool) {
        self.files += 1;
        self.refreshed += u64::from(refreshed);
        *match word {
            "identical" => &mut self.identical,
            "diverged" => &mut self.diverged,
            "unreadable" => &mut self.unreadable,
            _ => &mut self.changed,
        } += 1;
    }
}
