//! Presentation of traces: the HTML viewer, and text for terminals.
//!
//! * [`page`]: the viewer as one self-contained HTML file. [`columns`]: the encoding of its data.
//! * [`words`]: the wording of each kind of event. [`event`]: an event as one line of text.
//! * [`style`]: colour, character set and line width. [`Program`]: how hints name a command.

pub mod columns;
pub mod event;
pub mod page;
mod program;
pub mod style;
pub mod words;

pub use program::Program;
pub use style::Style;
