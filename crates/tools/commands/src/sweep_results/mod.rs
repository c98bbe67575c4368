//! The results of a sweep on one or more machines: the [`log`] format, the [`merge`] of several logs, and the
//! [`SweepSummary`].

pub(crate) mod log;
pub(crate) mod merge;
mod summary;

pub(crate) use summary::{EnumerationProgress, ExpectedVerdict, RunSize, SweepSummary, SymptomGroup};
