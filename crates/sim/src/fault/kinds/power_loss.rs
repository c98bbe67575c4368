//! The power goes, and writes that were not synced are lost.

use super::prelude::*;
use crate::fault::check::operation;

/// So many operations from a seek on are drawn from: rows, a header, and the syncs of both.
const NEAR: u64 = 4;

/// The node loses power. Its process dies, writes that were not synced are lost, and it starts again from its disk when
/// the fault ends.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PowerLoss {
    /// The node or role.
    pub target: Target,
    /// Whether some of the unsynced writes reached the disk, whole or in part, in any order.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub torn: bool,
    /// Strikes at the n-th write or sync of the node's disk after the fault's beginning, n from 1, instead of at once.
    /// If there are fewer operations, it never strikes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_operation: Option<u64>,
    /// Counts these operations from the disk's next seek on: the first write of a process, or one that does not go on where the last
    /// one ended. A journal that is begun anew, and the header that says so, are written there.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub from_seek: bool,
}

impl fmt::Display for PowerLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "power loss of {}{}", self.target.0, if self.torn { ", torn writes" } else { "" })?;
        self.at_operation.map_or(Ok(()), |n| write!(f, ", at disk operation {n}"))?;
        f.write_str(if self.from_seek { " from a seek on" } else { "" })
    }
}

impl Kind for PowerLoss {
    const DESCRIPTION: Description = Description {
        name: "power_loss",
        family: Family::Disk,
        title: "power",
        does: "the process dies, and what was not synced is gone or torn; at once, or at the n-th write or sync",
        fields: &[
            Field::TARGET,
            Field::new("torn", Holds::Flag, "whether unsynced writes may have reached the disk in part").optional(),
            Field::positive("at_operation", "at which write or sync of the disk; without it, at once").optional(),
            Field::new(
                "from_seek",
                Holds::Flag,
                "whether these count from the next write that does not go on where the last one ended",
            )
            .optional(),
        ],
        drawn: Drawn::IfNamed,
        least_nodes: 3,
        leaves: Leaves::Stopped,
    };

    const CLICKS: &'static [Click<Self>] = &[Click::Node("take its power", |target| PowerLoss {
        target,
        torn: false,
        at_operation: None,
        from_seek: false,
    })];

    fn check(&self, check: &Check) -> Result<(), Wrong> {
        operation(self.at_operation)?;
        if self.from_seek && self.at_operation.is_none() {
            let help = "give `at_operation`, too: which operation from there on";
            return Err(("from_seek", "no operation is counted".into(), help.into()));
        }
        check.node_or_role(&self.target)
    }

    fn effect(&self, scene: &Scene) -> Effect {
        let PowerLoss { torn, at_operation, from_seek, .. } = *self;
        Effect::Power { set: scene.one(&self.target), torn, at_operation, from_seek }
    }

    fn draw(draw: &mut Draw) -> Self {
        let at_operation = if draw.one_in(2) { Some(draw.between(1, 60)) } else { None };
        let (target, torn) = (draw.victim(), draw.one_in(2));
        // What a torn write ruins is mostly where a disk gets something new, which is rare: three of four strike there. No other number
        // is drawn for that, which would change the rest of the schedule.
        let near_seek = at_operation.filter(|n| torn && n % 4 != 0).map(|n| 1 + n / 4 % NEAR);
        PowerLoss { target, torn, at_operation: near_seek.or(at_operation), from_seek: near_seek.is_some() }
    }

    single_target!();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::kinds::tests::{begun, mistake, target};
    use crate::fault::state::{DiskState, ProcessState};
    use schism_disk::faults::PowerAt;
    use schism_trace::HostId;

    fn power_loss(torn: bool, at_operation: Option<u64>) -> PowerLoss {
        PowerLoss { target: target("n2"), torn, at_operation, from_seek: false }
    }

    #[test]
    fn at_once_or_when_the_disk_comes_to_it() {
        let off = begun(power_loss(true, None), None);
        assert_eq!(off.process(HostId(2)), ProcessState::Off);
        assert_eq!(off.disk(HostId(2)), DiskState { torn: true, ..DiskState::default() });
        let mut waits = begun(power_loss(false, Some(3)), None);
        assert_eq!(waits.process(HostId(2)), ProcessState::Running);
        assert_eq!(
            waits.disk(HostId(2)),
            DiskState { power_at: Some(PowerAt { whose: 0, nth: 3, from_seek: false }), ..DiskState::default() }
        );
        waits.strike(0);
        assert_eq!(waits.process(HostId(2)), ProcessState::Off);
        assert_eq!(waits.disk(HostId(2)), DiskState::default());
    }

    #[test]
    fn operations_count_from_one() {
        assert!(mistake(power_loss(false, Some(0))).contains("`at_operation`"));
        assert!(mistake(PowerLoss { from_seek: true, ..power_loss(false, None) }).contains("`from_seek`"));
    }
}
