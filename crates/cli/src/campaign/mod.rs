//! The results of a sweep, on one machine or on many: its [`log`], how logs [`merge`], and its [`Summary`].

pub mod log;
pub mod merge;
mod summary;

pub use summary::Summary;
