//! Cases in a browser: what the command `lesson` tells of one, as far as it was asked for, as data for a page to draw.
//!
//! A question repeats all that was asked before: the engine remembers nothing, and the run that a case is comes out the
//! same.

use super::lesson::{SEED, reply};
use super::setting::Seed;
use crate::report::case::{CaseView, Steps};
use crate::stories::case::{case, names};
use schism::report::lives::Lives;
use schism::scenario::suggest::allowed;
use serde_json::json;
use std::error::Error;

/// The case after these steps, as a line of JSON. Fails if the name, the seed or a step is invalid, or if a run fails.
pub(super) fn progress(name: &str, seed: Option<&Seed>, steps: &Steps) -> Result<String, Box<dyn Error>> {
    let seed = seed.map_or(Ok(SEED), Seed::number)?;
    let case = case(name).ok_or_else(|| format!("there is no case `{name}`; {}", allowed(name, names())))?.told(seed);
    let (cause, cure) = steps.check(&case)?;
    let mut view = CaseView::open(&case, seed)?;
    view.ask(&steps.asked)?;
    if let Some(cause) = cause {
        view.name_cause(cause);
    }
    if let Some(cure) = cure {
        view.try_cure(cure)?;
    }
    let until_us = (view.opened.simulated_s * 1e6) as u64;
    let requests = view.follows.then(|| json!({"lives": Lives::of(&view.opened.lives), "until_us": until_us}));
    Ok(reply("case", seed, view, json!({"requests": requests, "command": steps.command(name, seed)})))
}

#[cfg(test)]
mod tests {
    use crate::lab::answer;
    use crate::stories::case::{case, cases};
    use crate::stories::question::letter_of;
    use serde_json::{Value, json};

    fn ask(question: &Value) -> Value {
        serde_json::from_str(&answer(&question.to_string())).expect("an answer is JSON")
    }

    #[test]
    fn what_was_not_asked_for_stays_unsaid() {
        for case in cases() {
            let told = ask(&json!({"ask": "case", "case": case.name}));
            assert_eq!((&told["kind"], &told["used"]), (&json!("case"), &json!(0)), "{told}");
            let text = told.to_string();
            let reasons = case.causes.iter().map(|cause| &cause.because);
            let cures = case.cure.choices.iter().flat_map(|choice| [&choice.because, &choice.text]);
            let finds = case.inquiries.iter().filter(|inquiry| inquiry.finds.claim.is_none());
            let secrets = reasons.chain(cures).chain(finds.map(|inquiry| &inquiry.finds.text)).chain([&case.story]);
            for secret in secrets {
                let secret = json!(secret.trim()).to_string();
                assert!(!text.contains(secret.trim_matches('"')), "{}: {secret}", case.name);
            }
            for unsaid in ["requests", "cause", "cure", "outcome"] {
                assert_eq!(told[unsaid], Value::Null, "{}: {unsaid}", case.name);
            }
        }
    }

    #[test]
    fn a_case_is_solved_step_by_step() {
        let mut question = json!({"ask": "case", "case": "service-is-slow", "seed": "7", "asked": [6]});
        let told = ask(&question);
        assert_eq!(told["used"], 10);
        assert!(told["requests"]["lives"]["rows"].as_array().unwrap().len() > 1000, "requests to follow");
        assert!(told["inquiries"][5]["finds"].is_string() && told["inquiries"][0]["finds"].is_null());
        let case = case("service-is-slow").unwrap().told(7);
        let (wrong, right) =
            (letter_of(&case.causes, |cause| !cause.right), letter_of(&case.causes, |cause| cause.right));
        let cure = letter_of(&case.cure.choices, |choice| choice.right);
        question["cause"] = json!(wrong);
        let told = ask(&question);
        assert_eq!((&told["cause"]["right"], &told["cause"]["solution"]), (&json!(false), &json!(right)));
        assert_eq!((told["cure"]["choices"].as_array().unwrap().len(), &told["outcome"]), (4, &Value::Null));
        question["cure"] = json!(cure);
        let told = ask(&question);
        assert_eq!(told["outcome"]["verdict"]["right"], true, "{told}");
        assert!(told["outcome"]["ran"].as_str().unwrap().contains("served in time: 100.0 %. Good."), "{told}");
        let command = format!("cargo classroom lesson service-is-slow --seed 7 --ask 6 --cause {wrong} --cure {cure}");
        assert_eq!(told["command"], command);
    }

    #[test]
    fn what_cannot_be_asked_says_why() {
        for (asked, part) in [
            (json!({"case": "dns-is-slo"}), "did you mean `dns-is-slow`?"),
            (json!({"case": "dns-is-slow", "asked": [9]}), "nothing to ask for under 9"),
            (json!({"case": "dns-is-slow", "asked": [1, 2, 3, 4, 5]}), "minutes"),
            (json!({"case": "dns-is-slow", "cause": "z"}), "allowed: a, b, c"),
            (json!({"case": "dns-is-slow", "cause": "a"}), "ask for evidence first"),
            (json!({"case": "dns-is-slow", "cure": "a"}), "name the cause"),
        ] {
            let mut question = json!({"ask": "case"});
            question.as_object_mut().unwrap().extend(asked.as_object().unwrap().clone());
            let answer = ask(&question);
            assert!(answer["kind"] == "refused" && answer["message"].as_str().unwrap().contains(part), "{answer}");
        }
    }
}
