//! Tests that clients find a second leader, and that a run does not pass if they could have but did not.

use schism_checks::{CheckName, Verdict};
use schism_kv::{DUAL_PRIMARY, RAFT};
use schism_run::{CompletedRun, RunOptions, System, UnmetRequirement, WriteResponse, run};
use schism_scenario::Scenario;

/// Runs a scenario in which the link between two servers fails, and the clients still reach both.
fn run_with_broken_link(system: System, workload: &str, seed: u64) -> CompletedRun {
    let text = format!(
        "version = 1
        name = 'broken-link'
        title = 'The link between two servers fails'
        sites = [{{ name = 'here', nodes = 2, clients = 3 }}]
        timing = {{ duration_ms = 12000 }}
        workload = {{ {workload} }}
        faults = [{{ fault = 'partition', groups = [['n1'], ['n2']], at_ms = 4000, for_ms = 6000 }}]"
    );
    let scenario = Scenario::parse("broken-link", &text).unwrap().prefer_fast();
    run(&scenario, system, seed, &RunOptions::default()).unwrap()
}

#[test]
fn clients_find_the_second_primary() {
    for seed in 0..10 {
        let dual_primary = run_with_broken_link(DUAL_PRIMARY, "operations = 200", seed).outcome;
        assert!(dual_primary.violates(CheckName::SplitBrain), "seed {seed}");

        let raft = run_with_broken_link(RAFT, "operations = 200", seed).outcome;
        assert_eq!(raft.verdict, Verdict::Pass, "seed {seed}: {:?}", raft.inconclusive);
    }
}

#[test]
fn second_primary_that_gets_no_write_makes_the_run_inconclusive() {
    let script = "script = [
        { at_ms = 3000, client = 0, op = 'put k0=1' },
        { at_ms = 7000, client = 0, op = 'put k0=2', node = 'n1' },
        { at_ms = 8000, client = 1, op = 'get k0', node = 'n1' },
    ]";
    let run = run_with_broken_link(DUAL_PRIMARY, script, 0);

    assert_eq!(run.outcome.verdict, Verdict::Inconclusive);
    assert_eq!(run.concurrent_leaders[0].older, WriteResponse::Acknowledged);
    assert_eq!(run.concurrent_leaders[0].newer, WriteResponse::NotReached);

    let [reason] = &run.reasons[..] else {
        panic!("{:?}", run.reasons);
    };
    assert_eq!(reason.requirement, UnmetRequirement::LeaderReached);
    assert!(reason.message.starts_with("n2 was leader at the same time as n1"));
}

#[test]
fn sticky_clients_may_miss_the_second_primary_but_never_pass() {
    let workload = "operations = 200, clients.sticky = true";
    let verdict = |seed| run_with_broken_link(DUAL_PRIMARY, workload, seed).outcome.verdict;
    let verdicts: Vec<Verdict> = (0..10).map(verdict).collect();

    assert!(verdicts.contains(&Verdict::Inconclusive), "{verdicts:?}");
    assert!(!verdicts.contains(&Verdict::Pass), "{verdicts:?}");
}

#[test]
fn write_that_a_paused_primary_loses_is_not_a_split_brain() {
    let text = "version = 1
        name = 'paused'
        title = 'The primary pauses before it has replicated a write'
        sites = [{ name = 'a', nodes = 1, clients = 1 }, { name = 'b', nodes = 1, clients = 1, standby = true }]
        timing = { duration_ms = 10000 }
        workload.script = [
            { at_ms = 2500, client = 0, op = 'put k0=1' },
            { at_ms = 5000, client = 1, op = 'get k0' },
            { at_ms = 5500, client = 1, op = 'put k0=2' },
        ]
        faults = [
            { fault = 'partition', groups = [['n1'], ['n2']], at_ms = 2400, for_ms = 2000 },
            { fault = 'pause', target = 'n1', at_ms = 2600, for_ms = 5000 },
        ]";
    let scenario = Scenario::parse("paused", text).unwrap();
    let run = run(&scenario, DUAL_PRIMARY, 0, &RunOptions::default()).unwrap();

    assert_eq!(run.outcome.most_specific_failure(), Some(CheckName::LostWrite));
    assert_eq!(run.split_brains, []);
    assert_eq!(run.outcome.two_writers_s, 0.0);
}
