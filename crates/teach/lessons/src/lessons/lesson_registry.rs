//! The registry of built-in lessons, which maps each name to its model and its file.

use schism_lesson_models::model_trait::{LessonModel, parse_model};
use schism_scenario::{ScenarioError, TomlDocument};
use std::sync::Arc;
use toml::Spanned;
use toml::de::DeValue;

/// An entry of the lesson registry.
#[derive(Debug)]
pub struct BuiltinLesson {
    /// The name used on the command line, as the file stem, and as the value of `model` in lesson files.
    pub name: &'static str,
    /// The contents of the lesson's file in `lessons/`.
    pub text: &'static str,
}

macro_rules! lessons {
    ($($name:literal: $module:ident :: $model:ident;)*) => {
        /// All built-in lessons, in teaching order.
        pub static LESSONS: &[BuiltinLesson] = &[$(BuiltinLesson {
            name: $name,
            text: include_str!(concat!("../../lessons/", $name, ".toml")),
        }),*];

        impl BuiltinLesson {
            /// Parses the parameters of this lesson's model.
            // This is not a field, because rustc compiles all code to which a static refers, even if nothing uses the
            // static. The executable of the unit tests would then contain every lesson.
            pub(super) fn parse_model(
                &self,
                document: TomlDocument<'_>,
                parameters: &Spanned<DeValue<'_>>,
            ) -> Result<Arc<dyn LessonModel>, ScenarioError> {
                match self.name {
                    $($name => parse_model::<schism_lesson_models::$module::$model>(document, parameters),)*
                    name => unreachable!("`{name}` is not in `LESSONS`"),
                }
            }
        }
    };
}

lessons! {
    "split-brain": split_brain::SplitBrain;
    "consistency-or-availability": consistency_or_availability::ConsistencyOrAvailability;
    "five-data-centres": five_data_centres::FiveDataCentres;
    "raft-intro": raft::RaftIntro;
    "raft-election": raft::RaftElection;
    "raft-replication": raft::RaftReplication;
    "raft-log-repair": raft::RaftLogRepair;
    "raft-figure-8": raft::RaftFigure8;
    "one-request": one_request::OneRequest;
    "latency-not-bandwidth": latency_not_bandwidth::LatencyNotBandwidth;
    "tcp-states": tcp_states::TcpStates;
    "syn-backlog": syn_backlog::SynBacklog;
    "connection-storm": connection_storm::ConnectionStorm;
    "tcp-or-udp": tcp_or_udp::TcpOrUdp;
    "head-of-line": head_of_line::HeadOfLine;
    "tls-handshake-storm": tls_handshake_storm::TlsHandshakeStorm;
    "retry-storm": retry_storm::RetryStorm;
    "pool-exhaustion": pool_exhaustion::PoolExhaustion;
    "load-balancer": load_balancer::LoadBalancer;
    "consistent-hashing": consistent_hashing::ConsistentHashing;
    "central-or-peer": central_or_peer::CentralOrPeer;
    "million-connections": million_connections::MillionConnections;
    "one-region": one_region::OneRegion;
    "dns-failover": dns_failover::DnsFailover;
    "dns-outage": dns_outage::DnsOutage;
}

/// Returns the built-in lesson with the given name.
pub fn find_builtin_lesson(name: &str) -> Option<&'static BuiltinLesson> {
    LESSONS.iter().find(|lesson| lesson.name == name)
}

/// Returns the names of all built-in lessons.
pub(crate) fn lesson_names() -> Vec<&'static str> {
    LESSONS.iter().map(|lesson| lesson.name).collect()
}
