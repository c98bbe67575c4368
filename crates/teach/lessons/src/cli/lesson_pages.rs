//! The files that `lesson --html` and `lesson --slides` write.

use crate::lessons::{LessonFile, VariantComparison};
use crate::playground::lesson_api::RecordedLesson;
use schism_commands::{CliError, Terminal};
use schism_report::terminal_style::{LINE_WIDTH, wrap_text};

/// Renders the page of a lesson, and lists the slides that do not apply. `command` shows `comparison` in a terminal.
pub(super) fn render_story(
    lesson_file: &LessonFile,
    comparison: &VariantComparison,
    command: String,
    terminal: &mut Terminal,
) -> Result<String, CliError> {
    let recorded = RecordedLesson::new(lesson_file, comparison, command)?;
    print_notices(recorded.notices(), terminal);
    Ok(recorded.to_html())
}

/// Renders the slides of a lesson, and lists those that do not apply.
pub(super) fn render_slides(
    lesson_file: &LessonFile,
    comparison: &VariantComparison,
    terminal: &mut Terminal,
) -> Result<String, CliError> {
    let presentation = lesson_file.present(comparison)?;
    let notices = &presentation.notices;
    if presentation.slides.is_empty() {
        return Err(CliError::input(format!(
            "no slide applies; correct or remove them:\n{}",
            notices.join("\n")
        )));
    }

    print_notices(notices, terminal);
    Ok(presentation.to_html())
}

fn print_notices(notices: &[String], terminal: &mut Terminal) {
    for notice in notices {
        terminal.print_note(&wrap_text(notice, LINE_WIDTH, 0));
    }
}
