//! Cases as a student solves them.

use super::folder::Folder;
use schism_classroom::stories::case::{Case, case};
use schism_classroom::stories::question::letter_of;
use serde_json::json;

fn cause(case: &Case, is_right: bool) -> String {
    letter_of(&case.causes, |cause| cause.right == is_right)
}

#[test]
fn a_case_tells_what_was_asked_for_and_judges_the_cause_before_it_asks_for_a_cure() {
    let folder = Folder::installed();
    let told = folder.run("lesson service-is-slow");
    assert_eq!(told.code, 0, "{}", told.err);
    assert!(told.out.contains("You have 30 minutes") && !told.out.contains("      > "), "{}", told.out);
    assert!(!told.out.contains("bulkhead") && !told.out.contains("audit records slow"), "{}", told.out);
    let asked = folder.run("lesson service-is-slow --ask 2,3");
    assert_eq!(asked.out.matches("      > ").count(), 2, "{}", asked.out);
    assert!(
        asked
            .out
            .ends_with("Name the cause with: schism-classroom lesson service-is-slow --seed 0 --ask 2,3 --cause a\n")
    );
    let case = case("service-is-slow").unwrap().told(0);
    let (one, other) = (cause(&case, false), cause(&case, true));
    let wrong = folder.run(&format!("lesson service-is-slow --ask 2,3 --cause {one}"));
    assert!(
        wrong.out.contains(&format!("The cause, {one}: wrong. It is {other}."))
            && wrong.out.contains("20 of 30 minutes"),
        "{}",
        wrong.out
    );
    assert!(wrong.out.contains("What do you do") && !wrong.out.contains("It was run"), "{}", wrong.out);
    let cure = letter_of(&case.cure.choices, |choice| choice.right);
    let solved = folder.run(&format!("lesson service-is-slow --ask 2 --cause {other} --cure {cure}"));
    assert!(solved.out.contains(&format!("The cure, {cure}: right.")), "{}", solved.out);
    assert!(solved.out.contains("It was run. Fast calls served in time: 100.0 %. Good."), "{}", solved.out);
}

#[test]
fn a_script_gets_the_same_as_lines() {
    let folder = Folder::new();
    let told = case("dns-is-slow").unwrap().told(4);
    let (wrong, right) = (cause(&told, false), letter_of(&told.cure.choices, |choice| choice.right));
    let firewall = letter_of(&told.cure.choices, |choice| choice.unplayed.is_some());
    let words = format!("lesson dns-is-slow --seed 4 --ask 3 --cause {wrong} --cure {firewall} --format json");
    let ran = folder.run(&words);
    let [case, cause, cure] = &ran.lines()[..] else { panic!("{}", ran.out) };
    let finds: Vec<bool> =
        case["inquiries"].as_array().unwrap().iter().map(|inquiry| inquiry["finds"].is_string()).collect();
    assert_eq!(finds, [false, false, true, false, false, false]);
    assert_eq!((&cause["cause"]["right"], &cause["minutes"]), (&json!(false), &json!(10)));
    assert_eq!((&cure["cure"]["solution"], &cure["tried"]), (&json!(right), &json!(null)));
    assert_eq!(folder.run(&words.replace("--ask 3", "--ask 1")).last()["digest"], cure["digest"]);
}

#[test]
fn what_cannot_be_is_refused_with_what_is_allowed() {
    let folder = Folder::new();
    for (code, arguments, part) in [
        (65, "dns-is-slo", "mean `dns-is-slow`?"),
        (64, "dns-is-slow --ask 1,2,3,4,5", "asking for all that takes 40 minutes; leave something out: there are 30"),
        (64, "dns-is-slow --ask 9", "allowed: 1 to 6"),
        (64, "dns-is-slow --ask x", "invalid digit"),
        (64, "dns-is-slow --cause z", "allowed: a, b, c"),
        (64, "dns-is-slow --cause a", "you have asked for nothing yet; ask for evidence first"),
        (64, "dns-is-slow --cure a", "--cause"),
        (64, "dns-is-slow --answer 1", "`dns-is-slow` is a case and has no --answer; it is solved with --ask"),
    ] {
        let ran = folder.run(&format!("lesson {arguments}"));
        assert_eq!(ran.code, code, "{arguments}: {}", ran.err);
        assert!(ran.err.contains(part), "{arguments}: {}", ran.err);
    }
}
