//! End-to-end tests of the lessons and case studies, and of their chapters in `docs/lessons/`.

#![cfg_attr(not(unix), allow(dead_code, unused_imports, reason = "some tests need Unix"))]

mod answer_keys;
mod captured_packets;
mod case_studies;
mod chapters;
mod edited_lessons;
#[path = "../cli/exit.rs"]
mod exit;
mod lesson_command;
mod malicious_submissions;
mod parameter_ranges;
mod predictions;
mod proposed_parameter_changes;
mod runs;
mod span_kinds;
mod submissions;
#[path = "../cli/test_dir.rs"]
mod test_dir;
