//! The slides of a lesson as its file has them. Their braces hold the lesson's [placeholders](schism_lesson_models::text_template).

use super::network_layout::NumberTemplate;
use schism_lesson_models::text_template::{TemplateError, TextValues};
use schism_report::slides::{Conditions, Layer, Picture, Question, Slide, SlideError};
use schism_scenario::number_or_table;
use serde::{Deserialize, Deserializer, Serialize};
use std::collections::BTreeMap;

/// A slide of a lesson.
pub type LessonSlide = Slide<SlideQuestion, LessonPicture>;

/// What a slide draws. A lesson with a [`NetworkLayout`](super::network_layout::NetworkLayout) shows its traced requests,
/// and any other one a cluster.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LessonPicture {
    /// The names of places, or of nodes and customers. If there are any, the others are dimmed.
    pub focus: Vec<String>,
    /// For a cluster, [`Picture::layers`].
    pub layers: Option<Vec<Layer>>,
    /// For a cluster, [`Picture::groups`].
    pub groups: BTreeMap<String, Vec<String>>,
    /// How the requests are drawn. The default is [`NetworkView::Flow`].
    pub view: Option<NetworkView>,
    /// The simulated second at which the slide starts. The default is the start of the first selected request.
    pub from_s: Option<NumberTemplate>,
    /// The simulated second at which it stops. The default is the end of the last selected request.
    pub until_s: Option<NumberTemplate>,
    /// Selects the requests of this class.
    pub requests: Option<String>,
    /// Selects at most this many requests.
    pub count: Option<usize>,
    /// Plays only from the first of these stages of the selected requests to the last.
    pub stages: Vec<String>,
    /// The claim whose measurement is shown with each run.
    pub result: Option<String>,
}

/// A way to draw traced requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
#[serde(rename_all = "snake_case")]
pub enum NetworkView {
    /// The parts and their links, with the requests that move between them.
    Flow,
    /// One row per request, with a bar for each span.
    Waterfall,
    /// One line per part, with an arrow for each message.
    Sequence,
}

impl LessonPicture {
    /// Returns the picture of a cluster.
    pub(super) fn to_cluster_picture(&self) -> Result<Picture, SlideError> {
        let cluster_fields = LessonPicture {
            focus: self.focus.clone(),
            layers: self.layers.clone(),
            groups: self.groups.clone(),
            ..LessonPicture::default()
        };
        if *self != cluster_fields {
            let help = "allowed: `focus`, `layers` and `groups`";
            return Err(SlideError::new("a field of `picture` needs `[lesson.network]`", help));
        }

        Ok(Picture {
            focus: cluster_fields.focus,
            layers: cluster_fields.layers,
            groups: cluster_fields.groups,
        })
    }

    pub(super) fn reject_cluster_fields(&self) -> Result<(), SlideError> {
        if self.layers.is_some() || !self.groups.is_empty() {
            return Err(SlideError::new(
                "only a cluster has `layers` and `groups`",
                "remove them",
            ));
        }
        Ok(())
    }
}

/// The question of a [`LessonSlide`].
#[derive(Debug, Clone, PartialEq)]
pub enum SlideQuestion {
    /// The position of one of the lesson's questions in the file, starting at 1.
    Number(usize),
    /// A question that only the slide asks.
    Own(Question),
}

impl<'de> Deserialize<'de> for SlideQuestion {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<SlideQuestion, D::Error> {
        let expected = "the number of a question, or a table with `prompt`, `choices` and `answer`";
        number_or_table(deserializer, expected, SlideQuestion::Number, SlideQuestion::Own)
    }
}

/// Fills in the placeholders in the texts, the focus and the conditions of `slide`.
pub(super) fn fill_slide(slide: &mut LessonSlide, values: &TextValues) -> Result<(), TemplateError> {
    let mut texts = vec![&mut slide.text, &mut slide.notes];
    texts.extend(&mut slide.title);
    texts.extend(&mut slide.picture.focus);
    texts.extend(&mut slide.picture.requests);
    if let Some(SlideQuestion::Own(question)) = &mut slide.question {
        texts.extend([&mut question.prompt, &mut question.answer]);
        texts.extend(&mut question.choices);
    }
    for text in texts {
        *text = values.fill(text)?.text.trim().to_owned();
    }

    for conditions in slide.from.iter_mut().chain([&mut slide.until, &mut slide.expect]) {
        fill_conditions(conditions, values)?;
    }
    Ok(())
}

fn fill_conditions(conditions: &mut Conditions, values: &TextValues) -> Result<(), TemplateError> {
    for (fact, mut expected) in std::mem::take(conditions) {
        if let toml::Value::String(text) = &mut expected {
            *text = values.fill(text)?.text;
        }
        conditions.insert(values.fill(&fact)?.text, expected);
    }
    Ok(())
}
