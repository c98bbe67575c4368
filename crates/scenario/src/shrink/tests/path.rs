//! The whole way that shrinking takes, candidate by candidate, for failures that need different things.
//!
//! How many runs it takes is what a shrinker costs, and nearly every line decides that. So the candidates themselves are pinned: a
//! change that alters one fails here, prints the new table, and has to be worth it.

use super::*;
use std::fmt::Write;
use std::sync::Mutex;

/// What a run shows: the operations that its certificates rest on, and when it was undeniable.
struct Shown(Vec<Vec<u32>>, Option<u64>);

/// A failure that tells its evidence, and a hash of all candidates so far.
struct Watched<F>(F, Mutex<u64>);

impl<F: Fn(&Scenario) -> Option<Shown> + Sync> Oracle for Watched<F> {
    fn run(&self, candidate: &Scenario) -> Trial {
        let mut path = self.1.lock().unwrap();
        *path = rng::hash_bytes(*path, outline(candidate).as_bytes());
        let shown = (self.0)(candidate);
        let trial = Fake(|_: &Scenario| shown.is_some()).run(candidate);
        let Some(Shown(operations, at_ms)) = shown else { return trial };
        let failed = vec![Failed { operations, ..Failed::named("broken", "it is") }];
        Trial { failed, at_ns: at_ms.map(|ms| ms * 1_000_000), ..trial }
    }
}

/// What shrinking changes, whatever the format of scenario files is.
fn outline(scenario: &Scenario) -> String {
    let form = explicit(scenario);
    let mut text = format!("{:?} jitter {}", Size::of(scenario), scenario.messages.jitter_ms);
    for fault in &form.schedule {
        write!(text, "\n{} {:?} {}", fault.at_ms, fault.for_ms, fault.kind).unwrap();
    }
    for op in &form.script {
        write!(text, "\n{} {} {} {:?}", op.id, op.client, op.at_us, op.op).unwrap();
    }
    for message_fault in form.message_faults.iter().flatten() {
        write!(text, "\n{:?}", message_fault.place).unwrap();
    }
    text
}

/// A case in one line: runs, what is left, and the way there.
fn way(name: &str, simulated_s: u64, fails: impl Fn(&Scenario) -> Option<Shown> + Sync) -> String {
    let oracle = Watched(fails, Mutex::new(0));
    let limits = Limits { jobs: 1, simulated_ms: simulated_s * 1000 };
    let shrunk = shrink(&recorded(3), "broken", &oracle, &limits).unwrap();
    let path = *oracle.1.lock().unwrap();
    let parallel = shrink(&recorded(3), "broken", &oracle, &Limits { jobs: 3, ..limits }).unwrap();
    assert_eq!(shrunk, parallel, "{name}");
    let Size { faults, message_faults, operations, nodes, clients, keys, duration_ms } = shrunk.after;
    let needed = shrunk.necessity.iter().filter(|row| row.needed).count();
    format!(
        "{name}: {} runs, {faults} faults, {message_faults} message faults, {operations} operations, {nodes} nodes, {clients} clients, {keys} keys, \
         {duration_ms} ms, {needed} needed, {path:016x}\n",
        shrunk.trials
    )
}

/// Needs two operations, which it names, and a fault of the same kind as the third.
fn rests_on_evidence(scenario: &Scenario) -> Option<Shown> {
    let fails = has_kind(scenario, &Partition { groups: Vec::new() }.into())
        && has_operation(scenario, 40)
        && has_operation(scenario, 90);
    fails.then(|| Shown(vec![vec![40, 90], vec![7]], Some(21_000)))
}

/// The same without the second operation, but then only an operation that closes the run shows it.
fn may_rest_on_the_close(scenario: &Scenario) -> Option<Shown> {
    let fails = Size::of(scenario).faults > 0 && has_operation(scenario, 40);
    let second = if has_operation(scenario, 90) && has_operation(scenario, 120) { 90 } else { 1_000_000 };
    fails.then(|| Shown(vec![vec![40, second]], Some(21_000)))
}

/// A large run always fails, a small one if luck has it: what a leap is for.
fn takes_a_race(scenario: &Scenario) -> Option<Shown> {
    let lucky = rng::hash_bytes(5, outline(scenario).as_bytes()).is_multiple_of(40);
    let Size { operations, faults, .. } = Size::of(scenario);
    (operations > 60 && faults > 2 || operations > 2 && lucky).then(|| Shown(Vec::new(), None))
}

/// Needs jitter, so many message faults, and four operations.
fn takes_messages(message_faults: usize) -> impl Fn(&Scenario) -> Option<Shown> + Sync {
    move |scenario| {
        let size = Size::of(scenario);
        let fails = scenario.messages.jitter_ms > 0 && size.message_faults >= message_faults && size.operations > 3;
        fails.then(|| Shown(Vec::new(), Some(9_000)))
    }
}

/// Needs an operation, which alone shows it as long as there are message faults. Without them an operation that closes the run does.
fn is_seen_later_without_message_faults(scenario: &Scenario) -> Option<Shown> {
    let shown_by = if Size::of(scenario).message_faults > 0 { 40 } else { 1_000_000 };
    has_operation(scenario, 40).then(|| Shown(vec![vec![shown_by]], Some(21_000)))
}

/// Needs a fault as long as there are message faults.
fn needs_one_until_the_other_is_gone(scenario: &Scenario) -> Option<Shown> {
    (Size::of(scenario).message_faults == 0 || Size::of(scenario).faults > 0).then(|| Shown(Vec::new(), None))
}

/// Needs four operations, the second of which compares.
fn takes_a_comparison() -> impl Fn(&Scenario) -> Option<Shown> + Sync {
    let cas = |scenario: &Scenario| -> Vec<u32> {
        let script = explicit(scenario).script.iter();
        script.filter(|op| matches!(op.op, Op::Cas { .. })).map(|op| op.id).collect()
    };
    let needed = cas(&recorded(3))[..4].to_vec();
    move |scenario| {
        let fails = needed.iter().all(|id| has_operation(scenario, *id)) && cas(scenario).contains(&needed[1]);
        fails.then(|| Shown(Vec::new(), None))
    }
}

/// Needs a fault that lasts, at its time, and clients of two sites that ask for it soon after.
fn takes_its_time(scenario: &Scenario) -> Option<Shown> {
    let form = explicit(scenario);
    let lasts =
        form.schedule.iter().find(|fault| fault.for_ms.is_some_and(|length| length > 700) && fault.at_ms >= 1500)?;
    let soon = |op: &&ScriptedOp| op.at_us / 1000 >= lasts.at_ms && op.at_us / 1000 < lasts.at_ms + 2500;
    let mut asked = form.script.iter().filter(soon);
    let first = asked.next()?;
    let other = asked.find(|op| op.client != first.client && op.op.key() != first.op.key())?;
    (Size::of(scenario).nodes > 2).then(|| Shown(vec![vec![first.id, other.id]], Some(lasts.at_ms + 2500)))
}

/// Needs a few parts that a number draws, and tells nothing.
fn whim(seed: u64) -> impl Fn(&Scenario) -> Option<Shown> + Sync {
    let fails = whimsical(seed);
    move |scenario| fails(scenario).then(|| Shown(Vec::new(), (!seed.is_multiple_of(4)).then_some(3000 * seed)))
}

#[test]
fn every_candidate_is_as_it_was() {
    let unbounded = u64::MAX / 1000;
    let found =
        [
            way("evidence", unbounded, rests_on_evidence),
            way("evidence, small budget", 700, rests_on_evidence),
            way("close", unbounded, may_rest_on_the_close),
            way("close, small budget", 500, may_rest_on_the_close),
            way("close, tiny budget", 150, may_rest_on_the_close),
            way("race", unbounded, takes_a_race),
            way("race, small budget", 3000, takes_a_race),
            way("13 messages", unbounded, takes_messages(13)),
            way("8 messages", unbounded, takes_messages(8)),
            way("13 messages, no budget", 1, takes_messages(13)),
            way("message faults", unbounded, is_seen_later_without_message_faults),
            way("one until another, no budget", 1, needs_one_until_the_other_is_gone),
            way("comparison", unbounded, takes_a_comparison()),
            way("time", unbounded, takes_its_time),
            way("time, small budget", 300, takes_its_time),
        ]
        .into_iter()
        .chain([190, 320].map(|budget| {
            way(&format!("message faults, budget {budget}"), budget, is_seen_later_without_message_faults)
        }))
        .chain((0..16).map(|seed| way(&format!("whim {seed}"), unbounded, whim(seed))))
        .collect::<String>();
    assert_eq!(found, include_str!("path.txt"), "the new table:\n{found}");
}
