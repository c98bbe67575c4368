//! Checks the output of a simulation, and decides the verdict.
//!
//! * [`checks`]: runs all checks.
//! * `key_value_workload`: those of the history of a key-value store.
//! * `recovery_checks`: those of availability during the faults, and of recovery after them.
//! * `warm_up_trial`: finds violations that point to a wrong description of the system.
//! * `process_failures`: checks of panics and of nodes that cannot start.
//! * [`unsupported_calls`]: the system calls of programs for which the simulator may be to blame.
//! * `exit_causes`: the faults that explain an exit.
//! * `node_events`: the starts and disk errors of a node, and the faults that target it.
//! * `findings`: the wording of the violations that this crate detects.
//! * `data_loss`: the nodes whose disks were damaged or wiped, and whether a quorum remains.
//! * `membership_history`: the voters of which a majority is needed at each time.
//! * `connected_majorities`: the majorities that stayed connected despite faults.
//! * `second_leaders`: what two simultaneous leaders did with the clients' writes.
//! * `counts`: the events and the coverage points that occurred.
//! * [`inconclusive`]: the requirements that a run did not meet.
//! * `promised_properties`, `property_table`: the evidence for each property, and the verdict that follows.
//! * `outcome`: the results.

pub mod checks;
mod connected_majorities;
mod counts;
mod data_loss;
pub(crate) mod exit_causes;
mod findings;
pub mod inconclusive;
pub(crate) mod key_value_workload;
mod membership_history;
mod node_events;
pub(crate) mod outcome;
pub(crate) mod process_failures;
mod promised_properties;
pub(crate) mod property_table;
mod recovery_checks;
pub(crate) mod second_leaders;
pub mod unsupported_calls;
mod warm_up_trial;
