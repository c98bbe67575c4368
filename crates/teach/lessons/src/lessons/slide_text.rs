//! The slides of a lesson as its file has them. Their braces hold the lesson's [placeholders](schism_lesson_models::text_template).

use schism_lesson_models::text_template::{TemplateError, TextValues};
use schism_report::slides::{Conditions, Question, Slide};
use serde::Deserialize;

/// A slide of a lesson.
pub type LessonSlide = Slide<SlideQuestion>;

/// The question of a [`LessonSlide`].
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(
    untagged,
    expecting = "expected the number of a question, or a table with `prompt`, `choices` and `answer`"
)]
pub enum SlideQuestion {
    /// The position of one of the lesson's questions in the file, starting at 1.
    Number(usize),
    /// A question that only the slide asks.
    Own(Question),
}

/// Fills in the placeholders in the texts, the focus and the conditions of `slide`.
pub(super) fn fill_slide(slide: &mut LessonSlide, values: &TextValues) -> Result<(), TemplateError> {
    let mut texts = vec![&mut slide.text, &mut slide.notes];
    texts.extend(&mut slide.title);
    texts.extend(&mut slide.picture.focus);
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
