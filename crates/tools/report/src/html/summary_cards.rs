//! The summary at the top of an HTML report: the scenario, the result for each system, and the command to reproduce it.
//! It is static HTML, so it is readable without JavaScript.

use crate::availability::{self, describe_period, describe_site, format_served, main_period};
use crate::compare::{SystemComparison, has_expectation, unmet_expectations};
use crate::html_page::escape_html;
use crate::terminal_style::pluralize;
use crate::violation_text::{format_certificates, format_properties};
use schism_checks::{CheckName, Verdict};
use schism_run::{CompletedRun, RunOutcome};

/// The number of leading digits of a digest that are shown.
const SHORT_DIGEST_LENGTH: usize = 12;

/// Renders the header and one card per run.
pub(crate) fn render_summary(runs: &[CompletedRun], comparison: Option<&SystemComparison>, command: &str) -> String {
    let Some(first) = runs.first() else {
        return String::new();
    };
    let settings = &first.spec.settings;
    let outcome = &first.outcome;

    let title = if settings.title.is_empty() {
        &outcome.scenario
    } else {
        &settings.title
    };
    let description = render_description(&settings.description);
    let notes = if comparison.is_some() {
        render_unmet_expectations(runs)
    } else {
        String::new()
    };
    let cards: String = runs.iter().map(render_card).collect();

    format!(
        "<header><p class=\"where\"><b>{scenario}</b> <span>seed {seed}</span> \
         <span>schedule <code title=\"{schedule}\">{short_schedule}</code></span></p><h1>{title}</h1>{description}\
         <p class=\"again\"><span>Reproduce</span> <code id=\"command\">{command}</code> \
         <button type=\"button\" id=\"copy\">Copy</button></p></header>{notes}\
         <div class=\"cards\">{cards}</div>",
        scenario = escape_html(&outcome.scenario),
        seed = outcome.seed,
        short_schedule = &outcome.schedule_digest.to_string()[..SHORT_DIGEST_LENGTH],
        title = escape_html(title),
        command = escape_html(command),
        schedule = outcome.schedule_digest,
    )
}

fn render_description(description: &str) -> String {
    if description.trim().is_empty() {
        return String::new();
    }

    let paragraphs: String = description.trim().split("\n\n").map(render_paragraph).collect();
    format!("<details class=\"description\"><summary>Description</summary>{paragraphs}</details>")
}

fn render_paragraph(text: &str) -> String {
    format!("<p>{}</p>", escape_html(text))
}

fn render_unmet_expectations(runs: &[CompletedRun]) -> String {
    let mut notes = String::new();
    for run in runs.iter().filter(|run| has_expectation(run)) {
        for reason in unmet_expectations(&run.spec.settings, &run.outcome) {
            let text = escape_html(&format!("Not as expected: {reason}"));
            notes += &format!("<p class=\"note\">{text}</p>");
        }
    }
    notes
}

fn render_card(run: &CompletedRun) -> String {
    let outcome = &run.outcome;
    let verdict = outcome.verdict.name();
    let mark = match outcome.verdict {
        Verdict::Pass => "\u{2713}",
        Verdict::Violation => "\u{2717}",
        Verdict::Inconclusive => "?",
    };
    let expected = if outcome.verdict == Verdict::Inconclusive || !has_expectation(run) {
        ""
    } else if unmet_expectations(&run.spec.settings, outcome).is_empty() {
        ", as expected"
    } else {
        ", not as expected"
    };

    let because = match run.spec.settings.expect.get(&outcome.system) {
        Some(expectation) if !expectation.because.is_empty() => render_paragraph(&expectation.because),
        _ => String::new(),
    };
    // A card with a safety violation needs the room for its witness.
    let availability = if outcome.violations.iter().any(|violation| violation.check.is_safety()) {
        String::new()
    } else {
        render_paragraph(&describe_availability(run))
    };

    format!(
        "<section class=\"card {verdict}\" data-system=\"{system}\" data-verdict=\"{verdict}\"><h2>{system} \
         <span class=\"badge\">{mark} {verdict}{expected}</span> \
         <span class=\"digest\">digest <code title=\"{digest}\">{short}</code></span></h2>\
         <p class=\"sentence\">{explanation}</p>{availability}{because}{witness}{more}{properties}</section>",
        system = escape_html(&outcome.system),
        explanation = escape_html(&(summarize(outcome) + &describe_early_end(outcome))),
        witness = render_witness(run),
        more = render_other_certificates(run),
        properties = render_properties(outcome),
        digest = outcome.digest,
        short = &outcome.digest.to_string()[..SHORT_DIGEST_LENGTH],
    )
}

/// Renders the certificate of the first violation, if there is one.
fn render_witness(run: &CompletedRun) -> String {
    let Some(violation) = run.outcome.violations.first() else {
        return String::new();
    };

    let check = violation.check.name().replace('_', " ");
    let certificate = violation.certificate.to_string();
    let text = escape_html(certificate.trim_end_matches('.'));
    format!("<blockquote><b>Witness ({check}).</b> {text}.</blockquote>")
}

fn render_properties(outcome: &RunOutcome) -> String {
    let row = |(status, text): &(String, String)| format!("<li><b>{status}</b> {}</li>", escape_html(text));
    let rows: String = format_properties(&outcome.properties).iter().map(row).collect();
    format!("<details class=\"properties\"><summary>Properties</summary><ul>{rows}</ul></details>")
}

/// Renders all certificates except the first, which the card already shows.
fn render_other_certificates(run: &CompletedRun) -> String {
    let all = format_certificates(&run.outcome, usize::MAX, usize::MAX);
    if all.len() < 2 {
        return String::new();
    }

    let items: String = all[1..]
        .iter()
        .map(|text| format!("<li>{}</li>", escape_html(text)))
        .collect();
    format!(
        "<details><summary>{}</summary><ol class=\"certificates\">{items}</ol></details>",
        pluralize(all.len() as u64 - 1, "more certificate")
    )
}

/// Summarizes the verdict of a run in one sentence.
fn summarize(outcome: &RunOutcome) -> String {
    match outcome.verdict {
        Verdict::Pass => "No violations.".into(),
        Verdict::Inconclusive => format!("Inconclusive: {}.", outcome.inconclusive.join("; ")),
        Verdict::Violation if outcome.conflicting_acks + outcome.lost_acked_writes > 0 => {
            let mut problems = Vec::new();
            if outcome.conflicting_acks > 0 {
                problems.push(format!("Conflicting acknowledgements: {}.", outcome.conflicting_acks));
            }
            if outcome.lost_acked_writes > 0 {
                problems.push(format!("Acknowledged writes lost: {}.", outcome.lost_acked_writes));
            }
            problems.join(" ")
        }
        Verdict::Violation => {
            format!(
                "Violated checks: {}.",
                CheckName::join(&outcome.failed_checks()).replace('_', " ")
            )
        }
    }
}

/// Returns a sentence, after a space, if the run ended early.
fn describe_early_end(outcome: &RunOutcome) -> String {
    let ended = outcome.ended_early_ms().map(availability::format_short_seconds);
    ended.map_or(String::new(), |time| format!(" The run ended early, at {time}."))
}

/// Describes the availability at each site, and in the whole run.
fn describe_availability(run: &CompletedRun) -> String {
    let period = main_period(run);
    let sites: Vec<String> = availability::sites(run, period)
        .map(|entry| format!("{}, {}", describe_site(run, &entry.site), format_served(entry.served)))
        .collect();
    let total = format_served(run.outcome.operation_counts("run"));

    let period = describe_period(run, period);
    let sites = sites.join("; ");
    let definition = availability::definition(run);
    format!("Availability {period}: {sites}. All sites in the whole run: {total}. {definition}")
}
