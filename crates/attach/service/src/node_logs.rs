//! Displays the output and logs of nodes, labelled with host and simulated time, when a single seed is replayed.
//!
//! This covers everything that the run's process writes to stdout and stderr, as well as `tracing` events, which a
//! thread-local subscriber writes to stderr. On the simulation thread, this subscriber takes precedence over one that
//! the service installs.

use schism_checks::format_seconds;
use schism_sim::executor::output_attribution;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt;

/// The environment variable that holds the log filter, such as `info` or `my_service=debug`.
const LOG_FILTER_VAR: &str = "RUST_LOG";
/// The default filter, which suppresses the simulator's own events.
const DEFAULT_LOG_FILTER: &str = "info,turmoil=off,openraft=warn";

/// Writes this thread's `tracing` events to stderr until the returned guard is dropped.
pub(crate) fn install_subscriber() -> tracing::subscriber::DefaultGuard {
    let requested = std::env::var(LOG_FILTER_VAR)
        .ok()
        .and_then(|filter| filter.parse::<Targets>().ok());
    let filter = requested.unwrap_or_else(|| {
        DEFAULT_LOG_FILTER
            .parse()
            .expect("the default log filter should be valid")
    });

    let fmt_layer = tracing_subscriber::fmt::layer()
        .with_writer(std::io::stderr)
        .with_ansi(false)
        .without_time();
    tracing::subscriber::set_default(tracing_subscriber::registry().with(filter).with(fmt_layer))
}

/// Prints the tagged output of a child process, prefixing each line with its host and time.
pub(crate) fn print_tagged(stdout: &str, stderr: &str) {
    for (mark, line) in output_attribution::parse_tagged_output(stdout, stderr) {
        match mark.host.as_str() {
            "" => eprintln!("{line}"),
            host => eprintln!("[{host} {}] {line}", format_seconds(mark.time)),
        }
    }
}
