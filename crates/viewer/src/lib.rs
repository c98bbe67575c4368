//! Trace presentation: the HTML viewer and terminal output.
//!
//! * [`page`] builds the viewer as a self-contained HTML file, and [`columns`] encodes its data.
//! * [`templates`] holds the text template for each kind of event, and [`event`] formats an event as one line.
//! * [`style`] handles colour, character set and line width. [`Program`] formats commands for hints.

pub mod columns;
pub mod event;
pub mod page;
mod program;
pub mod style;
pub mod templates;

pub use program::Program;
pub use style::TerminalStyle;
