//! A slide as it is written in a file.

use crate::slides::picture::Picture;
use serde::Deserialize;
use std::collections::BTreeMap;

/// The value that each of several facts must have, as in `{ "raft.copies(Ana)" = 2 }`.
pub type Conditions = BTreeMap<String, toml::Value>;

/// A slide, which asks a question, plays its runs to an event, and then states the result.
///
/// In its texts, a fact in braces stands for its value. `Q` is the form in which the file gives a question.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Slide<Q = Question> {
    /// The heading of a slide without a question.
    pub title: Option<String>,
    /// The question, which is asked before the slide plays.
    pub question: Option<Q>,
    /// The names of the runs to show side by side: one or two, or none on a title slide.
    pub show: Vec<String>,
    /// What is drawn of those runs.
    #[serde(default)]
    pub picture: Picture,
    /// The slide starts when these conditions first hold. By default, it starts where its runs were last shown.
    pub from: Option<Conditions>,
    /// The slide plays until these conditions hold.
    #[serde(default)]
    pub until: Conditions,
    /// The simulated time for which the slide plays on after that.
    #[serde(default)]
    pub then_ms: u32,
    /// The conditions on which the text and the answer rely. They must hold when the slide stops.
    #[serde(default)]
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

impl<Q> Slide<Q> {
    /// Returns the slide with a question of another form.
    pub fn with_question<R>(self, question: Option<R>) -> Slide<R> {
        Slide {
            title: self.title,
            question,
            show: self.show,
            picture: self.picture,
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
