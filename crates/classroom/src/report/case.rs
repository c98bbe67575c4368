//! A case as far as it is solved. The serialised form is what the playground's script reads.

use super::text::{lettered, paragraphs, verdict};
use crate::stories::case::{Case, Opened};
use crate::stories::model::Complaint;
use crate::stories::question::{chosen, letter};
use crate::stories::trial::Tried;
use schism::report::json::line;
use schism::run::RunError;
use schism::run::life::{Life, Span};
use schism::trace::digest::Digest;
use schism_viewer::style::{Style, Tone, WIDTH, count, hang, wrap};
use serde::{Deserialize, Serialize};
use serde_json::json;

/// How far a case is solved.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
#[cfg_attr(feature = "cli", derive(clap::Args))]
#[serde(default)]
pub struct Steps {
    /// Ask for evidence: numbers, separated by commas. Each takes minutes, and there is no time for all.
    #[cfg_attr(feature = "cli", arg(long = "ask", value_name = "NUMBERS", value_delimiter = ','))]
    pub asked: Vec<usize>,
    /// Name the cause: a letter. You learn whether it is, and what can be done about the real one.
    #[cfg_attr(feature = "cli", arg(long, value_name = "LETTER"))]
    pub cause: Option<String>,
    /// Choose a cure, and see it run: a letter.
    #[cfg_attr(feature = "cli", arg(long, value_name = "LETTER", requires = "cause"))]
    pub cure: Option<String>,
}

impl Steps {
    /// Checks the steps, and returns the indices of the cause and of the cure.
    ///
    /// # Errors
    /// If an inquiry or a letter does not exist, the inquiries take too long, or a step was skipped.
    pub(crate) fn check(&self, case: &Case) -> Result<(Option<usize>, Option<usize>), Complaint> {
        case.minutes_for(&self.asked)?;
        let index = |text: &Option<String>, choices| text.as_deref().map(|text| chosen(text, choices)).transpose();
        let (cause, cure) = (index(&self.cause, case.causes.len())?, index(&self.cure, case.cure.choices.len())?);
        if cause.is_some() {
            case.may_name_a_cause(&self.asked)?;
        } else if cure.is_some() {
            return Err(Complaint::new("a cure needs a cause", "name the cause before you choose a cure"));
        }
        Ok((cause, cure))
    }

    /// The command line that takes these steps.
    pub(crate) fn command(&self, case: &str, seed: u64) -> String {
        let asked = self.asked.iter().map(usize::to_string).reduce(|list, number| format!("{list},{number}"));
        let options = [("ask", &asked), ("cause", &self.cause), ("cure", &self.cure)];
        let given = options.into_iter().filter_map(|(name, value)| Some(format!(" --{name} {}", value.as_ref()?)));
        format!("{} lesson {case} --seed {seed}{}", schism_viewer::Program::CLASSROOM, given.collect::<String>())
    }
}

/// The part of a case that a student has uncovered.
#[derive(Debug, Serialize)]
pub(crate) struct CaseView<'a> {
    #[serde(skip)]
    case: &'a Case,
    #[serde(skip)]
    seed: u64,
    /// The run that the evidence comes from.
    #[serde(skip)]
    pub opened: Opened,
    /// Whether an inquiry that follows requests was made.
    #[serde(skip)]
    pub follows: bool,
    name: &'a str,
    title: &'a str,
    minutes: u32,
    /// The minutes that the inquiries took.
    pub used: u32,
    situation: Vec<String>,
    symptom: String,
    inquiries: Vec<InquiryView<'a>>,
    causes: Vec<&'a str>,
    cause: Option<Verdict<'a>>,
    /// The possible cures, once a cause was named.
    cure: Option<Cures<'a>>,
    outcome: Option<Outcome<'a>>,
}

#[derive(Debug, Serialize)]
struct InquiryView<'a> {
    ask: &'a str,
    minutes: u32,
    finds: Option<String>,
}

#[derive(Debug, Serialize)]
struct Cures<'a> {
    ask: &'a str,
    choices: Vec<&'a str>,
}

/// A graded choice.
#[derive(Debug, Serialize)]
struct Verdict<'a> {
    chosen: char,
    right: bool,
    solution: char,
    /// Why the chosen one is right, or not.
    because: &'a str,
}

/// The result of a cure.
#[derive(Debug, Serialize)]
struct Outcome<'a> {
    verdict: Verdict<'a>,
    /// The measurements of its run; `None` if it cannot be run.
    #[serde(skip)]
    tried: Option<Vec<Tried>>,
    ran: String,
    moral: Vec<String>,
    digest: Digest,
}

impl<'a> Verdict<'a> {
    fn new(chosen: usize, right: impl Iterator<Item = bool>, because: &'a str) -> Verdict<'a> {
        let solution = right.take_while(|right| !right).count();
        Verdict { chosen: letter(chosen), right: chosen == solution, solution: letter(solution), because }
    }

    fn text(&self, style: Style) -> String {
        let said = verdict(&self.chosen.to_string(), self.right, &self.solution.to_string(), style);
        format!("{said}\n{}\n", hang("   ", self.because, 3))
    }
}

impl<'a> CaseView<'a> {
    /// Runs a case; nothing is uncovered yet.
    ///
    /// # Errors
    /// As [`Case::open`].
    pub(crate) fn open(case: &'a Case, seed: u64) -> Result<CaseView<'a>, RunError> {
        let opened = case.open(seed)?;
        let inquiries = case.inquiries.iter();
        Ok(CaseView {
            case,
            seed,
            follows: false,
            name: &case.name,
            title: &case.title,
            minutes: case.minutes,
            used: 0,
            situation: paragraphs(&case.situation),
            symptom: opened.symptom.sentence(),
            inquiries: inquiries.map(|it| InquiryView { ask: &it.ask, minutes: it.minutes, finds: None }).collect(),
            causes: case.causes.iter().map(|cause| cause.text.as_str()).collect(),
            cause: None,
            cure: None,
            outcome: None,
            opened,
        })
    }

    /// Uncovers inquiries. `asked` has the numbers, from 1, of all that were made so far.
    ///
    /// # Errors
    /// As [`Case::minutes_for`].
    pub(crate) fn ask(&mut self, asked: &[usize]) -> Result<(), Complaint> {
        self.used = self.case.minutes_for(asked)?;
        for index in asked.iter().map(|number| number - 1) {
            self.inquiries[index].finds = Some(self.opened.finds[index].sentence());
            self.follows |= self.case.inquiries[index].follow;
        }
        Ok(())
    }

    /// Grades the cause with this index, and uncovers the cures.
    pub(crate) fn name_cause(&mut self, index: usize) {
        let causes = &self.case.causes;
        self.cause = Some(Verdict::new(index, causes.iter().map(|cause| cause.right), &causes[index].because));
        let choices = self.case.cure.choices.iter().map(|choice| choice.text.as_str()).collect();
        self.cure = Some(Cures { ask: &self.case.cure.ask, choices });
    }

    /// Runs and grades the cure with this index.
    ///
    /// # Errors
    /// As [`Case::try_cure`].
    pub(crate) fn try_cure(&mut self, index: usize) -> Result<(), RunError> {
        let (case, cures) = (self.case, &self.case.cure.choices);
        let tried = case.try_cure(index, self.seed)?;
        let said: Vec<String> = tried.iter().flatten().map(|tried| tried.said(case.unit(&tried.claim))).collect();
        let ran = match &cures[index].unplayed {
            Some(why) => format!("It was not run: {why}"),
            None => format!("It was run. {}", said.join(" ")),
        };
        let verdict = Verdict::new(index, cures.iter().map(|cure| cure.right), &cures[index].because);
        self.outcome =
            Some(Outcome { verdict, tried, ran, moral: paragraphs(&case.moral), digest: self.opened.digest });
        Ok(())
    }

    /// The latest step as a line of `--format json`: the outcome of the cure, the verdict on the cause, or the evidence.
    pub(crate) fn json(&self) -> String {
        let CaseView { case, seed, name, title, minutes, used, symptom, inquiries, causes, cause, .. } = self;
        match (&self.outcome, &self.cure) {
            (Some(Outcome { verdict, tried, digest, .. }), _) => line(
                "cure",
                json!({
                    "name": name, "seed": seed, "cure": verdict, "tried": tried, "moral": case.moral, "digest": digest,
                }),
            ),
            (None, Some(cure)) => line(
                "cause",
                json!({
                    "name": name, "seed": seed, "minutes": used, "cause": cause, "cure": cure.ask, "cures": cure.choices,
                }),
            ),
            (None, None) => line(
                "case",
                json!({
                    "name": name, "title": title, "seed": seed, "minutes": minutes, "situation": case.situation,
                    "symptom": symptom, "inquiries": inquiries, "causes": causes,
                    "followed": if self.follows { self.opened.telling() } else { Vec::new() },
                }),
            ),
        }
    }

    /// The latest step as text for a terminal.
    pub(crate) fn text(&self, style: Style) -> String {
        if let Some(Outcome { verdict, ran, moral, digest, .. }) = &self.outcome {
            let again = style.paint(Tone::Dim, &format!("seed {}, digest {digest}", self.seed));
            let (ran, moral) = (hang("   ", ran, 3), wrap(&moral.join(" "), WIDTH, 0));
            return format!("\nThe cure, {}{ran}\n\n{moral}\n\n{again}\n", verdict.text(style));
        }
        if let (Some(cause), Some(cure)) = (&self.cause, &self.cure) {
            let (ask, cures) = (wrap(cure.ask, WIDTH, 0), lettered(&cure.choices, ""));
            let used = format!("{} of {} minutes used.", self.used, self.minutes);
            return format!("\nThe cause, {}\n{used}\n\n{ask}\n{cures}", cause.text(style));
        }
        let mut text =
            format!("\n{}\n\nYou have {} minutes, and may ask:\n", wrap(&self.symptom, WIDTH, 0), self.minutes);
        for (number, InquiryView { ask, minutes, .. }) in (1..).zip(&self.inquiries) {
            let asked = hang(&format!("{number:>4}. "), &format!("{ask} ({minutes} minutes)"), 6);
            text += &format!("{asked}\n{}", self.finding(number));
        }
        text + "\nWhat is the matter?\n" + &lettered(&self.causes, "")
    }

    /// The lines with the result of the inquiry with this number, from 1; none if it was not made.
    pub(crate) fn finding(&self, number: usize) -> String {
        let Some(finds) = &self.inquiries[number - 1].finds else { return String::new() };
        let lives = if self.case.inquiries[number - 1].follow { self.opened.telling() } else { Vec::new() };
        let waterfalls: String = lives.into_iter().map(|life| waterfall(life, 8) + "\n").collect();
        format!("{}\n{waterfalls}", hang("      > ", finds, 8))
    }
}

/// The spans that are listed of a request, one a line.
const LISTED: usize = 12;

fn waterfall(life: &Life, indent: usize) -> String {
    let which = match life.served {
        Some(false) => "The slowest of those that were not served",
        _ => "The median of those that were served",
    };
    let head = format!("{which}, offered at {:.2} s: {}.", life.at_ns as f64 / 1e9, took(life.took_ns()));
    let mut lines = vec![hang(&" ".repeat(indent), &head, indent)];
    let line = |part: &str, ns: u64, what: &str| {
        let lead = format!("{:indent$}{:>9}  {part:<10}  ", "", took(ns));
        hang(&lead, what, lead.len())
    };
    let length = |span: &Span| span.until_ns - span.from_ns;
    lines.extend(life.spans.iter().take(LISTED).map(|span| line(span.part.into(), length(span), &span.what)));
    if let Some(rest) = life.spans.get(LISTED..).filter(|rest| !rest.is_empty()) {
        let steps = count(rest.len() as u64, "more step");
        lines.push(line("", rest.iter().map(length).sum(), &format!("in {steps}")));
    }
    lines.join("\n")
}

/// How long something took.
fn took(ns: u64) -> String {
    match ns {
        1_000_000_000.. => format!("{:.2} s", ns as f64 / 1e9),
        _ => format!("{:.2} ms", ns as f64 / 1e6),
    }
}
