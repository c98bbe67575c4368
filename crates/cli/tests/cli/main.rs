//! End-to-end tests of the command line.

#![cfg_attr(
    not(target_os = "linux"),
    allow(dead_code, unused_imports, reason = "some tests need Linux")
)]

mod case_study_cli;
mod check_and_export;
mod check_models;
mod determinism_check;
mod exit;
mod exit_codes_and_json;
mod fault_sources;
mod fuzz;
mod game_address;
mod help;
mod html_report;
mod installed_binary;
mod lessons;
mod line_width;
mod malicious_input;
mod malicious_submissions;
mod maximal_integers;
mod node_programs;
mod overwrite_guard;
mod proposed_parameter_changes;
mod replay;
mod replay_batch;
mod shrink;
mod sweep;
mod table;
mod test_dir;
mod transcript;
