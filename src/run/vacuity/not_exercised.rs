//! Faults under which nothing was tried. If every answer would have been the same without a fault, the run proves nothing about it.
//!
//! Three things must have happened for that. The fault struck at all (`not_fired`). Somebody could notice: a process or a disk that fails and a clock that is
//! wrong are noticed at once, but a link, a pause or a slow disk only by who waits in vain, and no node gives up on another before the shortest election time-out. And
//! clients asked for things that could turn out wrong: one answer alone contradicts none, and what was written shows only to who reads it.
//!
//! Every fault that the scenario names must have been exercised; of those that a nemesis draws, one is enough.

use super::reason::{Reason, ReasonKind};
use crate::fault::kinds::FaultKind;
use crate::fault::model::Fault;
use crate::history::{History, Operation};
use crate::kv::{Key, Op};
use crate::run::plan::Plan;
use crate::scenario::{Scenario, Timing};
use std::collections::{BTreeMap, BTreeSet};

/// What must be tried under each fault.
struct Trial<'a> {
    timing: &'a Timing,
    history: &'a History,
    /// Whether clients ask a key-value store, in which only what was written can be missing, and only a read can show it.
    is_store: bool,
    /// Whether there are clients who may contradict each other.
    are_several: bool,
    /// Since when each key may hold a value.
    holds_ns: BTreeMap<Key, u64>,
}

/// What clients asked of one key since a fault began.
#[derive(Default)]
struct Asked {
    /// Who asked while it lasted, or read what was changed then.
    clients: BTreeSet<u32>,
    /// How often they did.
    count: usize,
    /// Whether it was changed meanwhile.
    is_changed: bool,
    /// Whether somebody reads what it held until then,
    is_read: bool,
    /// or what became of such a change.
    is_change_read: bool,
    /// When it was overwritten after the fault: what is read later tells nothing of it.
    overwritten_ns: Option<u64>,
}

/// Returns a reason for each fault about which the run proves nothing. `not_fired` describes the faults that had no effect, by
/// schedule index.
pub(super) fn check(
    scenario: &Scenario,
    plan: &Plan,
    history: &History,
    is_store: bool,
    not_fired: &BTreeMap<usize, &str>,
) -> Vec<Reason> {
    if scenario.faults.is_empty() && scenario.nemesis.is_none() {
        return Vec::new();
    }
    let mut holds_ns = BTreeMap::new();
    for operation in history.operations.iter().filter(|operation| operation.op.written().is_some()) {
        holds_ns.entry(operation.key()).or_insert(operation.start_ns);
    }
    let are_several = plan.load.client_count() > 1;
    let trial = Trial { timing: &scenario.timing, history, is_store, are_several, holds_ns };
    let faults = plan.faults();
    let reason = |fault: &Fault, why| Reason { what: ReasonKind::Trial, why, kind: Some(fault.kind.name().to_owned()) };
    let (mut reasons, mut drawn) = (Vec::new(), Vec::new());
    for (at, fault) in faults.iter().enumerate() {
        let why = not_fired.get(&at).map(|why| format!("{why}: {fault}")).or_else(|| trial.why_not_exercised(fault));
        let list = if scenario.faults.contains(fault) { &mut reasons } else { &mut drawn };
        list.extend(why.map(|why| reason(fault, why)));
    }
    if reasons.len() + drawn.len() == faults.len() {
        reasons.extend(drawn.into_iter().next());
    }
    // Without a nemesis, a missing fault is a triggered one whose event never occurred.
    if scenario.nemesis.is_none() && faults.len() < scenario.faults.len() {
        let has_begun = |fault: &Fault| faults.iter().any(|begun| begun.kind.name() == fault.kind.name());
        let missing = scenario.faults.iter().filter(|fault| fault.when.is_some() && !has_begun(fault));
        reasons.extend(missing.map(|fault| reason(fault, format!("never happened: {fault}"))));
    }
    reasons
}

impl Trial<'_> {
    /// Why nothing was tried under a fault, if so.
    fn why_not_exercised(&self, fault: &Fault) -> Option<String> {
        let Timing { heartbeat_ms, election_min_ms, election_max_ms, .. } = self.timing;
        let (at_ms, ends_ms) = (fault.at_ms, fault.ends_ms().unwrap_or(u64::MAX).min(self.timing.duration_ms));
        // Partitioned nodes contradict each other; what one node forgets or delays shows in any operation.
        let parts = fault.kind.description().family.affects_links();
        // Whether the fault has an effect however short it is.
        let is_felt = !parts && !matches!(fault.kind, FaultKind::Pause(_) | FaultKind::SlowDisk(_));
        // What comes and goes lasts no longer than it is there, unless it is back before anybody is heard.
        let flaps = fault.kind.flaps().filter(|flaps| flaps.up_ms >= *heartbeat_ms);
        let lasts_ms = flaps.map_or(u64::MAX, |flaps| flaps.down_ms).min(ends_ms - at_ms);
        if !is_felt && lasts_ms < *election_min_ms {
            return Some(format!(
                "nobody could notice {fault}: no node gives up on another before {election_min_ms} ms"
            ));
        }
        // What dies may be back soon, and missed until then.
        let until_ms = if is_felt { ends_ms + election_max_ms } else { ends_ms };
        let (from_ns, until_ns) = (at_ms * 1_000_000, until_ms * 1_000_000);
        let mut keys: BTreeMap<Key, Asked> = BTreeMap::new();
        let (mut count, mut is_read) = (0, !self.is_store);
        let is_tried = self.history.operations.iter().filter(|operation| operation.end_ns > from_ns).any(|operation| {
            let asked = keys.entry(operation.key()).or_default();
            self.add(asked, operation, until_ns);
            count += usize::from(operation.start_ns < until_ns);
            is_read |= asked.is_read;
            if parts { self.may_contradict(asked) } else { count > 1 && is_read }
        });
        let why = match (count, parts) {
            (0 | 1, false) => "",
            (_, true) => ", of which none could contradict another",
            (_, false) => ", and nobody read what was written",
        };
        let asked = if count == 1 { "1 operation".to_owned() } else { format!("{count} operations") };
        (!is_tried).then(|| format!("nothing was tried under {fault}: {asked}{why}"))
    }

    /// Adds an operation, in order of their start, to those on its key. The fault, or what is felt of it, ends at `until_ns`.
    fn add(&self, asked: &mut Asked, operation: &Operation, until_ns: u64) {
        let Operation { op, start_ns, end_ns, client, .. } = *operation;
        // What it writes itself it does not read.
        let by_ns = if op.is_write() { start_ns } else { end_ns };
        let holds = self.holds_ns.get(&op.key()).is_some_and(|since_ns| *since_ns < by_ns);
        if matches!(op, Op::Get { .. } | Op::Cas { .. }) && asked.overwritten_ns.is_none_or(|ns| start_ns < ns) {
            asked.is_read |= holds;
            if asked.is_changed {
                asked.is_change_read = true;
                asked.clients.insert(client);
            }
        }
        if start_ns < until_ns {
            asked.count += 1;
            asked.clients.insert(client);
            asked.is_changed |= op.written().is_some() || op.is_write() && holds;
        } else if operation.is_acknowledged_write() {
            asked.overwritten_ns = Some(asked.overwritten_ns.map_or(end_ns, |ns| ns.min(end_ns)));
        }
    }

    /// Whether one of the operations on a key may show that the answer to another was wrong.
    fn may_contradict(&self, asked: &Asked) -> bool {
        let is_asked = if self.is_store { asked.is_change_read } else { asked.count > 1 };
        is_asked && (asked.clients.len() > 1 || !self.are_several)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Status;
    use crate::kv::{Response, Tag};
    use crate::run::plan;

    /// Reasons, if clients ask as in `operations`: client, key, whether it is a write, second.
    fn reasons(faults: &str, operations: &[(u32, u32, bool, u64)]) -> String {
        let op = |key, is_write| if is_write { Op::Put { key, value: 1 } } else { Op::Get { key } };
        let ops = operations.iter().map(|(client, key, is_write, s)| (*client, op(Key(*key), *is_write), *s));
        reasons_of(faults, &ops.collect::<Vec<_>>())
    }

    /// The same with operations of any kind.
    fn reasons_of(faults: &str, operations: &[(u32, Op, u64)]) -> String {
        let text = format!(
            "version = 1\nname = \"faults\"\ntitle = \"Faults\"\nsites = [{{ name = \"a\", nodes = 3, clients = 3 }}]\n{faults}"
        );
        let scenario = Scenario::parse("faults", &text).unwrap();
        let operation = |(client, op, s): &(u32, Op, u64)| {
            let (start_ns, tag) = (s * 1_000_000_000, Tag { session: 0, sequence: 0 });
            let (end_ns, status) = (start_ns + 5_000_000, Status::Ok { outcome: Response::Done, by: None });
            let (client, op) = (*client, *op);
            Operation { id: 0, client, tag, op, planned_ns: start_ns, start_ns, end_ns, status, attempts: 1 }
        };
        let history = History { operations: operations.iter().map(operation).collect() };
        let untried = check(&scenario, &plan(&scenario, 1), &history, true, &BTreeMap::new());
        untried.into_iter().map(|found| found.why).collect::<Vec<_>>().join("; ")
    }

    fn cut(at_ms: u64, for_ms: u64) -> String {
        format!(
            "faults = [{{ at_ms = {at_ms}, for_ms = {for_ms}, fault = \"partition\", groups = [[\"n1\"], [\"n2\"]] }}]"
        )
    }

    #[test]
    fn two_answers_that_could_contradict_each_other_are_needed() {
        let asked = |operations: &[(u32, u32, bool, u64)]| reasons(&cut(5000, 12_000), operations);
        assert_eq!(asked(&[(0, 1, true, 6), (1, 1, false, 9)]), "");
        assert_eq!(
            asked(&[(0, 1, true, 6)]),
            "nothing was tried under partition n1 | n2, from 5.000 s to 17.000 s: 1 operation, of which none could contradict \
             another"
        );
        let too_little: [&[(u32, u32, bool, u64)]; 5] = [
            &[],
            &[(0, 1, true, 6), (1, 2, false, 9)],
            &[(0, 1, true, 6), (0, 1, false, 9)],
            &[(0, 1, false, 6), (1, 1, false, 9)],
            &[(0, 1, true, 4), (1, 1, false, 9)],
        ];
        for operations in too_little {
            assert!(asked(operations).contains("none could contradict"), "{operations:?}");
        }
    }

    #[test]
    fn what_nobody_reads_or_nobody_wrote_is_never_wrong() {
        let key = Key(1);
        let (put, get, delete) = (Op::Put { key, value: 1 }, Op::Get { key }, Op::Delete { key });
        let cas = Op::Cas { key, expected: None, new: 2 };
        let kill = r#"faults = [{ at_ms = 5000, for_ms = 12000, fault = "kill", target = "n1" }]"#;
        let is_tried = |ops: &[(u32, Op, u64)]| (reasons_of(&cut(5000, 12_000), ops), reasons_of(kill, ops));
        let tried: [&[(u32, Op, u64)]; 4] = [
            &[(0, put, 6), (1, put, 7), (0, get, 20)],
            &[(0, put, 1), (0, delete, 6), (1, get, 7)],
            &[(0, cas, 6), (1, cas, 7)],
            &[(0, put, 6), (1, cas, 7)],
        ];
        for operations in tried {
            assert_eq!(is_tried(operations), Default::default(), "{operations:?}");
        }
        let blind: [&[(u32, Op, u64)]; 3] = [
            &[(0, put, 6), (1, put, 7)],
            &[(0, put, 6), (1, put, 7), (0, put, 20), (0, get, 21)],
            &[(0, delete, 6), (1, get, 7), (0, put, 20), (0, get, 21)],
        ];
        for operations in blind {
            let (cut, kill) = is_tried(operations);
            assert!(cut.ends_with("2 operations, of which none could contradict another"), "{operations:?}: {cut}");
            assert!(kill.ends_with("2 operations, and nobody read what was written"), "{operations:?}: {kill}");
        }
    }

    #[test]
    fn a_cut_must_last_until_somebody_notices_and_a_kill_need_not() {
        let busy: Vec<_> = (0..30).flat_map(|s| [(0, 1, true, s), (1, 1, false, s)]).collect();
        assert_eq!(reasons(&cut(5000, 600), &busy), "");
        assert!(
            reasons(&cut(5000, 599), &busy)
                .starts_with("nobody could notice partition n1 | n2, from 5.000 s to 5.599 s")
        );
        assert!(reasons(&cut(29_900, 100), &busy).starts_with("nobody could notice"));
        let flaps = |down_ms: u64, up_ms: u64| {
            let flaps = format!(r#"fault = "flapping", down_ms = {down_ms}, up_ms = {up_ms}, groups"#);
            reasons(&cut(5000, 12_000).replace(r#"fault = "partition", groups"#, &flaps), &busy)
        };
        assert!(flaps(599, 1000).starts_with("nobody could notice"));
        assert_eq!((flaps(600, 1000), flaps(599, 199)), (String::new(), String::new()));
        let kill = r#"faults = [{ at_ms = 4500, for_ms = 1, fault = "kill", target = "n1" }]"#;
        assert_eq!(reasons(kill, &busy), "", "the next second is soon enough");
        assert_eq!(reasons(kill, &[(0, 1, true, 5), (0, 2, true, 5), (0, 1, false, 9)]), "", "it may be lost");
        assert_eq!(
            reasons(kill, &[(0, 1, true, 5)]),
            "nothing was tried under kill of n1, from 4.500 s to 4.501 s: 1 operation"
        );
    }

    #[test]
    fn of_what_a_nemesis_draws_one_fault_is_enough() {
        let nemesis = "[nemesis]\nfaults = 9\nstart_ms = 4000\nuntil_ms = 25000\nmin_ms = 1000\nmax_ms = 3000";
        assert_eq!(reasons(nemesis, &[(0, 1, true, 5), (1, 1, false, 5)]), "");
        assert_eq!(reasons(nemesis, &[]).matches("nothing was tried").count(), 1, "one speaks for all");
    }

    #[test]
    fn a_fault_whose_moment_never_came_was_not_tried() {
        // This plan is from before the run, where an aimed fault is still in its place.
        let text = "version = 1\nname = \"aimed\"\ntitle = \"Aimed\"\nsites = [{ name = \"a\", nodes = 3, clients = 3 }]\n\
                    faults = [{ at_ms = 5, for_ms = 900, when = { event = \"snapshot_built\" }, fault = \"kill\", target = \"@there\" }]";
        let scenario = Scenario::parse("aimed", text).unwrap();
        let mut plan = plan(&scenario, 1);
        plan.world.schedule.faults.clear();
        let found = check(&scenario, &plan, &History::default(), true, &BTreeMap::new());
        assert!(found[0].why.starts_with("never happened: kill"), "{found:?}");
    }
}
