//! Histories, which are the operations that clients observed, and the files that hold them.

pub mod formats;

#[doc(inline)]
pub use schism_check_core::history::*;
