//! Formats the kinds of fault as a list for the terminal and as the table in `docs/FAULTS.md`.

use super::render::{Report, TextBuilder};
use schism::fault::definition::{FaultDescriptor, NemesisPolicy};
use schism::fault::kinds::{FaultCatalogueEntry, FaultKind};
use schism_viewer::style::wrap;

/// The marker at the start of the generated table.
const START_MARKER: &str = "<!-- made by `cargo run -- list --faults --markdown docs/FAULTS.md` -->\n";
/// The marker at the end of the generated table.
const END_MARKER: &str = "<!-- end of what is made -->\n";
/// The line width of the document.
const DOCUMENT_WIDTH: usize = 120;

impl Report for FaultCatalogueEntry {
    const KIND: &str = "fault_kind";

    fn describe(&self, text: &mut TextBuilder) {
        let FaultDescriptor { name, summary, fields, .. } = self.descriptor;
        let column = FaultKind::NAMES.iter().map(|name| name.len()).max().unwrap_or(0) + 2;
        let fields: Vec<String> = fields.iter().map(|field| format!("{}: {}", field.name, field.description)).collect();
        text.row(column, name, format!("{summary}. Fields: {}.", fields.join("; ")));
    }
}

fn row(description: &FaultDescriptor) -> String {
    let fields: Vec<String> = description.fields.iter().map(|field| format!("`{}`", field.name)).collect();
    let nemesis = match description.nemesis_policy {
        NemesisPolicy::ByDefault => "by default".to_owned(),
        NemesisPolicy::IfNamed => "if named".to_owned(),
        NemesisPolicy::Never(because) => format!("never: {because}"),
    };
    format!("| `{}` | {} | {} | {nemesis} |\n", description.name, fields.join(", "), description.summary)
}

/// Returns the generated section: the kinds that accept roles, and one row per kind.
fn table() -> String {
    let roles = format!("Roles are allowed in {}; the others name hosts.", FaultKind::kinds_with_roles().join(", "));
    let rows: String = FaultKind::DESCRIPTORS.iter().map(row).collect();
    let head = "| fault | fields | effect | used by the nemesis |\n|---|---|---|---|\n";
    format!("\n{}\n\n{head}{rows}\n", wrap(&roles, DOCUMENT_WIDTH, 0))
}

/// The error returned when a document lacks the table's markers.
#[derive(Debug, PartialEq, thiserror::Error)]
#[error("cannot find the table; add the lines\n{START_MARKER}{END_MARKER}where it belongs")]
pub(crate) struct MissingMarkers;

/// Returns `document` with its fault table regenerated.
pub(crate) fn regenerate_table(document: &str) -> Result<String, MissingMarkers> {
    let (before, rest) = document.split_once(START_MARKER).ok_or(MissingMarkers)?;
    let (_, after) = rest.split_once(END_MARKER).ok_or(MissingMarkers)?;
    Ok(format!("{before}{START_MARKER}{}{END_MARKER}{after}", table()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_around_table_is_preserved() {
        let updated = regenerate_table(&format!("before\n{START_MARKER}as it was\n{END_MARKER}after\n")).unwrap();
        assert!(updated.starts_with("before\n") && updated.ends_with("after\n") && !updated.contains("as it was"));
        assert_eq!(regenerate_table(&updated).as_ref(), Ok(&updated));
        assert!(regenerate_table("a page without it").unwrap_err().to_string().contains(START_MARKER));
        assert!(FaultKind::DESCRIPTORS.iter().all(|description| updated.contains(&row(description))));
    }

    #[test]
    fn fault_table_in_docs_is_up_to_date() {
        let page = include_str!("../../../../docs/FAULTS.md");
        assert_eq!(
            page,
            regenerate_table(page).unwrap(),
            "the table is out of date; run: cargo run -- list --faults --markdown docs/FAULTS.md"
        );
    }
}
