//! The output of the commands. Each result is a [`Report`], which
//! [`Terminal::print_report`](crate::Terminal::print_report) renders as text or as a JSON line.
//!
//! * [`system_comparison`]: several systems under the same faults, side by side.
//! * [`text_timeline`]: runs as a text diagram.
//! * `run_outcome`, `sweep_summary`, `replay_result`, `shrink_result`, `fault_table`, `partition_grid`: the
//!   results of the other commands.
//! * `perfetto_export`: traces for an external viewer.

mod comparison_rows;
mod fault_table;
mod leadership;
pub(crate) mod log_text;
pub(crate) mod partition_grid;
pub mod perfetto_export;
pub(crate) mod replay_result;
mod report_trait;
mod run_outcome;
pub(crate) mod shrink_result;
pub(crate) mod sweep_summary;
pub mod system_comparison;
pub mod text_timeline;

pub use report_trait::Report;
pub use run_outcome::{FailureReport, RunReport};
