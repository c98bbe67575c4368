//! `schism table`: systems times scenarios.

use crate::table::figures::Figures;
use crate::table::{Plan, Table};
use clap::Args;
use schism::report::file::write_whole;
use schism::report::json;
use schism::rng::seeds::{SEEDS, Seeds};
use schism::run::{Options, run};
use schism::sweep::{Fate, Pool, sweep};
use schism_cli::{Exit, Failure, Jobs, Terminal};
use schism_viewer::Program;
use std::path::PathBuf;
use std::time::Duration;

/// Wall-clock time after which a run counts as hung.
const WATCHDOG: Duration = Duration::from_secs(120);

/// Arguments of `schism table`.
#[derive(Args)]
pub struct TableOf {
    /// The file that says which systems, which scenarios and which figures; sims/tables/ of the repository has some.
    file: PathBuf,
    /// The seeds of each cell: a range such as 0..5, or a count from 0 [default: as many as the file says].
    #[arg(long, env = SEEDS)]
    seeds: Option<Seeds>,
    #[command(flatten)]
    jobs: Jobs,
    /// Write the table as a page of Markdown to this file.
    #[arg(long, value_name = "FILE")]
    markdown: Option<PathBuf>,
}

impl TableOf {
    /// Makes every run, and prints the table.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<Exit, Failure> {
        let (plan, scenarios) =
            Plan::read(&self.file).map_err(|error| Failure::input(format!("{}: {error}", self.file.display())))?;
        let seeds = self.seeds.unwrap_or(Seeds::first(plan.seeds.max(1)));
        let systems: Vec<_> = plan.systems.iter().map(|row| row.name).collect();
        let names: Vec<String> = scenarios.iter().map(|scenario| scenario.name.clone()).collect();
        let mut table = Table::new(plan, &scenarios, seeds.count());
        // Runs are numbered by system, scenario and seed; the seed changes fastest.
        let (first, each, columns) = (seeds.iter().start, seeds.count(), scenarios.len());
        let place = move |number: u64| {
            ((number / each) as usize / columns, (number / each) as usize % columns, first + number % each)
        };
        let rows = systems.clone();
        let job = move |number| {
            let (row, column, seed) = place(number);
            run(&scenarios[column], rows[row], seed, &Options::default()).map(|run| Figures::of(&run))
        };
        let all = Seeds::first(each * table.cells().len() as u64);
        let (bar, mut first_error) = (terminal.progress(all.count(), "table"), None);
        sweep(all, &Pool { jobs: self.jobs.count(), watchdog: WATCHDOG }, job, |number, fate| {
            bar.inc(1);
            let (row, column, seed) = place(number);
            let problem = match fate {
                Fate::Done(Ok(figures)) => return table.add(row, column, figures),
                Fate::Done(Err(error)) => error.to_string(),
                Fate::Panicked(message) => message,
                Fate::Hung => "it hung".into(),
            };
            first_error.get_or_insert(format!("{} under {}, seed {seed}: {problem}", systems[row], names[column]));
        });
        bar.finish_and_clear();
        if let Some(error) = first_error {
            return Err(Failure::Harness(error));
        }
        if let Some(file) = &self.markdown {
            let seeds = seeds.iter();
            let command = format!(
                "{} table {} --seeds {}..{} --markdown {}",
                Program::EXPERIMENTS,
                self.file.display(),
                seeds.start,
                seeds.end,
                file.display()
            );
            write_whole(file, table.markdown(&command))?;
        }
        if terminal.json {
            for cell in table.cells() {
                terminal.line(&json::line("cell", cell))?;
            }
        } else {
            terminal.print(&table.text(terminal.style))?;
        }
        Ok(if table.is_as_expected() { Exit::Expected } else { Exit::Violation })
    }
}
