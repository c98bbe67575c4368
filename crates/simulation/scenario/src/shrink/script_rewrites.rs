//! Rewrites that make the script of a minimized run easier to read, although not smaller.
//!
//! *Probes* are the requests that clients make outside their script, in the warm-up and after the last fault. A failure
//! can shrink until only they expose it, and the file would then lack the operations that its certificate cites.

use super::candidate_search::edited;
use crate::{RunSpec, ScriptedOp};
use schism_trace::AttemptId;
use schism_trace::kv::{Op, Value};
use std::collections::BTreeMap;

/// Returns candidates in which the `cited` probes are scripted, smallest first. The larger ones also have earlier probes,
/// which can determine when and where the cited ones are served.
pub(super) fn with_scripted_probes(base: &RunSpec, probes: &[ScriptedOp], cited: &[u32]) -> Vec<RunSpec> {
    let is_cited = |probe: &ScriptedOp| cited.contains(&probe.id);
    let Some(last_cited) = probes.iter().rposition(is_cited) else {
        return Vec::new();
    };

    let only_cited: Vec<ScriptedOp> = probes.iter().copied().filter(is_cited).collect();
    let mut with_earlier = probes[..=last_cited].to_vec();
    // Every run repeats the warm-up, so its probes are scripted only if they are cited.
    let is_warm_up = |probe: &ScriptedOp| probe.at_us == 0;
    with_earlier.retain(|probe| !is_warm_up(probe) || is_cited(probe));

    // A certificate cites the last read of a value, which is again a probe unless the value is overwritten first.
    // The largest candidate therefore ends with a put, whose value and ID no other operation has.
    let put = Op::Put {
        key: probes[last_cited].op.key(),
        value: Value::MAX,
    };
    let mut with_overwrite = with_earlier.clone();
    with_overwrite.push(ScriptedOp {
        id: u32::MAX,
        op: put,
        fixed_expectation: false,
        ..probes[last_cited]
    });

    vec![
        add_to_script(base, &only_cited, base.settings.timing.attempt_timeout_ms),
        add_to_script(base, &with_earlier, base.settings.timing.attempt_timeout_ms),
        add_to_script(base, &with_earlier, base.settings.timing.operation_timeout_ms),
        add_to_script(base, &with_overwrite, base.settings.timing.operation_timeout_ms),
    ]
}

/// Adds `probes` to the script, and extends the run so that its own probes start at least `margin_ms` later.
fn add_to_script(base: &RunSpec, probes: &[ScriptedOp], margin_ms: u64) -> RunSpec {
    let mut spec = edited(base, |spec| {
        spec.script = [probes, &spec.script].concat();
        spec.script.sort_by_key(|op| op.at_us);
    });

    let timing = &mut spec.settings.timing;
    let last_ms = probes.last().map_or(0, |probe| probe.at().as_millis());
    timing.duration_ms = timing.duration_ms.max(last_ms + margin_ms);

    with_small_ids(&with_small_values(&spec))
}

/// Makes each write store its position in the script, counted from 1.
pub(super) fn with_small_values(base: &RunSpec) -> RunSpec {
    let positions = base.script.iter().zip(1..);
    let small: BTreeMap<Value, Value> = positions
        .filter_map(|(scripted, position)| Some((scripted.op.written_value()?, position)))
        .collect();

    edited(base, |spec| {
        for scripted in &mut spec.script {
            match &mut scripted.op {
                Op::Put { value, .. } => *value = small[value],
                Op::Cas { expected, new, .. } => {
                    *expected = expected.map(|value| small.get(&value).copied().unwrap_or(value));
                    *new = small[new];
                }
                Op::Get { .. } | Op::Delete { .. } => {}
            }
        }
    })
}

/// Numbers the operations from 1. The faults of their messages keep applying to them.
pub(super) fn with_small_ids(base: &RunSpec) -> RunSpec {
    edited(base, |spec| {
        let mut new_ids = BTreeMap::new();
        for (scripted, id) in spec.script.iter_mut().zip(1..) {
            new_ids.insert(scripted.id, id);
            scripted.id = id;
        }

        for fault in spec.message_faults.iter_mut().flatten() {
            if let Some(attempt) = AttemptId::from_message_number(fault.key.n)
                && let Some(&operation) = new_ids.get(&attempt.operation)
            {
                fault.key.n = AttemptId { operation, ..attempt }.to_message_number();
            }
        }
    })
}
