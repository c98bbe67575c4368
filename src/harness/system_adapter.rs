//! An adapter for testing a named system: a built-in one, or an external program whose processes are the nodes.

use super::attempt_log::{self, AttemptLog};
use super::service_adapter::{TestInstance, TestTarget};
use crate::host::Host;
use crate::kv::{Key, Op, Value};
use crate::run::{RunError, System, create_target};
use crate::scenario::Scenario;
use crate::systems::client_protocol::ClientReply;
use crate::systems::{
    AttemptFuture, Cluster, OperationAttempt, ProcessFuture, ReconfigureFuture, ReconfigureRequest, SystemCapabilities,
};
use crate::trace::HostId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

impl TestTarget for System {
    fn instantiate(self, name: &str, scenario: &Scenario, seed: u64) -> Result<TestInstance, RunError> {
        let (mut target, attempts) = (create_target(scenario, self, seed), AttemptLog::default());
        target.name = name.to_owned();
        let logging = LoggingCluster {
            inner: target.cluster,
            is_key_value: target.checker.is_none(),
            attempts: attempts.clone(),
        };
        target.cluster = Arc::from(Box::new(logging) as Box<dyn Cluster>);
        Ok(TestInstance { target, attempts, driver: None })
    }
}

/// A cluster wrapper that logs client attempts.
struct LoggingCluster {
    inner: Arc<dyn Cluster>,
    is_key_value: bool,
    attempts: AttemptLog,
}

impl Cluster for LoggingCluster {
    fn node_process(&self, host: Host) -> ProcessFuture {
        self.inner.node_process(host)
    }

    fn node_state(&self, node: HostId) -> Option<BTreeMap<Key, Value>> {
        self.inner.node_state(node)
    }

    fn capabilities(&self) -> SystemCapabilities {
        self.inner.capabilities()
    }

    fn is_available_with_majority(&self) -> bool {
        self.inner.is_available_with_majority()
    }

    fn attempt<'a>(&'a self, attempt: OperationAttempt<'a>) -> AttemptFuture<'a> {
        Box::pin(async move {
            let op = attempt.command.op;
            let request = self.inner.describe_request(attempt.operation, op).filter(|_| !self.is_key_value);
            let describe = || request.unwrap_or_else(|| op.to_string());
            attempt_log::record_start(&self.attempts, &attempt, u64::from(op.key().0), describe);
            let result = self.inner.attempt(attempt).await;
            let description = match result.reply {
                ClientReply::Ok { outcome, .. } if self.is_key_value => outcome.to_string(),
                ClientReply::Ok { .. } => "ok".into(),
                ClientReply::Refused { hint: None } => "refused".into(),
                ClientReply::Refused { hint: Some(node) } => format!("refused (try {node})"),
                ClientReply::Failed => "failed".into(),
                ClientReply::Unknown => "outcome unknown".into(),
            };
            attempt_log::record_result(&self.attempts, &attempt, &result.reply, description);
            result
        })
    }

    fn adapt_operation(&self, op: Op) -> Op {
        self.inner.adapt_operation(op)
    }

    fn describe_request(&self, operation: u32, op: Op) -> Option<String> {
        self.inner.describe_request(operation, op)
    }

    fn can_retry(&self, operation: u32) -> bool {
        self.inner.can_retry(operation)
    }

    fn runs_on_turmoil(&self) -> bool {
        self.inner.runs_on_turmoil()
    }

    fn is_external_program(&self) -> bool {
        self.inner.is_external_program()
    }

    fn external_failure(&self) -> Option<String> {
        self.inner.external_failure()
    }

    fn election_timeout(&self) -> Duration {
        self.inner.election_timeout()
    }

    fn describe_unready(&self, at_ns: u64) -> Option<String> {
        self.inner.describe_unready(at_ns)
    }

    fn find_nondeterminism(&self) -> Option<String> {
        self.inner.find_nondeterminism()
    }

    fn find_untested(&self) -> Vec<String> {
        self.inner.find_untested()
    }

    fn convergence_delay(&self) -> Duration {
        self.inner.convergence_delay()
    }

    fn reconfigure<'a>(&'a self, request: ReconfigureRequest<'a>) -> Option<ReconfigureFuture<'a>> {
        self.inner.reconfigure(request)
    }
}
