use schism::host::http::{self, Request};
use schism::prelude::*;
use std::sync::Arc;

#[derive(Default)]
struct Store {
    flags: Vec<&'static str>,
}

impl Service for Store {
    type Model = KeyValue;

    fn model(&self) -> KeyValue {
        KeyValue
    }

    async fn run_node(self: Arc<Self>, host: Host) {
        Program::new(env!("CARGO_BIN_EXE_quorum-kv"))
            .args(["{address}:8080", "{data}", "{replicas}"])
            .args(self.flags.clone())
            .list("replicas", "http://{address}:8080")
            .run(&host)
            .await
    }

    async fn call(&self, client: &Host, call: CallRequest<'_, Op>) -> CallResult<Response> {
        let url = format!("http://{}:8080/keys/{}", call.node, call.op.key());
        let request = match call.op {
            Op::Put { value, .. } => Request::put(url).body(value.to_string()),
            Op::Delete { .. } => Request::delete(url).body(String::new()),
            _ => Request::get(url).body(String::new()),
        };
        match http::send(client, request.unwrap()).await {
            Ok(response) => match response.status().as_u16() {
                200 if call.op.is_write() => CallResult::Ok(Response::Done),
                200 => CallResult::Ok(Response::Value(Some(response.body().parse().unwrap()))),
                404 => CallResult::Ok(Response::Value(None)),
                503 => CallResult::refused(),
                _ => CallResult::Unknown,
            },
            Err(error) => error.into(),
        }
    }

    /// Replaces compare-and-set, which the store does not have.
    fn adapt_operation(&self, op: Op) -> Op {
        if let Op::Cas { key, new, .. } = op { Op::Put { key, value: new } } else { op }
    }
}

#[schism::test(seeds = 2)]
fn store_is_linearizable() -> Store {
    Store::default()
}

#[schism::test]
#[ignore = "expected to fail"]
fn acknowledges_before_sync() -> Store {
    Store { flags: vec!["--no-sync"] }
}

#[path = "../../failing/mod.rs"]
mod failing;

#[test]
fn missing_sync_is_found() {
    let report = failing::failure("acknowledges_before_sync");
    assert!(report.contains("linearizability"), "{report}");
}
