//! Tests that the data of an HTML report contains the whole run.

use crate::fixtures::{self, SPLIT_BRAIN};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use flate2::read::ZlibDecoder;
use schism_checks::history::Operation;
use schism_report::event_templates::event_template;
use schism_report::html::viewer_data::encode_runs;
use schism_trace::kv::Response;
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind};
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::Read;

fn decode(text: &str) -> Value {
    let mut uncompressed = String::new();
    ZlibDecoder::new(&STANDARD.decode(text).unwrap()[..])
        .read_to_string(&mut uncompressed)
        .unwrap();
    serde_json::from_str(&uncompressed).unwrap()
}

fn delta_decode(column: &Value) -> Vec<Option<i64>> {
    let mut last = 0;
    let mut values = Vec::new();

    for delta in column.as_array().unwrap() {
        match delta.as_i64() {
            Some(delta) => {
                last += delta;
                values.push(Some(last));
            }
            None => values.push(None),
        }
    }
    values
}

#[test]
fn all_trace_events_are_embedded() {
    let runs = &SPLIT_BRAIN.runs;
    let data = decode(&encode_runs(runs, Some(&SPLIT_BRAIN)));

    for (run, system) in runs.iter().zip(data["systems"].as_array().unwrap()) {
        let embedded = &system["events"];
        assert_times_are_embedded(embedded, &run.trace.events);
        assert_hosts_and_kinds_are_embedded(embedded, &run.trace.events);
        assert_acknowledged_keys_are_embedded(embedded, &run.trace.events);
    }
}

fn assert_times_are_embedded(embedded: &Value, events: &[Event]) {
    let unit = embedded["unit_ns"].as_i64().unwrap();
    let times: Vec<_> = delta_decode(&embedded["t"])
        .into_iter()
        .map(|t| ScenarioTime::from_nanos((t.unwrap() * unit) as u64))
        .collect();
    assert_eq!(times, events.iter().map(|event| event.time).collect::<Vec<_>>());
}

/// Also asserts that the table of each kind has one row for each of its events.
fn assert_hosts_and_kinds_are_embedded(embedded: &Value, events: &[Event]) {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for (index, event) in events.iter().enumerate() {
        assert_eq!(embedded["host"][index], event.host.0);

        let kind_index = embedded["kind"][index].as_u64().unwrap() as usize;
        let kind = &embedded["kinds"][kind_index];
        assert_eq!(kind["template"], event_template(&event.kind));

        let embedded_name = kind["name"].as_str().unwrap();
        assert_eq!(embedded_name, event.kind.name());
        *counts.entry(embedded_name).or_default() += 1;
    }

    for (kind, rows) in counts {
        assert_eq!(embedded["tables"][kind]["rows"], rows, "{kind}");
    }
}

fn assert_acknowledged_keys_are_embedded(embedded: &Value, events: &[Event]) {
    let keys = delta_decode(&embedded["tables"]["acknowledge"]["columns"]["key"]["numbers"]);
    let recorded = events.iter().filter_map(|event| match event.kind {
        EventKind::Acknowledge { key, .. } => Some(Some(i64::from(key.0))),
        _ => None,
    });
    assert_eq!(keys, recorded.collect::<Vec<_>>());
}

#[test]
fn unfinished_operation_has_no_end_time() {
    let mut runs = [fixtures::passing_run()];
    runs[0].history.operations[1].end = ScenarioTime::NEVER;
    let data = decode(&encode_runs(&runs, None));
    let ends = delta_decode(&data["systems"][0]["operations"]["columns"]["end_ns"]["numbers"]);

    assert_eq!(ends[0], Some(runs[0].history.operations[0].end.as_nanos() as i64));
    assert_eq!(ends[1], None);
}

#[test]
fn all_history_operations_are_embedded() {
    let runs = &SPLIT_BRAIN.runs;
    let data = decode(&encode_runs(runs, Some(&SPLIT_BRAIN)));

    for (run, system) in runs.iter().zip(data["systems"].as_array().unwrap()) {
        let columns = &system["operations"]["columns"];
        let history = &run.history.operations;
        let recorded = |field: fn(&Operation) -> Option<i64>| history.iter().map(field).collect::<Vec<_>>();
        let embedded = |name: &str| delta_decode(&columns[name]["numbers"]);

        assert_eq!(embedded("id"), recorded(|operation| Some(i64::from(operation.id))));
        assert_eq!(
            embedded("end_ns"),
            recorded(|operation| Some(operation.end.as_nanos() as i64))
        );

        let found = recorded(|operation| match operation.outcome()? {
            Response::Value(found) | Response::Mismatch { found } => found.map(|found| found as i64),
            _ => None,
        });
        assert_eq!(embedded("found"), found);
        assert_eq!(
            embedded("by"),
            recorded(|operation| operation.acknowledger().map(|by| i64::from(by.node.0)))
        );

        let outcome = serde_json::to_value(&run.outcome).unwrap();
        for (field, value) in system["outcome"].as_object().unwrap() {
            assert_eq!(*value, outcome[field], "{field}");
        }
        assert_eq!(system["outcome"]["digest"], outcome["digest"]);
    }
}

#[test]
fn spans_of_each_operation_add_up_to_its_latency() {
    let runs = &SPLIT_BRAIN.runs;
    let data = decode(&encode_runs(runs, Some(&SPLIT_BRAIN)));

    for (run, system) in runs.iter().zip(data["systems"].as_array().unwrap()) {
        let rows = system["spans"]["rows"].as_array().unwrap();
        assert_eq!(rows.len(), run.history.operations.len());

        for (row, operation) in rows.iter().zip(&run.history.operations) {
            let row: Vec<u64> = row
                .as_array()
                .unwrap()
                .iter()
                .map(|field| field.as_i64().unwrap() as u64)
                .collect();
            let [start_us, end_us, _is_served, spans @ ..] = row.as_slice() else {
                panic!("{row:?} is too short");
            };
            assert_eq!(*start_us, operation.planned.as_micros());
            assert_eq!(*end_us, operation.end.as_micros());

            // Each span is a kind, followed by a duration.
            let total_us: u64 = spans.chunks(2).map(|span| span[1]).sum();
            assert_eq!(total_us, end_us - start_us, "{operation:?}");
        }
    }
}

#[test]
fn comparison_and_faults_are_embedded() {
    let data = decode(&encode_runs(&SPLIT_BRAIN.runs, Some(&SPLIT_BRAIN)));

    assert_eq!(
        data["comparison"]["safety"]["operation"],
        SPLIT_BRAIN.first_safety_difference.as_ref().unwrap().operation
    );
    assert_eq!(data["faults"][0]["is_partition"], true);
    // 3 hosts in west times 4 in east, in both directions.
    assert_eq!(data["faults"][0]["links"].as_array().unwrap().len(), 24);
}
