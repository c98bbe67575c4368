//! Tests of the HTML report and its summary.

use crate::fixtures::{self, SPLIT_BRAIN};
use schism_report::compare::compare_runs;
use schism_report::html::render_html_report;
use schism_report::html_page::csp_hash_source;
use schism_run::RunOutcome;
use schism_scenario::{ExpectedSafety, Scenario};

fn render_sample(title: &str) -> String {
    let mut comparison = SPLIT_BRAIN.clone();
    for run in &mut comparison.runs {
        run.spec.settings.title = title.into();
    }

    render_html_report(
        &comparison.runs,
        Some(&comparison),
        "schism compare split-brain --seed 7",
    )
}

#[test]
fn report_is_self_contained() {
    let page = render_sample("A cut");
    assert!(!page.contains("{{"), "a placeholder was not replaced");
    for external in ["http://", "https://", "src=", "@import", "url("] {
        let without_namespace = page.replace("http://www.w3.org/2000/svg", "");
        assert!(!without_namespace.contains(external), "{external}");
    }
}

/// Returns the text between the first `from` in `page` and the next `to`.
fn between<'a>(page: &'a str, from: &str, to: &str) -> &'a str {
    let (_, rest) = page.split_once(from).unwrap();
    let (inner, _) = rest.split_once(to).unwrap();
    inner
}

#[test]
fn csp_allows_only_the_embedded_script_and_style() {
    let page = render_sample("A cut");
    let import_map_hash = csp_hash_source(between(&page, "<script type=\"importmap\">", "</script>"));
    let script_hash = csp_hash_source(between(&page, "<script>", "</script>"));
    let style_hash = csp_hash_source(between(&page, "<style>", "</style>"));

    assert!(page.contains(&format!("script-src 'strict-dynamic' {import_map_hash} {script_hash};")));
    assert!(page.contains(&format!("style-src {style_hash};")));
    assert!(!between(&page, "Content-Security-Policy", ">").contains("unsafe"));
}

/// The content security policy blocks style attributes and inline event handlers, so the report must not use them.
#[test]
fn markup_has_no_inline_style_or_handler() {
    let page = render_sample("A cut");
    let markup = schism_report::html_page::HTML_TEMPLATE.to_owned() + between(&page, "<div class=\"top\">", "</main>");
    assert!(!markup.contains(" style="), "inline style");

    // A handler is an attribute such as ` onclick=`.
    for after_on in markup.split(" on").skip(1) {
        let after_name = after_on.trim_start_matches(|c: char| c.is_ascii_lowercase());
        assert!(!after_name.starts_with('='), "inline handler");
    }
}

#[test]
fn scenario_text_is_escaped() {
    let page = render_sample("</script><b>&\"{{data}}");
    assert!(page.contains("&lt;/script&gt;&lt;b&gt;&amp;&quot;{{data}}"));
    assert!(!page.contains("</script><b>"));
}

#[test]
fn card_shows_verdict_witness_and_digest() {
    let run = fixtures::failing_run();
    let RunOutcome {
        conflicting_acks,
        lost_acked_writes,
        ..
    } = run.outcome;
    let text = render_html_report(std::slice::from_ref(&run), None, "schism run split-brain --seed 7");

    for part in [
        "data-verdict=\"violation\"",
        "violation, as expected",
        "<b>Witness (split brain).</b> n1 (term 0) acknowledged client ",
        &format!("Conflicting acknowledgements: {conflicting_acks}. Acknowledged writes lost: {lost_acked_writes}."),
        "schism run split-brain --seed 7",
        &run.outcome.digest.to_string(),
    ] {
        assert!(text.contains(part), "{part} in {text}");
    }
}

/// A scenario without expectations, such as an edited one, has no unexpected verdicts.
#[test]
fn no_verdict_is_unexpected_without_an_expectation() {
    let mut scenario = fixtures::scenario();
    // Renders a run in which `dual-primary` violates safety, under the expectations of `scenario`.
    let render = |scenario: &Scenario| {
        let mut runs = vec![fixtures::failing_run()];
        runs[0].spec.settings = scenario.settings.clone();
        render_html_report(
            &runs,
            Some(&compare_runs(runs.clone())),
            "schism compare split-brain --seed 7",
        )
    };

    scenario.settings.expect.get_mut("dual-primary").unwrap().safety = ExpectedSafety::Holds;
    let text = render(&scenario);
    assert!(text.contains("violation, not as expected</span>"), "{text}");
    assert!(
        text.contains("Not as expected: dual-primary was expected to be safe"),
        "{text}"
    );

    scenario.settings.expect.clear();
    let text = render(&scenario);
    assert!(text.contains("violation</span>"), "{text}");
    assert!(!text.contains("as expected"), "{text}");
}

#[test]
fn availability_states_what_each_figure_counts() {
    let text = render_html_report(&[fixtures::passing_run()], None, "").replace('\n', " ");
    let start = "Availability during the partition (6 s to 18 s): west (2 of 5 nodes), 0 % (0 of 293); east (3 of 5";
    let end = " of 1200). Availability counts requests served within 2 s and before the period ends.";
    assert!(text.contains(start), "{text}");
    assert!(text.contains(end), "{text}");
}

#[test]
fn empty_description_is_omitted() {
    let heading = "<summary>Description</summary>";
    let mut runs = [fixtures::passing_run()];
    assert!(render_html_report(&runs, None, "").contains(heading));

    runs[0].spec.settings.description.clear();
    assert!(!render_html_report(&runs, None, "").contains(heading));
}
