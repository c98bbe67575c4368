//! Comparison tables: every system listed in a file is run under every listed scenario.
//!
//! * [`metrics`]: extracts metrics from runs and aggregates them into cells.
//! * `formatting`: formats a table for the terminal and as Markdown.

use super::metrics::{Metric, RunMetrics, TableCell};
use schism_core::fault::kinds::FaultKindId;
use schism_core::fault::topology::TargetRole;
use schism_core::run::{System, SystemError};
use schism_core::scenario::{self, Scenario, ScenarioError, is_system_file};
use serde::Deserialize;
use std::path::Path;
use toml::Spanned;

/// The definition of a table, as read from a file in `sims/tables/`.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct TableSpec {
    /// The heading.
    pub title: String,
    /// An introduction printed above the table.
    pub text: String,
    /// The default number of seeds per cell.
    pub seeds: u64,
    /// The metrics to show, each in its own table.
    pub metrics: Vec<Metric>,
    /// The systems to compare.
    pub systems: Vec<SystemRow>,
    /// The scenarios to run.
    pub scenarios: Vec<ScenarioColumn>,
}

/// A system listed in a table file.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SystemRow {
    /// A name as for `--system`. The path of a system file is relative to the table file.
    pub name: Spanned<String>,
    /// A note on the system for the reader.
    pub note: Option<String>,
}

/// A scenario listed in a table file.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ScenarioColumn {
    /// A scenario name, or a path relative to the table file.
    pub name: String,
    /// A note on the scenario for the reader.
    pub note: Option<String>,
    /// Restricts the nemesis to this fault kind and disables random message faults.
    pub only: Option<FaultKindId>,
    /// Whether to replace compare-and-set operations with plain writes. Without this option, a store that lacks
    /// compare-and-set fails every scenario for the same reason.
    #[serde(default)]
    pub plain_writes: bool,
}

/// An error in a table file.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TableSpecError {
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Syntax(#[from] toml::de::Error),
    #[error("{}", .0.to_plain_text())]
    Scenario(#[from] ScenarioError),
    #[error("line {line}: {error}")]
    System { line: usize, error: SystemError },
    #[error("`systems`, `scenarios` and `metrics` must not be empty")]
    Empty,
    #[error("cannot use `only` with {0}: the scenario has no nemesis")]
    NoNemesis(String),
}

impl ScenarioColumn {
    /// Loads the scenario and applies this column's options.
    fn load_input(&self, dir: &Path) -> Result<Scenario, TableSpecError> {
        let file = dir.join(&self.name);
        let name = if file.is_file() {
            file.display().to_string()
        } else {
            self.name.clone()
        };
        let mut scenario = scenario::load(&name)?.prefer_fast();

        if self.plain_writes {
            scenario.workload.put += scenario.workload.cas;
            scenario.workload.cas = 0;
        }

        // Keep one kind of generated fault, and drop the message faults and the coverage requirements.
        if let Some(kind) = &self.only {
            let nemesis = scenario.nemesis.as_mut().ok_or(TableSpecError::NoNemesis(name))?;
            nemesis.kinds = vec![*kind];
            scenario.settings.messages = Default::default();
            scenario.coverage.clear();
            scenario.settings.name = format!("{}-{}", scenario.settings.name, kind.name().replace('_', "-"));
        }

        scenario.validate()?;
        Ok(scenario)
    }

    /// Returns the label shown in the table.
    pub(super) fn label(&self) -> &str {
        let name = self.only.map_or(self.name.as_str(), |kind| kind.name());
        name.strip_suffix(".toml").unwrap_or(name)
    }
}

impl TableSpec {
    /// Reads a table file and loads the scenarios that it lists.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read, is invalid, or names an unknown system or scenario.
    pub(crate) fn read(file: &Path) -> Result<(TableSpec, Vec<Scenario>), TableSpecError> {
        let text = std::fs::read_to_string(file)?;
        let spec: TableSpec = toml::from_str(&schism_core::scenario::normalize_line_endings(&text))?;
        if spec.systems.is_empty() || spec.scenarios.is_empty() || spec.metrics.is_empty() {
            return Err(TableSpecError::Empty);
        }

        let dir = file.parent().unwrap_or(Path::new(""));
        let scenarios = spec
            .scenarios
            .iter()
            .map(|column| column.load_input(dir))
            .collect::<Result<_, _>>()?;
        Ok((spec, scenarios))
    }

    /// Returns the systems of the rows. `file` is the table file.
    ///
    /// # Errors
    /// Returns an error if a system is unknown or invalid.
    pub(crate) fn load_systems(&self, file: &Path) -> Result<Vec<System>, TableSpecError> {
        let dir = file.parent().unwrap_or(Path::new(""));
        let locate = |name: &str| {
            if is_system_file(name) {
                dir.join(name).display().to_string()
            } else {
                name.into()
            }
        };

        let text = std::fs::read_to_string(file)?;
        let load = |SystemRow { name, .. }: &SystemRow| {
            let preceding = text.bytes().take(name.span().start);
            let line = preceding.filter(|byte| *byte == b'\n').count() + 1;
            System::from_trusted_name(&locate(name.get_ref())).map_err(|error| TableSpecError::System { line, error })
        };
        self.systems.iter().map(load).collect()
    }
}

/// Returns `scenario` as `system` runs it. In a leaderless system, the faults on the leader affect the first node.
pub(crate) fn adapt_scenario(scenario: &Scenario, system: System) -> Scenario {
    let mut adapted = scenario.clone();
    system.add_expectation(&mut adapted.settings);

    let properties = system.instantiate(&scenario.settings).cluster.properties();
    if !properties.capabilities.leader {
        for fault in adapted.faults.iter_mut().filter(|fault| fault.kind.target().is_some()) {
            fault.kind = fault.kind.with_role(TargetRole::Leader, "n1");
        }
    }
    adapted
}

/// A comparison table that accumulates run results.
pub(crate) struct ComparisonTable {
    pub(super) spec: TableSpec,
    pub(super) seeds: u64,
    /// The cells, ordered by system and then by scenario.
    pub(super) cells: Vec<TableCell>,
}

impl ComparisonTable {
    /// Creates an empty table that expects `seeds` runs per cell.
    pub(crate) fn new(spec: TableSpec, systems: &[System], scenarios: &[Scenario], seeds: u64) -> ComparisonTable {
        let mut cells = Vec::new();
        for &system in systems {
            for (scenario, column) in scenarios.iter().zip(&spec.scenarios) {
                let adapted = adapt_scenario(scenario, system);
                cells.push(TableCell::new(system, &adapted, column.label()));
            }
        }
        ComparisonTable { spec, seeds, cells }
    }

    /// Adds a run to the cell at the given system and scenario indices.
    pub(crate) fn add(&mut self, system: usize, scenario: usize, metrics: RunMetrics) {
        self.cells[system * self.spec.scenarios.len() + scenario].add(metrics);
    }

    /// Returns all cells, ordered by system and then by scenario.
    pub(crate) fn cells(&self) -> &[TableCell] {
        &self.cells
    }

    /// Returns `true` if every system is free of safety anomalies in the scenarios where it is expected to be safe.
    pub(crate) fn is_as_expected(&self) -> bool {
        self.cells.iter().all(TableCell::is_as_expected)
    }
}
