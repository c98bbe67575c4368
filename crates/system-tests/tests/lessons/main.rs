//! Tests of the lessons and case studies, and of the protocols that they simulate.

mod case_studies;
mod case_study_api;
mod class_report;
mod explanations;
mod grading;
mod lesson_api;
mod lesson_files;
mod parameters;
mod quic;
#[path = "../playground/requests.rs"]
mod requests;
mod shared_value;
mod slides;
mod submissions;
mod terminal_text;
mod tls;

use schism_lessons::playground::ENGINE;
