//! Lessons about failures. Each runs several variants of a system under the same load and faults, and compares the
//! measurements with an independent prediction.
//!
//! * [`lesson_registry`]: the list of lessons.
//! * [`model_trait`]: the trait that a lesson's code implements.
//! * [`validation_error`]: the error for invalid parameters, lessons and answers.
//! * [`predictions`]: predictions paired with measurements.
//! * [`lesson_file`], `model_description`: the TOML formats.
//! * [`lesson_text`]: the text and questions for a class.
//! * [`text_template`], [`lesson_values`]: the placeholders and conditions in that text, and their values.
//! * [`slide_text`], [`lesson_slides`]: the slides in a lesson file, and their presentation on the lesson's runs.
//! * `explanations`: the text that is shown after the runs.
//! * [`question`]: grading of answers.
//! * [`choice_simulation`]: choices that can be simulated.
//! * [`case_study`]: case studies, which are solved from evidence within a time budget.
//! * [`variant_comparison`]: runs the variants.
//! * [`evidence_tables`]: the tables that an on-call engineer would see.
//! * [`network_diagram`]: the sites and nodes that a question refers to.
//! * `request_tracing`: the timeline of each request.
//! * [`simulation_helpers`]: servers and clients in the simulator.
//! * `http`, `dns`, [`tls`], [`quic`]: protocols, built on hyper, hickory, rustls and quinn.
//! * [`page_load`]: page loads over HTTP/1.1, HTTP/2 and HTTP/3.
//! * `tcp_log_tables`: TCP stack logs as tables.
//! * `components`: a reusable client, load balancer, queue and request log.
//! * `replication_helpers`: the testbed's own systems as variants.
//! * [`raft_script`]: scripted runs for the lessons in `raft`.

pub mod case_study;
pub mod choice_simulation;
pub mod evidence_tables;
mod explanations;
pub mod lesson_file;
pub mod lesson_registry;
pub mod lesson_slides;
pub mod lesson_text;
pub mod lesson_values;
pub(crate) mod model_description;
pub mod model_trait;
pub mod network_diagram;
pub mod predictions;
pub mod question;
pub mod raft_script;
mod request_tracing;
pub mod slide_text;
pub mod text_template;
pub mod validation_error;
pub mod variant_comparison;

mod components;
mod dns;
mod http;
pub mod page_load;
pub mod quic;
mod replication_helpers;
pub mod simulation_helpers;
mod tcp_log_tables;
pub mod tls;

mod central_or_peer;
mod connection_storm;
mod consistency_or_availability;
mod dns_failover;
mod dns_outage;
mod five_data_centres;
mod head_of_line;
mod latency_not_bandwidth;
mod load_balancer;
mod million_connections;
mod one_region;
mod pool_exhaustion;
mod raft;
mod retry_storm;
mod split_brain;
mod tcp_or_udp;
mod tcp_states;
mod tls_handshake_storm;

pub use lesson_file::{LessonFile, builtin_lessons, find_lesson};
pub use model_description::LessonVariant;
pub use variant_comparison::{
    VariantComparison, VariantRun, compare_sequentially, compare_variants, compare_with_progress,
};
