//! `schism present`: writes slides as one HTML file.

use super::exit_status::{CliError, CommandStatus};
use super::hand_over;
use super::overwrite_guard::ensure_no_overwrite;
use super::parse_system;
use super::terminal::Terminal;
use clap::Args;
use schism_report::atomic_file::write_atomic;
use schism_report::json_lines::to_json_line;
use schism_report::shell_quote;
use schism_report::slides::{Deck, DeckError};
use schism_run::System;
use schism_scenario::size_limits::read_scenario_file;
use schism_scenario::system_names::starts_programs;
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
    /// Comma-separated systems that start programs, such as etcd, which the slides may run.
    #[arg(long, value_delimiter = ',', value_parser = parse_system)]
    systems: Vec<System>,
}

impl PresentArgs {
    /// Simulates the runs of the slides, checks the slides against them, and writes the page.
    pub(crate) fn run(&self, terminal: &mut Terminal) -> Result<CommandStatus, CliError> {
        ensure_no_overwrite(&self.slides, &[("--html", &Some(self.html.clone()))])?;
        let deck = load_deck(self.slides.as_deref())?;
        hand_over::require_systems(deck.system_names());

        let is_permitted = |name: &str| self.systems.iter().any(|system| system.name() == name);
        let forbidden = deck
            .system_names()
            .find(|name| starts_programs(name) && !is_permitted(name));
        if let Some(name) = forbidden {
            return Err(CliError::Usage(format!(
                "the slides need an external program; to start it, pass --systems {}",
                shell_quote(name)
            )));
        }

        let mut systems = System::all_in_process();
        systems.extend(&self.systems);
        let seed = self.seed.unwrap_or(deck.seed());
        let presentation = deck.present(&systems, seed)?;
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
