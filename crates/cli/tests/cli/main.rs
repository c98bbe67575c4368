//! End-to-end tests of the command line.

#![cfg_attr(
    not(target_os = "linux"),
    allow(dead_code, unused_imports, reason = "some tests need Linux")
)]

mod check_and_export;
mod check_models;
mod determinism_check;
mod exit;
mod exit_codes_and_json;
mod fault_sources;
mod file_mistakes;
mod fuzz;
mod html_report;
mod malicious_input;
mod maximal_integers;
mod node_programs;
mod overwrite_guard;
mod replay;
mod replay_batch;
mod shrink;
mod sweep;
mod test_dir;
mod transcript;
