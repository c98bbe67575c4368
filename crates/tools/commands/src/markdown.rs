//! Puts arbitrary text into GitHub Flavored Markdown, so that it is shown as it is and never becomes markup.
//!
//! The results are single lines of inline content. They must not start a line, where `-` or `1.` would begin a list,
//! unless they are code.

use schism_checks::history::text_escaping::escape_control_chars;

/// Returns `text` with a backslash before each character that could be markup.
pub(crate) fn text(text: &str) -> String {
    let line = single_line(text);
    let mut escaped = String::new();
    for (offset, character) in line.char_indices() {
        let before = &line[..offset];
        let after = &line[offset + character.len_utf8()..];
        let is_markup = match character {
            '\\' | '`' | '*' | '~' | '[' | ']' | '<' | '>' | '&' | '$' => true,
            // Within a word, as in `lost_write`, an underscore is no emphasis.
            '_' => !(before.ends_with(char::is_alphanumeric) && after.starts_with(char::is_alphanumeric)),
            // GitHub makes links of bare addresses, and pictures of names between colons.
            ':' => !after.starts_with(' '),
            '.' => before.ends_with("www"),
            _ => false,
        };
        if is_markup {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}

/// Returns `text` as a code span.
pub(crate) fn code(text: &str) -> String {
    let line = single_line(text);
    let longest_run = line
        .split(|character| character != '`')
        .map(str::len)
        .max()
        .unwrap_or(0);
    let fence = "`".repeat(longest_run + 1);

    // A parser removes one space from both ends.
    let needs_padding = line.starts_with(['`', ' ']) || line.ends_with(['`', ' ']);
    let padding = if needs_padding { " " } else { "" };
    format!("{fence}{padding}{line}{padding}{fence}")
}

/// Returns the row of a table. Its `cells` are Markdown, in which a bar would end the cell even within code.
pub(crate) fn table_row(cells: &[String]) -> String {
    let cells: Vec<String> = cells.iter().map(|cell| cell.replace('|', "\\|")).collect();
    format!("| {} |\n", cells.join(" | "))
}

fn single_line(text: &str) -> String {
    escape_control_chars(text).replace('\n', " ")
}
