//! Snapshot test of the exact sequence of candidates that the shrinker tries for various failure conditions.
//!
//! The cost of shrinking is the number of runs, and almost any change to the shrinker affects that number. A change to
//! the sequence fails this test, which prints the new table for review.

use super::*;
use std::fmt::Write;
use std::sync::Mutex;

/// An operation ID that is not in the script.
const FINAL_READ: u32 = 1_000_000;

/// What a failing run reports.
#[derive(Default)]
struct Evidence {
    /// The operation IDs in each certificate.
    operations: Vec<Vec<u32>>,
    /// The time at which the violation became certain.
    at_ms: Option<u64>,
}

/// An oracle that reports evidence and keeps a running hash of all candidates.
struct HashingOracle<F> {
    fails: F,
    sequence_hash: Mutex<u64>,
}

impl<F: Fn(&RunSpec) -> Option<Evidence> + Sync> ShrinkOracle for HashingOracle<F> {
    fn run(&self, candidate: &RunSpec) -> TrialResult {
        let mut sequence_hash = self.sequence_hash.lock().unwrap();
        *sequence_hash = rng::hash_bytes(*sequence_hash, outline(candidate).as_bytes());

        let evidence = (self.fails)(candidate);
        let trial = FakeOracle(|_: &RunSpec| evidence.is_some()).run(candidate);
        let Some(Evidence { operations, at_ms }) = evidence else {
            return trial;
        };

        let failed = vec![FailedCheck {
            operations,
            ..FailedCheck::new(BROKEN, "it is")
        }];
        TrialResult {
            failed,
            at: at_ms.map(ScenarioTime::from_millis),
            ..trial
        }
    }
}

/// Formats the fields that shrinking changes, independently of the run file format.
fn outline(spec: &RunSpec) -> String {
    let mut text = format!(
        "{:?} jitter {}",
        RunSize::from_spec(spec),
        spec.settings.messages.jitter_ms
    );
    for fault in &spec.faults {
        write!(text, "\n{} {:?} {}", fault.at_ms, fault.for_ms, fault.kind).unwrap();
    }
    for op in &spec.script {
        write!(text, "\n{} {} {} {:?}", op.id, op.client, op.at_us, op.op).unwrap();
    }
    for message_fault in spec.message_faults.iter().flatten() {
        write!(text, "\n{:?}", message_fault.key).unwrap();
    }
    text
}

/// Shrinks one case and returns a summary line: the number of runs, the final size, and the hash of all candidates.
fn summarize_case(name: &str, simulated_s: u64, fails: impl Fn(&RunSpec) -> Option<Evidence> + Sync) -> String {
    let oracle = HashingOracle {
        fails,
        sequence_hash: Mutex::new(0),
    };
    let limits = ShrinkLimits {
        jobs: 1,
        simulated_ms: simulated_s * 1000,
    };

    let shrunk = shrink(&recorded(3), BROKEN, &oracle, &limits).unwrap();
    let sequence_hash = *oracle.sequence_hash.lock().unwrap();

    let parallel = shrink(&recorded(3), BROKEN, &oracle, &ShrinkLimits { jobs: 3, ..limits }).unwrap();
    assert_eq!(shrunk, parallel, "{name}");

    let RunSize {
        faults,
        message_faults,
        operations,
        nodes,
        clients,
        keys,
        duration_ms,
    } = shrunk.after;
    let needed = shrunk.necessity.iter().filter(|row| row.needed).count();
    format!(
        "{name}: {} runs, {faults} faults, {message_faults} message faults, {operations} operations, {nodes} nodes, \
         {clients} clients, {keys} keys, {duration_ms} ms, {needed} needed, {sequence_hash:016x}\n",
        shrunk.trials
    )
}

/// Requires a partition and two operations, which it reports as evidence.
fn needs_reported_operations(spec: &RunSpec) -> Option<Evidence> {
    let fails =
        has_kind(spec, &Partition { groups: Vec::new() }.into()) && has_operation(spec, 40) && has_operation(spec, 90);
    fails.then(|| Evidence {
        operations: vec![vec![40, 90], vec![7]],
        at_ms: Some(21_000),
    })
}

/// Fails if the run has a fault and operation 40. The failure is exposed by scripted operations if operations 90
/// and 120 are also present, and otherwise only by a final read.
fn may_need_final_reads(spec: &RunSpec) -> Option<Evidence> {
    let fails = RunSize::from_spec(spec).faults > 0 && has_operation(spec, 40);
    let second = if has_operation(spec, 90) && has_operation(spec, 120) {
        90
    } else {
        FINAL_READ
    };
    fails.then(|| Evidence {
        operations: vec![vec![40, second]],
        at_ms: Some(21_000),
    })
}

/// Always fails for a large run, and occasionally for a small one. Exercises random restarts.
fn needs_race(spec: &RunSpec) -> Option<Evidence> {
    let lucky = rng::hash_bytes(5, outline(spec).as_bytes()).is_multiple_of(40);
    let RunSize { operations, faults, .. } = RunSize::from_spec(spec);
    let is_large = operations > 60 && faults > 2;
    let fails = is_large || (operations > 2 && lucky);
    fails.then(Evidence::default)
}

/// Requires jitter, the given number of message faults, and four operations.
fn needs_message_faults(message_faults: usize) -> impl Fn(&RunSpec) -> Option<Evidence> + Sync {
    move |spec| {
        let size = RunSize::from_spec(spec);
        let fails =
            spec.settings.messages.jitter_ms > 0 && size.message_faults >= message_faults && size.operations > 3;
        fails.then(|| Evidence {
            operations: Vec::new(),
            at_ms: Some(9_000),
        })
    }
}

/// Requires one operation. While there are message faults, that operation exposes the failure; otherwise a final read
/// exposes it.
fn is_seen_later_without_message_faults(spec: &RunSpec) -> Option<Evidence> {
    let exposed_by = if RunSize::from_spec(spec).message_faults > 0 {
        40
    } else {
        FINAL_READ
    };
    has_operation(spec, 40).then(|| Evidence {
        operations: vec![vec![exposed_by]],
        at_ms: Some(21_000),
    })
}

/// Requires a fault while there are message faults.
fn needs_fault_while_message_faults_remain(spec: &RunSpec) -> Option<Evidence> {
    let size = RunSize::from_spec(spec);
    let fails = size.message_faults == 0 || size.faults > 0;
    fails.then(Evidence::default)
}

/// Requires four operations, the second of which must remain a CAS.
fn needs_cas() -> impl Fn(&RunSpec) -> Option<Evidence> + Sync {
    let cas = |spec: &RunSpec| -> Vec<u32> {
        let script = spec.script.iter();
        script
            .filter(|op| matches!(op.op, Op::Cas { .. }))
            .map(|op| op.id)
            .collect()
    };

    let needed = cas(&recorded(3).spec)[..4].to_vec();
    move |spec| {
        let fails = needed.iter().all(|id| has_operation(spec, *id)) && cas(spec).contains(&needed[1]);
        fails.then(Evidence::default)
    }
}

/// Requires a long, late fault, followed shortly by operations of two clients on different keys.
fn needs_long_fault(spec: &RunSpec) -> Option<Evidence> {
    let long_fault = spec
        .faults
        .iter()
        .find(|fault| fault.for_ms.is_some_and(|length| length > 700) && fault.at_ms >= 1500)?;

    let soon_ms = long_fault.at_ms..long_fault.at_ms + 2500;
    let mut operations = spec.script.iter().filter(|op| soon_ms.contains(&op.at().as_millis()));
    let first = operations.next()?;
    let other = operations.find(|op| op.client != first.client && op.op.key() != first.op.key())?;

    let fails = RunSize::from_spec(spec).nodes > 2;
    fails.then(|| Evidence {
        operations: vec![vec![first.id, other.id]],
        at_ms: Some(soon_ms.end),
    })
}

/// Requires elements chosen by `seed`, and reports no operations as evidence.
fn needs_random_elements(seed: u64) -> impl Fn(&RunSpec) -> Option<Evidence> + Sync {
    let fails = random_condition(seed);
    let at_ms = if seed.is_multiple_of(4) {
        None
    } else {
        Some(3000 * seed)
    };
    move |spec| {
        fails(spec).then(|| Evidence {
            operations: Vec::new(),
            at_ms,
        })
    }
}

#[test]
fn candidate_sequence_matches_snapshot() {
    // Each case has a name, a budget in simulated seconds, and the condition under which a run fails.
    let unbounded = u64::MAX / 1000;
    let mut actual = [
        summarize_case("evidence", unbounded, needs_reported_operations),
        summarize_case("evidence, small budget", 700, needs_reported_operations),
        summarize_case("close", unbounded, may_need_final_reads),
        summarize_case("close, small budget", 500, may_need_final_reads),
        summarize_case("close, tiny budget", 150, may_need_final_reads),
        summarize_case("race", unbounded, needs_race),
        summarize_case("race, small budget", 3000, needs_race),
        summarize_case("13 messages", unbounded, needs_message_faults(13)),
        summarize_case("8 messages", unbounded, needs_message_faults(8)),
        summarize_case("13 messages, no budget", 1, needs_message_faults(13)),
        summarize_case("message faults", unbounded, is_seen_later_without_message_faults),
        summarize_case(
            "one until another, no budget",
            1,
            needs_fault_while_message_faults_remain,
        ),
        summarize_case("comparison", unbounded, needs_cas()),
        summarize_case("time", unbounded, needs_long_fault),
        summarize_case("time, small budget", 300, needs_long_fault),
    ]
    .concat();

    for budget in [190, 320] {
        let name = format!("message faults, budget {budget}");
        actual += &summarize_case(&name, budget, is_seen_later_without_message_faults);
    }
    for seed in 0..16 {
        actual += &summarize_case(&format!("whim {seed}"), unbounded, needs_random_elements(seed));
    }

    assert_eq!(
        actual,
        include_str!("candidate_sequence.txt"),
        "the new table:\n{actual}"
    );
}
