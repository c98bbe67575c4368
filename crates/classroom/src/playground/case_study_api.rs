//! Case studies for the browser, as JSON for the page to render.
//!
//! The engine is stateless. Each request lists all previous steps, and the engine repeats them. Runs are deterministic,
//! so the repeated steps give the same results.

use super::error::RequestError;
use super::lesson_api::{DEFAULT_SEED, build_response};
use crate::lessons::case_study::find_case;
use crate::report::case_study_view::{CaseStudySteps, CaseStudyView};
use schism_core::report::request_span_encoding::RequestSpanTable;
use schism_playground::engine::JsonSeed;
use serde_json::json;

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

    let until_us = (view.run.simulated_s * 1e6) as u64;
    let requests = view
        .shows_traces
        .then(|| json!({"spans": RequestSpanTable::from_requests(&view.run.timelines), "until_us": until_us}));
    let extra_fields = json!({"requests": requests, "command": steps.to_command(name, seed)});
    Ok(build_response("case", seed, view, extra_fields))
}

#[cfg(test)]
mod tests {
    use crate::lessons::case_study::{all_cases, find_case};
    use crate::lessons::question::find_choice_letter;
    use crate::playground::tests::{error_message, send};
    use serde_json::{Value, json};

    #[test]
    fn unrequested_information_is_not_revealed() {
        for case in all_cases() {
            let response = send(&json!({"request": "case", "case": case.name}));
            assert_eq!(response["kind"], "case", "{response}");
            assert_eq!(response["used"], 0, "{response}");

            let mut secrets = vec![&case.lesson];
            for cause in &case.causes {
                secrets.push(&cause.explanation);
            }
            for fix in &case.fix.choices {
                secrets.push(&fix.explanation);
                secrets.push(&fix.text);
            }
            for inquiry in &case.inquiries {
                if inquiry.finding.claim.is_none() {
                    secrets.push(&inquiry.finding.text);
                }
            }

            let text = response.to_string();
            for secret in secrets {
                // Search for the secret as JSON escapes it, without the enclosing quotes.
                let secret = json!(secret.trim()).to_string();
                assert!(!text.contains(secret.trim_matches('"')), "{}: {secret}", case.name);
            }

            for field in ["requests", "cause", "fix", "outcome"] {
                assert_eq!(response[field], Value::Null, "{}: {field}", case.name);
            }
        }
    }

    #[test]
    fn case_is_solved_step_by_step() {
        // Request inquiry 6 (index 5), which takes 10 minutes and shows the request traces.
        let mut request = json!({"request": "case", "case": "service-is-slow", "seed": "7", "requested_evidence": [6]});
        let response = send(&request);
        assert_eq!(response["used"], 10);
        assert!(
            response["requests"]["spans"]["rows"].as_array().unwrap().len() > 1000,
            "the response includes request traces"
        );
        assert!(response["inquiries"][5]["finds"].is_string());
        assert!(response["inquiries"][0]["finds"].is_null());

        // Even a wrong cause reveals the solution and the possible fixes.
        let case = find_case("service-is-slow").unwrap().shuffled(7);
        let wrong = find_choice_letter(&case.causes, |cause| !cause.correct);
        let right = find_choice_letter(&case.causes, |cause| cause.correct);
        request["cause"] = json!(wrong);
        let response = send(&request);
        assert_eq!(response["cause"]["is_correct"], false);
        assert_eq!(response["cause"]["solution"], right);
        assert_eq!(response["fix"]["choices"].as_array().unwrap().len(), 4);
        assert_eq!(response["outcome"], Value::Null);

        // Choosing a fix runs it.
        let fix = find_choice_letter(&case.fix.choices, |choice| choice.correct);
        request["fix"] = json!(fix);
        let response = send(&request);
        assert_eq!(response["outcome"]["verdict"]["is_correct"], true, "{response}");
        assert!(
            response["outcome"]["ran"]
                .as_str()
                .unwrap()
                .contains("served in time: 100.0 %. Good."),
            "{response}"
        );
        let command = format!("cargo run -- lesson service-is-slow --seed 7 --ask 6 --cause {wrong} --fix {fix}");
        assert_eq!(response["command"], command);
    }

    #[test]
    fn invalid_case_requests_return_error_messages() {
        for (mut request, expected) in [
            (json!({"case": "dns-is-slo"}), "did you mean `dns-is-slow`?"),
            (
                json!({"case": "dns-is-slow", "requested_evidence": [9]}),
                "unknown inquiry 9",
            ),
            (
                json!({"case": "dns-is-slow", "requested_evidence": [1, 2, 3, 4, 5]}),
                "minutes",
            ),
            (json!({"case": "dns-is-slow", "cause": "z"}), "allowed: a, b, c"),
            (json!({"case": "dns-is-slow", "cause": "a"}), "request evidence before"),
            (json!({"case": "dns-is-slow", "fix": "a"}), "choose a cause"),
        ] {
            request["request"] = json!("case");
            let message = error_message(request);
            assert!(message.contains(expected), "{message}");
        }
    }
}
