//! Builds an HTML report by embedding runs in the viewer ([`crate::html_page`]).
//!
//! The output depends only on the runs. It contains no date, path or build information.

mod event_data;
mod operation_data;
mod summary_cards;
pub mod viewer_data;

use crate::compare::SystemComparison;
use schism_run::CompletedRun;

/// Renders an HTML report that shows runs of the same schedule side by side. `command` is the command that reproduces
/// them.
///
/// # Panics
/// Panics if `runs` is empty.
pub fn render_html_report(runs: &[CompletedRun], comparison: Option<&SystemComparison>, command: &str) -> String {
    let data = viewer_data::encode_runs(runs, comparison);
    render_html_report_with_data(runs, comparison, command, data)
}

/// Like [`render_html_report`], for a caller that already has the `data` of [`viewer_data::encode_runs`].
pub fn render_html_report_with_data(
    runs: &[CompletedRun],
    comparison: Option<&SystemComparison>,
    command: &str,
    data: String,
) -> String {
    let title = runs.first().map_or_else(String::new, |run| {
        let systems: Vec<&str> = runs.iter().map(|run| run.outcome.system.as_str()).collect();
        format!(
            "{}, seed {}: {}",
            run.outcome.scenario,
            run.outcome.seed,
            systems.join(" and ")
        )
    });
    crate::html_page::render_viewer(&title, data, &summary_cards::render_summary(runs, comparison, command))
}
