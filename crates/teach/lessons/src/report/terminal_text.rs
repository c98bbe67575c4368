//! Formats claims, tables and choices as 80-column text.

use crate::lessons::LessonFile;
use crate::lessons::question::GradedAnswer;
use schism_lesson_models::evidence_tables::EvidenceTable;
use schism_lesson_models::network_diagram::{DiagramSite, NetworkDiagram};
use schism_lesson_models::predictions::{CheckedClaim, format_quantity};
use schism_lesson_models::text_template::format_rounded;
use schism_report::terminal_style::{Highlight, LINE_WIDTH, TerminalStyle, wrap_text, wrap_with_prefix};
use schism_report::text_table::{Column, format_rows};

/// The width of the claim names, in columns.
const LABEL_WIDTH: usize = 34;

/// Formats the assumptions behind a lesson's predictions, and lists the parts of the system that are only modelled.
pub(crate) fn format_assumptions(file: &LessonFile) -> String {
    let bulleted = |text: &str| wrap_with_prefix("  * ", text, 4);
    let mut text = vec!["Assumptions:".to_owned()];
    text.extend(file.model.assumptions().iter().map(|assumption| bulleted(assumption)));
    text.push("Modelled, not run:".into());
    text.extend(file.model.modelled_effects().iter().map(|item| bulleted(item)));
    text.join("\n")
}

/// Formats the claims as a table grouped by variant, followed by a count of the claims that hold.
pub fn format_claims(file: &LessonFile, claims: &[CheckedClaim], style: TerminalStyle) -> String {
    let header = format!(
        "{:LABEL_WIDTH$}{:>13}{:>13}{:>13}  {}",
        "", "predicted", "measured", "tolerance", "holds"
    );
    let mut text = vec![style.paint(Highlight::Strong, &header)];

    for variant in file.model.variants() {
        let own_claims: Vec<_> = claims.iter().filter(|claim| claim.variant == variant.name).collect();
        if own_claims.is_empty() {
            continue;
        }

        let heading = format!("{}: {}", variant.name, file.model.describe_variant(variant));
        text.push(style.paint(Highlight::Strong, &wrap_text(&heading, LINE_WIDTH, 2)));
        for claim in own_claims {
            text.push(format_claim(claim, style));
        }
    }

    let holding = claims.iter().filter(|claim| claim.holds).count();
    let tone = if holding == claims.len() {
        Highlight::Good
    } else {
        Highlight::Bad
    };
    text.push(style.paint(tone, &format!("{holding} of {} claims hold", claims.len())));

    let failed = claims.iter().filter(|claim| !claim.holds);
    text.extend(failed.map(|claim| wrap_with_prefix("  * ", &describe_failure(claim), 4)));
    text.join("\n")
}

/// Explains why a claim does not hold. The table rounds its values, which can hide the difference.
fn describe_failure(claim: &CheckedClaim) -> String {
    let quantity = |value: f64| {
        format!("{} {}", format_rounded(value, 3), claim.unit)
            .trim_end()
            .to_owned()
    };
    let finding = match claim.measured.filter(|measured| !measured.is_nan()) {
        None => "the run has no measurement".to_owned(),
        Some(_) if claim.statement.is_some() => "the run has the opposite result".to_owned(),
        Some(measured) => format!(
            "measured {} instead of {}, which is beyond the tolerance of {}",
            quantity(measured),
            quantity(claim.predicted),
            quantity(claim.tolerance)
        ),
    };

    let name = claim.statement.as_ref().unwrap_or(&claim.name);
    format!(
        "{}, {name}: {finding}. Basis of the prediction: {}.",
        claim.variant, claim.rationale
    )
}

/// Formats the table row of a claim. A claim with a statement is true or false, where 0 means false, and has no
/// tolerance. Any other claim is a quantity.
fn format_claim(claim: &CheckedClaim, style: TerminalStyle) -> String {
    let unit = &claim.unit;
    let statement = claim.statement.as_deref();
    let format_value = |value| match statement {
        Some(_) if value == 0.0 => "no".into(),
        Some(_) => "yes".into(),
        None => format_quantity(value, unit),
    };

    let predicted = format_value(claim.predicted);
    let measured = claim.measured.map_or("none".into(), format_value);
    let tolerance = if statement.is_some() {
        String::new()
    } else {
        format_quantity(claim.tolerance, unit)
    };
    let holds = if claim.holds {
        style.paint(Highlight::Good, "yes")
    } else {
        style.paint(Highlight::Bad, "NO")
    };

    let label = format_label(statement.unwrap_or(&claim.name));
    format!("{label}{predicted:>13}{measured:>13}{tolerance:>13}  {holds}")
}

/// Indents and wraps the name of a claim, and pads its last line for the columns that follow.
fn format_label(name: &str) -> String {
    let wrapped = wrap_text(name, LABEL_WIDTH - 4, 4);
    let width = LABEL_WIDTH - 2;
    match wrapped.rsplit_once('\n') {
        Some((earlier_lines, last)) => format!("  {earlier_lines}\n{last:LABEL_WIDTH$}"),
        None => format!("  {wrapped:width$}"),
    }
}

/// Splits `text` into paragraphs and joins the lines of each.
pub(crate) fn split_paragraphs(text: &str) -> Vec<String> {
    let one_line = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    text.split("\n\n")
        .map(one_line)
        .filter(|text| !text.is_empty())
        .collect()
}

/// Wraps each paragraph and puts an empty line before it.
pub(super) fn wrap_paragraphs(paragraphs: &[String]) -> String {
    paragraphs
        .iter()
        .map(|paragraph| format!("\n{}\n", wrap_text(paragraph, LINE_WIDTH, 0)))
        .collect()
}

/// Formats the title and opening paragraphs of a lesson or case study.
pub(crate) fn format_introduction(name: &str, title: &str, text: &[String], style: TerminalStyle) -> String {
    let heading = wrap_text(&format!("{name}: {title}"), LINE_WIDTH, 2);
    let heading = style.paint(Highlight::Strong, &heading);
    format!("{heading}\n{}", wrap_paragraphs(text))
}

/// The verdict on an answer.
#[derive(Clone, Copy)]
pub(super) enum Grade {
    Correct,
    WithinTolerance,
    Incorrect,
}

impl Grade {
    pub(super) fn from_answer(answer: &GradedAnswer) -> Grade {
        if !answer.is_correct {
            Grade::Incorrect
        } else if answer.is_approximate {
            Grade::WithinTolerance
        } else {
            Grade::Correct
        }
    }
}

/// Formats the grade of an answer, such as `50 s: incorrect. The answer is 2.1 s.`
pub(super) fn format_grade(chosen: &str, grade: Grade, solution: &str, style: TerminalStyle) -> String {
    let (tone, verdict) = match grade {
        Grade::WithinTolerance => (Highlight::Good, "within tolerance"),
        Grade::Correct => (Highlight::Good, "correct"),
        Grade::Incorrect => (Highlight::Bad, "incorrect"),
    };

    let summary = format!("{chosen}: {}.", style.paint(tone, verdict));
    if chosen == solution {
        summary
    } else {
        format!("{summary} The answer is {solution}.")
    }
}

/// Formats `choices` as a lettered list.
pub(super) fn format_choices(choices: &[impl AsRef<str>]) -> String {
    ('A'..)
        .zip(choices)
        .map(|(letter, text)| format_choice(letter, text.as_ref()))
        .collect()
}

/// Formats a choice, or its explanation, as one item of a lettered list. Line breaks are kept.
pub(super) fn format_choice(letter: char, text: &str) -> String {
    let label = format!("   {letter}) ");
    let indent = " ".repeat(label.len());

    let prefixes = std::iter::once(&label).chain(std::iter::repeat(&indent));
    prefixes
        .zip(text.trim().split('\n'))
        .map(|(prefix, line)| wrap_with_prefix(prefix, line, indent.len()) + "\n")
        .collect()
}

/// Formats a diagram with the first site on the left, and one line for its link to each other site.
pub fn format_diagram(diagram: &NetworkDiagram) -> String {
    let format_site = |site: &DiagramSite| format!("{} [{}]", site.name, site.nodes.join(" "));
    let first = format!("  {} -", format_site(&diagram.sites[0]));
    let indent = " ".repeat(first.len());
    let branch = if diagram.sites.len() > 2 { '+' } else { '-' };

    let links = diagram.sites[1..].iter().enumerate().map(|(index, site)| {
        let label = site
            .delay_ms
            .map_or("link down".into(), |delay_ms| format!("{delay_ms} ms"));
        let start = if index == 0 { &first } else { &indent };
        format!(
            "\n{start}{branch}-{:->8}--- {}",
            format!(" {label} "),
            format_site(site)
        )
    });
    format!("{}:{}", diagram.title, links.collect::<String>())
}

/// Formats an evidence table with aligned columns.
pub(crate) fn format_table(table: &EvidenceTable) -> String {
    let rows = std::iter::once(&table.header).chain(&table.rows).cloned();
    // The first column has names, and the others have numbers.
    let lines = format_rows(&[Column::Left, Column::Right], rows, TerminalStyle::PLAIN);
    let mut text = vec![wrap_text(&format!("{}:", table.title), LINE_WIDTH, 2)];
    text.extend(lines.iter().map(|line| format!("  {line}").trim_end().to_owned()));
    text.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statement_is_shown_as_yes_or_no() {
        let boolean = CheckedClaim {
            name: String::new(),
            statement: Some("split-brain".into()),
            variant: "immediate".into(),
            predicted: 0.0,
            measured: Some(1.0),
            unit: "tries".into(),
            tolerance: 31.5,
            holds: false,
            rationale: String::new(),
        };
        let line = format_claim(&boolean, TerminalStyle::PLAIN);
        assert_eq!(
            line.split_whitespace().collect::<Vec<_>>(),
            ["split-brain", "no", "yes", "NO"],
            "{line}"
        );
    }

    #[test]
    fn failed_claim_states_the_difference_and_its_basis() {
        let claim = CheckedClaim {
            name: "wait".into(),
            statement: None,
            variant: "naive".into(),
            predicted: 0.08,
            measured: Some(0.13),
            unit: "s".into(),
            tolerance: 0.02,
            holds: false,
            rationale: "backlog / rate".into(),
        };
        assert_eq!(
            describe_failure(&claim),
            "naive, wait: measured 0.13 s instead of 0.08 s, which is beyond the tolerance of 0.02 s. \
             Basis of the prediction: backlog / rate."
        );
    }

    #[test]
    fn table_columns_are_aligned() {
        let mut shown = EvidenceTable::new("sockets", &["state", "count"]);
        shown.push_row(["ESTABLISHED".into(), "7".into()]);
        shown.push_row(["TIME_WAIT".into(), "1234".into()]);
        assert_eq!(
            format_table(&shown),
            "sockets:\n  state        count\n  ESTABLISHED      7\n  TIME_WAIT     1234"
        );
    }

    #[test]
    fn wrapped_label_ends_in_the_same_column_as_a_short_one() {
        let wrapped = format_label("a claim whose name is so long that it does not fit into its column");
        assert_eq!(wrapped.lines().last().unwrap().len(), format_label("queue").len());
    }
}
