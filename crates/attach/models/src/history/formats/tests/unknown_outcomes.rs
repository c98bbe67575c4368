//! An update with an unknown outcome has the value of its invocation, whatever its completion holds.

use super::{RegisterCall, parse, raw, verdict};

#[test]
fn unknown_write_explains_a_read_of_its_argument_but_not_of_its_placeholder() {
    let check = |written: &str, read: &str| {
        let first = "0 :invoke :write 1\n0 :ok :write 1\n";
        let unknown = format!("0 :invoke :write {written}\n0 :info :write 0\n");
        verdict(&parse(&format!(
            "{first}{unknown}1 :invoke :read nil\n1 :ok :read {read}\n"
        )))
    };

    for written in ["5", "nil"] {
        assert_eq!(check(written, written), Some(true));
        assert_eq!(check(written, "1"), Some(true));
        assert_eq!(check(written, "0"), Some(false));
    }
}

#[test]
fn no_model_sees_a_placeholder() {
    let formats: [fn(&str, &str, &str) -> String; 3] = [
        |kind, f, value| format!("0 :{kind} :{f} {value}\n"),
        |kind, f, value| format!("{{:process 0, :type :{kind}, :f :{f}, :value {value}}}\n"),
        |kind, f, value| {
            format!(r#"{{"process":0,"type":"{kind}","f":"{f}","value":{value}}}"#).replace("nil", "null") + "\n"
        },
    ];
    let updates = [
        ("write", "5", "0"),
        ("write", "[7, 5]", "[0, 5]"),
        ("write", "[7, 5]", "[7, 0]"),
        ("cas", "[1, 2]", "[0, 0]"),
        ("append", r#""a""#, r#""""#),
        ("enqueue", "5", "0"),
        ("add", "5", "0"),
        ("inc", "nil", "0"),
    ];

    for event in formats {
        for (f, argument, placeholder) in updates {
            let completed_with = |value| raw(&[event("invoke", f, argument), event("info", f, value)].concat());
            assert_eq!(completed_with(placeholder), completed_with("nil"), "{f} {argument}");
        }
    }
}

#[test]
fn unknown_delete_has_no_result() {
    for text in [
        r#"{"op":"del","key":1,"start":1,"status":"info","found":false,"ok":null}"#,
        r#"[{"ClientId":0,"Input":{"op":3,"key":"k1"},"Call":1,"Output":{"found":false,"unknown":true}}]"#,
    ] {
        assert_eq!(parse(text).rows().next().unwrap().call, RegisterCall::Delete);
    }
}
