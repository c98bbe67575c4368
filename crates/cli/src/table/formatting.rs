//! Formats a comparison table for the terminal and as Markdown.

use super::comparison_table::ComparisonTable;
use super::metrics::{Metric, TableCell};
use schism_viewer::terminal_style::{Highlight, LINE_WIDTH, TerminalStyle, pluralize, wrap_name, wrap_text};
use schism_viewer::text_table::{Column, TextCell, format_rows};
use std::fmt::Write;

/// The width of the row labels, in columns.
const LABEL_WIDTH: usize = 14;

/// The width at which Markdown prose is wrapped, in columns.
const MARKDOWN_WIDTH: usize = 120;

/// The layout of one metric's table. Systems form the rows and scenarios the columns, or the reverse if there are more
/// scenarios than systems.
struct Grid<'a> {
    columns: Vec<&'a str>,
    rows: Vec<GridRow<'a>>,
}

struct GridRow<'a> {
    name: &'a str,
    cells: Vec<&'a TableCell>,
}

impl Grid<'_> {
    /// Formats the table of one metric for the terminal.
    fn to_text(&self, metric: Metric, style: TerminalStyle) -> String {
        let width = (LINE_WIDTH - LABEL_WIDTH) / self.columns.len().max(1);
        let mut header = vec![heading_cell("", width)];
        header.extend(self.columns.iter().map(|name| heading_cell(name, width)));

        let mut rows = vec![header];
        for GridRow { name, cells } in &self.rows {
            let label = TextCell {
                lines: wrap_name(name, LABEL_WIDTH - 1),
                highlight: None,
            };
            let mut row = vec![label];
            row.extend(cells.iter().map(|cell| terminal_cell(cell, metric)));
            rows.push(row);
        }

        let columns = [LABEL_WIDTH, width].map(Column::Fixed);
        format_rows(&columns, rows, style).join("\n")
    }

    /// Formats the table of one metric as Markdown.
    fn to_markdown(&self, metric: Metric) -> String {
        let headings: String = self.columns.iter().map(|name| format!(" `{name}` |")).collect();
        let mut table = format!("| |{headings}\n|{}\n", "---|".repeat(self.columns.len() + 1));

        for GridRow { name, cells } in &self.rows {
            let cells: String = cells
                .iter()
                .map(|cell| format!(" {} |", markdown_cell(cell, metric)))
                .collect();
            let _ = writeln!(table, "| `{name}` |{cells}");
        }
        table
    }
}

impl ComparisonTable {
    /// Arranges the cells with one row per system, or with one row per scenario if that gives fewer columns.
    fn grid(&self) -> Grid<'_> {
        let systems: Vec<&str> = self
            .spec
            .systems
            .iter()
            .map(|row| row.name.get_ref().as_str())
            .collect();
        let scenarios: Vec<&str> = self.spec.scenarios.iter().map(|column| column.label()).collect();
        // The cells are stored system by system.
        let cell = |system: usize, scenario: usize| &self.cells[system * scenarios.len() + scenario];

        let mut rows = Vec::new();
        if scenarios.len() > systems.len() {
            for (scenario, name) in scenarios.iter().enumerate() {
                let cells = (0..systems.len()).map(|system| cell(system, scenario)).collect();
                rows.push(GridRow { name, cells });
            }
            return Grid { columns: systems, rows };
        }

        for (system, name) in systems.iter().enumerate() {
            let cells = (0..scenarios.len()).map(|scenario| cell(system, scenario)).collect();
            rows.push(GridRow { name, cells });
        }
        Grid {
            columns: scenarios,
            rows,
        }
    }

    /// Returns a paragraph that explains the sample sizes in cells, or nothing if all runs were measured.
    fn sample_note(&self, width: usize) -> String {
        let note = "\"N of M\" is the number of seeds that were measured. In the others, the situation that the \
                    scenario describes did not arise.";
        let is_needed = self.cells.iter().any(|cell| cell.measured < cell.seeds);
        if is_needed {
            format!("\n{}\n", wrap_text(note, width, 0))
        } else {
            String::new()
        }
    }

    /// Formats the table for the terminal.
    pub(crate) fn to_text(&self, style: TerminalStyle) -> String {
        let grid = self.grid();
        let mut text = format!(
            "{}, {}\n",
            style.paint(Highlight::Strong, &self.spec.title),
            pluralize(self.seeds, "seed")
        );

        for metric in &self.spec.metrics {
            let (name, description) = metric.name_and_description();
            let caption = wrap_text(&format!("{name}: {description}."), LINE_WIDTH, 2);
            let _ = writeln!(text, "\n{caption}\n\n{}", grid.to_text(*metric, style));
        }

        text += &self.sample_note(LINE_WIDTH);
        style.replace_unsupported_chars(&text)
    }

    /// Formats the table as a Markdown page. `command` is the command that regenerates it.
    pub(crate) fn to_markdown(&self, command: &str) -> String {
        let spec = &self.spec;
        let grid = self.grid();
        let mut page = format!(
            "# {}\n\n{}\n\nGenerated with {} per cell by:\n\n```sh\n{command}  # long-running\n```\n",
            spec.title,
            spec.text.trim(),
            pluralize(self.seeds, "seed")
        );
        page += &self.sample_note(MARKDOWN_WIDTH);

        for metric in &spec.metrics {
            let (name, description) = metric.name_and_description();
            let description = wrap_text(&format!("{}.", capitalize(description)), MARKDOWN_WIDTH, 0);
            let _ = writeln!(page, "\n## {}\n\n{description}\n", capitalize(name));
            page += &grid.to_markdown(*metric);
        }

        let notes = self.markdown_notes();
        if !notes.is_empty() {
            page += &format!("\n## Notes\n\n{notes}");
        }
        page
    }

    /// Formats the notes on the systems and scenarios as a list.
    fn markdown_notes(&self) -> String {
        let spec = &self.spec;
        let on_systems = spec.systems.iter().map(|row| (row.name.get_ref().as_str(), &row.note));
        let on_scenarios = spec.scenarios.iter().map(|column| (column.label(), &column.note));

        let mut list = String::new();
        for (name, note) in on_systems.chain(on_scenarios) {
            if let Some(note) = note {
                list += &wrap_text(&format!("* `{name}`: {note}"), MARKDOWN_WIDTH, 2);
                list.push('\n');
            }
        }
        list
    }
}

fn heading_cell(name: &str, width: usize) -> TextCell {
    let mut lines = wrap_name(name, width - 1);
    for line in &mut lines {
        // Drop the trailing hyphen if the name fills its column.
        if line.len() >= width {
            *line = line.trim_end_matches('-').to_owned();
        }
    }
    TextCell { lines, highlight: None }
}

fn capitalize(text: &str) -> String {
    text[..1].to_uppercase() + &text[1..]
}

fn markdown_cell(cell: &TableCell, metric: Metric) -> String {
    let value = cell.format_metric(metric).join(", ");
    if metric == Metric::Anomalies && !cell.anomalies.is_empty() {
        format!("**{value}**")
    } else {
        value
    }
}

fn terminal_cell(cell: &TableCell, metric: Metric) -> TextCell {
    let highlight = if cell.anomalies.is_empty() {
        Highlight::Good
    } else {
        Highlight::Bad
    };
    TextCell {
        lines: cell.format_metric(metric),
        highlight: (metric == Metric::Anomalies).then_some(highlight),
    }
}
