//! `schism replay`: do recorded runs still go the same way?

use super::determinism::Again;
use super::exit::{Exit, Failure};
use super::recordings::{recorded, refuse_in_ci, replay_command, trace_beside};
use super::replays;
use super::show::Show;
use super::terminal::Terminal;
use super::{SimArg, Which, load, options, recorded_system};
use crate::report::replay::{ReplayEntry, ReplayResult, ReplayVerdict, headline};
use clap::Args;
use schism::rng::seeds::parse_seed;
use schism::run::{Options, Verdict, run};
use std::path::{Path, PathBuf};

/// Arguments of `schism replay`.
#[derive(Args)]
pub(crate) struct Replay {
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
pub(crate) struct Other {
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
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<Exit, Failure> {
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
pub(crate) fn replay(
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
    let entry = ReplayEntry::new(file, &explicit.verdict, &now, trace);
    let exit = exit(entry.result, entry.same_build.filter(|_| system.repeats()), now.outcome.verdict);
    let mut recorded = headline(&explicit.verdict);
    if is_other {
        recorded += &format!(" with {was}, seed {}, on {}", explicit.seed, recording.simulator());
    }
    terminal.report(&ReplayVerdict { entry, recorded, is_other_run: is_other, is_deterministic: system.repeats() })?;
    Ok(shown.exit(exit))
}

/// 1 when the recorded violation shows again, 0 when it passes now, 70 when the build that made the
/// recording gives another verdict.
fn exit(result: ReplayResult, same_build: Option<bool>, now: Verdict) -> Exit {
    if !result.is_as_recorded() && same_build == Some(true) { Exit::Harness } else { now.into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_exit_code_says_whether_the_violation_shows_again() {
        assert_eq!(exit(ReplayResult::Identical, Some(true), Verdict::Violation), Exit::Violation);
        assert_eq!(exit(ReplayResult::Diverged, None, Verdict::Violation), Exit::Violation);
        assert_eq!(exit(ReplayResult::Passes, None, Verdict::Pass), Exit::Expected);
        assert_eq!(exit(ReplayResult::Passes, Some(false), Verdict::Pass), Exit::Expected);
        assert_eq!(exit(ReplayResult::Inconclusive, Some(false), Verdict::Inconclusive), Exit::Inconclusive);
        assert_eq!(exit(ReplayResult::Passes, Some(true), Verdict::Pass), Exit::Harness);
        assert_eq!(exit(ReplayResult::DifferentViolation, Some(true), Verdict::Violation), Exit::Harness);
        assert_eq!(exit(ReplayResult::DifferentViolation, None, Verdict::Violation), Exit::Violation);
        assert_eq!(exit(ReplayResult::Identical, None, Verdict::Pass), Exit::Expected);
    }
}
