//! `schism lesson list`: lists the lessons and case studies.

use crate::lessons::{self, LessonFile, case_study};
use schism_commands::{CliError, CommandStatus, Terminal};
use schism_core::report::json_lines::to_json_line;
use schism_viewer::command_name;
use schism_viewer::terminal_style::wrap_with_prefix;
use serde_json::json;

/// Prints the lessons, followed by the case studies.
pub(crate) fn list(terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
    let (lessons, cases) = (lessons::builtin_lessons(), case_study::all_cases());
    if terminal.json {
        for LessonFile {
            name,
            title,
            lesson,
            model,
            ..
        } in &lessons
        {
            let variants = model.variant_names();
            terminal.line(&to_json_line(
                "lesson",
                json!({"name": name, "title": title, "version": lesson.version, "variants": variants}),
            ));
        }
        for case in &cases {
            terminal.line(&to_json_line(
                "case",
                json!({"name": case.name, "title": case.title, "minutes": case.minutes}),
            ));
        }
        terminal.line(&to_json_line(
            "lessons",
            json!({"lessons": lessons.len(), "cases": cases.len()}),
        ));
        return Ok(CommandStatus::Expected);
    }
    print_table(
        lessons
            .iter()
            .map(|lesson_file| (&*lesson_file.name, &*lesson_file.title)),
        terminal,
    );
    terminal.line("\nCase studies:");
    print_table(cases.iter().map(|case| (&*case.name, &*case.title)), terminal);
    let program = command_name();
    terminal.line(&format!("\nTo start a lesson or case study:\n  {program} lesson NAME"));
    terminal.line(&format!(
        "To show a lesson's results without answering:\n  {program} lesson NAME --reveal"
    ));
    Ok(CommandStatus::Expected)
}

fn print_table<'a>(rows: impl Iterator<Item = (&'a str, &'a str)> + Clone, terminal: &mut Terminal) {
    let width = rows.clone().map(|(name, _)| name.len()).max().unwrap_or(0) + 2;
    for (name, title) in rows {
        terminal.line(&terminal.style.replace_unsupported_chars(&wrap_with_prefix(
            &format!("{name:width$}"),
            title,
            width,
        )));
    }
}
