//! Case studies for the browser, as JSON for the page to render.
//!
//! The engine is stateless. Each request lists all previous steps, and the engine repeats them. Runs are deterministic,
//! so the repeated steps give the same results.

use super::error::RequestError;
use super::lesson_api::{DEFAULT_SEED, RunIdentity};
use crate::lessons::case_study::find_case;
use crate::report::case_study_view::{CaseStudySteps, CaseStudyView};
use schism_playground::engine::JsonSeed;
use schism_report::json_lines::to_json_line;
use schism_report::request_span_encoding::RequestSpanTable;
use serde::Serialize;

#[derive(Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub(crate) struct CaseResponse<'a> {
    #[serde(flatten)]
    view: CaseStudyView<'a>,
    #[serde(flatten)]
    identity: RunIdentity,
    /// The run's representative requests, once the student has asked for traces.
    #[cfg_attr(test, ts(as = "Option<schism_typescript::Foreign<_>>"))]
    requests: Option<RequestSpanTable>,
    command: String,
}

/// Returns the state of a case study after `steps`, as JSON.
///
/// # Errors
/// Returns an error if the name, the seed or a step is invalid, or if a run fails.
pub(super) fn case_study_state(
    name: &str,
    seed: Option<&JsonSeed>,
    steps: &CaseStudySteps,
) -> Result<String, RequestError> {
    let seed = seed.map_or(Ok(DEFAULT_SEED), JsonSeed::to_u64)?;
    let Some(case) = find_case(name) else {
        return Err(RequestError::UnknownCase { name: name.into() });
    };
    let case = case.shuffled(seed);
    let (cause, fix) = steps.validate(&case)?;

    let mut view = CaseStudyView::new(&case, seed)?;
    view.reveal_findings(&steps.requested_evidence)?;
    if let Some(cause) = cause {
        view.choose_cause(cause);
    }
    if let Some(fix) = fix {
        view.choose_fix(fix)?;
    }

    let requests = view
        .shows_traces
        .then(|| RequestSpanTable::from_requests(&view.run.representative_requests));
    let response = CaseResponse {
        view,
        identity: RunIdentity::new(seed),
        requests,
        command: steps.to_command(name, seed),
    };
    Ok(to_json_line("case", response))
}
