//! The files of `stories/`: the story's name, its parameters, a change that breaks its claims, and its questions.

use super::claim::{Decides, claims, is_claimed};
use super::lesson::Lesson;
use super::list::{Listed, STORIES, listed, names};
use super::model::{Complaint, Model};
use schism::scenario::bounds::{VALUES, values};
use schism::scenario::suggest::allowed;
use schism::scenario::{Document, ScenarioError};
use serde::Deserialize;
use std::ops::Range;
use std::sync::Arc;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

/// The stories of the list, read: what `cargo classroom lesson list` shows.
///
/// # Panics
/// Never in a build that passed its tests: each file is read by one.
pub fn catalogue() -> Vec<StoryFile> {
    STORIES.iter().map(own).collect()
}

/// The story of this name in the list, read.
///
/// # Panics
/// As [`catalogue`].
pub fn find(name: &str) -> Option<StoryFile> {
    listed(name).map(own)
}

fn own(story: &Listed) -> StoryFile {
    StoryFile::parse(&format!("stories/{}.toml", story.name), story.text).expect("a listed story is sound")
}

/// Whether a TOML text is a story's and not a scenario's.
pub(crate) fn is_story(text: &str) -> bool {
    // The reader reports a text that is too large.
    values(text) <= VALUES && DeTable::parse(text).is_ok_and(|root| root.get_ref().contains_key("model"))
}

/// A story's file after parsing, with typed fields.
#[derive(Clone)]
pub struct StoryFile {
    /// The name on the command line.
    pub name: String,
    /// One line.
    pub title: String,
    /// The story with its parameters.
    pub model: Arc<dyn Model>,
    /// The same with changed parameters, under which a claim that was made from the original ones fails.
    pub perturbed: Arc<dyn Model>,
    /// The measurement by which the naive variants do worse than the others.
    pub decides: Option<Decides>,
    /// The text and the questions for a class.
    pub lesson: Lesson,
}

impl std::fmt::Debug for StoryFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "StoryFile({})", self.name)
    }
}

impl StoryFile {
    /// The story as it is told under a seed. Who tells, reads an answer or grades one needs this one: elsewhere a choice has
    /// another letter.
    pub fn told(&self, seed: u64) -> StoryFile {
        StoryFile { lesson: self.lesson.clone().shuffled(seed), ..self.clone() }
    }
}

/// The parts of a file that serde reads.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Head {
    #[serde(rename = "version")]
    _version: u32,
    name: String,
    title: String,
    model: String,
    decides: Option<Decides>,
    lesson: Lesson,
    // Read separately; named here so that errors list them.
    #[serde(rename = "parameters")]
    _parameters: serde::de::IgnoredAny,
    #[serde(rename = "perturbed")]
    _perturbed: serde::de::IgnoredAny,
}

impl StoryFile {
    /// Reads a story from TOML and checks it. `file` names the text in errors.
    ///
    /// # Errors
    /// If it is no TOML, has another version, or makes no sense.
    pub fn parse(file: &str, text: &str) -> Result<StoryFile, ScenarioError> {
        let document = Document { file, text };
        document.bounded()?;
        let root = DeTable::parse(text).map_err(|error| document.serde(&error, None, 0..0))?;
        let span = root.span();
        document.version(root.get_ref())?;
        let head: Head = document.value(&Spanned::new(span, DeValue::Table(root.get_ref().clone())))?;
        let place = |field: &str| root.get_ref().get(field).map_or(0..0, Spanned::span);
        let Some(listed) = listed(&head.model) else {
            let help = allowed(&head.model, names());
            return Err(document.error(place("model"), format!("there is no story `{}`", head.model), help));
        };
        let given = &root.get_ref()["parameters"];
        let model = (listed.read)(document, given)?;
        let perturbed = (listed.read)(document, &changed(document, given, &root.get_ref()["perturbed"])?)?;
        let predictions = model.predict();
        if let Some(decides) = head.decides.as_ref().filter(|decides| !is_claimed(&predictions, &decides.claim)) {
            let help = allowed(&decides.claim, claims(&predictions));
            return Err(document.error(place("decides"), format!("nothing measures `{}`", decides.claim), help));
        }
        let wrong = |part: &str, Complaint { problem, help }| document.error(place(part), problem, help);
        let mut lesson = head.lesson;
        if text != listed.text {
            // Who changes a parameter need not rewrite the questions.
            let shipped = own(listed);
            lesson.leave_out_unanswerable(&*model, &*shipped.model);
            lesson.compare_to(&*model, &*shipped.model, &shipped.lesson);
        }
        lesson.check(&*model).map_err(|complaint| wrong("lesson", complaint))?;
        lesson.questions.iter_mut().for_each(|question| question.measure_by(&predictions));
        Ok(StoryFile { name: head.name, title: head.title, model, perturbed, decides: head.decides, lesson })
    }
}

/// A table of parameters with some replaced.
fn changed<'i>(
    document: Document<'_>,
    parameters: &Spanned<DeValue<'i>>,
    changes: &Spanned<DeValue<'i>>,
) -> Result<Spanned<DeValue<'i>>, ScenarioError> {
    let no_table = |span: Range<usize>| document.error(span, "it is no table", "write `[parameters]`, `[perturbed]`");
    let mut merged = parameters.get_ref().as_table().ok_or_else(|| no_table(parameters.span()))?.clone();
    for (key, value) in changes.get_ref().as_table().ok_or_else(|| no_table(changes.span()))?.iter() {
        merged.insert(key.clone(), value.clone());
    }
    Ok(Spanned::new(changes.span(), DeValue::Table(merged)))
}

#[cfg(test)]
mod tests {
    use super::super::description::Description;
    use super::*;

    fn broken(from: &str, to: &str) -> String {
        let text = listed("retry-storm").unwrap().text;
        assert!(text.contains(from), "`{from}` is in the story");
        StoryFile::parse("own.toml", &text.replacen(from, to, 1)).unwrap_err().plain()
    }

    #[test]
    fn every_listed_story_is_sound_and_named_like_its_file() {
        for story in STORIES {
            let found = find(story.name).unwrap();
            assert_eq!(found.name, story.name);
            assert!(found.lesson.left_out.is_empty(), "{}", story.name);
            assert_ne!(found.perturbed.parameters(), found.model.parameters(), "{}: nothing is perturbed", story.name);
            let Description { bounds, variants, .. } = found.model.description();
            let mut texts = found.model.assumptions();
            texts.extend(variants.iter().map(|variant| found.model.what(variant)));
            assert!(texts.iter().all(|text| !text.contains(['{', '}'])), "{texts:?}");
            for (name, value) in found.model.parameters() {
                let is_derived = found.model.bounds().iter().any(|(bounded, _)| *bounded == name);
                assert!(
                    value.is_str() || is_derived != bounds.contains_key(&*name),
                    "{}: bounds of {name}",
                    story.name
                );
            }
        }
        assert!(find("no-such-story").is_none());
    }

    #[test]
    fn a_file_that_is_wrong_is_told_where_and_what_is_allowed() {
        for (from, to, part) in [
            ("stall_s = ", "stal_s = ", "did you mean `stall_s`?"),
            ("stall_s = 2.0", "stall_s = \"two\"", "expected f64"),
            ("stall_s = 2.0", "stall_s = -1.0", "`stall_s` is -1\n"),
            ("latency_ms = 5", "latency_ms = 18446744073709551615", "help: "),
            ("model = \"retry-storm\"", "model = \"retry-strom\"", "did you mean `retry-storm`?"),
            ("version = 1", "version = 2", "version 2 of the format is unknown"),
            ("right = true\n", "", "must be right"),
        ] {
            let said = broken(from, to);
            assert!(said.starts_with("own.toml:") && said.contains(part), "{part} in:\n{said}");
        }
    }
}
