//! View models of lessons and case studies, shared by the terminal, the playground and the static pages.
//!
//! * [`lesson_view`]: a lesson before and after an answer.
//! * [`case_study_view`]: a case study in progress.
//! * [`terminal_text`]: claims, tables and choices as 80-column text.
//! * [`student_submission`]: the file that a student submits.
//! * [`class_report`]: a class's submissions as a standalone HTML page.

pub mod case_study_view;
pub mod class_report;
pub mod lesson_view;
pub mod student_submission;
pub mod terminal_text;
