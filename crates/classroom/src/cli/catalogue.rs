//! The lessons and the cases, one a line.

use crate::stories;
use crate::stories::case;
use schism::report::json;
use schism_cli::{Exit, Failure, Terminal};
use schism_viewer::Program;
use schism_viewer::style::hang;
use serde::Serialize;

#[derive(Serialize)]
struct LessonLine<'a> {
    name: &'a str,
    title: &'a str,
    version: u32,
    variants: Vec<&'static str>,
}

#[derive(Serialize)]
struct CaseLine<'a> {
    name: &'a str,
    title: &'a str,
    minutes: u32,
}

/// Shows the lessons, then the cases.
pub fn list(terminal: &mut Terminal) -> Result<Exit, Failure> {
    let (lessons, cases) = (stories::catalogue(), case::cases());
    if terminal.json {
        for story in &lessons {
            let (variants, version) = (story.model.variant_names(), story.lesson.version);
            let line = LessonLine { name: &story.name, title: &story.title, version, variants };
            terminal.line(&json::line("lesson", line))?;
        }
        for case in &cases {
            let line = CaseLine { name: &case.name, title: &case.title, minutes: case.minutes };
            terminal.line(&json::line("case", line))?;
        }
        let counts = serde_json::json!({"lessons": lessons.len(), "cases": cases.len()});
        terminal.line(&json::line("lessons", counts))?;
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
