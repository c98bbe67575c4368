//! `schism export`: a history in a form that other checkers read, so that they can check us; or a run for viewers
//! of traces.

use super::exit::{Exit, Failure};
use super::histories::{Reading, refused};
use super::terminal::Terminal;
use super::{OneSeed, SimArg, Which, load, parse_system};
use crate::report::perfetto::perfetto;
use crate::report::shiviz::shiviz;
use clap::{Args, ValueEnum};
use schism::history::Columns;
use schism::history::formats::{self, Content, FormatError};
use schism::report::file::write_whole;
use schism::run::System;
use schism::run::{Options, Run, run, subject};
use std::path::PathBuf;

/// Arguments of `schism export`.
#[derive(Args)]
pub(crate) struct Export {
    /// A history to convert; with --system, a scenario to run instead.
    source: String,
    /// The form to write.
    #[arg(long, value_enum)]
    to: To,
    /// Run the scenario with this system, and export what its clients saw. The file of a recorded run needs none.
    #[arg(long, value_parser = parse_system, conflicts_with_all = ["input", "input_limit"])]
    system: Option<System>,
    #[command(flatten)]
    seed: OneSeed,
    #[command(flatten)]
    sim: SimArg,
    #[command(flatten)]
    reading: Reading,
    /// Write to this file [default: standard output].
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

/// The forms that can be written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum To {
    /// Jepsen's EDN events with independent keys.
    Jepsen,
    /// Porcupine's operations as JSON.
    Porcupine,
    /// JSON lines, as `schism check` reads them.
    Json,
    /// The whole run as a Chrome trace, for ui.perfetto.dev; needs --system.
    Perfetto,
    /// The whole run as a log with vector clocks, for ShiViz; needs --system.
    Shiviz,
}

impl To {
    /// Whether it is what clients asked and were answered, and not the whole run.
    fn is_history(self) -> bool {
        matches!(self, To::Jepsen | To::Porcupine | To::Json)
    }
}

impl Export {
    /// Writes the history.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<Exit, Failure> {
        let scenario = match self.system {
            Some(_) => Some(load(&self.source)?),
            None if self.source.ends_with(".toml") => {
                Some(load(&self.source)?).filter(|scenario| scenario.explicit.is_some())
            }
            None => None,
        };
        let made = scenario.map(|scenario| {
            let which = Which { system: self.system };
            let (system, seed) = (which.or_that_of(&scenario)?, self.seed.or_that_of(&scenario));
            let scenario = self.sim.apply(scenario, &[system])?;
            // The script's reads and writes only stand for what the clients of another service ask.
            if self.to.is_history() && subject(&scenario, system, seed).object.is_some() {
                return Err(Failure::Usage(format!(
                    "{system} is no key-value store, and histories are written of such stores only: `run` judges what its clients \
                     were answered, and --to perfetto or shiviz writes the whole run"
                )));
            }
            Ok::<_, Failure>(run(&scenario, system, seed, &Options::default())?)
        });
        let made = made.transpose()?;
        let columns = || match &made {
            Some(run) => Ok(Columns::from(&run.history)),
            // Nothing is judged here.
            None => match self.reading.read(&self.source, terminal)? {
                Content::Register(columns) => Ok(columns),
                Content::Events(history) => history.into_register(true).map_err(|FormatError { line, reason }| {
                    let reason = format!("{reason}; only histories of registers can be converted");
                    refused(&self.source, FormatError { line, reason })
                }),
            },
        };
        let of_run = |form: fn(&Run) -> String| {
            let run = made.as_ref();
            run.map(form).ok_or_else(|| {
                Failure::Usage("this form shows a run: name the file of one, or a scenario and --system".into())
            })
        };
        let text = match self.to {
            To::Jepsen => formats::write_jepsen(&columns()?),
            To::Porcupine => formats::write_porcupine(&columns()?),
            To::Json => formats::write_json(&columns()?),
            To::Perfetto => of_run(perfetto)?,
            To::Shiviz => of_run(|run| shiviz(&run.trace))?,
        };
        match &self.out {
            Some(path) => write_whole(path, text)?,
            None => terminal.print(&text)?,
        }
        Ok(Exit::Expected)
    }
}
