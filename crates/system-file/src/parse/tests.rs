use super::*;
use schism::scenario::built_in_scenarios;

const SYSTEM_FILE: &str = r#"version = 1
initial_leader = "smallest_site"
lists = { all = "{node}={address}" }
parameters = { flag = "", port = 80 }

[[process]]
command = ["./store", "--me", "{node}", "--of", "{all}", "--dir", "{data}", "{flag}"]
follower_args = ["--follow", "{first}"]
env = { NUMBER = "{number}" }
files = { "store.conf" = '{"quorum": {quorum}, "literal": "{{node}"}' }

[protocol]
kind = "http"
refused = [503]
get = { url = "http://{address}:{port}/keys/{key}" }
put = { url = "http://{node}/keys/{key}" }
"#;

fn parse(text: &str) -> Checked<SystemSpec> {
    SystemSpec::parse("mine.toml", text, Some("/project/mine.toml".into()))
}

fn expand(spec: &SystemSpec, node: u16) -> schism::harness::ExpandedProgram {
    let layout = ClusterLayout::new(&find_built_in("split-brain").unwrap().settings);
    spec.programs(HostId(node), &layout, &spec.definitions)[0]
        .expand(HostId(node), &layout, |node| format!("/data/{node}"))
        .unwrap()
}

#[test]
fn every_system_file_of_the_repository_is_embedded_and_valid() {
    let names_in = |directory: &str| {
        let entries = std::fs::read_dir(format!("{}/../../sims/{directory}", env!("CARGO_MANIFEST_DIR"))).unwrap();
        entries.map(|entry| entry.unwrap().path().file_stem().unwrap().to_str().unwrap().to_owned())
    };
    let built_in = built_in_scenarios().into_iter().map(|scenario| scenario.settings.name);
    let scenarios: Vec<String> = built_in.chain(names_in("stores")).collect();
    for name in names_in("stores/systems") {
        let spec = SystemSpec::load(&name).unwrap();
        assert_eq!(spec.name, name);
        let unknown: Vec<_> = spec.expect.keys().filter(|name| !scenarios.contains(name)).collect();
        assert!(
            unknown.is_empty(),
            "{name} has expectations for unknown scenarios {unknown:?}"
        );
    }
}

#[test]
fn placeholders_are_expanded_for_each_node() {
    let mut spec = parse(SYSTEM_FILE).unwrap();
    let all = "n1=10.0.0.1,n2=10.0.0.2,n3=10.0.0.3,n4=10.0.0.4,n5=10.0.0.5";
    let first = expand(&spec, 1);
    assert_eq!(
        first.command,
        ["/project/store", "--me", "n1", "--of", all, "--dir", "/data/n1"]
    );
    assert_eq!(first.files["store.conf"], r#"{"quorum": 3, "literal": "{node}"}"#);
    spec.set_parameter("mine.toml", "flag", "--fast").unwrap();
    let fourth = expand(&spec, 4);
    assert!(
        fourth
            .command
            .join(" ")
            .ends_with("--dir /data/n4 --fast --follow 10.0.0.1"),
        "{fourth:?}"
    );
    assert_eq!(fourth.env["NUMBER"], "4");
    let largest = parse(&SYSTEM_FILE.replace("smallest", "largest")).unwrap();
    assert_eq!(expand(&largest, 1).command.last().unwrap(), "10.0.0.3");
}

#[test]
fn node_that_joins_sees_only_the_members_and_is_not_the_first() {
    let mut spec = parse(&SYSTEM_FILE.replace("env =", "join_args = ['${data:-x', '{node: {}}']\nenv =")).unwrap();
    (spec.definitions.is_joining, spec.definitions.removed) = (true, [2, 3].map(HostId).into_iter().collect());
    let command = expand(&spec, 1).command.join(" ");
    let expected = "n1=10.0.0.1,n4=10.0.0.4,n5=10.0.0.5 --dir /data/n1 --follow 10.0.0.4 ${data:-x {node: {}}";
    assert!(command.ends_with(expected), "{command}");
}

#[test]
fn condition_on_the_body_takes_precedence_over_a_status() {
    use crate::http_spec::ResponseMeaning::{Refused, Success, Unknown};
    let conditions = "[503, { field = '/error', contains = 'leader' }]\nunknown = [{ field = '/error' }, { field = '/{key}' }, { status = 503, equals = 'late' }]";
    let ClientProtocol::Http(http) = parse(&SYSTEM_FILE.replace("[503]", conditions)).unwrap().protocol else {
        panic!()
    };
    for (status, body, meaning) in [
        (200, r#"{"error": null}"#, Success),
        (200, r#"{"error": "no leader"}"#, Refused),
        (200, r#"{"error": "timeout", "hint": "leader"}"#, Unknown),
        (200, r#"{"k0": "busy"}"#, Unknown),
        (503, "", Refused),
        (503, r#""late""#, Unknown),
        (200, r#""late""#, Success),
    ] {
        let response = hyper::Response::builder().status(status).body(body.to_owned()).unwrap();
        let (op, placeholders) = (
            Op::Put { key: Key(0), value: 1 },
            Placeholders::new(HostId(1), "").with("key", "k0"),
        );
        assert_eq!(
            http.classify(&http.put, op, &response, &placeholders),
            meaning,
            "{status} {body}"
        );
    }
    let error = parse(&SYSTEM_FILE.replace("[503]", "[{ field = '/{kye}' }]")).unwrap_err();
    assert!(
        error.line == 14 && error.to_plain_text().contains("unknown placeholder {kye}"),
        "{error:?}"
    );
}

#[test]
fn only_the_program_and_its_script_are_relative_to_the_file() {
    let dir = tempfile::tempdir().unwrap();
    for name in ["server.py", "data.db", "n1", "store.conf"] {
        std::fs::write(dir.path().join(name), "").unwrap();
    }
    for (command, expected) in [
        (
            r#""python3", "-u", "server.py", "data.db""#,
            "python3 -u DIR/server.py data.db",
        ),
        (r#""venv/python", "./server.py""#, "DIR/venv/python DIR/server.py"),
        (
            r#""./store", "-db", "data.db", "{dir}/a""#,
            "DIR/store -db data.db DIR/a",
        ),
        (r#""store", "--name", "{node}""#, "store --name n1"),
        (r#""store", "store.conf""#, "store store.conf"),
    ] {
        let text = SYSTEM_FILE.replace("command = [", &format!("command = [{command}] # "));
        let spec = SystemSpec::parse("mine.toml", &text, Some(dir.path().join("mine.toml"))).unwrap();
        assert_eq!(
            expand(&spec, 1)
                .command
                .join(" ")
                .replace(dir.path().to_str().unwrap(), "DIR"),
            expected
        );
    }
}

#[test]
fn election_timeout_of_a_store_is_a_property() {
    let election_timeout = |name| SystemSpec::load(name).unwrap().properties().election_timeout;
    assert_eq!(
        ["etcd", "nats"].map(election_timeout),
        [None, Some(Duration::from_secs(9))]
    );
}

#[test]
fn each_error_has_a_line_and_a_remedy() {
    let put = r#"put = { url = "http://{node}/keys/{key}" }"#;
    for (from, to, line, message) in [
        ("version = 1", "version = 2", 1, "unsupported format version 2"),
        (
            "initial_leader",
            "titel = ''\ninitial_leader",
            2,
            "did you mean `title`?",
        ),
        ("initial_leader", "name = ''\ninitial_leader", 2, "the name is empty"),
        (
            "initial_leader",
            "election_ms = 9223372036854775807\ninitial_leader",
            2,
            "allowed: 0 to 86400000",
        ),
        (
            "initial_leader",
            "single_node = 1\ninitial_leader",
            2,
            "system-files.md",
        ),
        ("smallest_site", "smallest", 2, "allowed: largest_site, smallest_site"),
        ("{node}={address}", "{all}", 3, "unknown placeholder {all}"),
        ("flag = ", "node = ", 4, "`node` is already a placeholder"),
        ("port = 80", "port = 80, bug = 1", 4, "`bug` is never used"),
        ("port = 80", "port = [80]", 4, "is not a single value"),
        ("\"./store\"", "\"\"", 7, "no program"),
        ("\"{node}\", \"--of", "\"{nod}\", \"--of", 7, "did you mean `node`?"),
        (
            "follower_args",
            "after_ms = 86400001\nfollower_args",
            8,
            "`after_ms` is out of range",
        ),
        ("follower_args", "folower_args", 8, "did you mean `follower_args`?"),
        ("NUMBER", "'A=B'", 9, "invalid name of a variable"),
        ("{number}", "\\u0000", 9, "NUL"),
        ("store.conf", "../store.conf", 10, "invalid file name"),
        ("\"http\"", "\"htp\"", 13, "did you mean `http`?"),
        ("refused", "refuse", 14, "did you mean `refused`?"),
        ("[503]", "[5030]", 14, "allowed: 200 to 599"),
        (
            "refused",
            "headers = { 'a b' = '' }\nrefused",
            14,
            "is not an HTTP header",
        ),
        (
            "{key}\" }\nput",
            "{key}\", value = 'value' }\nput",
            15,
            "is not a JSON pointer",
        ),
        ("{key}\" }\nput", "{value}\" }\nput", 15, "unknown placeholder {value}"),
        (
            "{key}\" }\nput",
            "{key}\", absent = [503] }\nput",
            15,
            "503 is listed twice",
        ),
        ("http://{node}", "", 16, "does not start with http://"),
        ("http://{node}", "http://localhost", 16, "is not a node"),
        ("{node}/keys/{key}", "{node}/keys", 16, "lacks {key}"),
        ("put = {", "put = { body = '',", 16, "lacks {value}"),
        ("put = {", "put = { method = 'P T',", 16, "is not an HTTP method"),
        ("put = {", "put = { absent = [404],", 16, "does not apply to a put"),
        (
            put,
            &format!("{put}\n{}", put.replace("put", "cas")),
            17,
            "lacks {expected}",
        ),
        (
            "{address}:{port}",
            "{address:{port}",
            15,
            "the placeholder {address lacks its closing brace",
        ),
        ("\"{data}\"", "\"{data\"", 7, "write {data}"),
        (
            "\"{node}={address}\"",
            "{ item = '{node}', seperator = ' ' }",
            3,
            "did you mean `separator`?",
        ),
        (
            "\"{node}={address}\"",
            "{ item = '{node}', nodes = [] }",
            3,
            "selects no node",
        ),
        (
            "initial_leader",
            "serving_nodes = 'some'\ninitial_leader",
            2,
            r#"expected "all", "first""#,
        ),
        (
            "initial_leader",
            "assumptions.tolerates_disk_loss = 1\ninitial_leader",
            2,
            "expected a boolean",
        ),
        ("follower_args", "nodes = [0]\nfollower_args", 8, "list numbers from 1"),
        (
            "follower_args",
            "name = 'a b'\nfollower_args",
            8,
            "invalid name of a process",
        ),
        (
            "follower_args",
            "join_args = ['{peer_node}']\nfollower_args",
            8,
            "unknown placeholder {peer_node}",
        ),
        (
            "[503]",
            "[{ feld = '/error' }]",
            14,
            r#"a table such as { field = "/error" }"#,
        ),
        ("[503]", "[{ field = 'error' }]", 14, "is not a JSON pointer"),
        (
            "[503]",
            "[{ status = 200 }]",
            14,
            "needs `field`, `equals` or `contains`",
        ),
        ("refused", "unknown = [503]\nrefused", 14, "503 is listed twice"),
        (put, &format!("{put}\n[[setup]]\nper = 'cluster'"), 17, "no program"),
        (
            put,
            &format!("{put}\n[[setup]]\nper = 'site'"),
            18,
            "allowed: node, cluster",
        ),
        (
            put,
            &format!("{put}\n[[setup]]\ncommand = ['a']\nok = [200]"),
            19,
            "`ok` does not apply to a program",
        ),
        (
            put,
            &format!("{put}\n[[setup]]\nurl = 'http://{{peer_node}}/'"),
            18,
            "unknown placeholder {peer_node}",
        ),
        (
            put,
            &format!("{put}\n[commands.a]\nurl = 'http://b/'"),
            18,
            "is not a node",
        ),
        (
            put,
            &format!("{put}\n[commands.a]\nurl = 'http://n1/'\ncommand = ['a']"),
            19,
            "does not apply to a request",
        ),
        (
            put,
            &format!("{put}\n[commands.a]\ncommand = ['a']\ntimeout_ms = 0"),
            19,
            "`timeout_ms` is out of range",
        ),
        (
            put,
            &format!("{put}\n[commands.a]\ncommand = ['a']\nbefore_start = true"),
            19,
            "does not apply to the command `a`",
        ),
        (
            put,
            &format!("{put}\n[commands.'a b']\ncommand = ['a']"),
            17,
            "is not a valid name",
        ),
        (
            put,
            &format!("{put}\n[commands.add_member]\ncommand = ['a']"),
            17,
            "needs the command `remove_member`",
        ),
        (put, "", 12, "missing field `put`"),
    ] {
        assert!(SYSTEM_FILE.contains(from), "{from}");
        let error = parse(&SYSTEM_FILE.replacen(from, to, 1))
            .err()
            .unwrap_or_else(|| panic!("accepted {to}"));
        assert!(
            error.line == line && error.help.is_some() && error.to_plain_text().contains(message),
            "{to}: {error:?}"
        );
    }
}

#[test]
fn settings_of_other_protocols_are_validated() {
    for (protocol, message) in [
        ("port = 1", "needs a `kind`"),
        ("kind = 'redis', port = 0", "allowed: 1 to 65535"),
        ("kind = 'redis', port = 1, sentinal = 2", "did you mean `sentinel`?"),
        ("kind = 'etcd', port = 1, lock_session_ms = 1500", "whole seconds"),
        ("kind = 'adapter', command = []", "no program"),
        (
            "kind = 'adapter', command = ['a'], model = 'queue', lock_session_ms = 1",
            "a queue has no locks",
        ),
        (
            "kind = 'adapter', command = ['a'], directory = 'absent'",
            "/project/absent is not a directory",
        ),
    ] {
        let error = parse(&format!(
            "version = 1\nprocess = [{{ command = ['a'] }}]\nprotocol = {{ {protocol} }}"
        ))
        .unwrap_err();
        assert!(
            error.line == 3 && error.to_plain_text().contains(message),
            "{protocol}: {error:?}"
        );
    }
}

#[test]
fn parameters_must_be_declared() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("mine.toml");
    std::fs::write(&path, SYSTEM_FILE).unwrap();
    let load = |suffix: &str| SystemSpec::load(&format!("{}:{suffix}", path.display()));
    assert_eq!(load("port=1:port=2").unwrap().definitions.parameters["port"], "2");
    assert!(
        load("flg=1")
            .unwrap_err()
            .to_plain_text()
            .contains("did you mean `flag`?")
    );
    assert!(load("flag").unwrap_err().to_plain_text().contains("write NAME=VALUE"));
    assert!(
        SystemSpec::load("etdc")
            .unwrap_err()
            .to_plain_text()
            .contains("did you mean `etcd`?")
    );
}
