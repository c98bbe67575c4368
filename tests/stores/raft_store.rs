//! Tests of the Raft store: openraft's storage test suites, and the parts of the protocol that the store must enable.

use crate::disk_storage::{open_storage, simulate_single_node};
use crate::{run_expecting, scenario_with};
use bytes::Bytes;
use futures_util::stream;
use openraft::entry::RaftEntry;
use openraft::storage::{RaftLogStorage, RaftSnapshotBuilder, RaftStateMachine};
use openraft::testing::log::{ApplicationStoreBuilder, ApplicationSuite, StoreBuilder, Suite};
use openraft::{Membership, StorageError, StorageHelper};
use schism_checks::Verdict;
use schism_checks::leader_tenures::tenures;
use schism_kv::RAFT;
use schism_kv::kv::{self, ApplyResult, Command, Condition, DEFAULT_MAX_SESSIONS, RequestId};
use schism_kv::raft::node_id::NodeId;
use schism_kv::raft::type_config::{self, Entry, Vote};
use schism_kv::raft::{log_store, state_machine};
use schism_kv::simulation::sim_host::SimHost;
use schism_openraft_node::observer::Observer;
use schism_run::systems::client_protocol::ClientReply;
use schism_run::{CompletedRun, RunOptions};
use schism_sim::disk::block_device::MemoryDevice;
use schism_sim::host::current_host;
use schism_trace::time::ScenarioTime;
use schism_trace::{Event, EventKind, HostId, MessageKind, Role};
use std::io;
use std::sync::{Arc, mpsc};
use std::time::Duration;

type TypeConfig = type_config::TypeConfig<SimHost>;
type LogStore = log_store::LogStore<SimHost>;
type StateMachine = state_machine::StateMachine<SimHost>;

const KEY: Bytes = Bytes::from_static(b"seat");

/// Builds an empty store for each test of openraft's suites.
struct EmptyStore;

impl StoreBuilder<TypeConfig, LogStore, StateMachine> for EmptyStore {
    async fn build(&self) -> Result<((), LogStore, StateMachine), StorageError<TypeConfig>> {
        let storage = open_storage(MemoryDevice::default());
        let host = SimHost::new(current_host());
        let machine = StateMachine::new(host, storage.clone(), DEFAULT_MAX_SESSIONS).unwrap();
        Ok(((), LogStore::new(storage), machine))
    }
}

impl ApplicationStoreBuilder<TypeConfig, LogStore, StateMachine> for EmptyStore {
    type State = Option<Bytes>;

    /// A put, a compare-and-set by another client, and a retry of the put.
    fn entries(&self) -> Vec<Entry> {
        let term = 1;
        let only_voter: u64 = 1;
        let [put_session, cas_session] = [1, 2];
        let log_id = |index| openraft::testing::log_id::<TypeConfig>(term, only_voter.into(), index);
        let command = |session, op| {
            Arc::new(Command {
                request_id: Some(RequestId { session, sequence: 1 }),
                key: KEY,
                op,
            })
        };
        let put = command(put_session, kv::Op::Put("free".into(), Condition::Always));
        let cas = kv::Op::Put("Ana".into(), Condition::Matches("free".into()));

        vec![
            Entry::new_membership(
                log_id(0),
                Membership::new_with_defaults(vec![[only_voter.into()].into()], []),
            ),
            Entry::new_blank(log_id(1)),
            Entry::new_normal(log_id(2), put.clone()),
            Entry::new_normal(log_id(3), command(cas_session, cas)),
            Entry::new_normal(log_id(4), put),
        ]
    }

    fn expected_responses(&self) -> Vec<Option<ApplyResult>> {
        use ApplyResult::{Fresh, Repeated};
        vec![
            None,
            None,
            Some(Fresh(kv::Response::Written)),
            Some(Fresh(kv::Response::Written)),
            Some(Repeated(kv::Response::Written)),
        ]
    }

    fn expected_state(&self) -> Option<Bytes> {
        Some("Ana".into())
    }

    async fn read_state(&self, machine: &mut StateMachine) -> io::Result<Option<Bytes>> {
        Ok(machine.state().read().store.values().get(&KEY).cloned())
    }
}

#[test]
fn storage_passes_the_test_suites_of_openraft() {
    let (finished, results) = mpsc::channel();
    let output = simulate_single_node("", 15_000, 0, move |_| {
        let finished = finished.clone();
        Box::pin(async move {
            Suite::test_all(EmptyStore).await.unwrap();
            ApplicationSuite::test_all(&EmptyStore).await.unwrap();
            finished.send(()).unwrap();
            std::future::pending().await
        })
    });

    assert!(
        results.try_recv().is_ok(),
        "the suites did not finish: {:?}",
        output.panics
    );
}

/// Runs three nodes under one fault at 2 s, and asserts that the run passes.
fn run_under(fault: &str) -> CompletedRun {
    let scenario = scenario_with(3, &format!("{{ at_ms = 2000, {fault} }}"));
    run_expecting(Verdict::Pass, &scenario, RAFT)
}

/// Returns the events of [`run_under`] from the fault onwards.
fn events_under(fault: &str) -> Vec<Event> {
    let mut events = run_under(fault).trace.events;
    events.retain(|event| event.time >= ScenarioTime::from_secs(2));
    events
}

fn first_leader(events: &[Event]) -> &Event {
    events
        .iter()
        .find(|event| matches!(event.kind, EventKind::Role { role: Role::Leader, .. }))
        .unwrap()
}

#[test]
fn pre_vote_keeps_an_isolated_follower_from_raising_the_term() {
    let events = events_under(r#"for_ms = 3000, fault = "isolate", target = "n3""#);

    assert!(events.iter().any(|event| matches!(
        event.kind,
        EventKind::Send {
            class: MessageKind::Vote,
            ..
        }
    )));
    assert_eq!(
        events.iter().find(|event| matches!(event.kind, EventKind::Vote { .. })),
        None
    );
}

#[test]
fn request_for_a_vote_is_repeated_before_the_next_election_timeout() {
    let events = events_under(r#"for_ms = 3000, fault = "isolate", target = "n3""#);
    let is_request = |event: &&Event| {
        matches!(
            event.kind,
            EventKind::Send {
                to: HostId(1),
                class: MessageKind::Vote,
                ..
            }
        )
    };

    let sent_at: Vec<ScenarioTime> = events.iter().filter(is_request).map(|event| event.time).collect();
    assert!(sent_at[1] - sent_at[0] < Duration::from_millis(100), "{sent_at:?}");
}

#[test]
fn follower_does_not_redirect_clients_to_a_silent_leader() {
    let run = run_under(r#"for_ms = 3000, fault = "crash", target = "n1""#);
    let redirects_to_n1 = |after| {
        let replies = run
            .attempts
            .iter()
            .filter(|attempt| attempt.node != HostId(1))
            .filter_map(|attempt| attempt.reply);
        replies
            .filter(|(reply, at)| *at > after && *reply == ClientReply::Refused { hint: Some(HostId(1)) })
            .count()
    };

    assert!(redirects_to_n1(ScenarioTime::from_secs(2)) > 0);
    assert_eq!(redirects_to_n1(ScenarioTime::from_millis(2650)), 0);
}

#[test]
fn replaced_leader_does_not_campaign_when_it_restarts() {
    let events = events_under(r#"for_ms = 3000, fault = "crash", target = "n1""#);

    assert_ne!(first_leader(&events).host, HostId(1));
    assert_eq!(
        events.iter().find(|event| matches!(
            event.kind,
            EventKind::Vote {
                candidate: HostId(1),
                ..
            }
        )),
        None
    );
}

#[test]
fn removed_leader_transfers_leadership_before_any_timer_expires() {
    let events = events_under(r#"for_ms = 3000, fault = "membership", voters = ["n2", "n3"]"#);
    let elected = first_leader(&events);
    assert_ne!(elected.host, HostId(1));
    assert!(elected.time < ScenarioTime::from_millis(2600), "{elected:?}");
}

#[test]
fn leader_replicates_over_links_that_are_slower_than_its_heartbeat() {
    let events = events_under(r#"for_ms = 3000, fault = "latency", a = ["n1"], b = ["n2", "n3"], extra_ms = 60"#);
    assert_eq!(
        events.iter().find(|event| matches!(event.kind, EventKind::Vote { .. })),
        None
    );
}

/// The store relies on this: it neither flushes its commit index nor delays reads after a restart.
#[test]
fn restarted_leader_does_not_resume_its_term() {
    let events = events_under(r#"for_ms = 5, fault = "power_loss", target = "n1""#);

    let first = events
        .iter()
        .find(|event| matches!(event.kind, EventKind::Acknowledge { .. }))
        .unwrap();
    assert!(first.time > first_leader(&events).time, "{first:?}");
}

#[test]
fn restoring_a_volatile_state_machine_is_not_recorded_as_a_received_snapshot() {
    let output = simulate_single_node("", 6000, 0, |host| {
        Box::pin(async move {
            // A node with a volatile state machine restarts with a vote and a snapshot, but has applied nothing.
            let term = 1;
            let node = NodeId::founder(host.id().into());
            let storage = open_storage(MemoryDevice::default());
            let new_machine =
                || StateMachine::new(SimHost::new(host.clone()), storage.clone(), DEFAULT_MAX_SESSIONS).unwrap();
            let machine = new_machine();
            let mut log = LogStore::new(storage.clone());
            log.save_vote(&Vote::new(term, node)).await.unwrap();

            let mut earlier_machine = new_machine();
            let entry = Entry::new_blank(openraft::testing::log_id::<TypeConfig>(term, node, 5));
            earlier_machine.apply(stream::iter([Ok((entry, None))])).await.unwrap();
            earlier_machine.build_snapshot().await.unwrap();

            let observer = Observer::<TypeConfig>::new(host, |id: &NodeId| id.number.into());
            let mut machine = observer.wrap_state_machine(machine);
            StorageHelper::new(&mut log, &mut machine)
                .get_initial_state()
                .await
                .unwrap();
            std::future::pending().await
        })
    });
    let events = output.trace.events;

    assert!(
        events
            .iter()
            .any(|event| matches!(event.kind, EventKind::Restored { upto: Some(_) }))
    );
    assert_eq!(
        events
            .iter()
            .find(|event| matches!(event.kind, EventKind::SnapshotInstalled { .. })),
        None
    );
}

#[test]
fn entry_is_recorded_as_durable_only_when_it_is_flushed() {
    let events = events_under(r#"for_ms = 3000, fault = "slow_disk", target = "n1", extra_ms = 200"#);
    let appends = |node| {
        events.iter().filter_map(move |event| match event.kind {
            EventKind::Append { at, .. } if event.host == HostId(node) => Some((at, event.time)),
            _ => None,
        })
    };

    let (entry, at_follower) = appends(2).nth(5).unwrap();
    let (_, at_leader) = appends(1).find(|(at, _)| *at == entry).unwrap();
    assert!(
        at_leader > at_follower + Duration::from_millis(150),
        "the leader should replicate while it writes"
    );
}

/// The leader builds a newer snapshot several times while n3 installs the first.
#[test]
fn snapshot_that_takes_longer_than_an_election_timeout_is_acknowledged() {
    let faults = r#"
        { fault = "crash", target = "n3", at_ms = 500, for_ms = 1500 },
        { fault = "slow_disk", target = "n3", extra_ms = 1000, at_ms = 2000, for_ms = 4000 },"#;
    let mut scenario = scenario_with(3, faults);
    scenario.settings.snapshot_entries = Some(2);
    scenario.settings.retained_entries = Some(0);
    let events = run_expecting(Verdict::Pass, &scenario, RAFT).trace.events;

    let first_delivery = |wanted| {
        let is_wanted = |event: &&Event| matches!(event.kind, EventKind::Deliver { class, .. } if class == wanted);
        events.iter().find(is_wanted).unwrap().time
    };
    let duration = first_delivery(MessageKind::InstallSnapshotReply) - first_delivery(MessageKind::InstallSnapshot);
    let expected = Duration::from_millis(1000)..Duration::from_millis(2500);
    assert!(expected.contains(&duration), "{duration:?}");
}

#[test]
fn client_opens_a_new_session_when_its_session_has_expired() {
    let mut scenario = scenario_with(3, "");
    scenario.settings.max_sessions = std::num::NonZeroUsize::new(2);
    let run = run_expecting(Verdict::Pass, &scenario, RAFT);

    let mut replies = run.attempts.iter().filter_map(|attempt| attempt.reply);
    assert!(replies.any(|(reply, _)| matches!(reply, ClientReply::SessionExpired { .. })));
    assert_eq!(run.outcome.unknown, 0, "the refusal of a first attempt is definite");
}

/// The votes for n1 wait until another node leads a later term. The third reaches n1, but not that leader.
#[test]
fn node_that_is_cut_off_from_the_leader_for_good_need_not_converge() {
    let faults = r#"{ fault = "pause", target = "n1", at_ms = 15, for_ms = 1400 },
               { fault = "partition", groups = [["n2"], ["n3"]], at_ms = 1300 }"#;
    let mut scenario = scenario_with(3, faults);
    scenario.required_leader = None;
    let run = schism_run::run(&scenario, RAFT, 0, &RunOptions::default()).unwrap();

    assert!(run.outcome.violations.is_empty(), "{:?}", run.outcome.violations);
    let last = tenures(&run.trace).into_iter().max_by_key(|tenure| tenure.from);
    assert_eq!(last.unwrap().term, 1);
}
