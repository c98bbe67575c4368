//! The models of the lessons about network failures: their parameters, predictions and simulations.
//!
//! This crate is internal to schism, and any release may change it. Use `schism` or `schism-openraft`.
//!
//! `schism-lessons` reads the lesson files, runs these models, and reports the results. Each lesson has a module here,
//! and they share these:
//!
//! * [`model_trait`]: the trait that a model implements.
//! * [`model_description`]: its variants, assumptions and bounds, which are in `descriptions/`.
//! * [`text_template`]: the placeholders and conditions in such text.
//! * [`validation_error`]: the error for invalid parameters, lessons and answers.
//! * [`predictions`]: predictions paired with measurements.
//! * [`evidence_tables`]: the tables that an on-call engineer would see.
//! * [`network_diagram`]: the sites and nodes that a question refers to.
//! * `request_tracing`, [`traced_request`]: where each request spends its time.
//! * [`simulation_helpers`]: servers and clients in the simulator.
//! * `http`, `dns`, [`tls`], [`quic`]: protocols, built on hyper, hickory, rustls and quinn.
//! * `page_load`: page loads over HTTP/1.1, HTTP/2 and HTTP/3.
//! * `tcp_log_tables`: TCP stack logs as tables.
//! * `tcp_service`: a server and its requests over `tcp`.
//! * `components`: a reusable client, load balancer, queue and request log.
//! * `replication_helpers`: the testbed's own systems as variants.
//! * [`raft_script`]: scripted runs for the lessons in `raft`.
//! * `tcp`: TCP, including its states and timeouts, over simulated datagrams.

mod components;
mod dns;
pub mod evidence_tables;
mod http;
pub mod model_description;
pub mod model_trait;
pub mod network_diagram;
mod page_load;
pub mod parameter_bounds;
pub mod predictions;
pub mod quic;
pub mod raft_script;
mod replication_helpers;
mod request_tracing;
pub mod simulation_helpers;
mod tcp;
mod tcp_log_tables;
mod tcp_service;
pub mod text_template;
pub mod tls;
pub mod traced_request;
pub mod validation_error;

pub mod central_or_peer;
pub mod connection_storm;
pub mod consistency_or_availability;
pub mod consistent_hashing;
pub mod dns_failover;
pub mod dns_outage;
pub mod five_data_centres;
pub mod head_of_line;
pub mod latency_not_bandwidth;
pub mod load_balancer;
pub mod million_connections;
pub mod one_region;
pub mod one_request;
pub mod pool_exhaustion;
pub mod raft;
pub mod retry_storm;
pub mod split_brain;
pub mod syn_backlog;
pub mod tcp_or_udp;
pub mod tcp_states;
pub mod tls_handshake_storm;
#[cfg(test)]
mod typescript;
