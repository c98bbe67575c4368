//! Writes text or JSON to standard output, and detects colour and Unicode support.

use super::exit_status::{CliError, CommandStatus};
use super::warn::warn;
use super::{OutputArgs, OutputFormat};
use crate::report::Report;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use schism_checks::history::text_escaping::escape_control_chars;
use schism_report::TerminalStyle;
use std::io::{self, ErrorKind, IsTerminal, Write, stderr, stdout};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

/// The environment variable that enables logging, with a `tracing-subscriber` filter.
const LOG_ENV_VAR: &str = "SCHISM_LOG";

/// A handle to standard output, with its text style and format. Write errors are deferred until the command exits.
pub struct Terminal {
    /// The colour and character set settings.
    pub style: TerminalStyle,
    /// Whether output is JSON lines.
    pub json: bool,
    /// The first write error. Later output is discarded, but the command continues so that its exit code still reports
    /// the result.
    error: Option<io::Error>,
}

impl Terminal {
    /// Detects the style from standard output, the locale and `NO_COLOR`.
    pub(crate) fn new(output: OutputArgs) -> Terminal {
        let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        let colour =
            stdout().is_terminal() && variable("NO_COLOR").is_none() && variable("TERM").as_deref() != Some("dumb");
        let style = TerminalStyle {
            colour,
            unicode: !output.ascii && is_utf8(&variable),
        };

        Terminal {
            style,
            json: output.format == OutputFormat::Json,
            error: None,
        }
    }

    /// Writes a report as text or as JSON.
    pub fn print_report(&mut self, report: &impl Report) {
        if self.json {
            self.line(&report.to_json())
        } else {
            self.print(&report.to_text(self.style))
        }
    }

    /// Writes text. Control characters are escaped, except for schism's own colour codes.
    pub fn print(&mut self, text: &str) {
        if self.error.is_none() {
            self.error = stdout().lock().write_all(self.style.sanitize(text).as_bytes()).err();
        }
    }

    /// Returns `true` if a write has failed, for example because the pipe was closed (`schism sweep | head -1`) or the
    /// disk is full.
    pub fn has_write_error(&self) -> bool {
        self.error.is_some()
    }

    /// Flushes the output and returns the final exit status. A closed pipe is ignored. Any other write error changes
    /// the status to [`CommandStatus::Harness`], unless `status` reports a violation.
    pub(crate) fn finish(&mut self, status: CommandStatus) -> CommandStatus {
        self.flush();
        match &self.error {
            Some(error) if error.kind() != ErrorKind::BrokenPipe => {
                warn(&format!("warning: cannot write to standard output: {error}"));
                if status == CommandStatus::Violation {
                    status
                } else {
                    CommandStatus::Harness
                }
            }
            _ => status,
        }
    }

    /// Flushes standard output, for example before a prompt.
    pub fn flush(&mut self) {
        if self.error.is_none() {
            self.error = stdout().lock().flush().err();
        }
    }

    /// Writes one line.
    pub fn line(&mut self, text: &str) {
        self.print(&format!("{text}\n"))
    }

    /// Writes a note that is not part of the result. The note goes to stderr if the output format is JSON.
    pub fn print_note(&mut self, text: &str) {
        if self.json { warn(text) } else { self.line(text) }
    }

    /// Creates a progress bar on stderr. The bar is hidden unless stderr is a terminal. If `length` is `None`, a
    /// counter is shown instead of a bar.
    ///
    /// # Panics
    /// Panics if the built-in template is invalid, which would be a bug.
    pub fn progress_bar(&self, length: impl Into<Option<u64>>, message: &str) -> ProgressBar {
        let length = length.into();
        let target = if stderr().is_terminal() {
            ProgressDrawTarget::stderr()
        } else {
            ProgressDrawTarget::hidden()
        };
        let bar =
            ProgressBar::with_draw_target(length, target).with_message(escape_control_chars(message).into_owned());

        let template = match (length, self.style.unicode) {
            (None, _) => "{msg}: {pos} in {elapsed}, {per_sec}",
            (Some(_), true) => "{msg} {wide_bar} {pos}/{len}, {per_sec}, {eta} left",
            (Some(_), false) => "{msg} [{wide_bar}] {pos}/{len}, {per_sec}, {eta} left",
        };
        let mut style = ProgressStyle::with_template(template).expect("the template should be valid");
        if !self.style.unicode {
            style = style.progress_chars("=> ");
        }
        bar.with_style(style)
    }
}

/// Returns `true` if the locale uses UTF-8. Windows terminals have no locale variables, so they are assumed to support
/// Unicode.
fn is_utf8(variable: &dyn Fn(&str) -> Option<String>) -> bool {
    let locale = ["LC_ALL", "LC_CTYPE", "LANG"].into_iter().find_map(variable);
    match locale {
        Some(locale) => {
            let locale = locale.to_ascii_lowercase();
            locale.contains("utf-8") || locale.contains("utf8")
        }
        None => cfg!(windows),
    }
}

/// Enables logging to stderr if `SCHISM_LOG` is set.
pub(crate) fn start_logging() -> Result<(), CliError> {
    let Ok(filter) = std::env::var(LOG_ENV_VAR) else {
        return Ok(());
    };
    let filter: Targets = filter
        .parse()
        .map_err(|error| CliError::Usage(format!("invalid log filter {LOG_ENV_VAR}={filter}: {error}")))?;

    // A full or closed stderr must not end the run.
    let lines = tracing_subscriber::fmt::layer()
        .log_internal_errors(false)
        .with_writer(stderr);
    tracing_subscriber::registry()
        .with(filter)
        .with(lines.with_ansi(stderr().is_terminal()))
        .init();
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_set_locale_variable_wins() {
        let with = |pairs: &[(&str, &str)]| {
            is_utf8(&|name: &str| {
                let (_, value) = pairs.iter().find(|(key, _)| *key == name)?;
                Some(value.to_string())
            })
        };

        assert!(with(&[("LANG", "de_DE.UTF-8")]));
        assert!(with(&[("LC_ALL", "C.utf8"), ("LANG", "C")]));
        assert!(!with(&[("LC_ALL", "C"), ("LANG", "de_DE.UTF-8")]));
        assert_eq!(with(&[]), cfg!(windows));
    }
}
