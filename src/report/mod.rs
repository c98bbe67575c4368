//! Output formats for runs: recordings, JSON Lines and HTML reports.

pub mod atomic_file;
pub mod evidence;
#[cfg(test)]
pub(crate) mod fixtures;
pub mod html;
pub mod json_lines;
pub mod recording;
pub mod span_table;
