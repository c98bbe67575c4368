//! Systems times scenarios: a file says which, and a table says what the runs of each pair show.
//!
//! * [`figures`]: what is read off a run, and a cell of many.
//! * `text`: the table for a terminal, and as a page of Markdown.

pub(crate) mod figures;
mod text;

use figures::{Cell, Figure, Figures};
use schism::run::System;
use schism::scenario::{self, Scenario, ScenarioError};
use serde::Deserialize;
use std::path::Path;

/// A table as its file has it (`sims/tables/`).
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Plan {
    /// The heading.
    pub title: String,
    /// What a reader should know.
    pub text: String,
    /// How many seeds each cell has, unless the command says otherwise.
    pub seeds: u64,
    /// A table for each of these.
    pub figures: Vec<Figure>,
    /// The systems.
    pub systems: Vec<Row>,
    /// The scenarios.
    pub scenarios: Vec<Column>,
}

/// A system of a table.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Row {
    /// The system.
    pub name: System,
    /// What to know about it.
    pub note: Option<String>,
}

/// A scenario of a table.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Column {
    /// The name of a scenario, or the path of a file, from the table's folder.
    pub name: String,
    /// What to know about it.
    pub note: Option<String>,
    /// Only faults of this kind, and none of single messages.
    pub only: Option<String>,
    /// Run compare-and-sets as plain writes, so that the column shows one thing: a store without compare-and-set fails everywhere
    /// for the same reason.
    #[serde(default)]
    pub plain_writes: bool,
}

/// Why a table's file cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PlanError {
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Syntax(#[from] toml::de::Error),
    #[error("{}", .0.plain())]
    Scenario(#[from] ScenarioError),
    #[error("a table needs `systems`, `scenarios` and `figures`")]
    Empty,
    #[error("{0} draws no faults, so `only` chooses none")]
    NoNemesis(String),
}

impl Column {
    /// What is run.
    fn scenario(&self, folder: &Path) -> Result<Scenario, PlanError> {
        let file = folder.join(&self.name);
        let name = if file.is_file() { file.display().to_string() } else { self.name.clone() };
        let mut scenario = scenario::load(&name)?.prefer_fast();
        if self.plain_writes {
            let workload = &mut scenario.workload;
            workload.put += std::mem::take(&mut workload.cas);
        }
        if let Some(kind) = &self.only {
            let nemesis = scenario.nemesis.as_mut().ok_or(PlanError::NoNemesis(name))?;
            nemesis.kinds = vec![kind.clone()];
            scenario.messages = Default::default();
            scenario.situations.clear();
            scenario.name = format!("{}-{}", scenario.name, kind.replace('_', "-"));
        }
        scenario.check()?;
        Ok(scenario)
    }

    /// What the table calls it.
    fn title(&self) -> &str {
        let name = self.only.as_deref().unwrap_or(&self.name);
        name.strip_suffix(".toml").unwrap_or(name)
    }
}

impl Plan {
    /// Reads a table's file, and the scenarios that it names.
    ///
    /// # Errors
    /// If the file does not describe a table, or names what does not exist.
    pub(crate) fn read(file: &Path) -> Result<(Plan, Vec<Scenario>), PlanError> {
        let plan: Plan = toml::from_str(&std::fs::read_to_string(file)?)?;
        if plan.systems.is_empty() || plan.scenarios.is_empty() || plan.figures.is_empty() {
            return Err(PlanError::Empty);
        }
        let folder = file.parent().unwrap_or(Path::new(""));
        let scenarios = plan.scenarios.iter().map(|column| column.scenario(folder)).collect::<Result<_, _>>()?;
        Ok((plan, scenarios))
    }
}

/// A table that is being filled.
pub(crate) struct Table {
    plan: Plan,
    seeds: u64,
    /// By system, then by scenario.
    cells: Vec<Cell>,
}

impl Table {
    /// An empty table, each cell with so many seeds.
    pub(crate) fn new(plan: Plan, scenarios: &[Scenario], seeds: u64) -> Table {
        let cell = |system: System, scenario: &Scenario, column: &Column| Cell::new(system, scenario, column.title());
        let row = |row: &Row| {
            let columns = scenarios.iter().zip(&plan.scenarios);
            columns.map(|(scenario, column)| cell(row.name, scenario, column)).collect::<Vec<Cell>>()
        };
        let cells = plan.systems.iter().flat_map(row).collect();
        Table { plan, seeds, cells }
    }

    /// Adds a run of the system and the scenario with these numbers.
    pub(crate) fn add(&mut self, system: usize, scenario: usize, figures: Figures) {
        self.cells[system * self.plan.scenarios.len() + scenario].add(figures);
    }

    /// All cells, by system, then by scenario.
    pub(crate) fn cells(&self) -> &[Cell] {
        &self.cells
    }

    /// Whether every system is as safe as its scenario expects.
    pub(crate) fn is_as_expected(&self) -> bool {
        self.cells.iter().all(Cell::is_as_expected)
    }
}
