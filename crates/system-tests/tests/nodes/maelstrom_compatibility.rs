//! Tests of Maelstrom compatibility: forwarding with the original sender, and built-in services.

use super::{PARTITION, THREE_NODES, assert_passes, failed_checks, run_program, write_python_program};
use schism_checks::CheckName;
use schism_node_protocol::NodeService;
use schism_trace::HostId;

/// A program that forwards every request to the first node. It keeps the client as the sender, so the first node
/// responds directly to the client.
const FORWARD_TO_FIRST: &str = r#"
def at_first(handler):
    def handle(message):
        if node.id == node.ids[0]:
            handler(message)
        else:
            node._out.append({"src": message["src"], "dest": node.ids[0], "body": message["body"]})
    return handle
"#;

#[test]
fn messages_keep_the_sender_that_the_program_specifies() {
    // `@at_first` forwards a request to n1 with the client as its sender, so n1 acknowledges all 120 operations.
    let (_dir, command) = write_python_program(&format!(
        r#"{FORWARD_TO_FIRST}
store = {{}}

@node.on("read")
@at_first
def read(message):
    node.reply(message, type="read_ok", value=store.get(message["body"]["key"]))

@node.on("write")
@at_first
def write(message):
    store[message["body"]["key"]] = message["body"]["value"]
    node.reply(message, type="write_ok")

node.run()"#
    ));

    let without_cas = format!("{THREE_NODES}cas = 0\n");
    let seed = 3;
    let run = run_program(&without_cas, &command, NodeService::LinKv, seed).expect("the run failed");

    assert_passes(&run);
    assert_eq!(
        run.outcome.acks_by_node[&HostId(1)],
        120,
        "{:?}",
        run.outcome.acks_by_node
    );
}

/// Stateless nodes that proxy to a built-in service have exactly that service's consistency.
#[test]
fn builtin_services_provide_exactly_their_consistency() {
    let seed = 3;
    let run_with = |service: &str| {
        let (_dir, command) = write_python_program(&format!(
            r#"
def forward(message):
    body = {{name: value for name, value in message["body"].items() if name not in ("msg_id", "op")}}
    def on_response(response):
        node.reply(message, **{{name: value for name, value in response["body"].items() if name != "in_reply_to"}})
    node.call("{service}", on_response, **body)

for kind in ("read", "write", "cas"):
    node.on(kind)(forward)
node.run()"#
        ));
        run_program(&format!("{THREE_NODES}{PARTITION}"), &command, NodeService::LinKv, seed).expect("the run failed")
    };

    let linearizable = run_with("lin-kv");
    assert_passes(&linearizable);
    assert_eq!(
        run_with("lin-kv").outcome.digest,
        linearizable.outcome.digest,
        "runs with built-in services are deterministic"
    );

    for service in ["seq-kv", "lww-kv"] {
        assert!(
            failed_checks(&run_with(service)).contains(&CheckName::Linearizability),
            "{service}"
        );
    }
}
