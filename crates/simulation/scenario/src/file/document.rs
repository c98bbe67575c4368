//! TOML documents, with errors that point to the offending line.

use super::FORMAT_VERSION;
use super::compact_row_format;
use super::toml_deserializer::{TypeErrorKind, ValueDeserializer};
use super::validation::{PathSegment, ValidationError};
use crate::name_suggestions::allowed_names_help;
use crate::{size_limits, units};
use schism_checks::history::text_escaping::{escape_control_chars, mask_control_chars};
use serde::de::DeserializeOwned;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// Formats `file:line:column`, or only the file name if `line` is 0.
fn format_location(file: &str, line: usize, column: usize) -> String {
    if line == 0 {
        file.to_string()
    } else {
        format!("{file}:{line}:{column}")
    }
}

/// An error in a scenario file, with its location and help text.
#[derive(Clone, thiserror::Error)]
#[error("{}: {}", format_location(.file, *.line, *.column), .problem)]
pub struct ScenarioError {
    /// The file name, or a label for the source.
    pub file: String,
    /// The 1-based line number, or 0 if the error has no location.
    pub line: usize,
    /// The 1-based column, in characters.
    pub column: usize,
    /// The error message.
    pub problem: String,
    /// Help text, such as the allowed values.
    pub help: Option<String>,
    text: Arc<str>,
    /// The length of the marked span in bytes, or 0 if the line is too long to show.
    marked_bytes: usize,
}

/// The maximum length of a source line quoted in an error. For longer lines, only the position is shown.
const MAX_QUOTED_LINE_BYTES: usize = 1_000;

#[doc(hidden)]
impl ScenarioError {
    fn with_span(file: &str, text: &str, span: Range<usize>, problem: String, help: Option<String>) -> ScenarioError {
        let start = span.start.min(text.len());
        let before = &text[..start];
        let line_start = before.rfind('\n').map_or(0, |newline| newline + 1);

        // Mark only the first line of the span. Quoting a whole table would obscure the message.
        let line_end = text[start..].find('\n').map_or(text.len(), |newline| start + newline);
        let length = span.end.min(line_end).saturating_sub(start).max(1);
        let is_quotable = line_end - line_start <= MAX_QUOTED_LINE_BYTES;

        ScenarioError {
            file: escape_control_chars(file).into_owned(),
            line: before.matches('\n').count() + 1,
            column: text[line_start..start].chars().count() + 1,
            problem: escape_control_chars(&problem).into_owned(),
            help: help.map(|help| escape_control_chars(&help).into_owned()),
            text: mask_control_chars(text).into(),
            marked_bytes: if is_quotable { length } else { 0 },
        }
    }

    /// Creates an error without a source location, for example for a file that cannot be read.
    pub fn without_location(file: &str, problem: String, help: String) -> ScenarioError {
        ScenarioError {
            file: escape_control_chars(file).into_owned(),
            line: 0,
            column: 0,
            problem: escape_control_chars(&problem).into_owned(),
            help: Some(help),
            text: "".into(),
            marked_bytes: 0,
        }
    }

    /// Formats the error as plain text: the message, the source line with a marker, and the help text.
    pub fn to_plain_text(&self) -> String {
        let mut text = self.to_string();
        if let Some(excerpt) = self.source_excerpt() {
            text += &format!("\n{excerpt}");
        }
        if let Some(help) = &self.help {
            text += &format!("\nhelp: {help}");
        }
        text
    }

    /// Returns the offending line with a marker below it, if it can be shown.
    fn source_excerpt(&self) -> Option<String> {
        if self.marked_bytes == 0 {
            return None;
        }
        let line = self.text.lines().nth(self.line.checked_sub(1)?)?;

        let width = self.line.to_string().len();
        let gap = " ".repeat(self.column - 1);
        let remaining_chars = line.chars().count().saturating_sub(self.column - 1);
        let marker = "^".repeat(self.marked_bytes.min(remaining_chars).max(1));
        Some(format!("{} | {line}\n{:width$} | {gap}{marker}", self.line, ""))
    }
}

impl fmt::Debug for ScenarioError {
    /// Uses the plain-text format so that `unwrap` prints a readable error.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.to_plain_text())
    }
}

/// Replaces CRLF with LF. The TOML parser would otherwise keep the carriage returns in multi-line strings.
pub fn normalize_line_endings(text: &str) -> String {
    text.replace("\r\n", "\n")
}

/// A TOML source file, used to create errors with locations in scenarios and in other TOML formats.
#[derive(Clone, Copy)]
pub struct TomlDocument<'a> {
    /// The file name.
    pub file: &'a str,
    /// The file contents.
    pub text: &'a str,
    /// The help text for an error that has no specific remedy.
    pub format_help: &'a str,
    /// The help text for a value that should be a list.
    pub list_help: &'a str,
}

impl<'a> TomlDocument<'a> {
    /// Creates a document with the help texts for a scenario.
    pub fn new(file: &'a str, text: &'a str) -> TomlDocument<'a> {
        let format_help = "for examples of the format, see the scenarios shown by `schism list`";
        TomlDocument {
            file,
            text,
            format_help,
            list_help: "write a list in square brackets",
        }
    }

    /// Parses the document into its root table.
    ///
    /// # Errors
    /// Returns an error if the document is too large, is not valid TOML, or does not have the supported `version`.
    pub fn parse(&self) -> Result<Spanned<DeTable<'a>>, ScenarioError> {
        let root = self.parse_any_version()?;
        self.check_version(root.get_ref(), FORMAT_VERSION)?;
        Ok(root)
    }

    pub(super) fn parse_any_version(&self) -> Result<Spanned<DeTable<'a>>, ScenarioError> {
        self.check_size()?;
        DeTable::parse(self.text)
            .map_err(|error| self.error(error.span().unwrap_or(0..0), error.message(), self.format_help))
    }

    /// Validates the entry `name` of the `expect` table in `root`, for a file that is not a scenario.
    ///
    /// # Errors
    /// Returns an error that points to the first value that is out of range.
    pub fn check_expectation(
        &self,
        root: &DeTable,
        name: &str,
        expectation: &crate::SystemExpectation,
    ) -> Result<(), ScenarioError> {
        super::validation::validate_expectation(name, expectation, None)
            .map_err(|error| self.convert_validation_error(root, error))
    }

    /// Creates an error that points to the byte range `span`. If that is a number with a unit, the help names the unit.
    pub fn error(&self, span: Range<usize>, problem: impl Into<String>, help: impl Into<String>) -> ScenarioError {
        let help = units::mention_unit_at(help.into(), self.text, span.clone());
        ScenarioError::with_span(self.file, self.text, span, problem.into(), Some(help))
    }

    /// Checks that the document does not have too many bytes or values.
    fn check_size(&self) -> Result<(), ScenarioError> {
        let values = size_limits::estimate_value_count(self.text);
        if self.text.len() as u64 <= size_limits::MAX_FILE_BYTES && values <= size_limits::MAX_TOML_VALUES {
            return Ok(());
        }

        let problem = format!("file is too large: {} bytes, {values} values", self.text.len());
        let help = format!(
            "allowed: {} bytes, {} values",
            size_limits::MAX_FILE_BYTES,
            size_limits::MAX_TOML_VALUES
        );
        Err(ScenarioError::without_location(self.file, problem, help))
    }

    /// Checks that the `version` field is `supported`.
    pub(super) fn check_version(&self, root: &DeTable, supported: u64) -> Result<(), ScenarioError> {
        let help = format!("this build supports version {supported}; write `version = {supported}`, or upgrade schism");
        if root.is_empty() {
            return Err(self.error(0..0, "the file is empty", "start from a copy of a file in `sims/`"));
        }
        let Some(version) = root.get("version") else {
            return Err(self.error(0..0, "missing field `version`", help));
        };

        let number = compact_row_format::to_unsigned(version.get_ref());
        match number {
            Some(number) if number == supported => Ok(()),
            Some(number) => Err(self.error(version.span(), format!("unsupported format version {number}"), help)),
            None => Err(self.error(version.span(), "expected the version to be an integer", help)),
        }
    }

    /// Deserializes a value from the document.
    ///
    /// # Errors
    /// Returns an error that points to the value if it is not a valid `T`.
    pub fn deserialize<T: DeserializeOwned>(&self, value: &Spanned<DeValue>) -> Result<T, ScenarioError> {
        self.deserialize_with_siblings(value.clone(), &[])
    }

    /// Deserializes `table` without the fields that are named in `others`.
    pub(super) fn deserialize_rest<T: DeserializeOwned>(
        &self,
        table: &Spanned<&DeTable>,
        others: &[&str],
    ) -> Result<T, ScenarioError> {
        let mut rest = DeTable::new();
        for (key, value) in table.get_ref().iter() {
            if !others.contains(&key.get_ref().as_ref()) {
                rest.insert(key.clone(), value.clone());
            }
        }
        self.deserialize_with_siblings(Spanned::new(table.span(), DeValue::Table(rest)), others)
    }

    /// Deserializes `value`. If one of its own fields is unknown, the help also lists `siblings`.
    fn deserialize_with_siblings<T: DeserializeOwned>(
        &self,
        value: Spanned<DeValue>,
        siblings: &[&str],
    ) -> Result<T, ScenarioError> {
        let value_span = value.span();
        let keys = value.get_ref().as_table().into_iter().flat_map(DeTable::keys);
        let key_spans: Vec<Range<usize>> = keys.map(Spanned::span).collect();

        T::deserialize(ValueDeserializer(value)).map_err(|error| {
            let span = error.span.unwrap_or(value_span);
            let is_own_field = key_spans.contains(&span);
            let siblings = if is_own_field { siblings } else { &[] };
            let help = match error.kind {
                TypeErrorKind::UnknownName(name, allowed) | TypeErrorKind::UnknownVariant(name, allowed) => {
                    allowed_names_help(&name, [allowed, siblings].concat())
                }
                TypeErrorKind::MissingField(name) => format!("write `{name} = ...` here"),
                TypeErrorKind::NotAList => self.list_help.to_owned(),
                TypeErrorKind::QuotedNumber => "write the number without quotes or a unit".to_owned(),
                TypeErrorKind::Other => self.format_help.to_owned(),
            };
            self.error(span, error.message, help)
        })
    }

    pub(super) fn convert_validation_error(&self, root: &DeTable, error: ValidationError) -> ScenarioError {
        self.error(span_of_path(root, &error.path), error.problem, error.help)
    }
}

/// Returns the span of the value at `path`. The value is missing from the file if the error concerns a default. In that
/// case, returns the span of the closest ancestor.
fn span_of_path(root: &DeTable, path: &[PathSegment]) -> Range<usize> {
    let root = DeValue::Table(root.clone());
    let mut parent = &root;
    let mut span = 0..0;

    for segment in path {
        let Some((child_span, child)) = find_child(parent, segment) else {
            break;
        };
        span = child_span;
        parent = child.get_ref();
    }
    span
}

/// Returns the span that an error about `segment` of `parent` marks, and the value there.
fn find_child<'a, 'i>(
    parent: &'a DeValue<'i>,
    segment: &PathSegment,
) -> Option<(Range<usize>, &'a Spanned<DeValue<'i>>)> {
    match segment {
        PathSegment::Field(name) => find_field(parent.as_table()?, name),
        PathSegment::Key(name) => {
            let (key, value) = parent.as_table()?.get_key_value(name.as_str())?;
            Some((key.span(), value))
        }
        PathSegment::Index(index) => {
            let element = parent.as_array()?.get(*index)?;
            Some((element.span(), element))
        }
    }
}

/// Returns the span that an error about a field marks, and the field's value. The span is the value of a scalar, but the
/// name of a table or list.
fn find_field<'a, 'i>(table: &'a DeTable<'i>, name: &str) -> Option<(Range<usize>, &'a Spanned<DeValue<'i>>)> {
    let (key, value) = table.get_key_value(name)?;
    let span = match value.get_ref() {
        DeValue::Table(_) | DeValue::Array(_) => key.span(),
        _ => value.span(),
    };
    Some((span, value))
}
