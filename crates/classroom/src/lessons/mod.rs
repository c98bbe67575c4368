//! Lessons about failures. Each runs several variants of a system under the same load and faults, and compares the
//! measurements with an independent prediction.
//!
//! * [`registry`]: the list of lessons.
//! * [`model`]: the trait that a lesson's code implements.
//! * [`claim`]: predictions paired with measurements.
//! * [`lesson_file`], `model_description`: the TOML formats.
//! * [`lesson_text`]: the text and questions for a class.
//! * [`question`]: grading of answers.
//! * [`choice_simulation`]: choices that can be simulated.
//! * [`case`](mod@case): case studies, which are solved from evidence within a time budget.
//! * [`compare`](mod@compare): runs the variants.
//! * [`evidence`]: the tables that an on-call engineer would see.
//! * `request_tracing`: the timeline of each request.
//! * `simulation`: servers and clients in the simulator.
//! * `http`, `dns`, `tls`, `quic`: protocols, built on hyper, hickory, rustls and quinn.
//! * `pages`: page loads over HTTP/1.1, HTTP/2 and HTTP/3.
//! * `tcp_log`: TCP stack logs as tables.
//! * `components`: a reusable client, load balancer, queue and request log.
//! * `replicated_systems`: the testbed's own systems as variants.

pub mod case;
pub mod choice_simulation;
pub mod claim;
pub mod compare;
pub mod evidence;
pub mod lesson_file;
pub mod lesson_text;
pub mod model;
pub(crate) mod model_description;
pub mod question;
pub mod registry;
mod request_tracing;

mod components;
mod dns;
mod http;
mod pages;
mod quic;
mod replicated_systems;
mod simulation;
mod tcp_log;
mod tls;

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
mod retry_storm;
mod split_brain;
mod tcp_or_udp;
mod tcp_states;
mod tls_handshake_storm;

pub use compare::{VariantComparison, VariantRun, compare_sequentially, compare_variants, compare_with_progress};
pub use lesson_file::{LessonFile, builtin_lessons, find_lesson};
pub use model_description::LessonVariant;
