//! The results of a sweep, on one machine or on many: its [`log`], how logs [`merge`], and its [`Summary`].

pub(crate) mod log;
pub(crate) mod merge;
mod summary;

pub(crate) use summary::Summary;
