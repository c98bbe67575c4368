//! The output of the commands. Each result is a [`Report`], which [`Terminal::report`](crate::Terminal::report) renders
//! as text or as a JSON line.
//!
//! * [`comparison`]: several systems under the same faults, side by side. [`timeline`]: runs as a diagram.
//! * `outcome`, `sweep`, `replay`, `shrunk`, `faults`: the results of the other commands.
//! * `perfetto`, `shiviz`: a trace for external viewers.

pub mod comparison;
pub(crate) mod faults;
mod outcome;
pub(crate) mod perfetto;
mod render;
pub(crate) mod replay;
pub(crate) mod shiviz;
pub(crate) mod shrunk;
pub(crate) mod sweep;
pub mod timeline;

pub use render::{Report, TextBuilder};
