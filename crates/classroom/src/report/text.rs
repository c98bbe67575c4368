//! Claims, tables and choices as text, in 80 columns.

use crate::stories::claim::{Claim, quantity};
use crate::stories::evidence::Table;
use crate::stories::{Comparison, StoryFile};
use schism_viewer::style::{Style, Tone, WIDTH, hang, wrap};

/// Columns for what is claimed.
const LABEL: usize = 34;

/// All about the runs of a story as text: the claims, what they rest on, and the evidence of every variant.
pub(crate) fn details(file: &StoryFile, compared: &Comparison) -> String {
    let title = format!("{}, seed {}: {}", file.name, compared.seed, file.title);
    let mut text =
        vec![wrap(&title, WIDTH, 2), claims(file, &compared.claims, Style::PLAIN), String::new(), basis(file)];
    text.push(String::new());
    let because = |claim: &Claim| {
        let name = claim.says.as_ref().unwrap_or(&claim.name);
        wrap(&format!("{}, {name}: {}", claim.variant, claim.because), WIDTH, 2)
    };
    text.extend(compared.claims.iter().map(because));
    for run in &compared.runs {
        text.push(format!("\n{}, digest {}", run.setup.variant, run.digest));
        text.extend(run.observed.evidence.iter().map(table));
    }
    text.push(format!("\nseed {}, digest {}\n", compared.seed, compared.digest()));
    Style::PLAIN.plain_text(&text.join("\n"))
}

/// What the predictions of a story assume, and what of it is modelled.
pub(crate) fn basis(file: &StoryFile) -> String {
    let bulleted = |text: &str| hang("  * ", text, 4);
    let mut text = vec!["Assumed:".to_owned()];
    text.extend(file.model.assumptions().iter().map(|assumed| bulleted(assumed)));
    text.push("Modelled, not run:".into());
    text.extend(file.model.modelled().iter().map(|what| bulleted(what)));
    text.join("\n")
}

/// Every claim, by variant, and how many hold.
pub fn claims(file: &StoryFile, claims: &[Claim], style: Style) -> String {
    let mut text = vec![style.paint(
        Tone::Strong,
        &format!("{:LABEL$}{:>13}{:>13}{:>13}  {}", "", "predicted", "measured", "within", "holds"),
    )];
    for variant in
        file.model.variants().iter().filter(|variant| claims.iter().any(|claim| claim.variant == variant.name))
    {
        text.push(
            style.paint(Tone::Strong, &wrap(&format!("{}: {}", variant.name, file.model.what(variant)), WIDTH, 2)),
        );
        for claim in claims.iter().filter(|claim| claim.variant == variant.name) {
            text.push(line(claim, style));
        }
    }
    let hold = claims.iter().filter(|claim| claim.holds).count();
    let tone = if hold == claims.len() { Tone::Good } else { Tone::Bad };
    text.push(style.paint(tone, &format!("{hold} of {} claims hold", claims.len())));
    text.join("\n")
}

fn line(claim: &Claim, style: Style) -> String {
    let unit = &claim.unit;
    let said = claim.says.as_deref();
    let shown = |value| match said {
        Some(_) if value == 0.0 => "no".into(),
        Some(_) => "yes".into(),
        None => quantity(value, unit),
    };
    let measured = claim.measured.map_or("nothing".into(), shown);
    let holds = if claim.holds { style.paint(Tone::Good, "yes") } else { style.paint(Tone::Bad, "NO") };
    let within = if said.is_some() { String::new() } else { quantity(claim.tolerance, unit) };
    let predicted = shown(claim.predicted);
    let name = wrap(said.unwrap_or(&claim.name), LABEL - 4, 4);
    let last = name.lines().last().unwrap_or_default();
    let first = &name[..name.len() - last.len()];
    let indent = if first.is_empty() { "" } else { "  " };
    let width = LABEL - 2 - indent.len();
    format!(
        "  {first}{indent}{:width$}{predicted:>13}{measured:>13}{within:>13}  {holds}",
        last.strip_prefix("  ").filter(|_| !first.is_empty()).unwrap_or(last)
    )
}

/// The paragraphs of a text, each in one line.
pub(crate) fn paragraphs(text: &str) -> Vec<String> {
    let one_line = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    text.split("\n\n").map(one_line).filter(|text| !text.is_empty()).collect()
}

/// Paragraphs, each wrapped and after an empty line.
pub(super) fn wrapped(paragraphs: &[String]) -> String {
    paragraphs.iter().map(|paragraph| format!("\n{}\n", wrap(paragraph, WIDTH, 0))).collect()
}

/// The title of a lesson or a case, and its first paragraphs.
pub(crate) fn introduction(name: &str, title: &str, text: &[String], style: Style) -> String {
    format!("{}\n{}", style.paint(Tone::Strong, &wrap(&format!("{name}: {title}"), WIDTH, 2)), wrapped(text))
}

/// How an answer was judged: `50 s: wrong. It is 2.1 s.`
pub(super) fn verdict(chosen: &str, is_right: bool, solution: &str, style: Style) -> String {
    let (tone, word) = if is_right { (Tone::Good, "right") } else { (Tone::Bad, "wrong") };
    let said = format!("{chosen}: {}.", style.paint(tone, word));
    // A letter that is right says all; of a number the run knows more digits.
    if chosen == solution { said } else { format!("{said} It is {solution}.") }
}

/// Choices, each after its letter and with a line end, except for the one with the letter `skipped`.
pub(super) fn lettered(choices: &[&str], skipped: &str) -> String {
    let shown = ('a'..).zip(choices).filter(|(letter, _)| letter.to_string() != skipped);
    shown.map(|(letter, text)| hang(&format!("   {letter}) "), text, 6) + "\n").collect()
}

/// A table of evidence.
pub(crate) fn table(table: &Table) -> String {
    let cells = |at: usize| table.rows.iter().map(move |row| row[at].as_str());
    let widths: Vec<usize> = (0..table.header.len())
        .map(|at| cells(at).map(|cell| cell.chars().count()).max().unwrap_or(0).max(table.header[at].chars().count()))
        .collect();
    let set = |row: &[String]| {
        let cells = row.iter().zip(&widths).enumerate().map(|(at, (cell, width))| {
            // Names to the left, figures to the right.
            if at == 0 { format!("{cell:width$}") } else { format!("{cell:>width$}") }
        });
        format!("  {}", cells.collect::<Vec<_>>().join("  ")).trim_end().to_string()
    };
    let mut text = vec![wrap(&format!("{}:", table.title), WIDTH, 2), set(&table.header)];
    text.extend(table.rows.iter().map(|row| set(row)));
    text.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claim(name: &str, measured: Option<f64>, holds: bool) -> Claim {
        Claim {
            name: name.into(),
            says: None,
            variant: "immediate".into(),
            predicted: 210.0,
            measured,
            unit: "tries".into(),
            tolerance: 31.5,
            holds,
            because: String::new(),
        }
    }

    #[test]
    fn claims_fit_the_terminal_and_say_which_fail() {
        let file = crate::stories::find("retry-storm").unwrap();
        let long = "a claim whose name is so long that it does not fit into its column at all";
        let all =
            [claim("queue", Some(209.6), true), claim(long, Some(1.234), false), claim("never seen", None, false)];
        let text = claims(&file, &all, Style::PLAIN);
        for part in
            ["210 tries    210 tries   31.5 tries  yes", "1.23 tries   31.5 tries  NO", "nothing", "1 of 3 claims hold"]
        {
            assert!(text.contains(part), "{part} in:\n{text}");
        }
        assert!(text.lines().all(|line| line.len() <= WIDTH && line == line.trim_end()), "{text}");
        let is_so = Claim { predicted: 0.0, says: Some("split-brain".into()), ..claim("", Some(1.0), false) };
        let line = line(&is_so, Style::PLAIN);
        assert_eq!(line.split_whitespace().collect::<Vec<_>>(), ["split-brain", "no", "yes", "NO"], "{line}");
    }

    #[test]
    fn a_table_lines_up() {
        let mut shown = Table::new("sockets", &["state", "count"]);
        shown.row(["ESTABLISHED".into(), "7".into()]);
        shown.row(["TIME_WAIT".into(), "1234".into()]);
        assert_eq!(table(&shown), "sockets:\n  state        count\n  ESTABLISHED      7\n  TIME_WAIT     1234");
    }
}
