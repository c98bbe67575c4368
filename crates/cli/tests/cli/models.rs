//! `schism check` on histories of other objects than registers.

use super::folder::Folder;

/// One value is lost.
const LOST: &str = "{:type :invoke, :process 0, :f :enqueue, :value 1}
{:type :ok, :process 0, :f :enqueue, :value 1}
{:type :invoke, :process 1, :f :drain}
{:type :ok, :process 1, :f :drain, :value []}
";

#[test]
fn another_model_is_found_out_or_named() {
    let folder = Folder::new();
    folder.write("lost.edn", LOST);
    folder.write("sound.edn", &LOST.replace("[]", "[1]"));
    let ran = folder.run("check lost.edn");
    let said = ran.out.split_whitespace().collect::<Vec<_>>().join(" ");
    assert_eq!(ran.code, 1, "{}{}", ran.out, ran.err);
    assert!(said.contains("NOT linearizable, as a first-in, first-out queue"), "{said}");
    assert!(said.contains("1, which client 0 (line 1) had enqueued, was in it and never came out"), "{said}");
    assert!(said.contains("line 3 client 1 drain -> []"), "{said}");
    assert!(ran.out.lines().all(|line| line.len() <= 80), "{}", ran.out);
    assert_eq!(folder.run("check sound.edn --model queue").code, 0);
    assert_eq!(folder.run("check sound.edn --model set").code, 65);
}

/// Other objects have the same operations and allow more. A pass is one for them all; a violation is none before somebody has
/// said what was tested.
#[test]
fn a_violation_does_not_rest_on_a_guess() {
    let folder = Folder::new();
    let both = |process: u32, f: &str, value: &str| {
        ["invoke", "ok"].map(|kind| format!("{{:type :{kind}, :process {process}, :f :{f}{value}}}\n")).concat()
    };
    let asked = |f: &str, told: &str| {
        format!("{{:type :invoke, :process 1, :f :{f}}}\n{{:type :ok, :process 1, :f :{f}, :value {told}}}\n")
    };
    let [acquire, release] = ["acquire", "release"].map(|f| move |process| both(process, f, ""));
    let fenced = |process, fence: u32| both(process, "acquire", &format!(", :value {{:fence {fence}}}"));
    let enqueued = both(0, "enqueue", ", :value 1") + &both(0, "enqueue", ", :value 2");
    let added = both(0, "add", ", :value 1") + &both(0, "add", ", :value 1");
    let cases = [
        ("mutex", acquire(0) + &acquire(0) + &release(0) + &release(0)),
        ("mutex", acquire(0) + &acquire(1) + &release(0) + &release(1)),
        ("queue", enqueued.clone() + &asked("dequeue", "2") + &asked("dequeue", "1")),
        ("queue", enqueued.clone() + &asked("dequeue", "2")),
        ("queue", enqueued.clone() + &asked("dequeue", "1") + &asked("dequeue", "1")),
        ("set", added + &asked("read", "[1 1]")),
        ("bank", asked("read", "{0 -5, 1 25}")),
        // Maelstrom's counter shows adds late.
        ("counter", both(0, "add", ", :value 1") + &asked("read", "0") + &asked("read", "1")),
        ("mutex", fenced(0, 4) + &release(0) + &fenced(1, 3)),
    ];
    for (model, text) in cases {
        folder.write("doubt.edn", &text);
        let ran = folder.run("check doubt.edn");
        let said = ran.err.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(ran.code == 65 && said.contains(&format!("--model {model}")), "{text}{}{said}", ran.out);
        assert_eq!(folder.run(&format!("check doubt.edn --model {model}")).code, 1, "{text}");
    }
    // What no queue does is wrong without any model's name.
    folder.write("never.edn", &(enqueued + &asked("dequeue", "3")));
    assert_eq!(folder.run("check never.edn").code, 1);
}

/// In one long line, as `jq -c` writes it, events are counted.
#[test]
fn the_operation_that_breaks_a_lock_is_shown() {
    let folder = Folder::new();
    let event = |kind: &str, process: u32, f: &str| format!("{{:type :{kind}, :process {process}, :f :{f}}}\n");
    let both = |process: u32, f: &str| event("invoke", process, f) + &event("ok", process, f);
    let mut text = (both(5, "acquire") + &both(5, "release")).repeat(15) + &both(1, "acquire");
    text += &(event("invoke", 3, "acquire") + &event("invoke", 1, "release") + &event("ok", 3, "acquire"));
    text += &(event("ok", 1, "release") + &both(0, "acquire"));
    for (text, unit) in [(text.clone(), "line"), (text.replace('\n', " "), "event")] {
        folder.write("held.edn", &text);
        let ran = folder.run("check held.edn --model mutex");
        let said = ran.out.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(ran.code == 1 && said.contains(&format!("client 0 ({unit} 67) acquired the lock, but")), "{said}");
        for shown in ["63 client 3 acquire", "67 client 0 acquire"] {
            assert!(said.contains(&format!("{unit} {shown}")), "{said}");
        }
        assert!(!said.contains(&format!("{unit} 1 ")), "{said}");
    }
}

#[test]
fn another_model_has_its_line_of_json_and_takes_no_options_of_registers() {
    let folder = Folder::new();
    folder.write("lost.edn", LOST);
    let ran = folder.run("check lost.edn --format json");
    let line = ran.last();
    assert_eq!((line["kind"].as_str(), line["verdict"].as_str()), (Some("check"), Some("violation")));
    assert_eq!(line["model"].as_str(), Some("queue"));
    assert_eq!(line["violations"][0]["lines"], serde_json::json!([3, 1]), "in the order of the sentence");
    let ran = folder.run("check lost.edn --initial 0");
    assert!(ran.code == 64 && ran.err.contains("--initial"), "{} {}", ran.code, ran.err);
}

#[test]
fn a_workload_without_a_checker_is_refused_with_a_pointer() {
    let folder = Folder::new();
    for (model, f, value, checker) in
        [("rw-register", "txn", "[[:w :x 1]]", "Elle"), ("kafka", "send", "[[:send 1 7]]", "Maelstrom")]
    {
        let event = |kind| format!("{{:type :{kind}, :process 0, :f :{f}, :value {value}}}\n");
        folder.write("other.edn", &(event("invoke") + &event("ok")));
        let named = format!("--model {model}");
        for (option, code) in [("", 65), ("--model list-append", 65), ("--model register", 65), (&named, 64)] {
            let ran = folder.run(&format!("check other.edn {option}"));
            assert!(ran.code == code && ran.err.contains(checker), "{model} {option}: {} {}", ran.code, ran.err);
        }
    }
}
