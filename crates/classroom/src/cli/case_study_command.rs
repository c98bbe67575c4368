//! `schism lesson` for a case study, in which each piece of evidence costs time.

use super::terminal_io::{print_text, prompt, usage_error, with_progress};
use crate::lessons::case_study::CaseStudy;
use crate::lessons::model_trait::ValidationError;
use crate::lessons::question::parse_choice;
use crate::report::case_study_view::{CaseStudySteps, CaseStudyView};
use crate::report::terminal_text::format_introduction;
use schism_commands::{CliError, CommandStatus, Terminal};
use std::io::IsTerminal;

/// Presents a case, shows the requested evidence, and checks the chosen cause and fix.
pub(crate) fn run_case_study(
    case: CaseStudy,
    seed: u64,
    steps: &CaseStudySteps,
    terminal: &mut Terminal,
) -> Result<CommandStatus, CliError> {
    let case = &case.shuffled(seed);
    let (mut cause, mut fix) = steps.validate(case).map_err(usage_error)?;
    let is_first_step = *steps == CaseStudySteps::default();
    if is_first_step && !terminal.json {
        print_text(
            terminal,
            &format_introduction(
                &case.name,
                &case.title,
                std::slice::from_ref(&case.background),
                terminal.style,
            ),
        );
    }
    let mut view = with_progress(terminal, 1, |_| CaseStudyView::new(case, seed))?;
    view.reveal_findings(&steps.requested_evidence).map_err(usage_error)?;
    print_view(&view, terminal);
    let is_interactive = is_first_step && !terminal.json && std::io::stdin().is_terminal();
    if is_interactive {
        prompt_for_evidence(case, &mut view, terminal)?;
        cause = Some(prompt(terminal, "Cause: ", |text| {
            parse_choice(text, case.causes.len())
        })?);
    }
    if let Some(cause) = cause {
        view.choose_cause(cause);
        print_view(&view, terminal);
    }
    if is_interactive {
        fix = Some(prompt(terminal, "Fix: ", |text| {
            parse_choice(text, case.fix.choices.len())
        })?);
    }
    if let Some(fix) = fix {
        with_progress(terminal, 1, |_| view.choose_fix(fix))?;
        print_view(&view, terminal);
    } else if !terminal.json {
        let (hint, next) = next_step(steps.clone());
        terminal.line(&format!("\n{hint} with:\n  {}", next.to_command(&case.name, seed)));
    }
    Ok(CommandStatus::Expected)
}

fn print_view(view: &CaseStudyView<'_>, terminal: &mut Terminal) {
    if terminal.json {
        terminal.line(&view.to_json())
    } else {
        print_text(terminal, &view.to_text(terminal.style))
    }
}

/// Returns a label for the next step and example arguments for it.
fn next_step(steps: CaseStudySteps) -> (&'static str, CaseStudySteps) {
    match (&steps.cause, steps.requested_evidence.is_empty()) {
        (Some(_), _) => (
            "Choose a fix",
            CaseStudySteps {
                fix: Some("a".into()),
                ..steps
            },
        ),
        (None, true) => (
            "Request evidence",
            CaseStudySteps {
                requested_evidence: vec![1, 2],
                ..steps
            },
        ),
        (None, false) => (
            "Choose a cause",
            CaseStudySteps {
                cause: Some("a".into()),
                ..steps
            },
        ),
    }
}

/// Prompts for evidence requests until the user enters an empty line.
fn prompt_for_evidence(
    case: &CaseStudy,
    view: &mut CaseStudyView<'_>,
    terminal: &mut Terminal,
) -> Result<(), CliError> {
    let mut requested: Vec<usize> = Vec::new();
    terminal.line("");
    loop {
        let text = format!(
            "{} minutes left. Evidence number (or press Enter to choose a cause): ",
            case.minutes - view.used
        );
        let number = prompt(terminal, &text, |text| {
            if text.is_empty() {
                return case.require_evidence(&requested).map(|()| None);
            }
            let number = text.parse().map_err(|_| {
                ValidationError::new(format!("`{text}` is not a number"), "enter a number from the list")
            })?;
            let updated: Vec<usize> = requested
                .iter()
                .copied()
                .filter(|other| *other != number)
                .chain([number])
                .collect();
            view.reveal_findings(&updated)?;
            requested = updated;
            Ok(Some(number))
        })?;
        let Some(number) = number else { return Ok(()) };
        print_text(terminal, &view.format_finding(number));
    }
}
