//! Tests of the course, its grader and its sandbox. They need Python and Node.js.

mod course;
#[cfg(unix)]
mod course_feedback;
mod election_timers;
#[path = "../cli/exit.rs"]
mod exit;
#[cfg(unix)]
mod grader_failures;
mod message_names;
mod mutants;
#[cfg(target_os = "linux")]
mod sandbox;
