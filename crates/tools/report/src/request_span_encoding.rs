//! A compact encoding of request spans for the HTML viewer, in microseconds. Spans are contiguous, so only their
//! durations are stored.

use crate::request_spans::{RequestTimeline, SpanKind};
use indexmap::IndexSet;
use schism_trace::time::ScenarioTime;
use serde::Serialize;
use std::borrow::Borrow;

/// The requests of one run and their spans, encoded for the HTML viewer.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[cfg_attr(test, derive(ts_rs::TS))]
pub struct RequestSpanTable {
    /// The distinct span categories and labels.
    span_kinds: Vec<(SpanKind, String)>,
    /// One row per request, with these columns:
    ///
    /// 1. The start time.
    /// 2. The end time, or -1 if there is none.
    /// 3. Whether the request was served: 1 for yes, 0 for no, or -1 if unknown.
    /// 4. Two further columns for each span: its index in `span_kinds`, and its duration.
    rows: Vec<Vec<i64>>,
}

impl RequestSpanTable {
    /// Encodes `requests`, which should be in chronological order.
    pub fn from_requests(requests: impl IntoIterator<Item = impl Borrow<RequestTimeline>>) -> RequestSpanTable {
        let mut span_kinds = IndexSet::new();
        let mut rows = Vec::new();

        for request in requests {
            let request = request.borrow();
            let mut row = row_header(request).to_vec();
            for span in &request.spans {
                let (kind_index, _) = span_kinds.insert_full((span.kind, span.label.clone()));

                // Round the endpoints, not the durations, so that the spans add up to the rounded latency.
                let duration_us = to_micros(span.until) - to_micros(span.from);
                row.extend([kind_index as i64, duration_us]);
            }
            rows.push(row);
        }

        let span_kinds = span_kinds.into_iter().map(|(kind, label)| (kind, label.to_string()));
        RequestSpanTable {
            span_kinds: span_kinds.collect(),
            rows,
        }
    }
}

fn to_micros(time: ScenarioTime) -> i64 {
    time.as_micros() as i64
}

fn row_header(request: &RequestTimeline) -> [i64; 3] {
    [
        to_micros(request.at),
        request.ended.map_or(-1, to_micros),
        request.served.map_or(-1, i64::from),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::request_spans::RequestSpan;

    #[test]
    fn rounded_spans_add_up_to_the_rounded_latency() {
        let nanos = ScenarioTime::from_nanos;
        let span = |kind, label: &str, from, until| RequestSpan {
            kind,
            label: label.into(),
            from,
            until,
        };
        let spans = vec![
            span(SpanKind::Distance, "there", nanos(1_500), nanos(3_900)),
            span(SpanKind::Queueing, "queue", nanos(3_900), nanos(7_100)),
            span(SpanKind::Distance, "there", nanos(7_100), nanos(9_999)),
        ];

        let served = RequestTimeline::new(nanos(1_500), Some(nanos(9_999)), true, spans);
        let unfinished = RequestTimeline::new(nanos(12_000), None, false, Vec::new());

        let table = RequestSpanTable::from_requests([served, unfinished]);

        assert_eq!(
            table.span_kinds,
            [
                (SpanKind::Distance, "there".to_owned()),
                (SpanKind::Queueing, "queue".to_owned())
            ]
        );

        // A row has the start and end in microseconds (-1 for none), 1 if the request was served, and then the spans.
        let served_header = [1, 9, 1];
        let unfinished_header = [12, -1, 0];
        // Each span is an index in `span_kinds` and a duration.
        let encoded_spans = [[0, 2], [1, 4], [0, 2]];
        let served_row = [served_header.to_vec(), encoded_spans.concat()].concat();
        assert_eq!(table.rows, [served_row, unfinished_header.to_vec()]);

        let [start_us, end_us, _] = served_header;
        let total_us: i64 = encoded_spans.iter().map(|[_, duration_us]| duration_us).sum();
        assert_eq!(total_us, end_us - start_us);
    }
}
