//! Tests of the text that surrounds events in `jepsen.log` and `history.txt`.

use super::{Line, assert_rejected, detect_format, parse_history, parse_register_history, verdict};
use crate::history::formats::HistoryFormat;

const WRITE: &str = "0\t:invoke\t:write\t1\n0\t:ok\t:write\t1\n";

fn read(value: u32) -> String {
    format!("1\t:invoke\t:read\tnil\n1\t:ok\t:read\t{value}\n")
}

fn entry(logger: &str, message: &str) -> String {
    format!("2026-01-05 09:00:00,000{{GMT}}\tINFO\t[jepsen worker 0] {logger}: {message}\n")
}

fn logged(events: &str) -> String {
    events.lines().map(|event| entry("jepsen.util", event)).collect()
}

/// Asserts that a read after `before` passes if it returns 1, and fails otherwise.
fn assert_read_is_checked(before: &str, format: fn(&str) -> String) {
    for value in [1, 7] {
        let text = before.to_owned() + &format(&read(value));
        let columns = parse_register_history(text.as_bytes(), None).unwrap_or_else(|error| panic!("{text}{error}"));
        assert_eq!(verdict(&columns), Some(value == 1), "{text}");
    }
}

#[test]
fn messages_of_other_loggers_are_skipped() {
    for (logger, message) in [
        (
            "jepsen.core",
            "Running test:\n{:db\n #object[shop$db \"0x1\" \"db@1\"]\n :client\n {:type :raw, :f nil}}",
        ),
        ("jepsen.core", "Command line:\nlein run test\n{\"nodes\": 3}\n[]"),
        (
            "shop.client",
            "Received {:type :invoke, :process 9, :f :read, :value nil}",
        ),
        (
            "jepsen.nemesis.membership",
            "Resolved:\n[{:type :info,\n  :f :grow,\n  :process :nemesis}]",
        ),
        (
            "jepsen.core",
            "Process 3 crashed\nTimeout: 3 read fail\n\tat jepsen.util$timeout.invoke(util.clj:1)",
        ),
    ] {
        // Whether the message precedes or follows a write, a later read is still checked against that write.
        assert_read_is_checked(&(entry(logger, message) + &logged(WRITE)), logged);

        // After an event, this message would start a second test, which is an error.
        if !message.starts_with("Running test") {
            assert_read_is_checked(&(logged(WRITE) + &entry(logger, message)), logged);
        }
    }
}

#[test]
fn event_may_come_from_jepsen_print_or_follow_a_bracketed_number() {
    assert_read_is_checked(&entry("jepsen.print", "0\t:invoke\t:write\t1"), logged);
    assert_read_is_checked(&entry("jepsen.util", "[ 1350 ] 0\t:invoke\t:write\t1"), logged);
}

#[test]
fn errors_may_span_several_lines() {
    for error in [
        "indeterminate: the request was\n\n{:key 3, :type \"write\"}\n\nand no response fitted it",
        "indeterminate: assertion failed\n{:process 0, :type :invoke, :f :write, :value 1}",
        "indeterminate: jepsen.util: timeout [\n\tat jepsen.util$timeout.invoke(util.clj:1)",
    ] {
        let invoke = "0\t:invoke\t:write\t1";
        let info = format!("0\t:info\t:write\t1\t{error}");

        assert_read_is_checked(&format!("{invoke}\n{info}\n"), str::to_owned);
        assert_read_is_checked(&(entry("jepsen.util", invoke) + &entry("jepsen.util", &info)), logged);
    }
}

#[test]
fn error_text_does_not_hide_events() {
    let error = "0\t:invoke\t:write\t1\n0\t:info\t:write\t1\t:timeout\n";
    assert_rejected(&format!("{error}1\t:okay\t:read\t7\n"), Line(3), "expected :invoke");
    assert_rejected(
        &format!("{error}{{:process 1, :type :ok, :f :read, :value 7}}\n"),
        Line(3),
        "expected an event",
    );
    assert_rejected(&format!("{error}{}hello\n", read(1)), Line(5), "expected an event");
}

#[test]
fn log_of_two_tests_is_rejected() {
    let test = entry("jepsen.core", "Running test:") + &logged(WRITE);
    assert_rejected(&test.repeat(2), Line(4), "a second test");
}

#[test]
fn log_with_too_many_unclosed_brackets_is_rejected() {
    let log = logged(WRITE) + &"[\n".repeat(60) + &" ".repeat(2 << 20);
    let error = parse_history(log.as_bytes(), None).unwrap_err();
    assert!(error.reason.contains("never closed"));
}

#[test]
fn events_that_quote_a_log_are_not_a_log() {
    let edn = "{:process 0, :type :invoke, :f :read, :note \"jepsen.util: 1\"}";
    assert_eq!(detect_format(edn.as_bytes()), Some(HistoryFormat::Edn));
}
