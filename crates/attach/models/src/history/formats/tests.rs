//! Tests of parsing, writing, error reporting and robustness for every format.

use super::*;
use proptest::prelude::*;
use schism_checks::history::columnar::{CompletionType, OperationRow, RegisterCall};
use schism_checks::linearizability::history_generator::{GeneratorConfig, OperationMix, generate_history};
use schism_checks::linearizability::{CheckOptions, check_columns};
use schism_trace::time::ScenarioTime;

mod contradictory_completions;
mod free_text_in_logs;
mod input_format_variants;
mod non_client_processes;
mod out_of_order_events;
mod state_errors;
mod unknown_outcomes;

const CONFIG: GeneratorConfig = GeneratorConfig {
    operations: 300,
    clients: 6,
    keys: 4,
    unknown_ppm: 100_000,
    mix: OperationMix::Deletes,
    values: None,
    stale: false,
};

fn verdict(columns: &ColumnarHistory) -> Option<bool> {
    check_columns(columns, CheckOptions::default()).is_linearizable()
}

/// Parses a register history in any format.
#[track_caller]
fn parse(text: &str) -> ColumnarHistory {
    parse_register_history(text.as_bytes(), None).unwrap()
}

fn raw(text: &str) -> super::RawHistory {
    let Ok(HistoryFileContents::Events(history)) = parse_history(text.as_bytes(), None) else {
        panic!("expected events: {text}")
    };
    history
}

/// Parses events and forces their interpretation as register operations.
fn register(text: &str) -> ColumnarHistory {
    raw(text).into_register(true).unwrap()
}

/// The number of a line of the input, starting at 1.
#[derive(Clone, Copy)]
struct Line(usize);

fn assert_rejected(text: &str, Line(line): Line, reason: &str) {
    let error = parse_register_history(text.as_bytes(), None).expect_err(text);
    assert_eq!(error.line, line, "{text:?} was rejected with: {error}");
    assert!(error.reason.contains(reason), "{text:?} was rejected with: {error}");
}

#[test]
fn json_lines_round_trip() {
    for (seed, mix) in (0..).zip([OperationMix::ReadWrite, OperationMix::Cas, OperationMix::Deletes]) {
        let columns = generate_history(GeneratorConfig { mix, ..CONFIG }, seed);
        let text = write_json(&columns);
        assert_eq!(detect_format(text.as_bytes()), Some(HistoryFormat::Json));
        assert!(parse(&text) == columns, "seed {seed}");
    }
}

#[test]
fn json_lines_allow_strings_unknown_fields_and_any_field_order() {
    let text = r#"
        {"status":"ok","key":"x y","op":"put","val":"seventeen","start":5,"end":9,"note":{"deep":[1,"}"]},"client":3}
        {"key":"x y","op":"get","out":"seventeen","start":10,"end":12,"status":"ok","client":4}
        {"key":"x y","op":"append","val":"!","start":13,"end":14,"status":"ok","client":4}
        {"key":"x y","op":"get","out":"seventeen!","start":15,"end":16,"status":"ok","client":4}
    "#;

    let columns = parse(text);
    assert_eq!(columns.format_key(columns.keys[0]), "x y");
    assert_eq!(verdict(&columns), Some(true));
}

/// A string stays distinct from a non-string value with the same spelling, such as `"5"` and `5`, in every format.
#[test]
fn values_of_different_types_stay_distinct_in_every_format() {
    let literals = [
        "5",
        "\"5\"",
        ":5",
        "5.0",
        "-5",
        "\"-5\"",
        "true",
        "\"true\"",
        "18446744073709551615",
        "five",
        "\"fi\\\"ve\"",
        "[5]",
        "#{5}",
        "\"\"",
    ];
    let events = literals.iter().map(|value| {
        format!(
            "{{:type :invoke, :f :write, :value {value}, :process 0}} \
             {{:type :ok, :f :write, :value {value}, :process 0}}"
        )
    });
    let columns = register(&events.collect::<Vec<_>>().join("\n"));

    let distinct = |columns: &ColumnarHistory| {
        let texts = columns.written.iter().map(|value| columns.format_value(*value));
        texts.collect::<std::collections::BTreeSet<_>>().len()
    };
    assert_eq!(distinct(&columns), literals.len());

    let json = parse_register_history(write_json(&columns).as_bytes(), Some(HistoryFormat::Json)).unwrap();
    assert_eq!(distinct(&json), literals.len(), "{}", write_json(&columns));

    let edn = register(&write_jepsen(&columns));
    assert_eq!(distinct(&edn), literals.len(), "{}", write_jepsen(&columns));
}

#[test]
fn json_lines_distinguish_a_number_from_its_string() {
    let text = |value: &str| format!(r#"{{"key":{value},"op":"put","val":{value},"start":5,"end":9,"status":"ok"}}"#);
    let two = parse(&format!("{}\n{}", text("5"), text("\"5\"")));

    assert_ne!(two.keys[0], two.keys[1]);
    assert_ne!(two.written[0], two.written[1]);
    assert_eq!(two.format_key(two.keys[0]), "k5");
    assert_eq!(two.format_key(two.keys[1]), "\"5\"");

    assert_rejected(
        r#"{"key":1,"op":"append","val":5,"start":5,"end":9,"status":"ok"}"#,
        Line(1),
        "an appended value must be a string",
    );
}

#[test]
fn malformed_json_lines_are_rejected_with_line_and_reason() {
    let good = r#"{"id":0,"client":2,"key":12,"op":"put","val":1,"start":0,"end":9,"status":"ok"}"#;
    // The input is the good line, a blank line, and a copy with the next ID in which `from` is replaced with `to`.
    let copy = good.replace("\"id\":0", "\"id\":1");
    let with = |from: &str, to: &str| format!("{good}\n\n{}\n", copy.replace(from, to));
    parse(&format!("{good}\n\n{copy}\n"));

    assert_rejected(&with("\"id\":1", "\"id\":0"), Line(3), "the id 0 is used twice");
    assert_rejected(&with("\"val\":1,", ""), Line(3), "`val` is missing");
    assert_rejected(
        &with("\"val\":1,", "\"val\":1,\"ok\":\"false\","),
        Line(3),
        "`ok` must be true or false",
    );
    assert_rejected(&with("\"key\":12,", ""), Line(3), "`key` is missing");
    assert_rejected(&with("\"end\":9", "\"end\":null"), Line(3), "needs an `end`");
    assert_rejected(
        &with("\"start\":0,\"end\":9", "\"start\":10,\"end\":9"),
        Line(3),
        "`end` 9 is before `start` 10",
    );
    assert_rejected(&with("\"put\"", "\"shove\""), Line(3), "`op` is \"shove\"");
    assert_rejected(&with("\"ok\"", "\"fine\""), Line(3), "`status` is \"fine\"");

    assert_rejected(
        &with("\"start\":0", "\"start\":-1"),
        Line(3),
        "expected a non-negative integer",
    );
    assert_rejected(&with("\"start\":0", "\"start\":0.5"), Line(3), "an integer");
    assert_rejected(&with("\"end\":9", "\"end\":99999999999999999999"), Line(3), "2^64");
    assert_rejected(&with("\"end\":9", "\"end\":9999999999999999999"), Line(3), "146 years");

    assert_rejected(&with("}", ""), Line(3), "EOF while parsing an object");
    assert_rejected(&with("}", "} x"), Line(3), "column 81: trailing characters");
    assert_rejected(
        &with("\"val\":1", "\"val\":1,\"val\":2"),
        Line(3),
        "duplicate field `val`",
    );

    // For an array, or an object that spans lines, the error suggests a conversion.
    assert_rejected(&format!("[{good}]"), Line(1), "jq -c '.[]'");
    assert_rejected(&good.replace("{", "{\n"), Line(1), "jq -c .");

    assert_rejected("", Line(1), "empty");
    assert_rejected("hello", Line(1), "unrecognized format");
}

#[test]
fn jepsen_events_without_keys() {
    let plain = "
        {:type :invoke, :f :write, :value 1, :process 0, :time 10, :index 0}
        {:type :info, :f :start-partition, :value nil, :process :nemesis, :time 11}
        {:type :ok, :f :write, :value 1, :process 0, :time 20, :index 1}
        {:type :invoke, :f :cas, :value [1 2], :process 1, :time 30}
        {:type :ok, :f :cas, :value [1 2], :process 1, :time 40}
        {:type :invoke, :f :cas, :value [1 3], :process 2, :time 41}
        {:type :fail, :f :cas, :value [1 3], :process 2, :time 42}
        {:type :invoke, :f :write, :value 9, :process 3, :time 43}
        {:type :info, :f :write, :value 9, :process 3, :time 44, :error :timeout}
        {:type :invoke, :f :read, :value nil, :process 0, :time 50}
        {:type :ok, :f :read, :value 2, :process 0, :time 60}";
    let columns = parse(plain);

    let calls: Vec<(RegisterCall, CompletionType)> = columns.rows().map(|row| (row.call, row.completion)).collect();
    let cas_from_1 = |new| RegisterCall::Cas { expected: Some(1), new };
    let expected = [
        (RegisterCall::Put(1), CompletionType::Ok),
        (cas_from_1(2), CompletionType::Ok),
        (cas_from_1(3), CompletionType::Fail),
        (RegisterCall::Put(9), CompletionType::Info),
        (RegisterCall::Get(Some(2)), CompletionType::Ok),
    ];
    assert_eq!(calls, expected);
    assert_eq!(columns.starts[1], ScenarioTime::from_nanos(30));
    assert_eq!(columns.ends[1], ScenarioTime::from_nanos(40));
    assert_eq!(verdict(&columns), Some(true));
}

#[test]
fn jepsen_events_with_independent_keys() {
    let keyed = "[{:type :invoke, :f :write, :value [3 1], :process 0}
        {:type :ok, :f :write, :value [3 1], :process 0}
        {:type :invoke, :f :cas, :value #jepsen.independent/tuple [4 [1 2]], :process 0}
        {:type :fail, :f :cas, :value [4 [1 2]], :process 0}
        {:type :invoke, :f :read, :value [3 nil], :process 0}
        {:type :ok, :f :read, :value [3 nil], :process 0}]";
    let columns = parse(keyed);

    assert_eq!(columns.keys, [3, 4, 3]);
    // Key 3 was written, and then read as absent.
    assert_eq!(verdict(&columns), Some(false));
}

#[test]
fn malformed_events_are_rejected_with_line_and_reason() {
    let invoke = "{:type :invoke, :f :read, :value nil, :process 0}";
    assert_rejected(&format!("{invoke}\n{invoke}"), Line(2), "at line 1 is still pending");
    assert_rejected("{:type :ok, :f :read, :value 1, :process 0}", Line(1), "did not invoke");
    assert_rejected("{:type :invoke, :f :read, :value nil}", Line(1), ":process is missing");
    assert_rejected("{:type :begin, :f :read, :process 0}", Line(1), ":type must be");
    assert_rejected("\n{:type :invoke, :f :scan, :value 1, :process 0}", Line(2), ":f :scan");
    assert_rejected(
        &format!("{invoke}\n{{:type :ok, :f :cas, :value 1, :process 0}}"),
        Line(2),
        "but invoked :read at line 1",
    );

    assert_rejected(&format!("{invoke}\n{{:type"), Line(2), "end of input in the middle");
    assert_rejected("[17]", Line(1), "unrecognized format");
    assert_rejected(&format!("[{invoke}] 3"), Line(1), "unexpected input after");

    // Errors in single-line input are located by event number.
    assert_rejected(
        &format!("[{invoke} {invoke}]"),
        Line(1),
        "event 2: process 0 invokes an operation while its operation at event 1 is still pending",
    );

    assert_rejected(&format!("{{:type {}", "[".repeat(1_000)), Line(1), "nested too deeply");
    assert_rejected("INFO jepsen.util - 1\t:ok\t:read\t3\n", Line(1), "did not invoke");
    assert_rejected("INFO jepsen.util - 1\t:invoke\t:scan\t3", Line(1), ":scan");
}

#[test]
fn etcd_logs_report_mismatches_and_timeouts() {
    let log = "\
INFO  jepsen.core - Run complete, writing
INFO  jepsen.util - 0\t:invoke\t:write\t1
INFO  jepsen.util - :nemesis\t:info\t:start\tnil
INFO  jepsen.util - 0\t:ok\t:write\t1
INFO  jepsen.util - 1\t:invoke\t:cas\t[4 1]
INFO  jepsen.util - 1\t:fail\t:cas\t[4 1]
INFO  jepsen.util - 2\t:invoke\t:cas\t[1 3]
INFO  jepsen.util - 2\t:info\t:cas\t:timed-out
INFO  jepsen.util - 3\t:invoke\t:read\tnil
INFO  jepsen.util - 3\t:fail\t:read\t:timed-out
INFO  jepsen.util - 4\t:invoke\t:read\tnil
INFO  jepsen.util - 4\t:ok\t:read\t3
";
    assert_eq!(detect_format(log.as_bytes()), Some(HistoryFormat::Log));

    let columns = parse(log);
    let failed_cas = columns.row(1);
    let timed_out_cas = columns.row(2);
    let timed_out_read = columns.row(3);
    assert_eq!(failed_cas.completion, CompletionType::Fail);
    assert_eq!(timed_out_cas.completion, CompletionType::Info);
    assert_eq!(timed_out_read.completion, CompletionType::Info);
    assert_eq!(verdict(&columns), Some(true));

    // A cas can fail for several reasons, so a failure reveals nothing about the value.
    let matching_cas_fails = log.replace("[4 1]", "[1 4]");
    assert_eq!(verdict(&parse(&matching_cas_fails)), Some(true));

    // Keywords other than `:timed-out` are values, and `:c` was never written.
    let last_read_returns_keyword = log.replace("\t3\n", "\t:c\n");
    assert_eq!(verdict(&parse(&last_read_returns_keyword)), Some(false));
}

#[test]
fn porcupine_text_supports_appends() {
    let text = r#"
{:process 0, :type :invoke, :f :get, :key "0", :value nil}
{:process 0, :type :ok, :f :get, :key "0", :value ""}
{:process 1, :type :invoke, :f :append, :key "0", :value "x 1 0 y"}
{:process 2, :type :invoke, :f :append, :key "0", :value "x 2 0 y"}
{:process 1, :type :ok, :f :append, :key "0", :value "x 1 0 y"}
{:process 2, :type :ok, :f :append, :key "0", :value "x 2 0 y"}
{:process 0, :type :invoke, :f :get, :key "0", :value nil}
{:process 0, :type :ok, :f :get, :key "0", :value "x 2 0 yx 1 0 y"}
{:process 0, :type :invoke, :f :put, :key "1", :value "7"}
{:process 0, :type :ok, :f :put, :key "1", :value "7"}
"#;
    let columns = parse(text);
    assert_eq!(verdict(&columns), Some(true));

    let lost_append = text.replace("x 2 0 yx 1 0 y", "x 2 0 y");
    assert_eq!(verdict(&parse(&lost_append)), Some(false));
}

#[test]
fn jepsen_round_trip_preserves_verdict() {
    for seed in 0..8 {
        let columns = generate_history(
            GeneratorConfig {
                stale: seed % 2 == 1,
                ..CONFIG
            },
            seed,
        );
        let text = write_jepsen(&columns);
        assert_eq!(detect_format(text.as_bytes()), Some(HistoryFormat::Edn));

        let reparsed = parse(&text);
        assert_eq!(reparsed.len(), columns.len());
        assert_eq!(verdict(&reparsed), verdict(&columns), "seed {seed}");
        assert_eq!(verdict(&columns), Some(seed % 2 == 0), "seed {seed}");
    }
}

#[test]
fn porcupine_operations_are_json() {
    let seed = 1;
    let mut columns = generate_history(CONFIG, seed);
    let generated_count = columns.len();
    assert_eq!(generated_count, 300);
    let failed = OperationRow {
        id: generated_count as u32,
        client: 0,
        key: 0,
        call: RegisterCall::Put(999),
        start: ScenarioTime::from_nanos(9_000),
        end: ScenarioTime::from_nanos(9_001),
        completion: CompletionType::Fail,
    };
    columns.push(failed);

    let operations: Vec<serde_json::Value> = serde_json::from_str(&write_porcupine(&columns)).unwrap();
    assert_eq!(operations.len(), generated_count, "the failed operation is omitted");

    // An indeterminate operation returns at the greatest possible time.
    let indeterminate_count = columns.ends[..generated_count]
        .iter()
        .filter(|end| **end == ScenarioTime::NEVER)
        .count();
    let max_return_count = operations
        .iter()
        .filter(|operation| operation["Return"] == i64::MAX)
        .count();
    assert!(indeterminate_count > 0);
    assert_eq!(max_return_count, indeterminate_count);

    assert!(
        operations
            .iter()
            .all(|operation| operation["Call"].as_i64() < operation["Return"].as_i64())
    );
}

/// Generates input from fragments of valid histories.
fn history_fragments() -> impl Strategy<Value = Vec<u8>> {
    let brackets = prop::sample::select("{ } [ ] ( ) # #_ #{ \" \\ , ;".split(' ').collect::<Vec<_>>());

    let tokens = prop::sample::select(vec![
        ":type ",
        ":invoke ",
        ":ok ",
        ":fail ",
        ":info ",
        ":f ",
        ":read ",
        ":write ",
        ":cas ",
        ":append ",
        ":value ",
        ":process ",
        ":key ",
        ":time ",
        "nil ",
        "0 ",
        "1 ",
        "-1 ",
        "99999999999999999999 ",
        "[1 2] ",
        "[3 [1 2]] ",
        "\n",
        "\t",
        "\"id\":",
        "\"key\":",
        "\"op\":",
        "\"get\"",
        "\"put\"",
        "\"cas\"",
        "\"del\"",
        "\"out\":",
        "\"val\":",
        "\"old\":",
        "\"start\":",
        "\"end\":",
        "\"status\":",
        "\"ok\"",
        "\"info\"",
        "null",
        "true",
        "1.5",
        "INFO jepsen.util - ",
        ":timed-out",
        "é",
        "0\t:invoke\t:write\t1\n",
        "0\t:ok\t:write\t1\n",
        "{\"type\":\"invoke\",\"f\":\"read\",\"process\":0}",
        r#"{"ClientId":1,"Input":{"op":1,"key":"k1","value":"5"},"Call":1,"Output":{},"Return":9}"#,
        "{\"client\":1,\"key\":1,\"op\":\"put\",\"val\":1,\"start\":0,\"end\":9,\"status\":\"ok\"}\n",
        "{:type :invoke, :f :read, :value nil, :process 0}\n",
        "{:type :ok, :f :read, :value 3, :process 0}\n",
        "{:type :invoke, :f :cas, :value [1 2], :process 1}\n",
        "{:type :info, :f :cas, :value nil, :process 1}\n",
    ]);

    let random_bytes = prop::collection::vec(any::<u8>(), 0..4);
    let valid_text = prop_oneof![brackets, tokens].prop_map(|text| text.as_bytes().to_vec());
    let fragment = prop_oneof![9 => valid_text, 1 => random_bytes];
    prop::collection::vec(fragment, 0..40).prop_map(|fragments| fragments.concat())
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    /// Parsers terminate without panicking on any input. Every history that they accept can be checked, written and
    /// parsed again.
    #[test]
    fn history_fragments_never_panic_a_parser(text in history_fragments()) {
        for format in [None, Some(HistoryFormat::Json), Some(HistoryFormat::Edn), Some(HistoryFormat::Log)] {
            let columns = parse_history(&text, format).and_then(|content| match content {
                HistoryFileContents::Register(columns) => Ok(columns),
                HistoryFileContents::Events(history) => history.into_register(true),
            });
            if let Ok(columns) = columns {
                let reparsed = parse_register_history(write_json(&columns).as_bytes(), Some(HistoryFormat::Json));
                prop_assert!(reparsed.is_ok_and(|reparsed| verdict(&reparsed) == verdict(&columns)));

                write_jepsen(&columns);
                let reparsed = parse_register_history(write_porcupine(&columns).as_bytes(), None);
                prop_assert!(reparsed.is_ok_and(|reparsed| verdict(&reparsed) == verdict(&columns)));
            }
        }
    }

    #[test]
    fn arbitrary_bytes_never_panic_a_parser(text in prop::collection::vec(any::<u8>(), 0..200)) {
        for format in [None, Some(HistoryFormat::Json), Some(HistoryFormat::Edn), Some(HistoryFormat::Log)] {
            let _ = parse_register_history(&text, format);
        }
    }
}
