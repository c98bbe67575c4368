//! `schism compare`: several systems under the same faults and the same clients.

use super::exit::{Exit, Failure};
use super::recordings::{self, quoted};
use super::terminal::Terminal;
use super::unwritten::Unwritten;
use super::warn::warn;
use super::{OneSeed, ScenarioArgs, SimArg, parse_system, program_of, ready};
use crate::report::comparison::ComparisonReport;
use clap::Args;
use schism::report::page::page;
use schism::run::System;
use schism::run::{Comparison, Simulator, compare};
use schism::scenario::Scenario;
use schism_viewer::Program;
use std::path::Path;

/// Arguments of `schism compare`.
#[derive(Args)]
pub(crate) struct Compare {
    #[command(flatten)]
    subject: ScenarioArgs,
    /// The systems to compare, separated by commas [default: those of which the scenario expects something].
    #[arg(long, value_delimiter = ',', value_parser = parse_system)]
    systems: Vec<System>,
    #[command(flatten)]
    seed: OneSeed,
    #[command(flatten)]
    sim: SimArg,
    /// Show every figure, every certificate and every fault.
    #[arg(long, short)]
    verbose: bool,
    /// Write each run in explicit form into this folder.
    #[arg(long, value_name = "FOLDER")]
    out: Option<std::path::PathBuf>,
    /// Write the comparison as a page to look into: one HTML file that needs no server.
    #[arg(long, value_name = "FILE")]
    html: Option<std::path::PathBuf>,
}

impl Compare {
    /// Runs every system and prints the comparison.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<Exit, Failure> {
        let scenario = self.subject.load()?;
        let systems = if self.systems.is_empty() {
            named_by(&scenario)?
        } else {
            self.systems.iter().map(|system| ready(*system)).collect::<Result<_, _>>()?
        };
        let seed = self.seed.or_that_of(&scenario);
        let scenario = self.sim.apply(scenario, &systems)?;
        let compared = compare(&scenario, &systems, seed, &self.subject.options())?;
        let mut unwritten = Unwritten::default();
        if let Some(folder) = &self.out {
            unwritten.attempt(self.write(&compared, folder), "name another folder with --out")?;
        }
        terminal.report(&ComparisonReport { comparison: &compared, verbose: self.verbose })?;
        if let Some(path) = &self.html {
            let command = format!("{} {}", Program::current(), self.again(seed, scenario.simulator()));
            let page = page(&compared.runs, Some(&compared), &command);
            unwritten.attempt(recordings::write_page(&page, path, terminal), "name another file with --html")?;
        }
        Ok(unwritten.exit(exit(&compared)))
    }

    /// The arguments that make this comparison again.
    fn again(&self, seed: u64, simulator: Simulator) -> String {
        let scenario = recordings::portable(&self.subject.scenario);
        let mut again = format!("compare {scenario} --seed {seed} --sim {simulator}");
        if !self.systems.is_empty() {
            let names: Vec<String> = self.systems.iter().map(|system| quoted(system.name())).collect();
            again.push_str(&format!(" --systems {}", names.join(",")));
        }
        again
    }

    fn write(&self, compared: &Comparison, folder: &Path) -> Result<(), Failure> {
        for run in &compared.runs {
            let path = folder.join(schism::report::recording::file_name(&run.recording(), ""));
            schism::report::recording::save(run, &path)?;
            warn(&format!("recorded: {}", recordings::replay_command(&path)));
        }
        Ok(())
    }
}

/// The systems of which a scenario expects something, or else the two of the first lesson; the scenario's own program, if it
/// has one, in place of the second.
fn named_by(scenario: &Scenario) -> Result<Vec<System>, Failure> {
    if let Some(program) = program_of(scenario)? {
        return Ok(vec![System::RAFT, program]);
    }
    let mut named = System::all();
    named.retain(|system| scenario.expect.contains_key(system.name()));
    Ok(if named.is_empty() { vec![System::RAFT, System::DUAL_PRIMARY] } else { named })
}

/// 0 when every system behaved as expected; a failed expectation outweighs an inconclusive run.
pub fn exit(compared: &Comparison) -> Exit {
    if compared.as_expected {
        Exit::Expected
    } else if compared.unexpected.is_empty() {
        Exit::Inconclusive
    } else {
        Exit::Violation
    }
}
