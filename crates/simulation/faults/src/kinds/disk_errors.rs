//! The `disk_errors` fault: I/O errors on all disk operations or on a single one.

use super::prelude::*;
use crate::combined_effects::DiskState;
use crate::field_validation::validate_disk_operation_number;

/// A disk fault that makes operations fail with an I/O error. It affects either all operations or a single one. A
/// failed operation does not change the disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct DiskErrors {
    /// The targeted node or role.
    pub target: Target,
    /// If set, only the n-th write or sync after the start of the fault fails, counting from 1.
    ///
    /// Applications rarely handle transient failures correctly (Rebello et al., "Can Applications Recover from fsync
    /// Failures?", USENIX ATC 2020).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_operation: Option<u64>,
}

impl DiskErrors {
    /// Creates a fault during which every disk operation of `target` fails.
    pub fn new(target: impl Into<Target>) -> DiskErrors {
        DiskErrors {
            target: target.into(),
            at_operation: None,
        }
    }

    /// Makes only the `n`-th write or sync fail, counting from 1.
    #[must_use]
    pub fn at_operation(mut self, n: u64) -> DiskErrors {
        self.at_operation = Some(n);
        self
    }
}

impl fmt::Display for DiskErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "disk of {} failing", self.target.0)?;
        if let Some(n) = self.at_operation {
            write!(f, " at operation {n} only")?;
        }
        Ok(())
    }
}

impl FaultDefinition for DiskErrors {
    const DESCRIPTOR: FaultDescriptor = FaultDescriptor {
        name: "disk_errors",
        family: FaultFamily::Disk,
        title: "bad disk",
        summary: "every disk operation fails, or only the nth write or sync",
        fields: &[
            FieldDescriptor::TARGET,
            FieldDescriptor::new(
                "at_operation",
                "fail only the nth write or sync (default: fail every operation)",
            ),
        ],
        nemesis_policy: NemesisPolicy::IfNamed,
        min_nodes: 3,
        impact: NodeImpact::Unavailable,
    };

    const MENU_ACTIONS: &'static [MenuAction<Self>] = &[MenuAction::Node("fail disk", |target| DiskErrors {
        target,
        at_operation: None,
    })];

    fn validate(&self, validator: &TargetValidator) -> Result<(), FieldValidationError> {
        validate_disk_operation_number(self.at_operation)?;
        validator.validate_node_or_role(&self.target)
    }

    fn effect(&self, resolver: &TargetResolver) -> FaultEffect {
        let set = resolver.resolve(&self.target);
        match self.at_operation {
            Some(n) => FaultEffect::DiskError(set, n),
            None => FaultEffect::Disk(
                set,
                DiskState {
                    fails: true,
                    ..DiskState::default()
                },
            ),
        }
    }

    fn sample(sampler: &mut FaultParameterSampler) -> Self {
        DiskErrors {
            target: sampler.random_node_or_role(),
            at_operation: None,
        }
    }

    single_target!();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kinds::tests::{started, target, validation_error};
    use schism_trace::HostId;

    fn errors(at_operation: Option<u64>) -> DiskErrors {
        DiskErrors {
            target: target("n2"),
            at_operation,
        }
    }

    #[test]
    fn single_error_is_listed_only_for_its_target() {
        let active = started(errors(Some(7)), None);
        let errors_of = |host| active.single_operation_disk_errors(HostId(host)).collect::<Vec<_>>();

        assert_eq!(errors_of(1), []);
        assert_eq!(errors_of(2), [(0, 7)]);
    }

    #[test]
    fn operations_count_from_one() {
        assert!(validation_error(errors(Some(0))).contains("`at_operation`"));
    }
}
