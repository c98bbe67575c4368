//! A table for a terminal, and as a page of Markdown.

use super::Table;
use super::figures::{Cell, Figure};
use schism_viewer::style::{Style, Tone, WIDTH, broken_name, count, wrap};
use std::fmt::Write;

/// Columns for the names of rows.
const LABEL: usize = 14;

/// A table of one figure: the longer of the two lists, systems or scenarios, goes down.
struct Grid<'a> {
    across: Vec<&'a str>,
    rows: Vec<(&'a str, Vec<&'a Cell>)>,
}

impl Table {
    fn grid(&self) -> Grid<'_> {
        let systems: Vec<&str> = self.plan.systems.iter().map(|row| row.name.name()).collect();
        let scenarios: Vec<&str> = self.plan.scenarios.iter().map(|column| column.title()).collect();
        let cell = |system: usize, scenario: usize| &self.cells[system * scenarios.len() + scenario];
        if scenarios.len() > systems.len() {
            let rows = scenarios.iter().enumerate();
            let rows =
                rows.map(|(at, name)| (*name, (0..systems.len()).map(|system| cell(system, at)).collect())).collect();
            return Grid { across: systems, rows };
        }
        let rows = systems.iter().enumerate();
        let rows =
            rows.map(|(at, name)| (*name, (0..scenarios.len()).map(|scenario| cell(at, scenario)).collect())).collect();
        Grid { across: scenarios, rows }
    }

    /// For a terminal.
    pub(crate) fn text(&self, style: Style) -> String {
        let grid = self.grid();
        let width = (WIDTH - LABEL) / grid.across.len().max(1);
        let names: Vec<Vec<String>> = grid.across.iter().map(|name| broken_name(name, width - 1)).collect();
        let height = names.iter().map(Vec::len).max().unwrap_or(1);
        let head = |line: usize| {
            // A part that fills its column goes without its hyphen.
            let part = |name: &Vec<String>| {
                let part = name.get(line).map_or("", String::as_str);
                format!("{:width$}", if part.len() < width { part } else { part.trim_end_matches('-') })
            };
            let parts = names.iter().map(part);
            format!("{:LABEL$}{}", "", parts.collect::<String>()).trim_end().to_owned() + "\n"
        };
        let mut text = format!("{}, {}\n", style.paint(Tone::Strong, &self.plan.title), count(self.seeds, "seed"));
        for figure in &self.plan.figures {
            let (name, meaning) = figure.meaning();
            let _ = writeln!(text, "\n{}\n", wrap(&format!("{name}: {meaning}."), WIDTH, 2));
            (0..height).for_each(|line| text += &head(line));
            for (name, cells) in &grid.rows {
                let name = broken_name(name, LABEL - 1);
                let cells: String = cells.iter().map(|cell| painted(cell, *figure, width, style)).collect();
                let _ = writeln!(text, "{}", format!("{:LABEL$}{cells}", name[0]).trim_end());
                name[1..].iter().for_each(|rest| text += &format!("{rest}\n"));
            }
        }
        style.plain_text(&text)
    }

    /// As a page; `command` makes it again.
    pub(crate) fn markdown(&self, command: &str) -> String {
        let (plan, grid) = (&self.plan, self.grid());
        let mut page = format!(
            "# {}\n\n{}\n\nMade with {} a cell by\n\n    {command}\n",
            plan.title,
            plan.text.trim(),
            count(self.seeds, "seed")
        );
        for figure in &plan.figures {
            let (name, meaning) = figure.meaning();
            let names: Vec<String> = grid.across.iter().map(|name| format!(" `{name}` |")).collect();
            let _ = writeln!(page, "\n## {}{}\n\n{}.\n", name[..1].to_uppercase(), &name[1..], upper(meaning));
            let _ = writeln!(page, "| |{}\n|{}", names.concat(), "---|".repeat(names.len() + 1));
            for (name, cells) in &grid.rows {
                let cells: String = cells.iter().map(|cell| format!(" {} |", loud(cell, *figure))).collect();
                let _ = writeln!(page, "| `{name}` |{cells}");
            }
        }
        let notes = plan.systems.iter().map(|row| (row.name.name(), &row.note));
        let notes = notes.chain(plan.scenarios.iter().map(|column| (column.title(), &column.note)));
        let notes = notes.filter_map(|(name, note)| Some(format!("* `{name}`: {}\n", note.as_ref()?)));
        let notes: String = notes.collect();
        if notes.is_empty() { page } else { format!("{page}\n## Names\n\n{notes}") }
    }
}

fn upper(text: &str) -> String {
    text[..1].to_uppercase() + &text[1..]
}

fn loud(cell: &Cell, figure: Figure) -> String {
    let shown = cell.shows(figure);
    if figure == Figure::Found && !cell.found.is_empty() { format!("**{shown}**") } else { shown }
}

fn painted(cell: &Cell, figure: Figure, width: usize, style: Style) -> String {
    let shown = cell.shows(figure);
    let padding = " ".repeat(width.saturating_sub(shown.chars().count()).max(1));
    let tone = if cell.found.is_empty() { Tone::Good } else { Tone::Bad };
    format!("{}{padding}", if figure == Figure::Found { style.paint(tone, &shown) } else { shown })
}
