//! This crate has no library code. The service is in `tests/chaos.rs`.
