//! Violations and differences as sentences, shared by the text reports and the HTML page.

use crate::kv;
use crate::run::compare::{Ended, Seen};
use crate::run::{Difference, Outcome};
use schism_viewer::style::seconds;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// How many certificates of one check are worth a person's time.
pub const SHOWN: usize = 3;

/// The evidence of a run, at most `most` of each check and of `checks` checks, and how many there are more.
/// The strongest first: a split-brain certificate says more than the broken history that it implies.
pub fn certificates(outcome: &Outcome, most: usize, checks: usize) -> Vec<String> {
    let mut found: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for violation in &outcome.violations {
        let key = (!violation.check.is_safety(), Reverse(violation.check));
        found.entry(key).or_default().push(&violation.certificate.sentence);
    }
    let mut texts = Vec::new();
    for ((_, Reverse(check)), sentences) in found.into_iter().take(checks) {
        texts.extend(sentences.iter().take(most).map(|sentence| format!("{}: {sentence}", check.name())));
        if sentences.len() > most && most > 1 {
            texts.push(format!("{}: and {} more", check.name(), sentences.len() - most));
        }
    }
    texts
}

/// `#267 of client 3, put k0=12 at 9.480 s: raft failed, dual-primary done at n4`; the operation once where all
/// systems were asked the same.
pub fn sentence(difference: &Difference) -> String {
    let ops: Vec<String> = difference.saw.iter().map(|seen| seen.op.to_string()).collect();
    let same = ops.iter().all(|op| *op == ops[0]);
    let asked = if same { format!(", {}", ops[0]) } else { String::new() };
    let ends: Vec<String> = difference.saw.iter().map(|seen| end(seen, !same)).collect();
    let (id, client, at) = (difference.operation, difference.client, seconds(difference.planned_ns));
    format!("#{id} of client {client}{asked} at {at}: {}", ends.join(", "))
}

fn end(seen: &Seen, with_op: bool) -> String {
    let asked = if with_op { format!(" {}", seen.op) } else { String::new() };
    let by = seen.by.as_ref().map_or(String::new(), |by| format!(" at {by}"));
    let how = match (seen.status, seen.outcome) {
        (Ended::Ok, Some(outcome @ kv::Response::Value(_))) => format!("read {outcome}{by}"),
        (Ended::Ok, Some(outcome)) => format!("{outcome}{by}"),
        (Ended::Ok, None) => format!("ok{by}"),
        (Ended::Fail, _) => "failed".into(),
        (Ended::Info, _) => "unknown".into(),
    };
    format!("{}{asked} {how}", seen.system)
}
