//! `schism replay`: do recorded runs still go the same way?

use super::compared::{Compared, Line, Went, recorded, said};
use super::determinism::Again;
use super::exit::{Exit, Failure};
use super::named::load;
use super::recordings::{refuse_in_ci, replay_command, trace_beside};
use super::replays;
use super::show::Show;
use super::terminal::Terminal;
use super::{SimArg, Which, options, recorded_system};
use clap::Args;
use schism::report::json;
use schism::rng::seeds::parse_seed;
use schism::run::{Options, Verdict, run};
use std::path::{Path, PathBuf};

/// Arguments of `schism replay`.
#[derive(Args)]
pub struct Replay {
    /// A file that carries a recorded run. Of several files, or a folder of them, each gets a line, and the exit code says
    /// whether all still end as recorded.
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    #[command(flatten)]
    other: Other,
    /// Budget of the search checker, in steps; when it ends the verdict is inconclusive.
    #[arg(long, value_name = "STEPS")]
    check_steps: Option<u64>,
    #[command(flatten)]
    show: Show,
    /// Write today's run over each that has diverged; never over one that ends in another way.
    #[arg(long)]
    refresh: bool,
}

/// What is to differ from the recorded run.
#[derive(Args, Clone, Copy)]
pub struct Other {
    /// Replay the schedule and the script with another system than the recorded one.
    #[command(flatten)]
    pub which: Which,
    /// Replay them with another seed than the recorded one.
    #[arg(long, value_parser = parse_seed)]
    pub seed: Option<u64>,
    /// Replay them on another simulator than the recorded one.
    #[command(flatten)]
    pub sim: SimArg,
}

impl Replay {
    /// Runs what was recorded, and compares.
    pub fn run(&self, terminal: &mut Terminal) -> Result<Exit, Failure> {
        if self.refresh {
            refuse_in_ci("--refresh", "")?;
        }
        let options = options(self.check_steps);
        let is_one = self.files.len() == 1 && !self.files[0].is_dir();
        let Other { which, seed, sim } = self.other;
        let is_plain = self.show == Show::default() && which.system.is_none() && seed.is_none() && sim.sim.is_none();
        match (is_one, is_plain) {
            (true, _) if !self.refresh => {
                replay(&self.files[0].display().to_string(), &self.other, &options, &self.show, terminal)
            }
            (_, true) => replays::replay(&self.files, &options, self.refresh, terminal),
            _ => Err(Failure::Usage(
                "of several runs, or with --refresh, each gets a line: name one file to see or change more".into(),
            )),
        }
    }
}

/// Runs what a file has recorded, shows it, and says whether it goes the same way.
pub fn replay(
    file: &str,
    other: &Other,
    options: &Options,
    show: &Show,
    terminal: &mut Terminal,
) -> Result<Exit, Failure> {
    let recording = load(file)?;
    let explicit = recorded(&recording, file)?;
    let was = recorded_system(&explicit.system)?;
    let (system, seed) = (other.which.system.unwrap_or(was), other.seed.unwrap_or(explicit.seed));
    let scenario = other.sim.apply(recording.clone(), &[system])?;
    let is_other = (system, seed, scenario.simulator()) != (was, explicit.seed, recording.simulator());
    // Another run says nothing about the build.
    let trace = if is_other { None } else { trace_beside(Path::new(file))? };
    let now = run(&scenario, system, seed, options)?;
    let again = Again { scenario: &scenario, system, seed, options };
    let mut command = replay_command(Path::new(file));
    if is_other {
        command += &format!(" --system {system} --seed {seed} --sim {}", scenario.simulator());
    }
    let shown = show.show(&now, &again, (&command, !is_other), terminal)?;
    let compared = Compared::of(&explicit.verdict, &now, trace);
    let Compared { result, first_diverging_event, same_build } = compared;
    let is_same_build = same_build.filter(|_| system.repeats());
    if terminal.json {
        let (file, why) = (file.to_owned(), None);
        let line = Line { file, result, why, first_diverging_event, same_build, refreshed: false };
        terminal.line(&json::line("replay", line))?;
    } else {
        let recorded_with = format!(" with {was}, seed {}, on {}", explicit.seed, recording.simulator());
        let with = if is_other { recorded_with.as_str() } else { "" };
        terminal.line(&result.words(&format!("{}{with}", said(&explicit.verdict))))?;
        if result != Went::Identical && !is_other {
            let unknown = "no trace is beside the file, so the first event that differs is not known";
            terminal.line(first_diverging_event.as_deref().unwrap_or(unknown))?;
            match is_same_build {
                _ if !system.repeats() => terminal.line("in real time no two runs are the same")?,
                Some(true) => terminal.line("this very build made the recording: that is nondeterminism")?,
                _ => {}
            }
        }
    }
    Ok(shown.exit(exit(result, is_same_build, now.outcome.verdict)))
}

/// 1 when the recorded violation shows again, 0 when it passes now, 70 when the build that made the
/// recording gives another verdict.
fn exit(went: Went, same_build: Option<bool>, now: Verdict) -> Exit {
    if !went.is_as_recorded() && same_build == Some(true) { Exit::Harness } else { now.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_exit_code_says_whether_the_violation_shows_again() {
        assert_eq!(exit(Went::Identical, Some(true), Verdict::Violation), Exit::Violation);
        assert_eq!(exit(Went::Diverged, None, Verdict::Violation), Exit::Violation);
        assert_eq!(exit(Went::Passes, None, Verdict::Pass), Exit::Expected);
        assert_eq!(exit(Went::Passes, Some(false), Verdict::Pass), Exit::Expected);
        assert_eq!(exit(Went::Inconclusive, Some(false), Verdict::Inconclusive), Exit::Inconclusive);
        assert_eq!(exit(Went::Passes, Some(true), Verdict::Pass), Exit::Harness);
        assert_eq!(exit(Went::DifferentViolation, Some(true), Verdict::Violation), Exit::Harness);
        assert_eq!(exit(Went::DifferentViolation, None, Verdict::Violation), Exit::Violation);
        assert_eq!(exit(Went::Identical, None, Verdict::Pass), Exit::Expected);
    }
}
