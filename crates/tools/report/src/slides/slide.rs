//! A slide as it is written in a file.

use crate::slides::error::{SlideError, check_count, find_name};
use crate::slides::picture::Picture;
use serde::{Deserialize, Deserializer};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The runs that fit in the frame of `pages/slides/frame.mjs`.
const RUNS_PER_SLIDE: RangeInclusive<usize> = 1..=2;

/// The value that each of several facts must have, as in `{ "raft.copies(Ana)" = 2 }`.
pub type Conditions = BTreeMap<String, toml::Value>;

/// A key of [`Conditions`] that has the form `RUN.FACT`. Whether the fact exists is known only once there is a run.
#[derive(PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(try_from = "String")]
struct FactReference(String);

impl TryFrom<String> for FactReference {
    type Error = String;

    fn try_from(key: String) -> Result<FactReference, String> {
        if !key.contains('.') {
            return Err(format!(
                "`{key}` is not a fact; write a run and a fact in quotes, as in \"raft.leaders\""
            ));
        }
        Ok(FactReference(key))
    }
}

/// Deserializes [`Conditions`], or an `Option` of them.
fn read_conditions<'de, D: Deserializer<'de>, T: From<Conditions>>(deserializer: D) -> Result<T, D::Error> {
    let table = BTreeMap::<FactReference, toml::Value>::deserialize(deserializer)?;
    let conditions: Conditions = table.into_iter().map(|(fact, value)| (fact.0, value)).collect();
    Ok(conditions.into())
}

/// A slide, which asks a question, plays its runs to an event, and then states the result.
///
/// In its texts, a fact in braces stands for its value. `Q` and `P` are the forms in which the file gives a question
/// and a picture.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Slide<Q = Question, P = Picture> {
    /// The heading of a slide without a question.
    pub title: Option<String>,
    /// The question, which is asked before the slide plays.
    pub question: Option<Q>,
    /// The names of the runs to show side by side: one or two, or none on a title slide.
    pub show: Vec<String>,
    /// What is drawn of those runs.
    #[serde(default)]
    pub picture: P,
    /// The slide starts when these conditions first hold. By default, it starts where its runs were last shown.
    #[serde(default, deserialize_with = "read_conditions")]
    pub from: Option<Conditions>,
    /// The slide plays until these conditions hold.
    #[serde(default, deserialize_with = "read_conditions")]
    pub until: Conditions,
    /// The simulated time for which the slide plays on after that.
    #[serde(default)]
    pub then_ms: u32,
    /// The conditions on which the text and the answer rely. They must hold when the slide stops.
    #[serde(default, deserialize_with = "read_conditions")]
    pub expect: Conditions,
    /// The narration, which appears when the slide stops.
    pub text: String,
    /// The notes for the teacher.
    #[serde(default)]
    pub notes: String,
    /// The rows of a table that follows the notes. The first has the headings.
    #[serde(default)]
    pub notes_table: Vec<Vec<String>>,
}

impl<P> Slide<Question, P> {
    /// Returns the title, or the text of the question.
    ///
    /// # Errors
    /// Returns an error if the slide has both or neither.
    pub fn heading(&self) -> Result<&str, SlideError> {
        match (&self.title, &self.question) {
            (Some(title), None) => Ok(title),
            (None, Some(question)) => Ok(&question.prompt),
            _ => Err(SlideError::new(
                "it needs exactly one heading",
                "set either `title` or `question`",
            )),
        }
    }

    /// Returns the positions in `names` of the runs that the slide shows.
    ///
    /// # Errors
    /// Returns an error if a run is unknown, or if the runs do not fit in a frame.
    pub fn find_runs<'a>(&self, names: impl Iterator<Item = &'a str> + Clone) -> Result<Vec<usize>, SlideError> {
        let is_title_slide = self.show.is_empty() && self.question.is_none();
        if !is_title_slide {
            check_count("runs in `show`", self.show.len(), RUNS_PER_SLIDE)?;
        }
        self.show
            .iter()
            .map(|name| find_name("run", name, names.clone()))
            .collect()
    }
}

impl<Q, P> Slide<Q, P> {
    /// Returns the slide with a question and a picture of other forms.
    pub fn convert<R, S>(self, question: Option<R>, picture: S) -> Slide<R, S> {
        Slide {
            title: self.title,
            question,
            show: self.show,
            picture,
            from: self.from,
            until: self.until,
            then_ms: self.then_ms,
            expect: self.expect,
            text: self.text,
            notes: self.notes,
            notes_table: self.notes_table,
        }
    }
}

/// A multiple-choice question.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Question {
    /// The text of the question. Its facts, like those of the choices, are read at the start of the slide.
    pub prompt: String,
    /// The choices, in the order in which they are shown.
    pub choices: Vec<String>,
    /// The text of the correct choice. Its facts are read when the slide stops.
    pub answer: String,
}
