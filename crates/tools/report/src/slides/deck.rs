//! A file of slides, with the scenarios and systems that they show.

use crate::slides::error::{DeckError, SlideError, find_name};
use crate::slides::presentation::Presentation;
use crate::slides::shown_run::ShownRun;
use crate::slides::slide::Slide;
use schism_run::{RunOptions, System, run};
use schism_scenario::{Scenario, ScenarioError, TomlDocument, built_in_sources, normalize_line_endings};
use schism_trace::rng::hash_bytes;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::ops::Range;
use toml::de::{DeTable, DeValue};
use toml::{Spanned, Table};

const FIRST_CLASS_PATH: &str = "crates/tools/report/decks/first-class.toml";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DeckFile {
    #[serde(rename = "version")]
    _version: u32,
    title: String,
    seed: u64,
    /// The built-in scenario of all runs.
    scenario: String,
    /// Named sets of fields that replace those of the scenario. They are read separately, with their locations.
    #[serde(default, rename = "variants")]
    _variants: BTreeMap<String, Table>,
    runs: BTreeMap<String, RunConfig>,
    slides: Vec<Slide>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RunConfig {
    title: String,
    system: String,
    variant: Option<String>,
}

/// A part of the file to which an error can point.
enum Item<'a> {
    Run(&'a str),
    Slide(usize),
}

/// A parsed file of slides.
pub struct Deck {
    file_name: String,
    text: String,
    contents: DeckFile,
    scenario: Scenario,
    variants: BTreeMap<String, Scenario>,
}

impl Deck {
    /// Returns the slides of the first class, which compare Raft and dual-primary.
    ///
    /// # Panics
    /// Panics if the built-in file is invalid. A test presents it.
    pub fn first_class() -> Deck {
        let text = include_str!("../../decks/first-class.toml");
        Deck::parse(FIRST_CLASS_PATH, text).expect("the built-in slides are valid")
    }

    /// Parses a file of slides. `file_name` is the name used in error messages.
    ///
    /// # Errors
    /// Returns an error if the text is not TOML with the fields of a deck, if it has no slides, or if its
    /// scenario or a variant is invalid.
    pub fn parse(file_name: &str, text: &str) -> Result<Deck, ScenarioError> {
        let text = normalize_line_endings(text);
        let document = TomlDocument {
            format_help: "see docs/reference/slides.md for the format",
            ..TomlDocument::new(file_name, &text)
        };

        if text.trim().is_empty() {
            let help = format!("start from a copy of {FIRST_CLASS_PATH}");
            return Err(document.error(0..0, "the file is empty", help));
        }

        let root = document.parse()?;
        let root = Spanned::new(root.span(), DeValue::Table(root.into_inner()));
        let contents: DeckFile = document.deserialize(&root)?;
        if contents.slides.is_empty() {
            return Err(document.error(0..0, "there are no slides", "write `[[slides]]`"));
        }

        let span_of_scenario = root.get_ref().get("scenario").map_or(0..0, Spanned::span);
        let names = built_in_sources().iter().map(|(name, _)| name);
        let index = find_name("scenario", &contents.scenario, names)
            .map_err(|error| document.error(span_of_scenario, error.problem, error.help))?;
        let (scenario_name, source) = built_in_sources()[index];

        let mut variants = BTreeMap::new();
        let tables = root
            .get_ref()
            .get("variants")
            .and_then(|tables| tables.get_ref().as_table());
        for (name, changes) in tables.into_iter().flatten() {
            variants.insert(name.get_ref().to_string(), read_variant(document, source, changes)?);
        }

        Ok(Deck {
            scenario: Scenario::parse(scenario_name, source)?,
            variants,
            file_name: file_name.to_owned(),
            text: text.clone(),
            contents,
        })
    }

    /// Returns the seed for which the slides were written.
    pub fn seed(&self) -> u64 {
        self.contents.seed
    }

    /// Returns the name of the system of each run.
    pub fn system_names(&self) -> impl Iterator<Item = &str> {
        self.contents.runs.values().map(|run| run.system.as_str())
    }

    /// Returns a hash of the questions as they are written, and of their positions. Other edits do not change it.
    pub fn questions_digest(&self) -> u64 {
        let mut digest = 0;
        for (index, slide) in self.contents.slides.iter().enumerate() {
            let Some(question) = &slide.question else { continue };
            let fields = serde_json::json!([index, question.prompt, question.choices, question.answer]);
            digest = hash_bytes(digest, fields.to_string().as_bytes());
        }
        digest
    }

    /// Simulates the runs with `seed`, and checks the slides against them. The file can name any of `systems`.
    ///
    /// # Errors
    /// Returns an error if a run is invalid or cannot be simulated, or if [`Presentation::push`] rejects a slide.
    pub fn present(&self, systems: &[System], seed: u64) -> Result<Presentation, DeckError> {
        let mut runs = Vec::new();
        for (name, config) in &self.contents.runs {
            let system_names = systems.iter().map(|system| system.name());
            let system = self.locate(Item::Run(name), find_name("system", &config.system, system_names))?;

            runs.push(ShownRun {
                name: name.clone(),
                title: config.title.clone(),
                run: run(self.scenario(name)?, systems[system], seed, &RunOptions::default())?,
            });
        }

        let mut presentation = Presentation::new(self.contents.title.clone(), runs);
        for (index, slide) in self.contents.slides.iter().enumerate() {
            let number = index + 1;
            let add_number =
                |error: SlideError| SlideError::new(format!("slide {number}: {}", error.problem), error.help);
            self.locate(Item::Slide(index), presentation.push(slide).map_err(add_number))?;
        }
        Ok(presentation)
    }

    /// Returns the scenario of a run.
    fn scenario(&self, run_name: &str) -> Result<&Scenario, ScenarioError> {
        let Some(variant) = &self.contents.runs[run_name].variant else {
            return Ok(&self.scenario);
        };
        self.locate(Item::Run(run_name), find_name("variant", variant, self.variants.keys()))?;
        Ok(&self.variants[variant])
    }

    /// Makes the error of `result` point to `item` in the file.
    fn locate<T>(&self, item: Item, result: Result<T, SlideError>) -> Result<T, ScenarioError> {
        let error = match result {
            Ok(value) => return Ok(value),
            Err(error) => error,
        };

        let document = TomlDocument::new(&self.file_name, &self.text);
        let root = document.parse()?.into_inner();
        let value = match item {
            Item::Run(name) => root["runs"].get_ref().get(name),
            Item::Slide(index) => root["slides"].get_ref().get(index),
        };
        Err(document.error(value.map_or(0..0, Spanned::span), error.problem, error.help))
    }
}

/// Returns the built-in scenario with the text `source`, after the `changes` that `document` makes.
fn read_variant(document: TomlDocument, source: &str, changes: &Spanned<DeValue>) -> Result<Scenario, ScenarioError> {
    let source = normalize_line_endings(source);
    let original = DeTable::parse(&source).expect("a built-in scenario is valid");

    // The user cannot edit the original, so an error in what remains of it points to the variant.
    let mut fields = relocate_table(original.into_inner(), &changes.span());
    // These apply only to the original.
    fields.remove("description");
    fields.remove("expect");
    merge(&mut fields, changes.get_ref().as_table().expect("a variant is a table"));

    let input = document.read_input(&Spanned::new(changes.span(), fields), None)?;
    input.into_scenario(document.file)
}

/// Gives every key and value within `table` the location `span`.
fn relocate_table<'i>(table: DeTable<'i>, span: &Range<usize>) -> DeTable<'i> {
    let mut relocated = DeTable::new();
    for (key, value) in table {
        relocated.insert(Spanned::new(span.clone(), key.into_inner()), relocate(value, span));
    }
    relocated
}

fn relocate<'i>(value: Spanned<DeValue<'i>>, span: &Range<usize>) -> Spanned<DeValue<'i>> {
    let value = match value.into_inner() {
        DeValue::Table(table) => DeValue::Table(relocate_table(table, span)),
        DeValue::Array(array) => DeValue::Array(array.into_iter().map(|element| relocate(element, span)).collect()),
        scalar => scalar,
    };
    Spanned::new(span.clone(), value)
}

/// Applies `changes` to `fields`. Tables are merged, and other values are replaced.
fn merge<'i>(fields: &mut DeTable<'i>, changes: &DeTable<'i>) {
    for (key, change) in changes {
        // Without the removal, the table would keep the old key, and its location.
        let original = fields.remove(key).map(Spanned::into_inner);
        let merged = match (original, change.get_ref()) {
            (Some(DeValue::Table(mut table)), DeValue::Table(nested_changes)) => {
                merge(&mut table, nested_changes);
                DeValue::Table(table)
            }
            (_, replacement) => replacement.clone(),
        };
        fields.insert(key.clone(), Spanned::new(change.span(), merged));
    }
}
