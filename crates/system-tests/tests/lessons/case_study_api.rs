//! Tests of the playground's requests about case studies.

use crate::requests::{error_message, send};
use schism_lessons::lessons::case_study::{all_cases, find_case};
use schism_lessons::lessons::question::find_choice_letter;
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
    let traced = response["requests"]["rows"].as_array().unwrap();
    assert_eq!(traced.len(), 2, "a failed and a successful request are traced");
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
        (json!({"case": "dns-is-slow", "cause": "z"}), "allowed: A, B, C"),
        (json!({"case": "dns-is-slow", "cause": "a"}), "request evidence before"),
        (json!({"case": "dns-is-slow", "fix": "a"}), "choose a cause"),
    ] {
        request["request"] = json!("case");
        let message = error_message(request);
        assert!(message.contains(expected), "{message}");
    }
}
