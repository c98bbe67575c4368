//! Tests that a service with two leaders never passes, whichever node its client uses.

use super::{run_service, send_request, serve};
use crate::session_store::{ApplyResult, KvStore};
use schism::prelude::*;
use schism_checks::{CheckName, Verdict};
use schism_run::{CompletedRun, UnmetRequirement};
use schism_scenario::Scenario;
use schism_trace::kv::Command;
use std::cell::RefCell;
use std::sync::Arc;

/// A service in which each node is the leader of its own copy.
struct Unreplicated {
    /// The node to which the client sends every request, instead of the one that it is given.
    fixed_node: Option<&'static str>,
}

impl Service for Unreplicated {
    type Model = KeyValue;

    fn model(&self) -> KeyValue {
        KeyValue
    }

    async fn run_node(self: Arc<Self>, host: Host) {
        host.record_role(Role::Leader, KeyScope::All, 0);
        let store = RefCell::new(KvStore::default());
        let apply = async move |command: Command| store.borrow_mut().apply(&command);
        serve(&host, 7, apply).await;
    }

    async fn call(&self, client: &Host, call: CallRequest<'_, Op>) -> CallResult<Response> {
        let node = self.fixed_node.unwrap_or(call.node);
        let command = Command {
            request_id: call.request_id,
            op: *call.op,
        };
        match send_request(client, node, &command).await {
            CallResult::Ok(ApplyResult::Fresh(ret)) => CallResult::OkFrom {
                ret,
                node: node.to_owned(),
                term: 0,
            },
            _ => CallResult::Unknown,
        }
    }
}

impl SystemUnderTest for Unreplicated {}

/// Runs `service` with a single client, which starts at n1.
fn run_with_one_client(service: Unreplicated) -> CompletedRun {
    let mut scenario = Scenario::parse("no-faults", include_str!("no-faults.toml")).unwrap();
    scenario.settings.sites[0].clients = 1;
    run_service(service, &scenario, 0)
}

#[test]
fn single_client_finds_the_second_leader() {
    let outcome = run_with_one_client(Unreplicated { fixed_node: None }).outcome;
    assert!(outcome.violates(CheckName::SplitBrain), "{outcome:?}");
}

#[test]
fn client_that_ignores_the_given_node_makes_the_run_inconclusive() {
    let run = run_with_one_client(Unreplicated { fixed_node: Some("n1") });
    assert_eq!(run.outcome.verdict, Verdict::Inconclusive);

    let [reason] = &run.reasons[..] else {
        panic!("{:?}", run.reasons);
    };
    assert_eq!(reason.requirement, UnmetRequirement::LeaderReached);
    assert!(reason.message.contains("another node acknowledged the writes for n2"));
}
