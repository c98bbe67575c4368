//! Tests of processes that are not clients.

use super::{Line, assert_rejected, parse, verdict, write_jepsen};

/// An event: its process, type, operation and value.
type Event = (&'static str, &'static str, &'static str, &'static str);

const WRITE: [Event; 2] = [("0", "invoke", "write", "1"), ("0", "ok", "write", "1")];

fn read_by(process: &'static str, value: &'static str) -> [Event; 2] {
    [(process, "invoke", "read", "nil"), (process, "ok", "read", value)]
}

/// Formats `events` as EDN, as JSON and as a log.
fn in_every_format(events: &[Event]) -> [String; 3] {
    let mut edn = String::new();
    let mut json = String::new();
    let mut log = String::new();
    for (process, kind, f, value) in events {
        edn += &format!("{{:process {process}, :type :{kind}, :f :{f}, :value {value}}}\n");
        log += &format!("{process}\t:{kind}\t:{f}\t{value}\n");

        let process = process
            .strip_prefix(':')
            .map_or(process.to_string(), |name| format!("{name:?}"));
        let value = value.replace("nil", "null");
        json += &format!("{{\"process\":{process},\"type\":\"{kind}\",\"f\":\"{f}\",\"value\":{value}}}\n");
    }
    [edn, json, log]
}

#[test]
fn events_of_an_operator_are_not_operations() {
    let actions: [[Event; 2]; 3] = [
        [(":operator", "info", "start", "nil"); 2],
        [(":operator", "info", "remove", "3"); 2],
        [
            (":admin", "invoke", "compact", "nil"),
            (":admin", "ok", "compact", "nil"),
        ],
    ];
    for action in actions {
        for (value, is_valid) in [("1", true), ("2", false)] {
            for text in in_every_format(&[WRITE, action, read_by("1", value)].concat()) {
                let columns = parse(&text);
                assert_eq!((columns.len(), columns.nemesis_events.len()), (2, 1), "{text}");
                assert_eq!(verdict(&columns), Some(is_valid), "{text}");
            }
        }
    }
}

#[test]
fn named_client_is_not_skipped() {
    for text in in_every_format(&[WRITE, read_by(":alice", "2")].concat()) {
        assert_eq!(verdict(&parse(&text)), Some(false), "{text}");
    }

    let lacks_invocation = [&read_by(":alice", "nil")[..], &[(":alice", "info", "write", "1")]].concat();
    for text in in_every_format(&lacks_invocation) {
        assert_rejected(&text, Line(3), "did not invoke");
    }
    for (f, count) in [("write", 1), ("write", 2), ("delete", 1)] {
        let unknown_outcomes = vec![(":alice", "info", f, "2"); count];
        for text in in_every_format(&[&WRITE[..], &unknown_outcomes, &read_by("1", "2")].concat()) {
            assert_rejected(&text, Line(3), "did not invoke");
        }
    }
    for text in in_every_format(&[(":alice", "invoke", "swap", "1"), (":alice", "ok", "swap", "1")]) {
        assert_rejected(&text, Line(1), "not a known operation");
    }
}

#[test]
fn export_numbers_all_events_consecutively() {
    let action = |f| [(":nemesis", "info", f, "nil"); 2];
    let events = [WRITE, action("start"), read_by("1", "1"), action("stop")].concat();
    let [edn, ..] = in_every_format(&events);

    let exported = write_jepsen(&parse(&edn));

    assert_eq!(exported.lines().count(), events.len(), "{exported}");
    for (index, line) in exported.lines().enumerate() {
        assert!(line.ends_with(&format!(":index {index}}}")), "{exported}");
    }
}
