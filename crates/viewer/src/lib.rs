//! Trace presentation: the HTML viewer and terminal output.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! * [`html_page`] builds the viewer as a self-contained HTML file, and [`columnar_encoding`] encodes its data.
//! * [`event_templates`] holds the text template for each kind of event, and [`event_format`] formats an event as one
//!   line.
//! * [`terminal_style`] handles colour, character set and line width. [`text_table`] aligns text in columns.
//! * [`command_name`] starts commands in hints, and [`shell_quote`] quotes their arguments. [`split_command`] splits
//!   a user's command into words.

pub mod columnar_encoding;
pub mod event_format;
pub mod event_templates;
pub mod html_page;
mod program_name;
mod shell_quoting;
pub mod terminal_style;
pub mod text_table;

pub use program_name::command_name;
pub use shell_quoting::{shell_quote, split_command};
pub use terminal_style::TerminalStyle;
