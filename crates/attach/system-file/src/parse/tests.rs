use super::*;
use schism_scenario::built_in_scenarios;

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

fn expand(spec: &SystemSpec, node: u16) -> schism_service::ExpandedProgram {
    let layout = ClusterLayout::new(&find_built_in("split-brain").unwrap().settings);
    spec.programs(HostId(node), &layout, &spec.definitions)[0]
        .expand(HostId(node), &layout, |node| format!("/data/{node}"))
        .unwrap()
}

/// The text of a system file with a mistake.
struct InvalidFile(String);

impl InvalidFile {
    /// Asserts that the error is on this line, contains `message` and has a remedy.
    #[track_caller]
    fn fails_at(self, line: usize, message: &str) {
        let error = parse(&self.0).expect_err("the file was accepted");
        assert_eq!(error.line, line, "{error:?}");
        assert!(error.help.is_some(), "{error:?}");
        assert!(error.to_plain_text().contains(message), "{error:?}");
    }
}

/// Replaces the first occurrence of `from` in [`SYSTEM_FILE`].
#[track_caller]
fn replacing(from: &str, to: &str) -> InvalidFile {
    assert!(SYSTEM_FILE.contains(from), "{from}");
    InvalidFile(SYSTEM_FILE.replacen(from, to, 1))
}

/// Inserts `line` into [`SYSTEM_FILE`], before the line that starts with `field`.
fn inserting_before(field: &str, line: &str) -> InvalidFile {
    replacing(field, &format!("{line}\n{field}"))
}

fn appending(lines: &str) -> InvalidFile {
    InvalidFile(format!("{SYSTEM_FILE}{lines}\n"))
}

#[test]
fn every_system_file_of_the_repository_is_embedded_and_valid() {
    let names_in = |directory: &str| {
        let entries = std::fs::read_dir(format!("{}/../../../sims/{directory}", env!("CARGO_MANIFEST_DIR"))).unwrap();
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
    let spec = parse(SYSTEM_FILE).unwrap();
    let all = "n1=10.0.0.1,n2=10.0.0.2,n3=10.0.0.3,n4=10.0.0.4,n5=10.0.0.5";

    let first = expand(&spec, 1);
    assert_eq!(
        first.command,
        ["/project/store", "--me", "n1", "--of", all, "--dir", "/data/n1"]
    );
    assert_eq!(first.files["store.conf"], r#"{"quorum": 3, "literal": "{node}"}"#);
}

#[test]
fn follower_gets_parameters_and_the_address_of_the_initial_leader() {
    let mut spec = parse(SYSTEM_FILE).unwrap();
    spec.set_parameter("mine.toml", "flag", "--fast").unwrap();

    let fourth = expand(&spec, 4);
    let command = fourth.command.join(" ");
    assert!(
        command.ends_with("--dir /data/n4 --fast --follow 10.0.0.1"),
        "{fourth:?}"
    );
    assert_eq!(fourth.env["NUMBER"], "4");
}

#[test]
fn initial_leader_can_be_in_the_largest_site() {
    let largest = parse(&SYSTEM_FILE.replace("smallest", "largest")).unwrap();
    // n1 now follows n3, the first node of that site.
    assert_eq!(expand(&largest, 1).command.last().unwrap(), "10.0.0.3");
}

#[test]
fn node_that_joins_sees_only_the_members_and_is_not_the_first() {
    let mut spec = parse(&SYSTEM_FILE.replace("env =", "join_args = ['${data:-x', '{node: {}}']\nenv =")).unwrap();
    spec.definitions.is_joining = true;
    spec.definitions.removed = [HostId(2), HostId(3)].into_iter().collect();

    let command = expand(&spec, 1).command.join(" ");
    let expected = "n1=10.0.0.1,n4=10.0.0.4,n5=10.0.0.5 --dir /data/n1 --follow 10.0.0.4 ${data:-x {node: {}}";
    assert!(command.ends_with(expected), "{command}");
}

#[test]
fn condition_on_the_body_takes_precedence_over_a_status() {
    use crate::http_spec::ResponseMeaning::{Refused, Success, Unknown};

    // These replace the value of `refused = [503]`, and add a list of `unknown` conditions.
    let conditions = "[503, { field = '/error', contains = 'leader' }]\n\
                      unknown = [{ field = '/error' }, { field = '/{key}' }, { status = 503, equals = 'late' }]";
    let ClientProtocol::Http(http) = parse(&SYSTEM_FILE.replace("[503]", conditions)).unwrap().protocol else {
        panic!()
    };
    let op = StoreRequest::KeyValue(Op::Put { key: Key(0), value: 1 });
    let placeholders = Placeholders::new(HostId(1), "").with("key", "k0");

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
        assert_eq!(
            http.classify(http.template(op).unwrap(), op, &response, &placeholders, false),
            meaning,
            "{status} {body}"
        );
    }
}

#[test]
fn placeholders_in_conditions_are_checked() {
    replacing("[503]", "[{ field = '/{kye}' }]").fails_at(14, "unknown placeholder {kye}");
}

#[test]
fn only_the_program_and_its_script_are_relative_to_the_file() {
    let dir = tempfile::tempdir().unwrap();
    for name in ["server.py", "data.db", "n1", "store.conf"] {
        std::fs::write(dir.path().join(name), "").unwrap();
    }

    // All of these files exist beside the system file, whose directory is shown as `DIR`.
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
        // The `#` turns the rest of the original command into a comment.
        let text = SYSTEM_FILE.replace("command = [", &format!("command = [{command}] # "));
        let spec = SystemSpec::parse("mine.toml", &text, Some(dir.path().join("mine.toml"))).unwrap();
        let command = expand(&spec, 1).command.join(" ");
        assert_eq!(command.replace(dir.path().to_str().unwrap(), "DIR"), expected);
    }
}

#[test]
fn election_timeout_of_a_store_is_a_property() {
    let election_timeout = |name| SystemSpec::load(name).unwrap().properties().election_timeout;
    assert_eq!(election_timeout("etcd"), None);
    assert_eq!(election_timeout("nats"), Some(Duration::from_secs(9)));
}

#[test]
fn top_level_errors_have_a_line_and_a_remedy() {
    replacing("version = 1", "version = 2").fails_at(1, "unsupported format version 2");
    replacing("smallest_site", "smallest").fails_at(2, "allowed: largest_site, smallest_site");

    let adding = |line| inserting_before("initial_leader", line);
    adding("titel = ''").fails_at(2, "did you mean `title`?");
    adding("name = ''").fails_at(2, "the name is empty");
    adding("election_ms = 9223372036854775807").fails_at(2, "allowed: 0 to 86400000");
    adding("single_node = 1").fails_at(2, "system-files.md");
    adding("serving_nodes = 'some'").fails_at(2, r#"expected "all", "first""#);
    adding("assumptions.tolerates_disk_loss = 1").fails_at(2, "expected a boolean");
}

#[test]
fn errors_in_lists_and_parameters_have_a_line_and_a_remedy() {
    let with_list = |list| replacing("\"{node}={address}\"", list);
    with_list("\"{all}\"").fails_at(3, "unknown placeholder {all}");
    with_list("{ item = '{node}', seperator = ' ' }").fails_at(3, "did you mean `separator`?");
    with_list("{ item = '{node}', nodes = [] }").fails_at(3, "selects no node");

    replacing("flag = ", "node = ").fails_at(4, "`node` is already a placeholder");
    replacing("port = 80", "port = 80, bug = 1").fails_at(4, "`bug` is never used");
    replacing("port = 80", "port = [80]").fails_at(4, "is not a single value");
}

#[test]
fn errors_in_a_process_have_a_line_and_a_remedy() {
    replacing("\"./store\"", "\"\"").fails_at(7, "no program");
    replacing("\"{node}\", \"--of", "\"{nod}\", \"--of").fails_at(7, "did you mean `node`?");
    replacing("\"{data}\"", "\"{data\"").fails_at(7, "write {data}");
    replacing("follower_args", "folower_args").fails_at(8, "did you mean `follower_args`?");
    replacing("NUMBER", "'A=B'").fails_at(9, "invalid name of a variable");
    replacing("{number}", "\\u0000").fails_at(9, "NUL");
    replacing("store.conf", "../store.conf").fails_at(10, "invalid file name");

    let adding = |line| inserting_before("follower_args", line);
    adding("after_ms = 86400001").fails_at(8, "`after_ms` is out of range");
    adding("nodes = [0]").fails_at(8, "list numbers from 1");
    adding("name = 'a b'").fails_at(8, "invalid name of a process");
    adding("join_args = ['{peer_node}']").fails_at(8, "unknown placeholder {peer_node}");
}

#[test]
fn errors_in_the_http_protocol_have_a_line_and_a_remedy() {
    replacing(r#"put = { url = "http://{node}/keys/{key}" }"#, "").fails_at(12, "missing field `put`");
    replacing("\"http\"", "\"htp\"").fails_at(13, "did you mean `http`?");
    replacing("refused", "refuse").fails_at(14, "did you mean `refused`?");
    inserting_before("refused", "headers = { 'a b' = '' }").fails_at(14, "is not an HTTP header");
    inserting_before("refused", "unknown = [503]").fails_at(14, "503 is listed twice");

    replacing("[503]", "[5030]").fails_at(14, "allowed: 200 to 599");
    replacing("[503]", "[{ feld = '/error' }]").fails_at(14, "unknown field `feld`");
    replacing("[503]", "[{ field = 'error' }]").fails_at(14, "is not a JSON pointer");
    replacing("[503]", "[{ status = 200 }]").fails_at(14, "needs `field`, `equals` or `contains`");
}

#[test]
fn errors_in_requests_have_a_line_and_a_remedy() {
    replacing("get = {", "get = { value = 'value',").fails_at(15, "is not a JSON pointer");
    replacing("get = {", "get = { absent = [503],").fails_at(15, "503 is listed twice");
    replacing("{port}/keys/{key}", "{port}/keys/{value}").fails_at(15, "unknown placeholder {value}");
    replacing("{address}:{port}", "{address:{port}").fails_at(15, "the placeholder {address lacks its closing brace");

    replacing("http://{node}", "").fails_at(16, "does not start with http://");
    replacing("http://{node}", "http://localhost").fails_at(16, "is not a node");
    replacing("{node}/keys/{key}", "{node}/keys").fails_at(16, "lacks {key}");
    replacing("put = {", "put = { body = '',").fails_at(16, "lacks {value}");
    replacing("put = {", "put = { method = 'P T',").fails_at(16, "is not an HTTP method");
    replacing("put = {", "put = { absent = [404],").fails_at(16, "does not apply to a put");

    appending(r#"cas = { url = "http://{node}/keys/{key}" }"#).fails_at(17, "lacks {expected}");
}

#[test]
fn errors_in_the_headers_of_a_request_are_reported_at_that_request() {
    replacing("put = {", "put = { headers = { 'a b' = '' },").fails_at(16, "is not an HTTP header");
    replacing("put = {", "put = { headers = { If-Match = '{expected}' },")
        .fails_at(16, "unknown placeholder {expected}");
}

#[test]
fn headers_of_a_request_extend_and_replace_those_of_the_protocol() {
    let headers = r#"headers = { Token = "shared", accept = "text/plain" }"#;
    let cas = r#"cas = { url = "http://{node}/{key}", headers = { If-Match = '"{expected}"', token = "own" } }"#;
    let spec = parse(&format!("{SYSTEM_FILE}{headers}\n{cas}\n")).unwrap();
    let ClientProtocol::Http(http) = &spec.protocol else {
        panic!("the protocol should be HTTP");
    };

    let headers_of = |op| -> Vec<String> {
        let parts = http.request(http.template(op).unwrap(), op);
        parts
            .headers
            .iter()
            .map(|(name, value)| format!("{name}: {value}"))
            .collect()
    };
    let key = Key(0);
    let cas = Op::Cas {
        key,
        expected: Some(1),
        new: 2,
    };
    assert_eq!(
        headers_of(StoreRequest::KeyValue(cas)),
        ["accept: text/plain", r#"If-Match: "{expected}""#, "token: own"]
    );
    assert_eq!(
        headers_of(StoreRequest::KeyValue(Op::Get { key })),
        ["Token: shared", "accept: text/plain"]
    );
}

#[test]
fn errors_in_the_set_up_and_commands_have_a_line_and_a_remedy() {
    appending("[[setup]]\nper = 'cluster'").fails_at(17, "no program");
    appending("[[setup]]\nper = 'site'").fails_at(18, "allowed: node, cluster");
    appending("[[setup]]\ncommand = ['a']\nok = [200]").fails_at(19, "`ok` does not apply to a program");
    appending("[[setup]]\nurl = 'http://{peer_node}/'").fails_at(18, "unknown placeholder {peer_node}");

    appending("[commands.a]\nurl = 'http://b/'").fails_at(18, "is not a node");
    appending("[commands.a]\nurl = 'http://n1/'\ncommand = ['a']").fails_at(19, "does not apply to a request");
    appending("[commands.a]\ncommand = ['a']\ntimeout_ms = 0").fails_at(19, "`timeout_ms` is out of range");
    appending("[commands.a]\ncommand = ['a']\nbefore_start = true").fails_at(19, "does not apply to the command `a`");
    appending("[commands.'a b']\ncommand = ['a']").fails_at(17, "is not a valid name");
    appending("[commands.add_member]\ncommand = ['a']").fails_at(17, "needs the command `remove_member`");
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
            "a queue has no lock sessions",
        ),
        (
            "kind = 'adapter', command = ['a'], directory = 'absent'",
            "/project/absent is not a directory",
        ),
    ] {
        let text = format!("version = 1\nprocess = [{{ command = ['a'] }}]\nprotocol = {{ {protocol} }}");
        InvalidFile(text).fails_at(3, message);
    }
}

#[test]
fn parameters_must_be_declared() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("mine.toml");
    std::fs::write(&path, SYSTEM_FILE).unwrap();
    let load = |suffix: &str| SystemSpec::load(&format!("{}:{suffix}", path.display()));

    assert_eq!(load("port=1:port=2").unwrap().definitions.parameters["port"], "2");

    let message = |result: Checked<SystemSpec>| result.unwrap_err().to_plain_text();
    assert!(message(load("flg=1")).contains("did you mean `flag`?"));
    assert!(message(load("flag")).contains("write NAME=VALUE"));
    assert!(message(SystemSpec::load("etdc")).contains("did you mean `etcd`?"));
}

#[test]
fn invalid_hosts_are_located() {
    for (line, message) in [
        ("stateless_nodes = [0]", "no node 0"),
        ("stateless_nodes = [4, 4]", "listed twice"),
        ("stateless_nodes = [1]\nsingle_node = true", "single server"),
        ("stateless_nodes = [1, 2]\nassumptions.nodes = [2]", "at least 3"),
        ("assumptions.nodes = [2, 3]\nstateless_nodes = [1, 2]", "a cluster of 2"),
        ("assumptions.nodes = [1, 3]\nsingle_node = true", "cannot have 3 nodes"),
        ("serving_nodes = 'stateless'", "no stateless nodes"),
        ("hostnames = 'db'", "two nodes"),
        ("hostnames = ['db', 'DB']", "two nodes"),
        ("hostnames = ['n2']", "another host"),
        ("hostnames = ['a b']", "not valid"),
        ("hostnames = 'db{numbr}'", "not valid"),
        ("hostnames = []", "0 names"),
        ("hostnames = 3", "expected a pattern"),
        ("date = 2030", "not a valid date"),
        ("date = '2030-02-30'", "not a valid date"),
        ("date = 1960-01-01", "not a valid date"),
        ("date = 2030-01-01T00:00:00+02:00", "in UTC"),
    ] {
        inserting_before("initial_leader", line).fails_at(2, message);
    }
}

#[test]
fn invalid_first_start_is_located() {
    inserting_before("env", "first_start_args = ['{nod}']").fails_at(9, "unknown placeholder");
    inserting_before("env", "first_start_nodes = 'first'").fails_at(9, "without `first_start_args`");
}

#[test]
fn unsupported_clients_are_named() {
    replacing("http://{address}", "https://{address}").fails_at(15, "does not support https://");
    replacing(r#""http""#, r#""https""#).fails_at(13, "does not support https://");
    replacing(r#""http""#, r#""workload""#).fails_at(13, "workload program");
    replacing("[protocol]", "[workload]").fails_at(12, "workload program");
}

#[test]
fn first_and_quorum_refer_to_members() {
    let spec = parse(&format!("stateless_nodes = [1, 5]\n{SYSTEM_FILE}")).unwrap();

    let gateway = expand(&spec, 1);
    assert!(gateway.command.join(" ").ends_with("--follow 10.0.0.2"), "{gateway:?}");
    assert!(gateway.files["store.conf"].contains(r#""quorum": 2"#));
}

#[test]
fn model_must_fit_the_protocol_and_the_consistency() {
    let parse_with = |top_level: &str, protocol: &str| {
        parse(&format!(
            "version = 1\n{top_level}\nprocess = [{{ command = ['a'] }}]\n[protocol]\n{protocol}"
        ))
    };
    let http = "kind = 'http'\nmodel = 'log'\noperations.read = { url = 'http://{address}/' }";
    let with_append = format!("{http}\noperations.append = {{ url = 'http://{{address}}/' }}");
    assert!(parse_with("", &with_append).is_ok());
    assert!(parse_with("convergence_ms = 10", "kind = 'redis'\nport = 1\nmodel = 'set'").is_ok());

    for (top_level, protocol, expected) in [
        ("", "kind = 'redis'\nport = 1\nmodel = 'qeue'", "unknown model `qeue`"),
        (
            "",
            "kind = 'redis'\nport = 1\nmodel = 'lock'",
            "the Redis client has no requests for a lock",
        ),
        ("", http, "missing field `operations.append`"),
        (
            "",
            &with_append.replace("append", "add"),
            "the model has no operation `add`",
        ),
        (
            "",
            &with_append.replace("'log'", "'kv'"),
            "`operations` does not apply to a key-value store",
        ),
        (
            "",
            &format!("{with_append}\nget = {{ url = 'a' }}"),
            "`get` does not apply to this model",
        ),
        (
            "",
            &with_append.replace("append = {", "append = { body = '',"),
            "the request lacks {value}",
        ),
        (
            "convergence_ms = 10",
            &with_append,
            "a log cannot be eventually consistent",
        ),
    ] {
        let error = parse_with(top_level, protocol).unwrap_err().to_plain_text();
        assert!(error.contains(expected), "{error}");
    }
}
