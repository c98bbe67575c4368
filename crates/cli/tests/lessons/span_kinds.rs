//! Tests that the span kinds agree with what the lessons measure independently.

use crate::runs::run_lesson;
use schism_lesson_models::traced_request::TracedRequest;
use schism_lessons::lessons::{VariantRun, compare_variants, find_lesson};
use schism_report::request_spans::SpanKind;
use schism_trace::time::ScenarioTime;
use std::time::Duration;

/// Returns the mean time per request in spans of `kind`.
fn mean_ms(timelines: &[TracedRequest], kind: SpanKind) -> f64 {
    let matching = timelines
        .iter()
        .flat_map(|timeline| &timeline.spans)
        .filter(|span| span.kind == kind);
    let sum: Duration = matching.map(|span| span.until - span.from).sum();
    sum.div_duration_f64(Duration::from_millis(1)) / timelines.len() as f64
}

fn measured(run: &VariantRun, claim: &str) -> f64 {
    run.results
        .measured
        .iter()
        .find(|measurement| measurement.claim == claim)
        .map(|measurement| measurement.value)
        .unwrap()
}

#[test]
fn distance_and_queueing_match_the_delays_per_page() {
    for run in run_lesson(&find_lesson("latency-not-bandwidth").unwrap(), 7).runs {
        let timelines = &run.results.traces.requests;
        let distance = mean_ms(timelines, SpanKind::Distance);
        let queue = mean_ms(timelines, SpanKind::Queueing);
        let expected_distance = measured(&run, "propagation delay per page");
        let expected_queue = measured(&run, "queueing delay per page");

        // The lesson counts all remaining time as propagation delay. Each of the 30 responses is rounded to a tick, and
        // those rounding errors are included.
        assert!(
            (0.0..=31.0).contains(&(expected_distance - distance)),
            "{distance} and {expected_distance}"
        );
        assert!((queue - expected_queue).abs() < 0.1, "{queue} and {expected_queue}");
    }
}

/// Each file of the first page spends one second being processed and 40 ms in flight in each direction.
#[test]
fn processing_is_separate_from_distance() {
    let head_of_line = find_lesson("head-of-line").unwrap();
    for run in run_lesson(&head_of_line, 7).runs {
        let page = &run.results.traces.requests[..50];
        let processing = mean_ms(page, SpanKind::Processing);
        let distance = mean_ms(page, SpanKind::Distance);

        assert!(
            (1000.0..1010.0).contains(&processing),
            "{}: {processing}",
            run.setup.variant
        );
        assert!((80.0..100.0).contains(&distance), "{}: {distance}", run.setup.variant);
    }
}

/// Phones wait for a long time. None of that may be attributed to distance, so each span of that kind must stay within
/// a few network latencies.
#[test]
fn queueing_and_waiting_for_lost_responses_are_not_distance() {
    let changes = "phones = 100000\naccepted_per_s = 1000.0".parse().unwrap();
    let lesson = find_lesson("million-connections").unwrap();
    let model = lesson.model.with_parameters(&changes).unwrap();
    let comparison = compare_variants(&*model, model.variant("one-address"), 7).unwrap();

    let requests = &comparison.runs[0].results.traces.requests;
    let spans = requests.iter().flat_map(|request| &request.spans);
    let distances = spans.filter(|span| span.kind == SpanKind::Distance);
    let longest = distances.max_by_key(|span| span.until - span.from).unwrap();
    assert!(longest.until - longest.from <= Duration::from_millis(80), "{longest:?}");
}

#[test]
fn request_that_timed_out_is_not_served() {
    let one_region = find_lesson("one-region").unwrap();
    let comparison = compare_variants(&*one_region.model, one_region.model.variant("ipv6-first"), 7).unwrap();
    let timelines = comparison.runs[0]
        .results
        .traces
        .requests
        .iter()
        .filter(|timeline| timeline.at > ScenarioTime::from_secs(5));
    let (served, unserved): (Vec<&TracedRequest>, Vec<&TracedRequest>) =
        timelines.partition(|timeline| timeline.served == Some(true));

    let percent_unserved = 100.0 * unserved.len() as f64 / (served.len() + unserved.len()) as f64;
    let expected = measured(&comparison.runs[0], "failure rate, all users");
    assert!(
        (percent_unserved - expected).abs() < 0.5,
        "{percent_unserved} and {expected}"
    );
}

#[test]
fn requests_queue_only_during_the_retry_storm() {
    let seed = 7;
    let comparison = run_lesson(&find_lesson("retry-storm").unwrap(), seed);
    let storm = &comparison
        .runs
        .iter()
        .find(|run| run.setup.variant == "immediate")
        .unwrap()
        .results
        .traces
        .requests;

    // The stall that starts the storm is at 12 s, so the first 10 s are undisturbed.
    let (before, after): (Vec<TracedRequest>, Vec<TracedRequest>) = storm
        .iter()
        .filter(|timeline| timeline.ended.is_some())
        .cloned()
        .partition(|timeline| timeline.at < ScenarioTime::from_secs(10));

    assert!(mean_ms(&before, SpanKind::Queueing) < 10.0);
    assert!(mean_ms(&after, SpanKind::Queueing) > 1000.0);
    assert!(
        before.iter().all(|timeline| timeline.served == Some(true)),
        "every request before the stall must be served"
    );
}
