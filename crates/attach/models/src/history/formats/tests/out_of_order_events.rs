//! Tests of events that are listed out of order.

use super::{Line, assert_rejected, parse, verdict};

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

fn indexed_events() -> String {
    merged(|index| format!(r#","index":{index}"#))
}

#[test]
fn index_determines_order() {
    // Lines 1 to 4 are two writes, with the indices 0, 1, 4 and 5. Lines 5 and 6 are a read of the first value, with
    // the indices 2 and 3.
    let indexed = indexed_events();
    assert_eq!(verdict(&parse(&indexed)), Some(true));

    let backwards: String = indexed.lines().rev().map(|line| format!("{line}\n")).collect();
    assert_eq!(verdict(&parse(&backwards)), Some(true));

    // The read is stale if its indices follow both writes, even though its lines are moved to the front.
    let stale = indexed
        .replace("\"index\":2", "\"index\":6")
        .replace("\"index\":3", "\"index\":7");
    let lines: Vec<&str> = stale.split_inclusive('\n').collect();
    let (writes, read) = lines.split_at(4);
    let read_first = read.concat() + &writes.concat();
    assert_eq!(verdict(&parse(&read_first)), Some(false));
}

#[test]
fn timestamps_may_decrease_while_the_index_increases() {
    let stepping = EVENTS[..4]
        .iter()
        .map(|(at, event)| format!("{{{event},\"index\":{at},\"time\":{}}}\n", 9 - at));
    assert_eq!(parse(&stepping.collect::<String>()).len(), 2);
}

#[test]
fn shuffled_events_need_distinct_indices() {
    let indexed = indexed_events();
    assert_rejected(
        &indexed.replace("\"index\":2", "\"index\":0"),
        Line(5),
        "the event on line 1 has the same `index`, 0",
    );
    assert_rejected(&indexed.replace(",\"index\":1", ""), Line(2), "no `index`");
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
    // Each function formats a timestamp that grows with an event's rank in time.
    for time_field in [
        |rank| format!(r#","time":{}"#, 100 + 100 * rank),
        |rank| format!(r#","time":1704449472.{rank}"#),
        |rank| format!(r#","time":"2024-01-05T10:11:12.{rank}Z""#),
        |rank| format!(r#","timestamp":{rank}"#),
    ] {
        // The log of a second client starts on line 5, with an event that is older than the lines before it.
        assert_rejected(&merged(time_field), Line(5), "sort the events by time");

        let mut events = EVENTS;
        events.sort_by_key(|(rank, _)| *rank);
        let sorted = events
            .map(|(rank, event)| format!("{{{event}{}}}\n", time_field(rank)))
            .concat();
        assert_eq!(verdict(&parse(&sorted)), Some(true), "{sorted}");
    }
}

#[test]
fn relative_order_of_two_invocations_does_not_matter() {
    let both = r#"{"process":0,"type":"invoke","f":"write","value":1,"time":7}
        {"process":1,"type":"invoke","f":"write","value":2,"time":6}"#;
    assert_eq!(parse(both).len(), 2);
}
