//! Lessons in a browser: what the command `lesson` asks and shows, as data for a page to draw.
//!
//! What comes before an answer gives nothing away: it has neither the claims nor what is right.

use super::setting::Seed;
use super::target;
use crate::report::answer::{HandedIn, student};
use crate::report::lesson::{Prompt, Review, Runs};
use crate::stories::case::{Case, cases};
use crate::stories::lesson::seed_of;
use crate::stories::list::names;
use crate::stories::{StoryFile, catalogue, compare_in_turn, find};
use schism::report::json::line;
use schism_viewer::Program;
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::error::Error;

/// A lesson, and the seed of its runs.
#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct Asked {
    /// The lesson's name.
    lesson: String,
    /// The ID of the student, who then has runs of their own and can hand in an answer.
    #[serde(default)]
    student: Option<String>,
    /// The seed, where there is no student.
    #[serde(default)]
    seed: Option<Seed>,
}

/// The seed of those who neither say who they are nor name one: that of the chapters of `docs/lessons/`.
pub(super) const SEED: u64 = 7;

impl Asked {
    /// The lesson as it is told under its seed.
    fn story(&self) -> Result<(StoryFile, u64), String> {
        let unknown = || format!("there is no lesson `{}`: the lessons are {}", self.lesson, names().join(", "));
        let (story, seed) = (find(&self.lesson).ok_or_else(unknown)?, self.seed()?);
        Ok((story.told(seed), seed))
    }

    fn seed(&self) -> Result<u64, String> {
        match (&self.student, &self.seed) {
            (Some(id), None) => Ok(seed_of(&student(id)?, &self.lesson)),
            (None, Some(seed)) => seed.number(),
            (None, None) => Ok(SEED),
            (Some(_), Some(_)) => Err("a student's seed follows from the ID: give one of the two".into()),
        }
    }
}

/// An answer of the engine: the fields of a view and of `more`, the seed and the kind of engine.
pub(super) fn reply(kind: &str, seed: u64, view: impl Serialize, more: impl Serialize) -> String {
    // The seed is text, because a script's integers end at 2^53.
    line(
        kind,
        Merged { view, more: Merged { view: more, more: json!({"seed": seed.to_string(), "target": target()}) } },
    )
}

/// The fields of two objects in one.
#[derive(Serialize)]
struct Merged<A, B> {
    #[serde(flatten)]
    view: A,
    #[serde(flatten)]
    more: B,
}

/// The lessons and the cases, in the order in which a class would meet them.
pub(super) fn list() -> String {
    let lesson = |it: &StoryFile| json!({"name": it.name, "title": it.title, "questions": it.lesson.questions.len()});
    let case = |it: &Case| json!({"name": it.name, "title": it.title, "minutes": it.minutes});
    let (lessons, cases): (Vec<_>, Vec<_>) =
        (catalogue().iter().map(lesson).collect(), cases().iter().map(case).collect());
    line("lessons", json!({"lessons": lessons, "cases": cases}))
}

/// A lesson up to its questions; only the variant that an engineer on call would look at is run. Fails if the lesson, the
/// ID or the seed is invalid, or if the run is cancelled.
pub(super) fn unanswered(asked: &Asked, is_wanted: &dyn Fn() -> bool) -> Result<String, Box<dyn Error>> {
    let (story, seed) = asked.story()?;
    let compared = compare_in_turn(&*story.model, story.model.variant(&story.lesson.evidence), seed, is_wanted)?;
    Ok(reply("lesson", seed, Prompt::new(&story, &compared), json!({"student": asked.student})))
}

/// Runs all variants and grades an answer. Fails as [`unanswered`] does, and if the answer does not fit the questions.
pub(super) fn answered(
    asked: &Asked,
    answer: &[String],
    is_wanted: &dyn Fn() -> bool,
) -> Result<String, Box<dyn Error>> {
    let (story, seed) = asked.story()?;
    let answer = story.lesson.read(&answer.join(","))?;
    let compared = compare_in_turn(&*story.model, story.model.variants(), seed, is_wanted)?;
    let review = Review::new(&story, &compared, Some(&answer));
    let who = asked.student.as_ref().map_or(format!("--seed {seed}"), |id| format!("--student {id}"));
    let command = format!("{} lesson {} {who} --answer {}", Program::CLASSROOM, story.name, answer.join(","));
    let file = asked.student.as_ref().map(|id| HandedIn::new(&story, id, seed, answer, review.digest));
    let file = file.map(|file| json!({"name": file.file_name(), "text": file.text()}));
    let view = Merged { view: review, more: Runs::new(&story, &compared) };
    Ok(reply("answered", seed, view, json!({"command": command, "file": file})))
}

#[cfg(test)]
mod tests {
    use crate::lab::answer;
    use crate::report::answer::HandedIn;
    use crate::stories::lesson::seed_of;
    use crate::stories::question::letter_of;
    use serde_json::{Value, json};

    fn ask(question: &Value) -> Value {
        serde_json::from_str(&answer(&question.to_string())).expect("an answer is JSON")
    }

    #[test]
    fn the_list_has_every_lesson() {
        let list = ask(&json!({"ask": "lessons"}));
        assert_eq!(list["lessons"].as_array().unwrap().len(), crate::stories::list::names().len());
        assert_eq!(list["lessons"][0]["name"], "split-brain");
        assert_eq!(list["cases"].as_array().unwrap().len(), crate::stories::case::names().len());
    }

    #[test]
    fn what_comes_before_an_answer_gives_nothing_away() {
        for story in crate::stories::catalogue() {
            let lesson = ask(&json!({"ask": "lesson", "lesson": story.name}));
            assert_eq!(lesson["kind"], "lesson", "{lesson}");
            let text = lesson.to_string();
            let reasons = story.lesson.questions.iter().flat_map(|question| &question.choices);
            let secrets = reasons.map(|choice| &choice.because).chain([&story.lesson.moral]);
            for secret in secrets {
                let secret = json!(secret.trim()).to_string();
                assert!(!text.contains(secret.trim_matches('"')), "{}: {secret}", story.name);
            }
            for word in ["right", "claims", "because", "moral"] {
                assert!(!text.contains(&format!("\"{word}\":")), "{}: {word}", story.name);
            }
        }
    }

    #[test]
    fn an_answer_is_marked_and_can_be_handed_in() {
        let letter = |seed, is_right| {
            let story = crate::stories::find("pool-exhaustion").unwrap().told(seed);
            letter_of(&story.lesson.questions[1].choices, |choice| choice.right == is_right)
        };
        let right = letter(seed_of("ada", "pool-exhaustion"), true);
        let run = json!({"ask": "answer", "lesson": "pool-exhaustion", "student": "ada", "answer": ["44", right]});
        let marked = ask(&run);
        assert_eq!((&marked["kind"], &marked["score"]), (&json!("answered"), &json!(2)), "{marked}");
        assert!(marked["claims"].as_array().unwrap().iter().all(|claim| claim["holds"] == true));
        let file: HandedIn = serde_json::from_str(marked["file"]["text"].as_str().unwrap()).unwrap();
        assert_eq!((file.seal, marked["file"]["name"].as_str()), (file.sealed(), Some(&*file.file_name())));
        assert_eq!(json!(file.digest), marked["digest"]);
        let anonymous = ask(
            &json!({"ask": "answer", "lesson": "pool-exhaustion", "seed": "7", "answer": ["50", letter(7, false)]}),
        );
        assert_eq!((&anonymous["score"], &anonymous["file"]), (&json!(0), &Value::Null));
    }

    #[test]
    fn what_cannot_be_asked_says_why() {
        let refused = |question: Value| {
            let answer = ask(&question);
            assert_eq!(answer["kind"], "refused", "{answer}");
            answer["message"].as_str().unwrap().to_owned()
        };
        assert!(refused(json!({"ask": "lesson", "lesson": "retry-strom"})).contains("retry-storm"));
        assert!(refused(json!({"ask": "lesson", "lesson": "retry-storm", "student": "../ada"})).contains("64"));
        let both = json!({"ask": "lesson", "lesson": "retry-storm", "student": "ada", "seed": 1});
        assert!(refused(both).contains("one of the two"));
        let answer = |answer: Value| json!({"ask": "answer", "lesson": "pool-exhaustion", "answer": answer});
        assert!(refused(answer(json!(["150", "a"]))).contains("allowed: 0 to 100"));
        assert!(refused(answer(json!(["1"]))).contains("2 questions"));
    }
}
