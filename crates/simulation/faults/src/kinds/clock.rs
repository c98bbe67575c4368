//! The `clock` fault: clock offset and drift.

use super::prelude::*;
use crate::combined_effects::{ClockSkew, MAX_DRIFT_PPM, MIN_DRIFT_PPM};

/// Clock skew on a node. The offset affects wall-clock time, and the drift also affects timers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Clock {
    /// The targeted node or role.
    pub target: Target,
    /// The offset added to the wall-clock time, in milliseconds.
    #[serde(default)]
    pub offset_ms: i64,
    /// The drift relative to true time, in parts per million. A negative value makes the clock run slow.
    #[serde(default)]
    pub drift_ppm: i64,
}

impl Clock {
    /// Creates a fault of the clock of `target`, which still needs an offset or a drift.
    pub fn new(target: impl Into<Target>) -> Clock {
        Clock {
            target: target.into(),
            offset_ms: 0,
            drift_ppm: 0,
        }
    }

    /// Adds `offset_ms` to the wall-clock time.
    #[must_use]
    pub fn with_offset_ms(mut self, offset_ms: i64) -> Clock {
        self.offset_ms = offset_ms;
        self
    }

    /// Makes the clock run fast, or slow if `drift_ppm` is negative.
    #[must_use]
    pub fn with_drift_ppm(mut self, drift_ppm: i64) -> Clock {
        self.drift_ppm = drift_ppm;
        self
    }
}

impl fmt::Display for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "clock of {} offset by {} ms and drifting by {} ppm",
            self.target.0, self.offset_ms, self.drift_ppm
        )
    }
}

impl FaultDefinition for Clock {
    const DESCRIPTOR: FaultDescriptor = FaultDescriptor {
        name: "clock",
        family: FaultFamily::Clock,
        title: "clock",
        summary: "the clock has an offset or a drift; drift also affects timers",
        fields: &[
            FieldDescriptor::TARGET,
            FieldDescriptor::new("offset_ms", "offset in milliseconds; negative sets the clock back"),
            FieldDescriptor::new(
                "drift_ppm",
                "drift in parts per million; a negative value slows the clock",
            ),
        ],
        nemesis_policy: NemesisPolicy::IfNamed,
        min_nodes: 2,
        impact: NodeImpact::Available,
    };

    const MENU_ACTIONS: &'static [MenuAction<Self>] = &[MenuAction::Node("slow clock by a third", |target| Clock {
        target,
        offset_ms: 0,
        drift_ppm: -333_333,
    })];

    fn validate(&self, validator: &TargetValidator) -> Result<(), FieldValidationError> {
        if self.offset_ms == 0 && self.drift_ppm == 0 {
            return field_error(
                "offset_ms",
                "offset and drift are both zero",
                "set `offset_ms` or `drift_ppm`",
            );
        }
        if !(MIN_DRIFT_PPM..=MAX_DRIFT_PPM).contains(&self.drift_ppm) {
            return field_error(
                "drift_ppm",
                "the drift is out of range",
                "allowed: -900000 (ten times slower) to 9000000",
            );
        }

        validator.validate_node_or_role(&self.target)
    }

    fn effect(&self, resolver: &TargetResolver) -> FaultEffect {
        let offset_ns = self.offset_ms.saturating_mul(1_000_000);
        FaultEffect::Clock(
            resolver.resolve(&self.target),
            ClockSkew {
                offset_ns,
                drift_ppm: self.drift_ppm,
            },
        )
    }

    fn sample(sampler: &mut FaultParameterSampler) -> Self {
        let ranges = sampler.ranges;
        let mut drift_ppm = sampler.symmetric(ranges.drift_ppm);
        let target = sampler.random_node_or_role();
        let mut offset_ms = sampler.symmetric(ranges.offset_ms);

        // Offset and drift must not both be zero.
        if offset_ms == 0 && drift_ppm == 0 {
            if ranges.offset_ms > 0 {
                offset_ms = ranges.offset_ms as i64;
            } else {
                drift_ppm = ranges.drift_ppm as i64;
            }
        }

        Clock {
            target,
            offset_ms,
            drift_ppm,
        }
    }

    single_target!();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::active_faults::ActiveFaults;
    use crate::kinds::tests::{started, target, validation_error};
    use crate::schedule::{Fault, FaultSchedule, MessageChaos};
    use crate::topology::tests::two_sites;
    use schism_trace::HostId;

    fn clock(offset_ms: i64, drift_ppm: i64) -> Clock {
        Clock {
            target: target("n2"),
            offset_ms,
            drift_ppm,
        }
    }

    #[test]
    fn affects_only_target_clock() {
        let active = started(clock(-3, 40), None);
        assert_eq!(
            active.clock_state(HostId(2)),
            ClockSkew {
                offset_ns: -3_000_000,
                drift_ppm: 40
            }
        );
        assert_eq!(active.clock_state(HostId(1)), ClockSkew::default());
    }

    /// Without clamping, the sum of the two drifts would make the clock run backwards.
    #[test]
    fn combined_drift_is_clamped() {
        let fault = || Fault::new(0, None, clock(0, -600_000));
        let schedule = FaultSchedule {
            faults: vec![fault(), fault()],
        };
        let mut active = ActiveFaults::new(&two_sites(), &schedule, MessageChaos::NONE, 1000).unwrap();

        active.start(0, None);
        active.start(1, None);

        assert_eq!(active.clock_state(HostId(2)).drift_ppm, MIN_DRIFT_PPM);
    }

    #[test]
    fn invalid_fields_are_reported() {
        assert!(validation_error(clock(0, 0)).contains("offset and drift are both zero"));
        assert!(validation_error(clock(0, -900_001)).contains("drift is out of range"));
    }
}
