//! Placeholders and conditions in the text of lessons and their models.
//!
//! | Tag | Result |
//! |---|---|
//! | `{west}`, `{2 * latency_ms}` | The value of an expression |
//! | `{1000 / rate:.1}` | The value, with at most one decimal place |
//! | `{west:server/servers}` | The value and the matching noun: `1 server` or `2 servers` |
//! | `{if west < east}A{else}B{end}` | `A` or `B`; `{else}B` is optional |
//!
//! Expressions are evaluated by minijinja. A value that is unavailable, such as a missing measurement, is NaN. A
//! condition that uses one is neither true nor false, so both of its branches are left out.

use crate::model_description::as_number;
use crate::validation_error::ValidationError;
use minijinja::{Environment, Value};
use schism_scenario::name_suggestions::allowed_names_help;
use std::collections::BTreeMap;

/// The text of a placeholder whose value is unavailable.
pub const UNAVAILABLE: &str = "(not available)";

/// Enough decimal places for any parameter, and few enough to hide floating-point errors.
const DEFAULT_DECIMALS: u8 = 6;

/// The maximum length of an expression. minijinja compiles one recursively, so a long one would overflow the stack.
const MAX_EXPRESSION_BYTES: usize = 500;

const SYNTAX_HELP: &str = "write `{name}`, `{2 * name:.1}`, `{name:server/servers}` or `{if name > 1}...{end}`";

/// An invalid tag in a text.
#[derive(Debug, thiserror::Error)]
#[error("in `{tag}`: {cause}")]
pub struct TemplateError {
    /// The tag as it is written.
    pub tag: String,
    /// The problem and its remedy.
    pub cause: ValidationError,
}

impl From<TemplateError> for ValidationError {
    fn from(error: TemplateError) -> ValidationError {
        error.cause
    }
}

/// A text whose tags have been replaced.
#[derive(Debug, Default)]
pub struct FilledText {
    /// The text to show.
    pub text: String,
    /// The conditions that were reached and did not hold.
    pub failed_conditions: Vec<String>,
}

/// The named values that a text may refer to.
#[derive(Debug, Clone)]
pub struct TextValues(BTreeMap<String, Value>);

impl TextValues {
    /// Creates the values of a model's parameters, which are numbers or strings.
    pub(crate) fn from_parameters(parameters: toml::Table) -> TextValues {
        let mut values = BTreeMap::new();
        for (name, value) in parameters {
            let value = as_number(&value).map_or_else(|| Value::from(value.as_str()), Value::from);
            values.insert(name, value);
        }
        TextValues(values)
    }

    /// Adds a number, or replaces the value of the same name.
    pub fn insert(&mut self, name: impl Into<String>, value: f64) {
        self.0.insert(name.into(), value.into());
    }

    /// Returns whether `name` has a value.
    pub fn contains(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// Replaces the tags in `template`.
    ///
    /// # Errors
    /// Returns an error if a tag is malformed or uses an unknown name, even in a branch that is left out.
    pub fn fill(&self, template: &str) -> Result<FilledText, TemplateError> {
        let mut writer = TextWriter::default();
        let mut parts = template.split('{');
        writer.write(parts.next().unwrap_or_default());

        for part in parts {
            let Some((tag, literal)) = part.split_once('}') else {
                return Err(TemplateError {
                    tag: format!("{{{}", part.lines().next().unwrap_or_default()),
                    cause: syntax_error("`{` has no matching `}`"),
                });
            };

            writer.apply_tag(tag, self).map_err(|cause| TemplateError {
                tag: format!("{{{tag}}}"),
                cause,
            })?;
            writer.write(literal);
        }

        match writer.branches.last() {
            None => Ok(writer.filled),
            Some(Branch { condition, .. }) => Err(TemplateError {
                tag: format!("{{if {condition}}}"),
                cause: syntax_error("`{if}` has no matching `{end}`"),
            }),
        }
    }

    /// Replaces each parameter that is a placeholder with its number.
    ///
    /// # Errors
    /// Returns an error if [`Self::evaluate_number`] does for a placeholder.
    pub fn fill_parameters(&self, parameters: &mut toml::Table) -> Result<(), ValidationError> {
        for (_, value) in parameters {
            let Some(source) = value
                .as_str()
                .and_then(|text| text.strip_prefix('{')?.strip_suffix('}'))
            else {
                continue;
            };

            // An integer is valid for both integer and floating-point parameters.
            let number = self.evaluate_number(source)?;
            *value = if number.fract() == 0.0 {
                (number as i64).into()
            } else {
                number.into()
            };
        }
        Ok(())
    }

    /// Evaluates an expression whose result must be a number. Returns NaN if it uses an unavailable value.
    ///
    /// # Errors
    /// Returns an error if the expression is invalid, uses an unknown name, or is not a number.
    pub fn evaluate_number(&self, source: &str) -> Result<f64, ValidationError> {
        let Some(value) = self.evaluate(source)? else {
            return Ok(f64::NAN);
        };
        f64::try_from(value).map_err(|_| syntax_error(format!("`{source}` is not a number")))
    }

    /// Returns whether an operand of `*` may be a text or a list. minijinja repeats those, so that a few bytes of a file
    /// could fill the memory.
    fn may_repeat_text(&self, source: &str) -> bool {
        let is_separator = |c: char| !c.is_alphanumeric() && c != '_';
        let is_text = |name: &str| self.0.get(name).is_some_and(|value| value.as_str().is_some());
        let has_only_numbers =
            !source.contains(['\'', '"', '[', '{', ',', '~']) && !source.split(is_separator).any(is_text);
        if has_only_numbers {
            return false;
        }

        // A quote or a bracket beside the operator leaves an empty word.
        let is_number = |word: Option<&str>| word.is_some_and(|word| !word.is_empty() && !is_text(word));
        let source = source.replace("**", "*");
        source.match_indices('*').any(|(offset, _)| {
            let left = source[..offset].trim_end().rsplit(is_separator).next();
            let right = source[offset + 1..].trim_start().split(is_separator).next();
            !is_number(left) || !is_number(right)
        })
    }

    /// Evaluates an expression. Returns `None` if it uses an unavailable value.
    fn evaluate(&self, source: &str) -> Result<Option<Value>, ValidationError> {
        if source.len() > MAX_EXPRESSION_BYTES {
            let problem = format!("the expression is longer than {MAX_EXPRESSION_BYTES} bytes");
            return Err(ValidationError::new(problem, "name its parts in `[derived]`"));
        }
        if self.may_repeat_text(source) {
            let help = "multiply only numbers; to use a product in parentheses beside a text, name it in `[derived]`";
            return Err(ValidationError::new(
                format!("`{source}` may repeat a text or a list"),
                help,
            ));
        }

        let invalid = |error: minijinja::Error| syntax_error(format!("cannot evaluate `{source}`: {}", error.kind()));
        let environment = Environment::empty();
        let expression = environment.compile_expression(source).map_err(invalid)?;

        let mut names: Vec<_> = expression.undeclared_variables(true).into_iter().collect();
        names.sort();

        let mut context = BTreeMap::new();
        for name in names {
            let Some(value) = self.0.get(&name) else {
                let help = allowed_names_help(&name, self.0.keys().map(String::as_str).collect());
                return Err(ValidationError::new(format!("unknown placeholder `{name}`"), help));
            };
            context.insert(name, value.clone());
        }

        let is_unavailable = |value: &Value| f64::try_from(value.clone()).is_ok_and(f64::is_nan);
        if context.values().any(is_unavailable) {
            return Ok(None);
        }

        match expression.eval(context) {
            Ok(value) => Ok(Some(value)),
            // A condition usually excludes the parameters under which a formula divides by zero.
            Err(error) if error.kind() == minijinja::ErrorKind::InvalidOperation => Ok(None),
            Err(error) => Err(invalid(error)),
        }
    }

    fn format_placeholder(&self, placeholder: &str) -> Result<String, ValidationError> {
        if let Some(text) = self.0.get(placeholder).and_then(Value::as_str) {
            return Ok(text.into());
        }

        let Some((source, format)) = placeholder.split_once(':') else {
            return self.evaluate_number(placeholder).map(format_number);
        };
        let value = self.evaluate_number(source)?;

        if let Some((singular, plural)) = format.split_once('/') {
            let number = format_number(value);
            let noun = if number == "1" { singular } else { plural };
            return Ok(format!("{number} {noun}"));
        }

        match format.strip_prefix('.').map(str::parse) {
            Some(Ok(decimals)) => Ok(format_rounded(value, decimals)),
            _ => Err(syntax_error(format!("unknown format `{format}`"))),
        }
    }
}

/// The current branch of an `{if}` that has not ended.
struct Branch<'t> {
    condition: &'t str,
    /// Whether the branch applies, or `None` if the condition uses an unavailable value.
    applies: Option<bool>,
}

#[derive(Default)]
struct TextWriter<'t> {
    filled: FilledText,
    branches: Vec<Branch<'t>>,
}

impl<'t> TextWriter<'t> {
    fn is_shown(&self) -> bool {
        self.branches.iter().all(|branch| branch.applies == Some(true))
    }

    fn write(&mut self, text: &str) {
        if self.is_shown() {
            self.filled.text += text;
        }
    }

    fn apply_tag(&mut self, tag: &'t str, values: &TextValues) -> Result<(), ValidationError> {
        let unmatched = || syntax_error(format!("`{{{tag}}}` has no matching `{{if}}`"));

        if let Some(condition) = tag.strip_prefix("if ") {
            let applies = values.evaluate(condition)?.map(|value| value.is_true());
            if self.is_shown() && applies != Some(true) {
                self.filled.failed_conditions.push(condition.into());
            }
            self.branches.push(Branch { condition, applies });
        } else if tag == "else" {
            let branch = self.branches.last_mut().ok_or_else(unmatched)?;
            branch.applies = branch.applies.map(|applies| !applies);
        } else if tag == "end" {
            self.branches.pop().ok_or_else(unmatched)?;
        } else {
            self.write(&values.format_placeholder(tag)?);
        }
        Ok(())
    }
}

fn syntax_error(problem: impl Into<String>) -> ValidationError {
    ValidationError::new(problem, SYNTAX_HELP)
}

/// Formats a number for prose, with thousands separators and without trailing zeros.
pub fn format_number(value: f64) -> String {
    format_rounded(value, DEFAULT_DECIMALS)
}

/// Like [`format_number`], with at most `decimals` decimal places.
pub fn format_rounded(value: f64, decimals: u8) -> String {
    if !value.is_finite() {
        return UNAVAILABLE.into();
    }

    let digits = format!("{:.*}", decimals.into(), value.abs());
    let (whole, fraction) = digits.split_once('.').unwrap_or((&digits, ""));

    let mut grouped = whole.to_owned();
    for following in (3..whole.len()).step_by(3) {
        grouped.insert(whole.len() - following, ',');
    }

    let sign = if value < 0.0 { "-" } else { "" };
    match fraction.trim_end_matches('0') {
        "" => format!("{sign}{grouped}"),
        fraction => format!("{sign}{grouped}.{fraction}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(template: &str) -> Result<FilledText, TemplateError> {
        let parameters = "rate = 70.0\ntries = 3\nside = 'east'\nlost = nan".parse().unwrap();
        TextValues::from_parameters(parameters).fill(template)
    }

    #[test]
    fn tags_are_replaced() {
        for (template, expected) in [
            ("{rate}/s in the {side}", "70/s in the east"),
            ("{1000/rate:.1}, {0.1 * tries}, {rate ** 4}", "14.3, 0.3, 24,010,000"),
            ("{tries:try/tries}, {tries - 2:try/tries}", "3 tries, 1 try"),
            ("{if side == 'east' and 2 * tries > 0}a{end}", "a"),
            ("{if side == 'east'}a{if tries > 3}b{else}c{end}{else}d{end}e", "ace"),
            ("{if tries > 3}{rate / (tries - 3)}{end}", ""),
            ("{if lost > 0}some{else}none{end}", ""),
            ("{lost}", UNAVAILABLE),
        ] {
            assert_eq!(fill(template).unwrap().text, expected, "{template}");
        }
    }

    #[test]
    fn only_conditions_that_are_reached_can_fail() {
        let filled = fill("{if rate > 0}{end}{if tries > 3}{if rate < 0}{end}{end}").unwrap();
        assert_eq!(filled.failed_conditions, ["tries > 3"]);
    }

    #[test]
    fn invalid_tags_are_rejected() {
        for (template, expected) in [
            ("{if rate < 0}{triez}{end}", "did you mean `tries`?"),
            ("{rate:.x}", "unknown format"),
            ("{rate +}", "cannot evaluate"),
            ("{if 'a' * 9}{end}", "may repeat"),
            ("{if 9 * side}{end}", "may repeat"),
            ("{if (side or 1) * 9}{end}", "may repeat"),
            ("{if 2 in [1] * 9}{end}", "may repeat"),
            (format!("{{{}1}}", "1+".repeat(300)).as_str(), "longer than"),
            ("{side:.1}", "not a number"),
            ("{rate", "no matching `}`"),
            ("{if rate > 0}", "no matching `{end}`"),
            ("{end}", "no matching `{if}`"),
        ] {
            let message = fill(template).unwrap_err().to_string();
            assert!(message.contains(expected), "{message}");
        }
    }
}
