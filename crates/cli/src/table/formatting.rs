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
    rows: Vec<(&'a str, Vec<&'a TableCell>)>,
}

impl ComparisonTable {
    fn grid(&self) -> Grid<'_> {
        let systems: Vec<&str> = self
            .spec
            .systems
            .iter()
            .map(|row| row.name.get_ref().as_str())
            .collect();
        let scenarios: Vec<&str> = self.spec.scenarios.iter().map(|column| column.label()).collect();
        let cell = |system: usize, scenario: usize| &self.cells[system * scenarios.len() + scenario];
        if scenarios.len() > systems.len() {
            let rows = scenarios.iter().enumerate();
            let rows = rows
                .map(|(index, name)| (*name, (0..systems.len()).map(|system| cell(system, index)).collect()))
                .collect();
            return Grid { columns: systems, rows };
        }
        let rows = systems.iter().enumerate();
        let rows = rows
            .map(|(index, name)| {
                (
                    *name,
                    (0..scenarios.len()).map(|scenario| cell(index, scenario)).collect(),
                )
            })
            .collect();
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
        let width = (LINE_WIDTH - LABEL_WIDTH) / grid.columns.len().max(1);
        let columns = [LABEL_WIDTH, width].map(Column::Fixed);
        let heading = |name: &str| {
            // Drop the trailing hyphen if the name fills its column.
            let fit = |part: &String| {
                if part.len() < width {
                    part
                } else {
                    part.trim_end_matches('-')
                }
                .to_owned()
            };
            TextCell {
                lines: wrap_name(name, width - 1).iter().map(fit).collect(),
                highlight: None,
            }
        };
        let header: Vec<TextCell> = [""].iter().chain(&grid.columns).map(|name| heading(name)).collect();
        let mut text = format!(
            "{}, {}\n",
            style.paint(Highlight::Strong, &self.spec.title),
            pluralize(self.seeds, "seed")
        );
        for metric in &self.spec.metrics {
            let (name, description) = metric.name_and_description();
            let _ = writeln!(
                text,
                "\n{}\n",
                wrap_text(&format!("{name}: {description}."), LINE_WIDTH, 2)
            );
            let rows = grid.rows.iter().map(|(name, cells)| {
                let label = TextCell {
                    lines: wrap_name(name, LABEL_WIDTH - 1),
                    highlight: None,
                };
                [label]
                    .into_iter()
                    .chain(cells.iter().map(|cell| terminal_cell(cell, *metric)))
                    .collect()
            });
            let _ = writeln!(
                text,
                "{}",
                format_rows(&columns, [header.clone()].into_iter().chain(rows), style).join("\n")
            );
        }
        text += &self.sample_note(LINE_WIDTH);
        style.replace_unsupported_chars(&text)
    }

    /// Formats the table as a Markdown page. `command` is the command that regenerates it.
    pub(crate) fn to_markdown(&self, command: &str) -> String {
        let (spec, grid) = (&self.spec, self.grid());
        let mut page = format!(
            "# {}\n\n{}\n\nGenerated with {} per cell by:\n\n```sh\n{command}  # long-running\n```\n",
            spec.title,
            spec.text.trim(),
            pluralize(self.seeds, "seed")
        );
        page += &self.sample_note(MARKDOWN_WIDTH);
        for metric in &spec.metrics {
            let (name, description) = metric.name_and_description();
            let names: Vec<String> = grid.columns.iter().map(|name| format!(" `{name}` |")).collect();
            let description = wrap_text(&format!("{}.", capitalize(description)), MARKDOWN_WIDTH, 0);
            let _ = writeln!(page, "\n## {}\n\n{description}\n", capitalize(name));
            let _ = writeln!(page, "| |{}\n|{}", names.concat(), "---|".repeat(names.len() + 1));
            for (name, cells) in &grid.rows {
                let cells: String = cells
                    .iter()
                    .map(|cell| format!(" {} |", markdown_cell(cell, *metric)))
                    .collect();
                let _ = writeln!(page, "| `{name}` |{cells}");
            }
        }
        let notes = spec.systems.iter().map(|row| (row.name.get_ref().as_str(), &row.note));
        let notes = notes.chain(spec.scenarios.iter().map(|column| (column.label(), &column.note)));
        let notes = notes.filter_map(|(name, note)| Some(format!("* `{name}`: {}", note.as_ref()?)));
        let notes: String = notes.map(|note| wrap_text(&note, MARKDOWN_WIDTH, 2) + "\n").collect();
        if notes.is_empty() {
            page
        } else {
            format!("{page}\n## Notes\n\n{notes}")
        }
    }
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
