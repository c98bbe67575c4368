//! Tests the spans that are derived from a capture of TCP segments.

use schism_lesson_models::traced_request::TracedRequest;
use schism_lessons::lessons::{compare_variants, find_lesson};
use schism_report::request_spans::SpanKind;

fn traced_requests(lesson: &str, variant: &str) -> Vec<TracedRequest> {
    let model = find_lesson(lesson).unwrap().model;
    let mut comparison = compare_variants(&*model, model.variant(variant), 7).unwrap();
    comparison.runs.remove(0).results.traces.requests
}

/// Describes the spans of a stage by their places, kind, label and milliseconds.
fn describe_stage(request: &TracedRequest, stage: &str) -> Vec<String> {
    let mut lines = Vec::new();
    for span in request.spans.iter().filter(|span| &*span.stage == stage) {
        let [from, to] = span.route.ends();
        let millis = (span.until - span.from).as_millis();
        lines.push(format!("{from} > {to}: {:?}, {}, {millis}", span.kind, span.label));
    }
    lines
}

#[test]
fn fast_retransmit_follows_the_duplicate_acks() {
    let requests = traced_requests("one-request", "lost-data");
    assert_eq!(
        describe_stage(&requests[0], "Response"),
        [
            "server-1 > balancer: Distance, response from server-1, 1",
            "balancer > router: Lost, first packet, 0",
            "balancer > router: Distance, later packets, 40",
            "router > browser: Distance, later packets, 2",
            "browser > router: Distance, duplicate ACKs, 2",
            "router > router: Queueing, queued, 10",
            "router > balancer: Distance, duplicate ACKs, 40",
            "balancer > router: Distance, first packet, 40",
            "router > browser: Distance, first packet, 2",
        ]
    );
}

#[test]
fn retransmissions_back_off_until_the_partition_has_healed() {
    let requests = traced_requests("tcp-states", "kernel-only");
    let request = requests.iter().find(|request| &*request.class == "short-partition");
    assert_eq!(
        describe_stage(request.unwrap(), "open"),
        [
            "client > server-partitioned: Lost, request, 0",
            "client > client: Lost, no answer, 1000",
            "client > server-partitioned: Lost, request, 0",
            "client > client: Lost, no answer, 2000",
            "client > server-partitioned: Lost, request, 0",
            "client > client: Lost, no answer, 4000",
            "client > server-partitioned: Distance, request, 20",
            "server-partitioned > client: Distance, response, 20",
        ]
    );
}

#[test]
fn frames_behind_a_lost_packet_wait_at_the_viewer_until_it_arrives() {
    let frames = traced_requests("tcp-or-udp", "tcp");
    let is_lost = |frame: &TracedRequest| frame.spans[0].kind == SpanKind::Lost;
    let lost = frames.iter().position(is_lost).unwrap();

    // Seven more frames arrive in the 160 ms that the retransmission takes.
    for frame in &frames[lost + 1..=lost + 7] {
        let held = &frame.spans[1];
        assert_eq!(held.kind, SpanKind::Queueing, "{frame:?}");
        assert_eq!(held.route.ends().map(|place| &**place), ["viewer"; 2]);
        assert_eq!(Some(held.until), frames[lost].ended);
    }
}
