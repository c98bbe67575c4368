//! `schism check`: is a history, of any system, linearizable?

mod objects;
mod registers;
mod report;

use super::Jobs;
use super::exit::{Exit, Failure};
use super::histories::{Reading, refused};
use super::terminal::Terminal;
use super::unwritten::Unwritten;
use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser};
use registers::Registers;
use report::{CheckReport, Verdict, max_keys};
use schism::check::linearizability::explain::Extent;
use schism::check::linearizability::{Budget, Options};
use schism::check::models::{MODELS, NamedModel, guess};
use schism::history::Columns;
use schism::history::formats::{Content, FormatError, Initial, RawHistory};
use schism::report::file::write_whole;
use schism::report::json;
use serde::Serialize;
use std::path::{Path, PathBuf};
use std::time::Instant;

/// Arguments of `schism check`.
#[derive(Args)]
pub(crate) struct Check {
    /// Histories: JSON lines, events in EDN or JSON, Jepsen's logs or porcupine's text, gzipped or not; `-` is
    /// standard input.
    #[arg(required = true, value_name = "FILE")]
    files: Vec<String>,
    /// What was tested [default: what the operations leave no doubt about].
    #[arg(long, value_name = "MODEL", value_parser = model_names())]
    model: Option<String>,
    #[command(flatten)]
    reading: Reading,
    /// Budget of the search per key, in steps; when it ends the verdict is unknown. Keys whose values are unique
    /// need none.
    #[arg(long, value_name = "STEPS")]
    check_steps: Option<u64>,
    /// Memory for situations that the search remembers, over all keys at a time, in MiB: each job has its share. When
    /// that is full the verdict is unknown.
    #[arg(long, value_name = "MIB", default_value_t = 512, value_parser = clap::value_parser!(u32).range(1..))]
    check_memory: u32,
    #[command(flatten)]
    jobs: Jobs,
    /// Confirm each verdict by its proof: replay the order of every key that passes, and refute every order of one
    /// that does not. Exit 70 if a proof does not hold; a proof that is too long to go through again is told as not
    /// verified and leaves the verdict as it is.
    #[arg(long)]
    verify: bool,
    /// Show an order of the operations that explains every answer, if there is one.
    #[arg(long)]
    order: bool,
    /// Draw the first violation into this SVG file, or the order if there is none.
    #[arg(long, value_name = "FILE")]
    svg: Option<PathBuf>,
    /// Tell and draw every operation of an argument or an order, however long, and every key that is violated.
    #[arg(long)]
    all: bool,
    /// What keys hold before the first operation: a whole number, or a text in double quotes, for every key or, as
    /// KEY=VALUE, for one. May be given several times [default: nothing, keys are absent].
    #[arg(long, value_name = "[KEY=]VALUE", value_parser = Initial::parse, allow_hyphen_values = true)]
    initial: Vec<Initial>,
}

/// Well-known models that are not supported, each with the tool that checks it.
const UNSUPPORTED: [(&str, &str); 2] =
    [("rw-register", "Elle (github.com/jepsen-io/elle)"), ("kafka", "Maelstrom (github.com/jepsen-io/maelstrom)")];

/// The names of all models.
fn model_names() -> PossibleValuesParser {
    let register = PossibleValue::new("register").help("registers, each with a key");
    let others = MODELS.iter().map(|model| PossibleValue::new(model.name).help(model.object));
    let unsupported = UNSUPPORTED.map(|(name, _)| PossibleValue::new(name).hide(true));
    std::iter::once(register).chain(others).chain(unsupported).collect::<Vec<_>>().into()
}

#[derive(Default, Serialize)]
struct Summary {
    files: usize,
    violations: usize,
    unknown: usize,
    /// Files that could not be read.
    refused: usize,
    operations: usize,
}

/// The picture that `--svg` asks for.
#[derive(Default)]
struct Drawing {
    /// The verdict on the history that it shows so far.
    verdict: Option<Verdict>,
    unwritten: Unwritten,
}

impl Check {
    /// Checks one file after another. One that cannot be read keeps no other from being judged.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<Exit, Failure> {
        if let Some((name, tool)) = UNSUPPORTED.iter().find(|(name, _)| self.model.as_deref() == Some(name)) {
            return Err(Failure::Usage(format!("the model {name} is not supported: check such histories with {tool}")));
        }
        self.spares_its_input()?;
        let mut summary = Summary { files: self.files.len(), ..Summary::default() };
        let (mut drawing, mut is_proof_wrong) = (Drawing::default(), false);
        for file in &self.files {
            let (report, svg) = match self.check(file, terminal) {
                Err(refused @ Failure::Input(_)) if self.files.len() > 1 => {
                    refused.print();
                    summary.refused += 1;
                    continue;
                }
                checked => checked?,
            };
            summary.operations += report.operations;
            summary.violations += usize::from(report.verdict == Verdict::Violation);
            summary.unknown += usize::from(report.verdict == Verdict::Unknown);
            is_proof_wrong |= report.verified == Some(false);
            terminal.report(&report)?;
            self.draw(svg, report.verdict, &mut drawing, terminal)?;
        }
        if terminal.json && summary.files > 1 {
            terminal.line(&json::line("checks", &summary))?;
        }
        Ok(drawing.unwritten.exit(match summary {
            _ if is_proof_wrong => Exit::Harness,
            Summary { refused: 1.., .. } => Exit::Input,
            Summary { violations: 1.., .. } => Exit::Violation,
            Summary { unknown: 1.., .. } => Exit::Inconclusive,
            _ => Exit::Expected,
        }))
    }

    /// Reads and checks one file. Also returns its picture, if `--svg` asks for one.
    fn check(&self, file: &str, terminal: &Terminal) -> Result<(CheckReport, Option<String>), Failure> {
        let (started, named) = (Instant::now(), self.model.as_deref());
        let finish = |report: CheckReport, read_s| {
            let keys_omitted = report.keys_violated.saturating_sub(max_keys(self.extent()));
            CheckReport { file: file.to_owned(), read_s, keys_omitted, ..report }
        };
        let columns = match (self.reading.read(file, terminal)?, named) {
            (Content::Register(columns), None | Some("register")) => Ok(columns),
            (Content::Register(_), Some(name)) => {
                let reason = format!("this form has operations of registers only, and none of a {name}: write events");
                Err(FormatError { line: 1, reason })
            }
            (Content::Events(history), _) => {
                let model =
                    named.map_or_else(|| guess(&history), |name| MODELS.iter().find(|model| model.name == name));
                if let Some(model) = model {
                    let read_s = started.elapsed().as_secs_f64();
                    return Ok((finish(self.check_object(file, model, &history)?, read_s), None));
                }
                history.into_register(named.is_some())
            }
        };
        let read_s = started.elapsed().as_secs_f64();
        let registers = self.check_registers(file, columns.map_err(|error| refused(file, error))?, terminal)?;
        let svg = self.svg.as_ref().and_then(|_| registers.svg());
        Ok((finish(registers.report, read_s), svg))
    }

    fn check_registers(&self, file: &str, columns: Columns, terminal: &Terminal) -> Result<Registers, Failure> {
        let mut registers = Registers::check(columns, &self.initial, self.options(), self.extent())
            .map_err(|error| Failure::input(format!("{file}: --initial: {error}")))?;
        if !terminal.json {
            registers.show_violations(terminal.style.unicode);
        }
        if self.order {
            registers.show_order(terminal.style.unicode);
        }
        if self.verify {
            registers.verify();
        }
        Ok(registers)
    }

    fn check_object(&self, file: &str, model: &NamedModel, history: &RawHistory) -> Result<CheckReport, Failure> {
        let given = [
            (self.verify, "--verify"),
            (self.order, "--order"),
            (self.svg.is_some(), "--svg"),
            (!self.initial.is_empty(), "--initial"),
        ];
        if let Some((_, option)) = given.into_iter().find(|(is_given, _)| *is_given) {
            return Err(Failure::Usage(format!(
                "{option} is for registers, and {file} is checked as {}",
                model.object
            )));
        }
        objects::check(model, self.model.is_none(), history, self.options().budget, self.extent())
            .map_err(|error| refused(file, error))
    }

    fn extent(&self) -> Extent {
        if self.all { Extent::All } else { Extent::Core }
    }

    /// Draws the first violation of all files, or else the first order.
    fn draw(
        &self,
        svg: Option<String>,
        verdict: Verdict,
        drawing: &mut Drawing,
        terminal: &mut Terminal,
    ) -> Result<(), Failure> {
        let is_better =
            drawing.verdict.is_none_or(|drawn| drawn != Verdict::Violation && verdict == Verdict::Violation);
        if let (Some(path), Some(svg), true) = (&self.svg, svg, is_better) {
            drawing.verdict = Some(verdict);
            let written = write_whole(path, svg).map_err(Failure::from);
            if drawing.unwritten.attempt(written, "name another file with --svg")?.is_some() {
                terminal.remark(&format!("drawn: {}", path.display()))?;
            }
        }
        Ok(())
    }

    /// The picture must not overwrite a history.
    fn spares_its_input(&self) -> Result<(), Failure> {
        let Some(picture) = self.svg.as_ref().and_then(|path| path.canonicalize().ok()) else { return Ok(()) };
        let same = self.files.iter().find(|file| Path::new(file).canonicalize().is_ok_and(|path| path == picture));
        same.map_or(Ok(()), |file| {
            Err(Failure::Usage(format!("--svg would overwrite the history {file}; name another file")))
        })
    }

    fn options(&self) -> Options {
        let jobs = self.jobs.count();
        let mut budget = Budget::default();
        budget.memory_bytes = (self.check_memory as usize).saturating_mul(1 << 20) / jobs;
        budget.steps = self.check_steps.unwrap_or(budget.steps);
        Options { budget, orders: self.verify || self.order || self.svg.is_some(), jobs }
    }
}
