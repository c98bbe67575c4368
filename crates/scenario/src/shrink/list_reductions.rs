//! Reductions that remove unused fields, message faults, faults, operations and keys.

use super::candidate_search::{explicit_run, with_explicit};
use crate::size_limits::MAX_TITLE_CHARS;
use crate::{Scenario, WorkloadConfig};
use schism_sim::fault::definition::FaultFamily;
use schism_sim::fault::schedule::MessageChaos;
use schism_trace::kv::{Key, Op};
use std::collections::BTreeSet;

/// Removes the fields that do not affect a run in explicit form. These are the generators, the manually specified
/// faults and the description. Message fault probabilities are also removed if an explicit list of message faults
/// overrides them.
pub(super) fn without_unused_fields(base: &Scenario, title: &str) -> Scenario {
    let mut bare = sync_workload(base);
    bare.title = title.chars().take(MAX_TITLE_CHARS).collect();
    bare.description = String::new();
    bare.faults = Vec::new();
    bare.nemesis = None;
    bare.required_leader = None;
    if explicit_run(base).message_faults.is_some() {
        // Jitter is derived by hashing and is not listed in the message faults.
        bare.messages = MessageChaos { jitter_ms: base.messages.jitter_ms, ..MessageChaos::default() };
    }
    bare
}

/// Updates the workload parameters to describe the script. With an explicit script, only `keys` affects the run.
pub(super) fn sync_workload(base: &Scenario) -> Scenario {
    let script = &explicit_run(base).script;
    let count = |predicate: fn(&Op) -> bool| script.iter().filter(|scripted| predicate(&scripted.op)).count() as u32;
    let mut scenario = base.clone();
    scenario.workload = WorkloadConfig {
        operations: (script.len() as u32).max(1),
        start_ms: script.first().map_or(0, |first| first.at_us / 1000),
        keys: base.workload.keys,
        // Validation rejects a workload whose weights are all zero.
        get: count(|op| matches!(op, Op::Get { .. })).max(u32::from(script.is_empty())),
        put: count(|op| matches!(op, Op::Put { .. })),
        delete: count(|op| matches!(op, Op::Delete { .. })),
        cas: count(|op| matches!(op, Op::Cas { .. })),
        reads_at_leaders: base.workload.reads_at_leaders,
        sale: base.workload.sale,
        ..WorkloadConfig::default()
    };
    scenario
}

pub(super) fn without_message_faults(base: &Scenario) -> Scenario {
    with_explicit(base, |explicit| explicit.message_faults = Some(Vec::new()))
}

/// Removes the message faults with indices in `from..to`.
pub(super) fn without_message_fault_range(base: &Scenario, from: usize, to: usize) -> Scenario {
    with_explicit(base, |explicit| {
        drop(explicit.message_faults.as_mut().map(|message_faults| message_faults.drain(from..to)))
    })
}

/// Removes the background jitter.
pub(super) fn without_jitter(base: &Scenario) -> Scenario {
    let messages = if explicit_run(base).message_faults.is_some() { MessageChaos::default() } else { base.messages };
    Scenario { messages: MessageChaos { jitter_ms: 0, ..messages }, ..base.clone() }
}

/// Removes the scheduled faults that affect only individual messages.
pub(super) fn without_scheduled_message_faults(base: &Scenario) -> Scenario {
    with_explicit(base, |explicit| {
        explicit.schedule.retain(|fault| fault.kind.descriptor().family != FaultFamily::Messages);
    })
}

/// Removes the faults with indices in `from..to`.
pub(super) fn without_faults(base: &Scenario, from: usize, to: usize) -> Scenario {
    with_explicit(base, |explicit| drop(explicit.schedule.drain(from..to)))
}

/// Removes the operations with indices in `from..to`.
pub(super) fn without_operations(base: &Scenario, from: usize, to: usize) -> Scenario {
    sync_workload(&with_explicit(base, |explicit| drop(explicit.script.drain(from..to))))
}

/// Returns candidates that keep only operations related to those in `evidence`, smallest first.
pub(super) fn related_operations(base: &Scenario, evidence: &[u32]) -> Vec<Scenario> {
    let script = &explicit_run(base).script;
    let in_evidence = || script.iter().filter(|op| evidence.contains(&op.id));
    let keys: BTreeSet<Key> = in_evidence().map(|op| op.op.key()).collect();
    let clients: BTreeSet<u32> = in_evidence().map(|op| op.client).collect();
    let retain_where = |keep: &dyn Fn(u32, u32, Key) -> bool| {
        sync_workload(&with_explicit(base, |explicit| explicit.script.retain(|op| keep(op.id, op.client, op.op.key()))))
    };
    let mut selections = vec![
        retain_where(&|_, _, _| false),
        retain_where(&|id, _, _| evidence.contains(&id)),
        retain_where(&|_, client, key| keys.contains(&key) && clients.contains(&client)),
        retain_where(&|_, client, _| clients.contains(&client)),
        retain_where(&|_, _, key| keys.contains(&key)),
    ];
    selections.sort_by_key(|selection| explicit_run(selection).script.len());
    selections
}

/// Returns candidates with fewer keys. The first candidate renumbers the used keys consecutively. The others remove
/// some of the highest unused keys. Unused keys affect the run because every key is read at the end.
pub(super) fn fewer_keys(base: &Scenario) -> Vec<Scenario> {
    let used: BTreeSet<Key> = explicit_run(base).script.iter().map(|op| op.op.key()).collect();
    let used: Vec<Key> = used.into_iter().collect();
    let mut compact = with_explicit(base, |explicit| {
        for scripted in &mut explicit.script {
            let key = Key(used.iter().position(|key| *key == scripted.op.key()).unwrap_or(0) as u32);
            scripted.op = scripted.op.with_key(key);
        }
    });
    compact.workload.keys = (used.len() as u32).max(1);
    let min = used.last().map_or(1, |last| last.0 + 1);
    let doubled = std::iter::successors(Some(min), |keys| keys.checked_mul(2));
    let lowered = doubled.take_while(|keys| *keys < base.workload.keys).map(|keys| {
        let mut lowered = base.clone();
        lowered.workload.keys = keys;
        lowered
    });
    std::iter::once(compact).chain(lowered).collect()
}

/// Replaces the CAS at position `index` of the script with a put of the same value.
pub(super) fn replace_cas_with_put(base: &Scenario, index: usize) -> Option<Scenario> {
    let Op::Cas { key, new: value, .. } = explicit_run(base).script.get(index)?.op else { return None };
    Some(sync_workload(&with_explicit(base, |explicit| {
        explicit.script[index].op = Op::Put { key, value };
        explicit.script[index].fixed_expectation = false;
    })))
}
