//! Aligns text in columns.

use crate::terminal_style::{Highlight, TerminalStyle};

/// The space between two columns that are as wide as their contents, in characters.
const GAP: usize = 2;

/// The width and alignment of a column.
#[derive(Debug, Clone, Copy)]
pub enum Column {
    /// Aligned to the left, and as wide as its widest cell.
    Left,
    /// Aligned to the right, and as wide as its widest cell.
    Right,
    /// Aligned to the left in this many characters, which include at least one space before the next column.
    Fixed(usize),
}

/// The contents of a table cell.
#[derive(Debug, Clone)]
pub struct TextCell {
    /// The lines of text, without colour codes.
    pub lines: Vec<String>,
    /// The highlight of each line.
    pub highlight: Option<Highlight>,
}

impl From<String> for TextCell {
    fn from(line: String) -> TextCell {
        TextCell {
            lines: vec![line],
            highlight: None,
        }
    }
}

/// Returns the lines of a table, without trailing spaces. The last of `columns` also applies to all further columns.
///
/// # Panics
/// Panics if `columns` is empty.
pub fn format_rows(
    columns: &[Column],
    rows: impl IntoIterator<Item = impl IntoIterator<Item = impl Into<TextCell>>>,
    style: TerminalStyle,
) -> Vec<String> {
    let rows: Vec<Vec<TextCell>> = rows
        .into_iter()
        .map(|row| row.into_iter().map(Into::into).collect())
        .collect();
    let column_count = rows.iter().map(Vec::len).max().unwrap_or(0);
    let widths: Vec<usize> = (0..column_count).map(|index| content_width(&rows, index)).collect();

    let mut lines = Vec::new();
    for row in &rows {
        let height = row.iter().map(|cell| cell.lines.len()).max().unwrap_or(0);
        for line_index in 0..height {
            let mut line = String::new();
            for (index, cell) in row.iter().enumerate() {
                let column = columns[index.min(columns.len() - 1)];
                line += &format_cell_line(cell, line_index, column, widths[index], style);
            }
            lines.push(line.trim_end().to_owned());
        }
    }
    lines
}

/// Returns the length of the longest line in the column at `index`, in characters.
fn content_width(rows: &[Vec<TextCell>], index: usize) -> usize {
    let lines = rows
        .iter()
        .filter_map(|row| row.get(index))
        .flat_map(|cell| &cell.lines);
    lines.map(|line| line.chars().count()).max().unwrap_or(0)
}

/// Returns one line of a cell, highlighted and padded up to the next column.
fn format_cell_line(
    cell: &TextCell,
    line_index: usize,
    column: Column,
    content_width: usize,
    style: TerminalStyle,
) -> String {
    let text = cell.lines.get(line_index).map_or("", String::as_str);
    let length = text.chars().count();
    let painted = match cell.highlight {
        Some(highlight) if !text.is_empty() => style.paint(highlight, text),
        _ => text.to_owned(),
    };

    match column {
        Column::Left => painted + &" ".repeat(content_width - length + GAP),
        Column::Right => " ".repeat(content_width - length) + &painted + &" ".repeat(GAP),
        Column::Fixed(width) => painted + &" ".repeat(width.saturating_sub(length).max(1)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let rows = [["Zürich", "7", "a"], ["Oslo", "1234", ""]].map(|row| row.map(String::from));
        let lines = format_rows(&[Column::Left, Column::Right], rows, TerminalStyle::PLAIN);
        assert_eq!(lines, ["Zürich     7  a", "Oslo    1234"]);
    }

    #[test]
    fn cells_have_several_lines_and_colour_takes_no_space() {
        let cell = |lines: &[&str], highlight| TextCell {
            lines: lines.iter().map(|&line| line.into()).collect(),
            highlight,
        };
        let row = [
            cell(&["no"], Some(Highlight::Bad)),
            cell(&["a", "too long"], None),
            cell(&["b", "c"], None),
        ];

        let lines = format_rows(
            &[Column::Fixed(4)],
            [row],
            TerminalStyle {
                colour: true,
                unicode: true,
            },
        );

        // Every column is four characters wide. A longer text is followed by one space.
        assert_eq!(lines, ["\x1b[31mno\x1b[0m  a   b", "    too long c"]);
    }
}
