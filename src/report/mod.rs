//! Runs as files: recordings, JSON lines and the HTML page.

pub mod evidence;
pub mod file;
pub mod json;
pub mod lives;
pub mod page;
pub mod recording;
#[cfg(test)]
pub(crate) mod sample;
