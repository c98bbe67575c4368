//! Warnings and errors on stderr.

use schism_checks::history::text_escaping::escape_control_chars;
use schism_report::terminal_style::{LINE_WIDTH, wrap_text};
use schism_run::System;
use schism_scenario::RunSettings;
use std::io::{Write, stderr};

/// Prints a line to stderr, with control characters escaped. Write errors are ignored, because they cannot be reported.
pub fn warn(text: &str) {
    let _ = writeln!(stderr().lock(), "{}", escape_control_chars(text));
}

/// Prints a warning if two nodes of `settings` are too far apart for `system` to replicate between them.
pub(crate) fn warn_about_latency(settings: &RunSettings, system: System) {
    let Some(timeout) = system.instantiate(settings).cluster.properties().max_round_trip else {
        return;
    };

    let topology = settings.topology();
    let mut round_trips = Vec::new();
    for b in topology.node_ids() {
        for a in topology.node_ids().filter(|a| *a < b) {
            let round_trip = 2 * settings.one_way_latency(&topology, a, b);
            round_trips.push((round_trip.as_millis(), a, b));
        }
    }
    let slowest = round_trips.into_iter().max();
    let Some((round_trip_ms, a, b)) = slowest else {
        return;
    };

    let timeout_ms = timeout.as_millis();
    if round_trip_ms < timeout_ms {
        return;
    }

    let message = format!(
        "warning: {system} cannot replicate between {a} and {b}: a round trip takes {round_trip_ms} ms, and it \
         abandons a request after {timeout_ms} ms, a limit that it derives from its timeouts; raise \
         `heartbeat_ms` in [timing] from {} to {}, and keep the election timeouts above it",
        settings.timing.heartbeat_ms,
        2 * round_trip_ms
    );
    for line in wrap_text(&message, LINE_WIDTH, 2).lines() {
        warn(line);
    }
}
