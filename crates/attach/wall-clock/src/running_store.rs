//! A store whose nodes are already running, as its clients and the checks see it.

use schism_checks::history::{Call, Reply};
use schism_checks::workload::Workload;
use schism_models::models::KeyValue;
use schism_run::systems::{RoleNames, SystemProperties, SystemUnderTest};
use schism_service::{CallRequest, CallResult, Consistency, Service};
use schism_sim::host::Host;
use schism_system_file::clients::StoreClients;
use schism_system_file::spec::SystemSpec;
use schism_trace::kv::{Op, RequestId, Response};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) struct RunningStore {
    pub spec: SystemSpec,
    /// The clients, or `None` in the process that only checks the run.
    pub clients: Option<StoreClients>,
}

impl RunningStore {
    fn running_clients(&self) -> &StoreClients {
        self.clients.as_ref().expect("the run should not be over")
    }
}

impl Service for RunningStore {
    type Model = KeyValue;

    fn model(&self) -> KeyValue {
        KeyValue
    }

    fn consistency(&self) -> Consistency<KeyValue> {
        self.spec.consistency()
    }

    fn workload(&self) -> Box<dyn Workload> {
        self.spec.workload()
    }

    fn properties(&self) -> SystemProperties {
        self.spec.properties()
    }

    async fn run_node(self: Arc<Self>, _: Host) {
        unreachable!("the supervisor starts the nodes")
    }

    async fn call(&self, client: &Host, request: CallRequest<'_, Op>) -> CallResult<Response> {
        self.running_clients().call(client, request).await
    }

    async fn send_call(&self, client: &Host, request: CallRequest<'_, Call>) -> CallResult<Reply> {
        self.running_clients().send_call(client, request).await
    }

    fn is_idempotent(&self, op: &Op) -> bool {
        !op.is_write()
    }
}

impl SystemUnderTest for RunningStore {
    fn describe_unserved(&self) -> Option<String> {
        self.clients.as_ref()?.store.describe_unserved()
    }

    fn role_names(&self) -> RoleNames {
        self.spec.role_names
    }

    fn untested_features(&self) -> BTreeMap<String, String> {
        self.clients.iter().flat_map(StoreClients::untested_features).collect()
    }

    fn warm_up_exchanges(&self) -> Vec<(RequestId, String)> {
        self.clients
            .iter()
            .flat_map(|clients| clients.warm_up_exchanges.borrow().clone())
            .collect()
    }

    fn adapt_operation(&self, op: Op) -> Op {
        self.clients.as_ref().map_or(op, |clients| clients.adapt_operation(op))
    }
}
