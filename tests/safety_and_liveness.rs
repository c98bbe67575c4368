//! Property tests of safety and liveness across cluster layouts, every kind of network and process fault, and
//! duplicated messages. Set `PROPTEST_CASES` and `PROPTEST_RNG_SEED` to choose the number of cases and the seed.

mod strategies;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::TestCaseResult;
use schism_core::check::CheckName;
use schism_core::fault::schedule::MessageChaos;
use schism_core::run::{CompletedRun, RunOptions, run};
use schism_core::scenario::{Scenario, SiteConfig, built_in_scenarios};
use schism_core::trace::{EventKind, HostId, MessageKind, Role};
use schism_kv::{DUAL_PRIMARY, RAFT};
use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use strategies::{any_fault, assume_conclusive, config, record_failure};

/// Returns a scenario without faults that has the given number of nodes in each site.
fn cluster(nodes_per_site: &[u16]) -> Scenario {
    let text = r#"
        version = 1
        name = "property"
        title = "A generated case"
        sites = [{ name = "s1", nodes = 3, clients = 2 }]
        latency = { local_ms = 2, wan_ms = 8 }
        timing = { tick_ms = 2, duration_ms = 8000, heartbeat_ms = 100, election_min_ms = 300, election_max_ms = 600 }
        workload = { start_ms = 500, delete = 1 }
    "#;
    let scenario = Scenario::parse("property", text).unwrap();
    let site = |(number, &nodes)| SiteConfig { name: format!("s{number}"), nodes, ..scenario.sites[0].clone() };
    Scenario { sites: (1..).zip(nodes_per_site).map(site).collect(), ..scenario.clone() }
}

/// A generated scenario. It prints briefly, so that the replay command of a failure stays on the screen.
struct Case(Scenario);

impl fmt::Debug for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Scenario { sites, messages, faults, .. } = &self.0;
        write!(f, "nodes per site {:?}, {messages:?}", Vec::from_iter(sites.iter().map(|site| site.nodes)))?;
        faults.iter().try_for_each(|fault| write!(f, "\n  {fault:?}"))
    }
}

/// Generates scenarios with one of `layouts`, a workload, background message faults and up to `max_faults` other
/// faults.
fn scenarios(layouts: &'static [&'static [u16]], max_faults: usize) -> impl Strategy<Value = Case> {
    let messages = (0..30_000u32, 0..100_000u32, 0..60_000u32, 0..4u64).prop_map(
        |(loss_ppm, reorder_ppm, duplicate_ppm, jitter_ms)| MessageChaos {
            loss_ppm,
            reorder_ppm,
            reorder_ms: 60,
            duplicate_ppm,
            jitter_ms,
        },
    );
    let with_faults = prop::sample::select(layouts).prop_flat_map(move |layout| {
        vec(any_fault(&cluster(layout)), 0..=max_faults).prop_map(|faults| Scenario { faults, ..cluster(layout) })
    });
    (with_faults, messages, 200..400u32, 2..6u32).prop_map(|(mut scenario, messages, operations, keys)| {
        (scenario.messages, scenario.workload.operations, scenario.workload.keys) = (messages, operations, keys);
        Case(scenario)
    })
}

const LAYOUTS: &[&[u16]] = &[&[3], &[1, 1, 1], &[3, 2], &[2, 2, 1]];

/// Asserts that the run is conclusive and passes every check that `is_required` selects.
fn assert_checks_pass(property: &str, run: &CompletedRun, is_required: fn(CheckName) -> bool) -> TestCaseResult {
    if let Some(violation) = run.outcome.violations.iter().find(|violation| is_required(violation.check)) {
        let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{property}.toml"));
        return Err(record_failure(
            run,
            &format!("{}: {}", violation.check.name(), violation.certificate.explanation),
            &path,
        ));
    }
    assume_conclusive(run)
}

proptest! {
    #![proptest_config(config(32))]

    #[test]
    fn raft_is_safe_under_every_kind_of_fault(Case(scenario) in scenarios(LAYOUTS, 4), seed: u64) {
        let run = run(&scenario, RAFT, seed, &RunOptions::default()).unwrap();
        assert_checks_pass("raft_is_safe", &run, CheckName::is_safety)?;
    }

    #[test]
    fn raft_is_live_after_every_kind_of_fault(Case(scenario) in scenarios(LAYOUTS, 4), seed: u64) {
        let run = run(&scenario, RAFT, seed, &RunOptions::default()).unwrap();
        assert_checks_pass("raft_is_live", &run, CheckName::is_liveness)?;
    }

    #[test]
    fn raft_passes_every_check_under_message_faults_alone(Case(scenario) in scenarios(LAYOUTS, 0), seed: u64) {
        let run = run(&scenario, RAFT, seed, &RunOptions::default()).unwrap();
        assert_checks_pass("raft_under_message_faults", &run, |_| true)?;
    }

    /// Messages are lost, delayed and duplicated, but no node is silent long enough to be suspected of having crashed.
    #[test]
    fn dual_primary_passes_every_check_without_a_partition(Case(scenario) in scenarios(&[&[3, 2]], 0), seed: u64) {
        let run = run(&scenario, DUAL_PRIMARY, seed, &RunOptions::default()).unwrap();
        assert_checks_pass("dual_primary_without_partition", &run, |_| true)?;
    }
}

/// Returns `true` if a request of this kind reached a node whose term was higher than the term in which the request was
/// sent.
fn has_stale_delivery(run: &CompletedRun, kind: MessageKind) -> bool {
    let mut terms: BTreeMap<HostId, u64> = BTreeMap::new();
    let mut sent_in = BTreeMap::new();
    run.trace.events.iter().any(|event| {
        let term = terms.entry(event.host).or_default();
        match event.kind {
            EventKind::Vote { term: now, .. } => *term = now,
            EventKind::Send { message, class, .. } if class == kind => {
                sent_in.insert(message, *term);
            }
            EventKind::Deliver { message, class, .. } if class == kind => {
                return sent_in.get(&message).is_some_and(|sent| *term > *sent);
            }
            _ => {}
        }
        false
    })
}

#[test]
fn stale_append_entries_and_votes_reach_openraft() {
    let chaos = schism_core::scenario::load("chaos").unwrap();
    let runs = (0..8).map(|seed| run(&chaos, RAFT, seed, &RunOptions::default()).unwrap());
    let (mut append, mut vote) = (false, false);
    for run in runs {
        append |= has_stale_delivery(&run, MessageKind::AppendEntries);
        vote |= has_stale_delivery(&run, MessageKind::Vote);
        if append && vote {
            return;
        }
    }
    panic!(
        "expected stale AppendEntries and Vote deliveries within 8 seeds; found AppendEntries: {append}, Vote: {vote}"
    );
}

#[test]
fn leader_role_is_recorded_once_per_term() {
    let run = run(&cluster(&[3]), RAFT, 1, &RunOptions::default()).unwrap();
    let leaders =
        run.trace.events.iter().filter(|event| matches!(event.kind, EventKind::Role { role: Role::Leader, .. }));
    assert_eq!(leaders.count(), 1);
}

#[test]
fn generated_faults_are_valid_in_every_built_in_scenario() {
    for base in built_in_scenarios() {
        proptest!(config(50), |(faults in prop::collection::vec(any_fault(&base), 1..4))| {
            let checked = Scenario { faults, ..base.clone() }.validate();
            prop_assert!(checked.is_ok(), "{checked:?}");
        });
    }
}
