//! The list of the stories: each with its name, its code and its file.

use super::description::Description;
use super::model::{Described, Model, read};
use schism::scenario::{Document, ScenarioError};
use std::sync::{Arc, LazyLock};
use toml::Spanned;
use toml::de::DeValue;

/// Reads and checks the parameters of a story.
type Read = fn(Document<'_>, &Spanned<DeValue<'_>>) -> Result<Arc<dyn Model>, ScenarioError>;

/// A story of the list.
#[derive(Debug)]
pub struct Listed {
    /// The name on the command line, of its file, and of its code (`model` in files).
    pub name: &'static str,
    /// The text of its file in `stories/`.
    pub text: &'static str,
    pub(super) read: Read,
}

macro_rules! stories {
    ($($name:literal: $module:ident :: $model:ident;)*) => {
        $(impl Described for super::$module::$model {
            fn description(&self) -> &'static Description {
                const TEXT: &str = include_str!(concat!("../../stories/models/", $name, ".toml"));
                static PARSED: LazyLock<Description> = LazyLock::new(|| toml::from_str(TEXT).expect($name));
                &PARSED
            }
        })*

        /// Every story, in the order in which a class would meet them.
        pub static STORIES: &[Listed] = &[$(Listed {
            name: $name,
            text: include_str!(concat!("../../stories/", $name, ".toml")),
            read: read::<super::$module::$model>,
        }),*];
    };
}

stories! {
    "split-brain": split_brain::SplitBrain;
    "consistency-or-availability": consistency_or_availability::ConsistencyOrAvailability;
    "five-data-centres": five_data_centres::FiveDataCentres;
    "latency-not-bandwidth": latency_not_bandwidth::LatencyNotBandwidth;
    "tcp-states": tcp_states::TcpStates;
    "connection-storm": connection_storm::ConnectionStorm;
    "tcp-or-udp": tcp_or_udp::TcpOrUdp;
    "head-of-line": head_of_line::HeadOfLine;
    "tls-handshake-storm": tls_handshake_storm::TlsHandshakeStorm;
    "retry-storm": retry_storm::RetryStorm;
    "pool-exhaustion": pool_exhaustion::PoolExhaustion;
    "load-balancer": load_balancer::LoadBalancer;
    "central-or-peer": central_or_peer::CentralOrPeer;
    "million-connections": million_connections::MillionConnections;
    "one-region": one_region::OneRegion;
    "dns-failover": dns_failover::DnsFailover;
    "dns-outage": dns_outage::DnsOutage;
}

/// The story of this name.
pub fn listed(name: &str) -> Option<&'static Listed> {
    STORIES.iter().find(|story| story.name == name)
}

/// The names of all stories.
pub(crate) fn names() -> Vec<&'static str> {
    STORIES.iter().map(|story| story.name).collect()
}
