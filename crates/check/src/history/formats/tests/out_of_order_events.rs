//! Tests of events that are listed out of order.

use super::{assert_rejected, parse, verdict};

/// Writes of 1 and 2 with a read of 1 between them. Each event is given as its actual position and its JSON fields.
const EVENTS: [(u32, &str); 6] = [
    (0, r#""process":0,"type":"invoke","f":"write","value":1"#),
    (1, r#""process":0,"type":"ok","f":"write","value":1"#),
    (4, r#""process":0,"type":"invoke","f":"write","value":2"#),
    (5, r#""process":0,"type":"ok","f":"write","value":2"#),
    (2, r#""process":1,"type":"invoke","f":"read","value":null"#),
    (3, r#""process":1,"type":"ok","f":"read","value":1"#),
];

/// Concatenates the logs of two clients. `position` formats the field that gives an event's position.
fn merged(position: impl Fn(u32) -> String) -> String {
    EVENTS
        .map(|(at, event)| format!("{{{event}{}}}\n", position(at)))
        .concat()
}

#[test]
fn index_determines_order() {
    let indexed = merged(|at| format!(r#","index":{at}"#));
    assert_eq!(verdict(&parse(&indexed)), Some(true));

    let backwards: String = indexed.lines().rev().map(|line| format!("{line}\n")).collect();
    assert_eq!(verdict(&parse(&backwards)), Some(true));

    // The read is stale in index order but not in line order.
    let stale = indexed
        .replace("\"index\":2", "\"index\":6")
        .replace("\"index\":3", "\"index\":7");
    let stale: String = [4, 5, 0, 1, 2, 3]
        .map(|at| stale.lines().nth(at).unwrap().to_owned() + "\n")
        .concat();
    assert_eq!(verdict(&parse(&stale)), Some(false));

    // Jepsen's timestamps may decrease while the index increases.
    let stepping = EVENTS[..4]
        .iter()
        .map(|(at, event)| format!("{{{event},\"index\":{at},\"time\":{}}}\n", 9 - at));
    assert_eq!(parse(&stepping.collect::<String>()).len(), 2);

    assert_rejected(
        &indexed.replace("\"index\":2", "\"index\":0"),
        5,
        "the event on line 1 has the same `index`, 0",
    );
    assert_rejected(&indexed.replace(",\"index\":1", ""), 2, "no `index`");
}

#[test]
fn nemesis_events_need_no_index() {
    let nemesis = "{\"process\":\"nemesis\",\"type\":\"info\",\"f\":\"cut\",\"value\":null}\n";
    let indexed = merged(|at| format!(r#","index":{at}"#));
    let columns = parse(&(indexed + nemesis));

    assert_eq!(columns.len(), 3);
    assert_eq!(columns.nemesis_events.len(), 1);
    assert_eq!(verdict(&columns), Some(true));
}

/// The order is ambiguous, so neither source is trusted.
#[test]
fn timestamps_that_contradict_line_order_are_rejected() {
    for position in [
        |at| format!(r#","time":{}"#, 100 + 100 * at),
        |at| format!(r#","time":1704449472.{at}"#),
        |at| format!(r#","time":"2024-01-05T10:11:12.{at}Z""#),
        |at| format!(r#","timestamp":{at}"#),
    ] {
        assert_rejected(&merged(position), 5, "sort the events by time");

        let mut lines: Vec<(u32, String)> = EVENTS
            .iter()
            .map(|(at, event)| (*at, format!("{{{event}{}}}\n", position(*at))))
            .collect();
        lines.sort();
        let sorted: String = lines.into_iter().map(|(_, line)| line).collect();
        assert_eq!(verdict(&parse(&sorted)), Some(true), "{sorted}");
    }

    // The relative order of two invocations does not matter.
    let both = r#"{"process":0,"type":"invoke","f":"write","value":1,"time":7}
        {"process":1,"type":"invoke","f":"write","value":2,"time":6}"#;
    assert_eq!(parse(both).len(), 2);
}
