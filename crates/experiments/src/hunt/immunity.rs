//! Faults that cannot act on a system, as it says itself or as its runs have shown: those of disks where nodes have none, say, or on
//! a leader where no node leads. They are wasted, so a search leaves them out.

use schism::fault::generate::Nemesis;
use schism::fault::kind::Family;
use schism::fault::kinds::FaultKind;
use schism::fault::model::Fault;
use schism::fault::topology::{TargetRole, Topology};
use schism::run::vacuity::{Reason, ReasonKind, ineffective};
use schism::scenario::Scenario;
use schism::systems::Capabilities;
use schism::trace::{HostId, Role, Trace, What};

/// What cannot act on a system.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Immunity {
    is_diskless: bool,
    has_fixed_members: bool,
    /// Whether a fault on a role found nobody who had it, and whether some node ever led.
    is_leaderless: bool,
    is_led: bool,
}

impl From<Capabilities> for Immunity {
    fn from(Capabilities { disks, members, leader }: Capabilities) -> Immunity {
        Immunity { is_diskless: !disks, has_fixed_members: !members, is_leaderless: !leader, is_led: false }
    }
}

impl Immunity {
    /// What one run showed.
    pub(crate) fn shown(reasons: &[Reason], trace: &Trace) -> Immunity {
        let cannot = |family| {
            let kinds = reasons
                .iter()
                .filter(|reason| reason.what == ReasonKind::Power)
                .filter_map(|reason| reason.kind.as_deref());
            let is_of =
                |kind: &str| FaultKind::DESCRIPTIONS.iter().any(|sort| sort.name == kind && sort.family == family);
            kinds.into_iter().any(is_of)
        };
        Immunity {
            is_diskless: cannot(Family::Disk),
            has_fixed_members: cannot(Family::Members),
            is_leaderless: reasons.iter().any(|reason| reason.what == ReasonKind::Role),
            is_led: trace.events.iter().any(|event| matches!(event.what, What::Role { role: Role::Primary, .. })),
        }
    }

    /// What the system has, as far as is known.
    pub(crate) fn found(self) -> Capabilities {
        Capabilities {
            disks: !self.is_diskless,
            members: !self.has_fixed_members,
            leader: !self.is_leaderless || self.is_led,
        }
    }

    /// Adds what another run showed. Returns whether other kinds are left out now.
    pub(crate) fn learn(&mut self, shown: Immunity) -> bool {
        let known = *self;
        self.is_diskless |= shown.is_diskless;
        self.has_fixed_members |= shown.has_fixed_members;
        self.is_leaderless |= shown.is_leaderless;
        self.is_led |= shown.is_led;
        (known.is_diskless, known.has_fixed_members) != (self.is_diskless, self.has_fixed_members)
    }

    /// Takes the kinds that cannot act from those that a nemesis chooses from, unless no kind would be left. If all can act, the nemesis
    /// stays as it is: what it may choose depends on the cluster, which a swarm draws.
    pub(crate) fn restrict(self, nemesis: &mut Nemesis, topology: &Topology) {
        let wanted = nemesis.wanted(topology);
        let left = FaultKind::DESCRIPTIONS
            .iter()
            .filter(|sort| wanted.contains(&sort.name) && ineffective::allows(self.found(), sort.family));
        let left: Vec<String> = left.map(|sort| sort.name.to_owned()).collect();
        if !left.is_empty() && left.len() < wanted.len() {
            nemesis.kinds = left;
        }
    }

    /// Takes faults that cannot act from a schedule. Where no node leads, those on a role are on a node instead.
    pub(crate) fn spare(self, scenario: &mut Scenario) {
        let topology = scenario.topology();
        if let Some(explicit) = &mut scenario.explicit {
            explicit.schedule.retain(|fault| ineffective::allows(self.found(), fault.kind.description().family));
            let is_leaderless = !self.found().leader;
            explicit.schedule.iter_mut().filter(|_| is_leaderless).for_each(|fault| on_a_node(fault, &topology));
        }
    }
}

/// Puts a fault on a role on a node instead, which its beginning chooses.
fn on_a_node(fault: &mut Fault, topology: &Topology) {
    let nodes = topology.nodes as u64;
    let name = |next| topology.name(HostId(1 + ((fault.at_ms + next) % nodes) as u16));
    // A cut of a node from itself cuts nothing; one from all nodes leaves it itself.
    let is_named = |name: &&str| fault.kind.role_targets().iter().any(|target| target.0 == **name);
    let node = (0..nodes).map(name).find(|name| !is_named(name)).unwrap_or_else(|| name(0));
    for role in [TargetRole::Leader, TargetRole::Follower] {
        fault.kind = fault.kind.with_role(role, node);
    }
}
