//! `schism table`: systems times scenarios.

use super::grid::Grid;
use crate::table::figures::Figures;
use crate::table::{Plan, Table};
use clap::Args;
use schism::report::file::write_whole;
use schism::report::json;
use schism::rng::seeds::{SEEDS, Seeds};
use schism::run::{Options, run};
use schism_cli::{Exit, Failure, Jobs, Terminal};
use schism_viewer::Program;
use std::path::PathBuf;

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
    pub fn run(&self, terminal: &mut Terminal) -> Result<Exit, Failure> {
        let (plan, scenarios) = Plan::read(&self.file).map_err(Failure::input)?;
        let seeds = self.seeds.unwrap_or(Seeds::first(plan.seeds.max(1)));
        let systems: Vec<_> = plan.systems.iter().map(|row| row.name).collect();
        let names: Vec<String> = scenarios.iter().map(|scenario| scenario.name.clone()).collect();
        let grid = Grid {
            name: "table",
            rows: systems.iter().map(|system| system.name()).collect(),
            columns: names.iter().map(String::as_str).collect(),
            seeds,
            jobs: self.jobs,
        };
        let mut table = Table::new(plan, &scenarios, seeds.count());
        let made = move |system: usize, scenario: usize, seed| {
            run(&scenarios[scenario], systems[system], seed, &Options::default()).map(|run| Figures::of(&run))
        };
        grid.fill(terminal, made, |system, scenario, figures| table.add(system, scenario, figures))?;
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
