//! Histories, which are the operations that clients observed, and the files that hold them.

pub mod formats;
