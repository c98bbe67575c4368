//! Lessons about failures. Each runs several variants of a system under the same load and faults, and compares the
//! measurements with an independent prediction.
//!
//! * [`lesson_registry`]: the list of lessons.
//! * [`lesson_file`]: the TOML format.
//! * [`slider`]: the parameters that a reader is invited to change.
//! * [`lesson_text`]: the text and questions for a class.
//! * [`lesson_values`]: the values of the placeholders in that text.
//! * [`slide_text`], [`lesson_slides`]: the slides in a lesson file, and their presentation on the lesson's runs.
//! * [`network_layout`], [`network_run`], [`network_slides`]: the picture of a lesson that is not about a cluster.
//! * `explanations`: the text that is shown after the runs.
//! * [`question`]: grading of answers.
//! * [`choice_simulation`]: choices that can be simulated.
//! * [`case_study`]: case studies, which are solved from evidence within a time budget.
//! * [`variant_comparison`]: runs the variants.

pub mod case_study;
pub mod choice_simulation;
mod explanations;
pub mod lesson_file;
pub mod lesson_registry;
pub mod lesson_slides;
pub mod lesson_text;
pub mod lesson_values;
pub mod network_layout;
pub mod network_run;
pub mod network_slides;
pub mod question;
pub mod slide_text;
pub mod slider;
pub mod variant_comparison;

pub use lesson_file::{LessonFile, builtin_lessons, find_lesson};
pub use variant_comparison::{
    VariantComparison, VariantRun, compare_sequentially, compare_variants, compare_with_progress,
};
