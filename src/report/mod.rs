//! Runs as files and text: recordings, JSON lines, the HTML page, and the summary of one run.

pub mod evidence;
pub mod faults;
pub mod file;
pub mod json;
pub mod lives;
pub mod outcome;
pub mod page;
pub mod recording;
#[doc(hidden)]
pub mod sample;
