//! Passes a text to each command that writes it out again. To cover a new output, add it here.

use crate::parsers::{self, Parsed};
use crate::server::Server;
use crate::test_dir::{CommandOutput, TestDir};
use rayon::prelude::*;
use schism_checks::history::text_escaping::needs_escaping;
use serde_json::{Value, json};

/// A scenario without a title, whose runs are short.
const SCENARIO: &str = r#"
version = 1
name = "short"
sites = [{ name = "east", nodes = 1, clients = 1 }]
workload = { operations = 2, keys = 1, start_ms = 10 }

[timing]
duration_ms = 1000
heartbeat_ms = 10
election_min_ms = 30
election_max_ms = 60
attempt_timeout_ms = 300
operation_timeout_ms = 300
"#;

const LESSON: &str = include_str!("../../../teach/lessons/lessons/latency-not-bandwidth.toml");

/// A node program that fails at its second event, after printing the file `message`.
const FAILING_NODE: &str = r#"read -r event; echo '{"done":true}'; read -r event; cat message >&2; exit 1"#;

/// What a command has written to a file or a stream.
pub(crate) struct Output {
    pub name: &'static str,
    pub content: String,
    /// The user's texts that it must contain.
    pub user_texts: Vec<String>,
    parser: fn(&str) -> Parsed,
}

impl Output {
    fn new(name: &'static str, parser: fn(&str) -> Parsed, content: String, user_texts: &[&str]) -> Output {
        Output {
            name,
            content,
            user_texts: user_texts.iter().map(ToString::to_string).collect(),
            parser,
        }
    }

    pub(crate) fn parse(&self) -> Parsed {
        (self.parser)(&self.content)
    }
}

/// Returns the outputs of all commands for `text`, always in the same order.
pub(crate) fn write_outputs(text: &str) -> Vec<Output> {
    let groups: [fn(&str) -> Vec<Output>; 9] = [run, sweep, partitions, history, course, lesson, grades, slides, votes];
    groups.par_iter().flat_map_iter(|group| group(text)).collect()
}

/// Runs schism with the words of `fixed`, followed by `arguments`, and expects a verdict.
fn schism(dir: &TestDir, fixed: &str, arguments: &[&str]) -> CommandOutput {
    let mut command = dir.command(fixed);
    command.args(arguments).env("LC_ALL", "C.UTF-8");
    let output = CommandOutput::from(command.output().unwrap());
    assert!(output.code <= 2, "{fixed} {arguments:?}\n{}", output.err);
    output
}

fn to_file_name(text: &str, extension: &str) -> String {
    format!("{}.{extension}", text.replace(['/', '\0'], ""))
}

fn to_title(text: &str) -> String {
    text.replace('\n', "")
}

/// A scenario and a failing system that contain a text, as far as they may.
struct FailingRun {
    dir: TestDir,
    path: String,
    title: String,
    system: String,
}

impl FailingRun {
    fn new(text: &str) -> FailingRun {
        let dir = TestDir::new();
        dir.write("node.sh", FAILING_NODE);
        dir.write("message", text);
        let argument = text.replace(char::is_control, "");
        let system = format!("nodes:sh node.sh {}", shlex::try_quote(&argument).unwrap());

        let title = to_title(text);
        let mut scenario: toml::Table = toml::from_str(SCENARIO).unwrap();
        scenario.insert("title".into(), title.as_str().into());
        scenario.insert("description".into(), format!("One paragraph: {title}").into());
        let path = format!("./{}", to_file_name(text, "toml"));
        dir.write(&path, &scenario.to_string());

        FailingRun {
            dir,
            path,
            title,
            system,
        }
    }

    fn schism(&self, fixed: &str) -> CommandOutput {
        schism(&self.dir, fixed, &[&self.path, "--system", &self.system])
    }
}

fn run(text: &str) -> Vec<Output> {
    let run = FailingRun::new(text);
    let FailingRun {
        dir,
        path,
        title,
        system,
    } = &run;

    let printed = run.schism("run --html run.html --out run.toml");
    let recorded = printed.out.lines().find_map(|line| line.strip_prefix("recorded: "));
    let replay_command = recorded.expect("the run should be recorded").to_owned();
    let json = run.schism("run --format json --no-record").out;
    let trace = run.schism("export --to perfetto").out;
    let comparison = schism(
        dir,
        "compare --systems dual-primary,raft --sim fast --html compare.html",
        &[path],
    )
    .out;

    vec![
        Output::new("run", parsers::terminal, printed.out + &printed.err, &[]),
        Output::new("the command of run", parsers::shell_command, replay_command, &[]),
        Output::new("run --html", parsers::html, dir.read("run.html"), &[title, system]),
        Output::new("run --out", parsers::toml, dir.read("run.toml"), &[title, system]),
        Output::new("run --format json", parsers::json_lines, json, &[system]),
        Output::new("export --to perfetto", parsers::json, trace, &[]),
        Output::new("compare", parsers::terminal, comparison, &[title]),
        Output::new("compare --html", parsers::html, dir.read("compare.html"), &[title]),
    ]
}

fn sweep(text: &str) -> Vec<Output> {
    let run = FailingRun::new(text);
    let FailingRun { dir, path, system, .. } = &run;
    run.schism("sweep --seeds 1 --jobs 1 --out log.jsonl");
    let log = dir.read("log.jsonl");

    // A second seed has the text as the reason why it has no outcome.
    let (header, first_seed) = log.split_once('\n').unwrap();
    let mut header: Value = serde_json::from_str(header).unwrap();
    header["seeds"] = 2.into();
    let second_seed = json!({"schema": 1, "kind": "no_outcome", "seed": 1, "cause": "panicked", "reason": text});
    dir.write("two.jsonl", &format!("{header}\n{first_seed}{second_seed}\n"));

    let merge = |options: &str| {
        let mut command = dir.command(&format!("sweep merge two.jsonl {options}"));
        CommandOutput::from(command.output().unwrap())
    };
    let printed = merge("--markdown sweep.md --junit sweep.xml --annotations").out;
    let json = merge("--format json");
    let failure = json.lines().into_iter().find(|line| line["kind"] == "failure");
    let command = failure.unwrap()["replay"].as_str().unwrap().to_owned();

    let texts: &[&str] = &[system, text, &command];
    vec![
        Output::new("sweep", parsers::terminal, printed.clone(), &[&command]),
        Output::new("sweep --annotations", parsers::annotations, printed, &[text, &command]),
        Output::new("sweep --markdown", parsers::markdown, dir.read("sweep.md"), texts),
        Output::new("sweep --junit", parsers::xml, dir.read("sweep.xml"), texts),
        Output::new("sweep --out", parsers::json_lines, log, &[system, path]),
        Output::new("sweep --format json", parsers::json_lines, json.out, &[system, text]),
        Output::new(
            "the command of sweep",
            parsers::shell_command,
            command.clone(),
            &[system, path],
        ),
    ]
}

fn partitions(text: &str) -> Vec<Output> {
    let FailingRun { dir, path, .. } = &FailingRun::new(text);
    let fixed = "partitions --nodes 2 --systems dual-primary --sim fast --jobs 1 --format json --html grid.html";
    let grid = schism(dir, fixed, &[path]).last();
    let command = grid["rows"][0]["cells"][0]["replay"].as_str().unwrap();

    vec![
        Output::new("partitions --html", parsers::html, dir.read("grid.html"), &[command]),
        Output::new(
            "the command of partitions",
            parsers::shell_command,
            command.to_owned(),
            &[path],
        ),
    ]
}

fn history(text: &str) -> Vec<Output> {
    // The prefixes tell the places apart.
    let [client, key, value, action] = ["c", "k", "v", "n"].map(|prefix| format!("{prefix}-{text}"));
    let event =
        |kind: &str, f: &str, value: &str| json!({"process": client, "type": kind, "f": f, "value": [key, value]});
    let stale_read = [
        event("invoke", "write", "old"),
        event("ok", "write", "old"),
        json!({"process": "nemesis", "type": "info", "f": action, "value": text}),
        event("invoke", "write", &value),
        event("ok", "write", &value),
        event("invoke", "read", "?"),
        event("ok", "read", "old"),
    ];
    let dir = TestDir::new();
    let file = format!("./{}", to_file_name(text, "json"));
    dir.write(&file, &stale_read.map(|event| format!("{event}\n")).concat());

    let printed = schism(&dir, "check --svg history.svg", &[&file]).out;
    let json = schism(&dir, "check --format json", &[&file]).out;
    let export = |format: &str| schism(&dir, &format!("export --to {format}"), &[&file]).out;
    let events = export("jepsen");
    dir.write("exported.edn", &events);
    let reimported = dir.run("export --to json exported.edn").out;

    let all: &[&str] = &[&client, &key, &value, &action];
    vec![
        Output::new("check", parsers::terminal, printed, &[&file]),
        Output::new("check --svg", parsers::xml, dir.read("history.svg"), &[&action]),
        Output::new("check --format json", parsers::json_lines, json, &[&file]),
        Output::new("export --to jepsen", parsers::edn, events, all),
        Output::new(
            "export --to jepsen, read again",
            parsers::json_lines,
            reimported,
            &[&key, &value],
        ),
        Output::new(
            "export --to json",
            parsers::json_lines,
            export("json"),
            &[&client, &key, &value],
        ),
        Output::new(
            "export --to porcupine",
            parsers::porcupine,
            export("porcupine"),
            &[&key, &value],
        ),
    ]
}

fn course(text: &str) -> Vec<Output> {
    let dir = TestDir::new();
    let trial = json!({
        "name": "short", "scenario": "short.toml", "faults": "None", "points": 1, "practice": "0..1", "held_out": 1,
    });
    let step = json!({"name": "store", "title": "One step", "build": "A store", "trials": [trial]});
    let course = json!({"version": 1, "title": "One course", "steps": [step]});
    std::fs::create_dir(dir.path("course")).unwrap();
    dir.write("course/course.toml", &toml::to_string(&course).unwrap());
    dir.write("course/short.toml", &format!("title = 'Short'{SCENARIO}"));

    let student = to_file_name(text, "d");
    let submission = format!("./{student}");
    std::fs::create_dir(dir.path(&submission)).unwrap();
    dir.write(&format!("{submission}/nodes.toml"), "node = 'sh node.sh'");
    dir.write(&format!("{submission}/node.sh"), FAILING_NODE);
    dir.write(&format!("{submission}/message"), text);

    let command =
        "course grade --course course --no-sandbox --jobs 1 --csv --junit junit.xml --gradescope results.json";
    let csv = schism(&dir, command, &[&submission]).out;
    vec![
        Output::new("course grade --csv", parsers::csv, csv, &[&student]),
        Output::new("course grade --junit", parsers::xml, dir.read("junit.xml"), &[&student]),
        Output::new(
            "course grade --gradescope",
            parsers::json,
            dir.read("results.json"),
            &[],
        ),
    ]
}

fn lesson(text: &str) -> Vec<Output> {
    let dir = TestDir::new();
    // In a lesson's text, braces enclose the name of a value.
    let title = to_title(text).replace(['{', '}'], "");
    let mut lesson: toml::Table = toml::from_str(LESSON).unwrap();
    lesson.insert("title".into(), title.as_str().into());
    dir.write("lesson.toml", &lesson.to_string());

    schism(&dir, "lesson lesson.toml --html lesson.html", &[]);
    vec![Output::new(
        "lesson --html",
        parsers::html,
        dir.read("lesson.html"),
        &[&title],
    )]
}

fn grades(text: &str) -> Vec<Output> {
    let dir = TestDir::new();
    let file = to_file_name(text, "json");
    std::fs::create_dir(dir.path("class")).unwrap();
    dir.write(&format!("class/{file}"), &json!({ text: 1 }).to_string());

    let table = schism(&dir, "lesson grade class --html class.html", &[]).out;
    let csv = schism(&dir, "lesson grade class --csv", &[]).out;

    vec![
        Output::new("lesson grade", parsers::terminal, table, &[]),
        Output::new("lesson grade --csv", parsers::csv, csv, &[&file]),
        Output::new("lesson grade --html", parsers::html, dir.read("class.html"), &[]),
    ]
}

fn slides(text: &str) -> Vec<Output> {
    let dir = TestDir::new();
    let title = to_title(text);
    let deck = json!({
        "version": 1,
        "title": title,
        "scenario": "seat-14c",
        "seed": 1,
        "runs": {},
        "slides": [{"title": "One slide", "show": [], "text": "One sentence", "notes": "None"}],
    });
    dir.write("slides.toml", &toml::to_string(&deck).unwrap());

    let printed = schism(&dir, "present slides.toml --html slides.html", &[]).out;
    vec![
        Output::new("present", parsers::terminal, printed, &[]),
        Output::new("present --html", parsers::html, dir.read("slides.html"), &[&title]),
    ]
}

fn votes(text: &str) -> Vec<Output> {
    // In a slide's text, braces enclose the name of a fact. A choice and a student's name must also be short.
    let prompt = text.replace(['{', '}'], "");
    let shorten = |text: &str, length: usize| text.chars().take(length).chain(['z']).collect::<String>();
    let choice = shorten(&prompt, 59);
    let name = shorten(&text.replace(needs_escaping, ""), 15);

    let question = json!({"prompt": prompt, "choices": [choice, "other"], "answer": "other"});
    let deck = json!({
        "version": 1,
        "title": "One question",
        "scenario": "seat-14c",
        "seed": 1,
        "runs": {"dual": {"title": "Dual-primary", "system": "dual-primary"}},
        "slides": [{"question": question, "show": ["dual"], "text": "One sentence"}],
    });
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("slides.toml"), toml::to_string(&deck).unwrap()).unwrap();

    let server = Server::present(&dir);
    let phone = server.join(&name);
    server.show(1, "question");
    assert_eq!(phone.vote(1, 0), 200);
    vec![Output::new(
        "votes.csv",
        parsers::csv,
        server.csv(),
        &[&name, &prompt, &choice],
    )]
}
