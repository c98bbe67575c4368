//! `schism lesson list`: lists the lessons and case studies.

use crate::lessons::{self, LessonFile, case_study};
use schism_commands::{CliError, CommandStatus, Terminal};
use schism_report::command_name;
use schism_report::json_lines::to_json_line;
use schism_report::terminal_style::wrap_with_prefix;
use serde_json::json;

/// Prints the lessons, followed by the case studies.
pub(crate) fn list(terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
    let lessons = lessons::builtin_lessons();
    let cases = case_study::all_cases();
    if terminal.json {
        print_json(&lessons, &cases, terminal);
        return Ok(CommandStatus::Expected);
    }

    print_table(lessons.iter().map(|file| (&*file.name, &*file.title)), terminal);
    terminal.line("\nCase studies:");
    print_table(cases.iter().map(|case| (&*case.name, &*case.title)), terminal);

    let program = command_name();
    terminal.line(&format!("\nTo start a lesson or case study:\n  {program} lesson NAME"));
    terminal.line(&format!(
        "To show a lesson's results without answering:\n  {program} lesson NAME --reveal"
    ));
    Ok(CommandStatus::Expected)
}

fn print_json(lessons: &[LessonFile], cases: &[case_study::CaseStudy], terminal: &mut Terminal) {
    for file in lessons {
        let fields = json!({
            "name": file.name,
            "title": file.title,
            "version": file.lesson.version,
            "variants": file.model.variant_names(),
        });
        terminal.line(&to_json_line("lesson", fields));
    }

    for case in cases {
        let fields = json!({"name": case.name, "title": case.title, "minutes": case.minutes});
        terminal.line(&to_json_line("case", fields));
    }

    let counts = json!({"lessons": lessons.len(), "cases": cases.len()});
    terminal.line(&to_json_line("lessons", counts));
}

fn print_table<'a>(rows: impl Iterator<Item = (&'a str, &'a str)> + Clone, terminal: &mut Terminal) {
    let width = rows.clone().map(|(name, _)| name.len()).max().unwrap_or(0) + 2;
    for (name, title) in rows {
        let row = wrap_with_prefix(&format!("{name:width$}"), title, width);
        terminal.line(&terminal.style.replace_unsupported_chars(&row));
    }
}
