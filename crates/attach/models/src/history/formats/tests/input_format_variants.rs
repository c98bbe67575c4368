//! Tests of the input variants seen in practice, and of histories that must not be mistaken for register histories.

use super::{
    ColumnarHistory, CompletionType, HistoryFormat, InternedValue, Line, RegisterCall, assert_rejected, detect_format,
    parse_history, parse_register_history, verdict,
};
use super::{parse, raw, register, write_jepsen, write_json, write_porcupine};
use crate::history::formats::Edn;
use schism_trace::time::ScenarioTime;

/// A write of 1 and a read that returns 7.
const EVENTS: [&str; 4] = [
    "0 :invoke :write 1",
    "0 :ok :write 1",
    "1 :invoke :read nil",
    "1 :ok :read 7",
];

fn lines(prefix: &str, separator: &str) -> String {
    EVENTS
        .map(|event| format!("{prefix}{}\n", event.replace(' ', separator)))
        .concat()
}

/// The checker detects a read of a value that was never written, in every format that Jepsen and Maelstrom print.
#[test]
fn logs_are_parsed_with_any_line_prefix() {
    // `lines(prefix, separator)` formats a write of 1 and a read that returns 7.
    let formats = [
        lines("INFO  jepsen.util - ", "\t"),
        lines("INFO [2024-01-05 10:11:12,345] jepsen worker 0 - jepsen.util ", "\t"),
        lines(
            "2024-01-05 10:11:12,345{GMT}\tINFO\t[jepsen worker 0] jepsen.util: ",
            "\t",
        ),
        lines(
            "2024-01-05T10:11:12.345Z INFO [2024-01-05 10:11:12,345] jepsen worker 0 - jepsen.util ",
            "  ",
        ),
        lines("", "\t"),
        lines("", "   "),
        lines("", "\t").replace('\n', "\r\n"),
        lines("    17\t", " "),
        format!(
            "Testing etcd\n\n{{:perf 3}}\nINFO jepsen.core - Begins\n{}",
            lines("INFO jepsen.util - ", "\t")
        ),
    ];

    for text in formats {
        assert_eq!(detect_format(text.as_bytes()), Some(HistoryFormat::Log), "{text}");
        let columns = parse(&text);
        let calls: Vec<RegisterCall> = columns.rows().map(|row| row.call).collect();
        assert_eq!(calls, [RegisterCall::Put(1), RegisterCall::Get(Some(7))], "{text}");
        assert_eq!(verdict(&columns), Some(false));
    }
}

/// The parser must not mistake the colon of `:nemesis` for the colon after the logger name.
#[test]
fn nemesis_events_are_parsed_from_logs() {
    for logger in ["jepsen.util ", "jepsen.util: ", "jepsen.util - "] {
        let nemesis = format!("INFO {logger}:nemesis\t:info\t:start\tnil\n");
        let columns = parse(&(nemesis + &lines(&format!("INFO {logger}"), "\t")));

        assert_eq!(columns.len(), 2, "{logger}");
        assert_eq!(columns.nemesis_events.len(), 1, "{logger}");
        assert_eq!(verdict(&columns), Some(false), "{logger}");
    }
}

/// A trailing `1` may be a truncated `12`.
#[test]
fn possibly_truncated_result_is_rejected() {
    let log = lines("", "\t");
    assert_rejected(log.trim_end(), Line(4), "may be truncated");

    for complete in ["nil", "[7]", "\"7\"", "7\tnil"] {
        let log = log.replace("read\t7", &format!("read\t{complete}"));
        let history = parse_history(log.trim_end().as_bytes(), None);
        assert!(history.is_ok(), "{complete}: {history:?}");
    }
}

/// Returns a log of four lines without a violation.
fn valid_log() -> String {
    lines("INFO [2024-01-05 10:11:12,345] jepsen worker 0 - jepsen.util ", "\t").replace('7', "1")
}

#[test]
fn malformed_event_in_a_log_is_rejected() {
    let log = valid_log();
    assert_rejected(
        &format!("{log}INFO jepsen.util 1\t:begin\t:read\tnil\n"),
        Line(5),
        "expected :invoke",
    );
    assert_rejected(
        &format!("{log}INFO jepsen.util 1\t:invoke\t:read\t[\n"),
        Line(5),
        "never closed",
    );
    assert_rejected(
        &format!("{log}INFO jepsen.util 1\t:invoke\n"),
        Line(5),
        "operation's name",
    );
    assert_rejected(&format!("{log}1 invoke read nil\n"), Line(5), "expected :invoke");
}

/// A valid log is followed by a read of the unwritten value 7. Skipping that line would hide the violation.
#[test]
fn possible_event_is_never_skipped() {
    let log = valid_log();
    let entry = "INFO [2024-01-05 10:11:12,345] jepsen worker 0 - jepsen.";
    let read = "{:process 1, :type :ok, :f :read, :value 7}";
    let json = r#"{"process": 1, "type": "ok", "f": "read", "value": 7}"#;
    let json_line = r#"{"client":1,"key":0,"op":"get","out":7,"start":5,"end":6,"status":"ok"}"#;
    let porcupine =
        r#"[{"ClientId":0,"Input":{"op":0,"key":"x"},"Call":0,"Output":{"value":"7","ok":true},"Return":1}]"#;

    for event in [
        read.to_owned(),
        format!("  {read}"),
        format!("\t{read}"),
        format!("({read})"),
        format!("[ {read}"),
        format!("#knossos.op.Op{read}"),
        read.replace(", ", ",\n "),
        read.replace('}', ""),
        format!("{entry}util {read}"),
        format!("{entry}core Done\n{read}"),
        format!("  {json},"),
        json.replace("process", "Process").replace("type", "Type"),
        format!(" {json_line}"),
        porcupine.to_owned(),
        format!("{entry}util 1, :ok, :read, 7"),
        "1,:ok,:read,7".to_owned(),
        "1;ok;read;7".to_owned(),
        "1 read ok 7".to_owned(),
        "[1 :ok :read 7]".to_owned(),
        "[1, \"ok\", \"read\", 7]".to_owned(),
        "alice :ok :read 7".to_owned(),
        "alice, :okay, :read, 7".to_owned(),
        format!("{entry}util alice\t:okay\t:read\t7"),
        format!("{entry}util 2 :okay :read 7"),
        "process=1 status=ok op=read value=7".to_owned(),
        "2024/01/05 10:11:12 client=1 status=ok op=read value=7".to_owned(),
        "[2024-01-05 10:11:12] 1 ok read 7".to_owned(),
        "Jan  5 10:11:12 host app[12]: 1 ok read 7".to_owned(),
        "time=2024-01-05T10:11:12Z level=INFO msg=done client=1 status=ok op=read value=7".to_owned(),
        "{'process': 1, 'type': 'ok', 'f': 'read', 'value': 7}".to_owned(),
        "('ok', 'read', 1, 7)".to_owned(),
        "Event { process: 1, kind: Ok, f: Read, value: 7 }".to_owned(),
        r#"{"message":"1\t:ok\t:read\t7","logger_name":"jepsen.util"}"#.to_owned(),
        r#"{"message":"1 :ok :read 7","logger_name":"jepsen.util"}"#.to_owned(),
        r#"{"log":{"message":"client=1 status=ok op=read value=7"}}"#.to_owned(),
        r#"node1 | {"message":"1 :ok :read 7"}"#.to_owned(),
        format!("{{:valid? true}} {read}"),
        format!("{{:valid?\n true}}\n{read}"),
        format!("# what follows\n{read}"),
    ] {
        let text = format!("{log}{event}\n");
        let error = parse_history(text.as_bytes(), None).expect_err(&text);
        assert!(
            error.line > EVENTS.len(),
            "the valid events were rejected: {text}{error}"
        );
        assert!(error.reason.contains("a different format"), "{text}{error}");
    }
}

#[test]
fn input_that_only_resembles_a_history_is_rejected() {
    // Four events of a `history.txt` are followed by other text.
    assert_rejected(&format!("{}hello\n", lines("", "\t")), Line(5), "expected an event");

    // Each event is wrapped in a JSON log record. The error suggests a command that extracts them.
    let logstash = |event: &str| format!("{{\"message\":\"{event}\",\"logger_name\":\"jepsen.util\"}}\n");
    assert_rejected(
        &EVENTS.map(|event| logstash(&event.replace(' ', "\\t"))).concat(),
        Line(1),
        "jq -r",
    );

    // The first line makes the input EDN, but a log follows.
    let log = valid_log();
    assert_rejected(
        &format!("{{:process 1, :type :invoke, :f :read, :value 7}}\n{log}"),
        Line(2),
        "expected an event map",
    );

    assert_rejected(
        "[{\"type\":\"invoke\",\"f\":\"read\",\"process\":0},",
        Line(1),
        "never closed",
    );
    assert_rejected("{\"traceEvents\": []}", Line(1), "neither events nor operations");
    assert_rejected("[[{:type :invoke}]]", Line(1), "expected an event map");
}

/// Covers the other output of Jepsen, Maelstrom and their nodes, including results that quote events.
#[test]
fn non_event_log_lines_are_skipped() {
    // The only events are a write of 1 and a read that returns 7.
    let log = lines("INFO [2024-01-05 10:11:12,345] jepsen worker 0 - jepsen.util ", "\t");
    let others = "Testing etcd
INFO [2024-01-05 10:11:12,345] jepsen test runner - jepsen.core Running test:
 {:concurrency 5, :generator [{:f :read, :value nil} #object[jepsen.core$r 0x1 \"r\"]],
  :nodes [\"n1\" \"n2\"]}
2024-01-05 10:11:12,345{GMT}\tINFO\t[n1 stderr] maelstrom.process: Received {\"type\": \"read\", \"msg_id\": 3}
WARN [2024-01-05 10:11:12,345] jepsen worker 3 - jepsen.core Process 3 crashed
java.net.SocketTimeoutException: Read timed out
\tat java.net.SocketInputStream.read(SocketInputStream.java:171)
INFO [2024-01-05 10:11:12,345] main - jepsen.core (an open bracket
2024/01/05 10:11:12 INFO read timeout on client 3
";
    let results =
        "INFO [2024-01-05 10:11:12,345] jepsen test runner - jepsen.core {:stats {:valid? true, :ok-count 28},
 :linear
 {:valid? false,
  :configs
  ({:model {:value 0},
    :last-op
    {:process 0,
     :type :ok,
     :f :write,
     :value 0}
    :pending [{:process 0, :type :invoke, :f :write, :value 0}]}),
  :final-paths ()},
 :valid? false}


{\"message\": \"Everything looks good\", \"logger_name\": \"jepsen.core\", \"level\": \"INFO\"}
Analysis invalid! (\u{ff89}\u{ca5}\u{76ca}\u{ca5}\u{ff09}\u{ff89} \u{253b}\u{2501}\u{253b}
";

    let columns = parse(&format!("{others}{log}{results}"));
    assert_eq!(columns.len(), 2);
    assert_eq!(verdict(&columns), Some(false));
}

/// A missing value is not the same as nil, because a log may end in the middle of a line.
#[test]
fn completion_without_value_is_rejected() {
    let event = |kind: &str, f: &str, rest: &str| format!("{{:process 1, :type :{kind}, :f :{f}{rest}}}\n");
    let operation =
        |f: &str, invoke_fields: &str, ok_fields: &str| event("invoke", f, invoke_fields) + &event("ok", f, ok_fields);
    let no_value = "";

    // A write needs its value only once, and a pending read needs none.
    let write = operation("write", ", :value 1", no_value);
    let pending_read = event("invoke", "read", no_value);
    assert_eq!(parse(&format!("{write}{pending_read}")).len(), 2);

    let read = operation("read", no_value, no_value);
    assert_rejected(&format!("{write}{read}"), Line(4), "has no value");
    assert_rejected(&operation("dequeue", no_value, no_value), Line(2), "has no value");

    // A field with another name is not the value.
    let misspelled_read = operation("read", no_value, ", :val 7");
    let misspelled_write = operation("write", ", :val 1", ", :val 1");
    assert_rejected(&format!("{misspelled_read}{write}"), Line(2), "has no value");
    assert_rejected(&misspelled_write, Line(1), "has no value in either");

    let json = r#"{"process":0,"type":"invoke","f":"read"} {"process":0,"type":"ok","f":"read","output":7}"#;
    assert_rejected(json, Line(1), "has no value");
}

#[test]
fn log_that_ends_before_the_result_of_a_read_is_rejected() {
    for prefix in ["", "INFO jepsen.util ", "INFO jepsen.util - "] {
        let log = lines(prefix, "\t");
        assert_rejected(log.trim_end().strip_suffix("\t7").unwrap(), Line(4), "has no value");
        assert_rejected(log.trim_end().strip_suffix('7').unwrap(), Line(4), "has no value");
    }
}

#[test]
fn porcupine_output_without_result_is_rejected() {
    let porcupine = |op: u32, output: &str| {
        let input = format!(r#"{{"op":{op},"key":"x","value":"1","expected":null}}"#);
        format!(r#"[{{"ClientId":0,"Input":{input},"Call":0,"Output":{output},"Return":1}}]"#)
    };

    for output in ["{\"Value\":\"7\"}", "null", "{}"] {
        assert_rejected(&porcupine(0, output), Line(1), "`value` is missing");
        assert_rejected(&porcupine(2, output), Line(1), "`ok` is missing");
    }

    assert!(parse_register_history(porcupine(0, "{\"unknown\":true}").as_bytes(), None).is_ok());
    assert!(parse_register_history(porcupine(1, "{}").as_bytes(), None).is_ok());
}

/// The order of the elements of a set or map is irrelevant.
#[test]
fn sets_and_maps_are_equal_in_any_order() {
    for (written, read) in [
        ("#{1 2}", "#{2 1}"),
        ("{:a 1 :b 2}", "{:b 2, :a 1}"),
        ("[{:a #{1 2}}]", "({:a #{2 1}})"),
    ] {
        let event =
            |kind: &str, f: &str, value: &str| format!("{{:process 1, :type :{kind}, :f :{f}, :value {value}}}");
        let text = event("invoke", "write", written)
            + &event("ok", "write", written)
            + &event("invoke", "read", "nil")
            + &event("ok", "read", read);
        assert_eq!(verdict(&register(&text)), Some(true), "{text}");
    }
}

/// Errors and nemesis values can be anything that Clojure prints.
#[test]
fn unreadable_clojure_objects_are_skipped() {
    let log = "jepsen.util - :nemesis\t:info\t:start\t#<Exception java.io.IOException: no [route>\n\
               jepsen.util - :nemesis\t:info\t:start\t{:a\n\
               jepsen.util - 0\t:invoke\t:write\t1\n\
               jepsen.util - 0\t:info\t:write\t1\t#<Exception refused {>\n";
    let columns = parse(log);
    assert_eq!(columns.len(), 1);
    assert_eq!(columns.nemesis_events.len(), 1);

    let event =
        "{:type :invoke, :f :write, :value 1, :process 0, :error #<Exception no [route>, :cause ##NaN, :at \\]}";
    assert_eq!(parse(event).len(), 1);
}

/// elle-cli reads JSON events, either in an array or one per line.
#[test]
fn json_events_are_parsed_as_json() {
    let events = r#"{"process":0,"type":"invoke","f":"write","value":1,"time":-1},
        {"process":0,"type":"ok","f":"write","value":1},
        {"process":"nemesis","type":"info","f":"crash","value":null},
        {"process":1,"type":"invoke","f":"read","value":null},
        {"process":1,"type":"ok","f":"read","value":"\u0031\ud83d\ude00"}"#;

    let compact_array = format!("[{events}]");
    let indented_array = format!("[\n  {events}\n]\n");
    let one_per_line = events.replace("},", "}");

    for text in [compact_array, indented_array, one_per_line] {
        assert_eq!(detect_format(text.as_bytes()), Some(HistoryFormat::Json));
        let columns = parse(&text);
        assert_eq!(columns.len(), 2);
        assert_eq!(columns.nemesis_events[0].name, "crash");
        assert_eq!(
            columns.interned.values.values().next(),
            Some(&InternedValue::Text("1\u{1f600}".to_owned()))
        );
    }
}

#[test]
fn clients_may_have_names() {
    let event = |process: &str, rest: &str| format!("{{:process {process}, {rest}}}\n");
    let mut text = event("\"alice\"", ":type :invoke, :f :write, :value 1");
    text += &event(":nemesis", ":type :info, :f :start, :value :majority");
    text += &event(":bob", ":type :invoke, :f :read, :value nil");
    text += &event("-1", ":type :invoke, :f :read");
    text += &event("\"alice\"", ":type :ok, :f :write, :value 1");
    text += &event(":nemesis", ":type :info, :f :start, :value [:cut {\"n1\" #{\"n2\"}}]");
    text += &event(":bob", ":type :ok, :f :read, :value 2");

    let columns = parse(&text);

    let clients: Vec<String> = columns
        .clients
        .iter()
        .map(|client| columns.format_client(*client))
        .collect();
    assert_eq!(clients, ["client alice", "client :bob", "client -1"]);
    // The second nemesis event only completes the first.
    assert_eq!(columns.nemesis_events.len(), 1);
    assert_eq!(columns.nemesis_events[0].to_string(), "start :majority");
    assert_eq!(
        verdict(&columns),
        Some(false),
        "bob read a value that was never written"
    );

    assert_eq!(parse(&write_json(&columns)).interned.clients, columns.interned.clients);

    // Jepsen would skip a process that is not an integer.
    let exported = write_jepsen(&columns);
    assert!(
        exported.contains(r#":process 0, :time 0, :index 0, :client "alice"}"#),
        "{exported}"
    );
    let reparsed = parse(&exported);
    assert_eq!(reparsed.clients, [0, 1, 2]);
    assert_eq!(reparsed.nemesis_events.len(), 1);
}

/// Returns the invocation and the acknowledgement of one operation, on two lines.
fn acknowledged(f: &str, argument: &str, result: &str) -> String {
    format!(
        "{{:process 0, :type :invoke, :f {f}, :value {argument}}}\n\
         {{:process 0, :type :ok, :f {f}, :value {result}}}\n"
    )
}

#[test]
fn ambiguous_history_is_not_checked_as_a_register() {
    let write = acknowledged(":write", "1", "1");

    // Each history could belong to another data type, so the error asks for `--model` and gives a hint.
    for (text, line, hint) in [
        (acknowledged(":enqueue", "1", "1"), 1, "--model queue"),
        (
            write.clone() + &acknowledged(":add", "1", "1"),
            3,
            "--model set or --model counter",
        ),
        (acknowledged(":read", "nil", "{:alice 10, :bob 10}"), 1, "Elle"),
        (write.clone() + &acknowledged(":read", "nil", "#{1 2}"), 3, "set"),
        (acknowledged(":read", "nil", "5"), 1, "counter"),
        (
            acknowledged(":write", "[7 [nil 3]]", "[7 [1 3]]"),
            1,
            "versioned-register",
        ),
        (acknowledged(":append", "\"a\"", "17"), 1, "returned 17"),
        (acknowledged(":put", "3", "3"), 1, "queue"),
        (acknowledged(":append", "3", "3"), 1, "a string"),
    ] {
        assert_rejected(&text, Line(line), "--model");
        assert_rejected(&text, Line(line), hint);
    }
}

#[test]
fn explicit_register_model_is_trusted() {
    assert_eq!(verdict(&register(&acknowledged(":read", "nil", "5"))), Some(false));
}

#[test]
fn error_for_unknown_operation_suggests_renaming_it() {
    assert_rejected(&acknowledged(":push", "3", "3"), Line(1), "rename it");
}

#[test]
fn error_for_cas_with_three_arguments_shows_the_expected_form() {
    assert_rejected(
        &acknowledged(":cas", "[\"k\" nil \"a\"]", "[\"k\" nil \"a\"]"),
        Line(1),
        "[key [old new]]",
    );
}

/// Treating such a history as a single register would merge all keys.
#[test]
fn operation_without_key_is_reported() {
    let event = |kind: &str, f: &str, value: &str| format!("{{:process 1, :type :{kind}, :f :{f}, :value {value}}}\n");
    let keyed = event("invoke", "write", "[7 1]")
        + &event("ok", "write", "[7 1]")
        + &event("invoke", "read", "[7 nil]")
        + &event("ok", "read", "[7 1]");
    assert_eq!(raw(&keyed).operations[1].result, Edn::Integer(1));

    for (f, plain) in [("read", "nil"), ("write", "5")] {
        let text = keyed.clone() + &event("invoke", f, plain) + &event("fail", f, plain);
        assert_rejected(&text, Line(5), "has no key, but the read at line 3 has one: [7 nil]");
    }

    assert_rejected(
        &keyed.replace("[7 nil]", "nil"),
        Line(1),
        "if 7 is a key, every operation needs one",
    );
}

#[test]
fn write_value_may_come_from_the_completion() {
    let event = |process: u32, kind: &str, f: &str, value: &str| {
        format!("{{:process {process}, :type :{kind}, :f :{f}, :value {value}}}\n")
    };
    let chosen = event(0, "invoke", "write", "nil") + &event(0, "ok", "write", "17");
    let read = event(2, "invoke", "read", "nil") + &event(2, "ok", "read", "17");
    assert_eq!(verdict(&register(&(chosen.clone() + &read))), Some(true));

    // The completion that would report the value is missing.
    let lost = event(1, "invoke", "write", "nil") + &event(1, "info", "write", "nil");
    assert_rejected(
        &(chosen + &lost + &read),
        Line(3),
        "this indeterminate write is unknown",
    );
    assert_eq!(register(&lost).row(0).call, RegisterCall::Delete);
}

#[test]
fn update_that_returns_false_is_rejected() {
    for (f, argument) in [("acquire", "nil"), ("cas", "[1 2]"), ("add", "1")] {
        let event = |kind: &str, value: &str| format!("{{:process 0, :type :{kind}, :f :{f}, :value {value}}}\n");
        let text = event("invoke", argument) + &event("ok", "false");
        let error = parse_history(text.as_bytes(), None).expect_err(&text);
        assert_eq!(error.line, 1, "{text}{error}");
        assert!(error.reason.contains("use :fail"), "{text}{error}");
    }
}

/// Events of any data type are preserved, with keys separated from values.
#[test]
fn raw_history_keeps_arguments_and_results() {
    let text = "{:process 3, :type :invoke, :f :dequeue, :value [:q nil], :time 5}
        {:process 4, :type :invoke, :f :enqueue, :value [:q 8], :time 6}
        {:process 3, :type :ok, :f :dequeue, :value [:q 8], :time 9}
        {:process 4, :type :info, :f :enqueue, :value [:q 8], :error :timeout}";
    let history = raw(text);
    let [dequeue, enqueue] = &history.operations[..] else {
        panic!("{history:?}")
    };

    assert_eq!(&*dequeue.f, "dequeue");
    assert_eq!(dequeue.line, 1);
    assert_eq!(dequeue.process, 3);
    assert_eq!(dequeue.key, Some(Edn::Keyword("q".to_owned())));
    assert_eq!(dequeue.argument, Edn::Nil);
    assert_eq!(dequeue.result, Edn::Integer(8));
    assert_eq!(dequeue.start, ScenarioTime::from_nanos(5));
    assert_eq!(dequeue.end, ScenarioTime::from_nanos(9));

    assert_eq!(enqueue.argument, Edn::Integer(8));
    assert_eq!(enqueue.completion, CompletionType::Info);
    assert_eq!(enqueue.end, ScenarioTime::NEVER);
}

#[test]
fn porcupine_round_trip_preserves_calls_and_verdict() {
    for seed in 0..8 {
        let config = super::GeneratorConfig {
            stale: seed % 2 == 1,
            ..super::CONFIG
        };
        let columns = super::generate_history(config, seed);
        let reparsed = parse(&write_porcupine(&columns));

        let calls = |columns: &ColumnarHistory| {
            columns
                .rows()
                .map(|row| (row.client, row.key, row.call))
                .collect::<Vec<_>>()
        };
        assert_eq!(calls(&reparsed), calls(&columns));
        assert_eq!(verdict(&reparsed), Some(seed % 2 == 0), "seed {seed}");
    }
}

/// 0.10 equals 0.1, and JSON does not distinguish 1.0 from 1.
#[test]
fn equal_numbers_are_the_same_value() {
    let events = |written: &str, result: &str| {
        format!(
            "{{\"process\":0,\"type\":\"invoke\",\"f\":\"write\",\"value\":{written}}}\n\
             {{\"process\":0,\"type\":\"ok\",\"f\":\"write\",\"value\":{written}}}\n\
             {{\"process\":0,\"type\":\"invoke\",\"f\":\"read\",\"value\":null}}\n\
             {{\"process\":0,\"type\":\"ok\",\"f\":\"read\",\"value\":{result}}}\n"
        )
    };

    for (written, result, is_same) in [
        ("0.10", "0.1", true),
        ("1.0", "1", true),
        ("2e3", "2000", true),
        ("0.1", "0.2", false),
        ("1766611234.123456789", "1766611234.123456790", false),
        ("9223372036854775808", "9223372036854775809", false),
    ] {
        assert_eq!(
            verdict(&register(&events(written, result))),
            Some(is_same),
            "{written} {result}"
        );
    }

    // EDN distinguishes 1.0 from 1.
    assert_ne!(
        raw("{:process 0, :type :invoke, :f :write, :value 1.0}").operations[0].argument,
        Edn::Integer(1)
    );
}

/// `:timed-out` is not a value in any format, and the write may have taken effect.
#[test]
fn timed_out_value_is_indeterminate() {
    let text = "{:process 0, :type :invoke, :f :write, :value [7 5]}
        {:process 0, :type :fail, :f :write, :value [7 :timed-out]}
        {:process 1, :type :invoke, :f :read, :value [7 nil]}
        {:process 1, :type :ok, :f :read, :value [7 5]}";
    assert_eq!(verdict(&register(text)), Some(true));
}

/// Two locks with different vector keys are distinct.
#[test]
fn keys_may_be_vectors() {
    let acquire = |process: u32, key: &str| {
        let event = |kind: &str| format!("{{:process {process}, :type :{kind}, :f :acquire, :value [{key} nil]}}\n");
        event("invoke") + &event("ok")
    };
    let history = raw(&(acquire(0, "[:l 1]") + &acquire(1, "[:l 2]")));
    assert_ne!(history.operations[0].key, history.operations[1].key);
}

#[test]
fn empty_string_means_absent_only_if_no_read_returns_nil() {
    let operation = |f: &str, argument: &str, result: &str| {
        let event = |kind, value| format!("{{:process 0, :type :{kind}, :f :{f}, :key 1, :value {value}}}\n");
        event("invoke", argument) + &event("ok", result)
    };
    let empty = r#""""#;
    let put = &*operation("put", empty, empty);
    let get_empty = &*operation("get", "nil", empty);
    let get_nil = &*operation("get", "nil", "nil");

    for (operations, is_valid) in [
        ([get_empty, put, get_empty], true),
        ([get_nil, put, get_empty], true),
        ([get_nil, put, get_nil], false),
    ] {
        let text = operations.concat();
        assert_eq!(verdict(&parse(&text)), Some(is_valid), "{text}");
    }
}
