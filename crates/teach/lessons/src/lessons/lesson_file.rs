//! The format of the files in `lessons/`. Each file holds a lesson's name, parameters and questions. It also holds a
//! perturbation, which is a change of parameters under which one of the lesson's claims must fail.

use super::lesson_registry::{BuiltinLesson, LESSONS, find_builtin_lesson, lesson_names};
use super::lesson_text::LessonText;
use super::lesson_values::{LessonValues, ValueDefinitions};
use super::slider::{Slider, parse_sliders};
use schism_lesson_models::model_trait::LessonModel;
use schism_lesson_models::parameter_bounds::{RejectedParameter, check_bounds};
use schism_lesson_models::predictions::{DecidingClaim, claim_names, is_predicted};
use schism_lesson_models::validation_error::ValidationError;
use schism_scenario::name_suggestions::allowed_names_help;
use schism_scenario::size_limits::{MAX_TOML_VALUES, estimate_value_count};
use schism_scenario::{ScenarioError, TomlDocument, normalize_line_endings};
use serde::Deserialize;
use std::sync::Arc;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// Returns all built-in lessons, as shown by `schism lesson list`.
///
/// # Panics
/// Panics if a built-in lesson file is invalid. A test parses every file.
pub fn builtin_lessons() -> Vec<LessonFile> {
    LESSONS.iter().map(parse_builtin).collect()
}

/// Returns the built-in lesson with the given name.
///
/// # Panics
/// Panics if the built-in lesson file is invalid. A test parses every file.
pub fn find_lesson(name: &str) -> Option<LessonFile> {
    find_builtin_lesson(name).map(parse_builtin)
}

fn parse_builtin(builtin: &BuiltinLesson) -> LessonFile {
    LessonFile::parse(&format!("lessons/{}.toml", builtin.name), builtin.text).expect("built-in lessons are valid")
}

/// Returns the model of a built-in lesson, with the parameters in its file.
fn parse_default_model(builtin: &BuiltinLesson) -> Result<Arc<dyn LessonModel>, ScenarioError> {
    let document = TomlDocument::new(builtin.name, builtin.text);
    builtin.parse_model(document, &document.parse()?.get_ref()["parameters"])
}

/// Returns whether a TOML text is a lesson file rather than a scenario.
pub(crate) fn is_lesson_file(text: &str) -> bool {
    // The parser reports oversized input.
    estimate_value_count(text) <= MAX_TOML_VALUES
        && DeTable::parse(text).is_ok_and(|root| root.get_ref().contains_key("model"))
}

/// A parsed and validated lesson file.
#[derive(Clone)]
pub struct LessonFile {
    /// The name used on the command line.
    pub name: String,
    /// A one-line title.
    pub title: String,
    /// The lesson's model, with the file's parameters.
    pub model: Arc<dyn LessonModel>,
    /// The parameters that a reader is invited to change.
    pub sliders: Vec<Slider>,
    /// The built-in model with perturbed parameters, under which at least one of the original predictions fails.
    pub perturbed: Arc<dyn LessonModel>,
    /// The claim on which the naive variants score worse than the others.
    pub decides: Option<DecidingClaim>,
    /// The text and the questions for a class.
    pub lesson: LessonText,
    /// The values of the placeholders in the text.
    pub values: LessonValues,
    /// The name and the contents of the file, for errors that only a run reveals.
    pub(super) file_name: String,
    pub(super) source: String,
}

impl std::fmt::Debug for LessonFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "LessonFile({})", self.name)
    }
}

impl LessonFile {
    /// Returns the lesson with its choices shuffled for `seed`. Presenting, parsing and grading must all use this copy,
    /// because the letters of the choices depend on the seed.
    pub fn with_shuffled_choices(&self, seed: u64) -> LessonFile {
        LessonFile {
            lesson: self.lesson.clone().shuffled(seed),
            ..self.clone()
        }
    }
}

/// The fields of a lesson file that are deserialized with serde.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawLessonFile {
    #[serde(rename = "version")]
    _version: u32,
    name: String,
    title: String,
    model: String,
    decides: Option<DecidingClaim>,
    lesson: LessonText,
    perturbed: toml::Table,
    // These are parsed separately, and declared here so that error messages list them.
    #[serde(rename = "parameters")]
    _parameters: serde::de::IgnoredAny,
    #[serde(default, rename = "sliders")]
    _sliders: serde::de::IgnoredAny,
    #[serde(default, rename = "claims")]
    _claims: serde::de::IgnoredAny,
    #[serde(default, rename = "derived")]
    _derived: serde::de::IgnoredAny,
}

impl LessonFile {
    /// Parses and validates a lesson from TOML. `file` is the name used in error messages.
    ///
    /// # Errors
    /// Returns an error if the text is not valid TOML, has an unsupported version, or does not describe a valid lesson.
    pub fn parse(file: &str, text: &str) -> Result<LessonFile, ScenarioError> {
        LessonFile::from_source(file, &normalize_line_endings(text), None)
    }

    /// Returns the lesson as if `changes` had been written into its file's `[parameters]`. Its choices are not shuffled.
    ///
    /// # Errors
    /// Returns an error if a parameter is unknown, has the wrong type or is out of range.
    pub fn with_parameters(&self, changes: &toml::Table) -> Result<LessonFile, ValidationError> {
        let model = self.model.with_parameters(changes)?;
        LessonFile::from_source(&self.file_name, &self.source, Some(model))
            .map_err(|error| ValidationError::new(error.to_string(), error.help.unwrap_or_default()))
    }

    /// Builds the lesson that `text` describes. `changed_model` takes the place of its `[parameters]`.
    fn from_source(
        file: &str,
        text: &str,
        changed_model: Option<Arc<dyn LessonModel>>,
    ) -> Result<LessonFile, ScenarioError> {
        let document = TomlDocument::new(file, text);
        let root = document.parse()?;
        let fields = root.get_ref();
        let span_of = |field: &str| fields.get(field).map_or(0..0, Spanned::span);
        let error_in = |field| move |error: ValidationError| document.error(span_of(field), error.problem, error.help);
        let raw: RawLessonFile = document.deserialize(&Spanned::new(root.span(), DeValue::Table(fields.clone())))?;

        let Some(builtin) = find_builtin_lesson(&raw.model) else {
            let help = allowed_names_help(&raw.model, lesson_names());
            return Err(document.error(span_of("model"), format!("unknown lesson `{}`", raw.model), help));
        };

        let model = match changed_model {
            Some(model) => model,
            None => builtin.parse_model(document, &fields["parameters"])?,
        };

        // A user who changes a parameter does not have to adapt the rest of the file, so that part only needs to be
        // valid for the default parameters.
        let default_model = parse_default_model(builtin)?;
        let defaults = default_model.parameters();
        let is_edited = model.parameters() != defaults || text != normalize_line_endings(builtin.text);

        check_bounds(&*model, &defaults).map_err(|RejectedParameter { name, error }| {
            let table = &fields["parameters"];
            let span = table.get_ref().get(name.as_str()).unwrap_or(table).span();
            document.error(span, error.problem, error.help)
        })?;
        let sliders = parse_sliders(document, fields, &model.parameters(), &defaults)?;
        check_table_keys(document, fields, &*default_model)?;

        let perturbed = default_model
            .with_parameters(&raw.perturbed)
            .map_err(error_in("perturbed"))?;

        let predictions = [model.predict(), default_model.predict()].concat();
        if let Some(decides) = &raw.decides
            && !is_predicted(&predictions, &decides.claim)
        {
            let help = allowed_names_help(&decides.claim, claim_names(&predictions));
            return Err(document.error(span_of("decides"), format!("unknown claim `{}`", decides.claim), help));
        }

        let definitions = ValueDefinitions::parse(document, fields, &predictions)?;
        let values = LessonValues::new(document, &*model, &definitions)?;
        for field in ["title", "lesson"] {
            values.validate_texts(document, field, &fields[field])?;
        }
        let title = values
            .before_runs
            .fill(&raw.title)
            .map_err(|error| error_in("title")(error.cause))?;

        let fill = |values: &LessonValues| raw.lesson.filled(&values.before_runs).map_err(error_in("lesson"));
        let mut lesson = fill(&values)?;
        if is_edited {
            let defaults = fill(&LessonValues::new(document, &*default_model, &definitions)?)?;
            lesson.is_edited = true;
            lesson.skip_unanswerable(&*model, &defaults, &*default_model);
        }

        lesson.validate(&*model).map_err(error_in("lesson"))?;
        for question in &mut lesson.questions {
            question.apply_prediction(&predictions);
        }

        Ok(LessonFile {
            name: raw.name,
            title: title.text,
            model,
            sliders,
            perturbed,
            decides: raw.decides,
            lesson,
            values,
            file_name: file.to_owned(),
            source: text.to_owned(),
        })
    }
}

/// Checks the tables whose keys are the parameters or the variants of `model`, which serde cannot know.
fn check_table_keys(document: TomlDocument, root: &DeTable, model: &dyn LessonModel) -> Result<(), ScenarioError> {
    let parameters = model.parameters();
    let parameters: Vec<&str> = parameters.keys().map(String::as_str).collect();
    let variants = model.variant_names();

    for (path, kind, allowed) in [
        ("perturbed", "parameter", &parameters),
        ("lesson.questions.criteria.parameters", "parameter", &parameters),
        (
            "lesson.questions.choices.simulation.parameters",
            "parameter",
            &parameters,
        ),
        ("lesson.runs", "variant", &variants),
    ] {
        for key in tables_at(root, path).into_iter().flat_map(DeTable::keys) {
            let name: &str = key.get_ref();
            if !allowed.contains(&name) {
                let help = allowed_names_help(name, allowed.clone());
                return Err(document.error(key.span(), format!("unknown {kind} `{name}`"), help));
            }
        }
    }
    Ok(())
}

/// Returns the tables at the dotted `path`, which leads through every element of a list.
fn tables_at<'a, 'i>(root: &'a DeTable<'i>, path: &str) -> Vec<&'a DeTable<'i>> {
    let mut tables = vec![root];
    for name in path.split('.') {
        let parents = std::mem::take(&mut tables);
        for value in parents.into_iter().filter_map(|parent| parent.get(name)) {
            match value.get_ref() {
                DeValue::Array(list) => tables.extend(list.iter().filter_map(|element| element.get_ref().as_table())),
                value => tables.extend(value.as_table()),
            }
        }
    }
    tables
}
