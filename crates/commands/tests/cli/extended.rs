//! End-to-end tests of history files, sweep logs, reports and invalid input.
//!
//! A plain `cargo test` leaves them out to stay short. Run them with `cargo test --test extended`.

mod check_and_export;
mod check_models;
mod html_report;
mod installed_binary;
mod line_width;
mod malicious_input;
mod maximal_integers;
mod overwrite_guard;
mod sweep;
#[allow(dead_code, reason = "two test binaries share this module")]
mod test_dir;
#[allow(dead_code, reason = "two test binaries share this module")]
mod transcript;

/// Returns the executable under test.
fn program() -> &'static std::path::Path {
    schism_commands::launcher::complete_executable()
}
