//! `schism present`: writes slides as one HTML file.

use super::exit_status::{CliError, CommandStatus};
use super::hand_over;
use super::overwrite_guard::ensure_no_overwrite;
use super::terminal::Terminal;
use clap::Args;
use schism_report::atomic_file::write_atomic;
use schism_report::json_lines::to_json_line;
use schism_report::slides::{Deck, DeckError};
use schism_run::System;
use schism_scenario::size_limits::read_scenario_file;
use schism_trace::rng::seed_range::parse_seed;
use serde_json::json;
use std::path::{Path, PathBuf};

/// Arguments of `schism present`.
#[derive(Args)]
pub(crate) struct PresentArgs {
    /// Path to a file of slides [default: the first class, on Raft and dual-primary].
    slides: Option<String>,
    /// Write the presentation to FILE, which works offline.
    #[arg(long, value_name = "FILE")]
    html: PathBuf,
    /// Seed of the runs [default: the one in the file of slides].
    #[arg(long, value_parser = parse_seed)]
    seed: Option<u64>,
}

impl PresentArgs {
    /// Simulates the runs of the slides, checks the slides against them, and writes the page.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        ensure_no_overwrite(&self.slides, &[("--html", &Some(self.html.clone()))])?;
        let deck = load_deck(self.slides.as_deref())?;
        hand_over::require_systems(deck.system_names());

        let seed = self.seed.unwrap_or(deck.seed());
        let presentation = deck.present(&System::all(), seed)?;
        write_atomic(&self.html, presentation.to_html())?;

        let title = &presentation.title;
        let slides = &presentation.slides;
        if terminal.json {
            let fields = json!({"title": title, "seed": seed, "slides": slides});
            terminal.line(&to_json_line("presentation", fields));
        } else {
            terminal.line(&format!("{title}, seed {seed}: every slide agrees with its runs"));
        }
        terminal.print_note(&format!("slides: {}", self.html.display()));
        Ok(CommandStatus::Expected)
    }
}

/// Reads the file of slides at `path`, or returns those of the first class.
///
/// # Errors
/// Returns an error if the file is unreadable or malformed.
pub fn load_deck(path: Option<&str>) -> Result<Deck, CliError> {
    let Some(path) = path else {
        return Ok(Deck::first_class());
    };

    let text = read_scenario_file(Path::new(path)).map_err(|error| {
        CliError::input(format!(
            "cannot read {path}: {error}; omit it to present the first class"
        ))
    })?;
    Ok(Deck::parse(path, &text)?)
}

impl From<DeckError> for CliError {
    fn from(error: DeckError) -> CliError {
        match error {
            DeckError::File(error) => error.into(),
            DeckError::Run(error) => error.into(),
        }
    }
}
