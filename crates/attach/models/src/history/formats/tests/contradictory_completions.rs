//! Tests of completions that contradict their invocation or their own outcome.

use super::parse_history;

const ACCEPTED: &str = "";

/// Asserts that `text` is rejected for `reason`, or accepted if `reason` is empty.
fn assert_parsed(text: &str, reason: &str) {
    match parse_history(text.as_bytes(), None) {
        Ok(_) => assert!(reason.is_empty(), "accepted: {text}"),
        Err(error) => {
            assert!(!reason.is_empty(), "{text}\n{error}");
            assert!(error.reason.contains(reason), "{text}\n{error}");
        }
    }
}

fn operation(f: &str, argument: &str, kind: &str, result: &str) -> String {
    format!(
        "{{:process 0, :type :invoke, :f :{f}, :value {argument}}}\n\
         {{:process 0, :type :{kind}, :f :{f}, :value {result}}}\n"
    )
}

#[test]
fn completion_must_repeat_the_arguments() {
    for (f, argument, kind, consistent, contradictory) in [
        ("write", "1", "ok", "\"OK\"", "2"),
        ("write", "1", "fail", ":timeout", "2"),
        ("write", "[7 1]", "ok", "[7 1]", "[7 2]"),
        ("write", "[7 1]", "fail", "[:timeout 1000]", "[8 1]"),
        ("write", "[nil 3]", "ok", "[1 3]", "[1 4]"),
        ("cas", "[1 2]", "ok", "true", "[1 3]"),
        ("append", "\"a\"", "ok", "[\"a\" 0]", "\"b\""),
        ("add", ":a", "ok", "nil", ":b"),
        ("enqueue", "1", "ok", "1", "2"),
        ("acquire", "\"a\"", "ok", "{:fence 4}", "\"b\""),
        ("write", "{:a 5}", "ok", "{:a 5, :ts 9}", "{:a 6}"),
    ] {
        assert_parsed(&operation(f, argument, kind, consistent), "");
        assert_parsed(&operation(f, argument, kind, contradictory), "completion");
    }
}

#[test]
fn acknowledged_event_must_not_report_a_failure() {
    for (f, argument, result, reason) in [
        ("write", "1", "1, :error nil, :timeout 500, :status :ok", ""),
        ("write", "1", "1, :error :timeout", "`error` is :timeout"),
        ("write", "1", "1, :error :not-found", "`error`"),
        ("write", "1", "1, :status 200, :result {:ok true}", ""),
        ("write", "1", "1, :status 503", "`status` is 503"),
        ("write", "1", "1, :result {:ok false}", "`result`"),
        ("cas", "[1 2]", "[1 2], :ok? false", "`ok?` is false"),
        ("read", "nil", "nil, :error :not-found", ""),
        ("read", "nil", "nil, :err \"unavailable\"", "`err`"),
        ("acquire", "nil", "{:success false}", "`success`"),
        ("acquire", "nil", ":failed", "use :fail"),
    ] {
        assert_parsed(&operation(f, argument, "ok", result), reason);
        assert_parsed(&operation(f, argument, "fail", result), "");
    }

    assert_parsed("0\t:invoke\t:write\t1\n0\t:ok\t:write\t1\t:timeout\n", "`error`");
}

#[test]
fn acknowledged_json_line_must_not_report_a_failure() {
    for (fields, reason) in [
        (r#""op":"put","val":1,"ok":true,"err":"","error":null"#, ""),
        (r#""op":"put","val":1,"ok":false"#, "`ok` is false"),
        (r#""op":"put","val":1,"error":{"code":11}"#, "`error`"),
        (r#""op":"put","val":1,"out":"OK""#, ""),
        (r#""op":"put","val":1,"out":false"#, "`out`"),
        (r#""op":"put","val":1,"out":"ErrVersion""#, "`out`"),
        (r#""op":"del","success":false"#, "`success`"),
        (r#""op":"get","out":null,"ok":false"#, "`ok` is false"),
        (r#""op":"get","out":0,"found":false"#, "`found` contradicts"),
        (r#""op":"cas","old":1,"val":2,"ok":false"#, ""),
        (r#""op":"cas","old":1,"val":2,"ok":false,"err":"timeout""#, "`err`"),
    ] {
        let line = |status: &str| format!(r#"{{"key":1,"start":0,"end":9,"status":"{status}",{fields}}}"#);
        assert_parsed(&line("ok"), reason);
        assert_parsed(&line("info"), "");
    }
}

#[test]
fn porcupine_output_must_be_understood() {
    const GET: u8 = 0;
    const PUT: u8 = 1;
    const CAS: u8 = 2;
    const DELETE: u8 = 3;

    for (op, output, expected) in [
        (PUT, r#"{"err":"OK"}"#, ACCEPTED),
        (PUT, r#"{"err":"ErrMaybe","unknown":true}"#, ACCEPTED),
        (PUT, r#"{"err":"ErrVersion"}"#, "`err`"),
        (PUT, r#"{"ok":false}"#, "`ok` is false"),
        (PUT, r#"{"code":14}"#, "`code` in `Output`"),
        (PUT, "false", "must be an object"),
        (GET, r#"{"value":null,"err":"ErrNoKey"}"#, ACCEPTED),
        (GET, r#"{"value":null,"ok":false}"#, "`ok` is false"),
        (CAS, r#"{"ok":false}"#, ACCEPTED),
        (CAS, r#"{"ok":"true"}"#, "must be true or false"),
        (DELETE, r#"{"ok":false,"found":false}"#, ACCEPTED),
        (DELETE, r#"{"ok":false}"#, "`ok` is false"),
    ] {
        let input = format!(r#"{{"op":{op},"key":"k","value":"a","expected":null}}"#);
        assert_parsed(
            &format!(r#"{{"ClientId":0,"Input":{input},"Call":0,"Output":{output},"Return":5}}"#),
            expected,
        );
    }
}
