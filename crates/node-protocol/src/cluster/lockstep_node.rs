//! The event loop of a lockstep node: sends events to the process one at a time and performs the resulting actions.

use super::lockstep_process::LockstepChild;
use super::message_router::Mailbox;
use super::outbox::{Outbox, json_members, json_string};
use super::output_parser::{Envelope, NodeAction, NodeOutput};
use super::raft_report::{RaftReport, ReportContext, ReportedState, parse_role};
use super::{ClusterState, EnvironmentError, NodeError};
use schism::host::{Host, lock};
use schism::systems::row_database::{Database, DatabaseOpenError, RowChange};
use schism::trace::{EventKind, KeyScope, Role};
use schism_core::executor::host_task::RESTART_DELAY;
use schism_core::network::sim_network::MessageMeta;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of consecutive messages that a node may send to itself. Such messages take no simulated time, so
/// without a limit they could starve other events.
const MAX_SELF_SENDS: usize = 100_000;

const MIN_SLEEP: Duration = Duration::from_micros(100);

/// The identifier of the disk format in which a node's saved keys and values are stored.
const DISK_FORMAT: &str = "schism node 1";

/// The reason why a node's event loop stopped.
enum StopReason {
    /// The disk failed.
    Disk(DatabaseOpenError),
    /// The process failed.
    Process(NodeError),
}

impl From<io::Error> for StopReason {
    fn from(error: io::Error) -> StopReason {
        StopReason::Disk(error.into())
    }
}

impl From<NodeError> for StopReason {
    fn from(error: NodeError) -> StopReason {
        StopReason::Process(error)
    }
}

impl From<String> for StopReason {
    fn from(reason: String) -> StopReason {
        StopReason::Process(NodeError::Program(reason))
    }
}

/// Runs a node until its host crashes. After a disk failure, restarts the process a second later, as a supervisor
/// would.
pub(crate) async fn run(
    cluster: Arc<ClusterState>,
    host: Host,
    first_process: Result<LockstepChild, EnvironmentError>,
) {
    let mut child = Some(first_process);
    loop {
        let mailbox = cluster.router.open_mailbox(&host);
        let started = child
            .take()
            .unwrap_or_else(|| LockstepChild::spawn(&cluster.program.argv, host.name()));
        let stop_reason = match started {
            Ok(child) => run_process(&cluster, &host, child, &mailbox).await,
            Err(error) => StopReason::Process(NodeError::Environment(error)),
        };
        match stop_reason {
            StopReason::Disk(error) => {
                tracing::info!(target: "schism::nodes", "{host:?}: disk failed: {error}");
                host.record_exit(error);
                host.record(EventKind::Crash);
                host.detach_disk();
                tokio::time::sleep(RESTART_DELAY).await;
                host.record(EventKind::Start);
            }
            StopReason::Process(NodeError::Program(reason)) => {
                host.sim_state()
                    .report_program_panic(host.id(), format!("`{}` {reason}", cluster.program.argv.join(" ")));
                std::future::pending::<()>().await;
            }
            StopReason::Process(NodeError::Environment(EnvironmentError(reason))) => {
                cluster.abort(format!("{}: {reason}", host.name()));
                std::future::pending::<()>().await;
            }
        }
    }
}

/// A running node process with its disk, mailbox and timers.
struct RunningNode<'a> {
    cluster: &'a ClusterState,
    host: &'a Host,
    child: LockstepChild,
    mailbox: &'a Mailbox,
    disk: Database,
    /// The total size of the keys and values on the disk, in bytes.
    saved_bytes: u64,
    /// The deadline of each timer, in nanoseconds on the node's clock, and a sequence number to break ties.
    timers: BTreeMap<String, (u64, u64)>,
    timers_set: u64,
    term: u64,
    raft: ReportedState,
    /// The number of consecutive messages from the node to itself.
    self_sends: usize,
}

async fn run_process(cluster: &ClusterState, host: &Host, child: LockstepChild, mailbox: &Mailbox) -> StopReason {
    let disk = match Database::open(host.disk(), DISK_FORMAT) {
        Ok(disk) => disk,
        Err(error) => return StopReason::Disk(error),
    };
    cluster.record_start(host);
    let (timers, timers_set, term, raft, self_sends) = Default::default();
    let saved_bytes = disk.read(|rows| rows.iter().map(|(key, value)| (key.len() + value.len()) as u64).sum());
    let mut node = RunningNode {
        cluster,
        host,
        child,
        mailbox,
        disk,
        saved_bytes,
        timers,
        timers_set,
        term,
        raft,
        self_sends,
    };
    let Err(stop_reason) = node.event_loop().await;
    stop_reason
}

impl RunningNode<'_> {
    async fn event_loop(&mut self) -> Result<Infallible, StopReason> {
        let init = self.init_event();
        self.handle(&init, None).await?;
        loop {
            if let Some(name) = self.expired_timer() {
                self.timers.remove(&name);
                self.self_sends = 0;
                let event = self.format_event("timer", &format!(r#""timer":{}"#, json_string(&name)));
                self.handle(&event, None).await?;
            } else if let Some((meta, envelope)) = self.mailbox.pop() {
                self.receive(meta, &envelope).await?;
            } else {
                self.wait().await;
            }
        }
    }

    /// Waits until a message arrives or a timer may be due.
    async fn wait(&self) {
        let Some((due_ns, _)) = self.timers.values().min() else {
            return self.mailbox.wait_for_message().await;
        };
        // With clock drift, a very short sleep can round to zero and never advance time.
        let remaining = Duration::from_nanos(due_ns.saturating_sub(self.host.local_ns())).max(MIN_SLEEP);
        tokio::select! {
            biased;
            () = self.mailbox.wait_for_message() => {}
            () = self.host.sleep(remaining) => {}
        }
    }

    /// Returns the name of the expired timer with the earliest deadline.
    fn expired_timer(&self) -> Option<String> {
        let now_ns = self.host.local_ns();
        let earliest = self.timers.iter().min_by_key(|(_, due)| **due);
        earliest
            .filter(|(_, (due_ns, _))| *due_ns <= now_ns)
            .map(|(name, _)| name.clone())
    }

    /// Formats an event line. Every event includes the node's clock reading and a random number.
    fn format_event(&self, kind: &str, fields: &str) -> String {
        let now_us = self.host.wall_ns() / 1000;
        // Use 53 bits so that every language can parse the number exactly.
        let random = self.host.random() >> 11;
        format!(
            "{{\"event\":\"{kind}\",\"now_ms\":{}.{:03},\"random\":{random},{fields}}}\n",
            now_us / 1000,
            now_us % 1000
        )
    }

    fn init_event(&self) -> String {
        let name = json_string(self.host.name());
        // Keys and values were valid UTF-8 when they were saved.
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let pair = |(key, value): (&Vec<u8>, &Vec<u8>)| format!("{}:{}", json_string(&text(key)), text(value));
        let disk: Vec<String> = self.disk.read(|rows| rows.iter().map(pair).collect());
        let timing = &self.cluster.deployment;
        let fields = format!(
            r#""src":"schism","dest":{name},"body":{{"type":"init","msg_id":0,"node_id":{name},"node_ids":{}}},"disk":{{{}}},"timing":{{"heartbeat_ms":{},"election_min_ms":{},"election_max_ms":{}}}"#,
            serde_json::json!(self.cluster.router.node_names()),
            disk.join(","),
            timing.heartbeat.as_millis(),
            timing.election_timeout.0.as_millis(),
            timing.election_timeout.1.as_millis(),
        );
        self.format_event("init", &fields)
    }

    async fn receive(&mut self, meta: Option<MessageMeta>, envelope: &Envelope) -> Result<(), StopReason> {
        match &meta {
            Some(meta) => {
                self.host.record(meta.deliver_event());
                self.self_sends = 0;
            }
            None => {
                self.self_sends += 1;
                if self.self_sends > MAX_SELF_SENDS {
                    return Err(format!(
                        "keeps sending messages to itself in an endless loop; the last had type {}",
                        envelope.header.kind
                    )
                    .into());
                }
            }
        }
        let event = self.format_event("message", &json_members(envelope));
        self.handle(&event, meta.as_ref()).await
    }

    /// Sends an event to the process and performs the resulting actions in order.
    async fn handle(&mut self, event: &str, meta: Option<&MessageMeta>) -> Result<(), StopReason> {
        let NodeOutput { actions, reports, .. } = self.cluster.send_event(self.host, &mut self.child, event)?;
        // The program changed its state before any of the actions took place.
        let mut commit = Vec::new();
        for report in reports {
            self.record_all(&mut commit);
            commit = self
                .record_report(report)
                .map_err(|reason| format!("reported invalid Raft state: {reason}"))?;
        }
        for action in actions {
            match action {
                NodeAction::Send(message) => {
                    self.record_all(&mut commit);
                    let RunningNode {
                        cluster,
                        host,
                        mailbox,
                        term,
                        ..
                    } = *self;
                    Outbox {
                        cluster,
                        host,
                        mailbox,
                        term,
                    }
                    .send(message, meta)?;
                }
                NodeAction::Timer { name, after_ms } => self.set_timer(name, after_ms),
                NodeAction::Save { key, value } => self.save(key, value.map(|value| value.get().to_owned()))?,
                NodeAction::Sync => {
                    tokio::time::sleep(self.host.disk_latency()).await;
                    self.disk.sync()?;
                }
                // The Raft state includes the role.
                NodeAction::Role { .. } if self.raft.role.is_some() => {}
                NodeAction::Role { name, term } => self.record_role(&name, term),
                NodeAction::Log(text) => {
                    let t_ms = self.host.now_ns() / 1_000_000;
                    tracing::info!(target: "schism::nodes", "{} {t_ms} ms: {text}", self.host.name());
                }
            }
        }
        self.record_all(&mut commit);
        Ok(())
    }

    fn record_all(&self, events: &mut Vec<EventKind>) {
        events.drain(..).for_each(|event| self.host.record(event));
    }

    fn record_role(&mut self, name: &str, term: u64) {
        self.term = term;
        let role = parse_role(name);
        if role == Role::Leader {
            self.cluster.record_leader(self.host, term);
        }
        self.host.record_role(role, KeyScope::All, term);
        self.host.sim_state().recorder().label_last_event(self.host.id(), name);
    }

    /// Records a report, except for its commit and compaction, which it returns. Those must wait for the syncs that
    /// precede the output's first message, because a leader may sync its own copy of an entry as it commits it.
    fn record_report(&mut self, report: RaftReport) -> Result<Vec<EventKind>, String> {
        let (cluster, node) = (self.cluster, self.host.id());
        let context = ReportContext {
            node,
            node_by_name: &|name| cluster.router.node_by_name(name),
            leader_of: &|term| lock(&cluster.leaders).get(&term)?.first().copied(),
        };
        let events = self
            .raft
            .apply(report, lock(&cluster.raft_logs).entry(node).or_default(), &context)?;
        let mut commit = Vec::new();
        for event in events {
            match event {
                EventKind::Commit { .. } | EventKind::Purge { .. } => commit.push(event),
                EventKind::Role { term, .. } => self.record_role(&self.raft.role.clone().unwrap_or_default(), term),
                _ => self.host.record(event),
            }
        }
        Ok(commit)
    }

    fn save(&mut self, key: String, value: Option<String>) -> Result<(), StopReason> {
        if let Some(limit) = self.cluster.deployment.disk_bytes {
            let size = |value: usize| (key.len() + value) as u64;
            let freed = self
                .disk
                .read(|rows| rows.get(key.as_bytes()).map_or(0, |value| size(value.len())));
            let new_total = self.saved_bytes - freed + value.as_ref().map_or(0, |value| size(value.len()));
            if new_total > limit {
                return Err(
                    format!("saved {new_total} bytes, but its disk holds only {limit}; remove obsolete data").into(),
                );
            }
            self.saved_bytes = new_total;
        }
        let row = key.into_bytes();
        let change = match value {
            Some(value) => RowChange::Set {
                row,
                value: value.into_bytes(),
            },
            None => RowChange::Remove {
                first: row.clone(),
                last: row,
            },
        };
        Ok(self.disk.write(vec![change])?)
    }

    fn set_timer(&mut self, name: String, after_ms: Option<f64>) {
        if self.raft.election_timer.as_ref() == Some(&name) {
            self.host.record(EventKind::ElectionTimer {
                after_ns: after_ms.map(|ms| (ms * 1e6) as u64),
            });
        }
        let Some(after_ms) = after_ms else {
            self.timers.remove(&name);
            return;
        };
        // A 0 ms timer fires in the next step. Otherwise, a node that keeps resetting such a timer would keep simulated
        // time from advancing.
        let after_ns = ((after_ms * 1e6) as u64).max(1);
        self.timers_set += 1;
        self.timers
            .insert(name, (self.host.local_ns() + after_ns, self.timers_set));
    }
}
