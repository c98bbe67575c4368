//! Reports that only the command prints.
//!
//! * [`comparison`]: several systems under the same faults, side by side. [`timeline`]: one run as a diagram.
//! * [`perfetto`], [`shiviz`]: a trace for external viewers.

pub mod comparison;
pub mod perfetto;
pub mod shiviz;
pub mod timeline;
