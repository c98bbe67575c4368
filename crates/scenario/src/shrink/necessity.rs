//! What would happen without each remaining part.

use super::search::{Search, explicit};
use super::{Necessity, plain};
use schism_sim::fault::words;

/// More message faults than this share one row: a table of hundreds explains nothing.
const MESSAGE_FAULTS: usize = 24;

/// One row for each fault, each act, and the jitter.
pub(super) fn table(search: &mut Search<'_>) -> Vec<Necessity> {
    let base = search.best().clone();
    let form = explicit(&base);
    let mut rows = Vec::new();
    for (index, fault) in form.schedule.iter().enumerate() {
        rows.push((fault.to_string(), plain::without_faults(&base, index, index + 1)));
    }
    let topology = base.topology();
    match form.message_faults.as_deref().unwrap_or_default() {
        message_faults if message_faults.len() <= MESSAGE_FAULTS => {
            for (index, message_fault) in message_faults.iter().enumerate() {
                rows.push((
                    words::message_fault(message_fault, &topology),
                    plain::without_some_message_faults(&base, index, index + 1),
                ));
            }
        }
        message_faults => rows.push((
            format!("all {} faults of single messages", message_faults.len()),
            plain::without_message_faults(&base),
        )),
    }
    if base.messages.jitter_ms > 0 {
        let what = format!("jitter of up to {} ms on every message", base.messages.jitter_ms);
        rows.push((what, plain::without_jitter(&base)));
    }
    let (whats, candidates): (Vec<String>, Vec<_>) = rows.into_iter().unzip();
    let verdicts = search.verdicts(candidates);
    let row = |(what, (without, fails)): (String, (String, bool))| Necessity { what, without, needed: !fails };
    whats.into_iter().zip(verdicts).map(row).collect()
}
