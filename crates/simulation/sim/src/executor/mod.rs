//! The processes and tasks of hosts.
//!
//! * [`host_task`] and `task_reordering`: pausable tasks and their seeded scheduling order.
//! * `task_owner`: the host to which a task belongs.
//! * [`process_table`] and [`pause_gate`]: the paused, halted and panicked processes.
//! * [`panic_capture`]: detection of panics.
//! * [`output_attribution`]: tags a program's output with host and time.

pub mod host_task;
pub mod output_attribution;
pub mod panic_capture;
pub mod pause_gate;
pub mod process_table;
pub(crate) mod task_owner;
pub(crate) mod task_reordering;
