//! The wording of availability, which the text and HTML reports share. A *period* is one of the names in
//! [`SiteAvailability::during`].

use crate::terminal_style::pluralize;
use schism_run::{CompletedRun, OperationCounts, SiteAvailability};

/// Returns the period that a summary shows: the faults, or the whole run if they overlap no request.
pub fn main_period(run: &CompletedRun) -> &'static str {
    if run.outcome.operation_counts("faults").offered > 0 {
        "faults"
    } else {
        "run"
    }
}

/// Returns the availability of each site that has clients, in scenario order.
pub fn sites<'a>(run: &'a CompletedRun, period: &'a str) -> impl Iterator<Item = &'a SiteAvailability> {
    run.outcome
        .availability
        .iter()
        .filter(move |entry| entry.during == period)
}

/// Describes a period, as in `during the partition (6 s to 18 s)`.
pub fn describe_period(run: &CompletedRun, period: &str) -> String {
    let window = match sites(run, period).next() {
        Some(window) if period != "run" => window,
        _ => return "in the whole run".into(),
    };

    let name = match (period, run.plan.faults()) {
        ("settled", _) => "after the first 3 election timeouts",
        (_, [only]) if only.kind.is_partition() => "during the partition",
        (_, [_]) => "during the fault",
        // The period includes any gaps between the faults.
        _ if run.plan.spec.schedule.all_faults_end() => "from the first fault to the last",
        _ => "from the first fault to the end",
    };
    format!(
        "{name} ({} to {})",
        format_short_seconds(window.from_ms),
        format_short_seconds(window.until_ms)
    )
}

/// Returns the sentence that defines availability. The condition on the end of the period explains why a request can
/// count in the whole run but not during the faults.
pub fn definition(run: &CompletedRun) -> String {
    let end = if main_period(run) == "run" {
        ""
    } else {
        " and before the period ends"
    };
    format!("Availability counts requests served within {}{end}.", deadline(run))
}

/// Formats the time within which a request must be served.
pub fn deadline(run: &CompletedRun) -> String {
    format_short_seconds(run.spec.settings.timing.operation_timeout_ms)
}

/// Describes a site with its share of the nodes, which shows whether the site has a majority.
pub fn describe_site(run: &CompletedRun, name: &str) -> String {
    let sites = &run.spec.settings.sites;
    let nodes = sites
        .iter()
        .find(|site| site.name == name)
        .map_or(0, |site| u64::from(site.nodes));
    let total = sites.iter().map(|site| u64::from(site.nodes)).sum();

    let share = if nodes == total {
        String::new()
    } else {
        format!("{nodes} of ")
    };
    format!("{name} ({share}{})", pluralize(total, "node"))
}

/// Formats the share of requests that were served in time. The percentage is rounded down, so 100 % means every
/// request. A line break marks where the text may wrap.
pub fn format_served(counts: OperationCounts) -> String {
    let OperationCounts {
        offered,
        served_in_time,
        ..
    } = counts;
    match (served_in_time * 100).checked_div(offered) {
        Some(percent) => format!("{percent} %\n({served_in_time} of {offered})"),
        None => "no requests".into(),
    }
}

/// Formats milliseconds as seconds without trailing zeros: `6 s`, `0.9 s`.
pub fn format_short_seconds(ms: u64) -> String {
    format!("{} s", ms as f64 / 1e3)
}
