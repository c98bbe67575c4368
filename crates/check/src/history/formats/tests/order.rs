//! Events that a text lists in another order than that in which they happened.

use super::{read, refused, verdict};

/// A write of 1, one of 2, and a read of 1 between the two: when each event happened, and what is said of it.
const SOUND: [(u32, &str); 6] = [
    (0, r#""process":0,"type":"invoke","f":"write","value":1"#),
    (1, r#""process":0,"type":"ok","f":"write","value":1"#),
    (4, r#""process":0,"type":"invoke","f":"write","value":2"#),
    (5, r#""process":0,"type":"ok","f":"write","value":2"#),
    (2, r#""process":1,"type":"invoke","f":"read","value":null"#),
    (3, r#""process":1,"type":"ok","f":"read","value":1"#),
];

/// The logs of two clients, one after the other. `place` writes when an event happened.
fn merged(place: impl Fn(u32) -> String) -> String {
    SOUND.map(|(at, event)| format!("{{{event}{}}}\n", place(at))).concat()
}

#[test]
fn an_index_decides_the_order() {
    let indexed = merged(|at| format!(r#","index":{at}"#));
    assert_eq!(verdict(&read(indexed.as_bytes(), None).unwrap()), Some(true));
    let backwards: String = indexed.lines().rev().map(|line| format!("{line}\n")).collect();
    assert_eq!(verdict(&read(backwards.as_bytes(), None).unwrap()), Some(true));
    // Stale by the index, though not by the lines.
    let stale = indexed.replace("\"index\":2", "\"index\":6").replace("\"index\":3", "\"index\":7");
    let stale: String = [4, 5, 0, 1, 2, 3].map(|at| stale.lines().nth(at).unwrap().to_owned() + "\n").concat();
    assert_eq!(verdict(&read(stale.as_bytes(), None).unwrap()), Some(false));
    // Jepsen's times may step back where the index does not.
    let stepping = SOUND[..4].iter().map(|(at, event)| format!("{{{event},\"index\":{at},\"time\":{}}}\n", 9 - at));
    assert_eq!(read(stepping.collect::<String>().as_bytes(), None).unwrap().len(), 2);
    refused(&indexed.replace("\"index\":2", "\"index\":0"), 5, "the event of line 1 has the same `index`, 0");
    refused(&indexed.replace(",\"index\":1", ""), 2, "no `index`");
}

/// What the nemesis does needs no index.
#[test]
fn the_nemesis_stays_where_it_is() {
    let nemesis = "{\"process\":\"nemesis\",\"type\":\"info\",\"f\":\"cut\",\"value\":null}\n";
    let indexed = merged(|at| format!(r#","index":{at}"#));
    let columns = read((indexed + nemesis).as_bytes(), None).unwrap();
    assert_eq!((columns.len(), columns.marks.len(), verdict(&columns)), (3, 1, Some(true)));
}

/// Nobody knows which is right, so neither is believed.
#[test]
fn times_that_contradict_the_lines_are_refused() {
    for place in [
        |at| format!(r#","time":{}"#, 100 + 100 * at),
        |at| format!(r#","time":1704449472.{at}"#),
        |at| format!(r#","time":"2024-01-05T10:11:12.{at}Z""#),
        |at| format!(r#","timestamp":{at}"#),
    ] {
        refused(&merged(place), 5, "Sort the events by time");
        let mut lines: Vec<(u32, String)> =
            SOUND.iter().map(|(at, event)| (*at, format!("{{{event}{}}}\n", place(*at)))).collect();
        lines.sort();
        let sorted: String = lines.into_iter().map(|(_, line)| line).collect();
        assert_eq!(verdict(&read(sorted.as_bytes(), None).unwrap()), Some(true), "{sorted}");
    }
    // Two begin, in whichever order: that changes nothing.
    let both = r#"{"process":0,"type":"invoke","f":"write","value":1,"time":7}
        {"process":1,"type":"invoke","f":"write","value":2,"time":6}"#;
    assert_eq!(read(both.as_bytes(), None).unwrap().len(), 2);
}
