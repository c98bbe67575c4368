//! Adds lessons, case studies and their systems to the playground's engine.
//!
//! * `lesson_api`: lessons before and after an answer.
//! * `case_study_api`: case studies in progress.
//! * `error`: the reasons why a request is refused.
//!
//! `engine.rs` is the WebAssembly entry point, which `docs/site/build` compiles for the static site.

pub(crate) mod case_study_api;
mod error;
pub(crate) mod lesson_api;

use crate::report::case_study_view::CaseStudySteps;
use error::RequestError;
use lesson_api::{LessonRequest, ResultsRequest};
use schism_lesson_models::raft_script::classroom_systems;
use schism_playground::engine::{Engine, Extension, JsonSeed, RequestMonitor};
use schism_run::System;
use serde::Deserialize;
use std::error::Error;

/// The engine that handles all of the page's requests.
pub const ENGINE: Engine = Engine::with_extension(&Classroom);

/// A request that the engine passes to this crate.
#[derive(Deserialize)]
#[serde(tag = "request", rename_all = "snake_case", deny_unknown_fields)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) enum ClassroomRequest {
    /// Lists the lessons and case studies.
    Lessons,
    /// Returns a lesson's text, evidence and questions.
    Lesson {
        #[serde(flatten)]
        run: LessonRequest,
    },
    /// Runs a lesson, and returns its solutions, slides and takeaway.
    Results(ResultsRequest),
    /// Runs a lesson and grades the answers.
    Answer {
        #[serde(flatten)]
        run: LessonRequest,
        /// One answer per question.
        answer: Vec<String>,
    },
    /// Returns the state of a case study.
    Case {
        case: String,
        #[cfg_attr(test, ts(as = "Option<schism_typescript::Foreign<_>>", optional))]
        seed: Option<JsonSeed>,
        /// The evidence requested and the choices made so far.
        #[serde(flatten)]
        steps: CaseStudySteps,
    },
}

struct Classroom;

impl Extension for Classroom {
    fn systems(&self) -> Vec<System> {
        classroom_systems()
    }

    fn handle(&self, request: &str, monitor: RequestMonitor<'_>) -> Result<String, Box<dyn Error>> {
        let request = serde_json::from_str(request).map_err(RequestError::Malformed)?;
        let response = match request {
            ClassroomRequest::Lessons => lesson_api::list(),
            ClassroomRequest::Lesson { run } => lesson_api::questions(&run, monitor)?,
            ClassroomRequest::Results(request) => lesson_api::results(request, monitor)?,
            ClassroomRequest::Answer { run, answer } => lesson_api::grade(&run, &answer, monitor)?,
            ClassroomRequest::Case { case, seed, steps } => {
                case_study_api::case_study_state(&case, seed.as_ref(), &steps)?
            }
        };
        Ok(response)
    }
}
