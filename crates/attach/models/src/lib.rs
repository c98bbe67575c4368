#![doc = include_str!("../README.md")]

pub mod history;
pub mod models;

pub use models::check_typed_history::check;
