//! Tests of page loads over HTTP/1.1, HTTP/2 and HTTP/3.

use crate::shared_value::SharedValue;
use schism_lesson_models::page_load::{Browser, HttpVersion, PageConfig, ResourceTiming, serve};
use schism_lesson_models::simulation_helpers::{SimulationBuilder, Timing};
use schism_sim::host::Host;
use schism_trace::time::ScenarioTime;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone, Default)]
struct LoadLog {
    timings: Vec<ResourceTiming>,
    /// The number of packets after the handshake that were more than half full.
    large_packets: u32,
}

/// Loads four resources from the server, and logs their timings.
async fn browse(host: Host, config: PageConfig, log: SharedValue<LoadLog>) {
    let mut browser = Browser::open(&host, "server", config).await.unwrap();
    // Do not count the packets of the handshake.
    log.with(|log| log.large_packets = 0);

    let paths = (0..4).map(|number| format!("/{number}")).collect();
    let loaded = browser.load(paths).await.unwrap();
    log.with(|log| log.timings = loaded);
    std::future::pending().await
}

/// Loads four resources. Returns their timings, and the number of packets that the server sent more than half full.
fn load(protocol: HttpVersion, packets_per_resource: u32) -> LoadLog {
    let log = SharedValue::new(LoadLog::default());
    let server_log = log.clone();
    let browser_log = log.clone();

    const MAX_PACKET_BYTES: u16 = 1200;
    let count_large_packet = move |length| {
        if length > usize::from(MAX_PACKET_BYTES / 2) {
            server_log.with(|log| log.large_packets += 1);
        }
    };
    let config = PageConfig {
        protocol,
        max_packet_bytes: MAX_PACKET_BYTES,
        packets_per_resource,
        on_packet_sent: Arc::new(count_large_packet),
    };

    let server_config = config.clone();
    let timing = Timing {
        tick: Duration::from_millis(1),
        duration: Duration::from_secs(5),
        latency: Duration::from_millis(10),
    };
    let seed = 5;
    let sim = SimulationBuilder::new(seed, timing)
        .with_host("server", move |host| {
            serve(host, server_config.clone(), |_| std::future::ready(()))
        })
        .with_host("browser", move |host| browse(host, config.clone(), browser_log.clone()));

    sim.run().unwrap();
    log.take()
}

#[test]
fn resource_fills_configured_packets_on_every_protocol() {
    for protocol in [HttpVersion::Http1(2), HttpVersion::Http2, HttpVersion::Http3] {
        for packets in 2..=4 {
            let LoadLog { timings, large_packets } = load(protocol, packets);
            assert_eq!(timings.len(), 4, "{protocol:?}");
            assert_eq!(large_packets, 4 * packets, "{protocol:?}");

            let requested: BTreeSet<ScenarioTime> = timings.iter().map(|timing| timing.requested).collect();
            let rounds = if protocol == HttpVersion::Http1(2) { 2 } else { 1 };
            assert_eq!(requested.len(), rounds, "{protocol:?}: {timings:?}");
        }
    }
}
