//! The results of a sweep on one or more machines: its [`log`], how to [`merge`] logs, and its [`SweepSummary`].

pub(crate) mod log;
pub(crate) mod merge;
mod summary;

pub(crate) use summary::SweepSummary;
