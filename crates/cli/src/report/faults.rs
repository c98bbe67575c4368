//! The kinds of fault: as a list for a terminal, and as the table of `docs/FAULTS.md`.

use super::model::{Report, Text};
use schism::fault::kind::{Description, Drawn};
use schism::fault::kinds::{Entry, FaultKind};
use schism_viewer::style::wrap;

/// Where the table begins in a document.
const BEGIN: &str = "<!-- made by `cargo run -- list --faults --markdown docs/FAULTS.md` -->\n";
/// Where it ends.
const END: &str = "<!-- end of what is made -->\n";
/// Columns of the document.
const COLUMNS: usize = 120;

impl Report for Entry {
    const KIND: &str = "fault_kind";

    fn describe(&self, text: &mut Text) {
        let Description { name, does, fields, .. } = self.description;
        let column = FaultKind::NAMES.iter().map(|name| name.len()).max().unwrap_or(0) + 2;
        let fields: Vec<String> = fields.iter().map(|field| format!("{}: {}", field.name, field.words)).collect();
        text.row(column, name, format!("{does}. Fields: {}.", fields.join("; ")));
    }
}

fn row(sort: &Description) -> String {
    let fields: Vec<String> = sort.fields.iter().map(|field| format!("`{}`", field.name)).collect();
    let drawn = match sort.drawn {
        Drawn::Freely => "freely".to_owned(),
        Drawn::IfNamed => "if named".to_owned(),
        Drawn::Never(because) => format!("never: {because}"),
    };
    format!("| `{}` | {} | {} | {drawn} |\n", sort.name, fields.join(", "), sort.does)
}

/// The generated part of the document: which kinds take roles, and a row for each kind.
fn table() -> String {
    let roles = format!("Roles are allowed in {}; the others name hosts.", FaultKind::role_takers().join(", "));
    let rows: String = FaultKind::DESCRIPTIONS.iter().map(row).collect();
    let head = "| fault | fields | what happens | the nemesis draws it |\n|---|---|---|---|\n";
    format!("\n{}\n\n{head}{rows}\n", wrap(&roles, COLUMNS, 0))
}

/// A document lacks the markers of the table.
#[derive(Debug, PartialEq, thiserror::Error)]
#[error("there is no place for the table: write the lines\n{BEGIN}{END}where it belongs")]
pub(crate) struct MissingMarkers;

/// A document with its table of faults generated again.
pub(crate) fn written(document: &str) -> Result<String, MissingMarkers> {
    let (before, rest) = document.split_once(BEGIN).ok_or(MissingMarkers)?;
    let (_, after) = rest.split_once(END).ok_or(MissingMarkers)?;
    Ok(format!("{before}{BEGIN}{}{END}{after}", table()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_stands_around_the_table_stays() {
        let made = written(&format!("before\n{BEGIN}as it was\n{END}after\n")).unwrap();
        assert!(made.starts_with("before\n") && made.ends_with("after\n") && !made.contains("as it was"));
        assert_eq!(written(&made).as_ref(), Ok(&made));
        assert!(written("a page without it").unwrap_err().to_string().contains(BEGIN));
        assert!(FaultKind::DESCRIPTIONS.iter().all(|sort| made.contains(&row(sort))));
    }

    #[test]
    fn the_page_has_the_table_that_the_command_writes() {
        let page = include_str!("../../../../docs/FAULTS.md");
        assert_eq!(page, written(page).unwrap(), "update it: cargo run -- list --faults --markdown docs/FAULTS.md");
    }
}
