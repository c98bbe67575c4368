//! The text and the questions of a story's lesson, and how an answer is graded.
//!
//! A lesson's text is in the story's file. A question is a choice, or a number that a run decides. The outcome and the
//! reasons are available only from [`grade`], which needs an answer.

use super::claim::Claim;
use super::model::{Complaint, Model};
use super::question::{Judged, Question, shuffle};
use super::trial;
use schism::rng;
use schism::run::RunError;
use schism::scenario;
use schism::scenario::suggest::allowed;
use serde::Deserialize;
use toml::Value;

/// The text and the questions for a class.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Lesson {
    /// The version: raised with every change that gives an old answer another meaning.
    pub version: u32,
    /// What is known before anything is run; gives nothing away.
    pub setting: String,
    /// The variant whose evidence is shown.
    pub evidence: String,
    /// What is to be learned; shown at the end.
    pub moral: String,
    /// The scenario whose run is shown as a film after the answer, in a browser.
    #[serde(default)]
    pub film: Option<String>,
    /// What is asked, in order.
    pub questions: Vec<Question>,
    /// What is not asked, since it does not fit the parameters of this file.
    #[serde(skip)]
    pub left_out: Vec<Question>,
    /// The parameters that are others than in the story as it is shipped.
    #[serde(skip)]
    changed: Vec<String>,
}

/// What an explanation begins with that has the figures of other parameters.
const SHIPPED: &str = "In the story as it is shipped: ";

impl Lesson {
    /// Checks that each question can be asked and answered.
    ///
    /// # Errors
    /// If one cannot.
    pub(crate) fn check(&self, model: &dyn Model) -> Result<(), Complaint> {
        if model.variant(&self.evidence).is_none() {
            let help = format!("allowed: {}", model.variant_names().join(", "));
            return Err(Complaint::new(format!("there is no variant `{}`", self.evidence), help));
        }
        if let Some(film) = self.film.as_ref().filter(|film| scenario::find(film).is_none()) {
            let names = scenario::embedded().iter().map(|(name, _)| *name).collect();
            return Err(Complaint::new(format!("there is no scenario `{film}`"), allowed(film, names)));
        }
        if self.questions.is_empty() && self.left_out.is_empty() {
            return Err(Complaint::new("a lesson asks something", "write `[[lesson.questions]]`"));
        }
        for (number, question) in (1..).zip(&self.questions) {
            askable(question, model)
                .map_err(|Complaint { problem, help }| Complaint::new(format!("question {number}: {problem}"), help))?;
        }
        Ok(())
    }

    /// Leaves out the questions that have an answer with the parameters of the `listed` story, and none with those of
    /// `model`.
    pub(super) fn leave_out_unanswerable(&mut self, model: &dyn Model, listed: &dyn Model) {
        let is_answerable =
            |question: &Question| askable(question, model).is_ok() || askable(question, listed).is_err();
        (self.questions, self.left_out) = std::mem::take(&mut self.questions).into_iter().partition(is_answerable);
    }

    /// Takes note of parameters that are others than those of the `listed` story, and keeps its texts from saying what is not so
    /// any more. Texts that somebody has written for this file stay as they are.
    pub(super) fn compare_to(&mut self, model: &dyn Model, listed: &dyn Model, shipped: &Lesson) {
        let (own, theirs) = (model.parameters(), listed.parameters());
        let differs = |(name, _): &(&String, &Value)| own[*name] != theirs[*name];
        let changed: Vec<(&String, &Value)> = own.iter().filter(differs).collect();
        if changed.is_empty() {
            return;
        }
        if self.setting == shipped.setting {
            let said = changed.iter().map(|(name, value)| format!("{name} is {value}, not {}", theirs[*name]));
            self.setting.push_str(&format!("\nChanged in this file: {}.\n", said.collect::<Vec<_>>().join("; ")));
        }
        self.changed = changed.into_iter().map(|(name, _)| name.clone()).collect();
        let questions = || shipped.questions.iter();
        let is_shipped = |text: &String| {
            let mut choices = questions().flat_map(|question| &question.choices);
            questions().any(|question| question.because.as_ref() == Some(text))
                || choices.any(|choice| choice.because == *text)
        };
        for question in &mut self.questions {
            question.is_shipped = questions().any(|shipped| shipped.ask == question.ask);
            question.because.iter_mut().filter(|text| is_shipped(text)).for_each(|text| text.insert_str(0, SHIPPED));
            for choice in question.choices.iter_mut().filter(|choice| is_shipped(&choice.because)) {
                // What is run is explained by its run.
                choice.because =
                    choice.plays.as_ref().map_or(format!("{SHIPPED}{}", choice.because), |_| String::new());
            }
        }
        if self.moral == shipped.moral {
            self.moral.insert_str(0, SHIPPED);
        }
    }

    /// Whether the choices have to be marked by runs, with [`Lesson::mark_by_runs`].
    pub(crate) fn is_unmarked(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Marks the choices of a changed story by runs. A question is left out if no choice is right, or none is wrong, or if one of a
    /// shipped question changes a parameter that the file has changed: then its text ("twice as fast") may say something else than
    /// its run.
    ///
    /// # Errors
    /// As [`schism::run::run`].
    pub fn mark_by_runs(&mut self, model: &dyn Model, seed: u64) -> Result<(), RunError> {
        for mut question in std::mem::take(&mut self.questions) {
            let plays = question.choices.iter().filter_map(|choice| choice.plays.as_ref());
            let mut parameters = plays.flat_map(|play| play.parameters.keys());
            let is_changed = |name: &String| name != "duration_s" && self.changed.contains(name);
            let is_clear = !question.is_shipped || !parameters.any(is_changed);
            let is_asked = question.trials.is_empty() || is_clear && trial::mark(model, &mut question, seed)?;
            if is_asked { &mut self.questions } else { &mut self.left_out }.push(question);
        }
        Ok(())
    }

    /// The lesson as it is told under a seed: the choices of each question are in an order of their own.
    pub(super) fn shuffled(mut self, seed: u64) -> Lesson {
        let questions = self.questions.iter_mut().enumerate();
        questions.for_each(|(number, question)| shuffle(&mut question.choices, seed, number));
        self
    }

    /// Reads an answer to all questions, separated by commas: letters and numbers.
    ///
    /// # Errors
    /// If it does not answer each question with what can be chosen.
    pub(crate) fn read(&self, text: &str) -> Result<Vec<String>, Complaint> {
        let parts: Vec<String> = text.split(',').map(|part| part.trim().to_lowercase()).collect();
        if parts.len() != self.questions.len() {
            let help = format!("answer like this: {}", self.example());
            return Err(Complaint::new(
                format!("there are {} questions and {} answers", self.questions.len(), parts.len()),
                help,
            ));
        }
        self.questions.iter().zip(parts).map(|(question, part)| question.read(&part)).collect()
    }

    /// An answer of the right form.
    pub fn example(&self) -> String {
        let one = |question: &Question| if question.choices.is_empty() { "50" } else { "a" };
        self.questions.iter().map(one).collect::<Vec<_>>().join(",")
    }
}

/// Checks that a question can be asked of this story, and has an answer.
fn askable(question: &Question, model: &dyn Model) -> Result<(), Complaint> {
    let wrong = |problem: &str, help: &str| Err(Complaint::new(problem, help));
    if question.because.is_some() != question.number().is_some() {
        let help = "give `because` to a question for a number, with its figures, and to each choice";
        return wrong("it does not say why its answer is right", help);
    }
    if let Some((claim, variant, _)) = question.number() {
        if !question.choices.is_empty() {
            return wrong("it asks for a number and offers choices", "make two questions of it");
        }
        let predictions = model.predict();
        if !predictions.iter().any(|known| known.claim == claim && known.variant == variant) {
            let known = predictions.iter().map(|known| format!("`{}` of `{}`", known.claim, known.variant));
            let known: Vec<_> = known.collect();
            return wrong("nothing measures this", &format!("allowed: {}", known.join(", ")));
        }
    } else if question.answers.is_some() {
        return wrong("it has `answers` and asks for no number", "remove `answers`");
    } else if question.choices.iter().filter(|choice| choice.right).count() != 1 || question.choices.len() > 26 {
        let help = "give `claim`, `variant` and `within`, or `choices` of which one has `right = true`";
        return wrong("exactly one of its choices must be right", help);
    }
    trial::check(model, question)
}

/// Grades the answers to all questions by what was measured.
pub fn grade(lesson: &Lesson, answer: &[String], claims: &[Claim]) -> Vec<Judged> {
    lesson.questions.iter().zip(answer).map(|(question, answer)| question.judge(answer, claims)).collect()
}

/// How many answers are right.
pub(crate) fn score(judged: &[Judged]) -> usize {
    judged.iter().filter(|judged| judged.right).count()
}

/// The seed of a student's run: each has a run of their own, and the teacher can make it again.
pub fn seed_of(student: &str, lesson: &str) -> u64 {
    rng::hash_bytes(rng::hash_bytes(0, lesson.as_bytes()), student.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::super::file::find;
    use super::*;

    fn lesson() -> Lesson {
        find("pool-exhaustion").unwrap().lesson
    }

    #[test]
    fn an_answer_is_read_or_told_what_is_allowed() {
        let lesson = lesson();
        assert_eq!(lesson.read(" 12.50% , B").unwrap(), ["12.5", "b"]);
        for (text, part) in [
            ("1", "1 answers"),
            ("x,a", "no number"),
            ("nan,a", "no number"),
            ("1,z", "allowed: a, b"),
            ("150,a", "`150` is a percentage that cannot be allowed: 0 to 100"),
            ("100.1 %,a", "allowed: 0 to 100"),
            ("-1,a", "allowed: 0 to 100"),
        ] {
            let Complaint { problem, help } = lesson.read(text).unwrap_err();
            assert!(format!("{problem} {help}").contains(part), "{text}: {problem}, {help}");
        }
        assert_eq!(lesson.read("100%,a").unwrap(), ["100", "a"]);
        assert!(lesson.read(&lesson.example()).is_ok());
        let page = find("latency-not-bandwidth").unwrap().lesson;
        assert_eq!(page.read("4900 ms,a").unwrap(), ["4900", "a"]);
        assert!(page.read("-1,a").unwrap_err().help.contains("0 or more ms"));
    }

    #[test]
    fn a_number_is_judged_by_the_run_and_a_choice_by_the_file() {
        let lesson = lesson();
        let (claim, variant, within) = lesson.questions[0].number().unwrap();
        let claims = [Claim {
            name: claim.into(),
            says: None,
            variant: variant.into(),
            predicted: 0.0,
            measured: Some(40.0),
            unit: "%".into(),
            tolerance: 1.0,
            holds: false,
            because: String::new(),
        }];
        let right = lesson.questions[1].choices.iter().position(|choice| choice.right).unwrap();
        let letter = |index: usize| super::super::question::letter(index).to_string();
        let near = [(39.9 + within).to_string(), letter(right)];
        assert!(grade(&lesson, &near, &claims).iter().all(|judged| judged.right));
        let far = [(40.1 + within).to_string(), letter((right + 1) % 3)];
        let judged = grade(&lesson, &far, &claims);
        assert!(judged.iter().all(|judged| !judged.right && !judged.solution.is_empty()), "{judged:?}");
        assert!(!grade(&lesson, &near, &[])[0].right, "what was not measured decides nothing");
    }

    #[test]
    fn students_have_seeds_of_their_own() {
        assert_ne!(seed_of("ada", "retry-storm"), seed_of("bob", "retry-storm"));
        assert_ne!(seed_of("ada", "retry-storm"), seed_of("ada", "dns-outage"));
    }
}
