//! `schism check`: checks histories from any system for linearizability or another consistency model.

#![allow(clippy::disallowed_methods, reason = "the command reports the time that it took")]

mod check_report;
mod consistency_arg;
mod non_register_report;
mod register_report;

use super::history_input::{HistoryInputArgs, history_error, input_path};
use check_report::{CheckReport, CheckVerdict, max_keys_shown};
use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser};
use consistency_arg::ConsistencyArg;
use non_register_report::ModelChoice;
use register_report::RegisterCheck;
use schism_checks::history::ColumnarHistory;
use schism_checks::linearizability::explain::TimelineDetail;
use schism_checks::linearizability::{CheckOptions, SearchBudget};
use schism_commands::output_file_errors::DeferredWriteErrors;
use schism_commands::overwrite_guard::ensure_no_overwrite;
use schism_commands::{CliError, CommandStatus, JobsArg, Terminal};
use schism_models::history::formats::{FormatError, HistoryFileContents, InitialValue, RawHistory};
use schism_models::models::{ConsistencyModel, MODELS, NamedModel, find_model_mismatch, infer_model};
use schism_report::atomic_file::write_atomic;
use schism_report::json_lines;
use serde::Serialize;
use std::path::PathBuf;
use std::time::Instant;

/// Starting a thread takes longer than checking a history with fewer operations than this.
const MIN_OPERATIONS_FOR_THREADS: usize = 200;

/// Arguments of `schism check`.
#[derive(Args)]
pub(crate) struct CheckArgs {
    /// History files: JSON lines, EDN or JSON events, Jepsen logs or Porcupine text, optionally gzipped. Use `-` for
    /// standard input.
    #[arg(required = true, value_name = "FILE")]
    files: Vec<String>,
    /// Model to check against [default: inferred from the operations, if unambiguous].
    #[arg(long, value_name = "MODEL", value_parser = model_name_parser())]
    model: Option<String>,
    /// Consistency model to check. `eventual` applies to sets and counters [default: linearizable].
    #[arg(long, value_enum, value_name = "LEVEL", ignore_case = true)]
    consistency: Option<ConsistencyArg>,
    #[command(flatten)]
    input: HistoryInputArgs,
    /// Maximum number of search steps per key. If the limit is reached, the verdict is unknown. Keys whose written
    /// values are unique need no search.
    #[arg(long, value_name = "STEPS")]
    check_steps: Option<u64>,
    /// Memory limit for cached search states, in MiB, divided among the jobs. If the limit is reached, the verdict is
    /// unknown.
    #[arg(long, value_name = "MIB", default_value_t = 512, value_parser = clap::value_parser!(u32).range(1..))]
    check_memory: u32,
    #[command(flatten)]
    jobs: JobsArg,
    /// Verify each verdict independently. For a passing key, replay its linearization. For a failing key, confirm that
    /// no order of operations is valid. Exits with code 70 if verification fails. A witness that is too large to verify
    /// is reported as such and does not change the verdict.
    #[arg(long)]
    verify: bool,
    /// Print a linearization of the operations, if one exists.
    #[arg(long)]
    order: bool,
    /// Write an SVG timeline of the first violation, or of the linearization if there is none.
    #[arg(long, value_name = "FILE")]
    svg: Option<PathBuf>,
    /// Show every violated key, and every operation of a witness or linearization.
    #[arg(long)]
    all: bool,
    /// Initial value of every key, or of one key with KEY=VALUE. The value is an integer or a double-quoted string. May
    /// be repeated [default: keys are absent].
    #[arg(long, value_name = "[KEY=]VALUE", value_parser = InitialValue::parse, allow_hyphen_values = true)]
    initial: Vec<InitialValue>,
}

/// Well-known models that are not supported, each with the tool that checks it.
const UNSUPPORTED_MODELS: [(&str, &str); 4] = [
    ("list-append", "Elle (github.com/jepsen-io/elle)"),
    ("rw-register", "Elle (github.com/jepsen-io/elle)"),
    ("bank", "Elle's command line (github.com/ligurio/elle-cli)"),
    ("kafka", "Maelstrom (github.com/jepsen-io/maelstrom)"),
];

/// Returns a parser for the names of all models.
fn model_name_parser() -> PossibleValuesParser {
    let register = PossibleValue::new("register").help("read/write registers, one per key");
    let others = MODELS
        .iter()
        .map(|model| PossibleValue::new(model.name).help(model.description));
    let unsupported = UNSUPPORTED_MODELS.map(|(name, _)| PossibleValue::new(name).hide(true));
    std::iter::once(register)
        .chain(others)
        .chain(unsupported)
        .collect::<Vec<_>>()
        .into()
}

#[derive(Default, Serialize)]
struct CheckSummary {
    files: usize,
    violations: usize,
    unknown: usize,
    /// The number of files that could not be read.
    refused: usize,
    operations: usize,
    #[serde(skip)]
    has_verification_failed: bool,
}

impl CheckSummary {
    fn add(&mut self, report: &CheckReport) {
        self.operations += report.operations;
        match report.verdict {
            CheckVerdict::Holds(_) => {}
            CheckVerdict::Violation => self.violations += 1,
            CheckVerdict::Unknown => self.unknown += 1,
        }
        self.has_verification_failed |= report.verified == Some(false);
    }

    fn status(&self) -> CommandStatus {
        if self.has_verification_failed {
            CommandStatus::Harness
        } else if self.refused > 0 {
            CommandStatus::Input
        } else if self.violations > 0 {
            CommandStatus::Violation
        } else if self.unknown > 0 {
            CommandStatus::Inconclusive
        } else {
            CommandStatus::Expected
        }
    }
}

/// The state of the `--svg` output.
#[derive(Default)]
struct SvgOutput {
    /// The verdict of the history whose timeline was last written, if any.
    verdict: Option<CheckVerdict>,
    write_errors: DeferredWriteErrors,
}

impl CheckArgs {
    /// Checks each file in turn. An unreadable file does not prevent the others from being checked.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        if let Some((name, tool)) = UNSUPPORTED_MODELS
            .iter()
            .find(|(name, _)| self.model.as_deref() == Some(name))
        {
            return Err(CliError::input(format!(
                "the model {name} is not supported: check such histories with {tool}"
            )));
        }

        let inputs = self.files.iter().map(|file| input_path(file));
        ensure_no_overwrite(inputs, &[("--svg", &self.svg)])?;

        let mut summary = CheckSummary {
            files: self.files.len(),
            ..CheckSummary::default()
        };
        let mut svg_output = SvgOutput::default();
        for file in &self.files {
            let (report, svg) = match self.check(file, terminal) {
                Ok(checked) => checked,
                Err(error @ CliError::Input(_)) if self.files.len() > 1 => {
                    error.print();
                    summary.refused += 1;
                    continue;
                }
                Err(error) => return Err(error),
            };

            summary.add(&report);
            terminal.print_report(&report);
            self.write_svg(svg, report.verdict, &mut svg_output, terminal)?;
        }

        if terminal.json && summary.files > 1 {
            terminal.line(&json_lines::to_json_line("checks", &summary));
        }
        Ok(svg_output.write_errors.final_status(summary.status()))
    }

    /// Reads and checks one file. Also returns its timeline if `--svg` is set.
    fn check(&self, file: &str, terminal: &Terminal) -> Result<(CheckReport, Option<String>), CliError> {
        let started = Instant::now();
        let contents = self.input.read(file, terminal)?;

        let columns = match contents {
            HistoryFileContents::Register(columns) => {
                self.require_register_model(file)?;
                columns
            }
            HistoryFileContents::Events(history) => {
                if let Some(model) = self.non_register_model(&history) {
                    let read_s = started.elapsed().as_secs_f64();
                    let report = self.check_model(file, model, &history)?;
                    return Ok((self.complete_report(report, file, read_s), None));
                }

                // The only supported name that is not in `MODELS` is `register`.
                let assume_register = self.model.is_some();
                if !assume_register && let Some(error) = find_model_mismatch(&history) {
                    return Err(history_error(file, error));
                }
                history
                    .into_register(assume_register)
                    .map_err(|error| history_error(file, error))?
            }
        };
        let read_s = started.elapsed().as_secs_f64();

        let registers = self.check_registers(file, columns, terminal)?;
        let svg = if self.svg.is_some() { registers.svg() } else { None };
        Ok((self.complete_report(registers.report, file, read_s), svg))
    }

    /// Rejects a `--model` other than the register, for a `file` whose format holds only register operations.
    fn require_register_model(&self, file: &str) -> Result<(), CliError> {
        match self.model.as_deref() {
            None | Some("register") => Ok(()),
            Some(name) => {
                let reason =
                    format!("this format holds only register operations, not {name} operations; use an event format");
                Err(history_error(file, FormatError { line: 1, reason }))
            }
        }
    }

    /// Returns the model that `--model` names, or else the one inferred from `history`. `None` means the register.
    fn non_register_model(&self, history: &RawHistory) -> Option<&'static NamedModel> {
        match self.model.as_deref() {
            Some(name) => MODELS.iter().find(|model| model.name == name),
            None => infer_model(history),
        }
    }

    /// Adds the fields that do not depend on the model.
    fn complete_report(&self, report: CheckReport, file: &str, read_s: f64) -> CheckReport {
        let keys_omitted = report
            .keys_violated
            .saturating_sub(max_keys_shown(self.timeline_detail()));
        CheckReport {
            file: file.to_owned(),
            read_s,
            keys_omitted,
            ..report
        }
    }

    /// Checks a register history for linearizability, and adds the details that the options request.
    fn check_registers(
        &self,
        file: &str,
        columns: ColumnarHistory,
        terminal: &Terminal,
    ) -> Result<RegisterCheck, CliError> {
        if let Some(consistency) = self.consistency {
            // This only rejects a level that does not apply to registers.
            consistency.select(ConsistencyModel::LINEARIZABLE, file, "a register")?;
        }

        let mut options = self.check_options();
        if columns.len() < MIN_OPERATIONS_FOR_THREADS {
            options.jobs = 1;
        }
        let mut registers = RegisterCheck::check(columns, &self.initial, options, self.timeline_detail())
            .map_err(|error| CliError::input(format!("{file}: --initial: {error}")))?;

        if !terminal.json {
            registers.add_violation_figures(terminal.style.unicode);
        }
        if self.order {
            registers.add_linearization(terminal.style.unicode);
        }
        if self.verify {
            registers.verify();
        }
        Ok(registers)
    }

    /// Checks a history against a model other than the register.
    fn check_model(&self, file: &str, model: &NamedModel, history: &RawHistory) -> Result<CheckReport, CliError> {
        let register_only_options = [
            (self.verify, "--verify"),
            (self.order, "--order"),
            (self.svg.is_some(), "--svg"),
            (!self.initial.is_empty(), "--initial"),
        ];
        if let Some((_, option)) = register_only_options.into_iter().find(|(is_set, _)| *is_set) {
            return Err(CliError::Usage(format!(
                "{option} applies only to registers, but {file} is checked as {}",
                model.description
            )));
        }

        let consistency = match self.consistency {
            Some(consistency) => consistency.select(model.consistency_models, file, model.description)?,
            // The first is the default.
            None => model.consistency_models[0],
        };

        let choice = self.model_choice(model, consistency);

        let budget = self.check_options().budget;
        non_register_report::check(model, consistency, choice, history, budget, self.timeline_detail())
            .map_err(|error| history_error(file, error))
    }

    /// Returns whether the options determine the model. Otherwise, the user may have meant a weaker one.
    fn model_choice(&self, model: &NamedModel, consistency: ConsistencyModel) -> ModelChoice {
        // `--consistency linearizable` rules out an eventually consistent set or counter. No level says whether a lock
        // is a semaphore.
        let rules_out_eventual = self.consistency.is_some()
            && consistency != ConsistencyModel::Eventual
            && model.consistency_models.contains(&ConsistencyModel::Eventual);
        if self.model.is_some() || rules_out_eventual {
            ModelChoice::Explicit
        } else {
            ModelChoice::Inferred
        }
    }

    fn timeline_detail(&self) -> TimelineDetail {
        if self.all {
            TimelineDetail::All
        } else {
            TimelineDetail::Core
        }
    }

    /// Writes the timeline of the first violation found. If no file has a violation, writes the timeline of the first
    /// linearization.
    fn write_svg(
        &self,
        svg: Option<String>,
        verdict: CheckVerdict,
        svg_output: &mut SvgOutput,
        terminal: &mut Terminal,
    ) -> Result<(), CliError> {
        let (Some(path), Some(svg)) = (&self.svg, svg) else {
            return Ok(());
        };
        let previous_verdict = svg_output.verdict;
        let should_write = match previous_verdict {
            None => true,
            Some(CheckVerdict::Violation) => false,
            Some(_) => verdict == CheckVerdict::Violation,
        };
        if !should_write {
            return Ok(());
        }

        svg_output.verdict = Some(verdict);
        let write_result = write_atomic(path, svg).map_err(CliError::from);
        let is_written = svg_output
            .write_errors
            .warn_on_error(write_result, "choose another file with --svg")?
            .is_some();
        if is_written {
            terminal.print_note(&format!("timeline: {}", path.display()));
        }
        Ok(())
    }

    fn check_options(&self) -> CheckOptions {
        let jobs = self.jobs.count();
        let mut budget = SearchBudget::default();
        budget.memory_bytes = (self.check_memory as usize).saturating_mul(1 << 20) / jobs;
        budget.steps = self.check_steps.unwrap_or(budget.steps);

        CheckOptions {
            budget,
            record_linearizations: self.verify || self.order || self.svg.is_some(),
            jobs,
        }
    }
}
