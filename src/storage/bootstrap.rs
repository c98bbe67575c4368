//! Tells a founding member of a cluster from a node whose disk was replaced.
//!
//! Both start with an empty disk, so only the operator can know which of the two a node is. If nodes took an empty disk
//! for a new cluster, replaced machines would found a second one (Raft dissertation, section 4.4).

use super::disk_layout;
use super::state_types::{DurableLog, EngineTypes, Incarnation, StateChange};
use schism_run::systems::row_database::Database;
use schism_scenario::BootstrapPolicy;
use schism_sim::host::Host;
use std::cell::Cell;
use std::io;
use std::rc::Rc;

/// The option with which an operator starts a founding member, like etcd's `--initial-cluster-state new`.
#[derive(Debug, Clone)]
pub struct BootstrapFlag {
    is_set: Rc<Cell<bool>>,
    policy: BootstrapPolicy,
}

impl BootstrapFlag {
    /// Creates the option for the first start of one node.
    pub fn new(policy: BootstrapPolicy) -> BootstrapFlag {
        BootstrapFlag {
            is_set: Rc::new(Cell::new(true)),
            policy,
        }
    }

    /// Returns the incarnation in `state`, which was loaded from `database`. If the disk is new, first chooses one and
    /// makes it durable: the node is a founder if the bootstrap option is set, and otherwise a replacement.
    ///
    /// # Errors
    /// Returns an error if the disk fails or is full.
    pub fn load_or_create_incarnation<E: EngineTypes>(
        &self,
        host: &Host,
        database: &Database,
        state: &mut DurableLog<E>,
    ) -> io::Result<Incarnation> {
        let incarnation = match state.incarnation {
            Some(incarnation) => incarnation,
            None if self.is_set.get() => Incarnation::Founder,
            None => Incarnation::Replacement(host.random()),
        };

        if state.incarnation.is_none() {
            disk_layout::write_changes::<E>(database, vec![StateChange::Incarnation(incarnation)])?;
            database.sync()?;
            state.incarnation = Some(incarnation);
        }

        // The operator removes the bootstrap option after a start, unless the policy is to keep it.
        self.is_set.set(self.policy == BootstrapPolicy::EveryStart);
        Ok(incarnation)
    }
}
