//! The `power_loss` fault: a crash that also loses unsynced writes.

use super::prelude::*;
use crate::field_validation::validate_disk_operation_number;

/// A sampled power loss that waits for a seek occurs within this many disk operations of the seek. The four operations
/// are a data write, a header write, and a sync after each.
const OPERATIONS_AFTER_SEEK: u64 = 4;

/// A power loss. The process crashes, unsynced writes are lost, and the node restarts from its disk when the fault
/// ends.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct PowerLoss {
    /// The targeted node or role.
    pub target: Target,
    /// Whether some unsynced writes reach the disk, fully or partially and in any order.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub torn: bool,
    /// If set, power is lost at the n-th write or sync after the start of the fault, counting from 1. If the disk
    /// performs fewer operations, the fault has no effect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_operation: Option<u64>,
    /// Whether `at_operation` counts from the disk's next seek.
    ///
    /// A seek is the first write of a process, or a write that neither continues nor overwrites one of the last two
    /// writes. The compaction of a journal causes a seek, but appends that alternate with updates of a header do not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub from_seek: bool,
}

impl PowerLoss {
    /// Creates an immediate power loss of `target`, which discards all unsynced writes.
    pub fn new(target: impl Into<Target>) -> PowerLoss {
        PowerLoss {
            target: target.into(),
            torn: false,
            at_operation: None,
            from_seek: false,
        }
    }

    /// Sets whether some unsynced writes reach the disk.
    #[must_use]
    pub fn with_torn_writes(mut self, torn: bool) -> PowerLoss {
        self.torn = torn;
        self
    }

    /// Delays the power loss until the `n`-th write or sync, counting from 1.
    #[must_use]
    pub fn at_operation(mut self, n: u64) -> PowerLoss {
        self.at_operation = Some(n);
        self
    }
}

impl fmt::Display for PowerLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "power loss of {}", self.target.0)?;
        if self.torn {
            f.write_str(", torn writes")?;
        }
        if let Some(n) = self.at_operation {
            write!(f, ", at disk operation {n}")?;
        }
        if self.from_seek {
            f.write_str(" after a seek")?;
        }
        Ok(())
    }
}

impl FaultDefinition for PowerLoss {
    const DESCRIPTOR: FaultDescriptor = FaultDescriptor {
        name: "power_loss",
        family: FaultFamily::Disk,
        title: "power",
        summary: "the process crashes and unsynced writes are lost or torn, immediately or at the nth write or sync",
        fields: &[
            FieldDescriptor::TARGET,
            FieldDescriptor::new("torn", "whether unsynced writes may partially reach the disk"),
            FieldDescriptor::new(
                "at_operation",
                "lose power at the nth write or sync (default: immediately)",
            ),
            FieldDescriptor::new(
                "from_seek",
                "whether `at_operation` counts from the next seek, such as a compaction",
            ),
        ],
        nemesis_policy: NemesisPolicy::IfNamed,
        min_nodes: 3,
        impact: NodeImpact::Stopped,
    };

    const MENU_ACTIONS: &'static [MenuAction<Self>] = &[MenuAction::Node("cut power", |target| PowerLoss {
        target,
        torn: false,
        at_operation: None,
        from_seek: false,
    })];

    fn validate(&self, validator: &TargetValidator) -> Result<(), FieldValidationError> {
        validate_disk_operation_number(self.at_operation)?;
        if self.from_seek && self.at_operation.is_none() {
            let help = "set `at_operation` to choose which operation after the seek loses power";
            return field_error("from_seek", "`from_seek` requires `at_operation`", help);
        }
        validator.validate_node_or_role(&self.target)
    }

    fn effect(&self, resolver: &TargetResolver) -> FaultEffect {
        let PowerLoss {
            torn,
            at_operation,
            from_seek,
            ..
        } = *self;
        FaultEffect::PowerLoss {
            set: resolver.resolve(&self.target),
            torn,
            at_operation,
            from_seek,
        }
    }

    fn sample(sampler: &mut FaultParameterSampler) -> Self {
        let at_operation = if sampler.one_in(2) {
            Some(sampler.uniform_between(1, 60))
        } else {
            None
        };
        let mut loss = PowerLoss {
            target: sampler.random_node_or_role(),
            torn: sampler.one_in(2),
            at_operation,
            from_seek: false,
        };

        // Torn writes do the most damage right after a seek. Seeks are rare, so three in four power losses with torn
        // writes wait for one. Sampling another value would change the rest of the schedule, so `at_operation` is
        // reused as a random number: its remainder makes this choice, and its quotient selects the operation after the
        // seek.
        if let Some(random) = at_operation
            && loss.torn
            && random % 4 != 0
        {
            loss.at_operation = Some(1 + (random / 4) % OPERATIONS_AFTER_SEEK);
            loss.from_seek = true;
        }

        loss
    }

    single_target!();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::combined_effects::{DiskState, ProcessState};
    use crate::kinds::tests::{started, target, validation_error};
    use schism_disk::faults::PowerLossPoint;
    use schism_trace::HostId;

    fn power_loss(torn: bool, at_operation: Option<u64>) -> PowerLoss {
        PowerLoss {
            target: target("n2"),
            torn,
            at_operation,
            from_seek: false,
        }
    }

    #[test]
    fn power_is_lost_immediately_by_default() {
        let node = HostId(2);
        let torn = true;
        let off = started(power_loss(torn, None), None);

        assert_eq!(off.process_state(node), ProcessState::PoweredOff);
        assert_eq!(
            off.disk_state(node),
            DiskState {
                torn,
                ..DiskState::default()
            }
        );
    }

    #[test]
    fn power_loss_waits_for_given_operation() {
        let node = HostId(2);
        let torn = false;
        let point = PowerLossPoint {
            fault_id: 0,
            nth: 3,
            from_seek: false,
        };
        let waiting_disk = DiskState {
            power_loss_at: Some(point),
            ..DiskState::default()
        };

        let mut deferred = started(power_loss(torn, Some(point.nth)), None);
        assert_eq!(deferred.process_state(node), ProcessState::Running);
        assert_eq!(deferred.disk_state(node), waiting_disk);

        deferred.apply_deferred_power_loss(point.fault_id);
        assert_eq!(deferred.process_state(node), ProcessState::PoweredOff);
        assert_eq!(deferred.disk_state(node), DiskState::default());
    }

    #[test]
    fn operations_count_from_one() {
        assert!(validation_error(power_loss(false, Some(0))).contains("`at_operation`"));
        assert!(
            validation_error(PowerLoss {
                from_seek: true,
                ..power_loss(false, None)
            })
            .contains("`from_seek`")
        );
    }
}
