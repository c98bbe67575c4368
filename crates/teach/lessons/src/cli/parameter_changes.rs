//! The `--set` option of `lesson`, which changes a parameter without a copy of the lesson's file.

use crate::lessons::LessonFile;
use crate::lessons::slider::Slider;
use schism_commands::CliError;
use schism_report::shell_quote;
use schism_report::terminal_style::TerminalStyle;
use schism_report::text_table::{Column, format_rows};
use std::fmt;
use std::str::FromStr;

/// The argument of one `--set`.
#[derive(Debug, Clone)]
pub(super) struct ParameterChange {
    name: String,
    value: toml::Value,
}

impl FromStr for ParameterChange {
    type Err = &'static str;

    /// Reads the value as it would be written in the file, except that a string needs no quotes.
    fn from_str(text: &str) -> Result<ParameterChange, Self::Err> {
        let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
        let value = value.trim();
        Ok(ParameterChange {
            name: name.trim().to_owned(),
            value: value.parse().unwrap_or_else(|_| value.into()),
        })
    }
}

impl fmt::Display for ParameterChange {
    /// Writes the option, in the form in which it is typed.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = match &self.value {
            toml::Value::String(text) => text.clone(),
            value => value.to_string(),
        };
        write!(f, "--set {}={}", shell_quote(&self.name), shell_quote(&value))
    }
}

/// Returns `lesson` with the changes applied. Of several values for one parameter, the last one counts.
pub(super) fn apply_changes(lesson: LessonFile, changes: &[ParameterChange]) -> Result<LessonFile, CliError> {
    if changes.is_empty() {
        return Ok(lesson);
    }

    let entries = changes.iter().map(|change| (change.name.clone(), change.value.clone()));
    lesson
        .with_parameters(&entries.collect())
        .map_err(|error| CliError::input(format!("--set: {}\nhelp: {}", error.problem, error.help)))
}

/// Returns the option that moves `slider` to its far end.
pub(super) fn example_option(slider: &Slider) -> String {
    let is_in_upper_half = slider.value > slider.min.midpoint(slider.max);
    let end = if is_in_upper_half { slider.min } else { slider.max };
    format!("--set {}={end}", slider.parameter)
}

/// Returns the changes to the parameters that have no slider.
pub(super) fn without_sliders(changes: &[ParameterChange], sliders: &[Slider]) -> Vec<ParameterChange> {
    let mut changes = changes.to_vec();
    changes.retain(|change| sliders.iter().all(|slider| slider.parameter != change.name));
    changes
}

/// Formats a line for each slider, with its parameter, value, range and label.
pub(super) fn format_sliders(sliders: &[Slider]) -> String {
    let rows = sliders.iter().map(|slider| {
        let range = format!("{} to {} {}", slider.min, slider.max, slider.unit);
        vec![
            format!("{}={}", slider.parameter, slider.value),
            range.trim_end().to_owned(),
            slider.label.clone(),
        ]
    });
    let lines = format_rows(&[Column::Left], rows, TerminalStyle::PLAIN);
    lines.iter().map(|line| format!("  {}\n", line.trim_end())).collect()
}
