//! `schism sweep merge`: what the logs of a sweep say, of one that was killed or of one that several machines shared.

use super::exit::{Exit, Failure};
use super::findings::{Expect, recall};
use super::recordings::{quoted, run_command};
use super::reports::Reports;
use super::sweep::Sweep;
use super::terminal::Terminal;
use super::unwritten::Unwritten;
use super::warn::warn;
use crate::campaign::Summary;
use crate::campaign::log::{Entry, Header};
use crate::campaign::merge::{Merge, MissingShard};
use clap::{ArgMatches, Args, Command, FromArgMatches};
use schism::report::file::write_whole;
use schism::report::json;
use std::fs::File;
use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// What is named `merge` on the command line.
const MERGE: &str = "merge";

/// `schism sweep`, and `schism sweep merge`.
pub(crate) enum SweepOrMerge {
    /// Runs seeds.
    Sweep(Box<Sweep>),
    /// Joins logs.
    Merge(MergeLogs),
}

/// Read what a sweep has written with --out, even if it was killed; join the logs of several machines or attempts; and say
/// what they found together and which seeds are missing. The order of the files does not matter, nor does naming one twice.
#[derive(Args)]
pub(crate) struct MergeLogs {
    /// Files that `schism sweep --out`, or this command, has written, all of one sweep.
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Write the whole to this file.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// What every seed was to show; the exit code says whether it did.
    #[arg(long, value_enum, default_value_t = Expect::Pass)]
    expect: Expect,
    #[command(flatten)]
    reports: Reports,
}

impl SweepOrMerge {
    /// Does what was asked for.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<Exit, Failure> {
        match self {
            SweepOrMerge::Sweep(sweep) => sweep.run(terminal),
            SweepOrMerge::Merge(merge) => merge.run(terminal),
        }
    }
}

// A scenario is required to sweep, and none to merge, which the derived parsers cannot say of one command.
impl Args for SweepOrMerge {
    fn augment_args(command: Command) -> Command {
        let about = command.get_about().cloned();
        let command = Sweep::augment_args(command).subcommand(MergeLogs::augment_args(Command::new(MERGE)));
        let command = command.args_conflicts_with_subcommands(true).subcommand_negates_reqs(true);
        command.about(about.unwrap_or_default())
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for SweepOrMerge {
    fn from_arg_matches(matches: &ArgMatches) -> Result<SweepOrMerge, clap::Error> {
        match matches.subcommand() {
            Some((MERGE, matches)) => MergeLogs::from_arg_matches(matches).map(SweepOrMerge::Merge),
            _ => Ok(SweepOrMerge::Sweep(Box::new(Sweep::from_arg_matches(matches)?))),
        }
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl MergeLogs {
    fn run(&self, terminal: &mut Terminal) -> Result<Exit, Failure> {
        let mut merge = Merge::default();
        let mut broken = 0;
        for path in &self.files {
            broken += read(path, &mut merge)?;
        }
        merge.log.headers = merge.headers();
        let missing = merge.missing_shards();
        // In a sweep that time ends, how many seeds a shard would have run is not known.
        let is_open = merge.log.headers.iter().all(|header| header.is_open);
        let unseen =
            if is_open { missing.len() as u64 } else { missing.iter().map(|shard| shard.end - shard.first_seed).sum() };
        // Where no last seed is known, a line that cannot be read may be the only trace of its seed.
        let found = self.report(&merge, (merge.log.missing() + unseen).max(broken), terminal)?;
        for MissingShard { shard, first_seed, end } in missing {
            warn(&format!("missing: shard {shard}, seeds {first_seed}..{end}"));
        }
        for overlap in merge.overlaps() {
            warn(&format!("two parts overlap: {}..{} is in both", overlap.start, overlap.end));
        }
        if let Some(path) = &self.out {
            let headers = merge.log.headers.iter().map(|header| json::line("log", header) + "\n");
            write_whole(path, headers.chain(merge.lines().map(|line| line.to_string() + "\n")).collect::<String>())?;
        }
        Ok(found)
    }

    /// Prints the seeds that are not as expected, then the summary.
    fn report(&self, Merge { log, .. }: &Merge, missing: u64, terminal: &mut Terminal) -> Result<Exit, Failure> {
        let Some(header) = log.headers.first() else { return Err(Failure::input("no log")) };
        let mut summary = Summary::of_sweep(header, 0);
        let mut found = recall(log, self.expect, &mut summary, &|seed| replay(header, seed));
        let mut troubles = found.troubles.iter().peekable();
        for (seed, entry) in &log.entries {
            if let (Entry::Outcome(outcome), true) = (entry, terminal.json) {
                terminal.report(&**outcome)?;
            }
            if let Some(trouble) = troubles.next_if(|trouble| trouble.seed == *seed) {
                terminal.report(trouble)?;
            }
        }
        troubles.try_for_each(|trouble| terminal.report(trouble))?;
        summary.finish(Duration::ZERO, summary.seeds + missing);
        found.set_aside_tolerated(&summary);
        let mut unwritten = Unwritten::default();
        terminal.report(&summary)?;
        self.reports.write(&summary, &found, &mut unwritten, terminal)?;
        Ok(unwritten.exit(self.expect.exit(&summary)))
    }
}

/// Adds a file to what is being read, and warns of what it lacks. Returns how many lines cannot be read.
fn read(path: &Path, merge: &mut Merge) -> Result<u64, Failure> {
    let name = path.display();
    let refused = |error: &dyn std::fmt::Display| Failure::input(format!("{name}: {error}"));
    let file = File::open(path).map_err(|error| refused(&error))?;
    merge.read(BufReader::new(file)).map_err(|error| refused(&error))?;
    if std::mem::take(&mut merge.log.is_cut_off) {
        warn(&format!("{name}: the last line breaks off, as when the sweep was killed while it wrote; it is left out"));
    }
    let broken = std::mem::take(&mut merge.log.broken_lines);
    if broken > 0 {
        warn(&format!("{name}: lines that cannot be read, as after a full disk, are left out: {broken}"));
    }
    Ok(broken)
}

fn replay(header: &Header, seed: u64) -> String {
    run_command(&quoted(&header.argument), &header.system, seed, header.sim)
}
