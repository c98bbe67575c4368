//! The settings of a program that differ between the seeds of a trial.

use schism_scenario::RunSpec;
use serde::{Deserialize, Serialize};
use std::num::NonZeroU32;

/// The `vary` table of a trial. Consecutive seeds take the values of each list in turn. An empty list leaves the
/// scenario's value.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct VariedSettings {
    snapshot_entries: Vec<NonZeroU32>,
    entries_per_message: Vec<NonZeroU32>,
}

impl VariedSettings {
    /// Gives `spec` the values for its seed.
    pub(crate) fn apply(&self, spec: &mut RunSpec) {
        let settings = [
            (&mut spec.settings.snapshot_entries, &self.snapshot_entries),
            (&mut spec.settings.entries_per_message, &self.entries_per_message),
        ];
        for (setting, values) in settings {
            if let Some(index) = spec.seed.checked_rem(values.len() as u64) {
                *setting = Some(values[index as usize].get().into());
            }
        }
    }
}
