//! Tests of the text that the commands print for runs.

mod comparison;
mod comparison_table;
mod outcome;
mod timeline;
