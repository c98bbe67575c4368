//! The processes and tasks of hosts.
//!
//! * [`host_task`] and `task_reordering`: pausable tasks and their seeded scheduling order.
//! * [`process_table`]: the paused, halted and panicked processes. [`process_signals`]: what they learn of this.
//! * [`panic_capture`] and `livelock_detection`: detection of panics and of processes that never let time advance.
//! * [`output_attribution`]: tags a program's output with host and time.

pub mod host_task;
pub(crate) mod livelock_detection;
pub mod output_attribution;
pub mod panic_capture;
pub mod process_signals;
pub mod process_table;
pub(crate) mod task_reordering;
