//! What people and programs read about runs: terminal text, HTML reports, slides, JSON lines and the files of a recording.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! * What a report says, in any format: [`explanation`] selects the steps and logs that explain a violation, and
//!   [`event_log`] merges the trace with the attempts of clients. [`event_templates`] and [`event_format`] word an event,
//!   and [`violation_text`], [`availability`] and [`failure`] a result. [`compare`] finds the differences between systems
//!   under one schedule, and [`operation_spans`] divides the latency of each operation into [`request_spans`].
//!   [`coverage_counts`] sums up what many runs have reached.
//! * Terminals: [`terminal_style`], [`text`] and [`text_table`]. [`command_name`] and [`shell_quote`] write the commands
//!   that a report suggests, and [`split_command`] reads one.
//! * Pages: [`html`] collects the data, `columnar_encoding` and [`request_span_encoding`] encode it, and [`html_page`]
//!   embeds it with the viewer (`pages/viewer/`). [`slides`] presents runs (`pages/slides/`).
//! * Files: [`json_lines`], [`recording_file`] and [`atomic_file`].
//!
//! The pages need no bundler: a report embeds its ES modules as `data:` URLs in an import map.

pub mod atomic_file;
pub mod availability;
mod columnar_encoding;
pub mod compare;
pub mod coverage_counts;
pub mod event_format;
pub mod event_log;
pub mod event_templates;
pub mod explanation;
pub mod failure;
pub mod html;
pub mod html_page;
pub mod json_lines;
pub mod operation_spans;
mod program_name;
pub mod recording_file;
pub mod request_span_encoding;
pub mod request_spans;
mod shell_quoting;
pub mod slides;
pub mod terminal_style;
pub mod text;
pub mod text_table;
#[cfg(test)]
mod typescript;
pub mod violation_text;

pub use program_name::command_name;
pub use shell_quoting::{shell_quote, split_command};
pub use terminal_style::TerminalStyle;
