//! The event loop of a lockstep node: sends events to the process one at a time and performs the resulting actions.

use super::SharedState;
use super::election_timer::ElectionTimer;
use super::error::{EnvironmentError, NodeError, ProgramError};
use super::event_journal::HandledEvent;
use super::lockstep_process::{LockstepChild, format_event};
use super::message_router::Mailbox;
use super::message_router::learned_kinds::{MAX_LEADER_FORMS, MessageForm};
use super::node_storage::{NodeStorage, StorageError};
use super::node_timers::NodeTimers;
use super::outbox::{Outbox, json_members, json_string};
use super::output_parser::{Envelope, NodeAction, NodeOutput};
use super::raft_report::{RaftReport, ReportContext, ReportedState, parse_role};
use super::timeout_replay::{LeaderMessage, LiveProcess, Situation, TimeoutReplay};
use schism_sim::executor::host_task::RESTART_DELAY;
use schism_sim::host::{Host, SimStateAccess, lock};
use schism_sim::network::sim_network::MessageMeta;
use schism_trace::{EventKind, HostId, KeyScope, MessageKind, Role};
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of consecutive messages that a node may send to itself. Such messages take no simulated time, so
/// without a limit they could starve other events.
const MAX_SELF_SENDS: usize = 100_000;

/// The `snapshot_entries` in `init` if the scenario has none.
const DEFAULT_SNAPSHOT_ENTRIES: u64 = 100;
/// The `entries_per_message` in `init` if the scenario has none.
const DEFAULT_ENTRIES_PER_MESSAGE: u64 = 50;

/// The reason why a node's event loop stopped.
enum StopReason {
    /// The disk failed.
    Disk(StorageError),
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

impl From<ProgramError> for StopReason {
    fn from(error: ProgramError) -> StopReason {
        StopReason::Process(error.into())
    }
}

/// Runs a node until its host crashes. After a disk failure, restarts the process a second later, as a supervisor
/// would.
pub(crate) async fn run(cluster: Arc<SharedState>, host: Host, first_process: Result<LockstepChild, EnvironmentError>) {
    let mut first_process = Some(first_process);
    loop {
        let mailbox = cluster.router.open_mailbox(&host);
        let started = match first_process.take() {
            Some(started) => started,
            None => LockstepChild::spawn(&cluster.program.argv, host.name()),
        };
        let stop_reason = match started {
            Ok(child) => run_process(&cluster, &host, child, &mailbox).await,
            Err(error) => StopReason::Process(NodeError::Environment(error)),
        };

        match stop_reason {
            StopReason::Disk(error) => {
                tracing::info!(target: "schism::nodes", "{host:?}: disk failed: {error}");
                if let StorageError::Corrupt { .. } = error {
                    host.report_corrupt_data();
                }
                host.record_exit(error);
                host.record(EventKind::Crash);
                host.detach_disk();
                tokio::time::sleep(RESTART_DELAY).await;
                host.record(EventKind::Start);
            }
            StopReason::Process(NodeError::Program(error)) => {
                cluster.report_program_error(&host, &error);
                std::future::pending::<()>().await;
            }
            StopReason::Process(NodeError::Environment(error)) => {
                cluster.abort(host.name(), &error);
                std::future::pending::<()>().await;
            }
        }
    }
}

/// A running node process with its disk, mailbox and timers.
struct RunningNode<'a> {
    cluster: &'a SharedState,
    host: &'a Host,
    child: LockstepChild,
    mailbox: &'a Mailbox,
    disk: NodeStorage<'a>,
    /// The total size of the keys and values on the disk, in bytes.
    saved_bytes: u64,
    timers: NodeTimers,
    election_timer: ElectionTimer,
    timeout_replay: TimeoutReplay,
    term: u64,
    raft: ReportedState,
    /// The number of consecutive messages from the node to itself.
    self_sends: usize,
}

async fn run_process(cluster: &SharedState, host: &Host, child: LockstepChild, mailbox: &Mailbox) -> StopReason {
    let disk = match NodeStorage::open(host) {
        Ok(disk) => disk,
        Err(error) => return StopReason::Disk(error),
    };
    cluster.record_start(host);

    let saved_bytes = disk
        .values()
        .iter()
        .map(|(key, value)| (key.len() + value.len()) as u64)
        .sum();
    let mut node = RunningNode {
        cluster,
        host,
        child,
        mailbox,
        disk,
        saved_bytes,
        timers: NodeTimers::default(),
        election_timer: ElectionTimer::new(&cluster.deployment),
        timeout_replay: TimeoutReplay::default(),
        term: 0,
        raft: ReportedState::default(),
        self_sends: 0,
    };
    let Err(stop_reason) = node.event_loop().await;
    stop_reason
}

impl RunningNode<'_> {
    async fn event_loop(&mut self) -> Result<!, StopReason> {
        let init = self.init_event();
        self.handle(&init, None, None).await?;

        loop {
            if let Some(name) = self.timers.pop_expired(self.host.local_time()) {
                self.self_sends = 0;
                let event = self.format_event("timer", &format!(r#""timer":{}"#, json_string(&name)));
                self.handle(&event, None, Some(&name)).await?;
            } else if let Some((meta, envelope)) = self.mailbox.pop() {
                self.receive(meta, &envelope).await?;
            } else {
                self.wait().await;
            }
        }
    }

    /// Waits until a message arrives or a timer may be due.
    async fn wait(&self) {
        let Some(remaining) = self.timers.next_sleep(self.host.local_time()) else {
            return self.mailbox.wait_for_message().await;
        };

        tokio::select! {
            biased;
            () = self.mailbox.wait_for_message() => {}
            () = self.host.sleep(remaining) => {}
        }
    }

    /// Formats an event line with the node's clock reading and its next random number.
    fn format_event(&self, kind: &str, fields: &str) -> String {
        format_event(kind, self.host.wall_time(), self.host.random(), fields)
    }

    /// Formats the first event of a process, with the node names, the saved data, the timing and the settings.
    fn init_event(&self) -> String {
        let name = json_string(self.host.name());
        let names = serde_json::json!(self.cluster.router.node_names());
        let body = format!(r#"{{"type":"init","msg_id":0,"node_id":{name},"node_ids":{names}}}"#);

        // The values are JSON already.
        let to_member = |(key, value): (&String, &String)| format!("{}:{value}", json_string(key));
        let members: Vec<String> = self.disk.values().iter().map(to_member).collect();
        let disk = members.join(",");

        let (election_min, election_max) = self.cluster.deployment.election_timeout;
        let timing = format!(
            r#"{{"heartbeat_ms":{},"election_min_ms":{},"election_max_ms":{}}}"#,
            self.cluster.deployment.heartbeat.as_millis(),
            election_min.as_millis(),
            election_max.as_millis()
        );

        let deployment = &self.cluster.deployment;
        let settings = serde_json::json!({
            "entries_per_message": deployment.entries_per_message.unwrap_or(DEFAULT_ENTRIES_PER_MESSAGE),
            "snapshot_entries": deployment.snapshot_entries.unwrap_or(DEFAULT_SNAPSHOT_ENTRIES),
        });

        let message = format!(r#""src":"schism","dest":{name},"body":{body}"#);
        let fields = format!(r#"{message},"disk":{{{disk}}},"timing":{timing},"settings":{settings}"#);
        self.format_event("init", &fields)
    }

    async fn receive(&mut self, meta: Option<MessageMeta>, envelope: &Envelope) -> Result<(), StopReason> {
        match &meta {
            Some(_) => self.self_sends = 0,
            None => {
                self.self_sends += 1;
                if self.self_sends > MAX_SELF_SENDS {
                    let message_type = envelope.header.kind.clone();
                    return Err(ProgramError::EndlessSelfSends { message_type }.into());
                }
            }
        }

        let stale = meta.as_ref().and_then(|meta| self.as_stale(meta.from, envelope));
        let role = stale.as_ref().and_then(|_| self.raft.role.clone());
        let timers_set = self.timers.set_count();
        let old_vote = self.raft.vote();
        if let Some(meta) = meta {
            lock(&self.mailbox.open_requests).receive(meta, envelope);
        }

        let event = self.format_event("message", &json_members(envelope));
        self.handle(&event, meta.as_ref(), None).await?;

        if let Some(stale) = stale
            && let Some(role) = role
        {
            let situation = Situation {
                role,
                message_type: envelope.header.kind.clone(),
                has_set_timer: self.timers.set_count() > timers_set,
            };
            self.measure_timeout(&stale, situation).map_err(NodeError::from)?;
        }

        if self.cluster.requires_raft_state
            && let Some(meta) = &meta
        {
            self.learn_vote_request(meta.from, envelope, old_vote);
            self.learn_heartbeat(meta, envelope)?;
        }
        Ok(())
    }

    /// Notes the form of the message that the node has just handled, if it has won its sender the node's vote.
    fn learn_vote_request(&self, from: HostId, envelope: &Envelope, old_vote: (u64, Option<HostId>)) {
        let has_won_vote = self.raft.vote() != old_vote && self.raft.vote() == (self.term, Some(from));
        // Some programs record the leader that they follow as their vote.
        if has_won_vote && !self.cluster.has_led(from, self.term) {
            let mut learned = lock(&self.cluster.router.learned_kinds);
            learned.vote_requests.insert(MessageForm::of(envelope));
        }
    }

    /// Measures whether the message that the node has just handled is a heartbeat, if it is the first of its form that
    /// a follower has received from its leader.
    fn learn_heartbeat(&self, meta: &MessageMeta, envelope: &Envelope) -> Result<(), NodeError> {
        let is_from_own_leader = envelope.leader_term == Some(self.term);
        let is_follower = self.raft.parsed_role() == Some(Role::Follower);
        let is_known = match meta.class {
            MessageKind::AppendEntries | MessageKind::Heartbeat => true,
            MessageKind::InstallSnapshot => {
                let logs = lock(&self.cluster.raft_logs);
                logs.get(&meta.from).is_some_and(|log| log.has_snapshot())
            }
            _ => false,
        };
        if is_known || !is_from_own_leader || !is_follower || !self.timeout_replay.has_all_events() {
            return Ok(());
        }

        let form = MessageForm::of(envelope);
        let mut learned = lock(&self.cluster.router.learned_kinds);
        if learned.is_heartbeat.contains_key(&form) {
            return Ok(());
        }
        if learned.is_heartbeat.len() == MAX_LEADER_FORMS {
            return Err(ProgramError::TooManyForms { max: MAX_LEADER_FORMS }.into());
        }

        let message = LeaderMessage {
            envelope,
            leader: meta.from,
            leader_term: self.term,
        };
        let prevented_timeout = self.timeout_replay.measure(&self.live_process(), &message)?;
        learned.is_heartbeat.insert(form, prevented_timeout.is_some());
        Ok(())
    }

    /// Returns the message if it comes from the leader of an earlier term, and the scenario checks the reaction to it.
    fn as_stale<'a>(&self, from: HostId, envelope: &'a Envelope) -> Option<LeaderMessage<'a>> {
        let leader_term = envelope.leader_term?;
        // If the sender has been elected again, the node does hear from its current leader.
        if !self.cluster.requires_raft_state || leader_term >= self.term || self.cluster.has_led(from, self.term) {
            return None;
        }

        Some(LeaderMessage {
            envelope,
            leader: from,
            leader_term,
        })
    }

    /// Records in the trace if the message that the node has just handled keeps it from timing out.
    fn measure_timeout(&mut self, message: &LeaderMessage, situation: Situation) -> Result<(), EnvironmentError> {
        // A node that has adopted the sender's term breaks another rule.
        let is_still_stale = message.leader_term < self.term;
        if !is_still_stale || !self.raft.may_campaign() || !self.timeout_replay.claim(situation) {
            return Ok(());
        }

        if let Some(event) = self.timeout_replay.measure(&self.live_process(), message)? {
            self.host.record(event);
        }
        Ok(())
    }

    fn live_process(&self) -> LiveProcess<'_> {
        let self_messages = self.mailbox.local_messages();
        LiveProcess {
            cluster: self.cluster,
            host: self.host,
            term: self.term,
            timers: &self.timers,
            self_messages: self_messages.iter().map(|envelope| json_members(envelope)).collect(),
        }
    }

    /// Sends an event to the process and performs the resulting actions in order. `meta` identifies a message that has
    /// arrived over the network, and `timer` a timer that has expired.
    async fn handle(&mut self, event: &str, meta: Option<&MessageMeta>, timer: Option<&str>) -> Result<(), StopReason> {
        if self.cluster.requires_raft_state {
            self.timeout_replay.record(event);
        }
        if let Some(journal) = &self.cluster.journal {
            journal.begin(self.host, event);
        }
        if let Some(meta) = meta {
            self.host.record(meta.deliver_event());
        }

        let NodeOutput { actions, reports, text } = self.cluster.send_event(self.host, &mut self.child, event)?;
        self.update_journal(|handled| handled.output = text);

        // The program changed its state before any of the actions took place.
        let old_term = self.term;
        let mut deferred_commit = Vec::new();
        for report in reports {
            self.record_and_clear(&mut deferred_commit);
            deferred_commit = self.record_report(report)?;
        }
        self.update_journal(|handled| {
            let logs = lock(&self.cluster.raft_logs);
            handled.state = logs.get(&self.host.id()).and_then(|log| self.raft.summarize(log));
        });

        if let Some(timer) = timer
            && self.term > old_term
            && self.raft.parsed_role() == Some(Role::Candidate)
        {
            self.election_timer.confirm(timer);
        }

        // A commit is recorded after the syncs that precede the first message.
        for action in actions {
            if matches!(action, NodeAction::Send(_)) {
                self.record_and_clear(&mut deferred_commit);
            }
            self.perform(action, meta).await?;
        }
        self.record_and_clear(&mut deferred_commit);
        self.update_journal(|handled| handled.timers = Some(self.timers.names()));
        Ok(())
    }

    fn update_journal(&self, change: impl FnOnce(&mut HandledEvent)) {
        if let Some(journal) = &self.cluster.journal {
            journal.update(self.host, change);
        }
    }

    /// Performs an action. `meta` identifies the message that has caused it, if any.
    async fn perform(&mut self, action: NodeAction, meta: Option<&MessageMeta>) -> Result<(), StopReason> {
        match action {
            NodeAction::Send(message) => {
                let outbox = Outbox {
                    cluster: self.cluster,
                    host: self.host,
                    mailbox: self.mailbox,
                    term: self.term,
                    is_leader: self.raft.parsed_role() == Some(Role::Leader),
                };
                outbox.send(message, meta)?;
            }
            NodeAction::Timer { name, after } => self.set_timer(name, after),
            NodeAction::Save { key, value } => self.save(key, value.map(|value| value.get().to_owned()))?,
            NodeAction::Sync => {
                tokio::time::sleep(self.host.disk_latency()).await;
                self.disk.sync()?;
            }
            // The Raft state includes the role.
            NodeAction::Role { .. } if self.raft.role.is_some() => {}
            NodeAction::Role { name, term } => self.record_role(&name, term),
            NodeAction::Log(text) => {
                let t_ms = self.host.now().as_millis();
                tracing::info!(target: "schism::nodes", "{} {t_ms} ms: {text}", self.host.name());
            }
        }
        Ok(())
    }

    fn record_and_clear(&self, events: &mut Vec<EventKind>) {
        for event in events.drain(..) {
            self.host.record(event);
        }
    }

    fn record_role(&mut self, name: &str, term: u64) {
        self.term = term;
        let role = parse_role(name);
        if role == Role::Leader {
            self.cluster.record_leader(self.host, term, name);
        }
        self.host.record_role(role, KeyScope::All, term);
        self.host.sim_state().recorder().label_last_event(self.host.id(), name);
    }

    /// Records a report, except for its commit and compaction, which it returns. Those must wait for the syncs that
    /// precede the output's first message, because a leader may sync its own copy of an entry as it commits it.
    fn record_report(&mut self, report: RaftReport) -> Result<Vec<EventKind>, ProgramError> {
        let cluster = self.cluster;
        let node = self.host.id();
        let context = ReportContext {
            node,
            node_by_name: &|name| cluster.router.node_by_name(name),
            leader_of: &|term| lock(&cluster.leaders).get(&term)?.first().copied(),
            requires_progress: cluster.requires_raft_state && cluster.deployment.nodes().count() > 1,
        };
        let applied = self
            .raft
            .apply(report, lock(&cluster.raft_logs).entry(node).or_default(), &context);
        if let Err(error) = &applied {
            self.update_journal(|handled| handled.rejected_change = error.rejected_change());
        }
        let events = applied?;

        let mut deferred = Vec::new();
        for event in events {
            match event {
                EventKind::Commit { .. } | EventKind::Purge { .. } => deferred.push(event),
                EventKind::Role { term, .. } => {
                    // Record the role under the program's own name for it.
                    let name = self.raft.role.clone().unwrap_or_default();
                    self.record_role(&name, term);
                }
                _ => self.host.record(event),
            }
        }
        Ok(deferred)
    }

    /// Updates the size of the saved data for a change of `key`, if the disk has a limit.
    fn account_for_save(&mut self, key: &str, value: Option<&str>) -> Result<(), ProgramError> {
        let Some(limit) = self.cluster.deployment.disk_bytes else {
            return Ok(());
        };

        let row_bytes = |value_bytes: usize| (key.len() + value_bytes) as u64;
        let old_value_bytes = self.disk.values().get(key).map(String::len);
        let freed = old_value_bytes.map_or(0, row_bytes);
        let added = value.map_or(0, |value| row_bytes(value.len()));

        let saved = self.saved_bytes - freed + added;
        if saved > limit {
            return Err(ProgramError::DiskFull { saved, limit });
        }
        self.saved_bytes = saved;
        Ok(())
    }

    fn save(&mut self, key: String, value: Option<String>) -> Result<(), StopReason> {
        self.account_for_save(&key, value.as_deref())?;
        Ok(self.disk.save(key, value)?)
    }

    fn set_timer(&mut self, name: String, after: Option<Duration>) {
        let may_campaign = self.raft.may_campaign();
        if let Some(event) = self.election_timer.observe(&name, after, may_campaign, &self.timers) {
            self.host.record(event);
        }
        self.timers.set(name, after, self.host.local_time());
    }
}
