//! The `corrupt_file` fault: stored data is damaged while a node is down.

use super::prelude::*;
use crate::combined_effects::ProcessState;

/// Damage to stored data. The process crashes, and one file is damaged before it restarts at the end of the fault.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CorruptFile {
    /// The targeted node or role.
    pub target: Target,
    /// A part of the file's path. The largest file that matches is damaged.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub file: String,
    /// Whether the file is cut short. Otherwise one bit is flipped.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub truncate: bool,
}

impl CorruptFile {
    /// Creates a fault that flips one bit in the largest file of `target`.
    pub fn new(target: impl Into<Target>) -> CorruptFile {
        CorruptFile {
            target: target.into(),
            file: String::new(),
            truncate: false,
        }
    }

    /// Sets whether the file is truncated instead.
    #[must_use]
    pub fn with_truncation(mut self, truncate: bool) -> CorruptFile {
        self.truncate = truncate;
        self
    }
}

impl fmt::Display for CorruptFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let file = if self.file.is_empty() {
            "largest file".to_owned()
        } else {
            format!("file `{}`", self.file)
        };
        let damage = if self.truncate { "truncated" } else { "corrupted" };
        write!(f, "{file} of {} {damage}", self.target.0)
    }
}

impl FaultDefinition for CorruptFile {
    const DESCRIPTOR: FaultDescriptor = FaultDescriptor {
        name: "corrupt_file",
        family: FaultFamily::Disk,
        title: "bad file",
        summary: "the process crashes, and a file has a flipped bit or is truncated when it restarts",
        fields: &[
            FieldDescriptor::TARGET,
            FieldDescriptor::new("file", "a part of the path (default: the largest file)"),
            FieldDescriptor::new("truncate", "whether the file is truncated"),
        ],
        nemesis_policy: NemesisPolicy::Never("most systems assume that synced data stays intact"),
        min_nodes: 3,
        impact: NodeImpact::Stopped,
    };

    fn effect(&self, resolver: &TargetResolver) -> FaultEffect {
        FaultEffect::Process(resolver.resolve(&self.target), ProcessState::Crashed)
    }

    fn sample(sampler: &mut FaultParameterSampler) -> Self {
        CorruptFile {
            target: sampler.random_node_or_role(),
            file: String::new(),
            truncate: sampler.one_in(2),
        }
    }

    single_target!();
}
