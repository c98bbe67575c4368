//! A compact encoding of request spans for the HTML viewer, in microseconds. Spans are contiguous, so only their
//! durations are stored.

use crate::metrics::request_spans::{RequestTimeline, SpanKind};
use crate::trace::time::ScenarioTime;
use serde::Serialize;
use std::collections::BTreeMap;

/// The requests of one run and their spans, encoded for the HTML viewer.
#[derive(Debug, Clone, PartialEq, Serialize)]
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
    pub fn from_requests(requests: &[RequestTimeline]) -> RequestSpanTable {
        let mut known: BTreeMap<(SpanKind, &str), i64> = BTreeMap::new();
        let mut span_kinds = Vec::new();
        let mut rows = Vec::new();

        for request in requests {
            let mut row = row_header(request).to_vec();
            for span in &request.spans {
                let next = span_kinds.len() as i64;
                let index = *known.entry((span.kind, &*span.label)).or_insert(next);
                if index == next {
                    span_kinds.push((span.kind, span.label.to_string()));
                }

                // Round the endpoints, not the durations, so that the spans add up to the rounded latency.
                row.extend([index, to_micros(span.until) - to_micros(span.from)]);
            }
            rows.push(row);
        }
        RequestSpanTable { span_kinds, rows }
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
    use crate::metrics::request_spans::RequestSpan;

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

        let table = RequestSpanTable::from_requests(&[
            RequestTimeline::new(nanos(1_500), Some(nanos(9_999)), true, spans),
            RequestTimeline::new(nanos(12_000), None, false, Vec::new()),
        ]);

        assert_eq!(
            table.span_kinds,
            [
                (SpanKind::Distance, "there".to_owned()),
                (SpanKind::Queueing, "queue".to_owned())
            ]
        );
        assert_eq!(table.rows, [vec![1, 9, 1, 0, 2, 1, 4, 0, 2], vec![12, -1, 0]]);

        let spans: i64 = table.rows[0][3..].chunks(2).map(|span| span[1]).sum();
        assert_eq!(spans, table.rows[0][1] - table.rows[0][0]);
    }
}
