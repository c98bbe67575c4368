//! The verdict on a run.

use serde::{Deserialize, Serialize};

/// The overall result of checking a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, strum::IntoStaticStr)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
#[cfg_attr(test, derive(ts_rs::TS))]
pub enum Verdict {
    /// Every promised property that applies and can be observed has held.
    Pass,
    /// A property was violated.
    Violation,
    /// No property was violated, but one was not checked.
    Inconclusive,
}

impl Verdict {
    /// Returns the name used in files and JSON.
    pub fn name(self) -> &'static str {
        self.into()
    }
}
