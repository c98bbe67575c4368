//! The operator who tells a node whether its empty disk belongs to a new cluster.

use crate::raft::node_id::Bootstrap;
use schism_scenario::BootstrapPolicy;
use std::cell::Cell;
use std::rc::Rc;

/// The option with which an operator starts a founding member, like `--new-cluster` of the real server.
#[derive(Debug, Clone)]
pub struct BootstrapFlag {
    next_start: Rc<Cell<Bootstrap>>,
    policy: BootstrapPolicy,
}

impl BootstrapFlag {
    /// Creates the option for the first start of one node.
    pub fn new(policy: BootstrapPolicy) -> BootstrapFlag {
        BootstrapFlag {
            next_start: Rc::new(Cell::new(Bootstrap::NewCluster)),
            policy,
        }
    }

    /// Passes the option to `open`, which opens the node's storage. Once that has succeeded, the operator removes the option,
    /// unless the policy is to keep it.
    ///
    /// # Errors
    /// Returns the error of `open`.
    pub fn open_storage<T, E>(&self, open: impl FnOnce(Bootstrap) -> Result<T, E>) -> Result<T, E> {
        let storage = open(self.next_start.get())?;
        if self.policy != BootstrapPolicy::EveryStart {
            self.next_start.set(Bootstrap::ExistingCluster);
        }
        Ok(storage)
    }
}
