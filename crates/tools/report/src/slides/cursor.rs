//! A position in the runs of a slide, at which facts are read and conditions are checked.

use crate::slides::error::{SlideError, find_name};
use crate::slides::fact::Fact;
use crate::slides::run_state::RunState;
use crate::slides::shown_run::ShownRun;
use crate::slides::slide::Conditions;
use schism_trace::time::ScenarioTime;

/// The state of the runs of a slide at one time.
#[derive(Clone)]
pub(crate) struct Cursor<'a> {
    runs: Vec<(&'a ShownRun, RunState<'a>)>,
    time: ScenarioTime,
}

impl<'a> Cursor<'a> {
    /// Creates a cursor at the start of `runs`.
    pub(crate) fn new(runs: impl Iterator<Item = &'a ShownRun>) -> Cursor<'a> {
        let time = ScenarioTime::ZERO;
        let runs = runs.map(|shown| (shown, RunState::at(&shown.run.trace, time)));
        Cursor {
            runs: runs.collect(),
            time,
        }
    }

    pub(crate) fn time(&self) -> ScenarioTime {
        self.time
    }

    pub(crate) fn advance_to(&mut self, time: ScenarioTime) {
        for (_, state) in &mut self.runs {
            state.advance_to(time);
        }
        self.time = time;
    }

    /// Advances to the first time at which all `conditions` hold.
    pub(crate) fn advance_until(&mut self, conditions: &Conditions) -> Result<(), SlideError> {
        while let Some(mismatch) = self.find_mismatch(conditions)? {
            let next_times = self.runs.iter().filter_map(|(_, state)| state.next_event_time());
            let Some(next_time) = next_times.min() else {
                let problem = format!("its event never occurs: at the end, {mismatch}");
                return Err(SlideError::contradiction(problem));
            };
            self.advance_to(next_time);
        }
        Ok(())
    }

    /// Returns an error unless all `conditions` hold.
    pub(crate) fn check(&self, conditions: &Conditions) -> Result<(), SlideError> {
        let Some(mismatch) = self.find_mismatch(conditions)? else {
            return Ok(());
        };
        let problem = format!(
            "the run contradicts it: at {:.3} s, {mismatch}",
            self.time.as_secs_f64()
        );
        Err(SlideError::contradiction(problem))
    }

    /// Replaces each fact in braces with its value, and each run of whitespace with one space.
    pub(crate) fn fill(&self, template: &str) -> Result<String, SlideError> {
        let mut text = String::new();
        let mut rest = template;
        while let Some((before, after_brace)) = rest.split_once('{') {
            let Some((reference, after)) = after_brace.split_once('}') else {
                return Err(SlideError::new("a `{` is not closed", "write a fact as `{RUN.FACT}`"));
            };
            text += before;
            text += &self.read(reference)?;
            rest = after;
        }
        text += rest;

        let words: Vec<&str> = text.split_whitespace().collect();
        Ok(words.join(" "))
    }

    /// Describes the first of `conditions` that does not hold.
    fn find_mismatch(&self, conditions: &Conditions) -> Result<Option<String>, SlideError> {
        for (reference, expected) in conditions {
            let expected = match expected {
                toml::Value::String(template) => self.fill(template)?,
                number => number.to_string(),
            };
            let actual = self.read(reference)?;
            if actual != expected {
                return Ok(Some(format!("`{reference}` is `{actual}`, not `{expected}`")));
            }
        }
        Ok(None)
    }

    /// Returns the value of a `reference` of the form `RUN.FACT`.
    fn read(&self, reference: &str) -> Result<String, SlideError> {
        let Some((run_name, fact)) = reference.split_once('.') else {
            let help = "write the name of a run and a fact, in quotes if it is a key, as in \"raft.leaders\"";
            return Err(SlideError::new(format!("`{reference}` is not a fact"), help));
        };

        let names = self.runs.iter().map(|(shown, _)| &shown.name);
        let (shown, state) = &self.runs[find_name("run", run_name, names)?];
        Ok(Fact::parse(fact, &shown.run)?.value(&shown.run, state))
    }
}
