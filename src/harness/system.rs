//! A system by its name as what is tested: one of the testbed's, or a program in another language, whose processes are the nodes.

use super::attempts::{self, Attempts};
use super::cluster::{Fresh, Tested};
use crate::host::Host;
use crate::kv::{Key, Value};
use crate::run::{RunError, System, subject};
use crate::scenario::Scenario;
use crate::systems::protocol::Reply;
use crate::systems::{Answering, Attempt, Capabilities, Cluster, Process, Reconfiguration, Reconfiguring};
use crate::trace::HostId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

impl Tested for System {
    fn fresh(self, name: &str, scenario: &Scenario, seed: u64) -> Result<Fresh, RunError> {
        let (mut subject, attempts) = (subject(scenario, self, seed), Attempts::default());
        subject.name = name.to_owned();
        let noted = Noted { of: subject.cluster, is_store: subject.object.is_none(), attempts: attempts.clone() };
        subject.cluster = Arc::from(Box::new(noted) as Box<dyn Cluster>);
        Ok(Fresh { subject, attempts, play: None })
    }
}

/// A cluster, the attempts of whose clients are noted.
struct Noted {
    of: Arc<dyn Cluster>,
    is_store: bool,
    attempts: Attempts,
}

impl Cluster for Noted {
    fn process(&self, host: Host) -> Process {
        self.of.process(host)
    }

    fn state(&self, node: HostId) -> Option<BTreeMap<Key, Value>> {
        self.of.state(node)
    }

    fn capabilities(&self) -> Capabilities {
        self.of.capabilities()
    }

    fn attempt<'a>(&'a self, attempt: Attempt<'a>) -> Answering<'a> {
        Box::pin(async move {
            let op = attempt.command.op;
            attempts::begins(&self.attempts, &attempt, u64::from(op.key().0), || op.to_string());
            let attempted = self.of.attempt(attempt).await;
            let in_words = match attempted.reply {
                Reply::Ok { outcome, .. } if self.is_store => outcome.to_string(),
                Reply::Ok { .. } => "answered".into(),
                Reply::Refused { hint: None } => "refused".into(),
                Reply::Refused { hint: Some(node) } => format!("refused, ask {node}"),
                Reply::Failed => "failed".into(),
                Reply::Unknown => "no answer, or one that leaves it open,".into(),
            };
            attempts::ends(&self.attempts, &attempt, in_words);
            attempted
        })
    }

    fn may_repeat(&self, operation: u32) -> bool {
        self.of.may_repeat(operation)
    }

    fn runs_on_turmoil(&self) -> bool {
        self.of.runs_on_turmoil()
    }

    fn pace(&self) -> bool {
        self.of.pace()
    }

    fn broken(&self) -> Option<String> {
        self.of.broken()
    }

    fn differs(&self) -> Option<String> {
        self.of.differs()
    }

    fn settling(&self) -> Duration {
        self.of.settling()
    }

    fn reconfigure<'a>(&'a self, request: Reconfiguration<'a>) -> Option<Reconfiguring<'a>> {
        self.of.reconfigure(request)
    }
}
