//! A disk fails, or one operation of it.

use super::prelude::*;
use crate::fault::check::operation;
use crate::fault::state::DiskState;

/// Each operation of a node's disk fails with an I/O error and changes nothing; or a single one does.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DiskErrors {
    /// The node or role.
    pub target: Target,
    /// Only the n-th write or sync after the fault's beginning fails, n from 1, instead of every operation. Programs seldom expect a
    /// disk that works again (Rebello et al.: Can Applications Recover from fsync Failures?, USENIX ATC 2020).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at_operation: Option<u64>,
}

impl fmt::Display for DiskErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "disk of {} failing", self.target.0)?;
        self.at_operation.map_or(Ok(()), |n| write!(f, " at operation {n} only"))
    }
}

impl Kind for DiskErrors {
    const DESCRIPTION: Description = Description {
        name: "disk_errors",
        family: Family::Disk,
        title: "bad disk",
        does: "each operation of the disk fails, or only the n-th write or sync",
        fields: &[
            Field::TARGET,
            Field::positive("at_operation", "which write or sync of the disk fails; without it, each operation")
                .optional(),
        ],
        drawn: Drawn::IfNamed,
        least_nodes: 3,
        leaves: Leaves::Unable,
    };

    const CLICKS: &'static [Click<Self>] =
        &[Click::Node("let its disk fail", |target| DiskErrors { target, at_operation: None })];

    fn check(&self, check: &Check) -> Result<(), Wrong> {
        operation(self.at_operation)?;
        check.node_or_role(&self.target)
    }

    fn effect(&self, scene: &Scene) -> Effect {
        let set = scene.one(&self.target);
        match self.at_operation {
            Some(n) => Effect::DiskError(set, n),
            None => Effect::Disk(set, DiskState { fails: true, ..DiskState::default() }),
        }
    }

    fn draw(draw: &mut Draw) -> Self {
        DiskErrors { target: draw.victim(), at_operation: None }
    }

    single_target!();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::kinds::tests::{acts_on_the_disk_of_n2, begun, mistake, target};
    use schism_trace::HostId;

    fn errors(at_operation: Option<u64>) -> DiskErrors {
        DiskErrors { target: target("n2"), at_operation }
    }

    #[test]
    fn it_is_this_disk_and_no_other() {
        acts_on_the_disk_of_n2(errors(None), DiskState { fails: true, ..DiskState::default() });
        acts_on_the_disk_of_n2(errors(Some(7)), DiskState { fails_singly: true, ..DiskState::default() });
        let active = begun(errors(Some(7)), None);
        let errors_of = |host| active.disk_errors(HostId(host)).collect::<Vec<_>>();
        assert_eq!([1, 2].map(errors_of), [vec![], vec![(0, 7)]]);
    }

    #[test]
    fn operations_count_from_one() {
        assert!(mistake(errors(Some(0))).contains("`at_operation`"));
    }
}
