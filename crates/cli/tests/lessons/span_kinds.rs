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

/// Each of the 24 files takes a round trip of 190 ms, and the first one another to connect.
#[test]
fn distance_processing_and_transfer_are_separate() {
    let lesson = find_lesson("latency-not-bandwidth").unwrap();
    let comparison = compare_variants(&*lesson.model, lesson.model.variant("far-away"), 7).unwrap();
    let files = &comparison.runs[0].results.traces.requests;

    for (kind, expected_ms) in [
        (SpanKind::Distance, 190.0 * 25.0 / 24.0),
        (SpanKind::Processing, 2.0),
        (SpanKind::Transfer, 10.0),
    ] {
        let measured_ms = mean_ms(files, kind);
        assert!((measured_ms - expected_ms).abs() < 0.1, "{kind:?}: {measured_ms}");
    }
}

/// The waterfall must tell the file whose packet is lost from those that wait for it.
#[test]
fn files_behind_a_lost_packet_queue_only_over_tcp() {
    let lesson = find_lesson("head-of-line").unwrap();
    for (variant, expected_waiting) in [("http-2", 18), ("http-3", 0)] {
        let comparison = compare_variants(&*lesson.model, lesson.model.variant(variant), 7).unwrap();
        let requests = &comparison.runs[0].results.traces.requests;
        let count_files_with = |kind| {
            let page = requests.iter().filter(|file| &*file.class == "one lost packet");
            page.filter(|file| file.spans.iter().any(|span| span.kind == kind))
                .count()
        };

        assert_eq!(count_files_with(SpanKind::Lost), 1, "{variant}");
        assert_eq!(count_files_with(SpanKind::Queueing), expected_waiting, "{variant}");
    }
}

/// Clients wait for a long time. None of that may be attributed to distance, so each span of that kind must stay within
/// a few network latencies.
#[test]
fn queueing_and_waiting_for_lost_responses_are_not_distance() {
    let model = find_lesson("tls-handshake-storm").unwrap().model;
    let comparison = compare_variants(&*model, model.variant("full"), 7).unwrap();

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
        .filter(|timeline| timeline.at >= ScenarioTime::from_secs(2));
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

    // The stall that starts the storm is at 4 s, so the first 3 s are undisturbed.
    let (before, after): (Vec<TracedRequest>, Vec<TracedRequest>) = storm
        .iter()
        .filter(|timeline| timeline.ended.is_some())
        .cloned()
        .partition(|timeline| timeline.at < ScenarioTime::from_secs(3));

    assert!(mean_ms(&before, SpanKind::Queueing) < 10.0);
    assert!(mean_ms(&after, SpanKind::Queueing) > 1000.0);
    assert!(
        before.iter().all(|timeline| timeline.served == Some(true)),
        "every request before the stall must be served"
    );
}
