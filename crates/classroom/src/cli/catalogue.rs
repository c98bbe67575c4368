//! The lessons and the cases, one a line.

use crate::stories::{self, StoryFile, case};
use schism::report::json::line;
use schism_cli::{Exit, Failure, Terminal};
use schism_viewer::Program;
use schism_viewer::style::hang;
use serde_json::json;

/// Shows the lessons, then the cases.
pub(crate) fn list(terminal: &mut Terminal) -> Result<Exit, Failure> {
    let (lessons, cases) = (stories::catalogue(), case::cases());
    if terminal.json {
        for StoryFile { name, title, lesson, model, .. } in &lessons {
            let variants = model.variant_names();
            terminal.line(&line(
                "lesson",
                json!({"name": name, "title": title, "version": lesson.version, "variants": variants}),
            ))?;
        }
        for case in &cases {
            terminal.line(&line("case", json!({"name": case.name, "title": case.title, "minutes": case.minutes})))?;
        }
        terminal.line(&line("lessons", json!({"lessons": lessons.len(), "cases": cases.len()})))?;
        return Ok(Exit::Expected);
    }
    table(lessons.iter().map(|story| (&*story.name, &*story.title)), terminal)?;
    terminal.line("\nCases, to be solved from evidence:")?;
    table(cases.iter().map(|case| (&*case.name, &*case.title)), terminal)?;
    terminal.line(&format!(
        "\n{} lesson NAME tells a lesson or a case and asks;\n\
         with --reveal, a lesson shows what happens at once.",
        Program::CLASSROOM
    ))?;
    Ok(Exit::Expected)
}

fn table<'a>(rows: impl Iterator<Item = (&'a str, &'a str)> + Clone, terminal: &mut Terminal) -> Result<(), Failure> {
    let width = rows.clone().map(|(name, _)| name.len()).max().unwrap_or(0) + 2;
    for (name, title) in rows {
        terminal.line(&terminal.style.plain_text(&hang(&format!("{name:width$}"), title, width)))?;
    }
    Ok(())
}
