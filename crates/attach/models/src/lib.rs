#![doc = include_str!("../README.md")]

pub mod history;
pub mod models;
pub mod workloads;

pub use models::check_typed_history::check;
