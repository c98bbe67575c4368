//! `schism check`: is a history, of any system, linearizable?

use super::Jobs;
use super::exit::{Exit, Failure};
use super::histories::{Reading, refused};
use super::judged::{Judged, beginning, duration};
use super::modelled::{self, Modelled};
use super::terminal::Terminal;
use super::unwritten::Unwritten;
use clap::Args;
use schism::check::linearizability::explain::{self, Extent};
use schism::check::linearizability::verify::{self, Unconfirmed};
use schism::check::linearizability::{Budget, Options, Verdict, check_columns};
use schism::check::models::NamedModel;
use schism::history::Columns;
use schism::history::columns::Ending;
use schism::history::formats::{Content, Initial, RawHistory};
use schism::report::file::write_whole;
use schism::report::json;
use serde::Serialize;
use std::path::{Path, PathBuf};
use std::time::Instant;

/// Arguments of `schism check`.
#[derive(Args)]
pub struct Check {
    /// Histories: JSON lines, events in EDN or JSON, Jepsen's logs or porcupine's text, gzipped or not; `-` is
    /// standard input.
    #[arg(required = true, value_name = "FILE")]
    files: Vec<String>,
    /// What was tested [default: what the operations leave no doubt about].
    #[arg(long, value_name = "MODEL", value_parser = modelled::names())]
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

#[derive(Serialize)]
struct Summary {
    files: usize,
    violations: usize,
    unknown: usize,
    /// Files that could not be read.
    refused: usize,
    operations: usize,
}

/// What all files so far have shown.
struct Sofar {
    summary: Summary,
    /// Whether no proof was wrong.
    proven: bool,
    unwritten: Unwritten,
    /// What is drawn already, and whether it is a violation.
    drawn: Option<bool>,
}

impl Check {
    /// Checks one file after another. One that cannot be read keeps no other from being judged.
    pub fn run(&self, terminal: &mut Terminal) -> Result<Exit, Failure> {
        if let Some((name, tool)) = modelled::UNSUPPORTED.iter().find(|(name, _)| self.model.as_deref() == Some(name)) {
            return Err(Failure::Usage(format!("the model {name} is not supported: check such histories with {tool}")));
        }
        self.spares_its_input()?;
        let summary = Summary { files: self.files.len(), violations: 0, unknown: 0, refused: 0, operations: 0 };
        let mut sofar = Sofar { summary, proven: true, unwritten: Unwritten::default(), drawn: None };
        for file in &self.files {
            match self.judge(file, &mut sofar, terminal) {
                Err(refused @ Failure::Input(_)) if self.files.len() > 1 => {
                    refused.print();
                    sofar.summary.refused += 1;
                }
                judged => judged?,
            }
        }
        let Sofar { summary, proven, unwritten, .. } = sofar;
        if terminal.json && summary.files > 1 {
            terminal.line(&json::line("checks", &summary))?;
        }
        Ok(unwritten.exit(match summary {
            _ if !proven => Exit::Harness,
            Summary { refused: 1.., .. } => Exit::Input,
            Summary { violations: 1.., .. } => Exit::Violation,
            Summary { unknown: 1.., .. } => Exit::Inconclusive,
            _ => Exit::Expected,
        }))
    }

    fn judge(&self, file: &str, sofar: &mut Sofar, terminal: &mut Terminal) -> Result<(), Failure> {
        let summary = &mut sofar.summary;
        let started = Instant::now();
        let Some(mut columns) = self.register(file, summary, terminal)? else { return Ok(()) };
        let operations = columns.len();
        let answered = columns.rows().filter(|row| row.ending == Ending::Ok).count();
        Initial::apply(&self.initial, &mut columns)
            .map_err(|error| Failure::input(format!("{file}: --initial: {error}")))?;
        let read_s = started.elapsed().as_secs_f64();
        let started = Instant::now();
        let report = check_columns(&columns, self.options());
        let check_s = started.elapsed().as_secs_f64();
        let verified = self.verify.then(|| verify::confirms(&columns, &report));
        sofar.proven &= !matches!(verified, Some(Err(Unconfirmed::Wrong(_))));
        summary.operations += operations;
        match report.verdict {
            Verdict::Linearizable if answered > 0 => {}
            Verdict::Violation { .. } => summary.violations += 1,
            Verdict::Linearizable | Verdict::Unknown => summary.unknown += 1,
        }
        let order = explain::order(&columns, &report).filter(|_| answered > 0);
        let initial = if self.initial.is_empty() { beginning(&columns, &report, self.options()) } else { None };
        let tells_order = self.order;
        let judged = Judged {
            file,
            columns,
            operations,
            answered,
            report,
            order,
            tells_order,
            initial,
            read_s,
            check_s,
            verified,
        };
        if terminal.json {
            terminal.line(&judged.line())?;
        } else {
            judged.tell(self.extent(), terminal)?;
        }
        self.draw(&judged, &mut sofar.drawn, &mut sofar.unwritten, terminal)
    }

    /// Reads a file. A history of another object than a register is judged at once.
    fn register(&self, file: &str, summary: &mut Summary, terminal: &mut Terminal) -> Result<Option<Columns>, Failure> {
        let (started, named) = (Instant::now(), self.model.as_deref());
        let register = match self.reading.read(file, terminal)? {
            Content::Register(columns) => modelled::register(named, columns),
            Content::Events(history) => match modelled::model(named, &history) {
                Some(model) => {
                    let read_s = started.elapsed().as_secs_f64();
                    return self.check_object(model, file, &history, read_s, summary, terminal).map(|()| None);
                }
                None => history.into_register(named.is_some()),
            },
        };
        register.map(Some).map_err(|error| refused(file, error))
    }

    /// Judges the history of an object that is no register.
    fn check_object(
        &self,
        model: &NamedModel,
        file: &str,
        history: &RawHistory,
        read_s: f64,
        summary: &mut Summary,
        terminal: &mut Terminal,
    ) -> Result<(), Failure> {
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
        let started = Instant::now();
        let judged = model.judge(history, self.options().budget).map_err(|error| refused(file, error))?;
        let check_s = started.elapsed().as_secs_f64();
        let judged = Modelled { file, model, history, judged: &judged, read_s, check_s };
        if let Some(doubt) = judged.doubt().filter(|_| self.model.is_none()) {
            return Err(refused(file, doubt));
        }
        summary.operations += history.operations.len();
        match judged.verdict() {
            modelled::Verdict::Holds => {}
            modelled::Verdict::Violation => summary.violations += 1,
            modelled::Verdict::Unknown => summary.unknown += 1,
        }
        if terminal.json {
            return terminal.line(&judged.line());
        }
        let times = format!("read in {}, checked in {}", duration(read_s), duration(check_s));
        judged.tell(self.extent(), &times, terminal)
    }

    fn extent(&self) -> Extent {
        if self.all { Extent::All } else { Extent::Core }
    }

    /// Draws the first violation, or else the first order. `drawn` says whether what is drawn already is a violation.
    fn draw(
        &self,
        judged: &Judged<'_>,
        drawn: &mut Option<bool>,
        unwritten: &mut Unwritten,
        terminal: &mut Terminal,
    ) -> Result<(), Failure> {
        let is_violation = judged.report.linearizable() == Some(false);
        let is_better = drawn.is_none_or(|violation| is_violation && !violation);
        if let (Some(path), true) = (&self.svg, is_better)
            && let Some(picture) = judged.picture(self.extent())
        {
            *drawn = Some(is_violation);
            let written = write_whole(path, picture).map_err(Failure::from);
            if unwritten.attempt(written, "name another file with --svg")?.is_some() {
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
