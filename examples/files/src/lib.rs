//! This crate has no library code. The examples are in `tests/`.
