//! A course in which students write the nodes of a cluster in any language, and its grader (`docs/guides/course.md`).
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! * `cli`: the `course` command.
//! * `course`: the steps, trials and grading of a course.
//! * `sandbox`: the isolation of student programs on Linux.

mod cli;
mod course;
#[cfg(target_os = "linux")]
mod sandbox;

pub use cli::CourseCommand;

/// Sets up this process if grading has started it as a helper. Returns the exit code if the helper has nothing more to do.
///
/// Call this first in `main`, because grading starts thousands of these processes.
#[cfg(target_os = "linux")]
pub fn enter_helper_process() -> Option<std::process::ExitCode> {
    let subcommand = std::env::args_os().nth(1)?;
    if subcommand == cli::grader_process::ISOLATED_NODE_SUBCOMMAND {
        return Some(sandbox::exec(std::env::args_os().skip(2)).into());
    }
    if subcommand == cli::grader_process::GRADER_SUBCOMMAND {
        sandbox::inherited_descriptors::close_inherited();
    }
    None
}
