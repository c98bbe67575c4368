//! Loads a lesson for `schism lesson`, and runs its variants with a progress bar.

use super::terminal_io::{print_text, with_progress};
use crate::lessons::lesson_file::is_lesson_file;
use crate::lessons::{self, LessonFile, VariantComparison, case_study};
use schism_commands::recording_files::portable_scenario_arg;
use schism_commands::{CliError, Terminal};
use schism_lesson_models::model_description::LessonVariant;
use schism_report::command_name;
use schism_report::terminal_style::{LINE_WIDTH, wrap_text};
use schism_run::RunError;
use schism_scenario::name_suggestions::allowed_names_help;
use schism_scenario::size_limits;
use std::path::Path;

/// Loads the built-in lesson called `name`, or else the lesson file at that path.
pub(super) fn load_lesson(name: &str) -> Result<LessonFile, CliError> {
    if let Some(builtin) = lessons::find_lesson(name) {
        return Ok(builtin);
    }

    let path = Path::new(name);
    if !path.exists() {
        let names = [lessons::lesson_registry::lesson_names(), case_study::case_names()].concat();
        let allowed = allowed_names_help(name, names);
        return Err(CliError::input(format!(
            "no lesson, case study or file named `{name}`; {allowed}"
        )));
    }

    let text = size_limits::read_scenario_file(path)
        .map_err(|error| CliError::input(format!("cannot read {name}: {error}")))?;
    if !is_lesson_file(&text) {
        let help = format!(
            "to run it as a scenario:\n  {} compare {}",
            command_name(),
            portable_scenario_arg(name)
        );
        return Err(CliError::input(format!("{name} is not a lesson file; {help}")));
    }

    LessonFile::parse(name, &text).map_err(CliError::from)
}

/// Runs `variants` of a lesson with a progress bar.
pub(super) fn simulate(
    lesson_file: &LessonFile,
    variants: impl Iterator<Item = &'static LessonVariant>,
    seed: u64,
    terminal: &Terminal,
) -> Result<VariantComparison, RunError> {
    let variants: Vec<_> = variants.collect();
    with_progress(terminal, variants.len(), |on_progress| {
        lessons::compare_with_progress(&*lesson_file.model, variants, seed, on_progress)
    })
}

/// Runs all variants. For a modified lesson, also determines the correct choices, and lists the questions that no longer
/// apply.
pub(super) fn simulate_all(
    lesson_file: &mut LessonFile,
    seed: u64,
    terminal: &mut Terminal,
) -> Result<VariantComparison, CliError> {
    let comparison = simulate(lesson_file, lesson_file.model.variants().iter(), seed, terminal)?;
    let LessonFile { lesson, model, .. } = lesson_file;
    if !lesson.needs_answer_key() {
        return Ok(comparison);
    }

    with_progress(terminal, 1, |_| lesson.compute_answer_key(&**model, &comparison))?;
    if !terminal.json {
        for (number, reason) in &lesson.skipped {
            let text = format!("The file's question {number} is skipped: with these parameters, {reason}.");
            print_text(terminal, &format!("\n{}\n", wrap_text(&text, LINE_WIDTH, 0)));
        }
    }
    Ok(comparison)
}
