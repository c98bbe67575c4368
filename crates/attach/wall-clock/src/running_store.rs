//! A store whose nodes are already running, as its clients and the checks see it.

use schism_models::models::KeyValue;
use schism_run::systems::{OperationText, SystemProperties, SystemUnderTest};
use schism_service::{CallRequest, CallResult, Consistency, Service};
use schism_sim::host::Host;
use schism_system_file::clients::{self, StoreClients};
use schism_system_file::spec::SystemSpec;
use schism_trace::kv::{Op, RequestId, Response};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) struct RunningStore {
    pub spec: SystemSpec,
    /// The clients, or `None` in the process that only checks the run.
    pub clients: Option<StoreClients>,
}

impl Service for RunningStore {
    type Model = KeyValue;

    fn model(&self) -> KeyValue {
        KeyValue
    }

    fn consistency(&self) -> Consistency<KeyValue> {
        clients::consistency(&self.spec.protocol)
    }

    fn properties(&self) -> SystemProperties {
        self.spec.properties()
    }

    async fn run_node(self: Arc<Self>, _: Host) {
        unreachable!("the supervisor starts the nodes")
    }

    async fn call(&self, client: &Host, call: CallRequest<'_, Op>) -> CallResult<Response> {
        self.clients
            .as_ref()
            .expect("the run should not be over")
            .call(client, call)
            .await
    }

    fn is_idempotent(&self, op: &Op) -> bool {
        clients::is_idempotent(&self.spec.protocol, op)
    }

    fn describe_operation(&self, op: Op, outcome: Option<Response>) -> Option<OperationText> {
        clients::describe_operation(&self.spec.protocol, op, outcome)
    }
}

impl SystemUnderTest for RunningStore {
    fn describe_unserved(&self) -> Option<String> {
        self.clients.as_ref()?.store.describe_unserved()
    }

    fn untested_features(&self) -> BTreeMap<String, String> {
        self.clients
            .iter()
            .flat_map(|clients| clients.store.untested_features())
            .collect()
    }

    fn warm_up_exchanges(&self) -> Vec<(RequestId, String)> {
        self.clients
            .iter()
            .flat_map(|clients| clients.warm_up_exchanges.borrow().clone())
            .collect()
    }

    fn adapt_operation(&self, op: Op) -> Op {
        clients::adapt_operation(
            &self.spec.protocol,
            self.clients.as_ref().map(|clients| &*clients.store),
            op,
        )
    }
}
